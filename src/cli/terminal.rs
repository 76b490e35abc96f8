//! What differs on a terminal: untrusted bytes are escaped, and a person can be asked.

use std::io::{IsTerminal, stderr, stdin, stdout};

pub(super) use kuberaft_types::internal::escaped;

use super::{CliError, print};

/// Prints stored bytes: escaped on a terminal, and otherwise as they are.
pub(super) fn print_stored(bytes: &[u8]) -> Result<(), CliError> {
    if stdout().is_terminal() { print::text(&escaped(bytes)) } else { print::bytes(bytes) }
}

/// Whether a person sees a question and can answer it.
fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Stops a command that is about to do what `hazard` describes, unless `--yes` was given or a person agrees.
pub(super) fn require_consent(has_yes: bool, hazard: &str) -> Result<(), CliError> {
    if has_yes {
        return Ok(());
    }
    if !is_interactive() {
        return Err(CliError::Usage(format!(
            "{hazard}\nnothing was changed; pass --yes if that is intended"
        )));
    }
    note!("warning: {hazard}");
    if confirm("Continue?") {
        Ok(())
    } else {
        Err(CliError::Failed("cancelled; nothing was changed".to_owned()))
    }
}

/// Asks a question that defaults to no.
pub(super) fn confirm(question: &str) -> bool {
    note_part!("{question} [y/N] ");
    let mut reply = String::new();
    stdin().read_line(&mut reply).is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}
