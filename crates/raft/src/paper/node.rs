//! What a node knows and holds in every role, and what it can do whatever its role is: write to its log, hand out what is
//! committed, judge who votes.

use std::collections::BTreeSet;

use kuberaft_types::internal::Random;

use super::log::{Log, RecoveredState};
use super::proposals::{Proposals, Resolved};
use crate::extensions::hold::Quickness;
use crate::extensions::reads::Reads;
use crate::extensions::removal::RemovalNotices;
use crate::extensions::timing::Timing;
use crate::extensions::transfer::Handover;
use crate::product::Product;
use crate::product::commands::CommandFormat;
use crate::types::{Instant, LogIndex, NodeId, Term};
use crate::{
    AppendEntries, ApplyInput, Committed, Effect, Entry, HardState, LogInput, Promise, Refusal,
    RefusalReason, RoleName, Settings, SettingsError,
};

/// Entries handed to apply in one effect, and how many may be handed out but not applied.
pub(crate) const APPLY_ENTRIES_MAX: usize = 4096;
pub(crate) const UNAPPLIED_ENTRIES_MAX: u64 = 16_384;

/// The part of a node's state that outlives its roles.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) settings: Settings,
    pub(crate) hard_state: HardState,
    /// `hard_state` as the latest append carried it.
    pub(crate) written: HardState,
    pub(crate) log: Log,
    pub(crate) proposals: Proposals,
    pub(crate) reads: Reads,
    pub(crate) random: Random,
    pub(crate) next_read_id: u64,
    /// A transfer of leadership that this node began and whose end it waits for.
    pub(crate) handover: Option<Handover>,
    pub(crate) told: RemovalNotices,
    /// The latest leader known, and its term.
    pub(crate) last_leader: Option<(NodeId, Term)>,
    /// Role and term last reported.
    pub(crate) reported: (RoleName, Term),
    /// The last entry that the state covers durably: the log up to it is not needed for a restart.
    pub(crate) covered: LogIndex,
    pub(crate) timing: Timing,
    pub(crate) quick_flushes: Quickness,
    /// Until when this node votes for nobody: it promised so to a leader, or may have before it started.
    pub(crate) no_vote_until: Instant,
    /// The term as it was when this node started.
    pub(crate) started_in: Term,
    /// What only kuberaft needs. Nothing in `paper` looks inside.
    pub(crate) product: Product,
}

impl Node {
    pub(crate) fn new(
        now: Instant,
        id: NodeId,
        settings: Settings,
        seed: u64,
        hard_state: HardState,
        recovered: RecoveredState,
        commands: &'static CommandFormat,
    ) -> Result<Self, SettingsError> {
        settings.check()?;
        let product = Product::new(&recovered);
        let log = Log::new(recovered, settings.cache_bytes, settings.rules, commands);
        let told = RemovalNotices::new(log.configuration());
        let (covered, no_vote_until) = (log.before().index, settings.first_vote_at(now));
        let (mut random, timing) = (Random::from_seed(seed), Timing::new(&settings));
        let next_read_id = random.next_u64();
        Ok(Self {
            id,
            settings,
            hard_state,
            written: hard_state,
            log,
            proposals: Proposals::new(commands),
            reads: Reads::default(),
            random,
            next_read_id,
            handover: None,
            told,
            last_leader: None,
            reported: (RoleName::Follower, hard_state.term),
            covered,
            timing,
            quick_flushes: Quickness::default(),
            no_vote_until,
            started_in: hard_state.term,
            product,
        })
    }

    pub(crate) fn draw_election_deadline(&mut self, now: Instant) -> Instant {
        now.after(self.random.up_to_twice(self.election_timeout()))
    }

    /// Whether this node may be a candidate: it is a voter, before or after a change that is under way.
    pub(crate) fn is_voter(&self) -> bool {
        self.settings.rules.may_lead(self.id, self.log.open_configurations())
    }

    /// The voters that this node asks for votes, of both sets while joint.
    pub(crate) fn other_voters(&self) -> BTreeSet<NodeId> {
        let Some(configuration) = self.log.configuration() else { return BTreeSet::new() };
        let voters = configuration.voters.keys().chain(configuration.outgoing.keys());
        voters.copied().filter(|id| *id != self.id).collect()
    }

    /// Whether more `bytes` would wait, be uncommitted or be unapplied than may.
    pub(crate) fn is_too_much(&self, bytes: usize) -> bool {
        !self.settings.rules.may_take_write(bytes, self.settings.uncommitted_bytes_max)
    }

    /// Bytes of writes that wait here, or are not yet committed or applied. A leader has `uncommitted` ones.
    pub(crate) fn unfinished_bytes(&self, uncommitted: usize) -> usize {
        let backlog = self.log.backlog_bytes(self.settings.uncommitted_bytes_max);
        self.proposals.kept_bytes() + uncommitted + backlog
    }

    /// Writes what changed to the log: entries already pushed, term and vote.
    pub(crate) fn append(
        &mut self,
        truncate_from: Option<LogIndex>,
        entries: Vec<Entry>,
        out: &mut Vec<Effect>,
    ) {
        self.written = self.hard_state;
        out.push(Effect::Log(LogInput::Append(AppendEntries {
            io: self.log.begin_io(),
            truncate_from,
            hard_state: self.hard_state,
            commit_index: self.log.commit(),
            entries,
        })));
    }

    /// Whether the log does not hold the current term and vote yet.
    pub(crate) fn must_write_hard_state(&self) -> bool {
        self.settings.rules.must_write(self.hard_state, self.written)
    }

    pub(crate) fn write_hard_state(&mut self, out: &mut Vec<Effect>) {
        if self.must_write_hard_state() {
            self.append(None, Vec::new(), out);
        }
    }

    /// Sends a promise after all that has been appended so far, the current term and vote included.
    pub(crate) fn acknowledge(&mut self, to: NodeId, promise: Promise, out: &mut Vec<Effect>) {
        self.write_hard_state(out);
        out.push(Effect::Log(LogInput::Acknowledge { to, promise, after: self.log.last_io() }));
    }

    /// Gives apply what is committed, and the reads that have waited for it. If this node `leads`, nothing leaves the memory early:
    /// its backlog is what holds up writes that nobody applies.
    pub(crate) fn hand_out(&mut self, now: Instant, leads: bool, out: &mut Vec<Effect>) {
        let spills = self.spills();
        // What is handed out stays in memory, so an apply that may not move gets one batch at a time.
        let unapplied_max = if spills { 1 } else { UNAPPLIED_ENTRIES_MAX };
        while self.log.handed().0 - self.log.applied().0 < unapplied_max {
            let entries = self.log.hand_out(APPLY_ENTRIES_MAX);
            if entries.is_empty() {
                break;
            }
            self.pass_to_apply(entries, out);
        }
        if spills && !leads {
            self.log.spill();
        }
        if self.log.needs_commit_record() {
            self.append(None, Vec::new(), out);
            self.log.note_commit_record();
        }
        self.load_for_apply(now, out);
        if !self.log.is_applying() {
            // The applied state is no part of what has been handed out.
            return;
        }
        while let Some((index, ids)) = self.reads.take_ready(self.log.handed()) {
            out.push(Effect::Apply(ApplyInput::Reads { ids, index }));
        }
    }

    pub(crate) fn pass_to_apply(&mut self, entries: Vec<Entry>, out: &mut Vec<Effect>) {
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            let Resolved { applied, superseded, misplaced } = self.proposals.resolve(&entry);
            let lost = RefusalReason::LeadershipLost;
            let superseded = superseded.into_iter().map(|id| (id, Refusal::not_applied(lost)));
            let misplaced = misplaced.into_iter().map(|id| (id, Refusal::unknown(lost)));
            for (id, refusal) in superseded.chain(misplaced) {
                out.push(Effect::ProposalFailed { id, refusal });
            }
            committed.push(Committed { entry, proposal: applied });
        }
        out.push(Effect::Apply(ApplyInput::Entries(committed)));
    }
}
