//! What differs on a terminal: untrusted bytes are escaped, and a person can be asked.

use std::io::{IsTerminal, stderr, stdin, stdout};

pub(super) use kuberaft_types::internal::escaped;

use super::{CliError, print};

/// Prints stored bytes: escaped on a terminal, and otherwise as they are.
pub(super) fn print_stored(bytes: &[u8]) -> Result<(), CliError> {
    if stdout().is_terminal() { print::text(&escaped(bytes)) } else { print::bytes(bytes) }
}

/// Whether a person sees a question and can answer it.
pub(super) fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks a question that defaults to no.
pub(super) fn confirm(question: &str) -> bool {
    note_part!("{question} [y/N] ");
    let mut reply = String::new();
    stdin().read_line(&mut reply).is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}
