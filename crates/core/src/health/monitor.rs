//! One member's rounds: it measures itself, compares that with the others' vitals, and decides what to do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_raft::{Configuration, Settings};
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, LogIndex, NodeId, Term};

use super::diagnosis::{Comparison, SLOW_FACTOR, SlowScore};
use super::hand_over::HandOverPolicy;
use super::links::{LinkTraffic, TrafficHistory};
use super::ousting::{LeaderLink, OustingPolicy};
use super::series::{RoundSpan, Series, WINDOW, millis};
use super::timer::StageSample;
use super::vitals::{Ailment, DISK_STAGES, LinkVitals, ReadService, Stage, StageVitals, Vitals};
use crate::supervisor::{Fitness, PROBE_INTERVAL, Sacrifice};

/// Between rounds, plus up to [`ALERT_INTERVAL`]. Regular rounds could fall into step with a CPU throttle, and never see it.
const CALM_INTERVAL: Duration = Duration::from_millis(900);
/// The same after any member has seen a delay. Telling packet loss from chance takes dozens of samples.
const ALERT_INTERVAL: Duration = Duration::from_millis(100);
/// Older vitals do not show that their sender serves.
pub(crate) const FRESH_FOR: Duration = Duration::from_secs(2);
/// They still serve for comparison, since a lossy link has gaps.
const KEPT_FOR: Duration = Duration::from_secs(5);
const FLOOR_MIN: Duration = Duration::from_millis(50);
/// Lost packets and throttling delay only some samples, so the median would miss them.
const DELAY_PERCENTILE: u32 = 90;
/// Messages queue behind entries, and only the leader's links carry any. So many bytes a second excuse a millisecond.
const BYTES_PER_EXCUSED_MS: u64 = 40 << 10;

/// After so many stall timeouts, a checkpoint is stalled even if no other member has done better.
const CHECKPOINT_PATIENCE: u32 = 5;

/// A member that is behind only because of load gets so many times the patience. Probes follow each other, so the latest is up to
/// twice as old as a request takes. Requests then time out anyway.
const OVERLOAD_PATIENCE: u32 = 3;

/// A member that has just started holds requests for so long while it catches up. It is less than the timeout of etcd's clients.
const START_PATIENCE: Duration = Duration::from_secs(3);

/// Another member's vitals.
#[derive(Clone, Debug)]
pub(crate) struct HeardVitals {
    /// By this member's clock.
    pub received_at: Instant,
    pub vitals: Vitals,
}

/// What a round takes into account.
pub(crate) struct MonitorInput<'a> {
    pub now: Instant,
    pub configuration: &'a Configuration,
    pub leader: Option<NodeId>,
    pub term: Term,
    /// At a leader: the members that respond to it.
    pub in_touch: &'a [NodeId],
    /// Those of them that need entries from before `first_entry`, where this member's log begins.
    pub beyond_log: &'a [NodeId],
    pub first_entry: LogIndex,
    /// In the order of [`Stage`].
    pub stages: [StageSample; Stage::COUNT],
    /// How long ago the latest linearizable read began that has completed. One is made every second. `None` before the first.
    pub staleness: Option<Duration>,
    /// Written to the log since the start.
    pub logged_bytes: u64,
    /// The members whose disks are low. This may be one.
    pub low_disks: &'a BTreeSet<NodeId>,
    /// See [`Vitals`].
    pub is_stateless: bool,
    pub is_leaving: bool,
    /// The latest of each member.
    pub heard: &'a BTreeMap<NodeId, HeardVitals>,
    pub traffic: &'a BTreeMap<NodeId, LinkTraffic>,
}

/// What a member does about its own health and that of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedies {
    /// Why it is not ready.
    pub unfit: Option<Ailment>,
    /// It refuses requests at once, because it has no state, or cannot serve while others do.
    pub turns_clients_away: bool,
    /// Apply is held up at the others too, so being behind is no reason to be unready.
    pub is_delay_shared: bool,
    /// Members that lead only if no other can.
    pub sick: BTreeSet<NodeId>,
    /// Those of them whose disks have stalled.
    pub stalled: BTreeSet<NodeId>,
    /// The sick, and members whose disks are about to count as stalled. A leader may step down before its next vitals say why.
    pub ailing: BTreeSet<NodeId>,
    /// Transfer the leadership to this member now.
    pub hand_over: Option<NodeId>,
    /// A leader that a majority has given up. Its appends are ignored, so that another is elected.
    pub ousted: Option<NodeId>,
    pub allows_zone_transfer: bool,
    /// When the next round is due. An earlier one does no harm; a later one counts as a lack of CPU time.
    pub next_round: Instant,
}

struct PeerWatch {
    heard: HeardVitals,
    delays: Series,
}

impl PeerWatch {
    /// Returns the round trip of the latest vitals, or for how long the next ones are overdue.
    fn delay_ms(&self, now: Instant, own_id: NodeId) -> u32 {
        let HeardVitals { received_at, vitals } = &self.heard;
        let round_trip_ms =
            vitals.links.get(&own_id).map(|link| millis(received_at.since(Instant(link.echo_us))));
        // After a retransmission, the delayed vitals are at once replaced by newer ones. Only the wait for them shows the loss.
        let overdue_ms = millis(now.since(*received_at)).saturating_sub(vitals.next_ms);
        overdue_ms.max(round_trip_ms.unwrap_or(0))
    }
}

/// One member's watch over its health.
pub(crate) struct HealthMonitor {
    id: NodeId,
    stall_timeout: Duration,
    floor_ms: u32,
    planted: Planted,
    random: Random,
    last_round: Instant,
    next_round: Instant,
    stages: [Series; Stage::COUNT],
    lateness: Series,
    load: Series,
    logged_bytes: u64,
    peers: BTreeMap<NodeId, PeerWatch>,
    traffic: BTreeMap<NodeId, TrafficHistory>,
    serves_since: Option<Instant>,
    /// Since when others have served and this member has not.
    behind_since: Option<Instant>,
    others_served_at: Instant,
    turns_clients_away: bool,
    was_stateless: bool,
    is_newcomer: bool,
    last_stall: Option<Ailment>,
    slowness: SlowScore,
    policy: HandOverPolicy,
    ousting: OustingPolicy,
}

impl HealthMonitor {
    /// Returns a monitor whose first round is due at `now`.
    #[must_use]
    pub(crate) fn new(now: Instant, id: NodeId, settings: &Settings) -> Self {
        Self {
            id,
            stall_timeout: settings.disk_stall_timeout.max(settings.election_timeout * 2),
            // Whoever has lengthened the heartbeat interval expects long delays.
            floor_ms: millis(FLOOR_MIN.max(settings.heartbeat_interval / 2)),
            planted: settings.rules.into(),
            random: Random::new(id.0, now.0),
            last_round: now,
            next_round: now,
            stages: Default::default(),
            lateness: Series::default(),
            load: Series::default(),
            logged_bytes: 0,
            peers: BTreeMap::new(),
            traffic: BTreeMap::new(),
            serves_since: None,
            behind_since: None,
            others_served_at: now,
            turns_clients_away: false,
            was_stateless: false,
            is_newcomer: false,
            last_stall: None,
            slowness: SlowScore::default(),
            policy: HandOverPolicy::default(),
            ousting: OustingPolicy::new(settings),
        }
    }

    /// Returns whether a leader that was not heard for so long has fallen silent, and was not just late.
    pub(crate) fn is_silence(&self, unheard_for: Duration) -> bool {
        unheard_for >= self.ousting.patience
    }

    /// Counts a transfer to the preferred zone towards the shared pause.
    pub(crate) fn note_zone_transfer(&mut self, now: Instant) {
        self.policy.pause.note_transfer(now, false);
    }

    /// Returns the vitals to send to all other members, and what to do.
    pub(crate) fn round(&mut self, input: &MonitorInput<'_>) -> (Vitals, Remedies) {
        let now = input.now;
        let span = RoundSpan { now, length: now.since(std::mem::replace(&mut self.last_round, now)) };
        self.listen(span, input);
        let mut own = self.measure(span, input);
        let stall = self.stall(&own, self.stall_timeout).filter(|stall| self.is_unusual(*stall, &own));
        self.last_stall = stall;
        let mut remedies = self.judge_service(input, stall, &mut own);

        remedies.turns_clients_away |= self.has_yet_to_serve(input);
        remedies.ousted = self.judge_leader(input, &mut own);

        let voters = &input.configuration.voters;
        let peers = self.peers.iter().map(|(id, peer)| (*id, &peer.heard.vitals));
        let measured = own.clone();
        let members = Comparison {
            id: self.id,
            own: &measured,
            is_voter: voters.contains_key(&self.id),
            others: peers.clone().filter(|(id, _)| voters.contains_key(id)).collect(),
            majority: voters.len() / 2 + 1,
            floor_ms: self.floor_ms,
            load_ms: self.load.percentile(DELAY_PERCENTILE).unwrap_or(0),
            saturated_ms: (self.traffic.iter())
                .filter_map(|(id, traffic)| Some((*id, traffic.saturated_round_trip_ms()?)))
                .collect(),
        };
        // A stall that has ended must not linger as slowness.
        let symptom = members.symptom().filter(|_| stall.is_none());
        own.ailment = stall.or(self.slowness.advance(span.length, symptom)).or(remedies.unfit);
        own.has_symptoms = symptom.or(stall).or(remedies.unfit).is_some();
        own.is_alert |= own.ailment.is_some() || own.service == ReadService::None;
        remedies.hand_over = self.policy.decide(input, &Comparison { own: &own, ..members }, self.planted);
        remedies.allows_zone_transfer = self.policy.pause.allows_zone_transfer(now);
        own.transfers = self.policy.pause.to_share(now);

        let mut is_alert = false;
        for (id, vitals) in peers.chain([(self.id, &own)]) {
            is_alert |= vitals.is_alert;
            remedies.sick.extend(vitals.ailment.map(|_| id));
            remedies.stalled.extend(vitals.ailment.filter(|ailment| ailment.is_stall()).map(|_| id));
            remedies.ailing.extend(vitals.ailment.or(self.stall(vitals, self.stall_timeout / 2)).map(|_| id));
        }
        let jitter = self.random.up_to_twice(ALERT_INTERVAL).saturating_sub(ALERT_INTERVAL);
        let interval = jitter + if is_alert { ALERT_INTERVAL } else { CALM_INTERVAL };
        own.next_ms = millis(interval);
        self.next_round = now.after(interval);
        (own, Remedies { next_round: self.next_round, ..remedies })
    }

    /// Takes the others' vitals, and measures the links by them.
    fn listen(&mut self, span: RoundSpan, input: &MonitorInput<'_>) {
        for (id, heard) in input.heard {
            let new = || PeerWatch { heard: heard.clone(), delays: Series::default() };
            self.peers.entry(*id).or_insert_with(new).heard.clone_from(heard);
            self.policy.pause.merge(heard.received_at, heard.vitals.transfers.unwrap_or_default());
        }
        self.peers.retain(|_, peer| span.now.since(peer.heard.received_at) <= KEPT_FOR);
        for peer in self.peers.values_mut() {
            peer.delays.advance(span, Some(peer.delay_ms(span.now, self.id)));
        }
        self.traffic.retain(|id, _| input.traffic.contains_key(id));
        for (id, traffic) in input.traffic {
            self.traffic.entry(*id).or_default().add(span.now, *traffic);
        }
    }

    /// Tells the others whether this member has given up its leader, and returns the leader if a majority has.
    fn judge_leader(&mut self, input: &MonitorInput<'_>, own: &mut Vitals) -> Option<NodeId> {
        let (now, own_id, patience) = (input.now, self.id, self.ousting.patience);
        let delay = |peer: &PeerWatch| Duration::from_millis(peer.delay_ms(now, own_id).into());
        let is_lossy = |id| self.traffic.get(&id).is_some_and(|link| link.is_lossy(now, patience));
        let link = |leader| {
            let peer = self.peers.get(&leader)?;
            // While this process stood still, the leader was not to blame.
            let incoming = delay(peer).saturating_sub(now.since(self.next_round));
            // The leader's vitals may come in time while this member's do not arrive there. It drops those that are too old.
            let outgoing = peer
                .heard
                .vitals
                .links
                .get(&own_id)
                .map_or(KEPT_FOR, |link| Duration::from_millis(link.delay_ms.into()));
            let delivers_bulk =
                self.traffic.get(&leader).is_some_and(|link| link.delivers_bulk(now, patience));
            Some(LeaderLink { delay: incoming.max(outgoing), delivers_bulk, is_lossy: is_lossy(leader) })
        };
        own.given_up = self.ousting.judge(input, link);
        // Where all links are bad, another leader would do no better.
        let agrees = |id, leader| {
            self.peers.get(&id).is_some_and(|peer| {
                peer.heard.vitals.given_up == Some(leader) && delay(peer) < patience / 3 && !is_lossy(id)
            })
        };
        self.ousting.decide(input, own_id, agrees)
    }

    fn measure(&mut self, span: RoundSpan, input: &MonitorInput<'_>) -> Vitals {
        let late = span.now.since(self.next_round);
        self.lateness.advance(span, Some(millis(late)));
        let bytes =
            input.logged_bytes.saturating_sub(std::mem::replace(&mut self.logged_bytes, input.logged_bytes));
        let excused_ms =
            (bytes.saturating_mul(1000) / BYTES_PER_EXCUSED_MS).checked_div(millis(span.length).into());
        self.load.advance(span, excused_ms.and_then(|ms| ms.try_into().ok()));

        let stage = |(series, sample): (&mut Series, StageSample)| {
            // While the whole process stood still, its disk was not to blame.
            let waiting_ms = millis(sample.waiting.saturating_sub(late));
            series.advance(span, sample.mean().map(millis).max(Some(waiting_ms).filter(|ms| *ms > 0)));
            Some(StageVitals { waiting_ms, median_ms: series.percentile(50)?, peak_ms: series.peak() })
        };
        let stages: Vec<_> = self.stages.iter_mut().zip(input.stages).map(stage).collect();
        let link = |peer: &PeerWatch| LinkVitals {
            delay_ms: peer.delays.percentile(DELAY_PERCENTILE).unwrap_or(0),
            echo_us: Instant(peer.heard.vitals.sent_us).after(span.now.since(peer.heard.received_at)).0,
        };
        let delays = self.peers.values().map(|peer| peer.delays.peak()).chain([self.lateness.peak()]);
        let is_alert =
            delays.chain(stages.iter().flatten().map(|stage| stage.waiting_ms)).any(|ms| ms > self.floor_ms);
        Vitals {
            sent_us: span.now.0,
            stages,
            late_ms: self.lateness.percentile(DELAY_PERCENTILE).unwrap_or(0),
            links: self.peers.iter().map(|(id, peer)| (*id, link(peer))).collect(),
            is_alert,
            is_stateless: input.is_stateless,
            first_entry: input.is_stateless.then_some(input.first_entry),
            is_leaving: input.is_leaving,
            ..Vitals::default()
        }
    }

    fn stall(&self, vitals: &Vitals, after: Duration) -> Option<Ailment> {
        let after_ms = millis(after).max(self.floor_ms);
        let is_stalled = |stage| vitals.stage(stage).is_some_and(|stage| stage.waiting_ms >= after_ms);
        DISK_STAGES.into_iter().find(|(stage, _)| is_stalled(*stage)).map(|(_, stall)| stall)
    }

    /// A checkpoint has many flushes and no client waits for it, so on equal disks a long one is only work.
    fn is_unusual(&self, stall: Ailment, own: &Vitals) -> bool {
        let waiting_ms = |stage| own.stage(stage).map_or(0, |stage| stage.waiting_ms);
        let (stalled_ms, timeout_ms) = (waiting_ms(Stage::Checkpoint), millis(self.stall_timeout));
        let is_better = |peer: &PeerWatch| {
            // Disks that share a cause slow down together, so a checkpoint from before this one began proves nothing.
            let is_later = stalled_ms > millis(WINDOW + CALM_INTERVAL + ALERT_INTERVAL);
            let successor_ms = peer.heard.vitals.completed_ms(Stage::Checkpoint).filter(|_| is_later);
            Sacrifice::Leadership { stalled_ms, successor_ms }.is_allowed(self.planted)
        };
        stall != Ailment::CheckpointStalled
            || self.last_stall == Some(stall)
            || self.peers.is_empty()
            || self.peers.values().any(is_better)
            || waiting_ms(Stage::Apply) >= timeout_ms / 3
            || stalled_ms >= timeout_ms.saturating_mul(CHECKPOINT_PATIENCE)
    }

    /// Returns whether requests would only wait for a snapshot, or for a long way through the log. That is no sickness, but a member
    /// that holds them is worse than one that is down.
    fn has_yet_to_serve(&mut self, input: &MonitorInput<'_>) -> bool {
        // Installers send their first requests to a node that is still joining, and rely on the wait.
        self.is_newcomer |= !input.configuration.is_voter(self.id);
        let is_far_behind = !self.is_newcomer
            && self.behind_since.is_some_and(|since| input.now.since(since) >= START_PATIENCE);
        self.was_stateless |= input.is_stateless;
        input.is_stateless || (input.staleness.is_none() && (self.was_stateless || is_far_behind))
    }

    /// Decides whether clients should come here.
    fn judge_service(
        &mut self,
        input: &MonitorInput<'_>,
        stall: Option<Ailment>,
        own: &mut Vitals,
    ) -> Remedies {
        let now = input.now;
        // With less, the phases of the members' probes would decide who seems to be behind.
        let patience = self.stall_timeout.max(PROBE_INTERVAL * 3);
        let unserved_for = input.staleness.map(|staleness| staleness.saturating_sub(PROBE_INTERVAL));
        let serves = !input.is_stateless && unserved_for.is_some_and(|time| time <= patience / 3);
        self.serves_since = serves.then(|| self.serves_since.unwrap_or(now));
        own.service = match self.serves_since {
            None => ReadService::None,
            Some(since) if now.since(since) < patience => ReadService::Resumed,
            Some(_) => ReadService::Steady,
        };

        let is_fresh_voter = |(id, peer): &(&NodeId, &PeerWatch)| {
            input.configuration.is_voter(**id) && now.since(peer.heard.received_at) <= FRESH_FOR
        };
        let others = self.peers.iter().filter(is_fresh_voter).map(|(_, peer)| &peer.heard.vitals);
        let peak_ms = |vitals: &Vitals, stage| vitals.stage(stage).map_or(0, |stage| stage.peak_ms);
        let is_steady = |theirs: &&Vitals| theirs.service == ReadService::Steady;
        let is_delay_shared = !others.clone().any(|theirs| is_steady(&theirs))
            && others.clone().any(|theirs| peak_ms(theirs, Stage::Apply) >= millis(patience / 3));

        // A quorum commits at the pace of its quicker members, so a flood of writes leaves a sound one behind.
        let is_overloaded = self.load.percentile(DELAY_PERCENTILE) > Some(self.floor_ms)
            && stall.is_none()
            && own.stage(Stage::Apply).is_some_and(|apply| apply.waiting_ms < millis(patience / 3));
        let stale_after =
            if is_overloaded && !self.turns_clients_away { patience * OVERLOAD_PATIENCE } else { patience };
        let is_stale = input.is_stateless || unserved_for.is_some_and(|time| time >= stale_after);
        let fitness = if serves { Fitness::of(stall) } else { Fitness::Behind };
        let is_fitter = |theirs: &&Vitals| {
            let other = (!theirs.is_leaving && !theirs.is_stateless).then(|| Fitness::of(theirs.ailment));
            Sacrifice::Clients { own: fitness, other }.is_allowed(self.planted)
        };
        let mut serving = others.clone().filter(is_fitter).filter(is_steady);
        let others_serve = serving.clone().next().is_some();

        // After a pause or a partition, the member gets a moment to catch up.
        self.behind_since = (others_serve && !serves).then(|| self.behind_since.unwrap_or(now));
        let is_left_behind = self.behind_since.is_some_and(|since| now.since(since) >= PROBE_INTERVAL);
        // These two fail clients although the probe succeeds. A stalled checkpoint does no harm until apply waits for it.
        let blocked = stall.and_then(Ailment::stalled_stage).filter(|stage| *stage != Stage::Checkpoint);
        let is_blocked_alone = blocked.is_some_and(|stage| {
            serving.any(|theirs| peak_ms(theirs, stage) <= peak_ms(own, stage) / SLOW_FACTOR)
        });
        // It outlasts an election among the others, but not their loss: the last member must be of what use it can.
        if others_serve {
            self.others_served_at = now;
        }
        let may_others_serve = now.since(self.others_served_at) < patience * 3;
        let is_still_blocked = blocked.is_some() && others.clone().any(|theirs| is_fitter(&theirs));
        let is_still_unfit = self.turns_clients_away && may_others_serve && (is_stale || is_still_blocked);
        self.turns_clients_away = is_blocked_alone || (is_stale && is_left_behind) || is_still_unfit;
        // A sole voter keeps leading with a stalled log, and its probe keeps succeeding.
        let stops_all_writes =
            blocked == Some(Stage::Log) && input.configuration.voters.keys().eq([&self.id]);
        let is_unfit = stops_all_writes
            || input.is_stateless
            || self.turns_clients_away
            || (is_stale && stall.is_some() && !is_delay_shared);
        Remedies {
            unfit: is_unfit.then(|| stall.unwrap_or(Ailment::Stuck)),
            turns_clients_away: self.turns_clients_away,
            is_delay_shared,
            ..Remedies::default()
        }
    }
}
