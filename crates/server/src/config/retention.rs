//! The flags that say how much the members hold in memory.

use clap::{Args, ValueEnum};

use super::ConfigError;
use super::units::{Size, Span};
use crate::replica::RetentionSettings;

const DEFAULT_RETENTION: &str = "10m";

/// By what history is forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum CompactionMode {
    /// Retain history by age
    #[default]
    Periodic,
    /// Retain a number of revisions
    Revision,
}

/// The flags of the state's size.
#[derive(Clone, Debug, Args)]
pub(super) struct RetentionFlags {
    /// Maximum in-memory size of all keys [default: a quarter of the memory limit, at most 8GiB]
    ///
    /// Above it, nothing can be added until a tenth of the quota is free again. The leader's value applies.
    #[arg(long, value_name = "SIZE", help_heading = "Storage")]
    quota_bytes: Option<Size>,

    /// Minimum amount of log to retain while disk space allows, so that `kuberaft archive` can catch up after
    /// an interruption
    #[arg(long, value_name = "SIZE", default_value = "0", hide_short_help = true, help_heading = "Storage")]
    pub(super) log_retention_bytes: Size,

    /// How to interpret --auto-compaction-retention: periodic (a duration) or revision (a number of
    /// revisions)
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "MODE",
        hide_possible_values = true,
        help_heading = "Storage"
    )]
    auto_compaction_mode: CompactionMode,

    /// How much history to keep for watches and reads at earlier revisions; 0 keeps as much as fits [default: 10m,
    /// but no more than 64MiB or a third of the keys' size, whichever is larger]
    ///
    /// Only the quota cuts short a retention that is set.
    #[arg(long, value_name = "DURATION|COUNT", help_heading = "Storage")]
    auto_compaction_retention: Option<String>,
}

impl RetentionFlags {
    pub(super) fn settings(&self) -> Result<RetentionSettings, ConfigError> {
        if self.quota_bytes == Some(Size(0)) {
            return Err(ConfigError::Zero("quota-bytes"));
        }
        let quota_bytes = self.quota_bytes.map(|size| size.0 as u64);
        let retention = self.auto_compaction_retention.as_deref().unwrap_or(DEFAULT_RETENTION);
        let kept = match self.auto_compaction_mode {
            CompactionMode::Periodic => {
                retention.parse::<Span>().ok().and_then(|span| u64::try_from(span.0.as_micros()).ok())
            }
            CompactionMode::Revision => retention.parse().ok(),
        };
        let kept = match kept.ok_or_else(|| ConfigError::Retention(retention.to_owned()))? {
            0 => u64::MAX,
            kept => kept,
        };
        let (micros, revisions) = match self.auto_compaction_mode {
            CompactionMode::Periodic => (kept, u64::MAX),
            CompactionMode::Revision => (u64::MAX, kept),
        };
        let bytes = if self.auto_compaction_retention.is_some() {
            u64::MAX
        } else {
            RetentionSettings::default().bytes
        };
        Ok(RetentionSettings { micros, revisions, bytes, quota_bytes })
    }
}
