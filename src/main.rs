//! The binary: parses arguments, calls one function.

use std::process::ExitCode;

fn main() -> ExitCode {
    kuberaft::cli::internal::main(Some(kuberaft_allocator::use_io_arena))
}
