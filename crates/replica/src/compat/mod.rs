//! Released items that the product does not use: all that carries a [`Record`] or an [`Answer`](crate::kv::Answer). They convert
//! to and from the items that carry a [`StateRecord`] or a [`SubmitResult`](crate::kv::internal::SubmitResult).
#![cfg_attr(clippy, expect(deprecated, reason = "it wraps the released items of `core`"))]

mod batches;
mod disk;
mod state_store;
#[cfg(test)]
mod tests;
mod value_file;

pub use batches::{ApplyOutput, Changes};
pub use disk::{Nowhere, Opened, SledStaging, SledState, recover_from_disk};
pub use state_store::{LiveRecords, Staging, StateStore};
pub use value_file::{Stored, Stub, ValueFile};

use crate::kv::Record;
use crate::kv::internal::{StateRecord, released_record};

fn released(records: impl IntoIterator<Item = StateRecord>) -> Vec<Record> {
    records.into_iter().filter_map(released_record).collect()
}

fn internal(records: impl IntoIterator<Item = Record>) -> Vec<StateRecord> {
    records.into_iter().map(StateRecord::from).collect()
}
