//! Filters and log lines name a module by its public path, such as `kuberaft::driver`, whichever crate holds it.

const PUBLIC: &str = "kuberaft::";
/// The crates below the root that log.
const CRATES: [&str; 6] = [
    "kuberaft_client::",
    "kuberaft_node::",
    "kuberaft_platform::",
    "kuberaft_replica::",
    "kuberaft_runtime::",
    "kuberaft_server::",
];

/// A module whose public path has another name than the one in its crate.
struct Alias {
    public: &'static str,
    actual: &'static str,
}

const ALIASES: [Alias; 3] = [
    Alias { public: "kuberaft::api::http", actual: "kuberaft_node::api::connection" },
    Alias { public: "kuberaft::replica", actual: "kuberaft_replica::parts" },
    Alias { public: "kuberaft::server", actual: "kuberaft_server::lifecycle" },
];

/// Repeats each directive for a public path for the crates that may hold the module.
pub(super) fn for_all_crates(filter: &str) -> String {
    let directives = filter.split(',').flat_map(|directive| {
        let replaced = |from: &str, to: &str| {
            directive.trim_start().strip_prefix(from).map(|rest| format!("{to}{rest}"))
        };
        let in_crates = CRATES.map(|name| replaced(PUBLIC, name));
        let aliased = ALIASES.map(|alias| replaced(alias.public, alias.actual));
        // Filters also name the driver as `kuberaft_node::driver`.
        let exported = replaced("kuberaft_node", "kuberaft_runtime");
        in_crates.into_iter().chain(aliased).chain([exported]).flatten().chain([directive.to_owned()])
    });
    directives.collect::<Vec<_>>().join(",")
}

/// Returns a formatted line with the public path as its target.
pub(super) fn with_public_path(line: &[u8]) -> Vec<u8> {
    let found = (0..line.len()).filter(|at| line[*at..].starts_with(b"kuberaft_")).find_map(|at| {
        let replaced = |from: &str, to: &str| {
            Some([&line[..at], to.as_bytes(), line[at..].strip_prefix(from.as_bytes())?].concat())
        };
        let aliased = ALIASES.iter().find_map(|alias| replaced(alias.actual, alias.public));
        aliased.or_else(|| CRATES.iter().find_map(|name| replaced(name, PUBLIC)))
    });
    found.unwrap_or_else(|| line.to_vec())
}
