//! All that a member does by itself, decided in one place and without a clock, I/O or a lock.
//!
//! ```text
//! Measurements ──▶ ┌────────────┐ ──▶ Action ──▶ the server's one task, or the simulator
//! News ──────────▶ │ Supervisor │                   │ errands end as News
//!                  └────────────┘ ──▶ MemberState ──▶ readiness, findings, metrics
//! ```
//!
//! | module | decides |
//! | --- | --- |
//! | [`timers`] | when; it has every period |
//! | [`peers`] | what is known of each other member |
//! | [`health`](crate::health) | who is sick, and whether clients and the leadership should go elsewhere |
//! | [`conditions`], [`readiness`] | what is wrong here, as findings and reasons |
//! | [`sparing`] | whether the cluster can spare what an action gives up |
//! | [`budget`], [`shortage`] | who may use the disk's free space, and how a member without any gets a snapshot |
//! | [`exits`] | whether a failure ends the process |
//! | [`state_repair`], [`verification`] | how a member that votes gets a new state |
//! | [`treatment`], [`replacement`] | what a member does that cannot start |
//! | [`identity`] | whether the cluster has moved on without this directory |
//! | [`upgrade`] | when the feature level rises |
//! | [`workload`] | how members and pods follow their StatefulSet; the controller's task runs it, because it waits for the API server |
//!
//! Whatever can hang is an errand, so a stalled disk or a silent peer never holds up a step.
#![allow(missing_docs, reason = "fields whose names say it")]

mod budget;
mod conditions;
mod exits;
mod identity;
mod messages;
mod peers;
mod planted;
mod probe;
mod readiness;
mod records;
mod replacement;
mod shortage;
mod sparing;
mod state_repair;
#[cfg(test)]
mod tests;
mod timers;
mod treatment;
mod upgrade;
mod verification;
mod witnessed;
mod workload;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_raft::Settings;
use kuberaft_raft::internal::Advice;
use kuberaft_types::{Instant, LogPosition, NodeId, Term};

pub use self::budget::{DiskBudget, DiskClaims, Recovery, RoomReading};
use self::conditions::Conditions;
use self::exits::Exits;
pub use self::exits::{DiskFault, Halt};
use self::identity::Inquiry;
pub use self::identity::names_to_ask;
pub use self::messages::{
    Action, Ending, Errand, KnownDamage, Measurements, MemberState, News, PeerLink, Ration, ReplicaFacts,
    RoomMeasure, SnapshotGate, SnapshotIntake, StorageFacts, Survey,
};
use self::peers::Peers;
use self::probe::Probe;
pub use self::readiness::{
    CodedReason, Currency, LOADING, Obstacle, ReadinessFacts, ReasonCode, STALENESS_MAX, condition_of,
    obstacles, was_complete,
};
use self::records::Records;
pub use self::replacement::{RepairAction, RepairCase, RepairGuard, Soundness};
use self::shortage::Shortage;
pub(crate) use self::sparing::{Fitness, Sacrifice};
pub(crate) use self::state_repair::RepairNews;
use self::state_repair::StateRepair;
pub use self::timers::PROBE_INTERVAL;
use self::timers::{Timer, Timers};
pub use self::treatment::{Diagnosis, Loss, RepairPlan, Treatment, TreatmentStep};
use self::verification::Verification;
pub use self::witnessed::WitnessedTime;
pub use self::workload::{
    Course, ExitWait, GracePeriod, MemberProcess, PodFacts, PodFate, ReleaseStep, ReleaseView, RepairStep,
    Restarts, RolloutRepair, Staging, Steering, ZoneSpread, choose_successor, surplus_pods,
};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::workload::{MemberRoll, Rollout, next_scaling_step};
use crate::bulletin::{BoardInput, BulletinBoard, Notes};
use crate::health::{HealthMonitor, MonitorInput, RepairRecord, Stage, StageSample};
use crate::membership::Testimony;

/// What a supervisor starts from.
pub struct SupervisorStart<'a> {
    pub raft: &'a Settings,
    pub finalize_after: Option<Duration>,
    pub repairs: bool,
    /// This member's, as it was when its log had been read.
    pub testimony: Testimony,
    /// The entry before the first one of that log.
    pub before_log: LogPosition,
    /// The names of the nodes that it was started with. `None` for a pod, which finds its peers by itself.
    pub listed: Option<Vec<String>>,
    pub notes: Notes,
    pub record: RepairRecord,
    pub earlier: EarlierStarts,
}

/// What has become of the earlier starts of a replica in the same process.
#[derive(Clone, Debug, Default)]
pub struct EarlierStarts {
    /// The error for which this one has no state. It may pass.
    pub fault: Option<DiskFault>,
    /// How many in a row have soon ended in [`Ending::Reopen`].
    pub reopenings: u32,
}

/// What the parts of a supervisor share during one step.
struct Step<'a> {
    now: Instant,
    /// The time of day at the start, plus the time since. Limits that run on it ignore a clock that is set.
    steady_unix_ms: u64,
    replica: &'a ReplicaFacts,
    storage: &'a StorageFacts,
    planted: Planted,
    timers: &'a mut Timers,
    actions: Vec<Action>,
}

impl Step<'_> {
    /// Returns whether `timer` is due. If so, it stays off until it is set again.
    fn fires(&mut self, timer: Timer) -> bool {
        self.timers.fire(timer, self.now)
    }

    fn start(&mut self, errand: Errand) {
        self.actions.push(Action::Errand(errand));
    }

    fn set(&mut self, timer: Timer, after: Duration) {
        self.timers.set(timer, self.now.after(after));
    }
}

/// One member's supervisor.
pub struct Supervisor {
    timers: Timers,
    planted: Planted,
    origin: (Instant, u64),
    parts: SupervisorParts,
}

struct SupervisorParts {
    name: String,
    level: kuberaft_types::FeatureLevel,
    monitor: HealthMonitor,
    board: BulletinBoard,
    peers: Peers,
    probe: Probe,
    conditions: Conditions,
    repair: StateRepair,
    shortage: Shortage,
    exits: Exits,
    start_fault: Option<DiskFault>,
    verification: Verification,
    inquiry: Inquiry,
    records: Records,
    /// Since the last round.
    samples: [StageSample; Stage::COUNT],
    /// What the last round has told the others, as far as a change of it cannot wait for the next one.
    told: Option<UrgentNews>,
    advice: Advice,
    ration: Ration,
    state: MemberState,
    is_raising_level: bool,
    is_rolling_out: bool,
}

#[derive(PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct UrgentNews {
    leadership: (Term, Option<NodeId>),
    is_space_low: bool,
    is_stateless: bool,
    is_loading: bool,
    is_leaving: bool,
    /// It takes requests from the moment at which it is ready.
    has_served: bool,
    repair: RepairNews,
}

impl Supervisor {
    /// Returns a supervisor whose first step is due at once.
    #[must_use]
    pub fn new(now: Instant, unix_ms: u64, start: SupervisorStart<'_>) -> Self {
        let SupervisorStart {
            raft,
            finalize_after,
            repairs,
            testimony,
            before_log,
            listed,
            notes,
            record,
            earlier,
        } = start;
        let (id, level) = (testimony.node_id, raft.feature_level);
        let log_term =
            testimony.log.as_ref().map(|log| log.terms.last().map_or(log.term, |start| start.term));
        let parts = SupervisorParts {
            name: testimony.name.clone(),
            level,
            monitor: HealthMonitor::new(now, id, raft),
            board: BulletinBoard::new(id, level, finalize_after, notes.clone(), log_term.unwrap_or_default()),
            peers: Peers::default(),
            probe: Probe::default(),
            conditions: Conditions::default(),
            repair: StateRepair::new(now, raft),
            shortage: Shortage::new(repairs),
            exits: Exits::new(repairs, earlier.reopenings),
            start_fault: earlier.fault,
            verification: Verification::default(),
            inquiry: Inquiry::new(testimony, before_log, listed),
            // The log has begun with the same.
            ration: Ration { archived: notes.archived_entries(), ..Ration::default() },
            records: Records::new(notes, record),
            samples: Default::default(),
            told: None,
            advice: Advice::default(),
            state: MemberState::default(),
            is_raising_level: false,
            is_rolling_out: false,
        };
        Self { timers: Timers::new(now), planted: raft.rules.into(), origin: (now, unix_ms), parts }
    }

    /// Returns when to call [`Supervisor::step`] at the latest. News, a bulletin and a change of the replica's role or of a stream
    /// are reasons for an earlier call.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        self.timers.next()
    }

    /// Takes what has happened, and returns what to do, in order. `measured` must not be older than `news`.
    pub fn step(&mut self, now: Instant, measured: &Measurements<'_>, news: Vec<News>) -> Vec<Action> {
        let since_ms = u64::try_from(now.since(self.origin.0).as_millis()).unwrap_or(u64::MAX);
        let mut step = Step {
            now,
            steady_unix_ms: self.origin.1.saturating_add(since_ms),
            replica: &measured.replica,
            storage: &measured.storage,
            planted: self.planted,
            timers: &mut self.timers,
            actions: Vec::new(),
        };
        self.parts.step(&mut step, measured, news);
        self.parts.overrule(&mut step);
        step.actions
    }
}

impl SupervisorParts {
    fn step(&mut self, step: &mut Step<'_>, measured: &Measurements<'_>, news: Vec<News>) {
        self.peers.update(step, measured);
        self.inquiry.observe(step);
        for (sample, later) in self.samples.iter_mut().zip(step.storage.stages) {
            *sample = sample.and(later);
        }
        let mut has_changed = !news.is_empty();
        for news in news {
            self.take(step, news);
        }
        has_changed |= self.probe.step(step);
        self.records.count(step);
        let is_leaving = self.tend_storage(step) || self.inquiry.is_stopping;
        self.verification.step(step, &self.peers, is_leaving);

        let urgent = UrgentNews {
            leadership: (step.replica.term, step.replica.leader),
            is_space_low: step.replica.is_space_low,
            is_stateless: self.repair.is_stateless(),
            is_loading: step.replica.applied.next() < step.storage.first_entry && !self.repair.is_stateless(),
            is_leaving,
            has_served: self.probe.confirmed.is_some(),
            repair: self.verification.offer(
                &self.peers,
                self.conditions.survey.copy_bytes,
                &RepairNews { wants_state: self.repair.wants_state(), ..self.shortage.news.clone() },
            ),
        };
        if step.fires(Timer::Round) || self.told.as_ref() != Some(&urgent) {
            self.round(step, measured, &urgent);
            self.told = Some(urgent);
            has_changed = true;
        }
        self.advise(step);
        self.raise_level(step);
        self.inquiry.step(step, &self.peers);
        self.records.store(step, self.board.notes());
        if step.fires(Timer::Survey) {
            self.conditions.begin_survey(step, self.probe.confirmed.is_some());
        }
        let levels = self.peers.connected_levels();
        if has_changed || levels != self.state.levels || self.advice.leaving != self.state.leaving {
            self.state.leaving.clone_from(&self.advice.leaving);
            self.state.levels = levels;
            self.publish(step);
        }
    }

    fn take(&mut self, step: &mut Step<'_>, news: News) {
        match news {
            News::Probed(applied) => self.probe.end(step, applied),
            News::Surveyed(survey) => self.conditions.take_survey(step, survey, &self.name, &self.state),
            News::Verified(is_intact) => self.verification.end(step, is_intact),
            News::VerificationWanted { member, ticket } => self.verification.request(step, member, ticket),
            News::RoomMeasured(measure) => self.shortage.take_measure(step, measure),
            News::Reread(works) => self.exits.end_reread(step, works),
            News::Halted(halt) => {
                // Unlike one that is killed, an attempt that fails is over.
                self.records.record.open_attempt = None;
                self.exits.take_halt(step, halt, self.may_exit(step));
            }
            News::Answered { name, testimony } => {
                self.inquiry.take_answer(step, name, testimony.map(|given| *given));
            }
            News::Called(caller) => self.inquiry.take_call(step, &caller),
            News::PlaceChecked { has_problem } => self.inquiry.end_place_check(step, has_problem),
            News::Archived { archive, stored, unix_ms } => self.board.note_archived(archive, stored, unix_ms),
            News::LatchRead => self.inquiry.end_latch_read(),
            News::LevelRaised => self.is_raising_level = false,
            News::Stored(is_stored) => self.records.end_store(step, is_stored),
            News::Blocked { member, why } => self.peers.note_blocked(step, member, &why),
            News::RollingOut(is_so) => self.is_rolling_out = is_so,
            News::ZoneTransfer => self.monitor.note_zone_transfer(step.now),
            News::Stopping => {
                self.inquiry.is_stopping = true;
                let has_others = step.replica.configuration.other_voters(step.replica.id).next().is_some();
                if has_others
                    && step.replica.configuration.is_voter(step.replica.id)
                    && !self.may_stop_voting(step)
                {
                    step.actions.push(Action::Warn(
                        "stopping although the other voters are not known to form a quorum: writes may fail until this member or \
                         another one is back"
                            .into(),
                    ));
                }
            }
        }
    }

    fn may_stop_voting(&self, step: &Step<'_>) -> bool {
        let stays = |id| self.peers.stays(step.now, id);
        Sacrifice::Vote { configuration: &step.replica.configuration, stays: &stays }.is_allowed(step.planted)
    }

    /// With the process go its vote, its clients, and a state that may be the only one.
    fn may_exit(&self, step: &Step<'_>) -> bool {
        self.peers.with_state().into_iter().any(|id| self.peers.stays(step.now, id))
            && !step.replica.configuration.voters.is_empty()
            && self.may_stop_voting(step)
    }

    /// Decides about the state, the room and a failed disk. Returns whether this member would like to exit.
    fn tend_storage(&mut self, step: &mut Step<'_>) -> bool {
        self.repair.step(step, &self.peers, &mut self.records);
        let guard = state_repair::guard_of(step, &self.peers, &self.records.record);
        self.shortage.step(step, &self.peers, guard, &self.repair);
        let mut ration = self.repair.ration(step, &self.peers);
        // A member that has had no room for a snapshot leaves the archivers to the others.
        if step.storage.intake.refused == 0 {
            ration.archived = self.board.archived_entries();
        }
        if std::mem::replace(&mut self.ration, ration) != ration {
            step.actions.push(Action::Ration(ration));
        }
        let (may_exit, storage) = (self.may_exit(step), step.storage);
        let of_start = self.start_fault.as_ref().filter(|_| self.repair.is_unhelped(step));
        self.exits.reopen_after(step, storage.failed_state.as_ref().filter(|_| !may_exit).or(of_start));
        self.exits.leave_failed_disk(step, may_exit)
    }

    fn noticed(&self, step: &Step<'_>) -> Vec<crate::health::Condition> {
        // The first two are causes, of which the repair only sees that no snapshot comes.
        let cause = self.exits.blocked.as_ref().or(self.shortage.blocked.as_ref());
        let blocked = cause.cloned().or_else(|| self.repair.blocked(step, &self.peers));
        let mut noticed = self.conditions.noticed(
            step,
            self.repair.is_stateless(),
            blocked,
            &self.peers,
            &self.records.record,
        );
        noticed.extend(self.shortage.condition(step));
        noticed
    }

    /// Judges this member's health, and tells the others.
    fn round(&mut self, step: &mut Step<'_>, measured: &Measurements<'_>, urgent: &UrgentNews) {
        let (now, replica) = (step.now, step.replica);
        let stages = std::mem::take(&mut self.samples);
        let in_touch: Vec<NodeId> =
            replica.followers.iter().filter(|peer| peer.active).map(|peer| peer.id).collect();
        let beyond_log: Vec<NodeId> = replica
            .followers
            .iter()
            .filter(|peer| peer.active && peer.gets_snapshot)
            .map(|peer| peer.id)
            .collect();
        let mut low_disks = self.peers.with_low_disks();
        low_disks.extend(replica.is_space_low.then_some(replica.id));
        let (mut vitals, remedies) = self.monitor.round(&MonitorInput {
            now,
            configuration: &replica.configuration,
            leader: replica.leader,
            term: replica.term,
            in_touch: &in_touch,
            beyond_log: &beyond_log,
            low_disks: &low_disks,
            first_entry: step.storage.first_entry,
            stages,
            staleness: self.probe.confirmed.map(|began| now.since(began)),
            logged_bytes: step.storage.logged_bytes,
            is_stateless: urgent.is_stateless,
            is_leaving: urgent.is_leaving,
            heard: &self.peers.vitals(),
            traffic: &self.peers.traffic(),
        });
        vitals.is_loading = urgent.is_loading;
        self.conditions.note_flushes(now, stages[Stage::Log as usize]);
        self.state.members = self.peers.news(step);
        self.state.noticed = self.noticed(step);
        let health = Box::new((
            vitals,
            self.conditions.of_member(replica, &self.state.noticed, self.peers.unheard(now)),
        ));
        self.state.members.insert(replica.id, crate::health::MemberNews::Heard(health.clone()));

        // The election that replaces an ousted leader only looks like a timeout, unless that leader has really fallen silent.
        let former = measured.succession.and_then(|succession| succession.previous);
        let ousted = former.filter(|(id, unheard_for)| {
            remedies.ousted == Some(*id) && !self.monitor.is_silence(*unheard_for)
        });
        let ousted: BTreeSet<NodeId> = ousted.map(|(id, _)| id).into_iter().collect();
        let mut output = self.board.round(&BoardInput {
            now,
            unix_ms: measured.unix_ms,
            configuration: &replica.configuration,
            ailing: &(&remedies.ailing | &ousted),
            slow: &(&(&remedies.sick - &remedies.stalled) - &ousted),
            backup_unix_ms: self.conditions.survey.backup_unix_ms,
            succession: measured.succession,
            heard: &self.peers.bulletins(),
            level_of: &|id| self.peers.link(id)?.level,
        });
        output.bulletin.health = Some(health);
        output.bulletin.repair =
            Some(urgent.repair.clone()).filter(|repair| *repair != RepairNews::default());
        step.actions.push(Action::Post(Arc::new(output.bulletin)));
        // After the bulletin, so that the successor knows the reason.
        step.actions.extend(remedies.hand_over.map(Errand::Transfer).map(Action::Errand));
        step.set(Timer::Round, output.pause.min(remedies.next_round.since(now)));
        self.conditions.unix_ms = measured.unix_ms;
        (self.state.remedies, self.state.facts) = (remedies, output.facts);
        (self.state.is_stateless, self.state.is_leaving) = (urgent.is_stateless, urgent.is_leaving);
    }

    fn advise(&mut self, step: &mut Step<'_>) {
        let mut stateless = self.peers.stateless();
        stateless.extend(self.repair.is_stateless().then_some(step.replica.id));
        let mut leaving = self.peers.leaving();
        leaving.extend(self.state.is_leaving.then_some(step.replica.id));
        let of_leader = step.replica.leader.and_then(|id| self.peers.repair_news_of(id));
        let advice = Advice {
            sick: self.state.remedies.sick.clone(),
            stalled: self.state.remedies.stalled.clone(),
            leaving,
            ousted: self.state.remedies.ousted,
            low_peers: self.peers.with_low_disks(),
            awaiting_state: self.peers.awaiting_state(),
            stateless,
            loading: self.peers.loading(),
            holds_apply: self.repair.holds_apply(step),
            snapshot_fits: shortage::snapshot_fits(step, &self.peers, self.conditions.survey.copy_bytes),
            is_needed: of_leader.is_some_and(|news| news.needs_low_disks),
            drop_log_through: self.shortage.drop_log_through,
            covered_configuration: self.inquiry.covered_configuration.clone(),
        };
        if advice != self.advice {
            self.advice = advice.clone();
            // Before the bulletin: the core must be ready for the snapshot that it asks for.
            step.actions.insert(0, Action::Advise(advice));
        }
    }

    fn publish(&mut self, step: &mut Step<'_>) {
        self.state.confirmed = self.probe.confirmed;
        self.state.repairs.clone_from(&self.records.record);
        self.state.verified = self.verification.verified();
        self.state.can_be_spared = self.may_stop_voting(step);
        self.state.is_verifying = self.verification.is_busy();
        step.actions.push(Action::Publish(Arc::new(self.state.clone())));
    }
}
