//! How much the members hold in memory.

use clap::ValueEnum;
use kuberaft_replica::parts::RetentionSettings;

use super::error::{SettingError, SettingProblem};
use super::limits::refuse_zero;
use super::{Setting, Span};

const DEFAULT_RETENTION: &str = "10m";

/// By what history is forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum CompactionMode {
    /// Retain history by age
    #[default]
    Periodic,
    /// Retain a number of revisions
    Revision,
}

/// How much history to keep.
#[derive(Clone, Debug, Default)]
pub struct GivenHistory {
    /// Says what `retention` is.
    pub mode: CompactionMode,
    /// A duration or a number of revisions. It stays text, because another source may give the mode.
    pub retention: Option<String>,
}

impl GivenHistory {
    /// Checks the quota in `settings`, and sets their limits of the history.
    pub(super) fn complete(&self, settings: &mut RetentionSettings) -> Result<(), SettingError> {
        refuse_zero(Setting::QuotaBytes, settings.quota_bytes == Some(0))?;
        let retention = self.retention.as_deref().unwrap_or(DEFAULT_RETENTION);
        let kept = match self.mode {
            CompactionMode::Periodic => {
                retention.parse::<Span>().ok().and_then(|span| u64::try_from(span.0.as_micros()).ok())
            }
            CompactionMode::Revision => retention.parse().ok(),
        };
        let kept = match kept {
            None => {
                return Err(
                    SettingProblem::Retention(retention.to_owned()).of(Setting::AutoCompactionRetention)
                );
            }
            Some(0) => u64::MAX,
            Some(kept) => kept,
        };
        (settings.micros, settings.revisions) = match self.mode {
            CompactionMode::Periodic => (kept, u64::MAX),
            CompactionMode::Revision => (u64::MAX, kept),
        };
        // Only the quota cuts short a retention that is set.
        if self.retention.is_some() {
            settings.bytes = u64::MAX;
        }
        Ok(())
    }
}
