//! All that the web UI needs to draw any moment of a run. Times are microseconds since its start, and nodes are numbered from 1.

use serde::Serialize;

use super::fields::Fields;

#[derive(Default, Serialize)]
pub(super) struct Recording {
    pub(super) until: u64,
    /// The run cannot go beyond this.
    pub(super) limit: u64,
    /// Why it has ended early.
    pub(super) failure: Option<String>,
    pub(super) events: Vec<ToldEvent>,
    pub(super) messages: Vec<MessageFlight>,
    /// What the messages contain. Most are heartbeats with equal fields, which share an element.
    pub(super) contents: Vec<Fields>,
    pub(super) nodes: Vec<NodeTracks>,
    /// The directions that are cut.
    pub(super) cuts: Track<Vec<(usize, usize)>>,
    pub(super) pre_vote: Track<bool>,
}

impl Recording {
    /// Returns the index of `fields` in `contents`, and adds them if they are new.
    pub(super) fn content_index(&mut self, fields: Fields) -> usize {
        self.contents.iter().rposition(|known| *known == fields).unwrap_or_else(|| {
            self.contents.push(fields);
            self.contents.len() - 1
        })
    }
}

/// A value's changes, each with its time.
#[derive(Default, Serialize)]
pub(super) struct Track<T>(pub(super) Vec<(u64, T)>);

impl<T: PartialEq> Track<T> {
    pub(super) fn last(&self) -> Option<&T> {
        self.0.last().map(|(_, value)| value)
    }

    pub(super) fn set(&mut self, at: u64, value: T) {
        if self.last() != Some(&value) {
            self.0.push((at, value));
        }
    }
}

#[derive(Default, Serialize)]
pub(super) struct NodeTracks {
    pub(super) state: Track<ShownNode>,
    /// When it expires.
    pub(super) timer: Track<Option<u64>>,
    /// The last entries: index, term and content.
    pub(super) log: Track<Vec<(u64, u64, String)>>,
    pub(super) election: Track<ShownElection>,
    /// At a leader, each follower with its match index.
    pub(super) matched: Track<Vec<(usize, u64)>>,
}

/// What a node knows of the election of its term.
#[derive(Default, PartialEq, Serialize)]
pub(super) struct ShownElection {
    pub(super) leader: Option<u64>,
    /// As it is on the node's disk.
    pub(super) voted_for: Option<u64>,
    /// The nodes whose votes have reached a candidate or leader, or whose pre-votes have reached a pre-candidate.
    pub(super) votes: Vec<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize)]
pub(super) struct ShownNode {
    pub(super) role: &'static str,
    pub(super) term: u64,
    pub(super) commit: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EventWeight {
    Action,
    Main,
    /// Heartbeats, flushes, and messages that repeat a decision.
    Detail,
}

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct ToldEvent {
    pub(super) at: u64,
    pub(super) weight: EventWeight,
    pub(super) text: String,
}

#[derive(Serialize)]
pub(super) struct MessageFlight {
    /// For the action `drop`. A message on a cut link has none.
    pub(super) id: Option<u64>,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) kind: &'static str,
    /// An index into [`Recording::contents`].
    pub(super) content: usize,
    pub(super) sent: u64,
    pub(super) arrives: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lost: Option<u64>,
}
