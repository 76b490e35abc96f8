//! Production's [`HealthMonitor`] on every node, driven as `server/vitals.rs` does it. Vitals cross the simulated network, and each
//! node tests itself with linearizable reads.

mod illness;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kuberaft_core::internal::{
    HealthMonitor, HeardVitals, MonitorInput, Remedies, SILENCE_MAX, Stage, StageSample, Vitals,
};

pub(super) use self::illness::{Affliction, Illness};
use super::agenda::SimEvent;
use super::clients::{ClientCall, Ending, Reply, Token};
use super::cluster::Cluster;
use super::network::Fate;
use crate::kv::Txn;
use crate::replica::turn::Request;
use crate::types::{Condition, Instant, NodeId, RequestId, Term};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_RETRY: Duration = Duration::from_millis(10);
const PROBE_TIMEOUT: Duration = Duration::from_mins(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The client in the token of a probe read. Its number is the epoch.
const PROBER: usize = usize::MAX;
/// The token of the writes that measure gaps in service.
const CANARY: Token = Token { client: usize::MAX - 1, number: 0 };

/// Who is ill, and what the monitors have done about it.
#[derive(Default)]
pub(super) struct ClusterHealth {
    is_monitored: bool,
    /// Rises when the monitors are replaced, so that nothing of the old ones reaches the new.
    epoch: u64,
    afflictions: BTreeMap<usize, Affliction>,
    /// The successor that the leader of a term chose first.
    pub(super) transfers: BTreeMap<Term, usize>,
}

pub(super) enum HealthStep {
    Round,
    Probe,
    Hear(NodeId, Box<Vitals>),
}

/// One process's monitor, and its inputs.
pub(super) struct NodeHealth {
    monitor: HealthMonitor,
    heard: BTreeMap<NodeId, HeardVitals>,
    /// When the operations of each stage begin and end. Those that were sampled are gone.
    operations: [VecDeque<(Instant, Instant)>; Stage::COUNT],
    probe_began: Instant,
    /// When the latest probe began that has completed.
    confirmed: Option<Instant>,
    /// When a probe last completed here.
    pub(super) read_at: Instant,
    /// The same for a canary write.
    pub(super) written_at: Instant,
    pub(super) remedies: Remedies,
}

fn take_sample(now: Instant, operations: &mut VecDeque<(Instant, Instant)>) -> StageSample {
    let mut took = Duration::ZERO;
    let mut count = 0;
    while let Some((began, ended)) = operations.pop_front_if(|(_, end)| *end <= now) {
        took += ended.since(began);
        count += 1;
    }
    let waiting = operations.front().map_or(Duration::ZERO, |(began, _)| now.since(*began));
    StageSample { waiting, mean: took.checked_div(count) }
}

impl Cluster {
    /// Gives every process a new monitor, or none.
    pub(super) fn monitor_health(&mut self, is_monitored: bool) {
        self.health =
            ClusterHealth { is_monitored, epoch: self.health.epoch + 1, ..ClusterHealth::default() };
        for node in 0..self.machines.len() {
            if self.is_running(node) {
                self.process(node).health = None;
                self.start_monitor(node);
            }
        }
        self.tell_rooms();
    }

    pub(super) fn start_monitor(&mut self, node: usize) {
        if !self.health.is_monitored {
            return;
        }
        let machine = &self.machines[node];
        self.process(node).health = Some(NodeHealth {
            monitor: HealthMonitor::new(machine.clock.local(self.now), machine.id, &self.setup.raft),
            heard: BTreeMap::new(),
            operations: Default::default(),
            probe_began: self.now,
            confirmed: None,
            read_at: self.now,
            written_at: self.now,
            remedies: Remedies::default(),
        });
        self.plan_health(node, self.now, HealthStep::Round);
        self.plan_health(node, self.now, HealthStep::Probe);
    }

    pub(super) fn health_of(&self, node: usize) -> Option<&NodeHealth> {
        self.machines[node].process.as_ref()?.health.as_ref()
    }

    fn plan_health(&mut self, node: usize, at: Instant, step: HealthStep) {
        self.add(
            at,
            SimEvent::Health { node, incarnation: self.incarnation(node), epoch: self.health.epoch, step },
        );
    }

    /// Notes an operation that begins now. The monitor learns of its end only when that has come.
    pub(super) fn time_stage(&mut self, node: usize, stage: Stage, end: Instant) {
        let now = self.now;
        if let Some(health) = &mut self.process(node).health {
            health.operations[stage as usize].push_back((now, end));
        }
    }

    pub(super) fn on_health(&mut self, node: usize, epoch: u64, step: HealthStep) {
        let now = self.now;
        let local = self.machines[node].clock.local(now);
        let Some(status) = self.status(node).filter(|_| epoch == self.health.epoch) else { return };
        let process = self.process(node);
        let Some(health) = &mut process.health else { return };
        match step {
            HealthStep::Hear(from, vitals) => {
                health.heard.insert(from, HeardVitals { received_at: local, vitals: *vitals });
            }
            HealthStep::Probe if status.leader.is_none() => {
                self.plan_health(node, now.after(PROBE_RETRY), step);
            }
            HealthStep::Probe => {
                health.probe_began = now;
                let reply = Token { client: PROBER, number: epoch };
                process.requests.push_back(Request::Read { timeout: PROBE_TIMEOUT, reply });
                self.wake(node);
            }
            HealthStep::Round => {
                let peers = process.dispatcher.core().raft().peers(local);
                let in_touch: Vec<_> = peers.iter().filter(|peer| peer.active).map(|peer| peer.id).collect();
                health.heard.retain(|_, heard| local.since(heard.received_at) <= SILENCE_MAX);
                let (vitals, remedies) = health.monitor.round(&MonitorInput {
                    now: local,
                    configuration: &status.configuration.unwrap_or_default(),
                    leader: status.leader,
                    in_touch: &in_touch,
                    stages: health.operations.each_mut().map(|operations| take_sample(now, operations)),
                    staleness: health.confirmed.map(|began| now.since(began)),
                    // Simulated links have no limit of bandwidth, so load excuses no delay.
                    logged_bytes: 0,
                    heard: &health.heard,
                });
                let before = std::mem::replace(&mut health.remedies, remedies.clone());
                self.send_vitals(node, &vitals);
                if before.sick != remedies.sick || before.unfit != remedies.unfit {
                    self.tell(|| format!("n{} judges {remedies:?} by {vitals:?}", node + 1));
                    self.tell_rooms();
                }
                if let Some(to) = remedies.hand_over {
                    self.hand_over(node, status.term, to);
                }
                self.plan_health(node, self.machines[node].clock.when(remedies.next_round), step);
            }
        }
    }

    fn send_vitals(&mut self, node: usize, vitals: &Vitals) {
        for to in (0..self.machines.len()).filter(|to| *to != node) {
            if let Fate::Arrives(at, _) = self.network.send(self.now, node, to) {
                self.plan_health(to, at, HealthStep::Hear(self.machines[node].id, Box::new(vitals.clone())));
            }
        }
    }

    fn hand_over(&mut self, node: usize, term: Term, to: NodeId) {
        let successor = Self::index_of(to);
        self.tell(|| format!("n{} is sick, and hands over to n{}", node + 1, successor + 1));
        self.health.transfers.entry(term).or_insert(successor);
        let request = Request::Transfer { to: Some(to), timeout: REQUEST_TIMEOUT, reply: RequestId(0) };
        self.process(node).requests.push_back(request);
        self.wake(node);
    }

    /// Writes at a running node. Unlike a client, the canary neither waits for its previous write nor moves on.
    pub(super) fn write_canary(&mut self, node: usize) {
        let put = Txn::put("k0".into(), format!("canary {}", self.now.0).into(), Condition::Always);
        let call = ClientCall::Write(put.into());
        self.invariants.asked(&call);
        if let Some(command) = self.entry_for(self.clients.automatic(), &call) {
            self.process(node).requests.push_back(Request::Write {
                command,
                timeout: REQUEST_TIMEOUT,
                reply: CANARY,
            });
            self.wake(node);
        }
    }

    /// Takes the outcome of a probe or a canary write; a read that succeeded has no `reply`. Returns false if `token` is a client's.
    pub(super) fn end_probe(&mut self, node: usize, token: Token, reply: Option<&Reply>) -> bool {
        let now = self.now;
        let is_probe = token == Token { client: PROBER, number: self.health.epoch };
        match (&mut self.process(node).health, reply) {
            (Some(health), None) if is_probe => {
                health.confirmed = Some(health.probe_began);
                health.read_at = now;
                let next = health.probe_began.after(PROBE_INTERVAL);
                self.plan_health(node, next, HealthStep::Probe);
            }
            _ if is_probe => self.plan_health(node, now.after(PROBE_RETRY), HealthStep::Probe),
            (Some(health), Some(Reply::Ended(Ending::Answered(_)))) if token == CANARY => {
                health.written_at = now;
            }
            _ => {}
        }
        token.client == PROBER || token == CANARY
    }
}
