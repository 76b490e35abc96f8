//! What a sound etcd may hold and kuberaft cannot: very large values, and very long keys.

use kuberaft_core::kv::{Row, RowChange, StateRecord, Store, View};
use kuberaft_replica::parts::snapshot::CHUNK_BYTES_MAX;
use kuberaft_types::internal::shown_key;

/// Bytes of key and value together. A row of this size fits into one chunk of a snapshot, as it must to reach a new member.
pub(crate) const ROW_BYTES_MAX: usize = CHUNK_BYTES_MAX - 128;
/// Keys that a message names.
const NAMED_KEYS_MAX: usize = 10;

fn row_bytes(row: &Row) -> usize {
    row.key().len() + row.value_len()
}

fn is_too_large(row: &Row) -> bool {
    row_bytes(row) > ROW_BYTES_MAX
}

/// Whether there is a row that members from before feature level 3 could not receive.
pub(super) fn has_large_rows(state: &View) -> bool {
    state.state_records().any(|record| matches!(record, StateRecord::Row(row) if row_bytes(&row) > 3 << 20))
}

/// Lists the keys whose current values are too large, one on each line; `None` if there are none.
pub(super) fn large_values(state: &View) -> Option<String> {
    name_keys(state, row_bytes, ROW_BYTES_MAX)
}

/// Lists the keys that are longer than `bytes_max`, one on each line; `None` if there are none.
pub(super) fn long_keys(state: &View, bytes_max: usize) -> Option<String> {
    name_keys(state, |row| row.key().len(), bytes_max)
}

fn name_keys(state: &View, bytes: fn(&Row) -> usize, bytes_max: usize) -> Option<String> {
    let is_live = |row: &Row| state.get(row.key()).is_some_and(|live| live.revision() == row.revision());
    let mut rows = state.state_records().filter_map(|record| match record {
        StateRecord::Row(row) if bytes(&row) > bytes_max && is_live(&row) => Some(row),
        _ => None,
    });
    let line = |row: Row| format!("\n  {} ({} bytes)", shown_key(row.key()), bytes(&row));
    let mut lines: Vec<String> = rows.by_ref().take(NAMED_KEYS_MAX).map(line).collect();
    lines.extend(Some(rows.count()).filter(|more| *more > 0).map(|more| format!("\n  and {more} more")));
    (!lines.is_empty()).then(|| lines.concat())
}

/// Compacts the history past the last change that needs a row that is too large. Returns the state, and a warning if so.
pub(super) fn without_large_history(state: View) -> (View, Option<String>) {
    let large = |change: &RowChange| {
        let row = change.previous().into_iter().chain([change.row()]).find(|row| is_too_large(row))?;
        Some((change.row().mod_revision().next(), row.clone()))
    };
    let changes = state.changes(state.compact_revision()).into_iter().flatten();
    let Some((first_kept, row)) = changes.filter_map(large).last() else { return (state, None) };
    let mut store = Store::at(state.revision().max(first_kept));
    for record in state.state_records().chain([StateRecord::Compaction(first_kept)]) {
        store.load(record);
    }
    let warning = format!(
        "the history before revision {first_kept} is not imported: at revision {}, key {} and its value had {} bytes, and the \
         limit is {ROW_BYTES_MAX}. All current keys are imported",
        row.mod_revision(),
        shown_key(row.key()),
        row_bytes(&row)
    );
    (store.view(), Some(warning))
}
