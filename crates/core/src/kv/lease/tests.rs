//! Leases as etcd has them, in its corners.

use bytes::Bytes;
use kuberaft_types::{Condition, LogIndex, LogTime, Revision, Term};

use super::*;
use crate::kv::{
    Action, Command, IdempotencyKey, Op, OpResult, StateRecord, Store, Txn, TxnError, TxnResult,
};

/// Applies, and returns the rows that were made.
fn apply(store: &mut Store, action: impl Into<Action>) -> Result<(TxnResult, Vec<String>), TxnError> {
    let mut changes = Vec::new();
    let result =
        store.execute_command(LogIndex(1), LogTime(0), Command::from(action.into()), &mut changes)?;
    let row = |record| if let StateRecord::Row(row) = record { Some(row) } else { None };
    let rows = changes.into_iter().filter_map(row);
    Ok((result, rows.map(|row| format!("{} {}", row.revision(), row.key().escape_ascii())).collect()))
}

fn put(key: &str, lease: Option<u64>) -> Txn {
    let (key, lease) = (Bytes::from(key.to_owned()), lease.map(LeaseId));
    Txn {
        success: [Op::Put { key, value: Some(Bytes::new()), lease }].into_iter().collect(),
        ..Txn::default()
    }
}

fn grant(store: &mut Store, lease: u64) {
    apply(store, Action::Grant { lease: LeaseId(lease), ttl_seconds: 60 }).unwrap();
}

fn keys(store: &Store, lease: u64) -> Option<String> {
    let lease = store.lease(LeaseId(lease))?;
    Some(lease.rows().map(|row| row.key().escape_ascii().to_string()).collect())
}

#[test]
fn a_revocation_deletes_all_keys_with_one_revision_and_without_keys_takes_none() {
    let mut store = Store::default();
    grant(&mut store, 1);
    for key in ["c", "a", "b"] {
        apply(&mut store, put(key, Some(1))).unwrap();
    }
    let (result, rows) = apply(&mut store, Action::Revoke(LeaseId(1))).unwrap();
    assert_eq!(
        (result.revision, rows),
        (Revision(5), ["5.0 a", "5.1 b", "5.2 c"].map(String::from).to_vec())
    );
    assert!(matches!(result.results[..], [OpResult::Delete { deleted: 3, .. }]));
    assert_eq!(apply(&mut store, Action::Revoke(LeaseId(1))), Err(TxnError::LeaseNotFound));
    grant(&mut store, 1);
    let (result, rows) = apply(&mut store, Action::Revoke(LeaseId(1))).unwrap();
    assert_eq!((result.revision, rows), (Revision(5), vec![]));
}

#[test]
fn a_put_attaches_moves_keeps_or_detaches_its_key() {
    let mut store = Store::default();
    grant(&mut store, 1);
    grant(&mut store, 2);
    assert_eq!(apply(&mut store, put("a", Some(3))), Err(TxnError::LeaseNotFound));
    assert_eq!(apply(&mut store, put("a", None)), Err(TxnError::KeyNotFound));
    let mut after = |lease| {
        apply(&mut store, put("a", lease)).unwrap();
        [keys(&store, 1), keys(&store, 2)].map(Option::unwrap)
    };
    assert_eq!(after(Some(1)), ["a", ""]);
    assert_eq!(after(None), ["a", ""]);
    assert_eq!(after(Some(2)), ["", "a"]);
    assert_eq!(after(Some(0)), ["", ""]);
    assert_eq!(after(None), ["", ""]);
    apply(&mut store, Action::Revoke(LeaseId(2))).unwrap();
    assert_eq!(store.len(), 1);
}

#[test]
fn leases_expire_with_a_revision_each_and_only_in_the_term_of_who_proposed_it() {
    let mut store = Store::default();
    for lease in 1..=3 {
        grant(&mut store, lease);
        apply(&mut store, put(&lease.to_string(), Some(lease))).unwrap();
    }
    let leases = [3, 9, 1].map(|lease| (LeaseId(lease), LogIndex(1))).to_vec();
    let expiry = Action::Expire { term: Term(4), leases };
    let command = Command::from(expiry.clone());
    assert!(
        command.is_void(Term(5), crate::kv::RENEWAL_LEVEL)
            && !command.is_void(Term(4), crate::kv::RENEWAL_LEVEL)
    );
    let (result, rows) = apply(&mut store, expiry).unwrap();
    assert_eq!((result.revision, rows), (Revision(6), ["5.0 3", "6.0 1"].map(String::from).to_vec()));
    assert_eq!((keys(&store, 1), keys(&store, 2)), (None, Some("2".into())));
}

#[test]
fn a_transaction_gets_a_lease_only_if_it_sets_a_key() {
    let mut store = Store::default();
    let (key, absent) = (Bytes::from_static(b"a"), Condition::Absent);
    let action = Action::TxnWithLease { ttl_seconds: 60, txn: Txn::put(key, Bytes::new(), absent) };
    let empty = store.hash();
    let mut records = Vec::new();
    let command = Command {
        action: action.clone(),
        idempotency_key: Some(IdempotencyKey::new(Bytes::from_static(b"once")).unwrap()),
    };
    let first = store.execute_command(LogIndex(1), LogTime(0), command.clone(), &mut records).unwrap();
    // The same request in a later entry has the same answer and no second lease.
    assert_eq!(store.execute_command(LogIndex(2), LogTime(0), command, &mut records), Ok(first));
    let leases: Vec<_> = store.leases().map(|lease| lease.record().clone()).collect();
    let [LeaseRecord { id, ttl_seconds: 60, .. }] = leases[..] else { panic!("{leases:?}") };
    assert_eq!(keys(&store, id.0), Some("a".into()));
    assert!(
        matches!(records[..], [StateRecord::Lease(_), StateRecord::Row(_), StateRecord::Outcome(_)]),
        "{records:?}"
    );
    let before = store.hash();
    let (unmet, rows) = apply(&mut store, action).unwrap();
    assert_eq!((unmet.unmet, rows.len(), store.hash()), (Some(Revision(2)), 0, before));
    assert_ne!(before, empty);
}

/// The history names a lease that has ended and was granted again.
#[test]
fn restored_leases_have_the_keys_that_they_have_now() {
    let mut store = Store::default();
    let mut records = Vec::new();
    let actions = [
        Action::Grant { lease: LeaseId(1), ttl_seconds: 60 },
        put("a", Some(1)).into(),
        put("b", Some(1)).into(),
        Action::Revoke(LeaseId(1)),
        put("a", Some(0)).into(),
        Action::Grant { lease: LeaseId(1), ttl_seconds: 30 },
        put("c", Some(1)).into(),
        Action::NoteRemaining {
            term: None,
            times: vec![(LeaseId(1), LogIndex(6), 12), (LeaseId(2), LogIndex(6), 12)],
        },
    ];
    for (index, action) in (1..).zip(actions) {
        store.execute_command(LogIndex(index), LogTime(0), action.into(), &mut records).unwrap();
    }
    for records in [records, store.state_records().collect()] {
        let mut restored = Store::at(store.revision());
        for record in records {
            restored.load(record);
        }
        assert_eq!((restored.hash(), keys(&restored, 1)), (store.hash(), Some("c".into())));
        let record =
            LeaseRecord { index: LogIndex(8), id: LeaseId(1), ttl_seconds: 30, remaining_seconds: 12 };
        assert_eq!(restored.lease(LeaseId(1)).unwrap().record(), &record);
    }
}

#[test]
fn a_note_counts_only_in_its_term_once_leases_are_renewed_in_memory() {
    let note =
        |term| Command::from(Action::NoteRemaining { term, times: vec![(LeaseId(1), LogIndex(1), 5)] });
    let [before, since] = [11, 12].map(kuberaft_types::FeatureLevel);
    assert!(!note(Some(Term(4))).is_void(Term(4), since) && note(Some(Term(4))).is_void(Term(5), since));
    assert!(!note(None).is_void(Term(4), before) && note(None).is_void(Term(4), since));
}
