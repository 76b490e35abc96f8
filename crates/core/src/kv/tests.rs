//! Transactions of one operation against etcd's rules and against a naive model.

use std::collections::BTreeMap;

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, RowRevision};

use super::digest::mix;
use super::*;

fn put(key: &str, value: &str, condition: Condition) -> Txn {
    Txn::put(key.to_owned().into(), value.to_owned().into(), condition)
}

fn delete(key: &str, condition: Condition) -> Txn {
    Txn::delete(key.to_owned().into(), condition)
}

/// Applies and forgets the changes.
fn apply(store: &mut Store, txn: Txn) -> TxnResult {
    store.execute_command(LogIndex(1), LogTime(0), txn.into(), &mut Vec::new()).unwrap().without_rows()
}

fn did(revision: u64, result: OpResult) -> TxnResult {
    TxnResult { revision: Revision(revision), unmet: None, results: [result].into_iter().collect() }
}

fn put_result(revision: u64, create_revision: u64, version: u64) -> TxnResult {
    did(revision, OpResult::Put { create_revision: Revision(create_revision), version, previous: None })
}

fn delete_result(revision: u64, deleted: u64) -> TxnResult {
    did(revision, OpResult::Delete { deleted, previous: Vec::new() })
}

fn unmet(revision: u64, mod_revision: u64) -> TxnResult {
    let unmet = Some(Revision(mod_revision));
    TxnResult { revision: Revision(revision), unmet, ..TxnResult::default() }
}

#[test]
fn revisions_count_writes_as_in_etcd() {
    let mut store = Store::default();
    assert_eq!(store.revision(), Revision(1));
    assert_eq!(apply(&mut store, put("a", "1", Condition::Always)), put_result(2, 2, 1));
    assert_eq!(apply(&mut store, put("b", "1", Condition::Always)), put_result(3, 3, 1));
    assert_eq!(apply(&mut store, put("a", "2", Condition::Always)), put_result(4, 2, 2));
    assert_eq!(apply(&mut store, delete("a", Condition::Always)), delete_result(5, 1));
    assert_eq!(apply(&mut store, put("a", "3", Condition::Always)), put_result(6, 6, 1));
    let at = RowRevision { main: Revision(6), sub: 0 };
    assert_eq!(store.get(b"a"), Some(&Row::put(at, b"a", b"3", at.main, 1, LeaseId(0))));
    assert_eq!(store.len(), 2);
}

#[test]
fn what_changes_nothing_uses_no_revision_and_leaves_no_row() {
    let mut store = Store::default();
    apply(&mut store, put("a", "1", Condition::Always));
    let hash = store.hash();
    let idle = [
        (delete("b", Condition::Always), delete_result(2, 0)),
        (delete("b", Condition::Absent), delete_result(2, 0)),
        (put("a", "2", Condition::Absent), unmet(2, 2)),
        (delete("a", Condition::Absent), unmet(2, 2)),
        (put("a", "2", Condition::ModRevision(Revision(3))), unmet(2, 2)),
        (delete("a", Condition::ModRevision(Revision(3))), unmet(2, 2)),
        (put("a", "2", Condition::ModRevision(Revision(0))), unmet(2, 2)),
        (put("b", "2", Condition::Present), unmet(2, 0)),
        (delete("b", Condition::Present), unmet(2, 0)),
        (put("b", "2", Condition::ModRevision(Revision(2))), unmet(2, 0)),
        (delete("b", Condition::ModRevision(Revision(0))), unmet(2, 0)),
    ];
    let mut changes = Vec::new();
    for (txn, result) in idle {
        let answer = store.execute_command(LogIndex(2), LogTime(0), txn.clone().into(), &mut changes);
        assert_eq!(answer, Ok(result), "{txn:?}");
    }
    assert_eq!((store.revision(), store.len(), store.hash()), (Revision(2), 1, hash));
    assert_eq!(changes, []);
}

#[test]
fn conditions_that_hold_let_the_write_through() {
    let mut store = Store::default();
    assert_eq!(apply(&mut store, put("a", "1", Condition::Absent)), put_result(2, 2, 1));
    assert_eq!(apply(&mut store, put("a", "2", Condition::Present)), put_result(3, 2, 2));
    assert_eq!(apply(&mut store, put("a", "3", Condition::ModRevision(Revision(3)))), put_result(4, 2, 3));
    assert_eq!(apply(&mut store, delete("a", Condition::ModRevision(Revision(4)))), delete_result(5, 1));
    assert!(store.is_empty());
}

/// A transaction that carries out all operations of these.
fn together(txns: impl IntoIterator<Item = Txn>) -> Txn {
    Txn { success: txns.into_iter().flat_map(|txn| txn.success).collect(), ..Txn::default() }
}

#[test]
fn the_changes_of_a_transaction_share_its_revision_and_are_numbered() {
    let mut store = Store::default();
    apply(&mut store, put("b", "1", Condition::Always));
    let always = Condition::Always;
    let txn = together([
        put("c", "2", always),
        delete("b", always),
        delete("missing", always),
        put("a", "2", always),
    ]);
    let mut changes = Vec::new();
    let result =
        store.execute_command(LogIndex(2), LogTime(0), txn.into(), &mut changes).unwrap().without_rows();
    let set = OpResult::Put { create_revision: Revision(3), version: 1, previous: None };
    let deleted = |deleted| OpResult::Delete { deleted, previous: Vec::new() };
    assert_eq!((result.revision, result.unmet), (Revision(3), None));
    assert_eq!(result.results[..], [set.clone(), deleted(1), deleted(0), set]);
    let rows: Vec<String> = changes.iter().map(shown).collect();
    assert_eq!(rows, ["3.0 c", "3.1 no b", "3.2 a"]);
    assert_eq!(store.view().state_records().skip(1).collect::<Vec<_>>(), changes);
}

fn shown(record: &StateRecord) -> String {
    let StateRecord::Row(row) = record else { panic!("{record:?}") };
    let what = if row.is_deletion() { "no " } else { "" };
    format!("{} {what}{}", row.revision(), row.key().escape_ascii())
}

#[test]
fn the_hash_tells_states_apart() {
    let states = [
        vec![],
        vec![put("a", "1", Condition::Always)],
        vec![put("a", "2", Condition::Always)],
        vec![put("a1", "", Condition::Always)],
        vec![put("a", "1", Condition::Always), delete("a", Condition::Always)],
        vec![put("a", "1", Condition::Always), put("a", "1", Condition::Always)],
        vec![put("a", "1", Condition::Always), put("b", "2", Condition::Always)],
        vec![put("a", "2", Condition::Always), put("b", "1", Condition::Always)],
        vec![put("b", "2", Condition::Always), put("a", "1", Condition::Always)],
    ];
    let mut hashes = BTreeMap::new();
    for state in states {
        let mut store = Store::default();
        for txn in state.clone() {
            apply(&mut store, txn);
        }
        assert_eq!(hashes.insert(store.hash(), state), None);
    }
}

#[test]
fn the_hash_is_the_same_in_every_build() {
    let mut store = Store::default();
    apply(&mut store, put("key", "a value of more than eight bytes", Condition::Always));
    assert_eq!(store.hash(), 2_917_774_173_882_081_782);
}

fn restore_twice(revision: Revision) {
    let mut store = Store::at(revision);
    let row = Row::deletion(RowRevision { main: Revision(3), sub: 1 }, b"k");
    store.load(StateRecord::Row(row.clone()));
    store.load(StateRecord::Row(row));
}

#[test]
#[should_panic(expected = "row of revision 3.1 after 3.1")]
fn rows_out_of_order_are_not_taken() {
    restore_twice(Revision(3));
}

#[test]
#[should_panic(expected = "row of revision 3.1 at 2")]
fn rows_above_the_revision_are_not_taken() {
    restore_twice(Revision(2));
}

fn check_size(view: &View) {
    let bytes = view.state_records().map(|record| record.size_bytes()).sum::<usize>();
    assert_eq!(view.size_bytes(), bytes as u64);
}

#[test]
fn a_compaction_gives_back_the_bytes_of_what_nobody_can_read_any_more() {
    const ROW_BYTES: u64 = 45;
    const COMPACTION_BYTES: u64 = 9;
    let mut store = Store::default();
    let mut bytes_after = |action: Action| {
        store.execute_command(LogIndex(1), LogTime(0), action.into(), &mut Vec::new()).unwrap();
        check_size(&store.view());
        (store.size_bytes(), store.history_bytes())
    };
    let mut bytes_after_put = |value| bytes_after(put("key", value, Condition::Always).into());
    assert_eq!(bytes_after_put("a longer value"), (ROW_BYTES + 17, 0));
    assert_eq!(bytes_after_put("short"), (2 * ROW_BYTES + 25, ROW_BYTES + 17));
    let three = 3 * ROW_BYTES + 28;
    assert_eq!(bytes_after(delete("key", Condition::Always).into()), (three, three));
    // The first change that is remembered is that of revision 3, which replaced the first value.
    assert_eq!(bytes_after(Action::Compact(Revision(3))), (three + COMPACTION_BYTES, three));
    let two = 2 * ROW_BYTES + 11;
    assert_eq!(bytes_after(Action::Compact(Revision(4))), (two + COMPACTION_BYTES, two));
    assert_eq!(bytes_after(put("other", "", Condition::Always).into()).1, two);
    assert_eq!(bytes_after(Action::Compact(Revision(5))), (ROW_BYTES + 5 + COMPACTION_BYTES, 0));
}

#[test]
fn outcomes_count_as_long_as_they_are_remembered() {
    let mut store = Store::default();
    for (index, name) in (1..).zip(["n".to_owned(), "n".repeat(IdempotencyKey::BYTES_MAX)]) {
        let idempotency_key = Some(IdempotencyKey::new(name).unwrap());
        let command = Command { idempotency_key, action: put("key", "value", Condition::Always).into() };
        // The second comes when the first is forgotten.
        let time = LogTime(index * outcomes::REMEMBERED_MICROS);
        store.execute_command(LogIndex(index), time, command, &mut Vec::new()).unwrap();
        assert_eq!(store.view().state_records().count() as u64, index + 1);
        check_size(&store.view());
    }
}

/// The rules once more, as plainly as they can be written: the whole history, searched from its start.
#[derive(Default)]
struct Model {
    /// Key, value (none: deleted); the revision is the place, from 2.
    history: Vec<(Bytes, Option<Bytes>)>,
}

impl Model {
    fn revision(&self) -> Revision {
        Revision(self.history.len() as u64 + 1)
    }

    fn get(&self, wanted: &[u8]) -> Option<Row> {
        let mut found: Option<Row> = None;
        for (at, (key, value)) in self.history.iter().enumerate() {
            if key != wanted {
                continue;
            }
            let main = Revision(at as u64 + 2);
            let (created, version) =
                found.take().map_or((main, 0), |old| (old.create_revision(), old.version()));
            found = value.as_ref().map(|value| {
                Row::put(RowRevision { main, sub: 0 }, key, value, created, version + 1, LeaseId(0))
            });
        }
        found
    }

    fn apply(&mut self, key: &Bytes, value: Option<Bytes>, condition: Condition) -> TxnResult {
        let found = self.get(key);
        let mod_revision = found.as_ref().map(Row::mod_revision);
        let wanted = match condition {
            Condition::Always => mod_revision,
            Condition::Absent => None,
            Condition::Present => Some(mod_revision.unwrap_or(Revision(u64::MAX))),
            Condition::ModRevision(revision) => Some(revision),
        };
        if wanted != mod_revision {
            return unmet(self.revision().0, mod_revision.unwrap_or_default().0);
        }
        if value.is_none() && found.is_none() {
            return delete_result(self.revision().0, 0);
        }
        let is_put = value.is_some();
        self.history.push((key.clone(), value));
        let revision = self.revision().0;
        if !is_put {
            return delete_result(revision, 1);
        }
        let now = self.get(key).expect("just put");
        put_result(revision, now.create_revision().0, now.version())
    }
}

#[test]
fn agrees_with_a_naive_model_and_with_its_own_rows() {
    for seed in 0..20 {
        check_against_model(seed);
    }
}

fn check_against_model(seed: u64) {
    let mut random = mix(seed);
    let mut draw = |below: u64| {
        random = mix(random);
        random % below
    };
    let (mut store, mut model, mut rows) = (Store::default(), Model::default(), Vec::new());
    for _ in 0..500 {
        let key = Bytes::from(format!("key-{}", draw(6)));
        let condition = match draw(8) {
            0 => Condition::Absent,
            1 => Condition::Present,
            2 => Condition::ModRevision(Revision(draw(model.revision().0 + 2))),
            3 => Condition::ModRevision(store.get(&key).map_or(Revision(1), Row::mod_revision)),
            _ => Condition::Always,
        };
        let value = (draw(3) > 0).then(|| Bytes::from("v".repeat(draw(20).try_into().unwrap())));
        let txn = match value.clone() {
            None => Txn::delete(key.clone(), condition),
            Some(value) => Txn::put(key.clone(), value, condition),
        };
        let answer = store.execute_command(LogIndex(1), LogTime(0), txn.into(), &mut rows);
        assert_eq!(
            answer.map(|result| result.without_rows()),
            Ok(model.apply(&key, value, condition)),
            "seed {seed}"
        );
        assert_eq!(store.revision(), model.revision(), "seed {seed}");
        assert_eq!(store.get(&key), model.get(&key).as_ref(), "seed {seed}");
        check_size(&store.view());
    }
    let mut restored = Store::at(store.revision());
    for row in rows {
        restored.load(row);
    }
    assert_eq!(restored.hash(), store.hash(), "seed {seed}");
    assert_eq!((restored.revision(), restored.len()), (store.revision(), store.len()), "seed {seed}");
    check_size(&restored.view());
    for key in (0..6).map(|key| format!("key-{key}")) {
        assert_eq!(restored.get(key.as_bytes()), store.get(key.as_bytes()), "seed {seed}");
    }
}

#[test]
fn a_transaction_cannot_multiply_the_store_in_memory() {
    let mut store = Store::default();
    for key in 0..1_024 {
        apply(&mut store, put(&key.to_string(), "", Condition::Always));
    }
    let reads = |times, request: &RangeRequest| Txn {
        success: std::iter::repeat_n(Op::Range(request.clone().into()), times).collect(),
        ..Txn::default()
    };
    let all = RangeRequest::new(Keys::prefix(b""));
    assert!(store.read(&reads(1_025, &all)).is_ok());
    assert!(store.read(&reads(1_026, &RangeRequest { limit: 1, ..all.clone() })).is_ok());
    assert_eq!(store.read(&reads(1_026, &all)).err(), Some(TxnError::TooManyRows));

    let earlier = RangeRequest { at: store.revision(), ..all.clone() };
    apply(&mut store, Txn { success: [Op::Delete(all.keys)].into_iter().collect(), ..Txn::default() });
    assert_eq!(store.read(&reads(1_026, &earlier)).err(), Some(TxnError::TooManyRows));
}
