//! Snapshots from one replica to another: cut from the state, sent in chunks, taken in, verified. Without I/O of its
//! own, so that the simulator moves them, too.
//!
//! 1. [`Cut`]: the leader's state as of one entry, and the chunks it is sent in
//! 2. [`Sending`]: which chunk is next, and what follows a break
//! 3. [`Receiving`]: which snapshot is taken in, and whether there is room for it; [`IncomingSnapshot`]: its chunks, into a
//!    [`StagingArea`](crate::storage::state::StagingArea)
//! 4. [`Shelf`]: holds a complete snapshot until it is installed and loaded
//!
//! [`mod@file`] is the same as a file, for backups.

mod cut;
pub mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(super) mod incoming;
pub(super) mod receiving;
mod sending;
mod shelf;
#[cfg(test)]
mod tests;

use bytes::Bytes;
pub use cut::Cut;
pub use incoming::IncomingSnapshot;
use kuberaft_raft::Snapshot;
use kuberaft_types::{LogPosition, NodeId, Revision, Session, Term};
pub use receiving::Receiving;
pub use sending::Sending;
pub use shelf::{PendingLoads, ReceivedSnapshot, Shelf};

use crate::storage::StorageError;

/// A chunk holds at most this many bytes of records; a larger record has a chunk of its own.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Largest content of a whole snapshot, in bytes: far above what fits into memory.
pub const SNAPSHOT_BYTES_MAX: u64 = 1 << 42;
/// Largest content of a chunk, in bytes: one record of the largest request that can be configured.
pub const CHUNK_BYTES_MAX: usize = (11 << 20) + 128;

/// What is known of a snapshot before its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Drawn by the sender for each snapshot.
    pub id: u64,
    /// The leader's term.
    pub term: Term,
    /// The receiver's session.
    pub session: Session,
    /// Its position in the log.
    pub snapshot: Snapshot,
    /// The store's revision.
    pub revision: Revision,
    /// Keys in the store. Only messages use it: `hash` verifies the content.
    pub keys: u64,
    /// The store's digest.
    pub hash: u64,
    /// At least as many bytes as the records of all chunks have, and at most [`SNAPSHOT_BYTES_MAX`].
    pub bytes_max: u64,
}

/// A piece of a snapshot's content: whole records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// From 0.
    pub number: u64,
    /// The records, encoded.
    pub records: Bytes,
    /// CRC32C of snapshot id, number and records.
    pub crc: u32,
    /// How many records there were in all; only in the last chunk.
    pub total: Option<u64>,
}

impl Chunk {
    fn checksum(id: u64, number: u64, records: &[u8]) -> u32 {
        let crc = crc32c::crc32c(&id.to_le_bytes());
        crc32c::crc32c_append(crc32c::crc32c_append(crc, &number.to_le_bytes()), records)
    }
}

/// How sending a snapshot ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotOutcome {
    /// To whom.
    pub to: NodeId,
    /// As in the [`Cut`].
    pub session: Session,
    /// As in the [`Cut`].
    pub term: Term,
    /// The last entry that it covers, if the receiver has all of it.
    pub sent: Option<LogPosition>,
}

/// Who takes a snapshot's chunks, as the transport sees it. All calls may block on the disk.
pub trait Receive: Send + Sync {
    /// A leader has a snapshot. Returns the first chunk that is lacking, `None` if it is there as a whole.
    ///
    /// # Errors
    /// It is not wanted now, or not at all.
    fn offer(&self, from: NodeId, header: Header) -> Result<Option<u64>, SnapshotRefused>;

    /// Takes a chunk of the snapshot `id`, which `from` offered. True once the snapshot is there as a whole, verified,
    /// durable and handed to the core.
    ///
    /// # Errors
    /// It is not of what was offered last, or not what it should be.
    fn chunk(&self, from: NodeId, id: u64, chunk: &Chunk) -> Result<bool, SnapshotRefused>;
}

/// Why an offer or a chunk was not taken.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotRefused {
    /// No correct sender sends this.
    #[error("{0}")]
    Malformed(String),
    /// Another snapshot took its place, or a newer leader is known.
    #[error("{0}")]
    Outdated(&'static str),
    /// Worth another try, which may continue where this one broke.
    #[error("{0}")]
    NotNow(&'static str),
    /// The same, once there is more disk space.
    #[error("not enough disk space for a snapshot: {0}")]
    NoRoom(String),
    /// The disk failed.
    #[error(transparent)]
    Failed(#[from] StorageError),
}

impl SnapshotRefused {
    /// Whether there is no point in another try.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Malformed(_) | Self::Outdated(_))
    }
}
