//! Voting with a disk that may be an earlier copy of itself.
//!
//! Raft assumes that a member remembers its votes and the entries that it acknowledged. One whose volume was put back to a
//! snapshot remembers neither, and cannot always be found out. So each member that starts is told how far its peers are, and
//! votes as if it had been that far itself. A sound member loses nothing by that: a candidate that lacks a committed entry
//! cannot win anyway (paper, 5.4.1).

use crate::paper::node::Node;
use crate::types::{LogIndex, LogPosition, Term};
use crate::{HardState, Message, Promise, Signal};

/// How far the cluster was when this node started, according to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Caution {
    /// The highest term of any peer. This node may have voted in it.
    pub term: Term,
    /// The latest entry that a peer knows to be committed. This node may have acknowledged it.
    pub committed: LogPosition,
}

/// What a member's disk must hold, judging by the messages that it has sent. A later term is more, whatever the index.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct Promised {
    /// Its term is at least this one.
    pub term: Term,
    /// While it is in that term, its log reaches at least this far. Only a later leader can shorten it.
    pub index: LogIndex,
}

impl Promised {
    /// Returns what a message proves about its sender's disk, if anything.
    #[must_use]
    pub fn by(message: &Message) -> Option<Self> {
        let in_term = |term: Term| Some(Self { term, index: LogIndex(0) });
        match message {
            Message::Promise(Promise::Appended { term, match_index, .. }) => {
                Some(Self { term: *term, index: *match_index })
            }
            Message::Signal(Signal::Announce { term, index }) => Some(Self { term: *term, index: *index }),
            Message::Promise(Promise::VoteGranted { term }) => in_term(*term),
            // A candidate's own vote is durable before it asks for others. A leader's entries need not be.
            Message::Signal(Signal::RequestVote(request)) => in_term(request.term),
            Message::Signal(Signal::Append(append)) => in_term(append.term),
            Message::Signal(_) => None,
        }
    }
}

impl Node {
    /// Votes with this caution from now on.
    pub(crate) fn heed(&mut self, caution: Caution) {
        // One peer's word is not enough for a leap that would use up the terms.
        if caution.term.0.saturating_sub(self.hard_state.term.0) >= super::leap::TERM_LEAP {
            return;
        }
        if caution.term > self.hard_state.term {
            self.hard_state = HardState { term: caution.term, voted_for: None };
            self.reported.1 = caution.term;
        }
        self.product.caution = caution;
    }

    /// Whether this log is at least as up to date as the entry that a peer reported as committed.
    pub(crate) fn has_reached_peers(&self) -> bool {
        let (last, committed) = (self.log.last(), self.product.caution.committed);
        (last.term, last.index) >= (committed.term, committed.index)
    }

    /// The position that a candidate's log must reach to get this node's vote.
    pub(crate) fn position_to_beat(&self) -> LogPosition {
        if self.has_reached_peers() { self.log.last() } else { self.product.caution.committed }
    }

    /// Whether this node may have cast a vote in its current term that its disk has forgotten.
    pub(crate) fn may_have_voted(&self) -> bool {
        self.hard_state.voted_for.is_none() && self.hard_state.term <= self.product.caution.term
    }
}
