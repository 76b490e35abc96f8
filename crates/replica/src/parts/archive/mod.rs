//! The archived log: applied entries that are kept outside the cluster, and their replay on top of a backup.
//!
//! Apply is deterministic, so a backup and the entries after it give every later state, with leases and users. Stamps carry
//! the digests with which a replay checks itself, and date the entries that have no time of their own.
//!
//! A member streams pages, and an object of the archive is several of them in a row. Integers are little-endian.
//!
//! | part of a page | bytes |
//! | --- | --- |
//! | head | `kuberaft log\n`, 4 format, 8 feature level, 8 cluster ID, 8 first index, 4 entries, 4 stamps, 4 length of the body |
//! | each entry | 8 term, 8 log time, 1 kind, 4 length, the payload |
//! | each stamp | 8 index, 8 Unix time in ms, 8 revision, 4 digest scheme, 8 digest |
//! | end | 4 CRC32C of all of the above |

mod page;
pub(super) mod replay;
#[cfg(test)]
mod tests;

use kuberaft_types::{ClusterId, FeatureLevel, LogIndex};
pub use page::{ArchivePage, PageHead, StateStamp};
pub use replay::{Replay, ReplayGoal, Replayed};

use super::Unappliable;

/// Why archived entries cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// It was truncated or altered.
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    /// A later version wrote it.
    #[error("it has format {0}, which requires a newer version")]
    Format(u32),
    /// Its entries need a later version.
    #[error("it needs feature level {0}, which requires a newer version")]
    Level(FeatureLevel),
    /// It belongs to another cluster than the backup.
    #[error("it belongs to cluster {0}")]
    Foreign(ClusterId),
    /// Entries before it are missing.
    #[error("entries {0} to {1} are missing before it")]
    Gap(LogIndex, LogIndex),
    /// The replay reached another state than the cluster did.
    #[error("the state after entry {0} differs from the one that the cluster had")]
    Diverged(LogIndex),
    /// An entry cannot be applied.
    #[error("entry {} cannot be applied: {}", .0.position, .0.source)]
    Unappliable(Unappliable),
}
