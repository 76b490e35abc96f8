//! The preset in which members stay slow or stalled, and nobody helps. The cluster must get around them by itself, and must not
//! make things worse where no member would do better.

#[cfg(test)]
mod tests;

use std::time::Duration;

use kuberaft_core::kv::Action;
use kuberaft_plant::{Plant, Planted};
use kuberaft_types::{Instant, LeaseId};

use super::mixed::MixedPhase;
use super::{RunOutcome, RunPlan, Runner, run_phases};
use crate::clients::ClientCall;
use crate::cluster::Cluster;
use crate::disk::DiskTraits;
use crate::health::{Affliction, Illness};
use crate::invariants::{Broken, CheckResult};
use crate::mix::Mix;
use crate::setup::Setup;
use crate::stream::Stream;

const SERVICE_GAP_MAX: Duration = Duration::from_secs(5);
/// For a stalled member to give up the leadership, and to become unready if it fails clients.
const STALL_DEADLINE: Duration = Duration::from_secs(5);
/// For a slow leader to be replaced.
const SLOW_DEADLINE: Duration = Duration::from_secs(15);
/// For all to count as well again after the illness.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(20);
/// New monitors need this long to know that the others serve steadily.
const WARM_UP: Duration = Duration::from_secs(6);
/// Between two checks. No monitor changes its judgement more often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// No client knows this lease, so nobody renews it.
const LEASE: LeaseId = LeaseId(1_000);

/// As [`run`](super::run), but every seed has the phase. The network is the usual one, and there are at least three nodes.
#[must_use]
pub fn run_sick(plan: &RunPlan, keep: bool) -> RunOutcome {
    let plan = &RunPlan { mix: Some(Mix::Usual), nodes: plan.nodes.max(3), ..plan.clone() };
    run_phases(plan, plan.setup(), Some(SickPhase::draw(plan)), keep)
}

/// Returns whether a bug shows only in this phase.
pub(super) fn is_in_hand_over(planted: Planted) -> bool {
    planted.is(Plant::HandOverToSick) || planted.is(Plant::TransfersWithoutPause)
}

/// Who is ill.
#[derive(Clone, Copy, Debug)]
enum Outbreak {
    Leader(Illness),
    Follower(Illness),
    /// The follower has been ill for long enough that the leader must know.
    Both {
        follower: Illness,
        leader: Illness,
    },
    All(Illness),
    WhoeverLeads(Illness),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SickPhase {
    outbreak: Outbreak,
    length: Duration,
    /// Between two canary writes. The nodes take turns.
    write_interval: Duration,
}

impl SickPhase {
    fn draw(plan: &RunPlan) -> Self {
        let random = &mut Stream::Sickness.of(plan.seed);
        let illness = Illness::draw(random);
        let outbreak = match random.below(20) {
            0..6 => Outbreak::Leader(illness),
            6..9 => Outbreak::Follower(illness),
            // Two stalls would leave a small cluster without a quorum.
            9..15 if plan.nodes < 5 => {
                Outbreak::Both { follower: Illness::draw_slowness(random), leader: illness }
            }
            9..15 => Outbreak::Both { follower: Illness::draw(random), leader: illness },
            15..17 => Outbreak::All(Illness::draw_slowness(random)),
            _ => Outbreak::WhoeverLeads(
                random.pick(&[Illness::SlowDisk { flush_ms: 200 }, Illness::SlowCpu { period_ms: 150 }]),
            ),
        };
        let seconds = if matches!(outbreak, Outbreak::WhoeverLeads(_)) { 50 } else { 25 };
        Self { outbreak, length: Duration::from_secs(seconds), write_interval: CHECK_INTERVAL }
    }

    /// Gives a cluster fixed members, and production's timeouts, windows and queues, for which the deadlines hold.
    pub(super) fn shape(nodes: usize, setup: &Setup) -> Setup {
        let kuberaft_raft::Settings { lease_reads, cache_bytes, trailing_entries, rules, .. } = setup.raft;
        let usual = Setup::calm(setup.seed, nodes);
        Setup {
            nodes,
            voters: nodes,
            churn: None,
            founds: false,
            quota_bytes: None,
            raft: kuberaft_raft::Settings { lease_reads, cache_bytes, trailing_entries, rules, ..usual.raft },
            message_queue: usual.message_queue,
            request_queue: usual.request_queue,
            credits: usual.credits,
            checkpoint_interval: setup.checkpoint_interval.min(usual.checkpoint_interval),
            ..*setup
        }
    }
}

pub(super) fn demand(holds: bool, rule: &'static str, what: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(Broken { rule, what: what() }) }
}

impl Cluster {
    /// Returns whether all nodes follow one leader, have applied the same, and have nothing to do.
    pub(super) fn is_quiet(&self) -> bool {
        let is_idle = |node: usize| {
            self.machines[node].process.as_ref().is_some_and(|process| process.runs && !process.is_working())
        };
        (0..self.setup.nodes).all(|node| is_idle(node) && self.applied(node) == self.applied(0))
            && self.is_led()
    }
}

impl Runner {
    pub(super) fn must_bear_sickness(&mut self, phase: SickPhase) {
        let usual = self.cluster.clients.workload;
        // The canary measures the service. Clients only have their responses checked, so a few requests are enough.
        self.cluster.clients.workload.think = 1_000_000;
        // That would end processes.
        self.cluster.setup.failures.fails_reads = false;
        if let Err(Broken { rule, what }) = self.run_phase(phase) {
            let what = format!("{:?}: {what}: {}", phase.outbreak, self.cluster.summary());
            self.cluster.report(rule, what);
        }
        self.cluster.supervise(false);
        self.cluster.clients.workload = usual;
    }

    /// Waits until nothing is left of the faults, and returns the leader.
    fn settle(&mut self) -> Result<usize, Broken> {
        let limit = self.cluster.now().after(self.patience());
        let cluster = &mut self.cluster;
        // The faults may have earned a pause between transfers, which would excuse a slow leader.
        cluster.supervise(false);

        let has_settled = cluster.run_until(limit, Cluster::is_quiet);
        cluster.supervise(true);
        cluster.run_to(cluster.now().after(WARM_UP));
        let unsettled = || Broken { rule: "liveness", what: "nodes do not settle".to_owned() };
        cluster.leader().filter(|_| has_settled).ok_or_else(unsettled)
    }

    fn run_phase(&mut self, phase: SickPhase) -> CheckResult {
        let leader = self.settle()?;
        let cluster = &mut self.cluster;
        let nodes = cluster.setup().nodes;
        let follower = (leader + 1 + self.random.index(nodes - 1)) % nodes;
        let mut until = cluster.now().after(phase.length);
        let (patients, illness) = match phase.outbreak {
            Outbreak::Leader(illness) => (leader..leader + 1, illness),
            Outbreak::Follower(illness) => (follower..follower + 1, illness),
            Outbreak::All(illness) | Outbreak::WhoeverLeads(illness) => (0..nodes, illness),
            Outbreak::Both { follower: illness, leader: later } => {
                until = until.after(SLOW_DEADLINE);
                cluster.afflict(follower, Affliction { illness, only_as_leader: false, until });
                SickPhase { outbreak: Outbreak::Follower(illness), length: SLOW_DEADLINE, ..phase }
                    .watch(&mut MixedPhase::new(cluster, &mut self.random))?;
                (leader..leader + 1, later)
            }
        };
        cluster.ask(leader, ClientCall::Write(Action::Grant { lease: LEASE, ttl_seconds: 5 }.into()));
        let limit = cluster.now().after(SERVICE_GAP_MAX);
        let is_granted = cluster.run_until(limit, |cluster| cluster.invariants.lease_exists(LEASE));
        demand(is_granted, "liveness", || "no lease is granted".to_owned())?;
        let only_as_leader = matches!(phase.outbreak, Outbreak::WhoeverLeads(_));
        for node in patients {
            cluster.afflict(node, Affliction { illness, only_as_leader, until });
        }
        SickPhase { length: until.since(cluster.now()), ..phase }
            .watch(&mut MixedPhase::new(cluster, &mut self.random))?;
        demand(!cluster.invariants.lease_exists(LEASE), "a lease ends", || {
            "a lease has not ended".to_owned()
        })?;

        must_count_as_well(cluster, until.after(RECOVERY_DEADLINE))
    }
}

/// Ends all delays, and demands that no member counts as sick by `deadline`.
fn must_count_as_well(cluster: &mut Cluster, deadline: Instant) -> CheckResult {
    let nodes = cluster.setup().nodes;
    let usual = cluster.setup().disk;
    let set_disks = |cluster: &mut Cluster, traits: DiskTraits| {
        (0..nodes).for_each(|node| cluster.with_disk(node, |disk| disk.traits = traits));
    };
    cluster.tell(|| "all are well again".to_owned());
    cluster.network.mend();
    // With few writes, a disk's occasional slow flush is the median of its window: a new symptom, which rightly delays the recovery.
    set_disks(cluster, DiskTraits { slow_of_thousand: 0, ..usual });
    let all_well = |cluster: &Cluster| {
        (0..nodes)
            .all(|node| cluster.supervised(node).is_some_and(|health| health.state.remedies.sick.is_empty()))
    };
    let have_recovered = cluster.run_until(deadline, all_well);
    set_disks(cluster, usual);
    demand(have_recovered, "a well member is fit", || "a member still counts as sick".to_owned())
}

impl SickPhase {
    /// Runs the cluster for the length of the phase, and checks it all the while.
    fn watch(self, phase: &mut MixedPhase<'_>) -> CheckResult {
        let cluster = &*phase.cluster;
        for (node, truth) in phase.truth.iter_mut().enumerate() {
            truth.illness = cluster.illness(node);
        }
        let onset = cluster.now();
        let end = onset.after(self.length);
        let elections = cluster.invariants.elections();
        let nodes = cluster.setup().nodes;
        let mut writer = 0;
        let mut write_at = onset;
        while phase.cluster.now() < end {
            let cluster = &mut *phase.cluster;
            (0..nodes).try_for_each(|node| self.check_member(cluster, node, onset))?;
            self.check_leadership(cluster, onset, cluster.invariants.elections() - elections)?;
            if cluster.now() >= write_at {
                cluster.write_canary(writer);
                writer = (writer + 1) % nodes;
                write_at = write_at.after(self.write_interval);
            }
            phase.run_to(phase.cluster.now().after(CHECK_INTERVAL).min(end))?;
        }
        Ok(())
    }

    /// Returns the illness that makes a node worse than the others.
    fn handicap(self, cluster: &Cluster, node: usize) -> Option<Illness> {
        let is_shared = matches!(self.outbreak, Outbreak::All(_) | Outbreak::WhoeverLeads(_));
        cluster.illness(node).filter(|_| !is_shared).map(|(illness, _)| illness)
    }

    fn is_majority_well(self, cluster: &Cluster) -> bool {
        let nodes = cluster.setup().nodes;
        let well = (0..nodes).filter(|node| self.handicap(cluster, *node).is_none()).count();
        well > nodes / 2
    }

    fn check_member(self, cluster: &Cluster, node: usize, onset: Instant) -> CheckResult {
        let number = node + 1;
        let health = cluster
            .supervised(node)
            .ok_or_else(|| Broken { rule: "liveness", what: format!("n{number} has ended") })?;
        let unfit = health.state.remedies.unfit;
        let gap = cluster.now().since(health.read_at.min(health.written_at).max(onset));
        // If every majority has a sick member, an election and each commit after it wait for that one.
        let gap_max = if self.is_majority_well(cluster) { SERVICE_GAP_MAX } else { SERVICE_GAP_MAX * 2 };
        if self.handicap(cluster, node).is_some() {
            return demand(gap <= gap_max || unfit.is_some(), "a ready member serves", || {
                format!("n{number} is ready, and has not served for {gap:?}")
            });
        }
        demand(unfit.is_none(), "a well member is fit", || format!("n{number} is unready: {unfit:?}"))?;
        demand(gap <= gap_max, "the others serve", || format!("n{number} has not served for {gap:?}"))
    }

    fn check_leadership(self, cluster: &Cluster, onset: Instant, elections: usize) -> CheckResult {
        let transfers = &cluster.supervision.transfers;
        let transfers_max = match self.outbreak {
            Outbreak::Follower(_) | Outbreak::All(_) => 0,
            Outbreak::Leader(_) => 1,
            Outbreak::Both { .. } => 2,
            Outbreak::WhoeverLeads(_) => 3,
        };
        // A sudden delay may also cost elections, until the timeout has adapted to it.
        demand(transfers.len() <= transfers_max && elections <= transfers_max + 2, "few transfers", || {
            format!("{} transfers and {elections} elections", transfers.len())
        })?;
        for to in transfers.values() {
            demand(self.handicap(cluster, *to).is_none(), "a successor is well", || {
                format!("n{} was chosen", to + 1)
            })?;
        }
        let Some(leader) = cluster.leader() else { return Ok(()) };
        let deadline = match self.handicap(cluster, leader) {
            Some(illness) if illness.is_stall() => STALL_DEADLINE,
            // Slowness is measured against a majority.
            Some(_) if self.is_majority_well(cluster) => SLOW_DEADLINE,
            _ => return Ok(()),
        };
        demand(cluster.now().since(onset) <= deadline, "a sick leader is replaced", || {
            format!("n{} leads after {deadline:?}", leader + 1)
        })
    }
}
