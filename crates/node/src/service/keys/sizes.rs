//! Finds what takes the room below a prefix. It reads no value.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::hash::BuildHasher;

use bytes::Bytes;
use kuberaft_client::client::internal::{SizeReport, SizeRow};
use kuberaft_client::client::wire::Text;
use kuberaft_core::kv::{Keys, Row, View};
use kuberaft_types::Consistency;
use kuberaft_types::internal::key_group;
use tokio::time::Instant;

use super::KeyOps;
use crate::service::{Permit, RequestError};

/// Rows that are read between two checks for cancellation.
const BATCH_ROWS: usize = 4_096;
/// The history is summed up in several passes, each for the names of about so many changes. They fill a table of 2^19 places.
const PASS_CHANGES: u64 = 400_000;
/// What the two tables take for each, at most.
const SUM_BYTES: usize = 160;

impl KeyOps {
    /// Returns the `limit` largest keys below `prefix`, by their current values or by those that only the history has.
    pub(crate) async fn sizes(
        &self,
        permit: &Permit,
        prefix: Bytes,
        limit: usize,
        is_history: bool,
        deadline: Instant,
    ) -> Result<SizeReport, RequestError> {
        let keys = Keys::prefix(&prefix);
        let view = self.reading(permit, &keys, Consistency::Linearizable, false, deadline).await?.view();
        let rows = if is_history { view.changes_after(view.compact_revision()) } else { view.count(&keys) };
        permit.trace.note(|notes| notes.read(&keys, rows));
        let scan = if is_history { of_history } else { of_values };
        let bytes = if is_history {
            usize::try_from(rows.min(PASS_CHANGES)).unwrap_or_default() * SUM_BYTES
        } else {
            0
        };
        self.scan_with_memory(permit, bytes, deadline, move |is_cancelled| {
            scan(&view, &prefix, limit, is_cancelled)
        })
        .await
    }
}

fn size_of(row: &Row) -> u64 {
    (row.key().len() + row.value_len()) as u64
}

fn of_values(
    view: &View,
    prefix: &[u8],
    limit: usize,
    is_cancelled: &dyn Fn() -> bool,
) -> Option<SizeReport> {
    let keys = Keys::prefix(prefix);
    let mut report = SizeReport::default();
    let mut largest = LargestRows::new(limit);
    for (scanned, row) in view.rows(&keys).enumerate() {
        if scanned % BATCH_ROWS == 0 && is_cancelled() {
            return None;
        }
        report.count += 1;
        report.bytes += size_of(row);
        largest.offer((Reverse(size_of(row)), row.key(), false, 1));
    }
    Some(SizeReport { largest: largest.into_rows(), ..report })
}

fn of_history(
    view: &View,
    prefix: &[u8],
    limit: usize,
    is_cancelled: &dyn Fn() -> bool,
) -> Option<SizeReport> {
    let passes = view.changes_after(view.compact_revision()).div_ceil(PASS_CHANGES).max(1);
    let hasher = foldhash::fast::RandomState::default();
    let mut report = SizeReport::default();
    let (mut largest_keys, mut largest_prefixes) = (LargestRows::new(limit), LargestRows::new(limit));
    for pass in 0..passes {
        let (mut keys, mut prefixes) = (Sums::default(), Sums::default());
        (report.count, report.bytes) = (0, 0);
        for (scanned, change) in
            view.changes(view.compact_revision().next()).into_iter().flatten().enumerate()
        {
            if scanned % BATCH_ROWS == 0 && is_cancelled() {
                return None;
            }
            let Some(row) = change.previous().filter(|row| row.key().starts_with(prefix)) else { continue };
            report.count += 1;
            report.bytes += size_of(row);
            let group = key_group(row.key(), prefix.len());
            for (sums, name) in
                [(&mut keys, (row.key(), false)), (&mut prefixes, (group, group.len() < row.key().len()))]
            {
                if hasher.hash_one(name) % passes == pass {
                    let (bytes, count) = sums.entry(name).or_default();
                    *bytes += size_of(row);
                    *count += 1;
                }
            }
        }
        for (sums, largest) in [(keys, &mut largest_keys), (prefixes, &mut largest_prefixes)] {
            for ((name, is_prefix), (bytes, count)) in sums {
                largest.offer((Reverse(bytes), name, is_prefix, count));
            }
        }
    }
    Some(SizeReport { largest: largest_keys.into_rows(), prefixes: largest_prefixes.into_rows(), ..report })
}

/// Bytes and versions, by name and whether that is a prefix.
type Sums<'a> = HashMap<(&'a [u8], bool), (u64, u64), foldhash::fast::RandomState>;
/// The same, in the order of a report.
type RankedRow<'a> = (Reverse<u64>, &'a [u8], bool, u64);

struct LargestRows<'a> {
    limit: usize,
    /// The smallest is on top.
    heap: BinaryHeap<RankedRow<'a>>,
}

impl<'a> LargestRows<'a> {
    fn new(limit: usize) -> Self {
        Self { limit, heap: BinaryHeap::new() }
    }

    fn offer(&mut self, row: RankedRow<'a>) {
        if self.heap.len() < self.limit {
            self.heap.push(row);
        } else if let Some(mut smallest) = self.heap.peek_mut().filter(|smallest| row < **smallest) {
            *smallest = row;
        }
    }

    fn into_rows(self) -> Vec<SizeRow> {
        let row = |(Reverse(bytes), name, is_prefix, count)| SizeRow {
            name: Text::new(name),
            is_prefix,
            count,
            bytes,
        };
        self.heap.into_sorted_vec().into_iter().map(row).collect()
    }
}
