//! What a quota refuses, what it lets through, and when.

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision};

use crate::kv::{
    Action, Answer, Command, Condition, IdempotencyKey, Keys, Op, QuotaRecord, RevisionError, StateRecord,
    Store, Txn, TxnError,
};

/// What one key takes here.
const ROW_BYTES: u64 = 1_001;
const LEASE: LeaseId = LeaseId(7);

/// A store, and all that a checkpoint would hold of it.
#[derive(Default)]
struct Replica {
    store: Store,
    entries: u64,
    records: Vec<StateRecord>,
}

impl Replica {
    fn with_quota(bytes: u64) -> Self {
        let mut replica = Self::default();
        replica.apply(Action::SetQuota(bytes)).unwrap();
        replica
    }

    fn apply(&mut self, action: impl Into<Action>) -> Answer {
        self.entries += 1;
        self.store.execute_command(
            LogIndex(self.entries),
            LogTime(0),
            Command::from(action),
            &mut self.records,
        )
    }

    fn alarm(&self) -> bool {
        self.store.quota().unwrap().is_exceeded
    }
}

fn put(key: u8) -> Txn {
    Txn::put(Bytes::from(vec![key]), Bytes::from(vec![b'v'; 955]), Condition::Always)
}

fn delete(key: u8) -> Txn {
    Txn::delete(Bytes::from(vec![key]), Condition::Always)
}

#[test]
fn above_the_quota_nothing_is_added_until_a_tenth_of_it_is_free() {
    let mut replica = Replica::with_quota(20 * ROW_BYTES);
    let grant = |lease| Action::Grant { lease, ttl_seconds: 60 };
    replica.apply(grant(LEASE)).unwrap();
    for key in 0..20 {
        assert!(!replica.alarm(), "after {key} keys");
        replica.apply(put(key)).unwrap();
    }
    // With the lease, this is too much.
    assert!(replica.alarm());
    assert_eq!(replica.records.last(), Some(&StateRecord::Quota(replica.store.quota().unwrap())));

    let (hash, records) = (replica.store.hash(), replica.records.len());
    assert_eq!(replica.apply(put(1)), Err(TxnError::QuotaExceeded));
    assert_eq!(replica.apply(grant(LeaseId(8))), Err(TxnError::QuotaExceeded));
    let nested = Txn { success: [Op::Txn(Box::new(put(2)))].into_iter().collect(), ..delete(3) };
    assert_eq!(replica.apply(nested), Err(TxnError::QuotaExceeded));
    assert_eq!((replica.store.hash(), replica.records.len()), (hash, records), "nothing was applied");

    // Only the branch that is carried out counts.
    let unmet = Txn::delete("missing".into(), Condition::Present).compares;
    replica.apply(Txn { compares: unmet, failure: delete(19).success, ..put(19) }).unwrap();
    replica.apply(Action::NoteRemaining { term: None, times: vec![(LEASE, LogIndex(2), 60)] }).unwrap();
    replica.apply(Action::Compact(Revision(3))).unwrap();
    replica.apply(Action::Revoke(LEASE)).unwrap();
    replica.apply(delete(18)).unwrap();
    assert_eq!(replica.store.live_bytes(), 18 * ROW_BYTES);
    assert_eq!(replica.apply(put(1)), Err(TxnError::QuotaExceeded), "nine tenths are in use");
    replica.apply(delete(17)).unwrap();
    assert!(!replica.alarm());
    replica.apply(put(1)).unwrap();
}

#[test]
fn a_repeated_request_gets_its_answer_although_the_store_is_full() {
    let mut replica = Replica::with_quota(ROW_BYTES - 1);
    let command = Command { action: put(1).into(), idempotency_key: IdempotencyKey::new("once").ok() };
    let mut apply =
        |index| replica.store.execute_command(LogIndex(index), LogTime(0), command.clone(), &mut Vec::new());
    let first = apply(2).unwrap();
    assert_eq!(apply(3).unwrap(), first.without_rows());
    assert_eq!(replica.apply(put(1)), Err(TxnError::QuotaExceeded));
}

#[test]
fn a_client_that_overwrites_a_few_keys_is_never_refused() {
    let mut replica = Replica::with_quota(20 * ROW_BYTES);
    for round in 0..100 {
        for key in 0..10 {
            replica.apply(put(key)).unwrap();
            let (live, history) = (replica.store.live_bytes(), replica.store.history_bytes());
            assert!(live + history <= 20 * ROW_BYTES, "{live} and {history} in round {round}");
        }
    }
    let compactions =
        replica.records.iter().filter(|record| matches!(record, StateRecord::Compaction(_))).count();
    assert!((50..500).contains(&compactions), "{compactions} compactions");
}

#[test]
fn all_keys_can_be_deleted_at_once_and_watchers_see_it() {
    let mut replica = Replica::with_quota(20 * ROW_BYTES);
    let mut key = 0;
    while replica.apply(put(key)).is_ok() {
        key += 1;
    }
    let all = Op::Delete(Keys::prefix(b""));
    replica.apply(Txn { success: [all].into_iter().collect(), ..Txn::default() }).unwrap();
    let revision = replica.store.revision();
    assert!(!replica.alarm());
    assert_eq!(replica.store.changes(revision).unwrap().count(), usize::from(key));
    assert_eq!(replica.store.get_at(&[1], Revision(revision.0 - 1)), Err(RevisionError::Compacted));
    replica.apply(put(0)).unwrap();
    assert!(replica.store.size_bytes() < 2 * ROW_BYTES);
}

#[test]
fn the_latest_quota_counts_and_restored_replicas_know_it() {
    let mut replica = Replica::with_quota(u64::MAX);
    for key in 0..20 {
        replica.apply(put(key)).unwrap();
    }
    replica.apply(Action::SetQuota(10 * ROW_BYTES)).unwrap();
    let quota = QuotaRecord { index: LogIndex(22), bytes: 10 * ROW_BYTES, is_exceeded: true };
    assert_eq!(replica.store.quota(), Some(quota));
    for records in [replica.store.view().state_records().collect(), replica.records.clone()] {
        let mut restored = Store::at(replica.store.revision());
        for record in records {
            restored.load(record);
        }
        assert_eq!((restored.quota(), restored.hash()), (Some(quota), replica.store.hash()));
    }
    replica.apply(Action::SetQuota(30 * ROW_BYTES)).unwrap();
    replica.apply(put(1)).unwrap();
}
