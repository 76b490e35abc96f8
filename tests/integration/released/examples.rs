//! The examples of every release run unchanged. They are today's files, so a checksum stands in for a copy.

use std::path::Path;
use std::process::Command;

use crate::harness::skip;

/// The SHA-256 of `examples/state_store.rs`, in `c044eec` and `68e99d8` alike.
const STATE_STORE_CHECKSUM: &str = "bf140b7302a9ea86fba0e272f90c19b93b6eaf1936203e9c0bfb619e5d94adc5";
/// The SHA-256 of `examples/client.rs` in `542dbfd`.
const CLIENT_CHECKSUM: &str = "40ae76c1302cfae08b4c4b2c6d516e10da0b06e873f19a0a813508320b314892";
/// The one line that was added. Only clippy reads it, and Cargo has no way to set a lint for one example.
const FOR_CLIPPY: &str = "#![cfg_attr(clippy, allow(deprecated))] // it measures the released store\n";

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_released_examples_are_unchanged() {
    let state_store = include_str!("../../../examples/state_store.rs").replacen(FOR_CLIPPY, "", 1);
    let client = include_str!("../../../examples/client.rs");
    for (text, checksum) in [(state_store.as_str(), STATE_STORE_CHECKSUM), (client, CLIENT_CHECKSUM)] {
        let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
        let found = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        assert_eq!(found, checksum, "keep the released file as an example, and change a copy");
    }
}

#[test]
fn the_state_store_example_runs() {
    let example = Path::new(env!("CARGO_BIN_EXE_kuberaft")).with_file_name("examples").join("state_store");
    if !example.exists() {
        return skip("needs the examples, which `cargo test` builds unless `--test` selects a target");
    }
    let folder = tempfile::tempdir().unwrap();
    let run = |arguments: [&str; 3]| {
        stdout(Command::new(&example).args(arguments).arg(folder.path().join(arguments[0])))
    };

    let started = run(["start", "1000", "128"]);
    assert!(started.starts_with("1000 keys of 128 bytes: "), "{started}");
    assert_eq!(started.matches(", 1000 keys restored ").count(), 3, "{started}");

    let rewritten = run(["rewrite", "1000", "100"]);
    assert_eq!(rewritten.lines().filter(|line| line.starts_with("round ")).count(), 8, "{rewritten}");
}
