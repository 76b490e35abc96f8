//! Repeated requests: answered as the first time, refused, or new again once their outcome is forgotten.

use kuberaft_types::{LogIndex, Revision};

use super::*;
use crate::kv::digest::mix;
use crate::kv::{
    Answer, Command, Condition, IdempotencyKey, OpResult, StateRecord, Store, Txn, TxnError, TxnResult,
};

fn named(name: &str, txn: Txn) -> Command {
    Command { action: txn.into(), idempotency_key: Some(IdempotencyKey::new(name.to_owned()).unwrap()) }
}

fn put(key: &str, value: &str, condition: Condition) -> Txn {
    Txn::put(key.to_owned().into(), value.to_owned().into(), condition)
}

fn delete(key: &str) -> Txn {
    Txn::delete(key.to_owned().into(), Condition::Always)
}

#[allow(clippy::unnecessary_wraps)] // it is compared with answers
fn did(revision: u64, result: OpResult) -> Answer {
    Ok(TxnResult { revision: Revision(revision), unmet: None, results: [result].into_iter().collect() })
}

fn written(revision: u64, version: u64) -> Answer {
    did(
        revision,
        OpResult::Put { create_revision: Revision(revision - version + 1), version, previous: None },
    )
}

#[allow(clippy::unnecessary_wraps)]
fn unmet(found: u64) -> Answer {
    Ok(TxnResult { revision: Revision(2), unmet: Some(Revision(found)), ..TxnResult::default() })
}

/// A store that counts its entries and keeps all its records.
#[derive(Default)]
struct Journal {
    store: Store,
    at: LogIndex,
    records: Vec<StateRecord>,
}

impl Journal {
    fn apply(&mut self, time: u64, command: impl Into<Command>) -> Answer {
        self.at = self.at.next();
        let answer = self.store.execute_command(self.at, LogTime(time), command.into(), &mut self.records);
        answer.map(|result| result.without_rows())
    }

    fn outcomes(&self) -> usize {
        self.store.view().outcomes.records().count()
    }
}

/// A store of this revision made of records.
fn restored(revision: Revision, records: impl IntoIterator<Item = StateRecord>) -> Store {
    let mut store = Store::at(revision);
    records.into_iter().for_each(|record| store.load(record));
    store
}

#[test]
fn a_repeated_request_is_answered_as_the_first_time_and_changes_nothing() {
    let mut journal = Journal::default();
    let requests = [
        (put("a", "1", Condition::Always), written(2, 1)),
        (put("a", "1", Condition::Absent), unmet(2)),
        (put("b", "1", Condition::Present), unmet(0)),
        (delete("b"), did(2, OpResult::Delete { deleted: 0, previous: Vec::new() })),
        (delete("a"), did(3, OpResult::Delete { deleted: 1, previous: Vec::new() })),
    ];
    for (number, (txn, answer)) in (0..).zip(&requests) {
        assert_eq!(journal.apply(number, named(&number.to_string(), txn.clone())), *answer);
    }
    // Now each would be answered otherwise.
    journal.apply(9, put("a", "2", Condition::Always)).unwrap();
    journal.apply(9, put("b", "2", Condition::Always)).unwrap();
    let (hash, records) = (journal.store.hash(), journal.records.len());
    for (number, (txn, answer)) in (0..).zip(&requests) {
        assert_eq!(journal.apply(10, named(&number.to_string(), txn.clone())), *answer);
    }
    assert_eq!((journal.store.hash(), journal.records.len()), (hash, records));
}

#[test]
fn the_same_key_with_another_request_is_a_conflict_and_changes_nothing() {
    let mut journal = Journal::default();
    journal.apply(0, named("n", put("a", "1", Condition::Always))).unwrap();
    let hash = journal.store.hash();
    for other in [
        put("a", "2", Condition::Always),
        put("b", "1", Condition::Always),
        put("a1", "", Condition::Always),
        put("a", "1", Condition::Present),
        put("a", "1", Condition::ModRevision(Revision(2))),
        put("a", "1", Condition::ModRevision(Revision(0))),
        delete("a"),
    ] {
        assert_eq!(journal.apply(1, named("n", other)), Err(TxnError::IdempotencyConflict));
    }
    assert_eq!((journal.store.hash(), journal.records.len()), (hash, 2));
    // A conflict is not what is remembered.
    assert_eq!(journal.apply(1, named("n", put("a", "1", Condition::Always))), written(2, 1));
}

#[test]
fn an_outcome_counts_for_ten_minutes_of_the_logs_clock() {
    let request = || named("n", put("a", "1", Condition::Always));
    let mut journal = Journal::default();
    assert_eq!(journal.apply(5, request()), written(2, 1));
    assert_eq!(journal.apply(5 + REMEMBERED_MICROS - 1, request()), written(2, 1));
    assert_eq!(journal.apply(5 + REMEMBERED_MICROS, request()), written(3, 2));
    assert_eq!(journal.apply(5 + REMEMBERED_MICROS, request()), written(3, 2));
    assert_eq!(journal.outcomes(), 1);
}

#[test]
fn outcomes_past_the_limit_push_out_the_oldest() {
    let mut journal = Journal::default();
    let request = |number: usize| named(&number.to_string(), put("a", "1", Condition::Always));
    for number in 0..REMEMBERED_MAX {
        journal.apply(number as u64, request(number)).unwrap();
    }
    assert_eq!(journal.apply(REMEMBERED_MAX as u64, request(0)), written(2, 1));
    journal.apply(REMEMBERED_MAX as u64, request(REMEMBERED_MAX)).unwrap();
    assert_eq!(journal.outcomes(), REMEMBERED_MAX);
    assert_eq!(journal.apply(REMEMBERED_MAX as u64, request(1)), written(3, 2));
    let again = REMEMBERED_MAX as u64 + 2;
    assert_eq!(journal.apply(REMEMBERED_MAX as u64, request(0)), written(again + 1, again));
    let view = journal.store.view();
    assert_eq!(restored(view.revision(), view.state_records()).hash(), view.hash());
}

#[test]
fn the_hash_tells_outcomes_apart() {
    let hash = |at, time, name: &str, txn| {
        let mut store = Store::default();
        store.execute_command(LogIndex(at), LogTime(time), named(name, txn), &mut Vec::new()).unwrap();
        store.hash()
    };
    let put = || put("a", "1", Condition::Present);
    let hashes = [
        Store::default().hash(),
        hash(1, 1, "n", put()),
        hash(2, 1, "n", put()),
        hash(1, 2, "n", put()),
        hash(1, 1, "m", put()),
        hash(1, 1, "n", delete("a")),
    ];
    for (place, hash) in hashes.iter().enumerate() {
        assert!(!hashes[..place].contains(hash), "{place}");
    }
}

#[test]
#[should_panic(expected = "outcome of entry 1 at 0 after 1 at 0")]
fn outcomes_out_of_order_are_not_taken() {
    let mut journal = Journal::default();
    journal.apply(0, named("n", delete("a"))).unwrap();
    journal.store.load(journal.records[0].clone());
}

/// Random writes and repetitions; at random moments a view is taken and looked at much later.
#[test]
fn views_stay_as_they_are_and_make_equal_stores() {
    for seed in 0..20 {
        check_views(seed);
    }
}

fn check_views(seed: u64) {
    let mut random = mix(seed);
    let mut draw = |below: u64| {
        random = mix(random);
        random % below
    };
    let (mut journal, mut time, mut views) = (Journal::default(), 0, Vec::new());
    for _ in 0..600 {
        // Sometimes so much that most outcomes are forgotten.
        time += if draw(50) == 0 { REMEMBERED_MICROS / 2 } else { draw(REMEMBERED_MICROS / 100) };
        let key = format!("key-{}", draw(100));
        let txn = if draw(3) == 0 { delete(&key) } else { put(&key, &"v".repeat(10), Condition::Always) };
        let idempotency_key =
            (draw(2) == 0).then(|| IdempotencyKey::new(format!("name-{}", draw(60))).unwrap());
        let _ = journal.apply(time, Command { action: txn.into(), idempotency_key });
        if draw(20) == 0 {
            let view = journal.store.view();
            let records: Vec<StateRecord> = view.state_records().collect();
            views.push((view, journal.store.hash(), records, journal.records.len(), (journal.at, time)));
        }
    }
    assert!(views.len() > 5, "seed {seed}");
    for (view, hash, records, written, (at, time)) in views {
        assert_eq!(
            (view.hash(), view.state_records().collect::<Vec<_>>()),
            (hash, records.clone()),
            "seed {seed}"
        );
        // From what the view hands out, and from all records that led there, whatever they have in excess.
        let everything = journal.records[..written].iter().cloned();
        let revision = view.revision();
        for mut store in [restored(revision, records.clone()), restored(revision, everything)] {
            assert_eq!(store.hash(), hash, "seed {seed}");
            assert_eq!((store.revision(), store.len()), (view.revision(), view.len()), "seed {seed}");
            assert_eq!(store.view().state_records().collect::<Vec<_>>(), records, "seed {seed}");
            // It continues as the first one would.
            let answer = store.execute_command(
                at.next(),
                LogTime(time),
                named("name-1", put("key-1", "new", Condition::Always)),
                &mut Vec::new(),
            );
            let mut first = restored(revision, records.clone());
            let request = named("name-1", put("key-1", "new", Condition::Always));
            assert_eq!(answer, first.execute_command(at.next(), LogTime(time), request, &mut Vec::new()));
            assert_eq!(store.hash(), first.hash(), "seed {seed}");
        }
    }
}

#[test]
fn records_come_in_the_order_in_which_they_are_restored() {
    let mut journal = Journal::default();
    journal.apply(0, named("n", put("b", "1", Condition::Always))).unwrap();
    journal.apply(1, named("m", put("a", "1", Condition::Always))).unwrap();
    journal.apply(2, put("b", "2", Condition::Always)).unwrap();
    journal.apply(3, delete("a")).unwrap();
    let shown: Vec<String> = journal
        .store
        .view()
        .state_records()
        .map(|record| match record {
            StateRecord::Row(row) => format!("put {:?} at {}", row.shared_key(), row.revision()),
            StateRecord::Compaction(revision) => format!("compacted to {revision}"),
            StateRecord::Deletions(rows) => format!("{rows:?}"),
            StateRecord::Time(mark) => format!("{mark:?}"),
            StateRecord::Quota(quota) | StateRecord::MemoryQuota(quota) => format!("{quota:?}"),
            StateRecord::Lease(lease) => format!("lease {}", lease.id),
            StateRecord::Owner(owner) => format!("owner of lease {}", owner.id),
            StateRecord::Eviction(index) => format!("eviction of the outcome of entry {index}"),
            StateRecord::Outcome(outcome) => format!("outcome {:?} at {}", outcome.key, outcome.index),
            StateRecord::Access(access) => format!("access at {}", access.index()),
            StateRecord::AccessDelta(delta) => format!("change of access at {}", delta.index),
        })
        .collect();
    let rows = ["put b\"b\" at 2.0", "put b\"a\" at 3.0", "put b\"b\" at 4.0", "put b\"a\" at 5.0"];
    assert_eq!(shown, [&rows[..], &["outcome b\"n\" at 1", "outcome b\"m\" at 2"]].concat());
}

#[test]
fn what_is_remembered_does_not_keep_the_memory_of_the_log() {
    let command = Command::decode(&named("n", delete("a")).encode()).unwrap();
    let sent = command.idempotency_key.clone().unwrap();
    let mut journal = Journal::default();
    journal.apply(0, command).unwrap();
    let kept = journal.store.view().outcomes.records().next().unwrap();
    assert_eq!(&kept.key, sent.as_bytes());
    assert_ne!(kept.key.as_ptr(), sent.as_bytes().as_ptr());
}

#[test]
fn a_write_after_a_batch_has_expired_frees_only_its_share() {
    let mut journal = Journal::default();
    let request = |number: u64| named(&number.to_string(), put("a", "1", Condition::Always));
    for number in 0..5_000 {
        journal.apply(number, request(number)).unwrap();
    }
    let in_memory = |journal: &Journal| journal.store.outcomes.evictable.by_key.sum();
    // The last thousand still count.
    journal.apply(3_999 + REMEMBERED_MICROS, request(5_000)).unwrap();
    assert_eq!((journal.outcomes(), in_memory(&journal)), (1_001, 5_000));

    let view = journal.store.view();
    let equal = restored(view.revision(), view.state_records());
    let figures = |store: &Store| {
        let outcomes = &store.outcomes.evictable;
        let nobody = OutcomeScope::default();
        (
            store.hash(),
            store.size_bytes(),
            outcomes.charged(),
            outcomes.charged_to(nobody),
            outcomes.first_of(nobody),
        )
    };
    let mut sweeps = 0;
    while !journal.store.is_swept() {
        assert_eq!(figures(&journal.store), figures(&equal));
        sweeps += usize::from(journal.store.sweep());
    }
    assert_eq!((sweeps, in_memory(&journal)), (3_999_usize.div_ceil(32), 1_001));
    assert_eq!(figures(&journal.store), figures(&equal));
}

#[test]
fn a_search_finds_each_boundary() {
    let mut journal = Journal::default();
    for number in 0..200 {
        // Gaps between the indexes, of all sizes.
        journal.at.0 += mix(number) % (1 << (number % 20));
        journal.apply(number, named(&number.to_string(), delete("a"))).unwrap();
    }
    let outcomes = &journal.store.outcomes.evictable;
    for kept in 0..=200 {
        let by_age = outcomes.end_of_expired(LogTime(REMEMBERED_MICROS + 199 - kept));
        let by_size = outcomes.end_of_excess(kept * OUTCOME_BYTES_MIN + 1);
        assert_eq!([by_age, by_size].map(|end| outcomes.count_before(end) as u64), [200 - kept; 2]);
    }
}
