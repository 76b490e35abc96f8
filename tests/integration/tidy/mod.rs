//! The rules of `ARCHITECTURE.md` that Cargo does not check: who may import whom within a crate, which dependency
//! lives in which room, what is pure, and the shape of files. One test reads the whole source tree; the
//! others feed it bad snippets and see each of them found.

mod counts;
mod source;
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use counts::check_counts;
use source::{Named, Source};

/// Files stay below this many lines, tests included.
const LINES_MAX: usize = 600;

/// The modules that may import less than their crate can. A module may always import from itself; `*` is everything but
/// the rows below.
const IMPORTS: &[(&str, &[&str])] = &[
    ("input", &[]),
    ("metrics", &[]),
    ("logging", &["metrics"]),
    ("supervision", &[]),
    ("time_slice", &[]),
    ("plant", &[]),
    ("random", &[]),
    ("etcd", &[]),
    ("linearizability", &["types"]),
    ("raft", &["plant", "random", "types"]),
    ("kv", &["plant", "types"]),
    ("membership", &["raft", "types"]),
    ("storage", &["raft", "kv", "plant", "random", "types"]),
    ("sim", &["replica", "storage", "membership", "raft", "kv", "plant", "random", "types"]),
    (
        "driver",
        &["replica", "storage", "membership", "raft", "kv", "types", "metrics", "supervision", "time_slice"],
    ),
    ("tls", &["input", "metrics"]),
    ("transport", &["replica", "raft", "membership", "tls", "types", "metrics", "supervision", "time_slice"]),
    ("credentials", &["input", "kv", "types", "time_slice"]),
    ("declared", &["api", "client", "input", "types"]),
    (
        "service",
        &[
            "credentials",
            "driver",
            "membership",
            "kv",
            "types",
            "metrics",
            "logging",
            "supervision",
            "time_slice",
        ],
    ),
    ("api", &["service", "client", "driver", "membership", "kv", "tls", "etcd", "input", "types", "metrics"]),
    ("k8s", &["service", "driver", "membership", "input", "types"]),
    ("chaos", &["client", "k8s", "linearizability", "random", "tls", "types"]),
    (
        "recovery",
        &[
            "transport",
            "k8s",
            "tls",
            "replica",
            "storage",
            "membership",
            "raft",
            "kv",
            "etcd",
            "metrics",
            "types",
        ],
    ),
    ("config", &["*"]),
    ("server", &["*"]),
    ("cli", &["*"]),
    ("fuzzing", &["*"]),
];

/// One dependency, one room: the crates, and the modules that may name them.
const ROOMS: &[(&[&str], &[&str])] = &[
    (&["sled"], &["storage"]),
    (&["kube", "k8s_openapi"], &["k8s"]),
    (&["tonic", "tonic_prost", "prost"], &["transport", "api::grpc", "etcd", "bench", "recovery::etcd"]),
    (&["tonic_health", "tonic_reflection", "prost_reflect"], &["api::grpc"]),
    (&["axum"], &["api", "client::wire::response"]),
    (&["hyper", "http_body_util"], &["api", "client", "bench", "cli"]),
    // A connection under TLS is handed to tonic in hyper's terms.
    (&["hyper_util"], &["api", "client", "bench", "cli", "transport", "k8s::proxy"]),
    (&["rustls", "tokio_rustls", "rustls_native_certs", "x509_parser"], &["tls", "credentials"]),
    (&["bcrypt"], &["credentials"]),
    (&["p256", "rcgen", "subtle"], &["tls"]),
    (&["ring"], &["tls", "credentials", "api::grpc", "recovery::etcd"]),
    (&["prometheus"], &["metrics"]),
    (&["crossbeam_channel"], &["driver"]),
    (&["rustix"], &["storage", "driver", "recovery", "cli", "server", "time_slice"]),
    (&["libc"], &["time_slice"]),
    (&["age", "open", "tar", "flate2", "object_store", "reqwest", "rpassword"], &["cli"]),
    (&["console", "indicatif"], &["cli"]),
    (&["serde_saphyr"], &["declared", "cli::etcd"]),
    (&["tokio_tungstenite"], &["api::grpc"]),
];

/// The deprecated paths of `client`, which may use all of it.
const CLIENT_ALIASES: [&str; 2] = ["src/api/client.rs", "src/api/cluster.rs"];

/// What settings consist of, and `config` makes of flags.
const SETTINGS_VALUES: &[&str] = &["AllowedHost", "AdminAccess", "AuditLevel", "PeerSource", "SecretSource"];

/// Modules whose outcome depends on their input alone.
const PURE: &[&str] = &["raft", "kv", "membership", "random"];

/// What a pure module may not name, test code left out.
const IMPURE: &[&str] = &[
    "std::time::Instant",
    "std::time::SystemTime",
    "std::net",
    "std::fs",
    "std::thread",
    "std::process",
    "std::env",
    "tokio",
    "rand",
    "getrandom",
    // Their order of iteration differs from run to run.
    "std::collections::HashMap",
    "std::collections::HashSet",
    "std::collections::hash_map",
    "std::collections::hash_set",
];

/// The files that may hold `unsafe`: one makes sled's flush a true one, one makes a system call that no library offers, and one
/// exports the allocator's settings.
const UNSAFE_FILES: [&str; 3] = ["src/storage/sync_file_range.rs", "src/time_slice.rs", "src/allocator.rs"];

/// Rooms that know of planted bugs in their rules only.
const RULED: &[&str] = &["src/raft/", "src/storage/", "src/kv/"];

/// What unit tests and the tests of processes share is a file of the latter.
const SHARED_TEST_FILE: &str = "#[path = \"../../tests/integration/api_server/mod.rs\"]";

/// Names that say nothing about what a module is for.
const EMPTY_NAMES: &[&str] =
    &["util", "utils", "helper", "helpers", "common", "commons", "manager", "managers"];

#[derive(Debug)]
struct Violation {
    path: String,
    line: usize,
    message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.message)
    }
}

#[test]
fn the_source_tree_is_tidy() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Paths are relative to their package. No two packages have a module of the same name.
    let crates = std::fs::read_dir(root.join("crates")).unwrap().map(|entry| entry.unwrap().path());
    let mut files = Vec::new();
    for package in crates.chain([root.to_owned()]) {
        for folder in ["src", "tests", "benches"] {
            read_folder(&package, Path::new(folder), &mut files);
        }
    }
    for expected in ["src/main.rs", "src/raft/mod.rs"] {
        assert!(files.iter().any(|(path, _)| path == expected), "no {expected} below {}", root.display());
    }
    let violations: Vec<String> = check(&files).iter().map(ToString::to_string).collect();
    assert!(
        violations.is_empty(),
        "{} places break the rules of ARCHITECTURE.md:\n{}",
        violations.len(),
        violations.join("\n")
    );
}

fn read_folder(root: &Path, folder: &Path, files: &mut Vec<(String, String)>) {
    let Ok(entries) = std::fs::read_dir(root.join(folder)) else { return };
    let mut entries: Vec<_> = entries.map(|entry| entry.unwrap()).collect();
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = folder.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            read_folder(root, &path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(root.join(&path)).unwrap();
            files.push((path.to_str().unwrap().replace('\\', "/"), text));
        }
    }
}

/// All places in `files` (path and text of each) that break a rule.
fn check(files: &[(String, String)]) -> Vec<Violation> {
    let mut sources: Vec<Source> = files.iter().map(|(path, text)| Source::new(path, text)).collect();
    mark_test_files(&mut sources);
    let handle = names_of_the_handle(&sources);
    let mut violations: Vec<Violation> = files.iter().flat_map(check_plants).collect();
    violations.extend(files.iter().flat_map(check_paths));
    violations.extend(check_style(files));
    violations.extend(check_counts(&sources));
    for source in &sources {
        let mut report = |line: usize, message: String| {
            violations.push(Violation { path: source.path.clone(), line, message });
        };
        check_shape(source, &mut report);
        check_processes(source, &mut report);
        if source.path.starts_with("src/") {
            check_unsafe(source, &mut report);
            let paths = source.paths();
            check_imports(source, &paths, &handle, &mut report);
            check_rooms(source, &paths, &mut report);
            check_purity(source, &paths, &mut report);
        }
    }
    violations
}

/// A file that only `#[cfg(test)] mod name;` brings in is test code from end to end.
fn mark_test_files(sources: &mut [Source]) {
    let mut test_modules: Vec<Vec<String>> = Vec::new();
    let test_files: Vec<String> = sources.iter().flat_map(|source| source.test_files.clone()).collect();
    for source in sources.iter() {
        for name in &source.test_modules {
            let mut module = source.module();
            module.push(name.clone());
            test_modules.push(module);
        }
    }
    for source in sources {
        let module = source.module();
        if !source.path.starts_with("src/")
            || test_files.contains(&source.path)
            || test_modules.iter().any(|test| module.starts_with(test))
        {
            source.mark_as_test();
        }
    }
}

/// What `driver` re-exports from its `handle`, the only part of it that `service`, `api` and `k8s` may use.
fn names_of_the_handle(sources: &[Source]) -> BTreeSet<String> {
    let driver = sources.iter().find(|source| source.module() == ["driver"]);
    let paths = driver.map(Source::paths).unwrap_or_default();
    paths
        .into_iter()
        .filter(|named| named.is_import)
        .filter_map(|named| {
            let at = named.segments.iter().position(|segment| segment == "handle")?;
            named.segments.get(at + 1).cloned()
        })
        .chain(["handle".to_owned()])
        .collect()
}

fn check_shape(source: &Source, report: &mut impl FnMut(usize, String)) {
    if !source.first_line.starts_with("//!") {
        report(1, "a module starts with `//!` and what it is for".to_owned());
    }
    let lines = source.lines;
    if lines >= LINES_MAX {
        report(LINES_MAX, format!("{lines} lines; a file stays below {LINES_MAX}, split it"));
    }
    let mut names: Vec<(String, usize)> =
        source.path.split(['/', '.']).map(|part| (part.to_owned(), 1)).collect();
    for pair in source.tokens.windows(2) {
        if pair[0].text == "mod" {
            names.push((pair[1].text.clone(), pair[1].line));
        }
    }
    for (name, line) in names {
        if EMPTY_NAMES.contains(&name.as_str()) {
            report(line, format!("`{name}` says nothing; name the module after what it is for"));
        }
    }
}

/// No bug is planted outside of the rules, not even a word of it in a comment.
fn check_plants((path, text): &(String, String)) -> Vec<Violation> {
    if path.contains("/rules/") || !RULED.iter().any(|room| path.starts_with(room)) {
        return Vec::new();
    }
    let lines = text.lines().enumerate();
    let planted = lines.filter(|(_, line)| line.to_lowercase().contains("plant"));
    let message = "a bug is planted in a file of rules only (`rules/`)";
    planted
        .map(|(at, _)| Violation { path: path.clone(), line: at + 1, message: message.to_owned() })
        .collect()
}

/// A reader finds a module by its name.
fn check_paths((path, text): &(String, String)) -> Vec<Violation> {
    let is_named =
        |line: &str| line.starts_with("#[path") || line.starts_with("#[cfg_attr") && line.contains("path =");
    let lines = text.lines().map(str::trim).enumerate();
    let named = lines.filter(|(_, line)| is_named(line) && *line != SHARED_TEST_FILE);
    let named = named.filter(|_| path.starts_with("src/"));
    let message = "a module is where its name says; unit tests are inline or in `tests.rs`";
    named.map(|(at, _)| Violation { path: path.clone(), line: at + 1, message: message.to_owned() }).collect()
}

/// A module with modules of its own is `name/mod.rs`. A folder next to `name.rs` holds the tests of that file only.
fn check_style(files: &[(String, String)]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (path, _) in files.iter().filter(|(path, _)| path.starts_with("src/")) {
        let folder = path.strip_suffix(".rs").unwrap_or(path);
        let inside = files.iter().filter_map(|(other, _)| other.strip_prefix(folder)?.strip_prefix('/'));
        if inside.clone().any(|inner| inner != "tests.rs" && !inner.starts_with("tests/")) {
            let message = format!("a module with modules of its own is `{folder}/mod.rs`");
            violations.push(Violation { path: path.clone(), line: 1, message });
        }
    }
    violations
}

/// A test cannot leave a process behind: `Process` of the harness starts it and ends it.
fn check_processes(source: &Source, report: &mut impl FnMut(usize, String)) {
    if !source.path.starts_with("tests/integration/process/") {
        return;
    }
    // Threads and tasks are spawned with an argument.
    for signs in source.tokens.windows(3).filter(|signs| signs[0].text == "spawn" && signs[2].text == ")") {
        report(signs[0].line, "start it by `harness::Process`, which ends it with the test".to_owned());
    }
}

fn check_unsafe(source: &Source, report: &mut impl FnMut(usize, String)) {
    if !UNSAFE_FILES.contains(&&*source.path) {
        for token in source.tokens.iter().filter(|token| token.text == "unsafe") {
            report(token.line, format!("`unsafe` is allowed in {} only", UNSAFE_FILES.join(", ")));
        }
    }
}

fn check_imports(
    source: &Source,
    paths: &[Named],
    handle: &BTreeSet<String>,
    report: &mut impl FnMut(usize, String),
) {
    let module = source.module();
    // The crate's root declares the modules; the binary stands above them all.
    let Some(importer) = module.first() else { return };
    if module.len() > 1 && module.last().is_some_and(|last| last == "fuzzing") {
        // Runs in tests and fuzz targets only, and makes input for the module that it is in.
        return;
    }
    let row_of = |module: &str| IMPORTS.iter().position(|(name, _)| *name == module);
    let Some(own_row) = row_of(importer) else { return };
    let allowed = IMPORTS[own_row].1;
    let whole: BTreeSet<&str> = paths
        .iter()
        .filter(|named| named.is_local && named.is_import && named.segments.len() == 1)
        .map(|named| named.segments[0].as_str())
        .collect();
    for named in paths {
        let through_import = named.segments.first().is_some_and(|first| whole.contains(first.as_str()));
        if !(named.is_local || through_import) {
            continue;
        }
        let spelled = named.segments.join("::");
        let Some(target) = named.segments.first().filter(|first| *first != "*") else {
            report(named.line, format!("`{importer}` imports the crate's root; name the module"));
            continue;
        };
        if target == importer {
            continue;
        }
        if !(allowed.contains(&target.as_str()) || allowed == ["*"] && row_of(target) < Some(own_row)) {
            let may = match allowed {
                [] => "nothing".to_owned(),
                ["*"] => "what is below it".to_owned(),
                names => names.join(", "),
            };
            report(named.line, format!("`{importer}` may import {may}; not `{spelled}`"));
        } else if let Some(rule) = part_not_allowed(importer, named, handle)
            && !CLIENT_ALIASES.contains(&&*source.path)
        {
            report(named.line, format!("{rule}; not `{spelled}`"));
        }
    }
}

/// The rule that `path` breaks, for importers that may use only a part of another module.
fn part_not_allowed(importer: &str, named: &Named, handle: &BTreeSet<String>) -> Option<String> {
    let path = &named.segments;
    // A module alone is named so that what is taken from it is spelled out in place, and seen there.
    let (target, item) = (path.first()?, path.get(1)?);
    match importer {
        "service" | "api" | "k8s" if target == "driver" && !handle.contains(item) => {
            Some(format!("`{importer}` may use only what `driver` exports from its handle"))
        }
        "api" if target == "client" && item != "wire" && !named.is_test => {
            Some("`api` may use only what `client` says of the wire (`client::wire`)".to_owned())
        }
        "config" if target != "types" && target != "input" => {
            let is_settings = |segment: &String| {
                segment.ends_with("Settings")
                    || segment == "SettingsError"
                    || SETTINGS_VALUES.contains(&segment.as_str())
            };
            let rule = "`config` may import only each module's own settings (`…Settings`, `SettingsError`)";
            (!path.iter().any(is_settings)).then(|| rule.to_owned())
        }
        _ => None,
    }
}

fn check_rooms(source: &Source, paths: &[Named], report: &mut impl FnMut(usize, String)) {
    let module = source.module().join("::");
    for named in paths.iter().filter(|named| !named.is_local) {
        let Some(name) = named.segments.first() else { continue };
        if named.is_test && name == "rcgen" {
            // Tests of every room make certificates.
            continue;
        }
        let Some((_, rooms)) = ROOMS.iter().find(|(crates, _)| crates.contains(&name.as_str())) else {
            continue;
        };
        let is_inside = rooms.iter().any(|room| {
            module.strip_prefix(room).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        });
        if !is_inside {
            report(named.line, format!("one dependency, one room: `{name}` only in {}", rooms.join(", ")));
        }
    }
}

fn check_purity(source: &Source, paths: &[Named], report: &mut impl FnMut(usize, String)) {
    let module = source.module();
    let Some(pure) = module.first().filter(|first| PURE.contains(&first.as_str())) else { return };
    for named in paths.iter().filter(|named| !named.is_local && !named.is_test) {
        let spelled = named.segments.join("::");
        let is_below = |outer: &str, inner: &str| {
            inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        };
        // The whole of `std::time` or `std::collections`, or a glob of it, would hide what is taken from it.
        let hides = named.is_import
            && matches!(spelled.trim_end_matches("::*"), "std" | "std::time" | "std::collections");
        // An address alone is data.
        let is_data = spelled == "std::net::IpAddr";
        if hides || !is_data && IMPURE.iter().any(|impure| is_below(impure, &spelled)) {
            report(named.line, format!("`{pure}` is pure: no `{spelled}`"));
        }
    }
}
