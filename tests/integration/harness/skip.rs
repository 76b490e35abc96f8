//! Tests that this machine cannot run. They go through `scripts/skip`, like those in other languages.

use std::process::Command;
use std::{env, thread};

const SKIP_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/skip");

/// Reports that the calling test lacks a tool or a right, and fails it if `CI=true`. The caller then returns early.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    // The test runner names each thread after its test. A child's output is not captured, so it shows although the test passes.
    let status =
        Command::new(SKIP_SCRIPT).args([thread::current().name().unwrap_or("a test"), reason]).status();
    assert!(status.unwrap().success(), "{reason}");
}

/// Returns the program that an environment variable names, or skips. `script` is the one that installs the program.
#[track_caller]
pub(crate) fn program_or_skip(variable: &str, script: &str) -> Option<String> {
    let program = env::var(variable).ok().filter(|program| !program.is_empty());
    if program.is_none() {
        skip(&format!("needs {variable}=$({script})"));
    }
    program
}
