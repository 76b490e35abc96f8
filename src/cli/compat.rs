//! The released entry point, for programs that name their allocator's function in a static.

use std::process::ExitCode;

/// Does what the process's arguments ask for and returns its exit code. Prints errors to standard error.
#[cfg_attr(clippy, expect(deprecated))]
pub fn run() -> ExitCode {
    super::internal::main(crate::server::OWN_ARENA.get().copied())
}
