//! Snapshots whose bytes are anything, as a transfer and as a file.

use std::ops::ControlFlow;

use bytes::Bytes;
use crc32c::crc32c;
use kuberaft_core::kv::{Command, Condition, IdempotencyKey, StateRecord, Store, Txn};
use kuberaft_raft::Snapshot;
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{ClusterId, LogIndex, LogPosition, LogTime, NodeId, Session, Term};

use super::file::{FileError, Save, SnapshotReader};
use super::{Chunk, Cut, Header, IncomingSnapshot, ReceivedSnapshot};
use crate::storage::StorageError;
use crate::storage::state::StagingArea;

/// Builds the state that a node would load from the staging.
impl StagingArea for Store {
    fn disk_bytes_max(_record_bytes: u64) -> u64 {
        0
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for record in records {
            self.load(record.clone());
        }
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Ok(())
    }
}

impl SnapshotReader<&[u8]> {
    /// Reads the file's state into memory.
    ///
    /// # Errors
    /// The file is damaged.
    pub fn store(&mut self) -> Result<ReceivedSnapshot<Store>, FileError> {
        self.restore(Store::at(self.about().revision))
    }
}

/// Takes the chunks as a receiver does. If they were taken but for the digest, that is put right and they are taken
/// again: what a hostile sender can make a receiver install must be a state that it can continue with.
pub fn take(header: &Header, chunks: &[Chunk]) {
    let mut header = header.clone();
    for _ in 0..2 {
        let mut incoming = IncomingSnapshot::new(NodeId(9), header.clone(), Store::at(header.revision));
        for chunk in chunks {
            let crc = Chunk::checksum(header.id, chunk.number, &chunk.records);
            if incoming.take(&Chunk { crc, ..chunk.clone() }).is_err() {
                return;
            }
        }
        let _ = incoming.disk_bytes_left();
        header.hash = incoming.hash();
        if let Ok(content) = incoming.finish() {
            return go_on(content.staging, &content.snapshot);
        }
    }
}

/// A state that was installed takes writes, and is cut and taken again.
fn go_on(mut store: Store, snapshot: &Snapshot) {
    let keys: Vec<Bytes> = store
        .view()
        .state_records()
        .filter_map(|record| match record {
            StateRecord::Row(row) => Some(row.shared_key()),
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::AccessDelta(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Deletions(_)
            | StateRecord::Lease(_)
            | StateRecord::Outcome(_)
            | StateRecord::Access(_) => None,
        })
        .take(8)
        .collect();
    let (mut index, time) = (snapshot.position.index, snapshot.time);
    for key in keys {
        index = index.next();
        let value = Bytes::from_static(b"more");
        let txn = Txn::put(key.clone(), value, Condition::Present);
        let idempotency_key = IdempotencyKey::new(key).ok();
        // The state may remember another request with that key.
        let _ = store.execute_command(
            index,
            time,
            Command { action: txn.into(), idempotency_key },
            &mut Vec::new(),
        );
    }
    let mut again = Store::at(store.revision());
    store.view().state_records().for_each(|record| again.load(record));
    assert_eq!(again.hash(), store.hash());
}

/// A backup file of these bytes, or one whose checksums are good and whose description and records are anything.
pub fn backup(data: &[u8]) {
    let mut input = Input::new(data);
    let file = if input.is_set() { sealed(&mut input) } else { input.rest().to_vec() };
    if let Ok(mut reader) = SnapshotReader::open(&file[..]) {
        while let Ok(Some(_)) = reader.next_chunk() {}
    }
    let Ok(mut reader) = SnapshotReader::open(&file[..]) else { return };
    if let Ok(content) = reader.store() {
        go_on(content.staging, &content.snapshot);
    }
}

fn sealed(input: &mut Input<'_>) -> Vec<u8> {
    let about = input.long_bytes();
    let id = serde_json::from_slice::<serde_json::Value>(about).ok();
    let id = id.and_then(|about| about.get("id")?.as_u64()).unwrap_or_default();
    let mut file = b"kuberaft snapshot\n\x03\0\0\0".to_vec();
    file.extend_from_slice(&u32::try_from(about.len()).unwrap_or_default().to_le_bytes());
    file.extend_from_slice(about);
    let (mut number, mut count, mut bytes) = (0_u64, 0_u64, 0_u64);
    while !input.is_empty() {
        count += u64::from(input.byte());
        let records = input.long_bytes();
        file.push(1);
        file.extend_from_slice(&number.to_le_bytes());
        file.extend_from_slice(&u32::try_from(records.len()).unwrap_or_default().to_le_bytes());
        file.extend_from_slice(records);
        file.extend_from_slice(&Chunk::checksum(id, number, records).to_le_bytes());
        number += 1;
        bytes += records.len() as u64;
    }
    file.push(2);
    for total in [number, count, bytes] {
        file.extend_from_slice(&total.to_le_bytes());
    }
    let crc = crc32c(&file);
    file.extend_from_slice(&crc.to_le_bytes());
    file
}

/// A small state as a leader cuts it.
///
/// # Panics
/// If a command is refused.
pub fn cut() -> Cut {
    let mut store = Store::default();
    for index in 1..=6_u8 {
        let (key, value) = (Bytes::from(vec![b'a' + index % 4]), Bytes::from(vec![index; 20]));
        let txn = if index == 6 {
            Txn::delete(key, Condition::Always)
        } else {
            Txn::put(key, value, Condition::Always)
        };
        let idempotency_key = (index % 2 == 0).then(|| IdempotencyKey::new(vec![index])).and_then(Result::ok);
        let (at, time) = (LogIndex(u64::from(index) + 1), LogTime(u64::from(index)));
        store
            .execute_command(at, time, Command { action: txn.into(), idempotency_key }, &mut Vec::new())
            .expect("a new request");
    }
    let position = LogPosition { index: LogIndex(9), term: Term(2) };
    let snapshot = Snapshot {
        position,
        time: LogTime(9),
        configuration: std::sync::Arc::default(),
        configuration_index: LogIndex(1),
    };
    Cut { to: NodeId(1), session: Session(1), term: Term(2), snapshot, view: store.view() }
}

/// Inputs of [`backup`] to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let save = Save::new(cut(), ClusterId(7), NodeId(9), 77, 1_000);
    let about = serde_json::to_vec(save.about()).unwrap_or_default();
    let mut whole = vec![0];
    save.write(|piece| {
        whole.extend_from_slice(&piece);
        ControlFlow::Continue(())
    });
    let mut sealed = vec![1];
    sealed.extend_from_slice(&u16::try_from(about.len()).unwrap_or(0).to_le_bytes());
    sealed.extend_from_slice(&about);
    cut().chunks(77, 0, |chunk| {
        sealed.push(u8::try_from(chunk.total.unwrap_or_default()).unwrap_or(0));
        sealed.extend_from_slice(&u16::try_from(chunk.records.len()).unwrap_or(0).to_le_bytes());
        sealed.extend_from_slice(&chunk.records);
        ControlFlow::Continue(())
    });
    vec![whole, sealed]
}
