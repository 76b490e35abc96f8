//! The binary: parses arguments, calls one function.

use std::process::ExitCode;

use kuberaft_allocator as _;

fn main() -> ExitCode {
    kuberaft::cli::run()
}
