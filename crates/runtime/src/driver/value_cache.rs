//! Fills the cache of values after a start.

use std::time::Duration;

use kuberaft_core::kv::{Caching, Row, ValueCache, View, load_rows};

/// The cache is filled with this much at a time, and a pause in between, which leaves the disk to requests.
const WARM_BYTES: usize = 1 << 20;
const WARM_PAUSE: Duration = Duration::from_millis(10);

/// Loads the newest values of `view`, until the cache is full or `waits` returns false.
pub(super) fn warm(view: Option<View>, cache: &ValueCache, waits: &dyn Fn(Duration) -> bool) {
    let view = view.filter(|view| view.size_bytes() > view.resident_bytes());
    for mut rows in view.map_or_default(|view| newest(&view, cache.usage().bytes_max)) {
        let has_room = cache.usage().bytes + 2 * WARM_BYTES <= cache.usage().bytes_max;
        // After a failure, the scrub that follows is more urgent.
        if !has_room || !waits(WARM_PAUSE) || load_rows(&mut rows, Caching::Warm).is_err() {
            break;
        }
    }
}

/// The stubs of the keys that were written last, in batches.
fn newest(view: &View, bytes_max: usize) -> Vec<Vec<Row>> {
    let rows = view.rows_by_revision().into_iter().rev();
    let (mut batches, mut bytes) = (vec![Vec::new()], 0);
    for row in rows.filter(|row| row.is_stub() && view.get(row.key()) == Some(row)) {
        bytes += row.value_len();
        if bytes > bytes_max {
            break;
        }
        batches.resize_with(1 + bytes / WARM_BYTES, Vec::new);
        batches[bytes / WARM_BYTES].push(row);
    }
    batches
}
