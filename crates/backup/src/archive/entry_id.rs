//! The identity of a log entry, across all histories that a cluster has had.

use std::num::NonZeroU32;

use crc32c::{crc32c, crc32c_append};
use kuberaft_raft::{Entry, Payload};
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{LogIndex, LogTime, Term};

/// An index, and checksums of the entry there.
///
/// Index and term are not enough, because a cluster that was put back reaches the same terms again. The log's clock counts
/// microseconds, so it differs even if a script repeats the same writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryId {
    pub(super) index: LogIndex,
    /// Of term and log time. The names of format 1 lack it.
    origin: Option<NonZeroU32>,
    /// Of the payload. A backup lacks it, too.
    content: Option<NonZeroU32>,
}

fn nonzero(checksum: u32) -> NonZeroU32 {
    NonZeroU32::new(checksum).unwrap_or(NonZeroU32::MAX)
}

fn origin(term: Term, time: LogTime) -> NonZeroU32 {
    nonzero(crc32c([term.0, time.0].map(u64::to_le_bytes).as_flattened()))
}

impl EntryId {
    pub(super) fn of(entry: &Entry) -> Self {
        let kind = crc32c(&[entry.payload.kind() as u8]);
        let content = match &entry.payload {
            Payload::Command(data) => crc32c_append(kind, data),
            // A configuration is encoded anew whenever it is sent, and two versions may do that differently.
            Payload::Configuration(_) | Payload::Noop => kind,
        };
        Self {
            index: entry.index,
            origin: Some(origin(entry.term, entry.time)),
            content: Some(nonzero(content)),
        }
    }

    /// Identifies the last entry whose effect a backup holds.
    pub(super) fn of_backup(about: &About) -> Self {
        Self {
            index: about.position.index,
            origin: Some(origin(about.position.term, about.time)),
            content: None,
        }
    }

    pub(super) fn unknown(index: LogIndex) -> Self {
        Self { index, origin: None, content: None }
    }

    pub(super) fn is_known(self) -> bool {
        self.origin.is_some()
    }

    /// Whether the two agree in all that both know.
    pub(super) fn matches(self, other: Self) -> bool {
        let agree = |one: Option<NonZeroU32>, other| one.zip(other).is_none_or(|(one, other)| one == other);
        self.index == other.index && agree(self.origin, other.origin) && agree(self.content, other.content)
    }

    /// Returns the checksums as 16 hex digits, with zeros for an unknown one.
    pub(super) fn checksums(self) -> String {
        let [origin, content] =
            [self.origin, self.content].map(|checksum| checksum.map_or(0, NonZeroU32::get));
        format!("{origin:08x}{content:08x}")
    }

    pub(super) fn parse(index: LogIndex, checksums: &str) -> Option<Self> {
        let (origin, content) = checksums.split_at_checked(8)?;
        let parse = |digits| u32::from_str_radix(digits, 16).ok().map(NonZeroU32::new);
        Some(Self { index, origin: parse(origin)?, content: parse(content)? })
    }
}
