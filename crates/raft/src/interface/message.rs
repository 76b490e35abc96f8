//! What nodes say to each other.
//!
//! Two families, told apart by type: a [`Signal`] depends on no flush that is still to come, and may leave at
//! once; a [`Promise`] may leave only when the append it speaks of is durable. Only
//! [`LogInput::Acknowledge`](crate::LogInput::Acknowledge) can carry a promise, and it names the append to wait for.

use bytes::Bytes;
use serde::Serialize;

use crate::paper::node::Node;
use crate::types::{LogIndex, LogPosition, NodeId, ProposalId, ReadId, Session, StateDigest, Term};
use crate::{Entry, LeaseAnswer, LeaseQuestion, Refusal};

/// Anything that arrives from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Waits for no flush.
    Signal(Signal),
    /// Rests on what the sender's disk holds.
    Promise(Promise),
}

/// How much a message carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageSize {
    /// Entries, forwarded commands or answers.
    pub items: usize,
    /// What the entries or commands hold, in bytes.
    pub bytes: usize,
}

/// What a message is about, for those who watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MessageSummary {
    /// Its name, as in `RequestVote`. An append without entries is a `Heartbeat`.
    pub message: &'static str,
    /// The term that it is about.
    pub term: Option<Term>,
    /// The last entry that it is about.
    pub index: Option<LogIndex>,
}

impl Message {
    /// What it is about.
    #[must_use]
    pub fn summary(&self) -> MessageSummary {
        let signal = match self {
            Self::Promise(Promise::VoteGranted { term }) => return summary("VoteGranted", *term, None),
            Self::Promise(Promise::Appended { term, match_index, .. }) => {
                return summary("Appended", *term, *match_index);
            }
            Self::Signal(signal) => signal,
        };
        match signal {
            Signal::PreVote(request) => summary("PreVote", request.term, None),
            Signal::RequestVote(request) => summary("RequestVote", request.term, None),
            Signal::PreVoteGranted { term } => summary("PreVoteGranted", *term, None),
            Signal::VoteRefused { term, .. } => summary("VoteRefused", *term, None),
            Signal::Append(append) => match append.entries.last() {
                None => summary("Heartbeat", append.term, append.commit_index),
                Some(last) => summary("AppendEntries", append.term, last.index),
            },
            Signal::AppendRejected { term, prev, .. } => summary("AppendRejected", *term, prev.index),
            Signal::RoundEcho { term, .. } => summary("HeartbeatReply", *term, None),
            Signal::Announce { term, index } => summary("Announce", *term, *index),
            Signal::Forward { .. } => summary("Forward", None, None),
            Signal::Forwarded { .. } => summary("Forwarded", None, None),
            Signal::ReadIndex { .. } => summary("ReadIndex", None, None),
            Signal::ReadIndexAt { term, index, .. } => summary("ReadIndexAt", *term, *index),
            Signal::ReadIndexRefused { .. } => summary("ReadIndexRefused", None, None),
            Signal::TimeoutNow { term } => summary("TimeoutNow", *term, None),
            Signal::Removed { index } => summary("Removed", None, *index),
            Signal::LostData { term, match_index, .. } => summary("LostData", *term, *match_index),
            Signal::LeaseQuestion(question) => summary("LeaseQuestion", question.term, None),
            Signal::LeaseAnswer(answer) => summary("LeaseAnswer", answer.term, None),
            Signal::StateDigests { digests } => {
                summary("StateDigests", None, digests.first().map(|(index, _)| *index))
            }
        }
    }
}

fn summary(
    message: &'static str,
    term: impl Into<Option<Term>>,
    index: impl Into<Option<LogIndex>>,
) -> MessageSummary {
    MessageSummary { message, term: term.into(), index: index.into() }
}

/// A message that may leave without waiting for a flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Would you vote for me? (thesis, 9.6). Changes nothing at the receiver.
    PreVote(VoteRequest),
    /// Vote for me (paper, 5.2).
    RequestVote(VoteRequest),
    /// Yes to a [`Signal::PreVote`] for `term`.
    PreVoteGranted {
        /// The term that was asked about.
        term: Term,
    },
    /// No to a vote or pre-vote request.
    VoteRefused {
        /// The refusing node's own term.
        term: Term,
        /// Whether a pre-vote was asked for.
        pre_vote: bool,
    },
    /// `AppendEntries`; without entries it is the heartbeat (paper, 5.3).
    Append(Append),
    /// The receiver's log does not hold `prev` of an append, or the append's term is old.
    AppendRejected {
        /// The receiver's own term.
        term: Term,
        /// Session that the append named.
        session: Session,
        /// The position that did not match.
        prev: LogPosition,
        /// The last position at or below `prev` that the receiver's log may share with the leader's.
        hint: LogPosition,
    },
    /// An append of this read round has arrived; says nothing about its entries, so it never waits for the disk.
    RoundEcho {
        /// The leader's term.
        term: Term,
        /// Session that the append named.
        session: Session,
        /// Latest round seen from this leader.
        round: u64,
        /// For how long the sender promises to ignore other candidates after it heard this leader, in milliseconds,
        /// even if it restarts; 0: no promise. The lease of a leader depends on it (thesis, 6.4.1).
        stickiness_ms: u32,
        /// How far the sender's log is durable, whoever wrote it. It has committed no more than this by a [`Signal::Announce`].
        durable: LogIndex,
    },
    /// The leader's log is durable up to `index`, and it and the receiver are a majority. See
    /// [`Settings::follower_commit_level`](crate::Settings::follower_commit_level).
    ///
    /// It is sent only once the flush is over, so it waits for nothing more.
    Announce {
        /// The leader's term.
        term: Term,
        /// Its last durable entry, or an earlier one.
        index: LogIndex,
    },
    /// A follower's clients' writes, for the leader to propose. Never forwarded again.
    Forward {
        /// Id at the follower, and the command.
        proposals: Vec<(ProposalId, Bytes)>,
    },
    /// What became of forwarded writes: where they were appended, or why they were not.
    Forwarded {
        /// One for each proposal of a [`Signal::Forward`], in its order.
        answers: Vec<ForwardAnswer>,
    },
    /// A follower asks for a read index (thesis, 6.4) on behalf of all its waiting reads.
    ReadIndex {
        /// The follower's batch.
        id: ReadId,
    },
    /// The answer to [`Signal::ReadIndex`]: reads are linearizable once `index` and `announced` are applied.
    ReadIndexAt {
        /// The follower's batch.
        id: ReadId,
        /// The leader's term.
        term: Term,
        /// The leader's commit index when it was confirmed to be the leader.
        index: LogIndex,
        /// A later entry that a follower may have committed by a [`Signal::Announce`], or 0. It is not known to be committed.
        announced: LogIndex,
    },
    /// The leader could not confirm that it leads; or the receiver is none.
    ReadIndexRefused {
        /// The follower's batch.
        id: ReadId,
    },
    /// The leader of `term` asks the receiver to start an election at once (thesis, 3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// The receiver was removed from the cluster by the committed entry `index`.
    Removed {
        /// The configuration that removed it.
        index: LogIndex,
    },
    /// The receiver acknowledged entries up to `match_index` in this session, and now says that it lacks them.
    LostData {
        /// The leader's term.
        term: Term,
        /// The receiver's session.
        session: Session,
        /// What it had acknowledged.
        match_index: LogIndex,
    },
    /// Digests of the sender's state, each after the entry named, newest first.
    StateDigests {
        /// At most [`STATE_DIGESTS_MAX`](crate::STATE_DIGESTS_MAX).
        digests: Vec<(LogIndex, StateDigest)>,
    },
    /// For kuberaft's leases. A node never sends it, and ignores it.
    #[doc(hidden)]
    LeaseQuestion(Box<LeaseQuestion>),
    /// The same.
    #[doc(hidden)]
    LeaseAnswer(Box<LeaseAnswer>),
}

/// Where a forwarded write was appended, or why it was not.
pub type ForwardAnswer = (ProposalId, Result<LogPosition, Refusal>);

/// A message that depends on a durable append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Promise {
    /// The sender voted for the receiver in `term` and will not vote for another.
    VoteGranted {
        /// Term of the vote.
        term: Term,
    },
    /// The sender's log equals the leader's up to `match_index`, durably.
    Appended {
        /// The leader's term.
        term: Term,
        /// Session that the append named.
        session: Session,
        /// Last index known to match and to be durable.
        match_index: LogIndex,
        /// Latest read round seen from this leader.
        round: u64,
        /// As in [`Signal::RoundEcho`].
        stickiness_ms: u32,
    },
}

/// Arguments of `RequestVote` and of `PreVote` (paper, figure 2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    /// The term that the candidate asks for; for a pre-vote the one it would start.
    pub term: Term,
    /// Last entry of the candidate's log.
    pub last: LogPosition,
    /// The leader itself asked the candidate to take over: a living leader is no reason to ignore it (thesis, 3.10).
    pub transfer: bool,
    /// How long the candidate waits for votes at the least, in milliseconds; 0: as long as the receiver would.
    pub election_timeout_ms: u32,
}

/// Arguments of `AppendEntries` (paper, figure 2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The leader's term.
    pub term: Term,
    /// The receiver's session in the leader's configuration.
    pub session: Session,
    /// The entry before the first one sent.
    pub prev: LogPosition,
    /// In order, without gaps; empty for a heartbeat.
    pub entries: Vec<Entry>,
    /// The leader's commit index.
    pub commit_index: LogIndex,
    /// The leader's latest read round; echoed.
    pub round: u64,
    /// The leader has not heard the receiver for an election timeout: nothing that the receiver sends arrives.
    pub unheard: bool,
    /// The election timeout that slow links or disks need, in milliseconds; 0: the receiver's own.
    pub election_timeout_ms: u32,
}

impl Message {
    /// The forwarded writes that it carries.
    #[must_use]
    pub fn forwarded(&self) -> Vec<ProposalId> {
        match self {
            Self::Signal(Signal::Forward { proposals }) => proposals.iter().map(|(id, _)| *id).collect(),
            Self::Signal(_) | Self::Promise(_) => Vec::new(),
        }
    }

    /// The sender's term, where the message tells it and it means anything to the receiver's own.
    pub(crate) fn term(&self) -> Option<Term> {
        match self {
            Self::Signal(signal) => match signal {
                Signal::RequestVote(request) => Some(request.term),
                Signal::VoteRefused { term, .. }
                | Signal::AppendRejected { term, .. }
                | Signal::RoundEcho { term, .. }
                | Signal::Announce { term, .. }
                | Signal::ReadIndexAt { term, .. }
                | Signal::TimeoutNow { term }
                | Signal::LostData { term, .. } => Some(*term),
                Signal::Append(append) => Some(append.term),
                // The term of a pre-vote is one that may never come to be.
                Signal::PreVote(_)
                | Signal::PreVoteGranted { .. }
                | Signal::Forward { .. }
                | Signal::Forwarded { .. }
                | Signal::ReadIndex { .. }
                | Signal::ReadIndexRefused { .. }
                | Signal::Removed { .. }
                | Signal::StateDigests { .. }
                | Signal::LeaseQuestion(_)
                | Signal::LeaseAnswer(_) => None,
            },
            Self::Promise(Promise::VoteGranted { term } | Promise::Appended { term, .. }) => Some(*term),
        }
    }
}

impl Node {
    /// Whether another node sent what only a leader sends: that of the message's term or, of answers, the last one known,
    /// since questions go to no other. A late message of an earlier leader is no fault. A forwarded write knows whom it was sent to.
    pub(crate) fn is_out_of_place(&self, from: NodeId, message: &Message) -> bool {
        let Message::Signal(signal) = message else { return false };
        match signal {
            Signal::TimeoutNow { term } | Signal::LostData { term, .. } | Signal::Announce { term, .. } => {
                self.last_leader != Some((from, *term))
            }
            Signal::ReadIndexAt { .. } | Signal::ReadIndexRefused { .. } => {
                self.last_leader.is_none_or(|(leader, _)| leader != from)
            }
            _ => false,
        }
    }
}

impl From<Signal> for Message {
    fn from(signal: Signal) -> Self {
        Self::Signal(signal)
    }
}

impl From<Promise> for Message {
    fn from(promise: Promise) -> Self {
        Self::Promise(promise)
    }
}
