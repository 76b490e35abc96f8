//! The key-value state machine: pure, deterministic, driven by committed transactions.

pub mod access;
mod check;
mod codec;
mod cost;
mod digest;
mod expiry;
#[doc(hidden)]
pub mod follow;
mod footprint;
mod forgotten;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod gaps;
mod history;
mod holdings;
#[doc(hidden)]
pub mod internal;
mod keys;
mod lease;
mod limits;
mod machine;
mod migrated;
mod model;
mod outcomes;
mod quota;
mod range;
mod record;
mod relocation;
mod retry;
mod row;
mod rules;
mod sizes;
mod store;
mod submission;
#[cfg(test)]
mod tests;
mod times;
mod tree;
mod txn;
mod values;
mod view;
mod watch;

#[allow(deprecated)]
pub use crate::compat::KeyValue;
#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::Record;
pub use crate::types::{Condition, IdempotencyKey, IdempotencyKeyError};
pub use check::{ShapeError, TxnLimits};
pub use codec::CommandError;
pub(crate) use codec::{AccessRecord, Undecodable, command_bytes, is_access_change};
pub use cost::BriefWork;
pub use digest::RecordDigest;
pub use expiry::{KnownLeader, LeaseTimer, LogProgress};
pub use history::RowChange;
pub use keys::Keys;
pub use lease::Lease;
#[doc(hidden)]
pub use migrated::{MigratedState, legacy_digest};
pub use model::Model;
pub use range::{Filter, RangeRequest, RangeResult, Sort, SortBy};
pub(crate) use record::StateRecord;
pub use record::{LeaseRecord, QuotaRecord, Remembered};
pub use row::Row;
pub use rules::StoreRules;
pub use store::Store;
pub use submission::{Submission, Work};
pub use txn::{
    Action, Answer, Command, Compare, CompareTarget, Op, OpResult, Ops, Relation, Txn, TxnError, TxnResult,
};
pub use view::{RevisionError, View};
pub use watch::{Delivery, Unpublished, WatchHub, WatcherId};
