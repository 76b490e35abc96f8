//! Transactions: what a client asks of the store as a whole, and what became of it.

use std::cmp::Ordering;

use super::RENEWAL_LEVEL;
use bytes::Bytes;
use kuberaft_types::{Condition, FeatureLevel, IdempotencyKey, LeaseId, LogIndex, Revision, Term};
use smallvec::SmallVec;

use super::{Keys, RangeRequest, RangeResult, RevisionError, Row};

/// From this feature level on, a transaction is bounded by [`SCANNED_MAX`] instead of [`CHANGES_MAX`].
pub(super) const SCAN_LIMIT_LEVEL: FeatureLevel = FeatureLevel(2);
/// Changes that one transaction may make.
pub(super) const CHANGES_MAX: u64 = 128 << 10;
/// Rows that the compares and ranges of one entry may scan, as `cost.rs` estimates them. All later entries wait meanwhile.
pub(super) const SCANNED_MAX: u64 = 1_500_000;
/// Rows that one transaction may return in addition to its largest range. Every replica holds a pointer to each.
pub(super) const ROWS_MAX: u64 = 1 << 20;
/// Bytes of the values that the puts of one transaction may leave as they are. Each is copied, and stays in memory until a checkpoint.
pub const KEPT_BYTES_MAX: u64 = 16 << 20;

/// What a log entry asks of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// What to do.
    pub action: Action,
    /// With one, the action takes effect at most once, however often the command comes.
    pub idempotency_key: Option<IdempotencyKey>,
}

/// What can be done to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // nearly all are transactions
pub enum Action {
    /// Read and change keys.
    Txn(Txn),
    /// The same, with a new lease for the keys that it sets if all compares hold. If it sets none, there is no lease.
    TxnWithLease {
        /// 1 or more.
        ttl_seconds: u64,
        /// What to do.
        txn: Txn,
    },
    /// Forget what is only needed to read revisions before this one.
    Compact(Revision),
    /// Set how many bytes keys and leases may take; above 0.
    SetQuota(u64),
    /// Grant a lease.
    Grant {
        /// Above 0, and not in use.
        lease: LeaseId,
        /// 1 or more.
        ttl_seconds: u64,
    },
    /// End a lease, and delete its keys.
    Revoke(LeaseId),
    /// End leases whose time is over, and delete their keys: each lease with a revision of its own. Those that are not there
    /// are passed over. Does nothing in an entry of another term.
    Expire {
        /// The term of the leader that proposes it.
        term: Term,
        /// Which leases, each with the entry that last set its time. If that is another one by now, the lease stays.
        leases: Vec<(LeaseId, LogIndex)>,
    },
    /// Renew leases: their time begins again. Those that are not there are passed over.
    Renew(Vec<LeaseId>),
    /// Note how many seconds leases still live, so that a node that starts does not give them their whole time again.
    /// Each is named with the entry that last set its time. If that is another one by now, nothing is noted.
    NoteRemaining {
        /// The term of the leader that proposes it, from [`RENEWAL_LEVEL`] on. It does nothing in an entry of another term, whose
        /// leader may have renewed the leases in memory.
        term: Option<Term>,
        /// The leases, those entries, and the seconds.
        times: Vec<(LeaseId, LogIndex, u64)>,
    },
}

/// Operations that take effect together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// They are evaluated on the state before the transaction.
    pub compares: SmallVec<Compare, 1>,
    /// What to do if all compares hold.
    pub success: Ops,
    /// What to do otherwise.
    pub failure: Ops,
}

/// Operations in the order in which they are carried out. A single one takes no allocation.
pub type Ops = SmallVec<Op, 1>;

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Set a key.
    Put {
        /// The key, 1 byte or more.
        key: Bytes,
        /// The value, possibly empty. `None`: what the key holds, which must be there.
        value: Option<Bytes>,
        /// The lease that the key is attached to; 0: none. `None`: that of the key, which must be there.
        lease: Option<LeaseId>,
    },
    /// Delete keys.
    Delete(Keys),
    /// Read keys, as earlier operations of the transaction left them.
    Range(Box<RangeRequest>),
    /// Carry out a transaction within this one. Its compares are evaluated on the state before the outermost one.
    Txn(Box<Txn>),
}

/// What must hold of a key, or of each key in a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// Which keys. If none of them is there, one that has nothing is compared.
    pub keys: Keys,
    /// How what a key has must relate to `target`.
    pub relation: Relation,
    /// What is compared, and with what.
    pub target: CompareTarget,
}

/// How two things relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// They are equal.
    Equal,
    /// They differ.
    NotEqual,
    /// The first is below the second.
    Less,
    /// The first is above the second.
    Greater,
}

impl Relation {
    /// Whether it holds for two things of this order.
    pub(super) fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::Greater => order.is_gt(),
        }
    }
}

/// What is compared of a key, and with what. A key that is not there has 0 everywhere, and no value: a compare with that
/// never holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// The key's version.
    Version(u64),
    /// Revision at which the key came into being.
    CreateRevision(Revision),
    /// Revision of the last write to the key.
    ModRevision(Revision),
    /// The key's lease.
    Lease(LeaseId),
    /// The key's value.
    Value(Bytes),
}

/// What a command did, or why it did nothing. A repeated request with an idempotency key is answered as the first time, but
/// ranges are read again, and there are no previous rows.
pub type Answer = Result<TxnResult, TxnError>;

/// What a transaction did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResult {
    /// The store's revision after it.
    pub revision: Revision,
    /// If a compare did not hold, `failure` was carried out. Revision of the last write to the key of the first such
    /// compare; 0 if the key is not there.
    pub unmet: Option<Revision>,
    /// One for each operation of the branch that was carried out.
    pub results: SmallVec<OpResult, 1>,
}

/// What an operation did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// The key was set.
    Put {
        /// Revision at which the key came into being.
        create_revision: Revision,
        /// Writes to the key since then.
        version: u64,
        /// What the key held before.
        previous: Option<Row>,
    },
    /// This many keys were deleted.
    Delete {
        /// 0 if there was nothing to delete.
        deleted: u64,
        /// What they held. After a very large delete, it is empty unless the submission shows them.
        previous: Vec<Row>,
    },
    /// Keys were read.
    Range(RangeResult),
    /// A transaction within this one was carried out.
    Txn(Box<TxnResult>),
}

impl TxnResult {
    /// How many rows its ranges and deletes have returned.
    #[must_use]
    pub fn row_count(&self) -> usize {
        let count = |result: &OpResult| match result {
            OpResult::Put { .. } => 0,
            OpResult::Delete { previous, .. } => previous.len(),
            OpResult::Range(found) => found.rows.len(),
            OpResult::Txn(result) => result.row_count(),
        };
        self.results.iter().map(count).sum()
    }

    /// What is remembered of it: no rows, which could take much memory.
    pub(super) fn without_rows(&self) -> Self {
        let results = self.results.iter().map(|result| match result {
            OpResult::Put { create_revision, version, .. } => {
                OpResult::Put { create_revision: *create_revision, version: *version, previous: None }
            }
            OpResult::Delete { deleted, .. } => OpResult::Delete { deleted: *deleted, previous: Vec::new() },
            OpResult::Range(_) => OpResult::Range(RangeResult::default()),
            OpResult::Txn(result) => OpResult::Txn(Box::new(result.without_rows())),
        });
        // Collecting would round the capacity up to a power of two.
        let mut exact = SmallVec::with_capacity(self.results.len());
        exact.extend(results);
        Self { results: exact, ..*self }
    }
}

/// Why a transaction did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    /// An earlier request with the same idempotency key asked for something else.
    #[error("the idempotency key was already used for a different request")]
    IdempotencyConflict,
    /// It needs a revision that cannot be read or compacted.
    #[error(transparent)]
    Revision(#[from] RevisionError),
    /// A put is to keep the value or the lease of a key that is not there.
    #[error("no such key")]
    KeyNotFound,
    /// A put attaches its key to a lease that is not there.
    #[error("no such lease")]
    LeaseNotFound,
    /// A lease with this id is there already.
    #[error("the lease already exists")]
    LeaseExists,
    /// A revision would have too many changes.
    #[error(
        "the transaction changes more than {CHANGES_MAX} keys, which needs feature level {SCAN_LIMIT_LEVEL}: upgrade all \
         members, or delete the keys in several steps"
    )]
    TooManyChanges,
    /// Its ranges would take too much memory, or it would hold up later writes for too long.
    #[error(
        "the transaction reads too many keys: it may return {ROWS_MAX} in addition to its largest range, and scan \
         {SCANNED_MAX} if it also writes. Narrow its ranges and compares, or read in a separate request"
    )]
    TooManyRows,
    /// Its puts would copy too much.
    #[error(
        "the puts of the transaction keep more than {} MiB of values with `ignore_value`: change the keys in several \
         transactions",
        KEPT_BYTES_MAX >> 20
    )]
    KeepsTooMuch,
    /// It adds something, and the state is as large as it may be.
    #[error(
        "the store has reached its quota: delete keys, or raise --quota-bytes on all members. Deletes are \
         still accepted"
    )]
    QuotaExceeded,
}

impl Txn {
    /// Sets a key if the condition holds of it.
    #[must_use]
    pub fn put(key: Bytes, value: Bytes, condition: Condition) -> Self {
        let compares = compares(&key, condition);
        let put = Op::Put { key, value: Some(value), lease: Some(LeaseId(0)) };
        Self { compares, success: [put].into(), failure: Ops::new() }
    }

    /// Attaches the keys that it sets to a lease.
    #[must_use]
    pub fn with_lease(mut self, id: LeaseId) -> Self {
        for op in &mut self.success {
            if let Op::Put { lease, .. } = op {
                *lease = Some(id);
            }
        }
        self
    }

    /// Deletes a key if the condition holds of it.
    #[must_use]
    pub fn delete(key: Bytes, condition: Condition) -> Self {
        let compares = compares(&key, condition);
        Self { compares, success: [Op::Delete(Keys::One(key))].into(), failure: Ops::new() }
    }
}

impl Txn {
    /// Whether it changes nothing, whatever its compares say.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            Op::Range(_) => true,
            Op::Txn(txn) => txn.is_read_only(),
            Op::Put { .. } | Op::Delete(_) => false,
        })
    }

    /// Whether any branch reads more than single keys.
    #[must_use]
    pub fn reads_ranges(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(request) => !matches!(request.keys, Keys::One(_)),
            Op::Txn(txn) => txn.reads_ranges(),
            Op::Put { .. } | Op::Delete(_) => false,
        })
    }

    /// Whether a range in any branch names a revision.
    #[must_use]
    pub fn reads_history(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(request) => request.at != Revision(0),
            Op::Txn(txn) => txn.reads_history(),
            Op::Put { .. } | Op::Delete(_) => false,
        })
    }

    /// The operations for this result of the compares.
    pub(super) fn branch(&self, unmet: Option<Revision>) -> &Ops {
        if unmet.is_none() { &self.success } else { &self.failure }
    }
}

impl Command {
    /// Whether it does nothing in an entry of this term, at this feature level.
    #[must_use]
    pub fn is_void(&self, entry_term: Term, level: FeatureLevel) -> bool {
        match &self.action {
            Action::Expire { term, .. } | Action::NoteRemaining { term: Some(term), .. } => {
                *term != entry_term
            }
            // It was proposed before the level rose.
            Action::NoteRemaining { term: None, times } => level >= RENEWAL_LEVEL && !times.is_empty(),
            _ => false,
        }
    }
}

impl From<Txn> for Action {
    fn from(txn: Txn) -> Self {
        Self::Txn(txn)
    }
}

impl<A: Into<Action>> From<A> for Command {
    /// Without idempotency key.
    fn from(action: A) -> Self {
        Self { action: action.into(), idempotency_key: None }
    }
}

fn compares(key: &Bytes, condition: Condition) -> SmallVec<Compare, 1> {
    let compare = |relation, target| Compare { keys: Keys::One(key.clone()), relation, target };
    match condition {
        Condition::Always => SmallVec::new(),
        Condition::Absent => [compare(Relation::Equal, CompareTarget::Version(0))].into(),
        Condition::Present => [compare(Relation::NotEqual, CompareTarget::Version(0))].into(),
        // No client has seen a key at revision 0, so this never holds. The second compare alone would hold of a key that
        // is not there.
        Condition::ModRevision(Revision(0)) => [
            compare(Relation::NotEqual, CompareTarget::Version(0)),
            compare(Relation::Equal, CompareTarget::ModRevision(Revision(0))),
        ]
        .into(),
        Condition::ModRevision(revision) => {
            [compare(Relation::Equal, CompareTarget::ModRevision(revision))].into()
        }
    }
}
