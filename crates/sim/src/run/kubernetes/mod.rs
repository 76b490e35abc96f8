//! A release on the model of Kubernetes, from its installation on. An operator scales, upgrades, rolls back, deletes pods, replaces
//! volumes, drains and loses nodes, without waiting for the last action to end. Then the operator only runs what the Events advise.
//!
//! [`operator`] acts, [`obstacles`] knows what really needs a person, and [`oracle`] judges.

mod obstacles;
mod operator;
mod oracle;
#[cfg(test)]
mod tests;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use self::operator::{Operation, Operator};
use self::oracle::ReleaseWatch;
use super::sick::demand;
use super::{RunOutcome, RunPlan, Runner};
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::invariants::{Broken, CheckResult};
use crate::kubernetes::{ControlPlane, KUBE_TICK, PODS};
use crate::mix::Mix;
use crate::repair::RepairCounts;
use crate::setup::Setup;
use crate::stream::Stream;

/// A release that keeps creating pods makes progress by the oracle's measure, so this catches one that goes round in circles.
const LENGTH_MAX: Duration = Duration::from_mins(30);

/// The old rules that only this run finds.
const PLANTS: [Plant; 4] = [
    Plant::RelyOnDeletedPod,
    Plant::ScalingBlocksRollout,
    Plant::SilenceEndsWait,
    Plant::SurplusTurnsClientsAway,
];

/// Runs the seed of `plan` on Kubernetes, and returns how often each thing has happened. The operator chooses the number of nodes.
#[must_use]
pub fn run_kubernetes(plan: &RunPlan, keep: bool) -> (RunOutcome, RepairCounts) {
    run_release(plan, keep, ControlPlane::new(Stream::ControlPlane.of(plan.seed)), operator::draw)
}

/// Returns whether a bug shows only in this run.
pub(super) fn is_in_controller(planted: Planted) -> bool {
    PLANTS.iter().any(|bug| planted.is(*bug))
}

struct ReleaseRun<'a> {
    cluster: &'a mut Cluster,
    random: &'a mut Random,
    operator: Operator,
    watch: ReleaseWatch,
}

/// `draw` returns what the operator does, and when.
fn run_release(
    plan: &RunPlan,
    keep: bool,
    kubernetes: ControlPlane,
    draw: impl FnOnce(&mut Random) -> Vec<(Instant, Operation)>,
) -> (RunOutcome, RepairCounts) {
    let mut runner = Runner {
        cluster: Cluster::new(shape(plan)),
        faults: Faults::new(plan.seed, plan.without.clone()),
        random: Stream::Operator.of(plan.seed),
        mix: Mix::Usual,
    };
    if keep {
        runner.cluster.trace.keep();
    }
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        let Runner { cluster, random, .. } = &mut runner;
        let operator = Operator::new(&kubernetes, draw(random));
        cluster.install(kubernetes);
        let mut run = ReleaseRun { cluster, random, operator, watch: ReleaseWatch::default() };
        match run.run() {
            Ok(()) => runner.read_everything(),
            Err(Broken { rule, what }) => {
                let what =
                    format!("{what}, after {}: {}", run.operator.story.join(", "), run.cluster.summary());
                runner.cluster.report(rule, what);
            }
        }
    }));
    let counts = std::mem::take(&mut runner.cluster.repairs.counts);
    (runner.outcome(panicked.err()), counts)
}

/// Other runs try Raft. These last minutes, so they have few requests and slow heartbeats.
fn shape(plan: &RunPlan) -> Setup {
    let mut setup = Setup::calm(plan.seed, PODS);
    setup.voters = 0;
    setup.founds = true;
    setup.is_on_kubernetes = true;
    setup.clients = plan.clients.unwrap_or(1);
    setup.workload.think = 500_000;
    setup.segment_bytes = 16 << 10;
    setup.checkpoint_interval = 5_000_000;
    setup.raft.heartbeat_interval = Duration::from_millis(200);
    setup.raft.election_timeout = Duration::from_millis(600);
    setup.raft.trailing_entries = Stream::TrailingEntries.of(plan.seed).pick(&[5, 10_000]);
    // The model of the store stays at the level of the founders.
    setup.raft.feature_level = setup.feature_level();
    setup.raft.rules = plan.planted.into();
    setup
}

impl ReleaseRun<'_> {
    fn run(&mut self) -> CheckResult {
        loop {
            self.operate();
            self.cluster.step_kubernetes();
            self.check_safety()?;
            if self.operator.is_done() && self.check_progress()? {
                return Ok(());
            }
            let now = self.cluster.now();
            demand(now.since(Instant(0)) < LENGTH_MAX, oracle::WISHES, || {
                "it never comes to rest".to_owned()
            })?;
            self.cluster.run_to(now.after(KUBE_TICK));
            self.cluster.violation().map_or(Ok(()), |violation| Err(violation.broken.clone()))?;
        }
    }
}
