//! The examples of the documentation, command by command: what a page shows is what happens.

use std::fs;
use std::path::Path;

use crate::harness::{Cluster, program};

/// Their `console` blocks are run, each page on an empty cluster of one node.
const PAGES: [&str; 2] = ["develop/api.md", "guarantees.md"];
/// The node that the pages ask.
const ADDRESS: &str = "127.0.0.1:7001";

/// Commands, each with what is shown below it. As in a shell, a line that begins with `> ` continues a command.
fn examples(page: &str) -> Vec<(String, String)> {
    let blocks = page.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let examples = blocks.flat_map(|block| block.strip_prefix("$ ").unwrap_or(block).split("\n$ "));
    let split = |example: &str| {
        let text = example.replace("\n> ", "\0");
        let (command, shown) = text.split_once('\n').unwrap_or((&text, ""));
        (command.replace('\0', "\n"), shown.to_owned())
    };
    examples.map(split).collect()
}

/// Whether a command printed what is shown, white space aside. `…` stands for anything.
fn fits(printed: &str, shown: &str) -> bool {
    let [printed, shown] = [printed, shown].map(|text| text.split_whitespace().collect::<String>());
    let (first, others) = shown.split_once('…').unwrap_or((&shown, ""));
    let Some(mut rest) = printed.strip_prefix(first) else { return false };
    for part in others.split('…') {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.is_empty() || shown.ends_with('…')
}

#[test]
fn the_examples_of_the_documentation_do_what_it_shows() {
    for page in PAGES {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page)).unwrap();
        let examples = examples(&text);
        assert!(!examples.is_empty(), "docs/{page} has no `console` block");
        let cluster = Cluster::start(1);
        let address = cluster.nodes[0].client.address();
        for (command, shown) in examples {
            // The shell gets the path of the program as `$0`.
            let script = format!("kuberaft() {{ \"$0\" \"$@\"; }}\n{}", command.replace(ADDRESS, &address));
            let shell = ["sh", "-c", &script].map(str::to_owned);
            let output = program(&shell, cluster.directory.path())
                .env("KUBERAFT_ENDPOINTS", &address)
                .output()
                .unwrap();
            let (printed, error) =
                (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            assert!(
                fits(&printed, &shown),
                "docs/{page}: {command}\nprinted {printed}\nnot {shown}\n{error}"
            );
        }
    }
}
