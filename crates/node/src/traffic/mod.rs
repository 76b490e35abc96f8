//! Who has asked this member for what in the last minute: the data of `kuberaft top`.
//!
//! A request collects its [notes](trace) while it runs. They are then added to three [sketches](sketch), of clients, prefixes
//! and keys. A sketch cannot forget, so there is a set for every ten seconds, and a report [merges](merge) the last six.

mod merge;
mod sketch;
#[cfg(test)]
mod tests;
mod trace;

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kuberaft_types::internal::key_group;
use tokio::time::Instant;

use crate::client::internal::{SlowRequest, TopCounts, TopKeys, TopReport};
use crate::kv::RowChange;
pub(crate) use merge::merged;
pub(crate) use sketch::LEADERS;
use sketch::Sketch;
use trace::{ClientName, cut, shown_text};
pub(crate) use trace::{KeysName, RequestNotes, RequestStage, RequestTrace, scanned_rows};

const SLOT: Duration = Duration::from_secs(10);
const SLOTS: usize = 6;
pub(crate) const TRAFFIC_WINDOW: Duration = Duration::from_secs(SLOT.as_secs() * SLOTS as u64);
/// A slot keeps its slowest requests rather than its latest, since one culprit has many victims.
const SLOW_REQUESTS_MAX: usize = 10;

#[derive(Clone, Default)]
pub(crate) struct TrafficTables {
    clients: Sketch<ClientName>,
    prefixes: Sketch<Vec<u8>>,
    keys: Sketch<KeysName>,
    /// The slowest first.
    slow: Vec<SlowRequest>,
}

impl TrafficTables {
    pub(crate) fn add_watcher(&mut self, trace: &RequestTrace, keys: &KeysName) {
        let counts = TopCounts { watchers: 1, ..TopCounts::default() };
        trace.note(|notes| self.clients.add(&notes.client, counts));
        self.prefixes.add(key_group(&keys.text, 0), counts);
        self.keys.add(keys, counts);
    }

    fn add_requests(&mut self, notes: &RequestNotes, requests: u64, errors: u64) {
        let bytes = notes.request_bytes + notes.response_bytes;
        let whole =
            TopCounts { requests, bytes, scanned_rows: notes.scanned_rows, errors, ..TopCounts::default() };
        self.clients.add(&notes.client, whole);
        // A transaction's values belong to their keys. Nobody knows whose the other bytes are, so they are split evenly.
        let unassigned =
            bytes.saturating_sub(notes.touched.iter().map(|touched| touched.written_bytes).sum());
        for (at, touched) in notes.touched.iter().enumerate() {
            let bytes = touched.written_bytes + unassigned / notes.touched.len() as u64;
            let own = TopCounts { bytes, scanned_rows: touched.scanned_rows, ..whole };
            self.keys.add(&touched.name, own);
            let prefix = key_group(&touched.name.text, 0);
            let is_counted = notes.touched[..at].iter().any(|other| key_group(&other.name.text, 0) == prefix);
            self.prefixes
                .add(prefix, if is_counted { TopCounts { requests: 0, errors: 0, ..own } } else { own });
        }
    }

    fn into_report(self) -> TopReport {
        let keys = |name: KeysName| if name.is_range { TopKeys::Prefix } else { TopKeys::Key }(shown_text(&name.text));
        TopReport {
            members: Vec::new(),
            clients: self.clients.into_table(|client| client.shown()),
            prefixes: self.prefixes.into_table(|prefix| TopKeys::Prefix(shown_text(&prefix))),
            keys: self.keys.into_table(keys),
            slow: self.slow,
        }
    }
}

/// The slots with their ends, the oldest first. An idle member has none.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<VecDeque<(Instant, TrafficTables)>>);

impl Traffic {
    fn update(&self, now: Instant, update: impl FnOnce(&mut TrafficTables)) {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if slots.back().is_none_or(|(end, _)| now >= *end) {
            if slots.len() == SLOTS {
                slots.pop_front();
            }
            slots.push_back((now + SLOT, TrafficTables::default()));
        }
        update(&mut slots.back_mut().expect("a slot was just added").1);
    }

    /// Counts what was noted since the last call, and clears that. A stream calls it for each of its messages.
    pub(crate) fn count(&self, notes: &mut RequestNotes, requests: u64, errors: u64, now: Instant) {
        self.update(now, |tables| tables.add_requests(notes, requests, errors));
        notes.touched.clear();
        notes.widest = None;
        notes.request_bytes = 0;
        notes.response_bytes = 0;
        notes.scanned_rows = 0;
        notes.has_responded = true;
    }

    /// Counts changes that are delivered to one watcher.
    pub(crate) fn count_events(&self, trace: &RequestTrace, changes: &[RowChange]) {
        fn prefix(change: &RowChange) -> &[u8] {
            key_group(cut(change.row().key()), 0)
        }
        let Some(notes) = trace.notes() else { return };
        // One revision can have a million changes, so they are summed up outside the lock that all requests take.
        for run in changes.chunk_by(|a, b| prefix(a) == prefix(b)) {
            let bytes =
                run.iter().map(|change| (change.row().key().len() + change.row().value_len()) as u64).sum();
            let counts = TopCounts { watch_events: run.len() as u64, bytes, ..TopCounts::default() };
            self.update(Instant::now(), |tables| {
                tables.clients.add(&notes.client, counts);
                tables.prefixes.add(prefix(&run[0]), counts);
            });
        }
    }

    /// Keeps a request if it is among the slowest. Under overload all are slow, so only those are described.
    pub(crate) fn keep_slow(&self, took_ms: u64, now: Instant, describe: impl FnOnce() -> SlowRequest) {
        self.update(now, |tables| {
            let rank = tables.slow.partition_point(|other| other.took_ms >= took_ms);
            if rank < SLOW_REQUESTS_MAX {
                tables.slow.insert(rank, describe());
                tables.slow.truncate(SLOW_REQUESTS_MAX);
            }
        });
    }

    /// Returns the last minute together with the open `watchers`. It takes milliseconds.
    pub(crate) fn report(&self, watchers: TrafficTables, now: Instant) -> TopReport {
        let mut reports = vec![watchers.into_report()];
        let mut copied = None;
        loop {
            // Requests wait for the lock, so it is held for one slot at a time.
            let is_next = |end: Instant| Some(end) > copied && end + TRAFFIC_WINDOW > now + SLOT;
            let next = self
                .0
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .iter()
                .find(|(end, _)| is_next(*end))
                .cloned();
            let Some((end, tables)) = next else { return merged(&reports, LEADERS) };
            reports.push(tables.into_report());
            copied = Some(end);
        }
    }
}
