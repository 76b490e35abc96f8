//! A test that lacks a tool is reported as skipped, and fails with `CI=true`.

use std::env;
use std::process::Command;

/// A test that needs the program in `ETCD`, and does nothing before it looks for it.
const TEST: &str = "etcd::the_same_operations_have_the_same_answers_as_in_etcd";

/// Runs [`TEST`] without an etcd. Returns whether it passed, and its standard error.
fn without_etcd(ci: &str) -> (bool, String) {
    let mut command = Command::new(env::current_exe().unwrap());
    // With one thread, the runner would not name it after the test.
    command.args(["--exact", TEST, "--test-threads=2"]).env_remove("ETCD").env("CI", ci);
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_test_without_its_tool_prints_the_line_that_the_summary_counts() {
    assert_eq!(without_etcd(""), (true, format!("SKIPPED: {TEST}: needs ETCD=$(scripts/etcd)\n")));
}

#[test]
fn a_test_without_its_tool_fails_in_ci() {
    let (passed, printed) = without_etcd("true");
    assert!(!passed && printed.contains("CI=true allows no skipping"), "{printed}");
}
