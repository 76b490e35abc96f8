//! The example that `bench/METHOD.md` measures with runs.

use std::path::Path;
use std::process::Command;

use crate::harness::skip;

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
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
