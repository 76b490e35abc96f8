//! What a checkpoint or a snapshot stores of the state.

use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision};

use super::codec::AccessDelta;
use super::times::TimeMark;
use super::{AccessRecord, Row, TxnResult};

/// One thing that a checkpoint or a snapshot stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateRecord {
    /// A change of a key.
    Row(Row),
    /// The rows of a large delete, in a fifth of the memory that a record for each would take. Only the changes that apply
    /// reports have these: [`StateRecord::stored`] gives what a checkpoint stores.
    Deletions(Vec<Row>),
    /// What is only needed to read revisions before this one was forgotten.
    Compaction(Revision),
    /// The quota was set, or its alarm was raised or cleared.
    Quota(QuotaRecord),
    /// A lease was granted, changed or ended.
    Lease(LeaseRecord),
    /// What became of a request with an idempotency key.
    Outcome(Arc<Remembered>),
    /// The whole state of access control. It is stored among the outcomes, in the order of the entries.
    Access(AccessRecord),
    /// A change of that state, in the same order. Only checkpoints have these.
    AccessDelta(Arc<AccessDelta>),
    /// When the following rows were made.
    Time(TimeMark),
    /// Who granted a lease. It follows the record of that lease, and holds until the lease ends.
    Owner(OwnerRecord),
    /// The outcome of the entry at this index was forgotten to make room. Only checkpoints have these.
    Eviction(LogIndex),
    /// As [`StateRecord::Quota`], for what stays in memory. Like an owner, it is no part of the digest.
    MemoryQuota(QuotaRecord),
}

impl StateRecord {
    /// Returns the records that are stored for it: itself, or each of its deletions.
    pub fn stored(&self) -> impl Iterator<Item = Self> {
        let (rows, whole) = match self {
            Self::Deletions(rows) => (&rows[..], None),
            whole => (&[][..], Some(whole.clone())),
        };
        rows.iter().cloned().map(Self::Row).chain(whole)
    }
}

/// Who granted a lease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseOwner {
    /// The user, who may have been deleted since.
    pub user: Arc<str>,
    /// Whether the lease counts against the tenants' limits: the user did not hold the role `root`.
    pub is_charged: bool,
}

/// Ties a lease to its user. It is no part of the digest, which the released records must add up to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerRecord {
    /// As in the lease's record.
    pub index: LogIndex,
    /// The lease.
    pub id: LeaseId,
    /// Who granted it.
    pub owner: Arc<LeaseOwner>,
}

/// How much the state may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaRecord {
    /// Index of the entry that last changed it.
    pub index: LogIndex,
    /// What keys and leases may take, in bytes of their records; above 0. History may take what they leave, and always a
    /// tenth of this.
    pub bytes: u64,
    /// The alarm: keys and leases took more, and have not shrunk below nine tenths of it since. Until they do, nothing can
    /// be added.
    pub is_exceeded: bool,
}

/// What there is of a lease, without its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Index of the entry that last changed it.
    pub index: LogIndex,
    /// The lease, above 0.
    pub id: LeaseId,
    /// How long it lives after it was granted or renewed; 0: it has ended.
    pub ttl_seconds: u64,
    /// How long it still lived when that was last noted: what a new leader gives it.
    pub remaining_seconds: u64,
}

/// What is remembered of a request with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Index of the entry that carried the request.
    pub index: LogIndex,
    /// The log's clock at that entry.
    pub time: LogTime,
    /// The idempotency key, 1 to 64 bytes.
    pub key: Bytes,
    /// Digest of the transaction.
    pub request_hash: u64,
    /// What the transaction did.
    pub result: TxnResult,
}
