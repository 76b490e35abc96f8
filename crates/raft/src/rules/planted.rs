//! The rules with a bug that is chosen when the program runs. Here are the rules that some bug answers wrongly; the sound
//! ones answer everything else.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};

use super::sound;
use crate::extensions::lease::RoundTrip;
use crate::extensions::reads::Confirming;
use crate::paper::log::Log;
use crate::types::{Instant, IoId, LogIndex, LogPosition, NodeId, ReadId, Term};
use crate::{
    Configuration, Entry, HardState, Member, Message, Refusal, RefusalReason, Signal, Snapshot, VoteAnswer,
    VoteRequest,
};

const SOUND: sound::Rules = sound::Rules {};

/// The sound rules but for one bug, or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    planted: Planted,
}

impl Deref for Rules {
    type Target = sound::Rules;

    fn deref(&self) -> &sound::Rules {
        &SOUND
    }
}

impl From<Planted> for Rules {
    fn from(planted: Planted) -> Self {
        Self { planted }
    }
}

impl From<Rules> for Planted {
    fn from(rules: Rules) -> Self {
        rules.planted
    }
}

impl Rules {
    fn has(self, bug: Plant) -> bool {
        self.planted.is(bug)
    }
}

/// Majorities.
impl Rules {
    pub(crate) fn has_quorum(self, configuration: &Configuration, has: impl Fn(NodeId) -> bool) -> bool {
        SOUND.has_quorum(&self.deciding(configuration), has)
    }

    pub(crate) fn agreed_index(
        self,
        configuration: &Configuration,
        reached: impl Fn(NodeId) -> LogIndex,
    ) -> LogIndex {
        if !self.has(Plant::CommitWithoutQuorum) {
            return SOUND.agreed_index(&self.deciding(configuration), reached);
        }
        let furthest = |voters: &BTreeMap<NodeId, Member>| voters.keys().map(|id| reached(*id)).max();
        let new = furthest(&configuration.voters).unwrap_or_default();
        furthest(&configuration.outgoing).map_or(new, |old| new.min(old))
    }

    /// The configuration whose voters decide.
    fn deciding(self, configuration: &Configuration) -> Cow<'_, Configuration> {
        if self.has(Plant::JointOneMajority) && configuration.is_joint() {
            Cow::Owned(Configuration { outgoing: BTreeMap::new(), ..configuration.clone() })
        } else {
            Cow::Borrowed(configuration)
        }
    }
}

/// Elections.
impl Rules {
    pub(crate) fn may_lead(self, id: NodeId, open: &[(LogIndex, Arc<Configuration>)]) -> bool {
        let forgotten = if self.has(Plant::LeaverStepsDownEarly) { open.len().saturating_sub(1) } else { 0 };
        SOUND.may_lead(id, &open[forgotten..])
    }

    pub(crate) fn answer_vote(
        self,
        from: NodeId,
        request: &VoteRequest,
        own: HardState,
        leader: Option<NodeId>,
        last: LogPosition,
    ) -> VoteAnswer {
        let ignores_log = self.has(Plant::VoteWithoutLogCheck)
            || (request.transfer && self.has(Plant::TransferWithoutLogCheck));
        let last = if ignores_log { LogPosition::default() } else { last };
        if self.has(Plant::TwoVotesATerm) {
            SOUND.answer_vote(from, request, HardState { voted_for: None, ..own }, None, last)
        } else {
            SOUND.answer_vote(from, request, own, leader, last)
        }
    }

    pub(crate) fn refusal_term(self, own: Term) -> Term {
        if self.has(Plant::RefusalWithoutTerm) { Term(0) } else { SOUND.refusal_term(own) }
    }

    pub(crate) fn must_write(self, own: HardState, written: HardState) -> bool {
        let is_lost = self.has(Plant::VoteNotPersisted) && own.voted_for.is_some();
        SOUND.must_write(own, written) && !is_lost
    }

    pub(crate) fn own_vote_counts(self, own_vote: IoId, flushed: IoId) -> bool {
        SOUND.own_vote_counts(own_vote, flushed) || self.has(Plant::AskBeforeOwnVote)
    }

    pub(crate) fn is_vote(self, answer: &Message, own: Term) -> bool {
        let is_refusal = matches!(
            answer,
            Message::Signal(Signal::VoteRefused { term, pre_vote: false }) if *term == own
        );
        SOUND.is_vote(answer, own) || (is_refusal && self.has(Plant::RefusalCountsAsVote))
    }

    pub(crate) fn may_lead_on_stalled_disk(self, other_voters: &BTreeSet<NodeId>) -> bool {
        SOUND.may_lead_on_stalled_disk(other_voters) || self.has(Plant::StalledLeaderStays)
    }

    pub(crate) fn may_take_over(self, match_index: LogIndex, last: LogIndex) -> bool {
        SOUND.may_take_over(match_index, last) || self.has(Plant::TransferWithoutLogCheck)
    }
}

/// Replication, commit, apply.
impl Rules {
    pub(crate) fn may_take_write(self, bytes: usize, bytes_max: usize) -> bool {
        SOUND.may_take_write(bytes, bytes_max) || self.has(Plant::UnboundedWrites)
    }

    pub(crate) fn may_send_again(self, refusal: Refusal) -> bool {
        let has_no_leader = matches!(refusal.reason, RefusalReason::NoLeader | RefusalReason::LeadershipLost);
        SOUND.may_send_again(refusal) || (has_no_leader && self.has(Plant::ForwardTwice))
    }

    pub(crate) fn holds(self, log: &Log, entry: &Entry) -> bool {
        let is_kept = self.has(Plant::KeepConflict) && entry.index <= log.last().index;
        SOUND.holds(log, entry) || is_kept
    }

    pub(crate) fn makes_durable(self, appended: LogIndex, kept: LogIndex) -> LogIndex {
        if self.has(Plant::ReplacedCountsDurable) { appended } else { SOUND.makes_durable(appended, kept) }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn may_acknowledge(self, after: IoId, durable: IoId) -> bool {
        SOUND.may_acknowledge(after, durable) || self.has(Plant::AcknowledgeBeforeFlush)
    }

    pub(crate) fn counts_at_leader(self, log: &Log) -> LogIndex {
        if self.has(Plant::CountUnflushed) || self.ignores_flush(log) {
            log.last().index
        } else {
            SOUND.counts_at_leader(log)
        }
    }

    pub(crate) fn may_commit(self, term: Option<Term>, own: Term) -> bool {
        SOUND.may_commit(term, own) || self.has(Plant::CommitEarlierTerm)
    }

    pub(crate) fn commit_at_follower(
        self,
        log: &Log,
        verified: LogIndex,
        leader_commit: LogIndex,
    ) -> LogIndex {
        let verified = if self.has(Plant::CommitUnverified) { log.last().index } else { verified };
        SOUND.commit_at_follower(log, verified, leader_commit)
    }

    pub(crate) fn continues_log(self, log: &Log, prev: LogPosition, entries: &[Entry]) -> bool {
        let is_trusted =
            entries.is_empty() && prev.index <= log.last().index && self.planted.is(Plant::NoticeUnchecked);
        SOUND.continues_log(log, prev, entries) || is_trusted
    }

    pub(crate) fn may_apply_through(self, log: &Log) -> LogIndex {
        if self.has(Plant::ApplyBeforeCommit) {
            log.durable()
        } else if self.ignores_flush(log) {
            log.commit()
        } else {
            SOUND.may_apply_through(log)
        }
    }

    /// Whether one voter alone decides, and does not wait for its own log.
    fn ignores_flush(self, log: &Log) -> bool {
        let is_alone =
            |configuration: &Arc<Configuration>| !configuration.is_joint() && configuration.voters.len() == 1;
        self.has(Plant::AloneAppliesUnflushed) && log.configuration().is_some_and(is_alone)
    }
}

/// Commit at a follower.
impl Rules {
    pub(crate) fn pair_commits(
        self,
        configuration: &Configuration,
        leader: NodeId,
        follower: NodeId,
    ) -> bool {
        let is_among_five = configuration.voters.len() == 5 && configuration.is_voter(follower);
        SOUND.pair_commits(configuration, leader, follower)
            || (is_among_five && self.has(Plant::PairCommitsAmongFive))
    }

    pub(crate) fn may_announce_through(self, log: &Log) -> LogIndex {
        if self.has(Plant::AnnounceBeforeFlush) { log.last().index } else { SOUND.may_announce_through(log) }
    }

    pub(crate) fn commit_announced(self, log: &Log, announced: LogIndex, own: Term) -> LogIndex {
        if self.has(Plant::FollowerCommitsEarlierTerm) {
            announced.min(log.durable())
        } else {
            SOUND.commit_announced(log, announced, own)
        }
    }

    pub(crate) fn read_awaits(self, announced: LogIndex) -> LogIndex {
        if self.has(Plant::ReadIgnoresAnnounced) { LogIndex(0) } else { SOUND.read_awaits(announced) }
    }

    pub(crate) fn commit_in_read_index(self, index: LogIndex, announced: LogIndex) -> LogIndex {
        if self.has(Plant::AnnouncedTakenForCommit) {
            index.max(announced)
        } else {
            SOUND.commit_in_read_index(index, announced)
        }
    }

    pub(crate) fn echo_bounds_commit(self, echoed_round: u64, round: u64) -> bool {
        SOUND.echo_bounds_commit(echoed_round, round)
            || (echoed_round > 0 && self.has(Plant::EarlierEchoBounds))
    }
}

/// Reads and leases.
impl Rules {
    pub(crate) fn may_read(self, commit: LogIndex, noop: LogIndex) -> bool {
        SOUND.may_read(commit, noop) || self.has(Plant::ReadBeforeNoop)
    }

    pub(crate) fn round_to_await(self, latest: u64, in_flight: Option<&Confirming>) -> u64 {
        let earlier = in_flight.filter(|_| self.planted.is(Plant::EarlierEchoConfirms));
        earlier.map_or(SOUND.round_to_await(latest, in_flight), |reads| reads.round)
    }

    pub(crate) fn is_confirmed(
        self,
        configuration: &Configuration,
        reads: &Confirming,
        echoed: impl Fn(NodeId) -> u64,
    ) -> bool {
        let mut waits_for = self.deciding(configuration);
        if self.has(Plant::ReadWaitsForRemoved) {
            let removed = configuration.removed.iter().filter(|(_, index)| **index > reads.index);
            waits_for.to_mut().voters.extend(removed.map(|(id, _)| (*id, Member::default())));
        }
        SOUND.is_confirmed(&waits_for, reads, echoed) || self.has(Plant::ReadWithoutRound)
    }

    pub(crate) fn question_confirms(
        self,
        configuration: &Configuration,
        leader: NodeId,
        asker: NodeId,
    ) -> bool {
        SOUND.question_confirms(configuration, leader, asker) || self.planted.is(Plant::AnyQuestionConfirms)
    }

    pub(crate) fn answers(self, answer: ReadId, question: ReadId) -> bool {
        SOUND.answers(answer, question) || self.has(Plant::ReadAnswerMixedUp)
    }

    pub(crate) fn lease_end(self, trip: RoundTrip, promised: Duration, drift_ppm: u32) -> Instant {
        let sent_at = if self.has(Plant::LeaseFromReceipt) { trip.received_at } else { trip.sent_at };
        let drift_ppm = if self.has(Plant::LeaseWithoutMargin) { 0 } else { drift_ppm };
        SOUND.lease_end(RoundTrip { sent_at, ..trip }, promised, drift_ppm)
    }

    pub(crate) fn first_vote_at(self, start: Instant, longest_promise: Duration) -> Instant {
        if self.has(Plant::VoteAtOnceWithLeases) {
            start
        } else {
            SOUND.first_vote_at(start, longest_promise)
        }
    }
}

/// Members.
impl Rules {
    pub(crate) fn may_change_members(self, commit: LogIndex, noop: LogIndex) -> bool {
        SOUND.may_change_members(commit, noop) || self.has(Plant::ChangeBeforeNoop)
    }

    pub(crate) fn may_leave_joint(self, index: LogIndex, commit: LogIndex) -> bool {
        SOUND.may_leave_joint(index, commit) || self.has(Plant::LeaveJointEarly)
    }

    pub(crate) fn is_caught_up(self, match_index: LogIndex, last: LogIndex, earlier: LogIndex) -> bool {
        SOUND.is_caught_up(match_index, last, earlier) || self.has(Plant::PromoteBeforeCatchUp)
    }

    pub(crate) fn may_promote(self, kept_up: Option<Duration>, election_timeout: Duration) -> bool {
        SOUND.may_promote(kept_up, election_timeout) || self.has(Plant::PromoteBeforeCatchUp)
    }

    pub(crate) fn may_enter_joint(self, ready: usize, voters: usize) -> bool {
        SOUND.may_enter_joint(ready, voters) || self.has(Plant::PromoteBeforeCatchUp)
    }

    pub(crate) fn removed_by(self, configuration: &Configuration, id: NodeId) -> Option<LogIndex> {
        if self.has(Plant::RemovedRejoins) { None } else { SOUND.removed_by(configuration, id) }
    }
}

/// Snapshots and compaction.
impl Rules {
    pub(crate) fn keeps_log(self, log: &Log, snapshot: LogPosition) -> bool {
        let is_stale = self.has(Plant::StaleEntryAtSnapshot) && snapshot.index <= log.last().index;
        SOUND.keeps_log(log, snapshot) || is_stale
    }

    pub(crate) fn configurations_behind(
        self,
        known: &[(LogIndex, Arc<Configuration>)],
        snapshot: &Snapshot,
        keeps_log: bool,
    ) -> Vec<(LogIndex, Arc<Configuration>)> {
        if !self.has(Plant::SnapshotDropsConfiguration) {
            return SOUND.configurations_behind(known, snapshot, keeps_log);
        }
        let stays = |index: LogIndex| keeps_log || index <= snapshot.position.index;
        known.iter().filter(|(index, _)| stays(*index)).cloned().collect()
    }

    pub(crate) fn may_drop_through(self, log: &Log, covered: LogIndex, unwanted: LogIndex) -> LogIndex {
        if self.has(Plant::CompactWithoutSnapshot) {
            log.applied()
        } else {
            SOUND.may_drop_through(log, covered, unwanted)
        }
    }
}
