//! Commands from arbitrary bytes, to a store and to its model.

use std::collections::BTreeSet;

use bytes::Bytes;
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, Term};

use super::limits::HOLDINGS_LEVEL;
use super::outcomes::REMEMBERED_MICROS;
use super::{
    Action, Command, Compare, CompareTarget, Filter, IdempotencyKey, Keys, Model, Op, RangeRequest, Relation,
    RowChange, Sort, SortBy, StateRecord, Store, Txn,
};

/// The store holds what the model does.
fn check(model: &Model, store: &Store, input: &mut Input<'_>) {
    let (now, compacted, all) = (model.revision(), model.compact_revision(), Keys::prefix(&[]));
    assert_eq!((store.revision(), store.compact_revision()), (now, compacted));
    assert_eq!(store.len(), model.held(&all, now).count());
    assert_eq!((store.live_bytes(), store.history_bytes()), (model.live_bytes(), model.history_bytes()));
    let leases = store.leases().map(|lease| {
        let id = lease.record().id;
        let held = model.held(&all, now).filter(|row| row.lease() == id);
        assert!(lease.rows().eq(held), "the keys of lease {id}");
        lease.record()
    });
    assert!(leases.eq(model.leases()));
    let seen = |change: &RowChange| (change.row().clone(), change.previous().cloned());
    let changes = store.changes(compacted).expect("the compact revision itself").map(seen);
    assert!(changes.eq(model.changes(compacted, now).iter().map(seen)));
    let keys: BTreeSet<&[u8]> =
        model.changes(Revision(0), now).iter().map(|change| change.row().key()).collect();
    for at in (compacted.0.max(1)..=now.0).map(Revision) {
        for &key in &keys {
            let held = model.held(&all, at).find(|row| row.key() == key);
            assert_eq!(store.get_at(key, at), Ok(held), "{} at {at}", key.escape_ascii());
        }
    }
    for _ in 0..4 {
        let request = request(input);
        assert_eq!(store.range(&request), model.range(&request, now, compacted), "{request:?}");
    }
}

fn key(input: &mut Input<'_>) -> Bytes {
    Bytes::from(vec![b'a' + input.below(5); 1 + usize::from(input.below(2))])
}

fn keys(input: &mut Input<'_>) -> Keys {
    match input.below(6) {
        0 => Keys::Range { from: key(input), to: key(input) },
        1 => Keys::From(key(input)),
        2 => Keys::prefix(&[b'a' + input.below(5)]),
        _ => Keys::One(key(input)),
    }
}

/// Mostly none, else a small one.
fn revision(input: &mut Input<'_>) -> Revision {
    Revision(if input.below(4) == 0 { input.byte().into() } else { 0 })
}

fn request(input: &mut Input<'_>) -> RangeRequest {
    let orders = [SortBy::Key, SortBy::Version, SortBy::CreateRevision, SortBy::ModRevision, SortBy::Value];
    let sort =
        orders.get(usize::from(input.below(10))).map(|by| Sort { by: *by, descending: input.is_set() });
    let [mod_min, mod_max, create_min, create_max] = std::array::from_fn(|_| revision(input));
    let filter =
        if input.is_set() { Filter::default() } else { Filter { mod_min, mod_max, create_min, create_max } };
    let (limit, count_only) = (input.below(4).into(), input.below(8) == 7);
    RangeRequest { keys: keys(input), at: revision(input), limit, count_only, filter, sort }
}

fn compare(input: &mut Input<'_>) -> Compare {
    let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
    let relation = relations[usize::from(input.below(4))];
    let number = u64::from(input.below(12));
    let target = match input.below(6) {
        0 => CompareTarget::CreateRevision(Revision(number)),
        1 => CompareTarget::ModRevision(Revision(number)),
        2 => CompareTarget::Lease(LeaseId(number)),
        3 => CompareTarget::Value(Bytes::copy_from_slice(&input.bytes()[..0])),
        _ => CompareTarget::Version(number / 4),
    };
    Compare { keys: keys(input), relation, target }
}

fn op(input: &mut Input<'_>, depth: u8) -> Op {
    match input.below(10) {
        0 | 1 => Op::Delete(keys(input)),
        2 => Op::Range(Box::new(request(input))),
        3 if depth < 3 => Op::Txn(Box::new(txn(input, depth + 1))),
        kind => {
            let value = (kind != 4).then(|| Bytes::copy_from_slice(input.bytes()));
            let lease = (kind != 5).then(|| LeaseId(input.below(16).saturating_sub(12).into()));
            Op::Put { key: key(input), value, lease }
        }
    }
}

fn txn(input: &mut Input<'_>, depth: u8) -> Txn {
    let compares = (0..input.below(6).saturating_sub(3)).map(|_| compare(input)).collect();
    let success = (0..=input.below(6).saturating_sub(3)).map(|_| op(input, depth)).collect();
    let failure = (0..input.below(6).saturating_sub(3)).map(|_| op(input, depth)).collect();
    Txn { compares, success, failure }
}

fn lease_action(input: &mut Input<'_>) -> Action {
    let lease = LeaseId(u64::from(input.below(3)) + 1);
    match input.below(10) {
        0 => Action::Revoke(lease),
        1 => {
            let set_by = LogIndex(input.byte().into());
            Action::Expire { term: Term(input.number()), leases: vec![(lease, set_by), (LeaseId(2), set_by)] }
        }
        2 => {
            let set_by = LogIndex(input.byte().into());
            Action::NoteRemaining {
                term: None,
                times: vec![(lease, set_by, input.number()), (LeaseId(2), set_by, 7)],
            }
        }
        3 => Action::Renew(vec![lease, LeaseId(2)]),
        4 => Action::TxnWithLease { ttl_seconds: u64::from(input.byte()) + 1, txn: txn(input, 0) },
        _ => Action::Grant { lease, ttl_seconds: u64::from(input.byte()) + 1 },
    }
}

/// A command of few keys and names, or whatever the bytes are.
fn command(input: &mut Input<'_>) -> Option<Command> {
    if input.below(8) == 0 {
        let data = Bytes::copy_from_slice(input.bytes());
        let command = Command::decode(&data).ok()?;
        let data = super::forgotten::without_prefixes(&data);
        let again = match Command::feature_level(&data).0 {
            0 => command.encode(),
            1 => command.encode_2(),
            // A value has many frames.
            9 => data.clone(),
            _ => command.encode_migrated(),
        };
        assert_eq!(again, data, "a command has one encoding of each version");
        return Some(command);
    }
    let name = [input.below(6)];
    let idempotency_key =
        (name[0] < 3).then(|| IdempotencyKey::new(Bytes::copy_from_slice(&name)).expect("one byte"));
    let action = match input.below(8) {
        0 => Action::Compact(Revision(input.byte().into())),
        1 => lease_action(input),
        2 => Action::SetQuota(u64::from(input.byte()) * 8 + 1),
        _ => txn(input, 0).into(),
    };
    let command = Command { action, idempotency_key };
    assert_eq!(Command::decode(&command.encode()), Ok(command.clone()));
    Some(command)
}

fn restored(revision: Revision, records: impl IntoIterator<Item = StateRecord>) -> Store {
    let mut store = Store::at(revision);
    records.into_iter().for_each(|record| store.load(record));
    store
}

/// The store answers as the model does, its digest depends on the content alone, and its records make it again. A replica
/// that is often restored from its records remains equal to it.
///
/// # Panics
/// If one of these does not hold.
pub fn commands(data: &[u8]) {
    let mut input = Input::new(data);
    let (mut store, mut records, mut model) = (Store::default(), Vec::new(), Model::default());
    let mut replica = Store::default();
    let (mut index, mut time) = (0, 0);
    while !input.is_empty() {
        index += 1 + u64::from(input.below(3));
        time += if input.below(16) == 0 { REMEMBERED_MICROS / 2 } else { 1000 };
        let Some(command) = command(&mut input) else { continue };
        let expected = model.apply(LogIndex(index), LogTime(time), &command);
        let answer = store.execute_command(LogIndex(index), LogTime(time), command.clone(), &mut records);
        assert_eq!(answer, expected, "{command:?}");
        // No input is long enough to reach a limit of any level.
        let charged =
            replica.execute(HOLDINGS_LEVEL, LogIndex(index), LogTime(time), command.into(), &mut Vec::new());
        assert_eq!(charged, answer.map_err(Into::into));
        assert_eq!((replica.hash(), replica.history_bytes()), (store.hash(), store.history_bytes()));
        if index % 3 == 0 {
            replica = restored(replica.revision(), replica.state_records());
        }
        if input.is_set() {
            store.sweep();
        }
    }
    let bytes: usize = store.state_records().map(|record| record.size_bytes()).sum();
    assert_eq!(store.size_bytes(), bytes as u64);
    // What a snapshot holds is the state, and so is what a checkpoint wrote.
    for records in [store.state_records().collect(), records] {
        let again = restored(store.revision(), records);
        assert_eq!((again.hash(), again.size_bytes()), (store.hash(), store.size_bytes()));
        check(&model, &again, &mut Input::new(data));
    }
    check(&model, &store, &mut Input::new(data));
}

/// Inputs to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let put = [1, 1, 1, 5, 7, 0, 0, 0, 6, 3, b'o', b'n', b'e', 0, 1, 0, 0, 1];
    let deletion = [1, 1, 1, 5, 7, 0, 0, 0, 1, 4, 1, 0, 0, 0];
    let nested = [1, 1, 1, 0, 7, 4, 0, 0, 1, 5, 1, 0, 5, 3, 0, 0, 6, 1, b'x', 0, 1, 0, 4, 2, 0, 0, 0];
    let compaction = [1, 1, 1, 5, 0, 3, 1];
    let quota = [1, 1, 1, 5, 2, 14, 1];
    let grant = [1, 1, 1, 5, 1, 1, 7, 60, 1];
    let with_lease = [1, 1, 1, 5, 1, 1, 3, 60, 0, 0, 6, 3, b'o', b'n', b'e', 0, 1, 0, 0, 1];
    let leased = [1, 1, 1, 5, 7, 0, 0, 0, 6, 3, b'o', b'n', b'e', 14, 1, 0, 0, 1];
    let revocation = [1, 1, 1, 5, 1, 1, 0, 1];
    let (key, value) = (Bytes::from_static(b"key"), Bytes::from_static(b"value"));
    let mut txn = Txn::put(key.clone(), value, kuberaft_types::Condition::ModRevision(Revision(2)));
    txn.failure.push(Op::Range(Box::new(RangeRequest::new(Keys::prefix(&key)))));
    txn.failure.push(Op::Txn(Box::new(txn.clone())));
    let raw = Command::from(txn).encode();
    let mut decoded = vec![0, 1, 0, u8::try_from(raw.len()).unwrap_or(0)];
    decoded.extend_from_slice(&raw);
    let mixed = [
        &put[..],
        &deletion,
        &put,
        &nested,
        &grant,
        &with_lease,
        &leased,
        &put,
        &compaction,
        &leased,
        &revocation,
        &put,
        &decoded,
    ]
    .concat();
    let limited = [&quota[..], &mixed, &put, &put].concat();
    vec![
        limited,
        put.to_vec(),
        mixed.clone(),
        [mixed.clone(), mixed].concat(),
        [decoded.clone(), decoded].concat(),
    ]
}
