//! What can be read of earlier revisions, and what a compaction leaves.

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime};

use super::*;
use crate::kv::{Action, Condition, Keys, RangeRequest, RevisionError, StateRecord, Store, Txn, TxnError};

fn apply(store: &mut Store, action: impl Into<Action>) -> Result<Revision, TxnError> {
    let command = action.into().into();
    store.execute_command(LogIndex(1), LogTime(0), command, &mut Vec::new()).map(|result| result.revision)
}

fn put(key: &str, value: &str) -> Txn {
    Txn::put(Bytes::from(key.to_owned()), Bytes::from(value.to_owned()), Condition::Always)
}

fn delete(key: &str) -> Txn {
    Txn::delete(Bytes::from(key.to_owned()), Condition::Always)
}

/// `a` is set at 2, 3 and 5 and deleted at 4, `b` is set at 6 and deleted at 7.
fn store() -> Store {
    let mut store = Store::default();
    for txn in [put("a", "2"), put("a", "3"), delete("a"), put("a", "5"), put("b", "6"), delete("b")] {
        apply(&mut store, txn).unwrap();
    }
    store
}

fn value_at(store: &Store, key: &str, at: u64) -> Result<Option<String>, RevisionError> {
    let found = store.get_at(key.as_bytes(), Revision(at))?;
    Ok(found.map(|row| row.value().escape_ascii().to_string()))
}

/// The changes from a revision on, with what they replaced.
fn changes(store: &Store, from: u64) -> Vec<String> {
    let shown =
        |row: &Row| if row.is_deletion() { "none".into() } else { row.value().escape_ascii().to_string() };
    let changes = store.changes(Revision(from)).unwrap();
    let text = |change: &RowChange| {
        let (row, previous) = (change.row(), change.previous().map_or("none".into(), shown));
        format!("{} {}: {previous} to {}", row.revision(), row.key().escape_ascii(), shown(row))
    };
    changes.map(text).collect()
}

#[test]
fn earlier_revisions_can_be_read_until_they_are_compacted() {
    let mut store = store();
    let read = |store: &Store| (0..9).map(|at| value_at(store, "a", at)).collect::<Vec<_>>();
    let (two, three, five) = (Ok(Some("2".into())), Ok(Some("3".into())), Ok(Some("5".into())));
    let (future, compacted) = (Err(RevisionError::Future), Err(RevisionError::Compacted));
    let rest = [Ok(None), five.clone(), five.clone(), five, future];
    assert_eq!(read(&store), [&[Ok(None), Ok(None), two, three.clone()][..], &rest].concat());
    assert_eq!(apply(&mut store, Action::Compact(Revision(3))), Ok(Revision(7)));
    let gone = [compacted.clone(), compacted.clone(), compacted, three];
    assert_eq!(read(&store), [&gone[..], &rest].concat());
    assert!(store.changes(Revision(2)).is_err());
    for (at, error) in [(3, RevisionError::Compacted), (8, RevisionError::Future)] {
        assert_eq!(apply(&mut store, Action::Compact(Revision(at))), Err(error.into()));
    }
    assert_eq!(apply(&mut store, Action::Compact(Revision(7))), Ok(Revision(7)));
}

/// A watcher may begin at the compact revision, and needs to hear of the deletion and of what it deleted.
#[test]
fn the_changes_of_the_compact_revision_itself_stay() {
    let mut store = store();
    apply(&mut store, Action::Compact(Revision(4))).unwrap();
    let expected = ["4.0 a: 3 to none", "5.0 a: none to 5", "6.0 b: none to 6", "7.0 b: 6 to none"];
    assert_eq!(changes(&store, 4), expected);
    while store.sweep() {}
    assert_eq!(changes(&store, 4), expected);
    assert_eq!(changes(&store, 6), expected[2..]);
    assert_eq!(changes(&store, 8), [""; 0]);
}

#[test]
fn what_the_state_says_does_not_depend_on_the_memory_that_is_free_already() {
    for compacted in 1..=7 {
        let (mut swept, mut other) = (store(), store());
        for store in [&mut swept, &mut other] {
            apply(store, Action::Compact(Revision(compacted))).unwrap();
        }
        while swept.sweep() {}
        for txn in [put("b", "8"), delete("a"), put("c", "10")] {
            for store in [&mut swept, &mut other] {
                apply(store, txn.clone()).unwrap();
            }
            let facts =
                |store: &Store| (store.hash(), store.len(), store.size_bytes(), store.history_bytes());
            assert_eq!(facts(&swept), facts(&other), "compacted to {compacted}");
            let records: Vec<StateRecord> = swept.state_records().collect();
            assert_eq!(records, other.state_records().collect::<Vec<_>>(), "compacted to {compacted}");
            let mut restored = Store::at(swept.revision());
            for record in records {
                restored.load(record);
            }
            assert_eq!(facts(&restored), facts(&swept), "compacted to {compacted}");
            assert_eq!(changes(&restored, compacted), changes(&swept, compacted));
        }
    }
}

#[test]
fn a_sweep_leaves_little_of_what_is_forgotten() {
    let mut store = Store::default();
    for key in 0..1000 {
        apply(&mut store, put(&key.to_string(), "1")).unwrap();
        apply(&mut store, put("hot", "1")).unwrap();
        apply(&mut store, delete(&key.to_string())).unwrap();
    }
    assert_eq!(store.now.kept(), (1001, 3000));
    let now = store.revision();
    apply(&mut store, Action::Compact(now)).unwrap();
    assert_eq!((store.now.kept(), store.len()), ((1001, 3000), 1));
    while store.sweep() {}
    let (keys, changes) = store.now.kept();
    assert!(keys < CHANGES_MAX && changes <= CHANGES_MAX, "{keys} keys, {changes} changes");
}

#[test]
fn an_old_revision_of_a_hot_key_is_found_without_a_walk_over_all_changes_since() {
    let mut store = Store::default();
    for version in 2..5000 {
        let is_deletion = version % 10 == 0;
        let txn = if is_deletion { delete("hot") } else { put("hot", &version.to_string()) };
        apply(&mut store, txn).unwrap();
    }
    for at in (2..4000).step_by(7) {
        let expected = (at % 10 != 0).then(|| at.to_string());
        assert_eq!(value_at(&store, "hot", at), Ok(expected));
        let landmark = store.now.history().landmark_after(b"hot", Revision(at)).unwrap();
        assert!(landmark.mod_revision().0 - at < 10 * LANDMARK_EVERY, "{landmark:?} for revision {at}");
    }
    apply(&mut store, Action::Compact(Revision(4999))).unwrap();
    while store.sweep() {}
    assert!(store.now.history().landmarks.sum() <= CHANGES_MAX);
}

#[test]
fn the_compacted_rows_of_a_revision_are_those_that_a_range_finds() {
    let mut store = Store::default();
    for step in 0..300_u64 {
        // Squares leave some keys alone for long, and come back to others at once.
        let key = (step * step % 101).to_string();
        let mut txn = if step % 5 == 0 { delete(&key) } else { put(&key, "value") };
        txn.success.extend(put(&format!("second/{}", step % 70), "value").success);
        apply(&mut store, txn).unwrap();
    }
    for compacted in [40, 150, 290, store.revision().0].map(Revision) {
        apply(&mut store, Action::Compact(compacted)).unwrap();
        for at in (compacted.0..=store.revision().0).map(Revision) {
            let request = RangeRequest { at, ..RangeRequest::new(Keys::prefix(b"")) };
            let mut wanted = store.range(&request).unwrap().rows;
            wanted.retain(|row| row.mod_revision() <= compacted);
            wanted.sort_by_key(Row::revision);
            assert_eq!(store.compacted_rows_at(at).unwrap(), Vec::from_iter(&wanted), "at {at}");
            store.sweep();
        }
        assert_eq!(store.compacted_rows_at(compacted.prev()), Err(RevisionError::Compacted));
    }
}
