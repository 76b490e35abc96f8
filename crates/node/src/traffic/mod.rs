//! Who has asked this member for what in the last minute: the data of `kuberaft top`.
//!
//! A request collects its [notes](trace) while it runs. They are then added to three [sketches](sketch), of clients, prefixes
//! and keys. A sketch cannot forget, so there is a set for every ten seconds, and a report [merges](merge) the last six.
//! CPU time is measured apart from the requests, as [work], and a fourth sketch tells which method and prefix have caused it.

mod merge;
mod sketch;
#[cfg(test)]
mod tests;
mod trace;
mod work;

use std::collections::VecDeque;
use std::time::Duration;

use kuberaft_client::client::internal::{SlowRequest, TopCause, TopCounts, TopKeys, TopReport};
use kuberaft_core::kv::RowChange;
use kuberaft_types::internal::key_group;
pub(crate) use merge::merged;
use parking_lot::Mutex;
pub(crate) use sketch::LEADERS;
use sketch::Sketch;
use tokio::time::Instant;
use trace::{ClientName, cut, shown_text};
pub(crate) use trace::{KeysName, RequestName, RequestNotes, RequestStage, RequestTrace, scanned_rows};
use work::SETTLED_US;
pub(crate) use work::{Payer, WorkTab, thread_time};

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
    /// By client, method and prefix. It counts only work.
    causes: Sketch<(ClientName, RequestName, Option<Vec<u8>>)>,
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
        let work_us = notes.write_work_us();
        let whole = TopCounts {
            work_us,
            requests,
            bytes,
            scanned_rows: notes.scanned_rows,
            errors,
            ..TopCounts::default()
        };
        self.clients.add(&notes.client, whole);
        // What a small write costs its connection is enough to name its method.
        if work_us >= SETTLED_US {
            self.add_cause(notes, work_us);
        }
        // A transaction's values belong to their keys. Nobody knows whose the other bytes are, so they are split evenly.
        let all = notes.uncounted();
        let unassigned = bytes.saturating_sub(all.iter().map(|touched| touched.written_bytes).sum());
        for (at, touched) in all.iter().enumerate() {
            let bytes = touched.written_bytes + unassigned / all.len() as u64;
            let own = TopCounts { work_us: 0, bytes, scanned_rows: touched.scanned_rows, ..whole };
            self.keys.add(&touched.name, own);
            let prefix = key_group(&touched.name.text, 0);
            let is_counted = all[..at].iter().any(|other| key_group(&other.name.text, 0) == prefix);
            let own = TopCounts { work_us: if at == 0 { work_us } else { 0 }, ..own };
            self.prefixes
                .add(prefix, if is_counted { TopCounts { requests: 0, errors: 0, ..own } } else { own });
        }
    }

    #[cold]
    fn add_cause(&mut self, notes: &RequestNotes, work_us: u64) {
        let cause = (notes.client.clone(), notes.request, main_prefix(notes).map(<[u8]>::to_vec));
        self.causes.add(&cause, TopCounts { work_us, ..TopCounts::default() });
    }

    fn into_report(self) -> TopReport {
        let keys = |name: KeysName| if name.is_range { TopKeys::Prefix } else { TopKeys::Key }(shown_text(&name.text));
        let causes = self.causes.into_table(|cause| cause).rows.into_iter().map(|row| {
            let (client, RequestName { verb, path }, prefix) = row.name;
            let prefix = prefix.map(|prefix| shown_text(&prefix));
            TopCause {
                client: client.shown(),
                request: [verb, path].concat(),
                prefix,
                work_us: row.counts.work_us,
            }
        });
        TopReport {
            causes: causes.collect(),
            holdings: Vec::new(),
            exposed: Vec::new(),
            members: Vec::new(),
            clients: self.clients.into_table(|client| client.shown()),
            prefixes: self.prefixes.into_table(|prefix| TopKeys::Prefix(shown_text(&prefix))),
            keys: self.keys.into_table(keys),
            slow: self.slow,
        }
    }
}

/// Returns the prefix of the longest scan, or else of the first key.
fn main_prefix(notes: &RequestNotes) -> Option<&[u8]> {
    notes
        .touched
        .iter()
        .rev()
        .max_by_key(|touched| touched.scanned_rows)
        .map(|touched| key_group(&touched.name.text, 0))
}

/// The slots with their ends, the oldest first. An idle member has none.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<VecDeque<(Instant, TrafficTables)>>);

impl Traffic {
    fn update(&self, now: Instant, update: impl FnOnce(&mut TrafficTables)) {
        let mut slots = self.0.lock();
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
        notes.is_counted = true;
        notes.writes = 0;
        notes.widest = None;
        notes.request_bytes = 0;
        notes.response_bytes = 0;
        notes.scanned_rows = 0;
        notes.has_responded = true;
    }

    /// Counts measured work, and bytes that are sent long after a response has begun.
    fn count_work(&self, trace: &RequestTrace, work_us: u64, bytes: u64) {
        let Some(notes) = trace.notes().filter(|_| work_us + bytes > 0) else { return };
        let counts = TopCounts { work_us, bytes, ..TopCounts::default() };
        self.update(Instant::now(), |tables| {
            tables.clients.add(&notes.client, counts);
            if let Some(prefix) = main_prefix(&notes) {
                tables.prefixes.add(prefix, counts);
            }
            tables.add_cause(&notes, work_us);
        });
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
            let next = self.0.lock().iter().find(|(end, _)| is_next(*end)).cloned();
            let Some((end, tables)) = next else { return merged(&reports, LEADERS) };
            reports.push(tables.into_report());
            copied = Some(end);
        }
    }
}
