//! Samples of the messages that this node sends, for those who watch Raft happen.
//!
//! While nobody watches, a message costs one comparison. While somebody does, elections are shown whole, and of the rest
//! at most about 100 messages a second: each sample says how many were left out before it. Heartbeats and entries each have a share of
//! their own, so that neither they nor reads crowd out a write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kuberaft_core::consensus::message_size;
use kuberaft_raft::{MEMBERS_MAX, Message, MessageSummary, Signal};
use kuberaft_types::{Instant, NodeId};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::broadcast;

use super::events::unix_ms;
use super::{Send, SendSnapshot, clock};

/// Time between two samples of the heartbeats to one peer, in microseconds.
const HEARTBEAT_INTERVAL_MICROS: u64 = 150_000;
/// Average time between two samples of other messages, in microseconds.
const INTERVAL_MICROS: u64 = 40_000;
/// Other messages that may come at once: a leader sends an entry to all followers in one moment.
const BURST: u64 = MEMBERS_MAX as u64;
/// Samples that a slow listener may be behind.
const KEPT: usize = 256;

/// A message that was handed to the transport.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sample {
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// To whom.
    pub to: NodeId,
    /// What it is about.
    #[serde(flatten)]
    pub summary: MessageSummary,
    /// Entries that it carries.
    pub entries: usize,
    /// Messages since the last sample that are not shown.
    pub left_out: u64,
}

/// Where samples are taken and followed. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Samples(Arc<SampleState>);

#[derive(Debug)]
struct SampleState {
    listeners: AtomicUsize,
    sender: broadcast::Sender<Sample>,
    paces: Mutex<Paces>,
}

#[derive(Debug, Default)]
struct Paces {
    /// When each peer's next heartbeat may be shown. A leader sends them all in one moment, so a shared pace would always
    /// show the same peer's.
    heartbeats: BTreeMap<NodeId, Instant>,
    entries: Pace,
    others: Pace,
    left_out: u64,
}

impl Paces {
    fn allows_heartbeat(&mut self, now: Instant, to: NodeId) -> bool {
        self.heartbeats.retain(|_, next| *next > now);
        if self.heartbeats.contains_key(&to) {
            return false;
        }
        self.heartbeats.insert(to, Instant(now.0 + HEARTBEAT_INTERVAL_MICROS));
        true
    }
}

/// Spreads samples over time: the generic cell rate algorithm (ITU-T I.371).
#[derive(Debug, Default)]
struct Pace {
    /// When the next one would come if they came evenly.
    next: Instant,
}

impl Pace {
    /// Whether one may come now, if up to `BURST` may come at once.
    fn allows(&mut self, now: Instant) -> bool {
        if self.next.0 > now.0 + (BURST - 1) * INTERVAL_MICROS {
            return false;
        }
        self.next = Instant(self.next.0.max(now.0) + INTERVAL_MICROS);
        true
    }
}

/// Follows the samples from now on. Messages are sampled as long as there is one of these.
#[derive(Debug)]
pub struct SampleStream {
    samples: Samples,
    receiver: broadcast::Receiver<Sample>,
}

impl Default for Samples {
    fn default() -> Self {
        let sender = broadcast::Sender::new(KEPT);
        Self(Arc::new(SampleState { listeners: AtomicUsize::new(0), sender, paces: Mutex::default() }))
    }
}

impl Samples {
    /// Takes samples of what `send` takes.
    pub(super) fn of_messages(&self, send: Send) -> Send {
        let samples = self.clone();
        Arc::new(move |to, message, departure| {
            if !samples.is_watched() {
                return send(to, message, departure);
            }
            let (summary, entries) = (message.summary(), message_size(&message).items);
            let is_election = is_of_election(&message);
            let is_sent = send(to, message, departure);
            if is_sent {
                samples.take(clock::now(), is_election, to, summary, entries);
            }
            is_sent
        })
    }

    /// Shows each snapshot that `send` takes.
    pub(super) fn of_snapshots(&self, send: SendSnapshot) -> SendSnapshot {
        let samples = self.clone();
        Arc::new(move |cut| {
            if samples.is_watched() {
                let index = Some(cut.snapshot.position.index);
                let summary = MessageSummary { message: "InstallSnapshot", term: Some(cut.term), index };
                samples.take(clock::now(), true, cut.to, summary, 0);
            }
            send(cut);
        })
    }

    /// The samples from now on.
    #[must_use]
    pub(super) fn follow(&self) -> SampleStream {
        self.0.listeners.fetch_add(1, Ordering::Relaxed);
        SampleStream { samples: self.clone(), receiver: self.0.sender.subscribe() }
    }

    fn is_watched(&self) -> bool {
        self.0.listeners.load(Ordering::Relaxed) > 0
    }

    fn take(&self, now: Instant, always: bool, to: NodeId, summary: MessageSummary, entries: usize) {
        let mut paces = self.0.paces.lock();
        let is_due = match summary.message {
            _ if always => true,
            "Heartbeat" | "HeartbeatReply" => paces.allows_heartbeat(now, to),
            "AppendEntries" => paces.entries.allows(now),
            _ => paces.others.allows(now),
        };
        if !is_due {
            paces.left_out += 1;
            return;
        }
        let left_out = std::mem::take(&mut paces.left_out);
        drop(paces);
        // The last listener may just have gone.
        let _ = self.0.sender.send(Sample { time_ms: unix_ms(), to, summary, entries, left_out });
    }
}

impl SampleStream {
    /// Waits for the next one; `None` once the replica has ended. What was too much for this listener is counted as left
    /// out. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Sample> {
        let mut missed = 0;
        loop {
            match self.receiver.recv().await {
                Ok(sample) => return Some(Sample { left_out: sample.left_out + missed, ..sample }),
                Err(broadcast::error::RecvError::Lagged(count)) => missed += count,
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}

impl Drop for SampleStream {
    fn drop(&mut self) {
        self.samples.0.listeners.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether the message is part of an election: there are few of them, and each one counts.
fn is_of_election(message: &Message) -> bool {
    match message {
        Message::Promise(promise) => matches!(promise, kuberaft_raft::Promise::VoteGranted { .. }),
        Message::Signal(signal) => matches!(
            signal,
            Signal::PreVote(_)
                | Signal::RequestVote(_)
                | Signal::PreVoteGranted { .. }
                | Signal::VoteRefused { .. }
                | Signal::TimeoutNow { .. }
        ),
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{ProposalId, Term};

    use super::*;
    use crate::driver::Departure;

    fn heartbeat_reply() -> Message {
        let round = Signal::RoundEcho {
            term: Term(3),
            session: kuberaft_types::Session(1),
            round: 1,
            stickiness_ms: 0,
            durable: kuberaft_types::LogIndex(0),
        };
        round.into()
    }

    fn vote(term: u64) -> Message {
        Signal::VoteRefused { term: Term(term), pre_vote: false }.into()
    }

    #[tokio::test]
    async fn an_election_is_shown_whole_and_the_rest_in_part() {
        let samples = Samples::default();
        let send = samples.of_messages(Arc::new(|_, _, _| true));
        assert!(send(NodeId(2), vote(1), Departure::Now), "nobody watches yet");
        let mut stream = samples.follow();
        for _ in 0..100 {
            send(NodeId(2), heartbeat_reply(), Departure::Now);
        }
        for term in 5..8 {
            send(NodeId(3), vote(term), Departure::Now);
        }
        let first = stream.next().await.unwrap();
        assert_eq!((first.to, first.summary.message, first.left_out), (NodeId(2), "HeartbeatReply", 0));
        let mut left_out = 0;
        let mut terms = Vec::new();
        while terms.len() < 3 {
            let sample = stream.next().await.unwrap();
            left_out += sample.left_out;
            terms.extend((sample.summary.message == "VoteRefused").then_some(sample.summary.term));
        }
        assert_eq!(terms, [5, 6, 7].map(|term| Some(Term(term))));
        assert!(left_out > 0, "100 messages at once are more than one in 150 ms");
    }

    #[tokio::test]
    async fn what_is_not_sent_is_not_shown() {
        let samples = Samples::default();
        let send = samples.of_messages(Arc::new(|to, _, _| to != NodeId(2)));
        let mut stream = samples.follow();
        assert!(!send(NodeId(2), vote(1), Departure::Now));
        assert!(send(NodeId(3), vote(2), Departure::Now));
        assert_eq!(stream.next().await.unwrap().to, NodeId(3));
    }

    #[test]
    fn an_entry_and_a_heartbeat_are_shown_for_every_follower_beside_reads() {
        let samples = Samples::default();
        let mut stream = samples.follow();
        let take = |message, to| {
            let summary = MessageSummary { message, term: None, index: None };
            samples.take(Instant(1), false, NodeId(to), summary, 0);
        };
        for _ in 0..100 {
            take("ReadIndexAt", 2);
        }
        for follower in 2..=9 {
            take("AppendEntries", follower);
            take("Heartbeat", follower);
            take("Heartbeat", follower);
        }
        let shown: Vec<_> = std::iter::from_fn(|| stream.receiver.try_recv().ok()).collect();
        for message in ["AppendEntries", "Heartbeat"] {
            assert_eq!(
                shown.iter().filter(|sample| sample.summary.message == message).count(),
                8,
                "{message}"
            );
        }
    }

    #[test]
    fn nothing_is_sampled_once_the_last_listener_is_gone() {
        let samples = Samples::default();
        drop((samples.follow(), samples.follow()));
        assert!(!samples.is_watched());
    }

    #[test]
    fn samples_are_flat_json() {
        let message: Message =
            Signal::Forward { proposals: vec![(ProposalId(1), bytes::Bytes::new())] }.into();
        let (summary, entries) = (message.summary(), message_size(&message).items);
        let sample = Sample { time_ms: 9, to: NodeId(10), summary, entries, left_out: 2 };
        let json = serde_json::to_string(&sample).unwrap();
        assert_eq!(
            json,
            r#"{"time_ms":9,"to":"000000000000000a","message":"Forward","term":null,"index":null,"entries":1,"left_out":2}"#
        );
    }
}
