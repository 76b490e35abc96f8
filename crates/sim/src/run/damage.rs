//! The preset in which files are damaged, and nobody helps. The members must repair themselves, and must leave their data alone where
//! no repair is safe.

#[cfg(test)]
mod tests;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::health::RepairKind;
use kuberaft_core::kv::{Compare, CompareTarget, Keys, Relation, Txn};
use kuberaft_plant::{Plant, Planted};
use kuberaft_types::{Condition, Instant};

use super::mixed::MixedPhase;
use super::sick::{SickPhase, demand};
use super::{RunOutcome, RunPlan, Runner};
use crate::clients::ClientCall;
use crate::cluster::{Cluster, DIRECTORY};
use crate::disk::{Crash, FileHarm};
use crate::faults::{FaultKind, Faults};
use crate::invariants::{Broken, CheckResult};
use crate::mix::Mix;
use crate::repair::RepairCounts;
use crate::setup::Setup;
use crate::stream::Stream;
use crate::supervision::Supervised;

const EPISODES: usize = 2;
const TICK: Duration = Duration::from_millis(100);
/// Crashes and partitions go on for so long after the damage.
const TROUBLE: Duration = Duration::from_secs(3);
const SERVICE_GAP_MAX: Duration = Duration::from_secs(5);
const REPAIR_DEADLINE: Duration = Duration::from_mins(1);
/// Long enough that blocked members exit and start again.
const BLOCKED_TIME: Duration = Duration::from_secs(20);
/// Clients do not know these keys, so only a repair gets rid of damage to their values.
const COLD_KEYS: usize = 8;

/// As [`run`](super::run), with the phase after the faults. The network is the usual one, and there are at least three nodes.
#[must_use]
pub fn run_damage(plan: &RunPlan, keep: bool) -> (RunOutcome, RepairCounts) {
    run_with_repairs(plan, keep, Runner::must_bear_damage)
}

/// Runs the faults on a cluster that repairs itself, and then `phase`.
pub(super) fn run_with_repairs(
    plan: &RunPlan,
    keep: bool,
    phase: impl FnOnce(&mut Runner) -> CheckResult,
) -> (RunOutcome, RepairCounts) {
    let plan = &RunPlan { mix: Some(Mix::Usual), nodes: plan.nodes.max(3), ..plan.clone() };
    let without = plan.without.iter().copied().chain([FaultKind::BitFlip]).collect();
    let mut runner = Runner {
        cluster: Cluster::new(shape(plan)),
        faults: Faults::new(plan.seed, without),
        random: Stream::Damage.of(plan.seed),
        mix: Mix::Usual,
    };
    if keep {
        runner.cluster.trace.keep();
    }
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        runner.suffer_faults(plan.time);
        if let Err(Broken { rule, what }) = phase(&mut runner) {
            runner.cluster.report(rule, format!("{what}: {}", runner.cluster.summary()));
        }
    }));
    let mut counts = std::mem::take(&mut runner.cluster.repairs.counts);
    counts.insert("wrong value", runner.cluster.repairs.ports.table().lies);
    (runner.outcome(panicked.err()), counts)
}

/// Returns whether a bug shows only in this phase.
pub(super) fn is_in_repairs(planted: Planted) -> bool {
    [Plant::UnverifiedPeerValue, Plant::VoteAfterLostLog, Plant::SetAsideBeforeRemoval]
        .iter()
        .any(|bug| planted.is(*bug))
}

fn shape(plan: &RunPlan) -> Setup {
    let mut setup = SickPhase::shape(plan.nodes, &plan.setup());
    setup.failures.damages_files = true;
    setup.failures.fails_reads = false;
    setup.segment_bytes = 16 << 10;
    setup.checkpoint_interval = setup.checkpoint_interval.clamp(100_000, 400_000);
    setup.checkpoint_micros = 20_000;
    setup.workload.value_bytes = 2048;
    setup.workload.txns = setup.workload.txns.max(300);
    setup.workload.think = 50_000 * setup.clients as u64;
    setup
}

/// What is damaged in one episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blight {
    /// Each cold value on all members but one, which differs from value to value.
    Values,
    /// The value files of all members but one.
    ValueFiles,
    /// The logs and records of all members. They have the rest only in memory, so none crashes.
    Running,
    /// Anything on less than half of the members.
    Minority,
    /// The newest segment on half of the members or more, while they are stopped.
    Majority,
}

struct Episode<'a> {
    phase: MixedPhase<'a>,
    blight: Blight,
    victims: Vec<usize>,
    /// Who is cut off.
    laggard: Option<usize>,
    /// When each node last had a reason not to serve.
    excused_at: Vec<Instant>,
}

impl Runner {
    fn must_bear_damage(&mut self) -> CheckResult {
        let (nodes, patience) = (self.cluster.setup().nodes, self.patience());
        self.cluster.run_until(self.cluster.now().after(patience), Cluster::is_quiet);
        for number in 1..=EPISODES {
            let Self { cluster, random, .. } = self;
            let (blight, count) = match random.below(10) {
                0 if number == EPISODES => (Blight::Majority, nodes.div_ceil(2) + random.index(2)),
                0..2 => (Blight::Values, nodes),
                2..4 => (Blight::ValueFiles, nodes - 1),
                4 => (Blight::Running, nodes),
                _ => (Blight::Minority, (nodes - 1) / 2),
            };
            let victims = (0..nodes).cycle().skip(random.index(nodes)).take(count).collect();
            let excused_at = vec![cluster.now(); nodes];
            let mut episode = Episode {
                phase: MixedPhase::new(cluster, random),
                blight,
                victims,
                laggard: None,
                excused_at,
            };
            episode.prepare(patience)?;
            episode.strike();
            if blight == Blight::Majority {
                return episode.must_keep_data();
            }
            episode.heals()?;
        }
        self.cluster.supervise(false);

        self.must_recover();
        Ok(())
    }
}

fn cold(number: usize) -> (String, String) {
    (format!("cold{number}"), format!("cold value {number:~<60}"))
}

impl Episode<'_> {
    fn nodes(&self) -> std::ops::Range<usize> {
        0..self.phase.cluster.setup().nodes
    }

    /// Spreads the cold values over the files, and waits for a moment in which no disk works.
    fn prepare(&mut self, patience: Duration) -> CheckResult {
        // As if a day had passed since the last repairs.
        self.phase.cluster.supervision.records.clear();
        self.phase.cluster.repairs.given_up.clear();
        self.phase.cluster.supervise(true);
        for (key, value) in (0..COLD_KEYS).map(cold) {
            if self.phase.cluster.value(0, key.as_bytes()).is_none() {
                self.phase.cluster.put(0, &key, &value);
                self.phase.cluster.run_to(self.phase.cluster.now().after(TICK));
            }
        }

        let is_idle = |cluster: &Cluster| {
            cluster.is_quiet()
                && cluster.machines.iter().all(|machine| machine.files.disk().end() <= cluster.now())
        };
        let has_settled = self.phase.cluster.run_until(self.phase.cluster.now().after(patience), is_idle);
        demand(has_settled, "liveness", || "nodes do not settle".to_owned())
    }

    fn strike(&mut self) {
        let blight = self.blight;
        self.phase.cluster.tell(|| format!("damage: {blight:?}"));
        self.excused_at.fill(self.phase.cluster.now());
        // Never the one with the last good copy.
        self.phase.cluster.repairs.ports.table().liar = match blight {
            Blight::ValueFiles => Some(self.phase.random.pick(&self.victims)),
            Blight::Minority => Some(self.phase.random.index(self.nodes().len())),
            _ => None,
        };
        for node in self.victims.clone() {
            self.phase.cluster.machines[node].flipped = true;
            if blight == Blight::Majority || (blight == Blight::Minority && self.phase.random.chance(600)) {
                self.crash(node);
            }
            for _ in 0..self.phase.random.between(1, 3) {
                let what = self.harm(node);
                self.phase.cluster.tell(|| format!("n{} is damaged: {what}", node + 1));
            }
        }
    }

    fn harm(&mut self, node: usize) -> String {
        let Self { phase: MixedPhase { cluster, random, .. }, blight, .. } = self;
        let machine = &cluster.machines[node];
        let harm = random.pick(&[FileHarm::Flip, FileHarm::Flip, FileHarm::Truncate, FileHarm::Delete]);
        match (blight, random.below(8)) {
            (Blight::Values, _) => {
                for number in (0..COLD_KEYS).filter(|number| number % cluster.machines.len() != node) {
                    machine.state.flip_padded(&cold(number).1, random);
                }
                "cold values".into()
            }
            (Blight::Majority, _) => {
                machine.files.disk().harm(Path::new(DIRECTORY), FileHarm::DeleteNewest, random)
            }
            (Blight::ValueFiles, _) | (Blight::Minority, 0..2) => {
                machine.state.harm_values(|disk, directory| disk.harm(directory, harm, random))
            }
            (_, 2) if machine.process.is_none() => {
                machine.state.truncate_records(random);
                "its latest checkpoints".into()
            }
            (_, 2..4) => {
                machine.state.harm_records();
                "its records".into()
            }
            _ => machine.files.disk().harm(Path::new(DIRECTORY), harm, random),
        }
    }

    fn crash(&mut self, node: usize) {
        self.phase.cluster.crash(node, self.phase.random.pick(&[Crash::Killed, Crash::PowerLost]), "told to");
    }

    /// Runs until all members are sound voters.
    fn heals(&mut self) -> CheckResult {
        let onset = self.phase.cluster.now();
        let trouble_ends = onset.after(self.phase.random.up_to_twice(TROUBLE / 2));
        loop {
            let is_troubled = self.phase.cluster.now() < trouble_ends;
            self.tick(is_troubled)?;
            if is_troubled || self.phase.random.chance(700) {
                continue;
            }
            let unsound = self.nodes().find_map(|node| Some((node, self.phase.cluster.audit(node).err()?)));
            let Some((node, why)) = unsound else {
                self.phase.cluster.machines.iter_mut().for_each(|machine| machine.flipped = false);
                return Ok(());
            };
            let is_late = self.phase.cluster.now().since(onset) >= REPAIR_DEADLINE;
            demand(!is_late, "damage heals", || {
                format!("{:?}: n{} is not sound after {REPAIR_DEADLINE:?}: {why}", self.blight, node + 1)
            })?;
        }
    }

    fn must_keep_data(&mut self) -> CheckResult {
        self.phase.cluster.repairs.count("damaged majority", 1);
        let records = |cluster: &Cluster| -> Vec<_> {
            let records = (0..cluster.setup().nodes).map(|node| cluster.record_of(node));
            records.map(|record| (record.successor, RepairKind::ALL.map(|kind| record.total(kind)))).collect()
        };
        let (before, end) = (records(self.phase.cluster), self.phase.cluster.now().after(BLOCKED_TIME));
        while self.phase.cluster.now() < end {
            self.tick(false)?;
        }
        let after = records(self.phase.cluster);
        demand(
            self.victims.iter().all(|node| before[*node] == after[*node]),
            "a voter keeps its data",
            || format!("a repair without a sound majority: {after:?}"),
        )
    }

    fn tick(&mut self, is_troubled: bool) -> CheckResult {
        let end = self.phase.cluster.now().after(TICK);
        self.disturb_network(is_troubled);
        for node in self.nodes() {
            if self.phase.cluster.is_running(node) {
                self.ask(node);
            }
            if !self.phase.random.chance(300) {
                continue;
            }
            if self.phase.cluster.is_running(node) {
                self.phase.cluster.tend(node, self.phase.random.chance(300));
            } else {
                self.phase.cluster.restart(node);
            }
            if is_troubled
                && self.blight != Blight::Running
                && self.may_disturb(node)
                && self.phase.random.chance(80)
            {
                // In the middle of what that step has given the disk to do.
                let (now, done_at) =
                    (self.phase.cluster.now(), self.phase.cluster.with_disk(node, |disk| disk.end()));
                self.phase.cluster.run_to(Instant(self.phase.random.between(now.0, done_at.max(now).0)));
                self.crash(node);
            }
        }
        for (node, truth) in self.phase.truth.iter_mut().enumerate() {
            truth.is_down = !self.phase.cluster.is_running(node);
            (truth.is_cut_off, truth.has_damage) = (self.laggard == Some(node), self.victims.contains(&node));
        }
        self.phase.run_to(end)?;
        self.check_service()
    }

    /// A deleted file still takes values, so the one member with intact files must not miss any.
    fn may_disturb(&self, node: usize) -> bool {
        self.blight != Blight::ValueFiles || self.victims.contains(&node)
    }

    fn disturb_network(&mut self, is_troubled: bool) {
        if is_troubled && self.phase.random.chance(850) {
            return;
        }
        let node = self.phase.random.index(self.nodes().len());
        let silent = (is_troubled && self.phase.random.chance(700)).then_some(node);
        self.phase.cluster.repairs.ports.table().silent = silent;
        let laggard = silent.filter(|_| self.may_disturb(node) && self.phase.random.chance(600));
        if std::mem::replace(&mut self.laggard, laggard) != laggard {
            self.phase.cluster.tell(|| format!("cut off: {:?}", laggard.map(|node| node + 1)));
            self.phase.cluster.network.mend();
            self.phase.cluster.network.split(|node| Some(node) == laggard);
        }
    }

    /// Adds canary writes, and reads and compares of cold values, to the clients' load.
    #[allow(clippy::same_functions_in_if_condition, reason = "each call draws anew")]
    fn ask(&mut self, node: usize) {
        let (key, value) = cold(self.phase.random.index(COLD_KEYS));
        let now = self.phase.cluster.now();
        if self.phase.cluster.supervised(node).is_some_and(|health| now.since(health.written_at) > 5 * TICK) {
            self.phase.cluster.write_canary(node);
        } else if self.phase.random.chance(100) {
            self.phase.cluster.get(node, &key);
        } else if self.phase.random.chance(100) {
            let compare = Compare {
                keys: Keys::One(key.into()),
                relation: Relation::Equal,
                target: CompareTarget::Value(value.into()),
            };
            let put =
                Txn::put("k0".into(), Bytes::from(format!("equal {node} {}", now.0)), Condition::Always);
            self.phase.cluster.ask(
                node,
                ClientCall::Write(Txn { compares: [compare].into_iter().collect(), ..put }.into()),
            );
        }
    }

    /// While a majority is up, each of its members that has a state must complete writes and linearizable reads.
    fn check_service(&mut self) -> CheckResult {
        let cluster = &*self.phase.cluster;
        let is_up = |node: &usize| cluster.is_running(*node) && self.laggard != Some(*node);
        let has_majority = 2 * self.nodes().filter(is_up).count() > self.nodes().len();
        for node in self.nodes() {
            let is_able =
                |supervised: &&Supervised| has_majority && is_up(&node) && !supervised.state.is_stateless;
            let Some(health) = cluster.supervised(node).filter(is_able) else {
                self.excused_at[node] = cluster.now();
                continue;
            };
            let gap = cluster.now().since(health.read_at.min(health.written_at).max(self.excused_at[node]));
            demand(gap <= SERVICE_GAP_MAX, "the others serve", || {
                format!("{:?}: n{} has not served for {gap:?}", self.blight, node + 1)
            })?;
        }
        Ok(())
    }
}
