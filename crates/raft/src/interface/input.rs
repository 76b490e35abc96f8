//! All that can change a node: the events of any Raft, and what only kuberaft measures.

use std::collections::BTreeSet;

use kuberaft_types::internal::WallTime;

use crate::Event;
use crate::product::advice::Advice;
use crate::product::caution::Caution;
use crate::product::room::DiskFacts;
use crate::types::{Instant, LogIndex, NodeId, ReadId};

/// What [`Raft::step`](crate::Raft::step) takes.
#[derive(Debug)]
pub enum Input {
    /// What every caller passes.
    Event(Event),
    /// How the own disk stands now.
    Disk(DiskFacts),
    /// What the supervisor advises now.
    Advice(Box<Advice>),
    /// The members that have watchers, and so learn of each commit at once.
    Watched(BTreeSet<NodeId>),
    /// The connection to this peer broke, and a new one was refused.
    Refused(NodeId),
    /// A message of this peer is taking long, and its bytes keep arriving.
    Receiving(NodeId),
    /// What the wall clock shows now. A node that is never told records no times.
    WallClock(WallTime),
    /// Reads that the leader of the present term has confirmed by other means than [`Event::Read`].
    Confirmed {
        /// The reads.
        ids: Vec<ReadId>,
        /// When they are refused if they were not served.
        deadline: Instant,
        /// The leader's commit index.
        index: LogIndex,
        /// As in [`Signal::ReadIndexAt`](crate::Signal::ReadIndexAt).
        announced: LogIndex,
    },
    /// At the leader: such reads of another member wait for an announced index.
    Awaited {
        /// The member.
        peer: NodeId,
        /// The announced index.
        index: LogIndex,
    },
    /// Turns pre-votes on or off from the next timeout on, for the playground.
    PreVote(bool),
    /// Before the first event: what the start has applied is less than what is committed.
    Replayed {
        /// Where apply stands. `None` if there is no state.
        applied: Option<LogIndex>,
        /// The replay has dropped the entries up to here.
        dropped_through: LogIndex,
    },
    /// Before the first event: how far the peers were at the start.
    Caution(Caution),
    /// Before the first event: lets apply run up to a window ahead of the flush. The caller must keep checkpoints at or below
    /// [`settled_index`](crate::internal::settled_index).
    ApplyAheadOfFlush,
}

impl From<Event> for Input {
    fn from(event: Event) -> Self {
        Self::Event(event)
    }
}
