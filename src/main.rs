//! The binary: parses arguments, calls one function.

use std::process::ExitCode;

fn main() -> ExitCode {
    let _ = kuberaft::server::OWN_ARENA.set(kuberaft_allocator::use_io_arena);
    kuberaft::cli::run()
}
