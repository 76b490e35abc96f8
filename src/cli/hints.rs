//! Rewrites clap's errors where it guesses wrong, or repeats a parser's words.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};
use kuberaft_server::internal::explain_number;
use kuberaft_types::internal::shown_message;

use super::passwords::without_passwords;

/// Words that people try first, and the commands that they mean.
const MEANT: [(&str, &str); 6] = [
    ("backup", "snapshot save FILE"),
    ("restore", "snapshot restore FILE"),
    ("health", "status"),
    ("move-leader", "transfer-leader"),
    ("slowlog", "top"),
    ("undo", "history --prefix PREFIX --deleted"),
];

pub(super) fn with_meant_command(mut error: clap::Error) -> clap::Error {
    let tried = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    if let Some((_, meant)) = MEANT.iter().find(|(word, _)| tried.as_deref() == Some(word)) {
        error.remove(ContextKind::SuggestedSubcommand);
        let tip = StyledStr::from(format!("the command is `kuberaft {meant}`"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}

pub(super) fn usage_message(error: &clap::Error) -> String {
    let text = error.to_string().replace(&format!("is not in 1..{}", u64::MAX), "is less than 1");
    let cause = std::error::Error::source(error);
    presentable(&cause.map(|cause| text.replace(&cause.to_string(), &explain_number(cause))).unwrap_or(text))
}

/// Returns an error message without passwords, and without the middle of very long lines.
pub(super) fn presentable(message: &str) -> String {
    without_passwords(message).split_inclusive('\n').map(shown_message).collect()
}
