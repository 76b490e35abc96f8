//! The phase in which two or three lasting conditions meet, and nobody helps. Whatever the members do by themselves must not leave
//! the cluster with less service, or fewer good copies, than doing nothing would.
//!
//! [`conditions`] strikes, and keeps the truth about each member. [`oracle`] judges by that truth, and excuses no run.

mod conditions;
mod oracle;
#[cfg(test)]
mod tests;

use std::time::Duration;

use self::conditions::{Blow, MemberTruth};
use self::oracle::ServiceWatch;
use super::damage::run_with_repairs;
use super::sick::demand;
use super::{RunOutcome, RunPlan, Runner};
use crate::kv::Txn;
use crate::plant::internal::StatePlant;
use crate::random::Random;
use crate::sim::cluster::Cluster;
use crate::sim::invariants::CheckResult;
use crate::sim::mix::Mix;
use crate::sim::repair::RepairCounts;
use crate::types::{Condition, Instant};

const TICK: Duration = Duration::from_millis(100);
/// New supervisors need this long to know that the others serve steadily.
const WARM_UP: Duration = Duration::from_secs(6);
/// Long enough for a member to make room, and for a disk that was moved to take its place.
const LENGTH: Duration = Duration::from_secs(40);
/// For all members to be sound voters once the conditions have ended.
const END_DEADLINE: Duration = Duration::from_secs(90);
/// Keys that no client knows. The first is overwritten, and the others never are.
const COLD_KEYS: usize = 4;

/// The old rules that only this phase finds.
const PLANTS: [StatePlant; 6] = [
    StatePlant::ExitWithoutState,
    StatePlant::DiscardUnverified,
    StatePlant::RelyOnUnfit,
    StatePlant::CopyReplacesAtOnce,
    StatePlant::ListIsOneRead,
    StatePlant::IdleSuccessor,
];

/// As [`run`](super::run), but every seed has the phase. The network is the usual one, and there are at least three nodes.
#[must_use]
pub fn run_mixed(plan: &RunPlan, keep: bool) -> (RunOutcome, RepairCounts) {
    run_with_repairs(plan, keep, |runner| runner.must_do_no_harm(conditions::draw))
}

/// Returns whether an ordinary run has the phase. Few have, because it is longer than all the rest.
pub(super) fn is_due(plan: &RunPlan) -> bool {
    PLANTS.iter().any(|bug| bug.is_in(plan.planted))
        || (plan.nodes >= 3 && plan.mix() == Mix::Usual && Random::new(plan.seed, 92).chance(120))
}

/// The values are too large for any cache.
fn cold(number: usize) -> (String, String) {
    (format!("cold{number}"), format!("cold value {number:~<480}"))
}

struct MixedPhase<'a> {
    cluster: &'a mut Cluster,
    random: &'a mut Random,
    /// When the conditions end.
    until: Instant,
    truth: Vec<MemberTruth>,
    /// What is still to happen.
    blows: Vec<(Instant, Blow)>,
    service: ServiceWatch,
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
        let truth = (0..nodes).map(|_| MemberTruth::new(onset)).collect();
        let mut phase = MixedPhase {
            cluster,
            random,
            until: onset.after(LENGTH),
            truth,
            blows,
            service: ServiceWatch::new(onset),
            ticks: 0,
        };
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
    fn prepare_cold_values(&mut self) -> Result<usize, crate::sim::invariants::Broken> {
        let limit = self.cluster.now().after(self.patience());
        let cluster = &mut self.cluster;
        demand(cluster.run_until(limit, Cluster::is_quiet), "liveness", || "nodes do not settle".to_owned())?;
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

impl MixedPhase<'_> {
    fn nodes(&self) -> std::ops::Range<usize> {
        0..self.truth.len()
    }

    /// Returns whether all members are sound voters in the end.
    fn run(&mut self, is_even: bool) -> Result<bool, crate::sim::invariants::Broken> {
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
            }
            if (self.ticks + node).is_multiple_of(10) {
                if self.cluster.is_running(node) {
                    self.cluster.tend(node, scrub && self.random.chance(300));
                } else {
                    self.cluster.restart_planned(node);
                }
            }
        }
        self.cluster.run_to(now.after(TICK));
        self.cluster.violation().map_or(Ok(()), |violation| Err(violation.broken.clone()))?;
        self.check_service()
    }
}
