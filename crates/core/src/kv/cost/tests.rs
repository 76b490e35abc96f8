//! Which requests are refused for their cost, and which are brief.

use std::cell::Cell;

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, LogIndex, LogTime};

use super::*;
use crate::kv::txn::CHANGES_MAX;
use crate::kv::{Answer, Condition, OpResult, Ops, Relation, Sort, Store, TxnError};

fn apply(store: &mut Store, level: u64, action: impl Into<Action>) -> Answer {
    let command = action.into().into();
    store.execute_at_level(FeatureLevel(level), LogIndex(1), LogTime(1), command, &mut Vec::new())
}

fn put(key: impl Into<Bytes>) -> Op {
    Op::Put { key: key.into(), value: Some("v".into()), lease: Some(LeaseId::NONE) }
}

fn txn(ops: impl IntoIterator<Item = Op>) -> Txn {
    Txn { success: ops.into_iter().collect(), ..Txn::default() }
}

fn store_of(keys: u64) -> Store {
    let mut store = Store::default();
    for key in 0..keys {
        apply(&mut store, 0, txn([put(format!("k/{key:07}"))])).unwrap();
    }
    store
}

fn all() -> RangeRequest {
    RangeRequest::new(Keys::prefix(b"k/"))
}

fn newest() -> RangeRequest {
    RangeRequest { limit: 1, sort: Some(Sort { by: SortBy::Value, descending: true }), ..all() }
}

fn compares(times: usize, relation: Relation) -> Txn {
    let compare = Compare { keys: all().keys, relation, target: CompareTarget::Version(0) };
    Txn { compares: vec![compare; times].into(), success: Ops::from([put("x")]), failure: Ops::new() }
}

#[test]
fn a_write_that_scans_too_much_is_refused_from_level_2_and_changes_nothing() {
    let mut store = store_of(40_000);
    let past = RangeRequest { at: Revision(20_000), count_only: true, ..all() };
    let filtered = RangeRequest { filter: Filter { mod_max: Revision(1), ..Filter::default() }, ..newest() };
    let ranges = |request: &RangeRequest, times| {
        txn([put("x")].into_iter().chain(vec![Op::Range(request.clone().into()); times]))
    };
    let nested = txn(vec![Op::Txn(compares(64, Relation::Equal).into()); 2]);
    let before = store.hash();
    for costly in [
        ranges(&newest(), 127),
        ranges(&RangeRequest { sort: None, ..filtered }, 127),
        ranges(&past, 127),
        compares(128, Relation::Greater),
        nested,
    ] {
        assert_eq!(apply(&mut store, 2, costly), Err(TxnError::TooManyRows));
        assert_eq!(store.hash(), before);
    }
    for usual in [ranges(&newest(), 2), ranges(&RangeRequest { limit: 10, ..all() }, 127), ranges(&past, 1)] {
        assert!(apply(&mut store, 2, usual).is_ok());
    }
    // A member of level 0 runs this one, so every member of its cluster must.
    assert!(apply(&mut store, 0, compares(128, Relation::Equal)).is_ok());
}

#[test]
fn a_prefix_of_any_size_is_deleted_from_level_2() {
    let mut store = store_of(CHANGES_MAX + 1);
    let delete = txn([Op::Delete(all().keys)]);
    for level in [0, 1] {
        assert_eq!(apply(&mut store, level, delete.clone()), Err(TxnError::TooManyChanges));
    }
    let (revision, result) = (store.revision(), apply(&mut store, 2, delete).unwrap());
    assert!(matches!(result.results[0], OpResult::Delete { deleted, .. } if deleted == CHANGES_MAX + 1));
    assert_eq!((store.len(), store.revision()), (0, revision.next()));
}

#[test]
fn an_estimate_is_the_same_before_a_sweep_after_it_and_after_a_restore() {
    let mut store = store_of(500);
    for key in (0..500).step_by(2) {
        apply(&mut store, 2, Txn::delete(format!("k/{key:07}").into(), Condition::Always)).unwrap();
    }
    apply(&mut store, 2, Action::Compact(Revision(640))).unwrap();
    let costs = |state: &View| {
        (630..760).map(|at| state.range_cost(&RangeRequest { at: Revision(at), ..newest() }, 0)).collect()
    };
    let unswept: Vec<u64> = costs(&store);
    assert!(!store.is_swept());
    while store.sweep() {}
    let mut restored = Store::at(store.revision());
    store.state_records().for_each(|record| restored.load(record));
    assert_eq!((costs(&store), costs(&restored)), (unswept.clone(), unswept));

    let (since, remembered) = store.history_counts(Revision(700));
    assert_eq!((since.changes, remembered.deletions), (51, 112));
}

#[test]
fn only_requests_that_scan_little_are_brief() {
    let store = store_of(10_000);
    assert!(store.is_brief_range(&RangeRequest { limit: 500, ..all() }));
    assert!(store.is_brief_range(&RangeRequest { count_only: true, ..all() }));
    assert!(!store.is_brief_range(&all()) && !store.is_brief_range(&newest()));
    assert!(!store.is_brief_txn(&compares(1, Relation::Equal)));

    let mut work = BriefWork::default();
    assert!((0..10_000).all(|_| work.add(&store, &txn([put("x")]).into())));
    let some = txn([Op::Delete(Keys::prefix(b"k/00000"))]).into();
    assert_eq!((0..10).take_while(|_| work.add(&store, &some)).count(), 5, "the work of a batch adds up");
}

#[test]
fn a_cancelled_read_stops_at_its_next_operation_and_returns_nothing() {
    let store = store_of(10);
    let mut read = compares(4, Relation::Greater);
    read.success = vec![Op::Range(newest().into()); 4].into();
    let checks = Cell::new(0);
    let read_until = |cancelled_at| {
        checks.set(0);
        store.read_unless(&read, &|| checks.replace(checks.get() + 1) >= cancelled_at)
    };
    assert_eq!(read_until(usize::MAX), Some(store.read(&read)));
    let all_checks = checks.get();
    assert!(all_checks >= 8, "one before each compare and each range: {all_checks}");
    for cancelled_at in 0..all_checks {
        assert_eq!(read_until(cancelled_at), None, "{cancelled_at}");
    }
}
