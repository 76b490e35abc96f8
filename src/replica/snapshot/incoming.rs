//! The receiving side: chunks in order, checked, into the state store's staging and into a store in memory.
//!
//! The store is built while the chunks come, and not read back from the staging afterwards: its digest is what proves
//! that the content is the sender's, and installing then takes no time. The node holds two states until it drops the old
//! one. They share the rows that are equal.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{CHUNK_BYTES_MAX, Chunk, Header, ReceivedSnapshot, SnapshotRefused};
use crate::kv::{IdempotencyKey, LeaseRecord, Record, Remembered, Row, Store, View};
use crate::storage::Staging;
use crate::types::{LogIndex, LogTime, NodeId, Revision, RowRevision};

/// No key is written so often; counting on from less cannot overflow.
const VERSION_END: u64 = 1 << 62;

/// A snapshot on its way in.
pub struct IncomingSnapshot<G> {
    pub(super) from: NodeId,
    pub(super) header: Header,
    staging: G,
    store: Store,
    /// The first one that is lacking.
    pub(super) next_chunk: u64,
    records: u64,
    bytes: u64,
    compacted: Revision,
    last_row: RowRevision,
    last_outcome: (LogIndex, LogTime),
    outcomes: BTreeSet<Bytes>,
}

impl<G: Staging> IncomingSnapshot<G> {
    /// Nothing is there yet.
    #[must_use]
    pub fn new(from: NodeId, header: Header, staging: G) -> Self {
        Self {
            from,
            store: Store::at(header.revision),
            header,
            staging,
            next_chunk: 0,
            records: 0,
            bytes: 0,
            compacted: Revision(0),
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
        self.take_sharing(chunk, &Store::default())
    }

    /// As [`IncomingSnapshot::take`]. Rows that `current` has take no further memory.
    pub(super) fn take_sharing(&mut self, chunk: &Chunk, current: &View) -> Result<bool, SnapshotRefused> {
        if chunk.number < self.next_chunk {
            return Ok(false);
        }
        if chunk.number > self.next_chunk {
            return Err(SnapshotRefused::NotNow("a chunk is missing before this one"));
        }
        if chunk.crc != Chunk::checksum(self.header.id, chunk.number, &chunk.records) {
            return Err(SnapshotRefused::NotNow("a chunk was changed on its way"));
        }
        self.bytes += chunk.records.len() as u64;
        if chunk.records.len() > CHUNK_BYTES_MAX || self.bytes > self.header.bytes_max {
            let what = format!("more than the {} bytes that were offered", self.header.bytes_max);
            return Err(SnapshotRefused::Malformed(what));
        }
        let decoded = Record::decode_all(chunk.records.clone());
        let records = decoded.map_err(|what| SnapshotRefused::Malformed(format!("not a record: {what}")))?;
        for record in &records {
            self.check(record)?;
        }
        self.staging.write(&records)?;
        self.records += records.len() as u64;
        for mut record in records {
            if let Record::Row(row) = &mut record
                && let Some(equal) = current.equal_row(row)
            {
                *row = equal.clone();
            }
            self.store.restore(record);
        }
        self.next_chunk += 1;
        match chunk.total {
            Some(total) if total != self.records => {
                Err(SnapshotRefused::Malformed(format!("{} records instead of {total}", self.records)))
            }
            total => Ok(total.is_some()),
        }
    }

    /// What [`Store::restore`] and the state store take for granted.
    fn check(&mut self, record: &Record) -> Result<(), SnapshotRefused> {
        let checked = match record {
            Record::Row(row) => self.check_row(row),
            Record::Compaction(revision) => self.check_compaction(*revision),
            Record::Quota(quota) if quota.index > self.header.snapshot.position.index => {
                Err("a quota that was set later")
            }
            Record::Quota(_) => Ok(()),
            Record::Lease(lease) => self.check_lease(lease),
            Record::Outcome(outcome) => self.check_outcome(outcome),
        };
        checked.map_err(|what| SnapshotRefused::Malformed(what.into()))
    }

    fn check_compaction(&mut self, revision: Revision) -> Result<(), &'static str> {
        let is_first = self.compacted == Revision(0) && self.last_row == RowRevision::default();
        if !is_first || revision == Revision(0) || revision > self.header.revision {
            return Err("a compaction that no state has");
        }
        self.compacted = revision;
        Ok(())
    }

    fn check_lease(&self, lease: &LeaseRecord) -> Result<(), &'static str> {
        let is_before_rows = self.last_row == RowRevision::default() && self.outcomes.is_empty();
        if is_before_rows && lease.ttl_seconds > 0 && lease.index <= self.header.snapshot.position.index {
            Ok(())
        } else {
            Err("a lease that no state has")
        }
    }

    fn check_row(&mut self, row: &Row) -> Result<(), &'static str> {
        if !self.outcomes.is_empty() {
            return Err("a row behind the outcomes");
        }
        let (at, created) = (row.revision(), row.create_revision());
        if at <= self.last_row || at.main > self.header.revision {
            return Err("a row out of order");
        }
        let is_possible = (Revision::EMPTY_STORE.next()..=at.main).contains(&created)
            && (1..VERSION_END).contains(&row.version());
        let is_possible = if row.is_deletion() { at.main >= self.compacted } else { is_possible };
        if row.key().is_empty() || !is_possible {
            return Err("a row that no write makes");
        }
        self.last_row = at;
        Ok(())
    }

    fn check_outcome(&mut self, outcome: &Remembered) -> Result<(), &'static str> {
        let (index, time) = self.last_outcome;
        if outcome.index <= index || outcome.index > self.header.snapshot.position.index {
            return Err("an outcome out of order");
        }
        if outcome.time < time || outcome.time > self.header.snapshot.time {
            return Err("an outcome of another time");
        }
        if outcome.key.is_empty() || outcome.key.len() > IdempotencyKey::BYTES_MAX {
            return Err("an outcome that no request has");
        }
        if !self.outcomes.insert(Bytes::copy_from_slice(&outcome.key)) {
            return Err("two outcomes of one request");
        }
        self.last_outcome = (outcome.index, outcome.time);
        Ok(())
    }

    /// Keys and digest of what was taken so far.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.store.len() as u64, self.store.hash())
    }

    /// After the last chunk: compares the state with what the sender said of its own, and makes the staging durable.
    ///
    /// # Errors
    /// It is not the sender's state; the staging failed.
    pub fn finish(mut self) -> Result<ReceivedSnapshot<G>, SnapshotRefused> {
        let Header { keys, hash, .. } = self.header;
        let (own_keys, own_hash) = (self.store.len() as u64, self.store.hash());
        if (own_keys, own_hash) != (keys, hash) {
            return Err(SnapshotRefused::Malformed(format!(
                "the state is {own_keys} keys with digest {own_hash:016x}, the sender's {keys} with {hash:016x}"
            )));
        }
        self.staging.seal()?;
        Ok(ReceivedSnapshot { snapshot: self.header.snapshot, staging: self.staging, store: self.store })
    }
}
