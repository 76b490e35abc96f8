//! The content of a backup of format 1, and the digest that proves it.

use bytes::Bytes;
use kuberaft_core::kv::{MigratedState, OpResult, Remembered, StateRecord, Store, View, legacy_digest};
use kuberaft_raft::Snapshot;
use kuberaft_types::Revision;

use super::records::decode_chunk;

/// The format of a backup that is converted as it is read.
pub(crate) const BACKUP_FORMAT: u32 = 1;

/// The state of an old backup, built in memory chunk by chunk.
pub(crate) struct LegacyBackup(MigratedState);

impl LegacyBackup {
    /// Begins the state that the backup describes.
    pub(crate) fn new(snapshot: &Snapshot, revision: Revision) -> Self {
        Self(MigratedState::new(revision, snapshot.position.index, snapshot.time))
    }

    /// Counts the records of a chunk.
    pub(crate) fn count(chunk: Bytes) -> Result<usize, &'static str> {
        decode_chunk(chunk).map(|records| records.len())
    }

    /// Adds the records of the next chunk.
    pub(crate) fn add(&mut self, chunk: Bytes) -> Result<(), &'static str> {
        decode_chunk(chunk)?.into_iter().try_for_each(|record| self.0.add_record(record))
    }

    /// Returns the converted state, and the digest that the old release had for it.
    pub(crate) fn finish(self) -> Result<(Store, u64), &'static str> {
        let store = self.0.finish()?;
        let digest = state_digest(&store);
        Ok((store, digest))
    }
}

/// It is computed from the converted state, so that it also proves the conversion.
fn state_digest(state: &View) -> u64 {
    let digests = state.state_records().map(|record| match record {
        StateRecord::Row(row) if !row.is_deletion() => {
            let numbers = [row.create_revision().0, row.mod_revision().0, row.version()];
            legacy_digest(&numbers, &[row.key(), row.value()])
        }
        StateRecord::Outcome(outcome) => outcome_digest(&outcome),
        StateRecord::Row(_)
        | StateRecord::Compaction(_)
        | StateRecord::Quota(_)
        | StateRecord::Time(_)
        | StateRecord::Owner(_)
        | StateRecord::Eviction(_)
        | StateRecord::AccessDelta(_)
        | StateRecord::MemoryQuota(_)
        | StateRecord::Deletions(_)
        | StateRecord::Lease(_)
        | StateRecord::Access(_) => 0,
    });
    legacy_digest(&[state.revision().0, digests.fold(0, u64::wrapping_add)], &[])
}

fn outcome_digest(Remembered { index, time, key, request_hash, result }: &Remembered) -> u64 {
    let revision = result.revision.0;
    let answer = match (result.results.first(), result.unmet) {
        (Some(OpResult::Put { create_revision, version, .. }), _) => {
            [1, revision, create_revision.0, *version]
        }
        (Some(OpResult::Delete { deleted: 0, .. }), _) => [3, revision, 0, 0],
        (Some(_), _) => [2, revision, 0, 0],
        (None, None | Some(Revision(0))) => [4, 0, 0, 0],
        (None, Some(found)) => [5, found.0, 0, 0],
    };
    legacy_digest(&[&[index.0, time.0, *request_hash][..], &answer].concat(), &[key])
}
