//! Finds what takes the room below a prefix. It reads no value.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;
use kuberaft_types::internal::key_group;
use tokio::time::Instant;

use super::{Permit, RequestError, Service};
use crate::client::internal::{SizeReport, SizeRow, TopCounts};
use crate::client::wire::Text;
use crate::kv::internal::{changes_after, current_rows};
use crate::kv::{Keys, Row, View};
use crate::traffic::Sketch;
use crate::types::Consistency;

/// Rows that are read between two checks for cancellation.
const BATCH_ROWS: usize = 4_096;

impl Service {
    /// Returns the `limit` largest keys below `prefix`, by their current values or by those that only the history has.
    pub(crate) async fn sizes_as(
        &self,
        permit: &Permit,
        prefix: Bytes,
        limit: usize,
        is_history: bool,
        deadline: Instant,
    ) -> Result<SizeReport, RequestError> {
        let keys = Keys::prefix(&prefix);
        let view = self.reading(permit, &keys, Consistency::Linearizable, false, deadline).await?.view();
        let rows = if is_history { changes_after(&view, view.compact_revision()) } else { view.count(&keys) };
        permit.trace.note(|notes| notes.read(&keys, rows));
        let scan = if is_history { of_history } else { of_values };
        self.scan_as(permit, deadline, move |is_cancelled| scan(&view, &prefix, limit, is_cancelled)).await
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
    // The smallest is on top.
    let mut largest = BinaryHeap::new();
    for (scanned, row) in current_rows(view, &keys).enumerate() {
        if scanned % BATCH_ROWS == 0 && is_cancelled() {
            return None;
        }
        report.count += 1;
        report.bytes += size_of(row);
        let entry = (Reverse(size_of(row)), row.key());
        if largest.len() < limit {
            largest.push(entry);
        } else if let Some(mut smallest) = largest.peek_mut().filter(|smallest| entry.0 < smallest.0) {
            *smallest = entry;
        }
    }
    let row = |(Reverse(bytes), key)| SizeRow { name: Text::new(key), count: 1, bytes, estimated: false };
    Some(SizeReport { largest: largest.into_sorted_vec().into_iter().map(row).collect(), ..report })
}

/// The history is ordered by revision. Exact sums by key would take memory for each key, so sketches make them.
fn of_history(
    view: &View,
    prefix: &[u8],
    limit: usize,
    is_cancelled: &dyn Fn() -> bool,
) -> Option<SizeReport> {
    let mut report = SizeReport::default();
    let mut keys = Sketch::<&[u8]>::default();
    let mut prefixes = Sketch::<&[u8]>::default();
    for (scanned, change) in view.changes(view.compact_revision().next()).into_iter().flatten().enumerate() {
        if scanned % BATCH_ROWS == 0 && is_cancelled() {
            return None;
        }
        let Some(row) = change.previous().filter(|row| row.key().starts_with(prefix)) else { continue };
        report.count += 1;
        report.bytes += size_of(row);
        let counts = TopCounts { scanned_rows: 1, bytes: size_of(row), ..TopCounts::default() };
        keys.add(&row.key(), counts);
        prefixes.add(&key_group(row.key(), prefix.len()), counts);
    }
    let largest = |sketch: Sketch<&[u8]>| {
        let mut rows = sketch.into_table(|name| name).rows;
        rows.sort_by_key(|row| (Reverse(row.counts.bytes), row.name));
        let sized = rows.iter().take(limit).map(|row| SizeRow {
            name: Text::new(row.name),
            count: row.counts.scanned_rows,
            bytes: row.counts.bytes,
            estimated: row.estimated,
        });
        sized.collect()
    };
    Some(SizeReport { largest: largest(keys), prefixes: largest(prefixes), ..report })
}
