//! Which lines are logged. It can change while the program runs, until it ends.

use std::sync::OnceLock;

use parking_lot::RwLock;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::targets::for_all_crates;

/// Libraries whose errors this program reports itself, unless the filter names them.
const OWN_ERRORS_ONLY: &str = "kube_client=off";
/// Longest filter.
const BYTES_MAX: usize = 1 << 10;

/// Why a filter is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// Nobody would mean it.
    #[error("the log level is longer than {BYTES_MAX} bytes")]
    TooLong,
    /// It says nothing that can be understood.
    #[error(
        "invalid log level {0:?}: expected error, warn, info, debug or trace, optionally per module \
         (info,kuberaft::raft=debug)"
    )]
    Malformed(String),
    /// Nothing is logged here.
    #[error("logging is not enabled in this process")]
    NoLog,
}

/// The text of a filter that [`parse_filter`] accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterSettings(String);

impl FilterSettings {
    /// Checks the text.
    ///
    /// # Errors
    /// As [`parse_filter`].
    pub fn new(text: &str) -> Result<Self, FilterError> {
        parse_filter(text).map(|_| Self(text.to_owned()))
    }

    /// As the administrator wrote it.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }
}

type Reload = Box<dyn Fn(EnvFilter) -> bool + Send + Sync>;

/// The filter of this process.
struct Current {
    text: RwLock<String>,
    reload: Reload,
}

static CURRENT: OnceLock<Current> = OnceLock::new();

/// Reads a filter such as `info,kuberaft::raft=debug`.
///
/// # Errors
/// The text is too long, or a part of it names no level.
pub fn parse_filter(text: &str) -> Result<EnvFilter, FilterError> {
    if text.len() > BYTES_MAX {
        return Err(FilterError::TooLong);
    }
    let filter = format!("{OWN_ERRORS_ONLY},{}", for_all_crates(text));
    // The library takes any other word for the name of a module: a misspelled level would turn the log off.
    let has_level =
        |part: &str| part.contains('=') || !part.is_empty() && part.parse::<LevelFilter>().is_ok();
    EnvFilter::try_new(filter)
        .ok()
        .filter(|_| text.split(',').all(has_level))
        .ok_or_else(|| FilterError::Malformed(text.to_owned()))
}

/// Has [`set_filter`] call `reload`, which says whether that worked. `text` is the filter now.
pub fn follow_filter(text: &str, reload: impl Fn(EnvFilter) -> bool + Send + Sync + 'static) {
    let _ = CURRENT.set(Current { text: RwLock::new(text.to_owned()), reload: Box::new(reload) });
}

/// The present filter; `None` if this process writes no log.
pub fn filter() -> Option<String> {
    CURRENT.get().map(|current| current.text.read().clone())
}

/// Logs what this filter lets through from now on.
///
/// # Errors
/// The filter is malformed, and nothing has changed.
pub fn set_filter(text: &str) -> Result<(), FilterError> {
    let filter = parse_filter(text)?;
    let current = CURRENT.get().ok_or(FilterError::NoLog)?;
    let mut shown = current.text.write();
    if !(current.reload)(filter) {
        return Err(FilterError::NoLog);
    }
    text.clone_into(&mut shown);
    drop(shown);
    tracing::warn!(level = text, "the log level was changed until the next restart");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_a_level_or_several() {
        for text in ["info", "warn,kuberaft::raft=debug", "TRACE"] {
            assert!(parse_filter(text).is_ok(), "{text}");
        }
        for text in ["", " ", "loud", "kuberaft=loud", &"a".repeat(2000)] {
            assert!(parse_filter(text).is_err(), "{text}");
        }
    }
}
