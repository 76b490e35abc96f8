//! From one store to another, chunk by chunk, and what must not get through.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_core::kv::{
    Action, Command, Condition, IdempotencyKey, QuotaRecord, RecordDigest, Remembered, Row, StateRecord,
    Store, Txn,
};
use kuberaft_raft::Configuration;
use kuberaft_types::{LeaseId, LogIndex, LogPosition, LogTime, RowRevision};

use super::*;
use crate::storage::StorageError;
use crate::storage::state::StagingArea;

const SENDER: NodeId = NodeId(1);
const ID: u64 = 77;

/// A staging in memory.
#[derive(Default)]
struct MemoryStaging {
    records: Vec<StateRecord>,
    sealed: bool,
}

impl StagingArea for MemoryStaging {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        record_bytes
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        self.records.extend_from_slice(records);
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.sealed = true;
        Ok(())
    }
}

/// A store with large and small values, overwritten and deleted keys, and remembered outcomes.
fn store(keys: u64) -> Store {
    let mut store = Store::default();
    let mut records = Vec::new();
    let mut index = 0;
    let mut apply = |txn: Txn, key: Option<String>| {
        index += 1;
        let idempotency_key = key.map(|key| IdempotencyKey::new(key).unwrap());
        let command = Command { action: txn.into(), idempotency_key };
        store.execute_command(LogIndex(index), LogTime(index * 10), command, &mut records).unwrap();
    };
    for number in 0..keys {
        let value = Bytes::from(vec![b'v'; if number == 3 { 700_000 } else { 40_000 }]);
        let key = Bytes::from(format!("key-{}", number % (keys - 5)));
        let once = number.is_multiple_of(3).then(|| format!("once-{number}"));
        apply(Txn::put(key, value, Condition::Always), once);
    }
    apply(Txn::delete(Bytes::from_static(b"key-1"), Condition::Always), None);
    store
}

fn cut(store: &Store) -> Cut {
    let position = LogPosition { index: LogIndex(1_000), term: Term(3) };
    let snapshot = Snapshot {
        position,
        time: LogTime(100_000),
        configuration: Arc::new(Configuration::default()),
        configuration_index: LogIndex(1),
    };
    Cut { to: NodeId(2), session: Session(1), term: Term(4), snapshot, view: store.view() }
}

fn chunks(cut: &Cut, first: u64) -> Vec<Chunk> {
    let mut chunks = Vec::new();
    cut.chunks(ID, first, |chunk| {
        chunks.push(chunk);
        ControlFlow::Continue(())
    });
    chunks
}

fn incoming(cut: &Cut) -> IncomingSnapshot<MemoryStaging> {
    IncomingSnapshot::new(SENDER, cut.header(ID), MemoryStaging::default())
}

/// The state that a node would load.
fn loaded(content: &ReceivedSnapshot<MemoryStaging>) -> Store {
    let mut store = Store::at(content.revision);
    store.write(&content.staging.records).unwrap();
    store
}

/// Takes all chunks; true for the last one only.
fn take_all(incoming: &mut IncomingSnapshot<MemoryStaging>, chunks: &[Chunk]) {
    for (number, chunk) in chunks.iter().enumerate() {
        assert_eq!(incoming.take(chunk).unwrap(), number + 1 == chunks.len());
    }
}

#[test]
fn a_state_arrives_as_it_was_cut_whatever_is_written_meanwhile() {
    let mut store = store(40);
    let cut = cut(&store);
    let hash = store.hash();
    let put = Txn::put(Bytes::from_static(b"later"), Bytes::new(), Condition::Always);
    store.execute_command(LogIndex(2_000), LogTime(200_000), put.into(), &mut Vec::new()).unwrap();

    let chunks = chunks(&cut, 0);
    assert!(chunks.len() > 4, "only {} chunks", chunks.len());
    let mut incoming = incoming(&cut);
    take_all(&mut incoming, &chunks);
    let content = incoming.finish().unwrap();
    assert_eq!((loaded(&content).hash(), loaded(&content).len()), (hash, 34));
    assert!(content.staging.sealed);
    assert_eq!(content.staging.records, cut.view.state_records().collect::<Vec<_>>());
}

#[test]
fn the_digest_covers_history_leases_quota_and_compaction() {
    let mut store = store(40);
    let actions = [Action::Grant { lease: LeaseId(5), ttl_seconds: 60 }, Action::Compact(Revision(38))];
    for (index, action) in (100..).zip(actions) {
        store.execute_command(LogIndex(index), LogTime(1_000), action.into(), &mut Vec::new()).unwrap();
    }
    store.load(StateRecord::Quota(QuotaRecord { index: LogIndex(102), bytes: 1 << 30, is_exceeded: false }));
    let cut = cut(&store);
    let mut whole = incoming(&cut);
    take_all(&mut whole, &chunks(&cut, 0));
    assert_eq!(loaded(&whole.finish().unwrap()).hash(), store.hash());

    let records: Vec<StateRecord> = store.state_records().collect();
    for left_out in 0..records.len() {
        let mut digest = RecordDigest::default();
        records[..left_out]
            .iter()
            .chain(&records[left_out + 1..])
            .for_each(|record| record.add_to(&mut digest));
        assert_ne!(digest.hash(store.revision()), store.hash(), "record {left_out}");
    }
}

#[test]
fn an_empty_state_is_one_chunk() {
    let cut = cut(&Store::default());
    let chunks = chunks(&cut, 0);
    assert_eq!(chunks.len(), 1);
    let mut incoming = incoming(&cut);
    take_all(&mut incoming, &chunks);
    assert!(loaded(&incoming.finish().unwrap()).is_empty());
}

#[test]
fn chunks_hold_to_their_limit_unless_one_record_is_larger() {
    let store = store(40);
    for chunk in chunks(&cut(&store), 0) {
        let records = StateRecord::decode_all(chunk.records.clone()).unwrap();
        assert!(chunk.records.len() <= CHUNK_BYTES || records.len() == 1, "{} bytes", chunk.records.len());
    }
}

#[test]
fn a_broken_transfer_continues_behind_the_last_complete_chunk() {
    let store = store(40);
    let cut = cut(&store);
    let all = chunks(&cut, 0);
    let mut incoming = incoming(&cut);
    for chunk in &all[..3] {
        incoming.take(chunk).unwrap();
    }
    assert_eq!(incoming.next_chunk, 3);
    let rest = chunks(&cut, incoming.next_chunk);
    assert_eq!(rest, all[3..]);
    // One that came before the break, and comes again.
    assert!(!incoming.take(&all[2]).unwrap());
    take_all(&mut incoming, &rest);
    assert_eq!(loaded(&incoming.finish().unwrap()).hash(), store.hash());
}

#[test]
fn a_chunk_that_is_missing_changed_or_of_another_snapshot_is_refused_and_what_came_before_stays() {
    let store = store(40);
    let cut = cut(&store);
    let all = chunks(&cut, 0);
    let mut incoming = incoming(&cut);
    incoming.take(&all[0]).unwrap();
    let mut changed = all[1].records.to_vec();
    changed[100] ^= 1;
    let mut other = Vec::new();
    cut.chunks(ID + 1, 1, |chunk| {
        other.push(chunk);
        ControlFlow::Break(())
    });
    let bad = [
        all[2].clone(),
        Chunk { records: changed.into(), ..all[1].clone() },
        Chunk { number: 1, ..all[2].clone() },
        other.remove(0),
    ];
    for chunk in bad {
        let error = incoming.take(&chunk).unwrap_err();
        assert!(matches!(error, SnapshotRefused::NotNow(_)), "{error}");
        assert_eq!(incoming.next_chunk, 1);
    }
    take_all(&mut incoming, &all[1..]);
    assert_eq!(loaded(&incoming.finish().unwrap()).hash(), store.hash());
}

/// A chunk with these records, as a malicious sender would make it.
fn forged(number: u64, content: &[StateRecord], total: Option<u64>) -> Chunk {
    let mut bytes = Vec::new();
    for record in content {
        record.encode(&mut bytes);
    }
    Chunk { number, crc: Chunk::checksum(ID, number, &bytes), records: bytes.into(), total }
}

#[test]
fn records_that_no_state_consists_of_are_refused_without_a_panic() {
    let store = store(40);
    let cut = cut(&store);
    let good: Vec<StateRecord> = cut.view.state_records().collect();
    let (mut rows, mut outcomes) = (Vec::new(), Vec::new());
    for record in &good {
        match record {
            StateRecord::Row(row) => rows.push(row.clone()),
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::AccessDelta(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Deletions(_)
            | StateRecord::Lease(_)
            | StateRecord::Access(_) => panic!("{record:?}"),
            StateRecord::Outcome(outcome) => outcomes.push(outcome.clone()),
        }
    }
    let (row, outcome) = (&rows[0], &outcomes[0]);
    let put = |main, sub, key: &[u8], created| {
        StateRecord::Row(Row::put(RowRevision { main, sub }, key, b"value", created, 1, LeaseId(0)))
    };
    let (main, created) = (row.revision().main, row.create_revision());
    let bad: [Vec<StateRecord>; 10] = [
        vec![StateRecord::Row(row.clone()), StateRecord::Row(row.clone())],
        vec![put(main, 1, b"key", created), StateRecord::Row(row.clone())],
        vec![put(cut.view.revision().next(), 0, b"key", created)],
        vec![put(main, 0, b"key", main.next())],
        vec![put(main, 0, b"", created)],
        vec![StateRecord::Row(row.clone()), StateRecord::Compaction(main)],
        vec![StateRecord::Outcome(outcome.clone()), StateRecord::Row(row.clone())],
        vec![StateRecord::Outcome(outcome.clone()), StateRecord::Outcome(outcome.clone())],
        vec![
            StateRecord::Outcome(outcome.clone()),
            StateRecord::Outcome(Remembered { index: outcome.index.next(), ..(**outcome).clone() }.into()),
        ],
        vec![StateRecord::Outcome(Remembered { time: LogTime(u64::MAX), ..(**outcome).clone() }.into())],
    ];
    for records in bad {
        let error = incoming(&cut).take(&forged(0, &records, None)).unwrap_err();
        assert!(matches!(error, SnapshotRefused::Malformed(_)), "{error}");
    }
    // Well-formed, but not the state that was announced.
    let mut lacking = incoming(&cut);
    let count = good.len() as u64 - 1;
    assert!(lacking.take(&forged(0, &good[1..], Some(count))).unwrap());
    assert!(matches!(lacking.finish(), Err(SnapshotRefused::Malformed(_))));
    let wrong_total = incoming(&cut).take(&forged(0, &good, Some(3))).unwrap_err();
    assert!(matches!(wrong_total, SnapshotRefused::Malformed(_)), "{wrong_total}");
}

#[test]
fn a_shelf_is_not_empty_until_its_snapshot_is_loaded_or_removed() {
    let store = store(40);
    let cut = cut(&store);
    let content = || {
        let mut incoming = incoming(&cut);
        take_all(&mut incoming, &chunks(&cut, 0));
        incoming.finish().unwrap()
    };
    let shelf = Shelf::default();
    let first = shelf.put(content());
    let (staging, revision) = shelf.take_staging(first).unwrap();
    assert!(staging.sealed && revision == store.revision());
    assert!(shelf.take_staging(first).is_none() && !shelf.is_empty());
    let during = shelf.clone();
    let load = move || {
        assert!(!during.is_empty(), "another snapshot could replace the state that is read");
        Ok(Store::at(revision))
    };
    shelf.set_installed(first, Box::new(load));
    assert_eq!(shelf.loads().load(first).unwrap().revision(), revision);
    assert!(shelf.is_empty());
    let second = shelf.put(content());
    assert_ne!(first, second);
    shelf.remove(second);
    assert!(shelf.is_empty());
}

/// A row of such a version was taken, and the next write to its key counted past 2^64.
#[test]
fn rows_that_no_write_makes_are_refused() {
    let cut = cut(&store(40));
    let at = |revision| RowRevision { main: Revision(revision), sub: 0 };
    let keyed = |key: &[u8], revision, created, version| {
        Row::put(at(revision), key, b"value", Revision(created), version, LeaseId(0))
    };
    let row = |revision, created, version| keyed(b"key", revision, created, version);
    let impossible = [
        row(5, 2, u64::MAX),
        row(5, 2, 0),
        row(5, 0, 1),
        row(5, 1, 1),
        row(5, 6, 1),
        Row::deletion(at(5), b""),
        keyed(b"", 5, 2, 1),
    ];
    let taken = |row| {
        let mut encoded = Vec::new();
        StateRecord::Row(row).encode(&mut encoded);
        let records = Bytes::from(encoded);
        let chunk = Chunk { number: 0, crc: Chunk::checksum(ID, 0, &records), records, total: None };
        incoming(&cut).take(&chunk)
    };
    for row in impossible {
        assert!(matches!(taken(row.clone()), Err(SnapshotRefused::Malformed(_))), "{row:?}");
    }
    for row in [row(5, 3, 3), row(5, 5, 1), row(5, 2, 4)] {
        assert!(taken(row.clone()).is_ok(), "{row:?}");
    }
}
