//! Runs a cluster under faults, and records what an archiver could see of it.
//!
//! A run is deterministic. So all volumes go back to an earlier moment by running the seed again up to there, cutting the power,
//! and going on with other random numbers.

use kuberaft_core::kv::{COMPRESSION_LEVEL, RELEASE_LEVEL};
use kuberaft_core::wall_time::{TIME_LEVEL, time_of};
use kuberaft_raft::{ApplyInput, Committed, Entry, Payload};
use kuberaft_replica::parts::snapshot::{Cut, PendingLoads};
use kuberaft_replica::parts::{Apply, BatchOutput, SharedStore};
use kuberaft_replica::storage::Checkpoint;
use kuberaft_types::internal::Random;
use kuberaft_types::{ClusterId, Instant, LogIndex, StateDigest};

use super::faults::{ArchiveFault, ArchiveSetup};
use super::world::{true_time, wall_at};
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::faults::Faults;
use crate::invariants::Broken;
use crate::run::RunPlan;
use crate::setup::Setup;
use crate::stream::Stream;

pub(super) const FRAME_MICROS: u64 = 50_000;

/// What a member was like at one moment.
#[derive(Clone, Copy)]
pub(super) struct MemberFrame {
    /// A read barrier would pass.
    pub(super) serves: bool,
    pub(super) incarnation: u64,
    pub(super) applied: LogIndex,
    /// The first entry in its log.
    pub(super) first: LogIndex,
    pub(super) clock_days: i64,
}

/// An entry, and the state after it.
pub(super) struct RecordedState {
    pub(super) entry: Entry,
    pub(super) cut: Cut,
    pub(super) digest: StateDigest,
    /// When the last command so far was appended, or else committed. The state cannot have existed earlier.
    pub(super) made: Instant,
    /// When a member first applied it. From then on, a client may know of it.
    pub(super) committed: Instant,
}

/// A cluster from its beginning, or from a rollback, until the next rollback or restore.
pub(super) struct History {
    pub(super) cluster_id: ClusterId,
    pub(super) begins: Instant,
    pub(super) ends: Instant,
    /// From index 1, including what it shares with earlier histories.
    pub(super) states: Vec<RecordedState>,
    /// From `begins` on. In the last history, the last frame lasts for ever.
    pub(super) frames: Vec<Vec<MemberFrame>>,
    pub(super) broken: Option<Broken>,
    pub(super) events: u64,
    pub(super) elections: usize,
}

impl History {
    pub(super) fn state(&self, index: LogIndex) -> Option<&RecordedState> {
        self.states.get(usize::try_from(index.0.checked_sub(1)?).ok()?)
    }

    pub(super) fn committed_by(&self, at: Instant) -> LogIndex {
        LogIndex(self.states.partition_point(|state| state.committed <= at) as u64)
    }

    pub(super) fn frames_until(&self, at: Instant) -> &[Vec<MemberFrame>] {
        let count = usize::try_from((at.0 - self.begins.0) / FRAME_MICROS + 1).unwrap_or(usize::MAX);
        &self.frames[..count.min(self.frames.len())]
    }
}

/// A moment at which the volumes were started: the frame of the cluster's own run, and that of the world.
#[derive(Clone, Copy)]
struct Start {
    own: u64,
    world: u64,
}

/// Records the histories of a plan.
pub(super) fn record_all(plan: &RunPlan, setup: &ArchiveSetup) -> Vec<History> {
    let mut random = Stream::ArchiveSetup.of(plan.seed);
    let total = Instant(0).after(plan.time).0 / FRAME_MICROS + 1;
    let turns: Vec<_> = [ArchiveFault::Rollback, ArchiveFault::Rollback, ArchiveFault::Restore]
        .into_iter()
        .filter(|kind| setup.has(*kind))
        .collect();
    let mut histories = Vec::new();
    let mut cluster_id = ClusterId(1);
    let mut starts = vec![Start { own: 0, world: 0 }];
    loop {
        let start = starts[starts.len() - 1];
        let end = if turns.is_empty() {
            total
        } else {
            total.min(start.world + random.between(total / 10 + 1, total))
        };
        let own_end = start.own + end - start.world;
        let mut history = Recorder::new(plan, setup, cluster_id).record(&starts, own_end);
        if end == total {
            let applied = LogIndex(history.states.len() as u64);
            let last = history.frames[history.frames.len() - 1].iter();
            history.frames.push(
                last.map(|member| MemberFrame { serves: true, applied, clock_days: 0, ..*member }).collect(),
            );
            histories.push(History { ends: Instant(u64::MAX), ..history });
            return histories;
        }
        histories.push(history);
        let own = if random.pick(&turns) == ArchiveFault::Restore {
            cluster_id.0 += 1;
            0
        } else {
            // Often only a moment is lost, which the archive may not even have.
            let lost = random.pick(&[10, 40, own_end]);
            own_end - random.below(lost.min(own_end))
        };
        starts.retain(|start| start.own < own);
        starts.push(Start { own, world: end });
    }
}

struct Recorder<'a> {
    setup: &'a ArchiveSetup,
    cluster: Cluster,
    faults: Faults,
    random: Random,
    clock_days: Vec<i64>,
    apply: Apply,
    history: History,
}

impl<'a> Recorder<'a> {
    fn new(plan: &RunPlan, setup: &'a ArchiveSetup, cluster_id: ClusterId) -> Self {
        let seed = plan.seed.wrapping_add((cluster_id.0 - 1) << 40);
        let mut make = Setup::from_seed(seed, plan.nodes);
        // The other runs cover these, and they would take most of the time here.
        make.founds = false;
        make.watchers = 0;
        make.clients = plan.clients.unwrap_or(2);
        make.workload.think = make.workload.think.max(80_000);
        make.workload.leases = make.workload.leases.min(100);
        make.workload.value_bytes = make.workload.value_bytes.min(1_024);
        make.level = Some(match (setup.logs_times, Stream::ArchiveLevel.of(seed).chance(500)) {
            (true, true) => COMPRESSION_LEVEL,
            (true, false) => TIME_LEVEL,
            (false, _) => RELEASE_LEVEL,
        });
        let mut cluster = Cluster::new(make);
        cluster.applied_log = Some(Vec::new());
        Self {
            setup,
            clock_days: vec![0; cluster.machines.len()],
            cluster,
            faults: Faults::new(seed, plan.without.clone()),
            random: Stream::ArchiveHistory.of(seed),
            apply: Apply::new(SharedStore::default(), PendingLoads::default(), &Checkpoint::default()),
            history: History {
                cluster_id,
                begins: Instant(0),
                ends: Instant(0),
                states: Vec::new(),
                frames: Vec::new(),
                broken: None,
                events: 0,
                elections: 0,
            },
        }
    }

    fn record(mut self, starts: &[Start], own_end: u64) -> History {
        let mut shift = 0;
        for frame in 0..own_end {
            if let Some(start) = starts.iter().find(|start| start.own == frame) {
                shift = (start.world - start.own) * FRAME_MICROS;
                self.restart(*start);
            }
            self.vary(shift);
            let members = (0..self.clock_days.len()).map(|node| self.member(node)).collect();
            self.history.frames.push(members);
            self.run_to(Instant((frame + 1) * FRAME_MICROS));
            self.collect(shift);
        }
        History {
            ends: Instant(own_end * FRAME_MICROS + shift),
            broken: self.cluster.violation().map(|violation| violation.broken.clone()),
            events: self.cluster.events(),
            elections: self.cluster.invariants.elections(),
            ..self.history
        }
    }

    fn restart(&mut self, start: Start) {
        self.history.begins = Instant(start.world * FRAME_MICROS);
        self.history.frames.clear();
        self.cluster.random = Stream::RestoredClusters.nth(self.cluster.setup.seed, start.world);
        for node in (0..self.clock_days.len()).filter(|_| start.own > 0) {
            self.cluster.crash(node, Crash::PowerLost, "is put back");
            self.cluster.restart(node);
        }
    }

    /// Sets the members' clocks, and lets the clients rest now and then.
    fn vary(&mut self, shift: u64) {
        if self.random.chance(15) {
            self.cluster.run_clients(self.random.chance(600));
        }
        if self.random.chance(15) && self.setup.has(ArchiveFault::MemberClock) {
            self.clock_days.fill(0);
            let node = self.random.index(self.clock_days.len());
            self.clock_days[node] = self.random.pick(&[0, -3, 2, -4_000, 4_000]);
        }
        for (machine, days) in self.cluster.machines.iter_mut().zip(&self.clock_days) {
            machine.wall_origin = wall_at(Instant(shift), *days);
        }
    }

    fn run_to(&mut self, end: Instant) {
        while self.setup.has(ArchiveFault::Cluster)
            && self.faults.next_at() <= end
            && self.cluster.violation().is_none()
        {
            self.cluster.run_to(self.faults.next_at());
            self.faults.strike(&mut self.cluster);
        }
        self.cluster.run_to(end);
    }

    fn member(&mut self, node: usize) -> MemberFrame {
        // A barrier waits for an entry of the leader's term. Until then, older entries may yet be committed, long after they were made.
        let applied_term = self.history.states.last().map(|state| state.entry.term);
        let leader = self.cluster.leader().filter(|leader| {
            self.cluster
                .status(*leader)
                .is_some_and(|status| status.has_quorum && Some(status.term) == applied_term)
        });
        let leader = leader.map(|leader| self.cluster.machines[leader].id);
        let serves =
            leader.is_some() && self.cluster.status(node).is_some_and(|status| status.leader == leader);
        let applied =
            self.cluster.applied(node).unwrap_or_default().min(LogIndex(self.history.states.len() as u64));
        let machine = &mut self.cluster.machines[node];
        let log = machine.process.as_mut().filter(|_| self.setup.has(ArchiveFault::ShortLog));
        let first = log.map_or(LogIndex(1), |process| process.log.wal().first_index());
        MemberFrame {
            serves,
            incarnation: machine.incarnation,
            applied,
            first,
            clock_days: self.clock_days[node],
        }
    }

    fn collect(&mut self, shift: u64) {
        for (at, entry) in self.cluster.applied_log.replace(Vec::new()).unwrap_or_default() {
            if entry.index != self.apply.applied().next() {
                continue;
            }
            let inputs = vec![ApplyInput::Entries(vec![Committed { entry: entry.clone(), proposal: None }])];
            self.apply.apply_batch(inputs, &mut BatchOutput::default()).expect("a member has applied it");
            let committed = Instant(at.0 + shift);
            let made = match &entry.payload {
                Payload::Command(data) if self.setup.logs_times => time_of(data).map(true_time),
                Payload::Command(_) => Some(committed),
                Payload::Noop | Payload::Configuration(_) => None,
            };
            let made = made.or(self.history.states.last().map(|last| last.made)).unwrap_or_default();
            let digest = self.apply.store().digest();
            self.history.states.push(RecordedState { entry, cut: self.apply.cut(), digest, made, committed });
        }
    }
}
