//! The sending side: the state as of one entry, and the chunks it is sent in.

use std::fmt;
use std::ops::ControlFlow;

use bytes::Bytes;
use kuberaft_core::kv::{ExpandedBytes, StateRecord, View};
use kuberaft_raft::Snapshot;
use kuberaft_types::{NodeId, Session, Term};

use super::{CHUNK_BYTES, Chunk, Header};

/// A leader's state as of one entry, for one follower. Later writes do not change it.
pub struct Cut {
    /// For whom.
    pub to: NodeId,
    /// The receiver's session.
    pub session: Session,
    /// The leader's term.
    pub term: Term,
    /// Its position in the log.
    pub snapshot: Snapshot,
    /// The state.
    pub view: View,
}

impl Cut {
    /// What the receiver is told first. `id` is to be drawn once for each cut.
    #[must_use]
    pub fn header(&self, id: u64) -> Header {
        Header {
            id,
            term: self.term,
            session: self.session,
            snapshot: self.snapshot.clone(),
            revision: self.view.revision(),
            keys: self.view.len() as u64,
            hash: self.view.hash(),
            bytes_max: self.view.snapshot_bytes_max(),
        }
    }

    /// Hands out the chunks from number `first` on, until the last one or until `take` breaks. The same cut has the
    /// same chunks each time. At most one chunk is in memory at a time.
    pub fn chunks(&self, id: u64, first: u64, take: impl FnMut(Chunk) -> ControlFlow<()>) {
        self.chunks_of(CHUNK_BYTES, id, first, take);
    }

    /// As [`Cut::chunks`], with chunks of up to `bytes_max` bytes.
    pub fn chunks_of(
        &self,
        bytes_max: usize,
        id: u64,
        first: u64,
        take: impl FnMut(Chunk) -> ControlFlow<()>,
    ) {
        pack(self.view.state_records(), bytes_max, id, first, take);
    }

    /// All chunks, once. The view is released first: it would keep everything in memory that is overwritten meanwhile.
    pub(super) fn into_chunks(self, id: u64, take: impl FnMut(Chunk) -> ControlFlow<()>) {
        let records = self.view.state_records();
        drop(self);
        pack(records, CHUNK_BYTES, id, 0, take);
    }
}

fn pack(
    records: impl Iterator<Item = StateRecord>,
    bytes_max: usize,
    id: u64,
    first: u64,
    mut take: impl FnMut(Chunk) -> ControlFlow<()>,
) {
    let mut number = 0;
    let mut total = 0;
    let mut content = Vec::with_capacity(bytes_max);
    // Chunks end by the size of their expanded records. That bounds a receiver's memory, and does not depend on how a value is stored.
    let mut expanded_bytes = ExpandedBytes(0);
    let mut close = |records: &[u8], total: Option<u64>| {
        number += 1;
        if number <= first {
            return ControlFlow::Continue(());
        }
        let (number, records) = (number - 1, Bytes::copy_from_slice(records));
        take(Chunk { number, crc: Chunk::checksum(id, number, &records), records, total })
    };
    for record in kuberaft_core::kv::whole_records(records) {
        // Without its last chunk, nobody takes it for a whole snapshot.
        let Ok(record) = record.inspect_err(|error| tracing::warn!("aborted a snapshot: {error}")) else {
            return;
        };
        if !content.is_empty() && expanded_bytes + record.expanded_bytes() > ExpandedBytes(bytes_max as u64) {
            if close(&content, None).is_break() {
                return;
            }
            content.clear();
            expanded_bytes = ExpandedBytes(0);
        }
        record.encode_stored(&mut content);
        expanded_bytes += record.expanded_bytes();
        total += 1;
    }
    let _ = close(&content, Some(total));
}

impl fmt::Debug for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cut at {} for {}", self.snapshot.position, self.to)
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl Cut {
    /// For tests: the state of so many keys with values of 60,000 bytes, at this entry, for node 2.
    ///
    /// # Panics
    /// If a put is refused.
    #[must_use]
    pub fn sample(keys: u64, term: Term, position: kuberaft_types::LogPosition) -> Self {
        use kuberaft_core::kv::{Condition, Store, Txn};
        use kuberaft_types::{LogIndex, LogTime};

        let mut store = Store::default();
        for index in 1..=keys {
            let (key, value) = (Bytes::from(format!("key-{index}")), Bytes::from(vec![7; 60_000]));
            let put = Txn::put(key, value, Condition::Always);
            store
                .execute_command(LogIndex(index), LogTime(index), put.into(), &mut Vec::new())
                .expect("a put");
        }
        let snapshot = Snapshot {
            position,
            time: LogTime(1_000),
            configuration: std::sync::Arc::new(kuberaft_raft::Configuration {
                voters: [(NodeId(1), kuberaft_raft::Member::default())].into(),
                ..kuberaft_raft::Configuration::default()
            }),
            configuration_index: LogIndex(1),
        };
        Self { to: NodeId(2), session: Session(1), term, snapshot, view: store.view() }
    }
}
