//! Members that migrate at different entries reach the same state. `tests/integration/process/released.rs` has real data.

use bytes::Bytes;
use kuberaft_core::kv::{
    Command, Condition, IdempotencyKey, MigratedState, StateRecord, Store, Txn, TxnError,
};
use kuberaft_types::internal::Random;
use kuberaft_types::{LogIndex, LogTime, Revision};

use super::log::decode_command;

fn empty() -> Store {
    MigratedState::new(Revision(0), LogIndex(0), LogTime(0)).finish().unwrap()
}

fn random_command(random: &mut Random, revision: Revision) -> Command {
    let key = Bytes::from(format!("key-{}", random.index(4)));
    let conditions =
        [Condition::Always, Condition::Absent, Condition::Present, Condition::ModRevision(revision)];
    let condition = conditions[random.index(8).saturating_sub(4)];
    let txn = match random.index(4) {
        0 => Txn::delete(key, condition),
        value => Txn::put(key, Bytes::from(value.to_string()), condition),
    };
    let name = (random.index(2) == 0).then(|| format!("name-{}", random.index(100)));
    Command { action: txn.into(), idempotency_key: name.map(|name| IdempotencyKey::new(name).unwrap()) }
}

/// Builds the state from an old checkpoint of these records.
fn migrate(records: impl Iterator<Item = StateRecord>, revision: Revision, index: u64) -> Store {
    let mut state = MigratedState::new(revision, LogIndex(index), LogTime(index));
    for record in records {
        let is_old = match &record {
            StateRecord::Row(row) => row.revision().sub == 0,
            record => matches!(record, StateRecord::Outcome(_)),
        };
        if is_old {
            state.add_record(record).unwrap();
        }
    }
    state.finish().unwrap()
}

#[test]
fn the_state_after_an_entry_does_not_depend_on_where_the_checkpoint_was() {
    let (mut random, mut store, mut changes) = (Random::from_seed(1), empty(), Vec::new());
    for index in 1..=400 {
        let command = random_command(&mut random, store.revision());
        let _ = store.execute_migrated(LogIndex(index), LogTime(index), command, &mut changes);
        // An old checkpoint holds all changes, or only the live rows once it was rewritten.
        let grown = migrate(changes.iter().cloned(), store.revision(), index);
        let rewritten = migrate(store.state_records(), store.revision(), index);
        let mut restarted = Store::at(store.revision());
        for record in &changes {
            restarted.load(record.clone());
        }
        for other in [grown, rewritten, restarted] {
            assert!(other.state_records().eq(store.state_records()), "entry {index}");
            assert_eq!(
                (other.hash(), other.size_bytes()),
                (store.hash(), store.size_bytes()),
                "entry {index}"
            );
        }
    }
    assert!(store.revision() > Revision(100));
}

#[test]
fn a_request_from_before_the_migration_is_recognised() {
    let old = Bytes::from_static(b"\x01\x81\x01\x04once\x03\0\0\0keyvalue");
    let (mut store, command) = (empty(), decode_command(old).unwrap());
    let first = store.execute_migrated(LogIndex(2), LogTime(2), command.clone(), &mut Vec::new()).unwrap();
    assert_eq!((first.revision, first.unmet), (Revision(1), None));
    assert_eq!(store.execute_command(LogIndex(3), LogTime(3), command.clone(), &mut Vec::new()), Ok(first));
    let other = Txn::put(Bytes::from_static(b"key"), Bytes::from_static(b"value"), Condition::Always);
    let other = Command { action: other.into(), ..command };
    assert_eq!(
        store.execute_command(LogIndex(4), LogTime(4), other, &mut Vec::new()),
        Err(TxnError::IdempotencyConflict)
    );
}
