//! One seed from begin to verdict: a time of faults, in which nothing wrong may happen; then a time without, in
//! which the right things must.

pub(super) mod damage;
mod endure;
pub(super) mod kubernetes;
pub(super) mod mixed;
pub(super) mod sick;

use std::any::Any;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use kuberaft_core::kv::{Keys, RangeRequest};
use kuberaft_plant::Planted;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use self::sick::SickPhase;
use crate::clients::{ClientCall, Ending};
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::faults::{FaultKind, Faults};
use crate::lies::{Liar, Lie, WireCodec};
use crate::mix::Mix;
use crate::setup::Setup;
use crate::stream::Stream;
use crate::trace::Happening;

/// A node's assertion failed: it panicked.
const IMPOSSIBLE: &str = "an impossible state";

/// What to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPlan {
    /// Decides everything.
    pub seed: u64,
    /// Nodes.
    pub nodes: usize,
    /// Length of the time of faults, in the simulation's time.
    pub time: Duration,
    /// Clients; as the seed says if not given.
    pub clients: Option<usize>,
    /// What kind of network; as the seed says if not given.
    pub mix: Option<Mix>,
    /// What the network carries of a lie.
    pub wire: WireCodec,
    /// Kinds of faults that do not happen.
    pub without: BTreeSet<FaultKind>,
    /// A bug in all nodes.
    pub planted: Planted,
}

/// How a run went.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// Digest of everything that happened.
    pub hash: u64,
    /// Events taken.
    pub events: u64,
    /// How long it was, in the simulation's time.
    pub simulated: Duration,
    /// Elections won.
    pub elections: usize,
    /// Entries committed.
    pub committed: u64,
    /// Answers to clients that were checked.
    pub operations: usize,
    /// Faults inflicted.
    pub faults: u64,
    /// What went wrong, if something did.
    pub failure: Option<RunFailure>,
    /// Everything that happened, if it was kept.
    pub happenings: Vec<(Instant, Happening)>,
}

/// What went wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunFailure {
    /// When, in the simulation's time.
    pub at: Instant,
    /// Which rule.
    pub rule: String,
    /// Who did what.
    pub what: String,
}

/// Runs a plan; `keep` keeps all that happens, for a reader.
#[must_use]
pub fn run(plan: &RunPlan, keep: bool) -> RunOutcome {
    if damage::is_in_repairs(plan.planted) {
        return damage::run_damage(plan, keep).0;
    }
    if kubernetes::is_in_controller(plan.planted) {
        return kubernetes::run_kubernetes(plan, keep).0;
    }
    if sick::is_in_hand_over(plan.planted) {
        return sick::run_sick(plan, keep);
    }
    if mixed::is_due(plan) {
        return mixed::run_mixed(plan, keep).0;
    }
    run_phases(plan, plan.setup(), None, keep)
}

/// Runs a plan with a cluster of another make than its seed says.
#[cfg(test)]
pub(super) fn run_as(plan: &RunPlan, setup: Setup, keep: bool) -> RunOutcome {
    run_phases(plan, setup, None, keep)
}

fn run_phases(plan: &RunPlan, mut setup: Setup, sickness: Option<SickPhase>, keep: bool) -> RunOutcome {
    let mut without = plan.without.clone();
    if sickness.is_some() {
        setup = SickPhase::shape(plan.nodes, &setup);
        // The phase needs all members, so no disk is damaged or goes back.
        without.insert(FaultKind::BitFlip);
    }
    let mut runner = Runner {
        cluster: Cluster::new(setup),
        faults: Faults::new(plan.seed, without),
        random: Stream::Runner.of(plan.seed),
        mix: plan.mix(),
    };
    if plan.mix() == Mix::Liar {
        let nodes = runner.cluster.setup().nodes;
        runner.cluster.liar = Some(Liar::of(plan.seed, nodes, plan.wire));
        runner.cluster.had_liar = true;
    }
    runner.cluster.rollbacks.is_on =
        has_rollbacks(plan) && !runner.cluster.setup().founds && sickness.is_none();
    runner.cluster.supervise(sickness.is_some());
    if keep {
        runner.cluster.trace.keep();
    }
    let panicked = catch_unwind(AssertUnwindSafe(|| runner.run(plan.time, sickness))).err();
    let mut outcome = runner.outcome(panicked);
    if plan.mix() == Mix::Liar && !Lie::of(plan.seed).is_survivable() {
        // All that is owed then is that nobody panics.
        outcome.failure = outcome.failure.filter(|failure| failure.rule == IMPOSSIBLE);
    }
    outcome
}

/// Whether disks go back to earlier copies in a run: in a fifth of the seeds, unless it has no power cuts, of which each copy
/// is one. A liar's promises prove nothing, and a planted bug is to be found without the help of the checks at a start.
pub(super) fn has_rollbacks(plan: &RunPlan) -> bool {
    let is_honest = plan.mix() != Mix::Liar && plan.planted == Planted::NONE;
    is_honest
        && !plan.without.contains(&FaultKind::PowerCut)
        && Stream::HasRollbacks.of(plan.seed).chance(200)
}

struct Runner {
    cluster: Cluster,
    faults: Faults,
    random: Random,
    mix: Mix,
}

impl Runner {
    fn suffer_faults(&mut self, time: Duration) {
        let end = Instant(0).after(time);
        // From a stream of its own, so that the other faults of a seed stay as they are.
        let mut random = Stream::Rollbacks.of(self.cluster.setup().seed);
        let mut rollback_at = if self.cluster.rollbacks.is_on { Instant(random.below(300_000)) } else { end };
        while self.cluster.violation().is_none() && self.cluster.now() < end {
            let at = self.faults.next_at().min(rollback_at).min(end);
            self.cluster.run_to(at);
            if self.goes_on() && at == rollback_at && at < end {
                self.cluster.strike_rollback(&mut random);
                rollback_at = Instant(at.0 + 1 + random.around(1_000_000));
            }
            if self.cluster.violation().is_none() && at < end {
                self.faults.strike(&mut self.cluster);
            }
        }
        if self.goes_on() {
            self.faults.stop(&mut self.cluster);
            self.cluster.liar = None;
            // A start finds out whether the disk is intact.
            (0..self.cluster.setup().nodes).for_each(|node| self.cluster.restart(node));
            if self.cluster.setup().churn.is_none() {
                self.must_form();
            }
            self.cluster.must_settle_rollback(self.patience());
        }
    }

    fn run(&mut self, time: Duration, sickness: Option<SickPhase>) {
        self.suffer_faults(time);
        if self.goes_on() && matches!(self.mix, Mix::OneWay | Mix::RefusedPush) {
            self.must_endure();
        }
        if let Some(phase) = sickness.filter(|_| self.goes_on()) {
            self.must_bear_sickness(phase);
        }
        if self.goes_on() {
            self.heal();
            self.must_recover();
        }
    }

    fn goes_on(&self) -> bool {
        self.cluster.violation().is_none()
    }

    /// If nodes began with empty directories, one cluster is there within a bound.
    fn must_form(&mut self) {
        let cluster = &mut self.cluster;
        cluster.calm_founding();
        let patience = Duration::from_secs(20);
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::is_formed) {
            let what = format!("no cluster of all nodes within {patience:?}: {}", cluster.summary());
            cluster.report("liveness", what);
        }
    }

    /// All intact nodes run, or only just a majority of all; sometimes leaders crash just before.
    fn heal(&mut self) {
        let nodes = self.cluster.setup().nodes;
        let is_in = |node: &usize| !self.cluster.is_lost(*node) && !self.cluster.is_outside(*node);
        let mut intact: Vec<usize> = (0..nodes).filter(is_in).collect();
        let fallen = if self.random.chance(300) { self.fell_leaders() } else { None };
        if self.cluster.setup().churn.is_some() {
            let out = self.draw_absent(fallen);
            intact.retain(|node| !out.contains(node));
        } else if fallen.is_some() || self.random.chance(400) {
            while intact.len() > nodes / 2 + 1 {
                let place = fallen.and_then(|fallen| intact.iter().position(|node| *node == fallen));
                let out = intact.remove(place.unwrap_or_else(|| self.random.index(intact.len())));
                self.cluster.crash(out, Crash::Killed, "stays away");
                self.cluster.keep_down(out);
            }
        }
        for node in intact {
            self.cluster.restart(node);
        }
    }

    /// While members change: those that stay away, as many as the cluster can do without.
    fn draw_absent(&mut self, fallen: Option<usize>) -> BTreeSet<usize> {
        let mut out = BTreeSet::new();
        if fallen.is_none() && !self.random.chance(400) {
            return out;
        }
        let drawn: Vec<usize> = (0..4).map(|_| self.random.index(self.cluster.setup().nodes)).collect();
        for node in fallen.into_iter().chain(drawn) {
            out.insert(node);
            if !self.cluster.can_do_without(&out) {
                out.remove(&node);
            }
        }
        for node in &out {
            self.cluster.crash(*node, Crash::Killed, "stays away");
            self.cluster.keep_down(*node);
        }
        out
    }

    /// The leader crashes while it is at work, and the next one as soon as it is elected: the second is returned. The
    /// other nodes have different logs and know of different terms.
    fn fell_leaders(&mut self) -> Option<usize> {
        let cluster = &mut self.cluster;
        let patience = cluster.setup().raft.election_timeout * 10;
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::is_led) {
            return None;
        }
        let first = cluster.leader()?;
        cluster.run_to(Instant(cluster.now().0 + self.random.below(500_000)));
        cluster.crash(first, Crash::Killed, "crashes");
        let (elections, limit) = (cluster.invariants.elections(), cluster.now().after(patience));
        if !cluster.run_until(limit, |cluster| cluster.invariants.elections() > elections) {
            return None;
        }
        let second = cluster.leader()?;
        cluster.crash(second, Crash::Killed, "crashes as soon as it is elected");
        Some(second)
    }

    /// How long an election and what follows from it may take.
    fn patience(&self) -> Duration {
        let setup = self.cluster.setup();
        let round_trip = Duration::from_micros(2 * setup.network.delay_least);
        setup.raft.election_timeout * 40 + round_trip * 50 + Duration::from_secs(20)
    }

    /// Leader, service, equal states: each within a bound.
    fn must_recover(&mut self) {
        let patience = self.patience();
        let cluster = &mut self.cluster;
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::is_led) {
            let what = format!("no leader that all nodes follow within {patience:?}: {}", cluster.summary());
            cluster.report("liveness", what);
            return;
        }
        drop(cluster.clients.take_served());
        cluster.run_clients(true);
        let limit = cluster.now().after(patience * 2);
        if !cluster.run_until(limit, |cluster| cluster.clients.all_served()) {
            let what =
                format!("some clients are not served within {:?}: {}", patience * 2, cluster.summary());
            cluster.report("liveness", what);
            return;
        }
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::members_are_settled) {
            let what = format!(
                "a change of members does not end, or a learner is not made a voter, within {patience:?}: {}",
                cluster.summary()
            );
            cluster.report("liveness", what);
            return;
        }
        if self.random.chance(400) {
            self.scale_to_one(patience);
        }
        let cluster = &mut self.cluster;
        cluster.run_clients(false);
        if cluster.bears_leases() {
            cluster.must_end_leases(patience);
            if cluster.setup().churn.is_none()
                && cluster.setup().workload.leases > 0
                && cluster.setup().seed.is_multiple_of(3)
            {
                cluster.must_end_lease_among_elections(patience);
            }
        }
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::is_settled) {
            let what = format!("nodes do not settle within {patience:?}: {}", cluster.summary());
            cluster.report("liveness", what);
            return;
        }
        let members = cluster.leader().map_or_default(|leader| cluster.running_members(leader));
        let hashes: BTreeSet<u64> = members.into_iter().filter_map(|node| cluster.state_hash(node)).collect();
        if hashes.len() != 1 {
            cluster.report("one state", format!("nodes applied the same and differ: {}", cluster.summary()));
        }
        cluster.leave_outsiders();
        let limit = cluster.now().after(patience);
        if !cluster.run_until(limit, Cluster::watchers_have_all) {
            let what = format!("a watcher lacks changes after {patience:?}: {}", cluster.summary());
            cluster.report("liveness", what);
            return;
        }
        self.read_everything();
    }

    /// Where members change, all but the leader may be removed in the end, and stopped as soon as that is in force, while
    /// it confirms reads: it serves what it was asked before, and what comes.
    fn scale_to_one(&mut self, patience: Duration) {
        let cluster = &mut self.cluster;
        let Some(leader) = cluster.leader().filter(|_| cluster.setup().churn.is_some()) else { return };
        cluster.ask_to_be_alone(leader);
        let limit = cluster.now().after(patience);
        let mut asked = cluster.get(leader, "k0");
        loop {
            let client = asked.client;
            let is_over =
                |cluster: &Cluster| cluster.is_left_alone(leader) || !cluster.clients.is_asking(client);
            if !cluster.run_until(limit, is_over) || cluster.leader() != Some(leader) {
                // Another leads by now, or it was not to be.
                return;
            }
            if cluster.is_left_alone(leader) {
                break;
            }
            asked = cluster.get(leader, "k0");
        }
        cluster.stop_others(leader);
        let limit = cluster.now().after(patience);
        loop {
            let client = asked.client;
            if !cluster.run_until(limit, |cluster| !cluster.clients.is_asking(client)) {
                let what =
                    format!("n{} was left alone and serves no read: {}", leader + 1, cluster.summary());
                cluster.report("liveness", what);
                return;
            }
            if matches!(cluster.clients.take_ending(asked), Some(Ending::Answered(_))) {
                return;
            }
            asked = cluster.get(leader, "k0");
        }
    }

    /// So that every write is followed by a read that must see it.
    fn read_everything(&mut self) {
        let cluster = &mut self.cluster;
        let Some(leader) = cluster.leader() else { return };
        let request = Box::new(RangeRequest::new(Keys::prefix(&[])));
        let client = cluster.ask(leader, ClientCall::Read { request, is_stale: false }).client;
        let limit = cluster.now().after(Duration::from_secs(5));
        cluster.run_until(limit, |cluster| !cluster.clients.is_asking(client));
    }

    fn outcome(mut self, panicked: Option<Box<dyn Any + Send>>) -> RunOutcome {
        let cluster = &mut self.cluster;
        let failure = match panicked {
            Some(payload) => {
                let at = cluster.now();
                Some(RunFailure { at, rule: IMPOSSIBLE.to_owned(), what: panic_message(&*payload) })
            }
            None => cluster.violation().map(|violation| RunFailure {
                at: violation.at,
                rule: violation.broken.rule.to_owned(),
                what: violation.broken.what.clone(),
            }),
        };
        RunOutcome {
            hash: cluster.trace.hash(),
            events: cluster.events(),
            simulated: cluster.now().since(Instant(0)),
            elections: cluster.invariants.elections(),
            committed: cluster.invariants.committed().0,
            operations: cluster.invariants.told_answers(),
            faults: self.faults.struck(),
            failure,
            happenings: cluster.trace.take(),
        }
    }
}

/// What a panic said.
pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message").to_owned()
}

impl RunPlan {
    fn setup(&self) -> Setup {
        let mut setup = Setup::from_seed(self.seed, self.nodes);
        self.mix().shape(self.nodes, &mut setup);
        if let Some(clients) = self.clients {
            setup.clients = clients;
        }
        setup.raft.rules = self.planted.into();
        setup
    }

    /// What kind of network it has.
    #[must_use]
    pub fn mix(&self) -> Mix {
        self.mix.unwrap_or_else(|| Mix::of(self.seed))
    }

    /// Whether the clients of a seed are users whose permissions keep changing: of every third, on average.
    #[must_use]
    pub fn has_tenants(seed: u64) -> bool {
        crate::tenants::has_tenants(seed)
    }

    /// How many nodes a seed has unless told otherwise: mostly three, so that most seeds are quick.
    #[must_use]
    pub fn nodes_of(seed: u64) -> usize {
        if seed.is_multiple_of(4) { 5 } else { 3 }
    }
}

/// A smaller plan that fails, too, if there is one: less time, fewer clients, fewer nodes, fewer kinds of faults.
#[must_use]
pub fn shrink(plan: RunPlan, failure: RunFailure) -> (RunPlan, RunFailure) {
    let mut best = (plan, failure);
    let attempt = |best: &mut (RunPlan, RunFailure), plan: RunPlan| {
        let failure = run(&plan, false).failure;
        let fails = failure.is_some();
        if let Some(failure) = failure {
            *best = (plan, failure);
        }
        fails
    };
    let at = Duration::from_micros(best.1.at.0 + 1);
    if at < best.0.time {
        let plan = RunPlan { time: at, ..best.0.clone() };
        attempt(&mut best, plan);
    }
    for (kind, _) in FaultKind::ALL {
        let mut plan = best.0.clone();
        plan.without.insert(kind);
        attempt(&mut best, plan);
    }
    for clients in 1..=2 {
        let plan = RunPlan { clients: Some(clients), ..best.0.clone() };
        if attempt(&mut best, plan) {
            break;
        }
    }
    if best.0.nodes > 3 {
        let plan = RunPlan { nodes: 3, ..best.0.clone() };
        attempt(&mut best, plan);
    }
    for _ in 0..6 {
        let plan = RunPlan { time: best.0.time / 2, ..best.0.clone() };
        if !attempt(&mut best, plan) {
            break;
        }
    }
    best
}
