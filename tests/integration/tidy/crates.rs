//! What each crate holds and depends on. `deny.toml` sees only direct dependencies; this asks Cargo for all of them.

use std::fs;
use std::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Crates, and what they must not depend on even indirectly.
const NOT_BELOW: &[(&str, &[&str])] = &[
    ("kuberaft-raft", &["getrandom", "kuberaft-core", "libc", "rand", "tokio", "zstd-safe"]),
    ("kuberaft-core", &["getrandom", "libc", "rand", "tokio"]),
    ("kuberaft-replica", &["tokio"]),
    ("kuberaft-sim", &["kube", "object_store", "tokio"]),
    (
        "kuberaft-client",
        &["kube", "kuberaft-core", "kuberaft-platform", "object_store", "prometheus", "rcgen", "tonic"],
    ),
    ("kuberaft-runtime", &["kube", "kuberaft-backup", "kuberaft-node", "kuberaft-sim"]),
    ("kuberaft-node", &["k8s-openapi", "kube", "kuberaft-sim", "object_store"]),
];

#[test]
fn no_crate_depends_on_what_belongs_above_it() {
    for (package, forbidden) in NOT_BELOW {
        let tree =
            ["tree", "--frozen", "--all-features", "--edges=normal", "--prefix=none", "--package", package];
        let output = Command::new(env!("CARGO")).args(tree).current_dir(ROOT).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let listing = String::from_utf8(output.stdout).unwrap();
        let names: Vec<&str> = listing.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(names.contains(&"kuberaft-types"), "{listing}");
        for name in *forbidden {
            assert!(!names.contains(name), "see `cargo tree --package {package} --invert {name}`");
        }
    }
}

#[test]
fn the_tests_reuse_the_dependencies_that_the_quick_start_has_compiled() {
    let [program, tests] = ["--edges=normal,build", "--edges=normal,build,dev"].map(|edges| {
        let tree = ["tree", "--frozen", "--prefix=none", "--format={p} [{f}]", edges];
        let output = Command::new(env!("CARGO")).args(tree).current_dir(ROOT).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().replace(" (*)", "")
    });
    let differing: Vec<_> =
        program.lines().filter(|line| !line.starts_with("kuberaft") && !tests.contains(line)).collect();
    assert_eq!(differing, [""; 0], "the tests need further features of these; turn them on in Cargo.toml");
}

#[test]
fn the_root_package_has_only_the_command_line_and_re_exports() {
    let mut names: Vec<_> =
        fs::read_dir(format!("{ROOT}/src")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["cli", "lib.rs", "main.rs"]);

    let library = fs::read_to_string(format!("{ROOT}/src/lib.rs")).unwrap();
    let code = library.lines().filter(|line| !line.trim_start().starts_with(['/', '#']));
    for word in code.flat_map(str::split_whitespace) {
        let defines = ["const", "enum", "fn", "impl", "macro_rules!", "static", "struct", "trait", "type"];
        assert!(!defines.contains(&word), "src/lib.rs only re-exports, but has `{word}`");
    }
}

#[test]
fn dist_optimizes_all_that_release_does_not() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    let [release, dist] =
        ["release", "dist"].map(|name| manifest["profile"][name]["package"].as_table().unwrap());
    let unoptimized = toml::Value::Integer(0);
    for (package, inherited) in release {
        let own = dist.get(package).and_then(|settings| settings.get("opt-level"));
        assert_ne!(
            own.or(inherited.get("opt-level")),
            Some(&unoptimized),
            "add {package} to [profile.dist.package]"
        );
    }
}
