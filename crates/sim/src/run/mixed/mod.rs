//! The phase in which two or three lasting conditions meet, and nobody helps. Whatever the members do by themselves must not leave
//! the cluster with less service, or fewer good copies, than doing nothing would.
//!
//! [`conditions`] strikes, and keeps the truth about each member. [`oracle`] judges by that truth, and excuses no run.
//! [`sick`](super::sick) and [`damage`](super::damage) are presets: they strike in their own way, and add stricter deadlines.

mod conditions;
mod disks;
mod drawing;
mod oracle;
#[cfg(test)]
mod tests;
mod versions;

use std::time::Duration;

use kuberaft_core::kv::Txn;
use kuberaft_plant::Plant;
use kuberaft_types::internal::Random;
use kuberaft_types::{Condition, Instant, LogIndex};

use self::conditions::{Blow, MemberTruth};
use self::oracle::ServiceWatch;
use super::damage::run_with_repairs;
use super::sick::demand;
use super::{RunOutcome, RunPlan, Runner};
use crate::cluster::Cluster;
use crate::invariants::CheckResult;
use crate::mix::Mix;
use crate::repair::RepairCounts;
use crate::stream::Stream;

const TICK: Duration = Duration::from_millis(100);
/// New supervisors need this long to know that the others serve steadily.
const WARM_UP: Duration = Duration::from_secs(6);
/// Long enough for a member to make room, and for a disk that was moved to take its place.
const LENGTH: Duration = Duration::from_secs(40);
/// For all members to be sound voters once the conditions have ended.
const END_DEADLINE: Duration = Duration::from_secs(90);
/// Keys that no client knows. The first is overwritten, and the others never are.
const COLD_KEYS: usize = 4;

/// The old rules that only this phase finds, each with the rule of the oracle that it breaks.
const PLANTS: [(Plant, &str); 16] = [
    (Plant::ExitWithoutState, "some member serves"),
    (Plant::DiscardUnverified, "the last copy stays"),
    (Plant::RelyOnUnfit, "some member serves"),
    (Plant::CopyReplacesAtOnce, "a member keeps its place"),
    (Plant::ListIsOneRead, "no remedy without a cause"),
    (Plant::IdleSuccessor, "no remedy without a cause"),
    (Plant::RelyOnOldState, "conditions end"),
    (Plant::ExitOnStateError, "a needed voter stays"),
    (Plant::StatelessHoldsClients, "nobody holds requests"),
    (Plant::DropForLowDisk, "a follower keeps its entries"),
    (Plant::DeletesWaitBehindPuts, "deletes work"),
    (Plant::ReplayKeepsLog, "conditions end"),
    (Plant::UncountedSnapshots, "repairs are limited"),
    (Plant::FinalizeEarly, "the way back stays open"),
    (Plant::StatelessKeepsLog, "conditions end"),
    (Plant::DropLogForLeader, "a majority keeps each entry"),
];

/// As [`run`](super::run), but every seed has the phase. The network is the usual one, and there are at least three nodes.
#[must_use]
pub fn run_mixed(plan: &RunPlan, keep: bool) -> (RunOutcome, RepairCounts) {
    run_with_repairs(plan, keep, |runner| runner.must_do_no_harm(drawing::draw))
}

/// Returns whether an ordinary run has the phase. Few have, because it is longer than all the rest.
pub(super) fn is_due(plan: &RunPlan) -> bool {
    PLANTS.iter().any(|(bug, _)| plan.planted.is(*bug))
        || (plan.nodes >= 3 && plan.mix() == Mix::Usual && Stream::IsMixed.of(plan.seed).chance(120))
}

/// The values are too large for any cache.
fn cold(number: usize) -> (String, String) {
    (format!("cold{number}"), format!("cold value {number:~<480}"))
}

pub(super) struct MixedPhase<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) random: &'a mut Random,
    /// When the conditions end.
    until: Instant,
    pub(super) truth: Vec<MemberTruth>,
    /// What is still to happen.
    blows: Vec<(Instant, Blow)>,
    puts: ServiceWatch,
    deletes: ServiceWatch,
    /// These three are by member.
    tethers: Vec<disks::Tether>,
    holding_since: Vec<Option<Instant>>,
    seen_at: Vec<Instant>,
    /// When the last member got the next version.
    upgraded_at: Option<Instant>,
    /// How often a member without a state had dropped its log at the last tick.
    log_drops: u64,
    /// How many of the next ones are certain to be interrupted.
    crashes_due: u32,
    ticks: usize,
}

impl Runner {
    /// `draw` gets the number of members and the leader, and returns what happens after how long.
    fn must_do_no_harm(
        &mut self,
        draw: impl FnOnce(&mut Random, usize, usize) -> Vec<(Duration, Blow)>,
    ) -> CheckResult {
        let usual = self.cluster.clients.workload;
        // The canary measures the service. Clients only have their responses checked, so a few requests are enough.
        self.cluster.clients.workload.think = 1_000_000;
        let leader = self.prepare_cold_values()?;
        let Self { cluster, random, .. } = self;
        let (nodes, onset) = (cluster.setup().nodes, cluster.now());
        let blows: Vec<_> =
            draw(random, nodes, leader).into_iter().map(|(after, blow)| (onset.after(after), blow)).collect();
        let story = format!("{blows:?}");
        let is_even = blows.iter().all(|(_, blow)| blow.is_even());
        let mut phase = MixedPhase { blows, ..MixedPhase::new(cluster, random) };
        let has_healed = phase.run(is_even).map_err(|mut broken| {
            broken.what = format!("{}, after {story}", broken.what);
            broken
        })?;
        if has_healed {
            self.cluster.clients.workload = usual;
            self.cluster.machines.iter_mut().for_each(|machine| machine.flipped = false);
            self.must_recover();
        }
        Ok(())
    }

    /// Returns the leader, once all members have the values on their disks, and know each other's health.
    fn prepare_cold_values(&mut self) -> Result<usize, crate::invariants::Broken> {
        let limit = self.cluster.now().after(self.patience());
        let cluster = &mut self.cluster;
        // Until its first entry is applied, a node does not know the feature level, and would refuse the values.
        let has_settled = |cluster: &Cluster| cluster.is_quiet() && cluster.applied(0) > Some(LogIndex(0));
        demand(cluster.run_until(limit, has_settled), "liveness", || "nodes do not settle".to_owned())?;
        cluster.supervise(true);
        for (key, value) in (0..COLD_KEYS).map(cold) {
            cluster.write_unasked(0, Txn::put(key.into(), value.into(), Condition::Always).into());
        }
        cluster.repairs.precious = (1..COLD_KEYS).map(|number| cold(number).1).collect();
        cluster.run_to(cluster.now().after(WARM_UP));
        let leader = cluster.leader();
        demand(leader.is_some(), "liveness", || "nobody leads".to_owned())
            .map(|()| leader.unwrap_or_default())
    }
}

impl<'a> MixedPhase<'a> {
    /// Begins with members that are all well.
    pub(super) fn new(cluster: &'a mut Cluster, random: &'a mut Random) -> Self {
        let (nodes, onset) = (cluster.setup().nodes, cluster.now());
        cluster.machines.iter().for_each(|machine| machine.state.volume(|volume| volume.copies = 0));
        Self {
            cluster,
            random,
            until: onset.after(LENGTH),
            truth: (0..nodes).map(|_| MemberTruth::new(onset)).collect(),
            blows: Vec::new(),
            puts: ServiceWatch::new(onset),
            deletes: ServiceWatch::new(onset),
            tethers: vec![None; nodes],
            holding_since: vec![None; nodes],
            seen_at: vec![onset; nodes],
            upgraded_at: None,
            log_drops: 0,
            crashes_due: 0,
            ticks: 0,
        }
    }

    /// Lets the cluster run, and then applies the rules that always hold.
    pub(super) fn run_to(&mut self, end: Instant) -> CheckResult {
        self.cluster.run_to(end);
        self.cluster.violation().map_or(Ok(()), |violation| Err(violation.broken.clone()))?;
        for node in self.nodes() {
            self.check_refusal(node)?;
            self.check_disk(node)?;
        }
        self.check_exits()?;
        self.check_window()?;
        self.check_service()
    }

    fn nodes(&self) -> std::ops::Range<usize> {
        0..self.truth.len()
    }

    /// Returns whether all members are sound voters in the end.
    fn run(&mut self, is_even: bool) -> Result<bool, crate::invariants::Broken> {
        while self.cluster.now() < self.until {
            self.tick(false)?;
            if is_even {
                self.check_calm()?;
            }
        }
        self.relieve();
        let deadline = self.until.after(END_DEADLINE);
        while self.cluster.now() < deadline {
            self.tick(true)?;
            if self.ticks.is_multiple_of(10) && self.unsound().is_none() {
                return Ok(true);
            }
        }
        self.check_end().map(|()| false)
    }

    /// Damage is only found by chance, unless the members `scrub`.
    fn tick(&mut self, scrub: bool) -> CheckResult {
        self.ticks += 1;
        let now = self.cluster.now();
        while let Some(due) = self.blows.iter().position(|(at, _)| *at <= now) {
            let (_, blow) = self.blows.remove(due);
            self.strike(blow)?;
        }
        for node in self.nodes() {
            self.keep_striking(node)?;
            if self.cluster.machines[node].paused_until > now {
                continue;
            }
            let is_its_turn = (self.ticks + node).is_multiple_of(self.nodes().len());
            if is_its_turn && self.cluster.is_ready(node) {
                self.cluster.write_canary(node);
                if self.nodes().any(|node| self.is_low(node)) {
                    self.cluster.delete_canary(node);
                }
            }
            if (self.ticks + node).is_multiple_of(10) {
                if self.cluster.is_running(node) {
                    self.cluster.tend(node, scrub && self.random.chance(300));
                } else {
                    self.cluster.restart_planned(node);
                }
            }
        }
        self.write_large_value();
        self.interrupt_clearing();
        self.run_to(now.after(TICK))
    }
}
