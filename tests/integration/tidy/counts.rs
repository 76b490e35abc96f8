//! Rules on the workspace as a whole: how often a name is defined, and how large the core's type is.

use std::collections::BTreeMap;

use super::Violation;
use super::source::{Source, Token};

/// Definitions that a type's name may have in `src`.
const DEFINITIONS_MAX: usize = 2;

/// Methods that `Raft` itself may have. Those of one role belong to the type of that role.
const RAFT_METHODS_MAX: usize = 45;

pub(super) fn check_counts(sources: &[Source]) -> Vec<Violation> {
    let sources: Vec<&Source> = sources.iter().filter(|source| source.path.starts_with("src/")).collect();
    let mut violations = check_names(&sources);
    let is_core = |source: &&&Source| source.module().first().is_some_and(|room| room == "raft");
    let core: Vec<&Source> = sources.iter().filter(is_core).copied().collect();
    // A snippet of the tests is no crate.
    let is_crate = sources.iter().any(|source| source.path == "src/lib.rs");
    let Some(root) = core.iter().find(|source| is_crate && source.module() == ["raft"]) else {
        return violations;
    };
    let mut report = |message: String| {
        violations.push(Violation { path: root.path.clone(), line: 1, message });
    };
    let methods: usize = core.iter().map(|source| methods_of(&source.tokens, "Raft")).sum();
    if methods > RAFT_METHODS_MAX {
        report(format!("`Raft` has {methods} methods; at most {RAFT_METHODS_MAX} are allowed"));
    }
    violations
}

/// One meaning for each name.
fn check_names(sources: &[&Source]) -> Vec<Violation> {
    let mut definitions: BTreeMap<&str, Vec<(&str, usize)>> = BTreeMap::new();
    // One file of rules takes the place of the other one.
    for source in sources.iter().filter(|source| !source.path.ends_with("/rules/planted.rs")) {
        for token in types(&source.tokens) {
            definitions.entry(&token.text).or_default().push((&source.path, token.line));
        }
    }
    let mut violations = Vec::new();
    for (name, places) in definitions {
        if places.len() > DEFINITIONS_MAX {
            let all: Vec<String> = places.iter().map(|(path, line)| format!("{path}:{line}")).collect();
            let message =
                format!("`{name}` has {} definitions, give it one meaning: {}", all.len(), all.join(", "));
            let (path, line) = places[0];
            violations.push(Violation { path: path.to_owned(), line, message });
        }
    }
    violations
}

/// The names of the types, traits and aliases that are defined here. Associated types have none of their own.
fn types(tokens: &[Token]) -> impl Iterator<Item = &Token> {
    let (mut blocks, mut is_next_associated) = (Vec::new(), false);
    tokens.windows(2).filter_map(move |pair| {
        let is_definition = match pair[0].text.as_str() {
            "{" => {
                blocks.push(std::mem::take(&mut is_next_associated));
                false
            }
            "}" => {
                blocks.pop();
                false
            }
            "impl" => {
                is_next_associated = true;
                false
            }
            "trait" => {
                is_next_associated = true;
                true
            }
            "struct" | "enum" => true,
            "type" => blocks.last() != Some(&true),
            _ => false,
        };
        // A macro defines `$name`.
        (is_definition && pair[1].text != "$").then_some(&pair[1])
    })
}

/// Methods in blocks `impl name { … }`.
fn methods_of(tokens: &[Token], name: &str) -> usize {
    let (mut count, mut depth, mut inside) = (0, 0_usize, None);
    for (at, token) in tokens.iter().enumerate() {
        match token.text.as_str() {
            "{" => {
                if at >= 2 && tokens[at - 1].text == name && tokens[at - 2].text == "impl" {
                    inside = Some(depth);
                }
                depth += 1;
            }
            "}" => {
                depth = depth.saturating_sub(1);
                inside = inside.filter(|start| *start != depth);
            }
            "fn" if inside.is_some_and(|start| start + 1 == depth) => count += 1,
            _ => {}
        }
    }
    count
}

#[test]
fn a_name_with_many_meanings_is_found() {
    let file = |path: &str, text: &str| Source::new(path, text);
    let mut sources = vec![
        file("src/kv/a.rs", "struct Ambiguous;\nimpl Iterator for A { type Ambiguous = u8; }"),
        file("src/kv/b.rs", "mod inner { pub(crate) type Ambiguous = u8; }\nfn f(_: Ambiguous) {}"),
        file("src/raft/rules/planted.rs", "enum Ambiguous {}"),
    ];
    assert!(check_counts(&sources).is_empty());
    sources.push(file("src/kv/c.rs", "\ntrait Ambiguous<T> { type Item; }"));
    let found: Vec<String> = check_counts(&sources).iter().map(ToString::to_string).collect();
    let expected = "src/kv/a.rs:1: `Ambiguous` has 3 definitions, give it one meaning: \
                    src/kv/a.rs:1, src/kv/b.rs:1, src/kv/c.rs:2";
    assert_eq!(found, [expected]);
}

#[test]
fn a_core_that_grows_is_found() {
    let core = |methods: usize| {
        let text = format!(
            "impl Raft {{ {} }}\nimpl Log {{ fn g() {{}} }}",
            "fn f() { fn inner() {} }\n".repeat(methods)
        );
        let found = check_counts(&[Source::new("src/lib.rs", ""), Source::new("src/raft/mod.rs", &text)]);
        found.iter().map(|violation| violation.message.clone()).collect::<Vec<_>>()
    };
    assert!(core(RAFT_METHODS_MAX).is_empty());
    assert_eq!(core(RAFT_METHODS_MAX + 1), ["`Raft` has 46 methods; at most 45 are allowed"]);
}
