//! The receiving side: checks the chunks in order, and writes them to the state store's staging.
//!
//! The rows do not stay in memory. The digest of all records proves that the content is the sender's state.

use std::collections::BTreeSet;

use bytes::Bytes;
use kuberaft_core::kv::{
    COMPRESSION_LEVEL, IdempotencyKey, LeaseRecord, MigratedState, RecordDigest, Remembered, Row, StateRecord,
};
use kuberaft_types::{LeaseId, LogIndex, LogTime, NodeId, Revision, RowRevision};

use super::{CHUNK_BYTES_MAX, Chunk, Header, ReceivedSnapshot, SnapshotRefused};
use crate::storage::StorageError;
use crate::storage::state::StagingArea;

/// No key is written so often; counting on from less cannot overflow.
const VERSION_END: u64 = 1 << 62;

/// A snapshot on its way in.
pub struct IncomingSnapshot<G> {
    pub(super) from: NodeId,
    pub(super) header: Header,
    staging: G,
    digest: RecordDigest,
    /// The first one that is lacking.
    pub(super) next_chunk: u64,
    records: u64,
    bytes: u64,
    compacted: Revision,
    last_lease: Option<(LogIndex, LeaseId)>,
    last_row: RowRevision,
    last_outcome: (LogIndex, LogTime),
    outcomes: BTreeSet<Bytes>,
}

impl<G: StagingArea> IncomingSnapshot<G> {
    /// Nothing is there yet.
    #[must_use]
    pub fn new(from: NodeId, header: Header, staging: G) -> Self {
        Self {
            from,
            digest: RecordDigest::default(),
            header,
            staging,
            next_chunk: 0,
            records: 0,
            bytes: 0,
            compacted: Revision(0),
            last_lease: None,
            last_row: RowRevision::default(),
            last_outcome: (LogIndex(0), LogTime(0)),
            outcomes: BTreeSet::new(),
        }
    }

    /// Disk space that what is still to come takes, at most. What any staging takes is taken already.
    #[must_use]
    pub fn disk_bytes_left(&self) -> u64 {
        G::disk_bytes_max(self.header.bytes_max.saturating_sub(self.bytes)) - G::disk_bytes_max(0)
    }

    /// Takes a chunk; one that was taken before is passed over. True if it was the last one:
    /// [`IncomingSnapshot::finish`] is next.
    ///
    /// # Errors
    /// [`SnapshotRefused::NotNow`] if this chunk should come again. After any other error, what was staged is of no use.
    pub fn take(&mut self, chunk: &Chunk) -> Result<bool, SnapshotRefused> {
        if chunk.number < self.next_chunk {
            return Ok(false);
        }
        if chunk.number > self.next_chunk {
            return Err(SnapshotRefused::NotNow("a chunk is missing before this one"));
        }
        if chunk.crc != Chunk::checksum(self.header.id, chunk.number, &chunk.records) {
            return Err(SnapshotRefused::NotNow("a chunk was corrupted in transit"));
        }
        self.bytes += chunk.records.len() as u64;
        if chunk.records.len() > CHUNK_BYTES_MAX || self.bytes > self.header.bytes_max {
            let what = format!("more than the {} bytes that were offered", self.header.bytes_max);
            return Err(SnapshotRefused::Malformed(what));
        }
        let decoded = StateRecord::decode_all(chunk.records.clone());
        let records = decoded.map_err(|what| SnapshotRefused::Malformed(format!("not a record: {what}")))?;
        for record in &records {
            self.check(record)?;
            record.add_to(&mut self.digest);
        }
        self.staging.write(&records)?;
        self.records += records.len() as u64;
        self.next_chunk += 1;
        match chunk.total {
            Some(total) if total != self.records => {
                Err(SnapshotRefused::Malformed(format!("{} records instead of {total}", self.records)))
            }
            total => Ok(total.is_some()),
        }
    }

    /// What [`StateMachine::load`](kuberaft_core::kv::StateMachine::load) and the state store take for granted.
    fn check(&mut self, record: &StateRecord) -> Result<(), SnapshotRefused> {
        let checked = match record {
            StateRecord::Row(row) => self.check_row(row),
            StateRecord::Compaction(revision) => self.check_compaction(*revision),
            StateRecord::Quota(quota) | StateRecord::MemoryQuota(quota)
                if quota.index > self.header.snapshot.position.index =>
            {
                Err("a quota that was set after the snapshot")
            }
            StateRecord::Time(mark)
                if mark.revision == Revision(0) || mark.revision > self.header.revision.next() =>
            {
                Err("a time of a revision that the snapshot does not have")
            }
            StateRecord::Quota(_) | StateRecord::MemoryQuota(_) | StateRecord::Time(_) => Ok(()),
            StateRecord::Lease(lease) => self.check_lease(lease),
            StateRecord::Owner(owner) if self.last_lease.take() == Some((owner.index, owner.id)) => Ok(()),
            StateRecord::Owner(_) => Err("an owner that does not follow its lease"),
            StateRecord::AccessDelta(_) => Err("a change of access control"),
            StateRecord::Deletions(_) => Err("a list of deletions"),
            StateRecord::Eviction(_) => Err("an eviction of an outcome"),
            StateRecord::Outcome(outcome) => self.check_outcome(outcome),
            StateRecord::Access(access) => self.check_entry_order(access.index()),
        };
        checked.map_err(|what| SnapshotRefused::Malformed(what.into()))
    }

    fn check_compaction(&mut self, revision: Revision) -> Result<(), &'static str> {
        let is_first = self.compacted == Revision(0) && self.last_row == RowRevision::default();
        if !is_first || revision == Revision(0) || revision > self.header.revision {
            return Err("an invalid compaction");
        }
        self.compacted = revision;
        Ok(())
    }

    fn check_lease(&mut self, lease: &LeaseRecord) -> Result<(), &'static str> {
        self.last_lease = Some((lease.index, lease.id));
        let is_before_rows = self.last_row == RowRevision::default() && self.outcomes.is_empty();
        if is_before_rows && lease.ttl_seconds > 0 && lease.index <= self.header.snapshot.position.index {
            Ok(())
        } else {
            Err("an invalid lease")
        }
    }

    fn check_row(&mut self, row: &Row) -> Result<(), &'static str> {
        if self.last_outcome.0 > LogIndex(0) {
            return Err("a row after the outcomes");
        }
        let (at, created) = (row.revision(), row.create_revision());
        if at <= self.last_row || at.main > self.header.revision {
            return Err("a row out of order");
        }
        // Only a migrated key has revision 1.
        let may_be_migrated =
            self.header.snapshot.configuration.feature_level >= MigratedState::FEATURE_LEVEL;
        let first = if may_be_migrated { Revision(1) } else { Revision::EMPTY_STORE.next() };
        let is_possible = (first..=at.main).contains(&created) && (1..VERSION_END).contains(&row.version());
        let is_possible = if row.is_deletion() { at.main >= self.compacted } else { is_possible };
        if row.key().is_empty() || !is_possible {
            return Err("an invalid row");
        }
        // The directory only gets the format for it from that level on.
        if row.is_compressed() && self.header.snapshot.configuration.feature_level < COMPRESSION_LEVEL {
            return Err("a compressed row below the feature level that has them");
        }
        self.last_row = at;
        Ok(())
    }

    /// Outcomes and the state of access control are in the order of their entries.
    fn check_entry_order(&mut self, index: LogIndex) -> Result<(), &'static str> {
        if index <= self.last_outcome.0 || index > self.header.snapshot.position.index {
            return Err("an outcome out of order");
        }
        self.last_outcome.0 = index;
        Ok(())
    }

    fn check_outcome(&mut self, outcome: &Remembered) -> Result<(), &'static str> {
        self.check_entry_order(outcome.index)?;
        if outcome.time < self.last_outcome.1 || outcome.time > self.header.snapshot.time {
            return Err("an outcome with an invalid time");
        }
        if outcome.key.is_empty() || outcome.key.len() > IdempotencyKey::BYTES_MAX {
            return Err("an invalid outcome");
        }
        if !self.outcomes.insert(Bytes::copy_from_slice(&outcome.key)) {
            return Err("two outcomes for one request");
        }
        self.last_outcome.1 = outcome.time;
        Ok(())
    }

    /// Digest of what was taken so far.
    pub(super) fn hash(&self) -> u64 {
        self.digest.hash(self.header.revision)
    }

    /// After the last chunk: compares the digest with the sender's, and makes the staging durable.
    ///
    /// # Errors
    /// It is not the sender's state; the staging failed.
    pub fn finish(mut self) -> Result<ReceivedSnapshot<G>, SnapshotRefused> {
        let own = self.hash();
        let Header { snapshot, revision, hash, .. } = self.header;
        if own != hash {
            let what = format!("a state with digest {own:016x} instead of the sender's {hash:016x}");
            return Err(SnapshotRefused::Malformed(what));
        }
        self.staging.seal()?;
        Ok(ReceivedSnapshot { snapshot, revision, staging: self.staging })
    }
}

/// A staging that keeps nothing: a file is only to be verified.
#[derive(Debug)]
pub struct NoStaging;

impl StagingArea for NoStaging {
    fn disk_bytes_max(_record_bytes: u64) -> u64 {
        0
    }

    fn write(&mut self, _: &[StateRecord]) -> Result<(), StorageError> {
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Ok(())
    }
}
