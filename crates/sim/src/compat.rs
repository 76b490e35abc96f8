//! Released items that the product does not use.
#![cfg_attr(clippy, expect(deprecated, reason = "it wraps the released items of `core`"))]

use crate::kv::Record;
use crate::kv::internal::StateRecord;
use crate::sim::invariants::{CheckResult, Invariants};

impl Invariants {
    /// A node's state changed by these records, or a start found them.
    ///
    /// # Errors
    /// The model made another row of the same revision, or another node another outcome at the same index.
    pub fn applied(&mut self, node: usize, records: &[Record]) -> CheckResult {
        let records: Vec<_> = records.iter().cloned().map(StateRecord::from).collect();
        self.check_records(node, &records)
    }
}
