//! What the memory quota counts, and what one entry may take.

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime};

use super::*;
use crate::kv::access::{AccessChange, Principal};
use crate::kv::submission::{SubmitError, SubmitResult};
use crate::kv::{Action, Command, Condition, Keys, Op, OpResult, Store, Submission, Txn, TxnError, Work};

const EARLIER_LEVEL: FeatureLevel = FeatureLevel(11);
const QUOTA_BYTES: u64 = 1 << 20;

struct Member {
    store: Store,
    level: FeatureLevel,
    applied: LogIndex,
    changes: Vec<StateRecord>,
}

impl Member {
    fn new(level: FeatureLevel, quota_bytes: u64) -> Self {
        let mut member = Self { store: Store::default(), level, applied: LogIndex(0), changes: Vec::new() };
        member.submit(Work::Access(AccessChange::SetMemoryQuota(quota_bytes)), Vec::new()).unwrap();
        member
    }

    fn submit(&mut self, work: Work, shown: Vec<Keys>) -> SubmitResult {
        self.applied = self.applied.next();
        let submission = Submission { principal: Some(Principal::Member), shown, work };
        self.store.execute(self.level, self.applied, LogTime(0), submission, &mut self.changes)
    }

    fn apply(&mut self, action: impl Into<Action>) -> SubmitResult {
        self.submit(Work::Command(Command::from(action.into())), Vec::new())
    }

    fn put(&mut self, number: usize, value_bytes: usize) -> SubmitResult {
        self.apply(Txn::put(key(number), vec![7; value_bytes].into(), Condition::Always))
    }
}

fn key(number: usize) -> Bytes {
    format!("k/{number:014}").into()
}

fn txn(ops: impl IntoIterator<Item = Op>) -> Txn {
    Txn { success: ops.into_iter().collect(), ..Txn::default() }
}

fn delete_all() -> Txn {
    txn([Op::Delete(Keys::prefix(b""))])
}

/// Members must agree on these figures, and `docs/sizing.md` gives them.
#[test]
fn the_costs_are_those_of_the_manual() {
    let cost = |key_bytes: usize, value_bytes: usize| {
        let mut member = Member::new(FOOTPRINT_LEVEL, QUOTA_BYTES);
        let (key, value) = (vec![b'k'; key_bytes].into(), vec![7; value_bytes].into());
        member.apply(Txn::put(key, value, Condition::Always)).unwrap();
        member.store.memory_bytes()
    };
    assert_eq!([cost(16, 4), cost(60, 128), cost(60, 4096)], [256, 500, 468]);
}

#[test]
fn leases_are_refused_at_the_quota_for_every_user() {
    let mut member = Member::new(FOOTPRINT_LEVEL, QUOTA_BYTES);
    let grant = |id| Action::Grant { lease: LeaseId(id), ttl_seconds: 60 };
    let granted = (1..10_000).take_while(|id| member.apply(grant(*id)).is_ok()).count();
    assert_eq!(granted as u64, QUOTA_BYTES / 640 + 1);
}

#[test]
fn a_store_that_the_new_costs_put_above_its_quota_is_told_first_and_keeps_its_keys_and_deletes() {
    let mut member = Member::new(EARLIER_LEVEL, QUOTA_BYTES);
    (0..10_000).for_each(|number| drop(member.put(number, 4).unwrap()));
    assert!(member.store.memory_bytes() < QUOTA_BYTES);
    let coming = member.store.coming_memory_bytes().unwrap();
    assert!(coming > QUOTA_BYTES);

    member.level = FOOTPRINT_LEVEL;
    member.put(0, 4).unwrap();
    assert_eq!(member.put(1, 4), Err(SubmitError::Txn(TxnError::QuotaExceeded)));
    assert_eq!((member.store.len(), member.store.memory_bytes()), (10_000, coming));
    member.apply(delete_all()).unwrap();
    member.put(1, 4).unwrap();
}

#[test]
fn deleting_all_keys_adds_nothing_to_what_they_have_paid() {
    let mut member = Member::new(FOOTPRINT_LEVEL, QUOTA_BYTES);
    let count = (0..100_000).take_while(|number| member.put(*number, 4).is_ok()).count();
    let paid = member.store.memory_bytes();
    member.apply(delete_all()).unwrap();
    assert!(member.store.memory_bytes() + member.store.history_footprint() <= paid);
    assert_eq!(
        member.store.changes(member.store.revision()).unwrap().filter_map(RowChange::previous).count(),
        count
    );
}

#[test]
fn a_large_delete_is_one_record_and_returns_its_rows_only_if_they_are_shown() {
    const KEYS: usize = 1 << 16;
    for shown in [Vec::new(), vec![Keys::prefix(b"")]] {
        let mut member = Member::new(FOOTPRINT_LEVEL, u64::MAX >> 2);
        let put =
            |number| Op::Put { key: key(number), value: Some(Bytes::new()), lease: Some(LeaseId::NONE) };
        member.apply(txn((0..KEYS).map(put))).unwrap();
        let (before, rows) = (member.changes.len(), if shown.is_empty() { 0 } else { KEYS });
        let result = member.submit(Work::Command(delete_all().into()), shown).unwrap();
        assert!(matches!(result.results[..], [OpResult::Delete { deleted, .. }] if deleted == KEYS as u64));
        assert_eq!((result.row_count(), member.changes.len() - before), (rows, 1));

        let mut loaded = Store::at(member.store.revision());
        member.changes.iter().flat_map(StateRecord::stored).for_each(|record| loaded.load(record));
        assert_eq!(loaded.hash(), member.store.hash());
    }
}

#[test]
fn a_small_entry_cannot_copy_any_amount_of_values() {
    let keep = |count| txn((0..count).map(|number| Op::Put { key: key(number), value: None, lease: None }));
    for (level, expected) in [(EARLIER_LEVEL, Ok(())), (FOOTPRINT_LEVEL, Err(TxnError::KeepsTooMuch.into()))]
    {
        let mut member = Member::new(level, QUOTA_BYTES);
        (0..17).for_each(|number| drop(member.put(number, 1 << 20).unwrap()));
        member.apply(keep(16)).unwrap();
        assert_eq!(member.apply(keep(17)).map(drop), expected);
    }
}

#[test]
fn old_state_gets_the_room_that_the_state_leaves() {
    let mut member = Member::new(FOOTPRINT_LEVEL, 64 << 20);
    assert_eq!(member.store.old_state_bytes_max(), 96 << 20);
    member.put(0, 4).unwrap();
    assert_eq!(member.store.old_state_bytes_max(), (96 << 20) - member.store.memory_bytes());
}
