//! What watchers receive, and which of them a change reaches.

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime};

use super::*;
use crate::kv::{Action, Command, Condition, Store, Txn};

/// A store whose changes a hub is told of.
struct Watched {
    store: Store,
    hub: WatchHub,
    entries: u64,
}

impl Default for Watched {
    fn default() -> Self {
        let store = Store::default();
        Self { hub: WatchHub::new(&store), store, entries: 0 }
    }
}

impl Watched {
    fn apply(&mut self, action: impl Into<Action>) {
        self.entries += 1;
        let command = Command { action: action.into(), idempotency_key: None };
        self.store
            .execute_command(LogIndex(self.entries), LogTime(self.entries), command, &mut Vec::new())
            .unwrap();
    }

    fn put(&mut self, key: &str, bytes: usize) {
        self.apply(Txn::put(key.to_owned().into(), vec![b'v'; bytes].into(), Condition::Always));
    }

    /// Returns who was woken.
    fn publish(&mut self) -> Vec<WatcherId> {
        let mut woken = Vec::new();
        self.hub.publish(self.hub.unpublished(&self.store), |id| woken.push(id));
        woken.dedup();
        woken
    }

    fn take(&mut self, id: WatcherId, bytes_max: usize) -> Result<Delivery, RevisionError> {
        self.hub.take(id, &self.store.view(), bytes_max)
    }
}

fn prefix(prefix: &'static str) -> Keys {
    Keys::prefix(prefix.as_bytes())
}

fn shown(delivery: &Delivery) -> Vec<(u64, String)> {
    let shown = |change: &RowChange| {
        (change.row().mod_revision().0, String::from_utf8(change.row().key().to_vec()).unwrap())
    };
    delivery.changes.iter().map(shown).collect()
}

#[test]
fn only_the_watchers_of_a_key_are_woken() {
    let mut watched = Watched::default();
    let exact = watched.hub.watch(Keys::One(Bytes::from_static(b"a/1")), None);
    let short = watched.hub.watch(prefix("a"), None);
    let long = watched.hub.watch(prefix("a/"), None);
    let all = watched.hub.watch(prefix(""), None);
    let other = watched.hub.watch(prefix("b"), None);
    let (from, to) = (Bytes::from_static(b"a/1"), Bytes::from_static(b"a/3"));
    let range = watched.hub.watch(Keys::Range { from, to }, None);
    let mut woken = |key: &str| {
        watched.put(key, 1);
        let mut woken = watched.publish();
        woken.sort_unstable();
        watched.put(key, 1);
        assert_eq!(watched.publish(), [], "they are awake already");
        for id in &woken {
            assert_eq!(watched.take(*id, usize::MAX).unwrap().changes.len(), 2);
        }
        woken
    };
    assert_eq!(woken("a/1"), [exact, short, long, all, range]);
    assert_eq!(woken("a/3"), [short, long, all]);
    assert_eq!(woken("b"), [all, other]);
    for id in [exact, short, long, all, other, range] {
        watched.hub.cancel(id);
    }
    watched.put("a/1", 1);
    assert!(watched.publish().is_empty() && watched.hub.is_empty());
}

#[test]
fn a_watcher_that_takes_nothing_loses_its_queue_and_no_change() {
    let mut watched = Watched::default();
    let id = watched.hub.watch(prefix("a"), None);
    for _ in 0..3 * QUEUE_CHANGES_MAX {
        watched.put("a", 1);
        watched.put("b", 1);
        watched.publish();
    }
    assert!(watched.hub.watchers[&id].queue.is_none());
    assert_eq!(watched.hub.queued_bytes, 0);
    let mut received = 0;
    loop {
        let delivery = watched.take(id, 1_000).unwrap();
        received += delivery.changes.len();
        if !delivery.more {
            break;
        }
    }
    assert_eq!(received, 3 * QUEUE_CHANGES_MAX);
    // It has a queue again.
    watched.put("a", 1);
    assert_eq!(watched.publish(), [id]);
    assert_eq!(watched.take(id, 1).unwrap().changes.len(), 1);
}

#[test]
fn a_revision_is_never_split() {
    let mut watched = Watched::default();
    let queued = watched.hub.watch(prefix("a"), None);
    for _ in 0..3 {
        let ops =
            ["a/1", "a/2", "a/3"].map(|key| Txn::put(key.into(), vec![b'v'; 100].into(), Condition::Always));
        let success = ops.into_iter().flat_map(|txn| txn.success).collect();
        watched.apply(Txn { success, ..Txn::default() });
    }
    watched.publish();
    let behind = watched.hub.watch(prefix("a"), Some(Revision(2)));
    for id in [queued, behind] {
        for revision in 2..=4 {
            let delivery = watched.take(id, 150).unwrap();
            assert_eq!(shown(&delivery), ["a/1", "a/2", "a/3"].map(|key| (revision, key.to_owned())));
            assert_eq!((delivery.through, delivery.more), (Revision(revision), revision < 4));
        }
    }
}

#[test]
fn a_watcher_learns_that_its_history_was_compacted() {
    let mut watched = Watched::default();
    for _ in 0..5 {
        watched.put("a", 1);
    }
    watched.publish();
    let (old, kept) =
        (watched.hub.watch(prefix(""), Some(Revision(2))), watched.hub.watch(prefix(""), Some(Revision(4))));
    watched.apply(Action::Compact(Revision(4)));
    assert_eq!(watched.take(old, 1_000), Err(RevisionError::Compacted));
    assert_eq!(watched.take(kept, 1_000).unwrap().changes.len(), 3);
}

/// It would receive the changes in between twice, if it resumed behind what it was told.
#[test]
fn a_watcher_that_resumes_at_a_node_that_lags_is_not_set_back() {
    let mut watched = Watched::default();
    let id = watched.hub.watch(prefix("a"), Some(Revision(4)));
    for revision in 2..=5 {
        let through = Revision(3.max(revision - 1));
        assert_eq!(watched.take(id, 1_000), Ok(Delivery { through, ..Delivery::default() }));
        watched.put(if revision < 5 { "a" } else { "b" }, 1);
        watched.publish();
        if revision == 4 {
            assert_eq!(shown(&watched.take(id, 1_000).unwrap()), [(4, "a".to_owned())]);
        }
    }
}

/// A small generator of random numbers (Knuth's MMIX).
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }
}

#[test]
fn every_watcher_receives_each_matching_change_once_and_in_order() {
    const KEYS: [&str; 6] = ["a", "a/1", "a/2", "b", "b/1", "c"];
    for seed in 0..200 {
        let (mut random, mut watched) = (Random(seed), Watched::default());
        let mut watchers = Vec::new();
        let mut written = Vec::new();
        for _ in 0..300 {
            match random.below(10) {
                0 => {
                    let keys = prefix(["", "a", "a/", "b", "d"][random.below(5)]);
                    let from = 2 + random.below(written.len() + 3) as u64;
                    let id = watched.hub.watch(keys.clone(), Some(Revision(from)));
                    watchers.push((id, keys, from, Vec::new()));
                }
                1..=3 => _ = watched.publish(),
                4..=5 if !watchers.is_empty() => {
                    let at = random.below(watchers.len());
                    let delivery = watched.take(watchers[at].0, random.below(20)).unwrap();
                    watchers[at].3.extend(shown(&delivery));
                }
                _ => {
                    let key = KEYS[random.below(6)];
                    watched.put(key, random.below(10));
                    written.push((watched.store.revision().0, key.to_owned()));
                }
            }
        }
        watched.publish();
        for (id, keys, from, mut received) in watchers {
            while let delivery = watched.take(id, 50).unwrap()
                && (delivery.more || !delivery.changes.is_empty())
            {
                received.extend(shown(&delivery));
            }
            let expected: Vec<_> = written
                .iter()
                .filter(|(revision, key)| *revision >= from && keys.contains(key.as_bytes()))
                .cloned()
                .collect();
            assert_eq!(received, expected, "seed {seed}, {keys:?} from {from}");
        }
    }
}

#[test]
fn a_watcher_that_has_fallen_behind_is_not_visited_until_it_has_caught_up() {
    let mut watched = Watched::default();
    let id = watched.hub.watch(prefix("a"), None);
    (0..2 * QUEUE_CHANGES_MAX).for_each(|_| watched.put("a", 1));
    let mut wakes = 0;
    watched.hub.publish(watched.hub.unpublished(&watched.store), |_| wakes += 1);
    assert_eq!(wakes, 1);
    watched.put("a", 1);
    assert_eq!(watched.publish(), []);

    let deliveries = [(); 3].map(|()| watched.take(id, usize::MAX).unwrap());
    assert_eq!(deliveries.each_ref().map(|delivery| delivery.more), [true, true, false]);
    let received: usize = deliveries.iter().map(|delivery| delivery.changes.len()).sum();
    assert_eq!(received, 2 * QUEUE_CHANGES_MAX + 1);
    watched.put("a", 1);
    assert_eq!(watched.publish(), [id]);
}

#[test]
fn a_watcher_crosses_the_revisions_that_a_restore_skipped_but_cannot_begin_among_them() {
    let mut old = Watched::default();
    old.put("a", 1);
    let mut store = Store::at(Revision(100));
    old.store.state_records().for_each(|record| store.load(record));
    let mut watched = Watched { hub: WatchHub::new(&store), store, entries: old.entries };
    watched.put("a", 1);
    watched.publish();
    let [early, lost] = [2, 50].map(|from| watched.hub.watch(prefix("a"), Some(Revision(from))));
    assert_eq!(watched.take(lost, 1), Err(RevisionError::Compacted));
    for revision in [2, 101] {
        assert_eq!(shown(&watched.take(early, 1).unwrap()), [(revision, "a".into())]);
    }
}

mod compacted {
    use std::time::Duration;

    use kuberaft_types::Instant;

    use super::super::compacted::CompactedHistory;
    use super::*;
    use crate::kv::Op;

    const KEYS: usize = QUEUE_CHANGES_MAX + 1;

    impl Watched {
        fn fill(&mut self) {
            (0..KEYS).for_each(|number| self.put(&format!("a{number}"), 1));
            self.publish();
        }

        fn delete_all(&mut self) {
            self.apply(Txn {
                success: [Op::Delete(Keys::prefix(b"a"))].into_iter().collect(),
                ..Txn::default()
            });
        }

        /// Writes another key, and compacts everything before it.
        fn compact(&mut self) -> CompactedHistory {
            self.put("other", 1);
            let before = self.store.compact_revision();
            self.apply(Action::Compact(self.store.revision()));
            let history = CompactedHistory::of(&self.store, before);
            while self.store.sweep() {}
            history
        }

        fn release(&mut self, count_min: usize, now: Instant) -> usize {
            self.hub.release_compacted(count_min, self.store.compact_revision(), now).len()
        }

        fn drain(&mut self, id: WatcherId) -> Result<usize, RevisionError> {
            let delivery = self.hub.take(id, &self.store, 1)?;
            Ok(delivery.changes.len() + if delivery.more { self.drain(id)? } else { 0 })
        }
    }

    #[test]
    fn an_idle_watcher_gets_a_large_delete_although_its_last_event_is_compacted() {
        let mut watched = Watched::default();
        watched.fill();
        let id = watched.hub.watch(Keys::prefix(b"a"), None);
        for _ in 0..2 {
            watched.put("other", 1);
            watched.publish();
        }
        watched.apply(Action::Compact(watched.store.revision()));
        watched.delete_all();
        watched.publish();
        assert_eq!(watched.drain(id), Ok(KEYS));
    }

    #[test]
    fn a_watcher_gets_what_is_compacted_before_its_turn_until_the_time_is_up() {
        for (is_published, seconds, expected) in
            [(true, 29, Ok(KEYS + 2)), (false, 29, Ok(KEYS + 2)), (true, 30, Err(RevisionError::Compacted))]
        {
            let mut watched = Watched::default();
            watched.fill();
            let id = watched.hub.watch(Keys::prefix(b""), None);
            watched.delete_all();
            if is_published {
                watched.publish();
            }
            for _ in 0..2 {
                let history = watched.compact();
                watched.hub.keep_compacted(history, Instant(0));
            }
            let now = Instant(0).after(Duration::from_secs(seconds));
            watched.release(0, now);
            watched.publish();
            assert_eq!(watched.drain(id), expected);
            watched.release(0, now);
            assert!(watched.hub.compacted.is_empty(), "nobody needs it any more");
        }
    }

    #[test]
    fn a_history_stays_for_as_long_as_it_is_read_unless_its_memory_is_needed() {
        for (count_min, expected) in [(0, Ok(KEYS)), (1, Err(RevisionError::Compacted))] {
            let mut watched = Watched::default();
            watched.fill();
            let id = watched.hub.watch(Keys::prefix(b"a"), None);
            watched.delete_all();
            let history = watched.compact();
            watched.hub.keep_compacted(history, Instant(0));
            watched.publish();
            let first_part = watched.take(id, 1).unwrap().changes.len();
            assert_eq!(watched.release(count_min, Instant(0).after(Duration::from_hours(1))), count_min);
            assert_eq!(watched.drain(id).map(|rest| first_part + rest), expected);
        }
    }

    #[test]
    fn a_history_counts_what_it_has_dropped_and_keeps_nothing_of_an_earlier_one() {
        let mut watched = Watched::default();
        watched.fill();
        watched.delete_all();
        let [large, small] = [(); 2].map(|()| {
            watched.put("other", 1);
            let before = watched.store.compact_revision();
            watched.apply(Action::Compact(watched.store.revision()));
            CompactedHistory::of(&watched.store, before)
        });
        assert_eq!(large.dropped_rows().count(), 2 * KEYS);
        assert_eq!(large.size_bytes(), large.dropped_rows().map(Row::footprint).sum::<u64>());
        assert_eq!(small.size_bytes(), 0);
        watched.hub.keep_compacted(small, Instant(0));
        let kept = watched.hub.compacted[0].from(watched.store.revision()).unwrap();
        assert!(watched.store.kept().1 > 2 * KEYS && kept.kept().1 < 64);
    }

    #[test]
    fn stalled_queues_keep_a_bounded_amount_of_what_is_compacted() {
        let mut watched = Watched::default();
        let ids: Vec<_> = (0..40)
            .map(|number| {
                let key = format!("{number}/{}", "k".repeat((1 << 20) - 8));
                let id = watched.hub.watch(Keys::One(key.clone().into()), None);
                watched.put(&key, 1);
                watched.publish();
                id
            })
            .collect();
        drop(watched.compact());
        watched.publish();
        watched.release(0, Instant(0));
        let has_ended: Vec<_> = ids.into_iter().map(|id| watched.drain(id).is_err()).collect();
        assert_eq!(has_ended, [[true; 8].as_slice(), &[false; 32]].concat(), "the oldest go first");
    }

    #[test]
    fn a_large_revision_comes_in_parts_that_have_no_other_revision() {
        let mut watched = Watched::default();
        watched.fill();
        let [all, one] = [Keys::prefix(b""), Keys::One("a0".into())]
            .map(|keys| watched.hub.watch(keys, Some(watched.store.revision())));
        let filled = watched.store.revision();
        watched.delete_all();
        watched.put("after", 1);
        watched.publish();
        // As if it had more changes than the index is asked for.
        watched.hub.watchers.get_mut(&one).unwrap().is_scanning = true;
        let mut next = |id| {
            let is_large = watched.hub.is_at_large_revision(id, &watched.store);
            let Delivery { changes, through, is_partial, .. } = watched.take(id, usize::MAX).unwrap();
            (is_large, changes.len(), through.0 - filled.0, is_partial)
        };
        assert_eq!(next(all), (false, 1, 0, false));
        let (_, first_part, ..) = next(all);
        assert_eq!(next(all), (true, KEYS - first_part, 1, false));
        assert_eq!(next(all), (false, 1, 2, false));
        assert_eq!(
            [(); 3].map(|()| next(one)),
            [(false, 0, 0, false), (true, 1, 0, true), (true, 0, 1, false)]
        );
    }

    #[test]
    fn changes_that_are_put_back_come_again() {
        let mut watched = Watched::default();
        watched.fill();
        let id = watched.hub.watch(Keys::prefix(b"a"), None);
        watched.delete_all();
        watched.publish();
        let part = watched.take(id, 1).unwrap();
        watched.hub.put_back(id, part.changes[10].row().revision(), true);
        assert_eq!(watched.take(id, 1).unwrap().changes[0], part.changes[10]);
        watched.hub.put_back(id, part.changes[0].row().revision(), false);
        assert_eq!(watched.drain(id), Ok(KEYS));
    }
}

fn queue_memory_bytes(hub: &WatchHub) -> usize {
    let places = hub.watchers.values().flat_map(|watcher| &watcher.queue).map(VecDeque::capacity);
    places.sum::<usize>() * size_of::<RowChange>()
}

#[test]
fn many_watchers_of_tiny_changes_take_bounded_memory_and_miss_nothing() {
    let mut watched = Watched::default();
    let ids: Vec<_> = (0..1_000).map(|_| watched.hub.watch(prefix("a"), None)).collect();
    (0..QUEUE_CHANGES_MAX).for_each(|_| watched.put("a", 1));
    watched.publish();
    let bytes = queue_memory_bytes(&watched.hub);
    assert!(bytes <= 32 << 20, "the queues take {bytes} bytes");
    for id in ids {
        assert_eq!(watched.take(id, usize::MAX).unwrap().changes.len(), QUEUE_CHANGES_MAX);
    }
    assert_eq!(watched.hub.queued_bytes, 0);
}

#[test]
fn a_watcher_returns_the_memory_of_a_burst() {
    let mut watched = Watched::default();
    let id = watched.hub.watch(prefix("a"), None);
    (0..1_000).for_each(|_| watched.put("a", 1));
    watched.publish();
    assert!(watched.take(id, 3_600).unwrap().more);
    assert!(queue_memory_bytes(&watched.hub) <= 200 * size_of::<RowChange>());
    assert!(!watched.take(id, usize::MAX).unwrap().more);
    assert!(queue_memory_bytes(&watched.hub) <= 64);
    assert_eq!(watched.hub.queued_bytes, 0);
}

#[test]
fn a_watcher_that_resumes_does_not_scan_the_changes_of_other_keys() {
    let mut watched = Watched::default();
    for number in 0..3 * EXAMINED_MAX {
        match number {
            100 | 9_000 | 9_001 => watched.put("mine/b", 1),
            5_000 => watched.apply(Txn::delete("mine/b".into(), Condition::Always)),
            7_000 => watched.put("mine/a", 1),
            _ => watched.put(&format!("other/{number}"), 1),
        }
    }
    watched.publish();
    let id = watched.hub.watch(prefix("mine/"), Some(Revision(103)));
    let quiet = watched.hub.watch(Keys::One("mine".into()), Some(Revision(2)));
    let published = watched.store.revision();
    watched.put("mine/a", 1);

    let delivery = watched.take(id, usize::MAX).unwrap();
    let expected = [(5_002, "mine/b"), (7_002, "mine/a"), (9_002, "mine/b"), (9_003, "mine/b")];
    assert_eq!(shown(&delivery), expected.map(|(revision, key)| (revision, key.to_owned())));
    assert_eq!(delivery.changes[0].previous().map(Row::mod_revision), Some(Revision(102)));
    assert_eq!((delivery.through, delivery.more), (published, false));
    assert_eq!(watched.take(quiet, usize::MAX), Ok(Delivery { through: published, ..Delivery::default() }));
    assert_eq!(watched.publish(), [id]);
    assert_eq!(shown(&watched.take(id, usize::MAX).unwrap()), [(published.0 + 1, "mine/a".to_owned())]);
}
