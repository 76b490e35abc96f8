//! The modules of `service` form layers: none uses one that comes after it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// From the lowest to the highest. ARCHITECTURE.md draws the parts among them.
const LAYERS: &[&str] = &[
    "random",
    "time",
    "oversight",
    "explain",
    "permit",
    "old_state",
    "local",
    "meters",
    "charges",
    "audit",
    "proposals",
    "follow",
    "access",
    "users",
    "keys",
    "renewals",
    "lease_keeper",
    "leases",
    "watch",
    "queue",
    "members",
    "maintenance",
    "promotion",
    "top",
    "health",
    "node_service",
    "sample",
];

/// Returns the code of a module and its children, without comments and tests.
fn code_of(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code_of(&entry.unwrap().path())).collect();
    }
    if path.ends_with("tests.rs") {
        return String::new();
    }
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Returns the items that a module offers to others. `service` re-exports many, so a path need not name their module.
fn exports(code: &str) -> impl Iterator<Item = &str> {
    let is_keyword = |word: &&str| ["const", "enum", "fn", "struct", "trait", "type"].contains(word);
    code.lines()
        .filter(|line| line.starts_with("pub"))
        .filter_map(move |line| words(line).skip_while(|word| !is_keyword(word)).nth(1))
}

/// Returns the names in all paths that lead into `service`, with `*` for a glob.
fn imports(code: &str) -> impl Iterator<Item = &str> {
    ["super::", "service::"].into_iter().flat_map(|start| code.split(start).skip(1)).flat_map(|rest| {
        let path = rest.split([';', '(', ')', '<', '>']).next().unwrap();
        words(path).chain(path.ends_with('*').then_some("*"))
    })
}

fn upward_uses(modules: &[(&str, &str)]) -> Vec<String> {
    let mut found = Vec::new();
    for (at, (name, code)) in modules.iter().enumerate() {
        for (higher, its_code) in &modules[at + 1..] {
            let offered: Vec<_> = exports(its_code).chain(["*"]).collect();
            let used = imports(code).filter(|item| offered.contains(item));
            found.extend(used.map(|item| format!("`{name}` uses `{item}` of `{higher}`, which is above it")));
        }
    }
    found
}

#[test]
fn no_part_of_the_service_uses_one_above_it() {
    let mut modules = BTreeMap::<String, String>::new();
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/crates/node/src/service")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(
            LAYERS.contains(&name) || ["mod", "tests"].contains(&name),
            "give `{name}` a place in LAYERS"
        );
        modules.entry(name.into()).or_default().push_str(&code_of(&path));
    }
    let ordered: Vec<_> = LAYERS.iter().map(|name| (*name, modules[*name].as_str())).collect();
    assert_eq!(upward_uses(&ordered), [""; 0]);
}

#[test]
fn a_use_of_a_higher_module_is_found() {
    let top = ("top", "pub struct Service {}");
    for code in ["use super::{Permit,\n Service};", "fn f(_: &crate::service::Service) {}", "use super::*;"] {
        assert_eq!(upward_uses(&[("keys", code), top]).len(), 1, "{code}");
        assert_eq!(upward_uses(&[top, ("sample", code)]), [""; 0]);
    }
}
