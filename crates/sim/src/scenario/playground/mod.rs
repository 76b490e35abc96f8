//! The playground: a simulated cluster on which a learner acts.
//!
//! The simulator is deterministic, so a node keeps nothing between requests. Each replays a [script](script) from its start
//! and returns a [recording](recording), in which the web UI moves back and forth by itself.

mod fields;
mod recording;
mod script;
mod shortcuts;
#[cfg(test)]
mod tests;

use std::ops::Range;

use fields::fields_of;
use kuberaft_plant::Planted;
use kuberaft_raft::RoleName;
use kuberaft_types::Instant;
use recording::{EventWeight, MessageFlight, NodeTracks, Recording, ShownElection, ShownNode, ToldEvent};
pub use script::PlaygroundScript;
use script::{LearnerAction, RUN_MICROS_MAX};

use super::narrator::{Draft, Narrator, name};
use super::stage::new_cluster;
use super::story::StepKind;
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::trace::Happening;

/// A hundred times that of a data centre, so that messages and timers can be seen at the same speed.
const DELAY_MICROS: u64 = 15_000;
/// Bounds the CPU time, whatever the actions set off.
const STEPS_MAX: u64 = 100_000;
const ENTRIES_SHOWN: usize = 8;

impl PlaygroundScript {
    /// Plays the run, and returns its recording as JSON.
    #[must_use]
    pub fn play(&self) -> Vec<u8> {
        serde_json::to_vec(&self.record()).unwrap_or_default()
    }

    fn record(&self) -> Recording {
        let mut playground = Playground::new(self);
        let played = self
            .actions
            .iter()
            .try_for_each(|(at, action)| playground.run_to(*at).and_then(|()| playground.act(action)));
        let failure = played.and_then(|()| playground.run_to(self.until)).err();
        let until = playground.now();
        let limit = if failure.is_some() { until } else { RUN_MICROS_MAX };
        Recording { until, limit, failure, ..playground.recording }
    }
}

struct Playground {
    cluster: Cluster,
    narrator: Narrator,
    /// The cluster's time when the learner takes over.
    origin: u64,
    /// The id of the last message that is recorded.
    last_message: u64,
    recording: Recording,
}

impl Playground {
    fn new(script: &PlaygroundScript) -> Self {
        let (mut cluster, mut narrator, opening) = if let Some(scenario) = script.scenario {
            let stage = scenario.staged(script.seed, Planted::NONE, |_| ());
            (stage.cluster, stage.narrator, "the nodes are as the lesson has left them")
        } else {
            let mut cluster = new_cluster(script.seed, script.nodes, Planted::NONE, |_| (), |_| ());
            cluster.run_until(Instant(RUN_MICROS_MAX), |cluster| {
                (0..script.nodes).all(|node| cluster.is_running(node))
            });
            let mut narrator = Narrator::new(script.nodes);
            narrator.tell(&cluster.trace.take(), &cluster.trace);
            (
                cluster,
                narrator,
                "all nodes start as followers, and the first whose timer expires will ask for votes",
            )
        };
        narrator.tells_heartbeats = true;
        cluster.network.traits.delay_least = DELAY_MICROS;
        cluster.network.traits.delay_mean = DELAY_MICROS / 8;
        // As in the paper, a sender does not learn of a loss.
        cluster.network.traits.told = 0;
        for node in 0..script.nodes {
            cluster.hold_elections(node, false);
        }
        let mut playground = Self {
            origin: cluster.now().0,
            last_message: cluster.in_flight(0).last().map_or(0, |message| message.id),
            cluster,
            narrator,
            recording: Recording {
                nodes: (0..script.nodes).map(|_| NodeTracks::default()).collect(),
                ..Recording::default()
            },
        };
        playground.tell(EventWeight::Main, opening.into());
        playground.record_settings();
        playground.record_logs();
        playground.observe();
        playground
    }

    fn now(&self) -> u64 {
        self.cluster.now().0 - self.origin
    }

    fn nodes(&self) -> Range<usize> {
        0..self.recording.nodes.len()
    }

    /// Whether a node is running or starting.
    fn is_up(&self, node: usize) -> bool {
        self.cluster.applied(node).is_some()
    }

    fn run_to(&mut self, at: u64) -> Result<(), String> {
        let until = Instant(self.origin + at);
        loop {
            if let Some(violation) = self.cluster.violation() {
                return Err(format!(
                    "this run breaks the rule that {}, so please report its link as a bug",
                    violation.broken.rule
                ));
            }
            if self.cluster.events() > STEPS_MAX {
                return Err("this run has too many events to go on".into());
            }
            if self.cluster.next_at().is_none_or(|next| next > until) {
                self.cluster.run_to(until);
                return Ok(());
            }
            // Reading all nodes after each step would take a third of the time.
            let changing = self.cluster.next_node().map_or(self.nodes(), |node| node..node + 1);
            self.cluster.step();
            self.observe_nodes(changing);
        }
    }

    /// An action that makes no sense at its time has no effect. A link may have been edited, or come from another version.
    fn act(&mut self, action: &LearnerAction) -> Result<(), String> {
        let cluster = &mut self.cluster;
        let text = match *action {
            LearnerAction::Write { node, ref value } => {
                cluster.put_as_new_client(node, "x", value);
                self.observe();
                return Ok(());
            }
            LearnerAction::SplitVote => return self.split_vote(),
            LearnerAction::Partition => self.partition(),
            LearnerAction::Heal => self.heal(),
            LearnerAction::Stop(node) if cluster.applied(node).is_some() => {
                cluster.crash(node, Crash::PowerLost, "the learner stops it");
                format!("you stop {}, which keeps only what is on its disk", name(node))
            }
            LearnerAction::Start(node) if cluster.applied(node).is_none() => {
                cluster.restart(node);
                format!("you restart {}", name(node))
            }
            LearnerAction::Expire(node) if cluster.is_running(node) => {
                cluster.expire_timer(node);
                format!("you make {}'s timer expire", name(node))
            }
            LearnerAction::Expire(node) if cluster.applied(node).is_some() => {
                format!("{} is still starting, and has no timer yet", name(node))
            }
            LearnerAction::Stop(node) | LearnerAction::Expire(node) => {
                format!("{} is not running", name(node))
            }
            LearnerAction::Start(node) => format!("{} is already running", name(node)),
            LearnerAction::Link { node, other, is_cut } => self.set_links(node, other, is_cut),
            LearnerAction::Drop(id) => match self.lose(|message| message.id == Some(id)) {
                Some(MessageFlight { kind, from, to, .. }) => {
                    format!("you drop the {kind} from n{from} to n{to}")
                }
                None => "the message to drop is not in flight".into(),
            },
            LearnerAction::PreVote(is_on) => {
                cluster.set_pre_vote(is_on);
                let effect = if is_on {
                    "on, so a node first asks whether it could win"
                } else {
                    "off, so every timeout begins a new term"
                };
                format!("you turn PreVote {effect}")
            }
        };
        self.tell(EventWeight::Action, text);
        self.record_settings();
        self.observe();
        Ok(())
    }

    fn set_links(&mut self, node: usize, other: Option<usize>, is_cut: bool) -> String {
        for peer in self.nodes().filter(|peer| *peer != node && other.is_none_or(|other| other == *peer)) {
            self.set_link(node, peer, is_cut);
        }
        let verb = if is_cut { "cut" } else { "restore" };
        match other {
            Some(other) => format!("you {verb} the link between {} and {}", name(node), name(other)),
            None => format!("you {verb} all links of {}", name(node)),
        }
    }

    fn set_link(&mut self, node: usize, peer: usize, is_cut: bool) {
        for (from, to) in [(node, peer), (peer, node)] {
            self.cluster.network.set_cut(from, to, is_cut);
            // They would be lost on arrival, and look as if they had got through.
            self.lose(|message| is_cut && (message.from, message.to) == (from + 1, to + 1));
        }
    }

    /// Drops the messages in flight that match, and returns the last.
    fn lose(&mut self, matches: impl Fn(&MessageFlight) -> bool) -> Option<&MessageFlight> {
        let now = self.now();
        let mut last = None;
        for message in
            self.recording.messages.iter_mut().filter(|message| message.arrives > now && matches(message))
        {
            if let (Some(id), None) = (message.id, message.lost) {
                self.cluster.drop_message(id);
                message.lost = Some(now);
                last = Some(&*message);
            }
        }
        last
    }

    fn tell(&mut self, weight: EventWeight, text: String) {
        self.recording.events.push(ToldEvent { at: self.now(), weight, text });
    }

    /// Records what has happened since the last call.
    fn observe(&mut self) {
        self.observe_nodes(self.nodes());
    }

    fn observe_nodes(&mut self, changed: Range<usize>) {
        let happened = self.cluster.trace.take();
        let drafts = self.narrator.tell(&happened, &self.cluster.trace);
        self.record_messages(&drafts, &happened);
        for draft in drafts {
            self.tell(weight_of(&draft), draft.text);
        }
        if happened
            .iter()
            .any(|(_, what)| matches!(what, Happening::Appending { .. } | Happening::Started { .. }))
        {
            self.record_logs();
        }
        for node in changed {
            self.record_node(node);
        }
    }

    fn record_node(&mut self, node: usize) {
        let now = self.now();
        let is_up = self.is_up(node);
        let tracks = &mut self.recording.nodes[node];
        tracks.timer.set(now, self.cluster.timer(node).map(|at| at.0.saturating_sub(self.origin)));
        let matched = self.cluster.match_indexes(node).into_iter();
        tracks.matched.set(now, matched.map(|(peer, index)| (peer + 1, index.0)).collect());
        let Some(status) = self.cluster.status(node) else {
            let role = if is_up { "starting" } else { "down" };
            let before = tracks.state.last().copied().unwrap_or_default();
            tracks.state.set(now, ShownNode { role, ..before });
            // Its vote is on its disk, and the rest is forgotten.
            let voted_for = tracks.election.last().and_then(|election| election.voted_for);
            tracks.election.set(now, ShownElection { voted_for, ..ShownElection::default() });
            return;
        };
        let role = status.role.as_str();
        tracks.state.set(now, ShownNode { role, term: status.term.0, commit: status.commit_index.0 });
        let votes = match status.role {
            RoleName::Follower => Vec::new(),
            RoleName::PreCandidate => self.narrator.pre_voters(node),
            RoleName::Candidate | RoleName::Leader => self.narrator.voters(node, status.term),
        };
        let election = ShownElection {
            leader: status.leader.map(|id| id.0),
            voted_for: self.cluster.durable_vote(node, status.term).map(|id| id.0),
            votes: votes.into_iter().map(|voter| voter + 1).collect(),
        };
        tracks.election.set(now, election);
    }

    fn record_messages(&mut self, drafts: &[Draft], happened: &[(Instant, Happening)]) {
        let now = self.now();
        let messages = happened.iter().filter_map(|(_, what)| match what {
            Happening::Sent { message, .. } => Some(message),
            _ => None,
        });
        // The narrator tells of every message, heartbeats included, in the order of sending.
        for (sent, message) in drafts.iter().flat_map(|draft| &draft.messages).zip(messages) {
            let content = self.recording.content_index(fields_of(message));
            let flight = self.cluster.in_flight(self.last_message).into_iter().next();
            let flight = flight.filter(|next| (next.from + 1, next.to + 1) == (sent.from, sent.to));
            let id = flight.as_ref().map(|flight| flight.id);
            self.last_message = id.unwrap_or(self.last_message);
            self.recording.messages.push(MessageFlight {
                id,
                from: sent.from,
                to: sent.to,
                kind: sent.kind,
                content,
                sent: now,
                arrives: flight.map_or(now + DELAY_MICROS, |flight| flight.arrives.0 - self.origin),
                // It is drawn as far as the cut.
                lost: id.is_none().then_some(now + DELAY_MICROS / 2),
            });
        }
    }

    fn record_logs(&mut self) {
        let now = self.now();
        for (node, tracks) in self.recording.nodes.iter_mut().enumerate() {
            tracks.log.set(now, self.narrator.last_entries(node, ENTRIES_SHOWN));
        }
    }

    fn record_settings(&mut self) {
        let nodes = self.recording.nodes.len();
        let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        let cuts = links.filter(|(from, to)| from != to && self.cluster.network.is_cut(*from, *to));
        self.recording.cuts.set(self.now(), cuts.map(|(from, to)| (from + 1, to + 1)).collect());
        self.recording.pre_vote.set(self.now(), self.cluster.setup().raft.pre_vote);
    }
}

fn weight_of(draft: &Draft) -> EventWeight {
    let is_routine = |kind| {
        matches!(kind, "Heartbeat" | "HeartbeatReply" | "PreVoteGranted" | "VoteGranted" | "VoteRefused")
    };
    match draft.kind {
        StepKind::Ask => EventWeight::Action,
        StepKind::Durable | StepKind::Arrival | StepKind::Apply => EventWeight::Detail,
        _ if draft.detail || draft.messages.iter().any(|sent| is_routine(sent.kind)) => EventWeight::Detail,
        _ => EventWeight::Main,
    }
}
