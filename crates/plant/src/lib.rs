//! Bugs that can be planted, to show that the simulator finds them.
//!
//! Most are wrong answers to a question that safety depends on: with the feature `planted-bugs`, each `rules/planted.rs` takes the
//! place of the `sound.rs` next to it. The others call [`Planted::is`] where they are. Without the feature, that is false at
//! compile time, and none of the bugs is in the program.

macro_rules! bugs {
    ($($variant:ident $name:literal $description:literal,)+) => {
        /// A bug of a class that others have shipped, or that is easily made.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(clippy::doc_markdown, reason = "the descriptions are printed as plain text")]
        pub enum Plant {
            $(#[doc = $description] $variant,)+
        }

        impl Plant {
            /// Every bug.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns its name on the command line.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns what it does, in one sentence.
            #[must_use]
            pub fn describe(self) -> &'static str {
                match self {
                    $(Self::$variant => $description,)+
                }
            }
        }
    };
}

bugs! {
    // Consensus, the log and the store.
    VoteNotPersisted "vote-not-persisted" "A vote is granted without being persisted",
    TwoVotesATerm "two-votes-a-term" "A second candidate gets a vote in the same term",
    VoteWithoutLogCheck "vote-without-log-check" "Votes are granted to candidates whose log is behind",
    RefusalCountsAsVote "refusal-counts-as-vote" "A rejected vote counts as granted",
    AskBeforeOwnVote "ask-before-own-vote" "A candidate requests votes, and can win, before its own vote is durable",
    RefusalWithoutTerm "refusal-without-term" "Vote rejections do not carry the term to the candidate",
    CommitEarlierTerm "commit-earlier-term" "Entries from earlier terms are committed by counting replicas",
    CommitWithoutQuorum "commit-without-quorum" "An entry is committed once a single copy is durable",
    CountUnflushed "count-unflushed" "The leader's own log counts toward the quorum before it is durable",
    CommitUnverified "commit-unverified"
        "A follower commits up to the leader's commit index without checking that its entries match the leader's",
    ApplyBeforeCommit "apply-before-commit" "Durable entries are applied even if they are not committed",
    AloneAppliesUnflushed "alone-applies-unflushed" "A sole voter applies, and so acknowledges, before it flushes",
    AcknowledgeBeforeFlush "acknowledge-before-flush" "Followers acknowledge before they flush",
    KeepConflict "keep-conflict" "A conflicting tail is kept",
    TruncationNotWritten "truncation-not-written" "Truncations are not written to the log",
    ReplacedCountsDurable "replaced-counts-durable" "Flushing an overwritten entry marks its replacement as durable",
    NoFlush "no-flush" "The log is written but never flushed",
    RetriedFlush "retried-flush" "A failed flush is retried and then trusted",
    ResetDropsVote "wal-drops-vote" "A log that is reset after a snapshot loses the vote",
    ReadWithoutRound "read-without-round" "Reads are served without a round of heartbeats",
    ReadBeforeNoop "read-before-noop" "A new leader serves reads before its no-op is committed",
    ReadAnswerMixedUp "read-answer-mixed-up" "Any ReadIndex response is treated as the response to the latest request",
    ReadWaitsForRemoved "read-waits-for-removed" "A read round keeps waiting for voters that have been removed",
    ForwardTwice "forward-twice" "A forwarded write with an unknown outcome is sent again",
    UnboundedWrites "unbounded-writes" "A leader accepts writes with no limit on uncommitted bytes",
    NonceNotChecked "nonce-not-checked"
        "An invitation to a new cluster is accepted although it is based on a stale response",
    IntentNotPersisted "intent-not-persisted" "The intent to form a cluster is announced before it is durable",
    JointOneMajority "joint-one-majority" "In a joint configuration, a majority of the new voters alone is a quorum",
    LeaveJointEarly "leave-joint-early" "A joint configuration is left before it is committed",
    LeaverStepsDownEarly "leaver-steps-down-early"
        "A departing leader steps down, and stops campaigning, as soon as its removal is in its log",
    ChangeBeforeNoop "change-before-noop"
        "A new leader changes the membership before it has committed an entry in its own term",
    PromoteBeforeCatchUp "promote-before-catch-up" "Learners are promoted before they have caught up",
    TransferWithoutLogCheck "transfer-without-log-check" "Leadership is transferred to a node whose log is behind",
    RemovedRejoins "removed-rejoins" "Messages from removed nodes are accepted, and the nodes can be added again",
    ForgetOutcomes "forget-outcomes" "A restart does not restore the outcomes of requests with idempotency keys",
    SnapshotDropsConfiguration "snapshot-drops-configuration" "The configuration in a received snapshot is ignored",
    StaleEntryAtSnapshot "stale-entry-at-snapshot"
        "The log after a snapshot is kept although it conflicts with the snapshot's last entry",
    CompactWithoutSnapshot "compact-without-snapshot"
        "The log is compacted up to the applied index, even if that state is not durable",
    LeaseFromReceipt "lease-from-receipt" "A leader lease starts when the heartbeat response arrives",
    LeaseWithoutMargin "lease-without-margin"
        "A leader lease lasts as long as the followers' promise, ignoring clock drift",
    VoteAtOnceWithLeases "vote-at-once-with-leases"
        "With lease reads enabled, a node votes immediately after it starts",
    StalledLeaderStays "stalled-leader-stays" "A leader whose disk stalls does not step down",
    WipedDiskSameId "wiped-disk-same-id" "A node whose disk was wiped continues under its old identity",
    LastOpUnchecked "last-op-unchecked"
        "The last operation of a transaction is not checked before the others take effect",
    CompareSeesOwnWrites "compare-sees-own-writes"
        "Compares in a nested transaction see the writes of the enclosing one",
    CountIgnoresSweep "count-ignores-sweep" "Deleted keys are counted until a compaction is swept",
    CompactedChangeLost "compacted-change-lost"
        "Events at the compact revision are dropped, although a watch can start there",
    EventWithoutPrevious "event-without-previous" "Events from the history lack the previous values of their keys",
    RevisionSplit "revision-split" "The events of one revision are split across two responses",
    BookmarkBeforeChanges "bookmark-before-changes"
        "A watcher is notified of progress up to a revision while some of its events are still pending",
    DeposedLeaderEndsLeases "deposed-leader-ends-leases" "A deposed leader's proposals expire leases in a later term",
    LeaseBeginsAgain "lease-begins-again" "Checkpointing the remaining time of a lease resets it to the full TTL",
    UnconfirmedRenewal "unconfirmed-renewal" "A leader acknowledges a renewal without confirming that it still leads",
    RenewalsNotTakenOver "renewals-not-taken-over"
        "A new leader does not extend active leases by the renewals that only other members remember",
    ElectionRenewsLeases "election-renews-leases" "Every election gives each active lease its whole TTL again",
    RenewalAfterIdle "renewal-after-idle"
        "A lease is still renewed in memory after the leader has proposed to log it as idle, or to end it",

    // Access control.
    RevokeUnchecked "revoke-unchecked" "Any user can revoke any lease",
    NestedUnchecked "nested-unchecked" "Nested transactions need no permission",
    WatchChecksFirstKey "watch-checks-first-key" "Permission for one key lets a watch see later keys",
    AccessForgotten "access-forgotten" "A restart does not restore users and roles",
    WatchOutlivesPermission "watch-outlives-permission" "An open watch continues after its permission is revoked",

    // Raft's shortcuts, the state on disk, and the supervisor.
    NoticeUnchecked "notice-unchecked"
        "A follower trusts a commit notice without checking that its log matches the leader's",
    AnyQuestionConfirms "any-question-confirms"
        "A follower's ReadIndex request confirms its reads, even if it and the leader are no quorum",
    EarlierEchoConfirms "earlier-echo-confirms" "A read is confirmed by the echo of a round that began before it",
    ReadIgnoresAnnounced "read-ignores-announced"
        "A read waits only for the leader's commit index, although a follower may have committed more",
    AnnouncedTakenForCommit "announced-taken-for-commit"
        "A follower commits the announced index that its read waits for, although only the leader may have flushed it",
    AnnounceBeforeFlush "announce-before-flush" "A leader announces entries as durable before it has flushed them",
    FollowerCommitsEarlierTerm "follower-commits-earlier-term"
        "A follower commits an entry of an earlier term because it and its leader have flushed it",
    PairCommitsAmongFive "pair-commits-among-five" "A follower commits what it and its leader have flushed, among five voters",
    EarlierEchoBounds "earlier-echo-bounds"
        "A read skips an announced entry because a follower had not flushed it some time before the read began",
    CollectHistory "collect-history" "Values are collected although the history still needs them",
    OutcomeDependsOnCache "outcome-depends-on-cache" "A transaction sees only the values that are cached",
    CollectAheadOfCheckpoint "collect-ahead-of-checkpoint"
        "Values are collected although the durable checkpoint still needs them",
    CheckpointAheadOfLog "checkpoint-ahead-of-log" "A checkpoint covers entries that the log has not flushed",
    HandOverToSick "hand-over-to-sick" "A sick leader hands over to a member that is sick too",
    TransfersWithoutPause "transfers-without-pause" "Leaders that are slow from leading hand over without a pause",
    UnverifiedPeerValue "unverified-peer-value" "A value from a peer is used without being verified",
    VoteAfterLostLog "vote-after-lost-log" "A member that has lost its log votes again under the same ID",
    SetAsideBeforeRemoval "set-aside-before-removal"
        "A damaged member sets its data aside before its removal is committed",
    ExitWithoutState "exit-without-state"
        "A member that cannot apply stops voting until a majority is sound without it",
    DiscardUnverified "discard-unverified"
        "A member deletes its state for a snapshot before the leader has verified its own",
    RelyOnUnfit "rely-on-unfit" "A member turns clients away on account of one that does so too",
    CopyReplacesAtOnce "copy-replaces-at-once" "A copy at another address replaces a member as soon as that is silent",
    ListIsOneRead "list-is-one-read" "A long list counts as one read, and so as a stalled disk",
    IdleSuccessor "idle-successor" "A member that has done no such work counts as better than a stalled leader",
    RelyOnDeletedPod "rely-on-deleted-pod"
        "A scale-down leaves the data to a member whose pod or claim is being deleted",
    ScalingBlocksRollout "scaling-blocks-rollout"
        "No pod is replaced while a scale-down waits, even if it waits for that pod",
    SilenceEndsWait "silence-ends-wait" "A surplus pod exits when the API server does not respond",
    SurplusTurnsClientsAway "surplus-turns-clients-away" "A surplus pod is unready, even if no other pod serves",
    RelyOnOldState "rely-on-old-state" "A member does not read its files again while another has a state, however old",
    ExitOnStateError "exit-on-state-error" "A failed checkpoint or snapshot ends a member whose vote is needed",
    StatelessHoldsClients "stateless-holds-clients" "A member without a state holds requests",
    DropForLowDisk "drop-for-low-disk"
        "A leader drops the entries that a low disk lacks, although no snapshot fits there",
    DeletesWaitBehindPuts "deletes-wait-behind-puts"
        "A thin reserve does not take the puts that stand before a delete",
    ReplayKeepsLog "replay-keeps-log" "A start replays the whole log before it drops any of it",
    UncountedSnapshots "uncounted-snapshots" "Only snapshots that could be loaded count towards the daily limit",
    FinalizeEarly "finalize-early" "An upgrade is finalized before its rollback window has passed",
    StatelessKeepsLog "stateless-keeps-log"
        "A member without a state keeps a log that takes the room for its snapshot",
    DropLogForLeader "drop-log-for-leader" "A member without a state drops entries that no majority of the others has",
}

/// The bug that is planted, if any. It takes no space without the feature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted(#[cfg(feature = "planted-bugs")] Option<Plant>);

impl Planted {
    /// No bug.
    pub const NONE: Self = Self(
        #[cfg(feature = "planted-bugs")]
        None,
    );
    /// Whether this build can plant bugs.
    pub const POSSIBLE: bool = cfg!(feature = "planted-bugs");

    /// Plants a bug, if that is [`POSSIBLE`](Self::POSSIBLE).
    #[must_use]
    #[cfg_attr(not(feature = "planted-bugs"), expect(unused_variables))]
    pub fn new(plant: Plant) -> Self {
        Self(
            #[cfg(feature = "planted-bugs")]
            Some(plant),
        )
    }

    /// Returns the bug.
    #[must_use]
    #[inline]
    pub fn get(self) -> Option<Plant> {
        #[cfg(feature = "planted-bugs")]
        return self.0;
        #[cfg(not(feature = "planted-bugs"))]
        None
    }

    /// Returns whether `plant` is the bug.
    #[must_use]
    #[inline]
    pub fn is(self, plant: Plant) -> bool {
        self.get() == Some(plant)
    }
}
