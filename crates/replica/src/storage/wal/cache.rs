//! Keeps about one segment of the log in the page cache, for followers that lag. Older records are seldom read, and their pages
//! serve the next writes.

use super::Wal;
use crate::storage::files::{File, Files};

/// Pages are evicted in steps of this size.
const STEP_BYTES: u64 = 1 << 20;

impl<F: Files> Wal<F> {
    /// Evicts as much of the previous segment as has been written to the active one. Call it between flushes.
    pub fn trim_cache(&mut self) {
        if let [.., previous, _] = &mut self.segments[..]
            && self.end >= previous.evicted_bytes + STEP_BYTES
        {
            previous.file.forget_cached_before(self.end);
            previous.evicted_bytes = self.end;
        }
    }
}
