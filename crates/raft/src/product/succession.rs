//! How the current leader came to lead, as this node saw it.

use std::time::Duration;

use crate::paper::node::Node;
use crate::types::{Instant, NodeId, Term};
use crate::{Effect, Raft};

/// Why there was an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionCause {
    /// The leader asked the winner to take over. Only the winner knows.
    HandOver,
    /// The leader's port refused connections.
    Crash,
    /// The leader fell silent or stepped down.
    Timeout,
    /// No leader was seen since the start.
    Start,
    /// The leader was sick. The bulletins tell, not the core.
    Health,
}

impl ElectionCause {
    /// Every cause.
    pub const ALL: [Self; 5] = [Self::HandOver, Self::Crash, Self::Timeout, Self::Start, Self::Health];

    /// Returns its label in metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::HandOver => "hand_over",
            Self::Crash => "crash",
            Self::Timeout => "timeout",
            Self::Start => "start",
            Self::Health => "health",
        }
    }
}

/// The beginning of a leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Succession {
    pub term: Term,
    pub leader: NodeId,
    pub at: Instant,
    pub cause: ElectionCause,
    /// The leader before, and for how long it had not been heard.
    pub previous: Option<(NodeId, Duration)>,
}

#[derive(Default)]
pub(crate) struct LeaderHistory {
    latest: Option<Succession>,
    heard: Instant,
    /// The same without messages that may have waited in a socket, while this process stood still or the link was down.
    known_alive: Instant,
    /// When the leader was heard again after the latest long silence.
    resumed_at: Option<Instant>,
    has_refused: bool,
}

impl LeaderHistory {
    /// Returns whether the latest leader's port has refused a connection since that leader was last heard.
    pub(crate) fn has_refused(&self) -> bool {
        self.has_refused
    }

    pub(crate) fn note_refused(&mut self, peer: NodeId) {
        self.has_refused |= self.latest.is_some_and(|latest| latest.leader == peer);
    }
}

impl Node {
    /// Notes a sign of life of the current term's leader, which may be this node.
    pub(crate) fn note_leader(
        &mut self,
        now: Instant,
        leader: NodeId,
        was_asked: bool,
        out: &mut Vec<Effect>,
    ) {
        let (term, timeout) = (self.hard_state.term, self.election_timeout());
        let history = &mut self.product.leaders;
        if history.latest.is_none_or(|latest| latest.term < term) {
            let previous = history.latest.map(|latest| (latest.leader, now.since(history.known_alive)));
            let cause = match previous {
                _ if was_asked => ElectionCause::HandOver,
                None => ElectionCause::Start,
                Some(_) if history.has_refused => ElectionCause::Crash,
                Some(_) => ElectionCause::Timeout,
            };
            history.latest = Some(Succession { term, leader, at: now, cause, previous });
            // After a hand-over, the former leader is alive, and returns the writes that it held back. Its successor can be quicker.
            self.proposals.orphan_forwarded(if history.has_refused {
                now
            } else {
                history.heard.after(timeout)
            });
            self.proposals.expire_orphans(now, self.settings.rules, out);
            history.resumed_at = None;
        } else if now.since(history.heard) > timeout {
            history.resumed_at = Some(now);
        }
        // Messages that have waited come all at once. Only a leader that still leads sends more a heartbeat later.
        if history.resumed_at.is_none_or(|at| now.since(at) >= self.settings.heartbeat_interval) {
            history.known_alive = now;
        }
        history.heard = now;
        history.has_refused = false;
    }
}

/// Returns how the latest leader that this node has seen came to lead.
#[must_use]
pub fn succession(raft: &Raft) -> Option<Succession> {
    raft.node.product.leaders.latest
}
