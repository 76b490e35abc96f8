//! The consensus core, with its effects sorted by the part that carries them out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kuberaft_core::kv::Renewals;
use kuberaft_raft::internal::{Caution, Input, settled_index, term_standing};
use kuberaft_raft::{
    AdminRefusal, ApplyInput, Effect, Event, HaltReason, LogInput, Message, Observation, Raft, Refusal,
    Signal,
};
use kuberaft_types::{Instant, IoId, LogIndex, NodeId, ProposalId, ReadId, RequestId, StagedId};

use super::admission;
use super::disk_policy::disk_facts;
use super::renewals::{RenewalProtocol, Step};
use super::turn::upkeep::Circumstances;

/// The consensus core and the routing of its effects.
pub struct Core {
    raft: Raft,
    durable: IoId,
    applied: LogIndex,
    /// The last entry that a durable checkpoint is known to cover.
    pub(super) checkpointed: LogIndex,
    held: Option<DeferredApply>,
    /// The last entry that a checkpoint may cover.
    settled: Arc<AtomicU64>,
    /// Empty between steps. It is kept for its memory.
    effects: Vec<Effect>,
    pub(super) leases: RenewalProtocol,
}

/// What apply is to do once a snapshot is durably the state: no change of the state may reach the state store while
/// that still holds the old one.
#[derive(Default)]
struct DeferredApply {
    until: IoId,
    inputs: Vec<ApplyInput>,
}

/// What the core wants done, sorted by who does it. Drained by the caller after every turn.
#[derive(Debug, Default)]
pub struct CoreOutput {
    /// For the log, in order.
    pub log: Vec<LogInput>,
    /// For apply, in order.
    pub apply: Vec<ApplyInput>,
    /// To send at once.
    pub sends: VecDeque<(NodeId, Message)>,
    /// Reads that are linearizable now, and those that failed.
    pub reads: VecDeque<(ReadId, Result<(), Refusal>)>,
    /// Writes that ended other than by being applied here.
    pub failed_writes: VecDeque<(ProposalId, Refusal)>,
    /// Administrators' requests that ended.
    pub replies: VecDeque<(RequestId, Result<LogIndex, AdminRefusal>)>,
    /// Received snapshots that are of no use.
    pub dropped_snapshots: VecDeque<StagedId>,
    /// The entry that removed this node from its cluster.
    pub removed: Option<LogIndex>,
    /// To count and log.
    pub observations: Vec<Observation>,
    /// Stop the process.
    pub halt: Option<HaltReason>,
}

impl Core {
    /// Wraps a core whose entries up to `applied` have been applied.
    #[must_use]
    pub fn new(raft: Raft, applied: LogIndex) -> Self {
        Self {
            raft,
            durable: IoId(0),
            applied,
            checkpointed: LogIndex(0),
            held: None,
            settled: Arc::new(applied.0.into()),
            effects: Vec::new(),
            leases: RenewalProtocol::default(),
        }
    }

    /// Lets apply run ahead of the flush, and returns the index that checkpoints must then wait for.
    pub(super) fn apply_ahead(&mut self) -> Arc<AtomicU64> {
        prepare(&mut self.raft, Input::ApplyAheadOfFlush);
        Arc::clone(&self.settled)
    }

    /// The consensus state, to look at.
    #[must_use]
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The last applied index that the core was told of.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Takes one event.
    pub fn handle(&mut self, now: Instant, event: Event, out: &mut CoreOutput) {
        let event = match event {
            Event::Message { from, message: Message::Signal(Signal::LeaseQuestion(question)) } => {
                return self.step_leases(now, out, |leases, step| leases.on_question(from, *question, step));
            }
            Event::Message { from, message: Message::Signal(Signal::LeaseAnswer(answer)) } => {
                return self.step_leases(now, out, |leases, step| leases.on_answer(from, *answer, step));
            }
            event => event,
        };
        match &event {
            Event::Appended { io } => {
                self.durable = self.durable.max(*io);
                self.release(out);
            }
            Event::Applied { index, .. } => self.applied = self.applied.max(*index),
            Event::SnapshotTaken { position } => self.checkpointed = self.checkpointed.max(position.index),
            _ => {}
        }
        let event = admission::without_unappliable(event, self.raft.feature_level(), out);
        self.step(now, event.into(), out);
    }

    #[inline]
    fn step(&mut self, now: Instant, input: Input, out: &mut CoreOutput) {
        self.raft.step(now, input, &mut self.effects);
        self.settled.store(settled_index(&self.raft).0, Ordering::Release);
        self.route_effects(out);
    }

    /// Lets the renewals act, and gives Raft what they have confirmed while it is still in the same term.
    pub(super) fn step_leases(
        &mut self,
        now: Instant,
        out: &mut CoreOutput,
        act: impl FnOnce(&mut RenewalProtocol, &mut Step<'_>),
    ) {
        let (standing, settings) = (term_standing(&self.raft, now), self.raft.settings());
        act(&mut self.leases, &mut Step { now, standing, settings, out });
        while let Some(confirmed) = self.leases.confirmed.pop() {
            self.step(now, confirmed, out);
        }
    }

    /// The renewals of leases that this member remembers.
    #[must_use]
    pub fn renewals(&self) -> &Renewals {
        &self.leases.table
    }

    /// Takes an input that is no event.
    #[inline]
    pub(super) fn inform(&mut self, now: Instant, input: Input, out: &mut CoreOutput) {
        debug_assert!(!matches!(input, Input::Event(_)), "events go through `handle`");
        self.raft.step(now, input, &mut self.effects);
        self.route_effects(out);
    }

    pub(super) fn set_circumstances(&mut self, now: Instant, known: Circumstances, out: &mut CoreOutput) {
        self.inform(now, Input::Watched(known.watched), out);
        self.inform(now, Input::Advice(Box::new(known.advice)), out);
        self.inform(now, Input::Disk(disk_facts(known.room, known.log, known.damaged_through)), out);
    }

    #[inline]
    fn route_effects(&mut self, out: &mut CoreOutput) {
        if self.effects.is_empty() {
            return;
        }
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            self.route(effect, out);
        }
        self.effects = effects;
    }

    /// Passes on what waited for a snapshot to be durable.
    fn release(&mut self, out: &mut CoreOutput) {
        if let Some(held) = self.held.take_if(|held| held.until <= self.durable) {
            out.apply.extend(held.inputs);
        }
    }

    fn route(&mut self, effect: Effect, out: &mut CoreOutput) {
        match effect {
            Effect::Log(LogInput::Acknowledge { to, promise, after })
                if self.raft.settings().rules.may_acknowledge(after, self.durable) =>
            {
                out.sends.push_back((to, promise.into()));
            }
            Effect::Log(input) => {
                if let LogInput::Install { io, .. } = &input {
                    // What was held for an earlier one stays before it.
                    self.held.get_or_insert_default().until = *io;
                }
                out.log.push(input);
            }
            Effect::Apply(ApplyInput::Reads { ids, index }) if index <= self.applied => {
                out.reads.extend(ids.into_iter().map(|id| (id, Ok(()))));
            }
            Effect::Apply(input) => match &mut self.held {
                Some(held) => held.inputs.push(input),
                None => out.apply.push(input),
            },
            Effect::Send { to, signal } => out.sends.push_back((to, signal.into())),
            Effect::ReadFailed { ids, refusal } => {
                out.reads.extend(ids.into_iter().map(|id| (id, Err(refusal))));
            }
            Effect::ProposalFailed { id, refusal } => out.failed_writes.push_back((id, refusal)),
            Effect::Reply { request, result } => out.replies.push_back((request, result)),
            Effect::DropSnapshot { staged } => out.dropped_snapshots.push_back(staged),
            Effect::Removed { index } => out.removed = Some(index),
            Effect::Observe(observation) => out.observations.push(observation),
            Effect::Halt(reason) => out.halt = Some(reason),
        }
    }

    /// Returns the last entry that a durable checkpoint is known to cover.
    #[must_use]
    pub fn checkpointed(&self) -> LogIndex {
        self.checkpointed
    }

    /// Makes the core vote with this caution. Call it before the first turn.
    pub fn heed(&mut self, caution: Caution) {
        prepare(&mut self.raft, Input::Caution(caution));
    }
}

/// Gives a core one of the inputs that come before its first event. They depend on no time, and have no effects.
pub(super) fn prepare(raft: &mut Raft, input: Input) {
    let mut effects = Vec::new();
    raft.step(Instant::default(), input, &mut effects);
    assert!(effects.is_empty(), "expected no effects before the first event, found {effects:?}");
}
