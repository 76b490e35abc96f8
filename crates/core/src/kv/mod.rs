//! The key-value state machine: pure, deterministic, driven by committed transactions.

pub mod access;
mod check;
mod codec;
mod cost;
mod digest;
mod expiry;
pub mod follow;
mod footprint;
mod forgotten;
pub(crate) mod framing;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gaps;
mod history;
mod holdings;
mod index;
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
mod release;
mod relocation;
mod renewals;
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

pub use check::{ShapeError, TxnLimits};
pub use codec::CommandError;
pub use cost::BriefWork;
pub use digest::RecordDigest;
pub use expiry::{KnownLeader, LeaseTimer, LogProgress};
pub use history::RowChange;
pub use keys::Keys;
pub use kuberaft_types::{Condition, IdempotencyKey, IdempotencyKeyError};
pub use lease::Lease;
pub use migrated::{MigratedState, legacy_digest};
pub use model::Model;
pub use range::{Filter, RangeRequest, RangeResult, Sort, SortBy};
pub use record::{LeaseRecord, QuotaRecord, Remembered};
pub use row::{Row, RowMetadata};
pub use rules::StoreRules;
pub use store::Store;
pub use submission::{Submission, Work};
pub use txn::{
    Action, Answer, Command, Compare, CompareTarget, Op, OpResult, Ops, Relation, Txn, TxnError, TxnResult,
};
pub use view::{RevisionError, View};
pub use watch::{Delivery, Unpublished, WatchHub, WatcherId};

pub use self::access::in_force::{lost_rights, role_named, user_named};
pub use self::access::restored::{OldFences, without_logins};
pub use self::access::state::DELTA_LEVEL;
#[cfg(any(test, feature = "fuzzing"))]
pub use self::codec::compressed::fuzzing as compression_fuzzing;
pub(crate) use self::codec::is_access_change;
pub use self::codec::{
    AccessDelta, AccessRecord, EntryError, EntryFrames, check_decodable, command_bytes, compress_entry,
    decode_entry, decode_outline,
};
pub use self::follow::abridged::{ABRIDGED_LEVEL, AbridgedRevision};
pub use self::footprint::FOOTPRINT_LEVEL;
pub use self::forgotten::{BOUND_LEVEL, bound_of, with_bound};
pub use self::holdings::Holding;
pub use self::limits::{
    HOLDINGS_LEVEL, OUTCOME_BYTES_MAX, OUTCOME_BYTES_MIN, OUTCOMES_BYTES_MAX, PINNED_BYTES_MAX,
    USER_OUTCOMES_BYTES_MIN, tenant_leases_max, user_share,
};
pub use self::outcomes::tables::PINNED_LEVEL;
pub use self::quota::MEMORY_QUOTA_LEVEL;
pub use self::record::{LeaseOwner, OwnerRecord, StateRecord};
pub use self::release::RELEASE_LEVEL;
pub use self::relocation::Relocation;
pub use self::renewals::{AgePage, RENEWAL_LEVEL, RenewalTable, Renewals};
pub use self::sizes::{ExpandedBytes, StoredBytes};
pub use self::submission::{SubmitError, SubmitResult};
pub use self::times::{TimeError, TimeMark};
pub use self::txn::KEPT_BYTES_MAX;
pub use self::values::compression::{COMPRESSION_LEVEL, compress};
pub use self::values::{
    ApplyHold, CacheUsage, Caching, GIVE_UP_DISK_AFTER, GIVE_UP_FILE_AFTER, LARGE_VALUE_BYTES, NOWHERE,
    PeerCopy, PeerSearch, Repairs, ValueCache, ValueError, ValueFault, ValueHome, ValueName, ValuePeers,
    ValueSource, copy_for_peer, load_rows, scrub_rows, verify_values, whole_records,
};
pub use self::watch::compacted::CompactedHistory;
