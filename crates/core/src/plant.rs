//! Bugs that can be planted, to show that the simulator finds them. Those of the core, of the log and of the store are
//! wrong answers to a question that safety depends on: `raft/rules/planted.rs`, `storage/wal/rules/planted.rs` and
//! `kv/rules/planted.rs`, which take the place of the sound rules with the cargo feature `planted-bugs`. The others ask [`Planted::is`] where they are. Without
//! the feature that is false at compile time, and nothing of this is in the program.

/// A bug of a class that others have shipped, or that is easily made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plant {
    /// A vote is given before it is durable, and not written.
    VoteNotPersisted,
    /// A second candidate gets a vote in the same term.
    TwoVotesATerm,
    /// Votes are given to candidates whose log is behind.
    VoteWithoutLogCheck,
    /// A refused vote counts as granted.
    RefusalCountsAsVote,
    /// A candidate asks for votes, and can win, before its own vote is durable.
    AskBeforeOwnVote,
    /// Refusals do not carry the term to the candidate.
    RefusalWithoutTerm,
    /// Entries of earlier terms are committed by counting.
    CommitEarlierTerm,
    /// One durable copy commits.
    CommitWithoutQuorum,
    /// The leader's own log counts before it is durable.
    CountUnflushed,
    /// A follower commits up to the leader's commit index without knowing that its entries are the leader's.
    CommitUnverified,
    /// What is durable is applied, committed or not.
    ApplyBeforeCommit,
    /// A voter that is alone applies, and so acknowledges, before it flushes.
    AloneAppliesUnflushed,
    /// Followers acknowledge before they flush.
    AcknowledgeBeforeFlush,
    /// A conflicting tail is kept.
    KeepConflict,
    /// Truncations are not written to the log.
    TruncationNotWritten,
    /// The flush of a replaced entry makes its successor durable.
    ReplacedCountsDurable,
    /// The log is written but never flushed.
    NoFlush,
    /// A failed flush is tried again and then believed.
    RetriedFlush,
    /// A log that restarts behind a snapshot forgets the vote.
    ResetDropsVote,
    /// Reads are served without a round of heartbeats.
    ReadWithoutRound,
    /// A new leader serves reads before its no-op is committed.
    ReadBeforeNoop,
    /// Any answer to a question for a read index is taken for the latest one's.
    ReadAnswerMixedUp,
    /// A read round continues to wait for voters that were removed meanwhile.
    ReadWaitsForRemoved,
    /// A forwarded write whose fate is unknown is sent again.
    ForwardTwice,
    /// A leader takes writes however many bytes are not committed.
    UnboundedWrites,
    /// An invitation to a new cluster is accepted although the answer that it depends on is not the newest.
    NonceNotChecked,
    /// The intent to form a cluster is not durable before others are told.
    IntentNotPersisted,
    /// While voters change, a majority of the new ones alone decides.
    JointOneMajority,
    /// A joint configuration is left before it is committed.
    LeaveJointEarly,
    /// A leader that leaves steps down, and asks for no more votes, as soon as its log says so.
    LeaverStepsDownEarly,
    /// A new leader changes members before it has committed an entry of its own term.
    ChangeBeforeNoop,
    /// Learners are made voters before they have caught up.
    PromoteBeforeCatchUp,
    /// Leadership is transferred to a node whose log is behind.
    TransferWithoutLogCheck,
    /// Removed nodes are listened to, and added again.
    RemovedRejoins,
    /// A start does not restore what is remembered of requests with idempotency keys.
    ForgetOutcomes,
    /// A received snapshot does not bring its configuration.
    SnapshotDropsConfiguration,
    /// The log is kept behind a snapshot although its entry there is another one.
    StaleEntryAtSnapshot,
    /// The log is compacted up to what is applied, durable or not.
    CompactWithoutSnapshot,
    /// A lease starts when the echo arrives.
    LeaseFromReceipt,
    /// A lease lasts as long as the followers' promise, whatever their clocks.
    LeaseWithoutMargin,
    /// With leases on, a node votes right after its start.
    VoteAtOnceWithLeases,
    /// A leader whose disk stalls continues to lead.
    StalledLeaderStays,
    /// A node whose disk was emptied continues under its old identity.
    WipedDiskSameId,
    /// The last operation of a transaction is not checked before the others take effect.
    LastOpUnchecked,
    /// Compares of a transaction within another one see what that one has written.
    CompareSeesOwnWrites,
    /// Deleted keys are counted until a compaction is swept.
    CountIgnoresSweep,
    /// The changes of the compact revision are dropped, although a watcher may begin there.
    CompactedChangeLost,
    /// Changes from the history come without what the keys held before.
    EventWithoutPrevious,
    /// The changes of one revision come in two deliveries.
    RevisionSplit,
    /// A watcher is told that it has all changes up to a revision while some of them wait.
    BookmarkBeforeChanges,
    /// What a leader proposed before it was deposed ends leases in a later term.
    DeposedLeaderEndsLeases,
    /// When the remaining time of a lease is noted, its whole time begins again.
    LeaseBeginsAgain,
}

/// Each with its name on the command line, and with what it does.
const BUGS: [(Plant, &str, &str); 52] = [
    (Plant::VoteNotPersisted, "vote-not-persisted", "A vote is given before it is durable, and not written"),
    (Plant::TwoVotesATerm, "two-votes-a-term", "A second candidate gets a vote in the same term"),
    (
        Plant::VoteWithoutLogCheck,
        "vote-without-log-check",
        "Votes are given to candidates whose log is behind",
    ),
    (Plant::RefusalCountsAsVote, "refusal-counts-as-vote", "A refused vote counts as granted"),
    (
        Plant::AskBeforeOwnVote,
        "ask-before-own-vote",
        "A candidate asks for votes, and can win, before its own vote is durable",
    ),
    (Plant::RefusalWithoutTerm, "refusal-without-term", "Refusals do not carry the term to the candidate"),
    (Plant::CommitEarlierTerm, "commit-earlier-term", "Entries of earlier terms are committed by counting"),
    (Plant::CommitWithoutQuorum, "commit-without-quorum", "One durable copy commits"),
    (Plant::CountUnflushed, "count-unflushed", "The leader's own log counts before it is durable"),
    (
        Plant::CommitUnverified,
        "commit-unverified",
        "A follower commits up to the leader's commit index without knowing that its entries are the leader's",
    ),
    (Plant::ApplyBeforeCommit, "apply-before-commit", "What is durable is applied, committed or not"),
    (
        Plant::AloneAppliesUnflushed,
        "alone-applies-unflushed",
        "A voter that is alone applies, and so acknowledges, before it flushes",
    ),
    (Plant::AcknowledgeBeforeFlush, "acknowledge-before-flush", "Followers acknowledge before they flush"),
    (Plant::KeepConflict, "keep-conflict", "A conflicting tail is kept"),
    (Plant::TruncationNotWritten, "truncation-not-written", "Truncations are not written to the log"),
    (
        Plant::ReplacedCountsDurable,
        "replaced-counts-durable",
        "The flush of a replaced entry makes its successor durable",
    ),
    (Plant::NoFlush, "no-flush", "The log is written but never flushed"),
    (Plant::RetriedFlush, "retried-flush", "A failed flush is tried again and then believed"),
    (Plant::ResetDropsVote, "wal-drops-vote", "A log that restarts behind a snapshot forgets the vote"),
    (Plant::ReadWithoutRound, "read-without-round", "Reads are served without a round of heartbeats"),
    (Plant::ReadBeforeNoop, "read-before-noop", "A new leader serves reads before its no-op is committed"),
    (
        Plant::ReadAnswerMixedUp,
        "read-answer-mixed-up",
        "Any answer to a question for a read index is taken for the latest one's",
    ),
    (
        Plant::ReadWaitsForRemoved,
        "read-waits-for-removed",
        "A read round continues to wait for voters that were removed meanwhile",
    ),
    (Plant::ForwardTwice, "forward-twice", "A forwarded write whose fate is unknown is sent again"),
    (
        Plant::UnboundedWrites,
        "unbounded-writes",
        "A leader takes writes however many bytes are not committed",
    ),
    (
        Plant::NonceNotChecked,
        "nonce-not-checked",
        "An invitation to a new cluster is accepted although the answer that it depends on is not the newest",
    ),
    (
        Plant::IntentNotPersisted,
        "intent-not-persisted",
        "The intent to form a cluster is not durable before others are told",
    ),
    (
        Plant::JointOneMajority,
        "joint-one-majority",
        "While voters change, a majority of the new ones alone decides",
    ),
    (Plant::LeaveJointEarly, "leave-joint-early", "A joint configuration is left before it is committed"),
    (
        Plant::LeaverStepsDownEarly,
        "leaver-steps-down-early",
        "A leader that leaves steps down, and asks for no more votes, as soon as its log says so",
    ),
    (
        Plant::ChangeBeforeNoop,
        "change-before-noop",
        "A new leader changes members before it has committed an entry of its own term",
    ),
    (
        Plant::PromoteBeforeCatchUp,
        "promote-before-catch-up",
        "Learners are made voters before they have caught up",
    ),
    (
        Plant::TransferWithoutLogCheck,
        "transfer-without-log-check",
        "Leadership is transferred to a node whose log is behind",
    ),
    (Plant::RemovedRejoins, "removed-rejoins", "Removed nodes are listened to, and added again"),
    (
        Plant::ForgetOutcomes,
        "forget-outcomes",
        "A start does not restore what is remembered of requests with idempotency keys",
    ),
    (
        Plant::SnapshotDropsConfiguration,
        "snapshot-drops-configuration",
        "A received snapshot does not bring its configuration",
    ),
    (
        Plant::StaleEntryAtSnapshot,
        "stale-entry-at-snapshot",
        "The log is kept behind a snapshot although its entry there is another one",
    ),
    (
        Plant::CompactWithoutSnapshot,
        "compact-without-snapshot",
        "The log is compacted up to what is applied, durable or not",
    ),
    (Plant::LeaseFromReceipt, "lease-from-receipt", "A lease starts when the echo arrives"),
    (
        Plant::LeaseWithoutMargin,
        "lease-without-margin",
        "A lease lasts as long as the followers' promise, whatever their clocks",
    ),
    (
        Plant::VoteAtOnceWithLeases,
        "vote-at-once-with-leases",
        "With leases on, a node votes right after its start",
    ),
    (Plant::StalledLeaderStays, "stalled-leader-stays", "A leader whose disk stalls continues to lead"),
    (
        Plant::WipedDiskSameId,
        "wiped-disk-same-id",
        "A node whose disk was emptied continues under its old identity",
    ),
    (
        Plant::LastOpUnchecked,
        "last-op-unchecked",
        "The last operation of a transaction is not checked before the others take effect",
    ),
    (
        Plant::CompareSeesOwnWrites,
        "compare-sees-own-writes",
        "Compares of a transaction within another one see what that one has written",
    ),
    (Plant::CountIgnoresSweep, "count-ignores-sweep", "Deleted keys are counted until a compaction is swept"),
    (
        Plant::CompactedChangeLost,
        "compacted-change-lost",
        "The changes of the compact revision are dropped, although a watcher may begin there",
    ),
    (
        Plant::EventWithoutPrevious,
        "event-without-previous",
        "Changes from the history come without what the keys held before",
    ),
    (Plant::RevisionSplit, "revision-split", "The changes of one revision come in two deliveries"),
    (
        Plant::BookmarkBeforeChanges,
        "bookmark-before-changes",
        "A watcher is told that it has all changes up to a revision while some of them wait",
    ),
    (
        Plant::DeposedLeaderEndsLeases,
        "deposed-leader-ends-leases",
        "What a leader proposed before it was deposed ends leases in a later term",
    ),
    (
        Plant::LeaseBeginsAgain,
        "lease-begins-again",
        "When the remaining time of a lease is noted, its whole time begins again",
    ),
];

impl Plant {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        BUGS.iter().map(|(plant, ..)| *plant)
    }

    fn described(self) -> &'static (Self, &'static str, &'static str) {
        BUGS.iter().find(|(plant, ..)| *plant == self).expect("the table has all of them")
    }

    /// As written on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.described().1
    }

    /// The bug of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|plant| plant.name() == name)
    }

    /// What it does, in a sentence.
    #[must_use]
    pub fn describe(self) -> &'static str {
        self.described().2
    }
}

/// A bug in access control. [`Plant`] is a released enum and cannot gain variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessPlant {
    /// A call has no check.
    RevokeUnchecked,
    /// Nested transactions are not checked.
    NestedUnchecked,
    /// Only the first key of a watched range is checked.
    WatchChecksFirstKey,
    /// A start does not restore users and roles.
    AccessForgotten,
    /// An open watch is not checked again.
    WatchOutlivesPermission,
}

const ACCESS_BUGS: [(AccessPlant, &str, &str); 5] = [
    (AccessPlant::RevokeUnchecked, "revoke-unchecked", "Every user may revoke every lease"),
    (AccessPlant::NestedUnchecked, "nested-unchecked", "Nested transactions need no permission"),
    (
        AccessPlant::WatchChecksFirstKey,
        "watch-checks-first-key",
        "Permission for one key lets a watch see later keys",
    ),
    (AccessPlant::AccessForgotten, "access-forgotten", "A start does not restore users and roles"),
    (
        AccessPlant::WatchOutlivesPermission,
        "watch-outlives-permission",
        "An open watch continues after a revocation",
    ),
];

/// The bug that is planted, if any. Handed down with the settings of each part, so that it is no global switch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    #[cfg(feature = "planted-bugs")]
    plant: Option<Plant>,
    #[cfg(feature = "planted-bugs")]
    access: Option<AccessPlant>,
}

impl Planted {
    /// No bug.
    pub const NONE: Self = Self {
        #[cfg(feature = "planted-bugs")]
        plant: None,
        #[cfg(feature = "planted-bugs")]
        access: None,
    };

    /// Whether this program can plant bugs.
    pub const POSSIBLE: bool = cfg!(feature = "planted-bugs");

    /// Plants `plant`; nothing, if that is not [`Planted::POSSIBLE`].
    #[must_use]
    pub fn new(plant: Plant) -> Self {
        #[cfg(not(feature = "planted-bugs"))]
        let _ = plant;
        Self {
            #[cfg(feature = "planted-bugs")]
            plant: Some(plant),
            #[cfg(feature = "planted-bugs")]
            access: None,
        }
    }

    /// The same for a bug in access control.
    #[must_use]
    pub fn in_access(plant: AccessPlant) -> Self {
        #[cfg(not(feature = "planted-bugs"))]
        let _ = plant;
        Self {
            #[cfg(feature = "planted-bugs")]
            plant: None,
            #[cfg(feature = "planted-bugs")]
            access: Some(plant),
        }
    }

    /// Every bug of both kinds, with its name and what it does. None, if planting is not [`Planted::POSSIBLE`].
    pub fn all() -> impl Iterator<Item = (Self, &'static str, &'static str)> {
        let plants = BUGS.iter().map(|(plant, name, what)| (Self::new(*plant), *name, *what));
        let access = ACCESS_BUGS.iter().map(|(plant, name, what)| (Self::in_access(*plant), *name, *what));
        plants.chain(access).filter(|_| Self::POSSIBLE)
    }

    /// What is planted.
    #[must_use]
    pub fn get(self) -> Option<Plant> {
        #[cfg(feature = "planted-bugs")]
        let plant = self.plant;
        #[cfg(not(feature = "planted-bugs"))]
        let plant = None;
        plant
    }

    /// Whether this bug is planted.
    #[must_use]
    #[inline]
    pub fn is(self, plant: Plant) -> bool {
        #[cfg(feature = "planted-bugs")]
        let planted = self.plant == Some(plant);
        #[cfg(not(feature = "planted-bugs"))]
        let planted = {
            let _ = plant;
            false
        };
        planted
    }
}
