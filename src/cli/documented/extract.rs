//! Finds the kuberaft command lines in a source tree.
//!
//! It uses only `std`, so that `tests/fixtures/record-commands` can compile it alone and run it on a release.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Where the manual, the help texts and the manifests are, or were in a release.
const SOURCES: [&str; 10] = [
    "README.md",
    "docs",
    "charts",
    "k8s",
    "systemd",
    "tests/chart/golden",
    "tests/kubernetes/chart/golden",
    "src/cli",
    "src/config",
    "crates/server/src/config",
];

/// The words after which a shell, kubectl or systemd expects a program.
const BEFORE_PROGRAM: &str = "-- $ ! coproc do exec ExecStart= if kubectl sudo then time until while";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A line that is meant to be run.
    Complete,
    /// Code within a sentence, which may leave out required arguments.
    Mention,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    /// The words after the program.
    pub(super) arguments: Vec<String>,
    pub(super) kind: Kind,
}

/// Returns a row for each distinct command line below `root`: its first file, its kind and its arguments, separated by tabs.
pub(super) fn table(root: &Path) -> String {
    let paths = SOURCES.iter().flat_map(|source| files(&root.join(source)));
    let texts: Vec<_> = paths.filter_map(|path| Some((fs::read_to_string(&path).ok()?, path))).collect();
    let all_lists: Vec<_> = texts.iter().flat_map(|(text, _)| in_yaml(text)).collect();
    let mut found = BTreeMap::new();
    for (text, path) in &texts {
        let name = path.strip_prefix(root).unwrap().display().to_string();
        let lines = match name.rsplit('.').next() {
            Some("md") => [in_markdown(text), in_yaml(text)].concat(),
            // The golden files have what the templates render.
            Some("yaml") if !name.contains("/templates/") => {
                [in_yaml(text), in_golden_changes(text, &all_lists), in_prose(text)].concat()
            }
            Some("rs") if !name.contains("tests") && !name.contains("/documented/") => in_rust(text),
            Some("txt" | "service") => [in_shell(text, Kind::Complete), in_prose(text)].concat(),
            _ => Vec::new(),
        };
        for line in lines {
            found.entry(line).or_insert_with(|| name.clone());
        }
    }
    let row =
        |(line, name): (Line, String)| format!("{name}\t{:?}\t{}\n", line.kind, line.arguments.join("\t"));
    found.into_iter().map(row).collect()
}

fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut paths: Vec<_> = entries.flat_map(|entry| files(&entry.unwrap().path())).collect();
    paths.sort();
    paths
}

pub(super) fn in_markdown(text: &str) -> Vec<Line> {
    let mut lines = Vec::new();
    for (at, part) in text.split("```").enumerate() {
        if at % 2 == 0 {
            lines.extend(part.split("\n\n").flat_map(in_prose));
        } else {
            lines.extend(in_shell(part, Kind::Complete));
        }
    }
    lines
}

fn in_prose(text: &str) -> Vec<Line> {
    let spans = text.split('`').skip(1).step_by(2);
    spans.flat_map(|span| in_shell(&span.replace('\n', " ").replace("\\|", "|"), Kind::Mention)).collect()
}

/// Reads help texts and messages from the source, since printing those of a release would take a build of it.
fn in_rust(text: &str) -> Vec<Line> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
    let text = product.replace("\\\\\n", " ").replace("\\\n", "").replace("\\n", "\n").replace("\\\"", "\"");
    let mut lines = Vec::new();
    for line in text.lines() {
        lines.extend(in_prose(line));
        if !line.trim_start().starts_with("//") {
            // In a message, the sentence may go on after a comma.
            lines.extend(line.split(", ").flat_map(|clause| in_shell(clause, Kind::Complete)));
        }
    }
    lines
}

fn in_shell(text: &str, kind: Kind) -> Vec<Line> {
    let mut lines = Vec::new();
    for line in text.replace("\\\n", " ").lines().filter(|line| !line.trim_start().starts_with('#')) {
        for (at, program) in line.match_indices("kuberaft ").filter(|(at, _)| starts_command(&line[..*at])) {
            lines.push(Line { arguments: words(&line[at + program.len()..]), kind });
        }
        let runs_image = line.contains("kubectl run ") && line.contains("/kuberaft:");
        if runs_image || (line.contains("cargo run ") && !line.contains("--example")) {
            lines.extend(line.split_once(" -- ").map(|(_, rest)| Line { arguments: words(rest), kind }));
        }
    }
    // This leaves out `kuberaft COMMAND`, and output such as `kuberaft 0.1.0`.
    let is_literal = |word: &String| word.starts_with(|c: char| c.is_lowercase() || c == '-');
    lines.retain(|line| line.arguments.first().is_some_and(is_literal));
    lines
}

/// Returns whether the word after `before` is a program, and not the name of a user, a file or a chart.
fn starts_command(before: &str) -> bool {
    let bare = before.trim_end_matches(|c: char| c.is_alphanumeric() || "/.~-".contains(c));
    if bare != before && !before.ends_with('/') {
        return false;
    }
    let mut words = bare.split_whitespace().rev();
    let Some(previous) = words.next() else { return true };
    let is_variable = previous.split_once('=').is_some_and(|(name, _)| !name.contains(char::is_lowercase));
    is_variable
        || previous.ends_with(['|', ';', '&', ':'])
        || previous.ends_with("$(")
        || BEFORE_PROGRAM.split(' ').any(|word| word == previous)
        || words.next() == Some("-u")
}

/// Splits a command as a shell does, up to the first operator or comment. Drops the brackets around the optional parts of a synopsis.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while !rest.starts_with('#') && !rest.starts_with("2>") {
        let (word, after) = first_word(rest);
        if after.len() == rest.len() {
            break;
        }
        let has_ipv6 = word.contains("]:");
        words.push(if has_ipv6 { word } else { word.trim_matches(['[', ']']).to_owned() });
        rest = after.trim_start();
    }
    words.retain(|word| word != "…" && word != "...");
    words
}

/// Returns the first word without its quotes, and the text after it. A substitution becomes `$VALUE`.
fn first_word(mut text: &str) -> (String, &str) {
    let mut word = String::new();
    while let Some(next) = text.chars().next().filter(|next| !" \t|;&<>)`".contains(*next)) {
        let rest = &text[next.len_utf8()..];
        let substitution = [("$((", "))"), ("$(", ")"), ("{{", "}}")]
            .into_iter()
            .find_map(|(open, close)| text.strip_prefix(open)?.split_once(close));
        if let Some((_, after)) = substitution {
            word.push_str("$VALUE");
            text = after;
        } else if next == '"' || next == '\'' {
            // A lone quote ends the string that the command stands in.
            let Some((quoted, after)) = rest.split_once(next) else { break };
            word.push_str(quoted);
            text = after;
        } else {
            word.push(next);
            text = rest;
        }
    }
    (word, text)
}

fn scalar(text: &str) -> String {
    text.trim().trim_matches(['"', '\'']).to_owned()
}

/// Returns the `args` of containers. A golden file has a changed list twice, below `was` and `is`.
pub(super) fn in_yaml(text: &str) -> Vec<Line> {
    let mut lists: Vec<Vec<String>> = Vec::new();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let Some((_, value)) = line.split_once(" args:").or(line.split_once(".args:")) else { continue };
        if let Some(items) = value.trim().strip_prefix('[') {
            lists.push(items.trim_end_matches(']').split(", ").map(scalar).collect());
            continue;
        }
        let indent = &line[..line.len() - line.trim_start().len()];
        let is_part = |line: &str| line.starts_with("- ") || line == "was:" || line == "is:";
        lists.push(Vec::new());
        while let Some(line) = lines.next_if(|line| line.starts_with(indent) && is_part(line.trim())) {
            match line.trim().strip_prefix("- ") {
                Some(item) => lists.last_mut().unwrap().push(scalar(item)),
                None => lists.push(Vec::new()),
            }
        }
    }
    lists.retain(|list| !list.is_empty());
    lists.into_iter().map(|arguments| Line { arguments, kind: Kind::Complete }).collect()
}

/// Applies each change of a single argument, `args[N]`, to a list that has the old value there.
fn in_golden_changes(text: &str, lists: &[Line]) -> Vec<Line> {
    let changed = |change: &str| {
        let mut rows = change.lines().map(str::trim);
        let at: usize = rows.next()?.strip_suffix("]:")?.parse().ok()?;
        let old = scalar(rows.next()?.strip_prefix("was:")?);
        let mut line = lists.iter().find(|line| line.arguments.get(at) == Some(&old))?.clone();
        line.arguments[at] = scalar(rows.next()?.strip_prefix("is:")?);
        Some(line)
    };
    text.split(".args[").skip(1).filter_map(changed).collect()
}
