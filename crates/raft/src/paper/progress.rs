//! What a leader knows of one follower.

use std::collections::VecDeque;
use std::time::Duration;

use super::log::Log;
use crate::extensions::compaction::FollowerLag;
use crate::extensions::follower_commit::Announced;
use crate::extensions::hold::Quickness;
use crate::extensions::read_ahead::ReadAhead;
use crate::extensions::timing::Samples;
use crate::product::restoration::Restoration;
use crate::types::{Instant, LogIndex, Session};

/// How far the leader's log reached one election timeout ago: a follower that holds all of that can catch up within
/// about that time (thesis, 4.2.1). Under load no fixed number of entries would tell: a healthy one lacks thousands.
#[derive(Debug)]
pub(crate) struct Recent {
    /// Where the log ended and when, at each heartbeat, oldest first; never empty.
    ends: VecDeque<(Instant, LogIndex)>,
}

impl Recent {
    /// Begins with a new leader's no-op.
    pub(crate) fn new(now: Instant, noop: LogIndex) -> Self {
        Self { ends: VecDeque::from([(now, noop)]) }
    }

    /// Takes where the log ends now, and forgets what is not needed to tell where it ended `ago`.
    pub(crate) fn note(&mut self, now: Instant, last: LogIndex, ago: Duration) {
        self.ends.push_back((now, last));
        while self.ends.get(1).is_some_and(|(at, _)| now.since(*at) >= ago) {
            self.ends.pop_front();
        }
    }

    pub(crate) fn index(&self) -> LogIndex {
        self.ends.front().map_or(LogIndex(0), |(_, index)| *index)
    }
}

/// A follower as its leader sees it.
///
/// Invariants: `match_index < next_index`; entries up to `match_index` are durable at the follower; unless it is to get
/// a snapshot, `next_index` is in the leader's log or right behind it.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) session: Session,
    /// Last index known to be durable at the follower and equal to the leader's.
    pub(crate) match_index: LogIndex,
    /// First index not sent yet (paper, figure 2).
    pub(crate) next_index: LogIndex,
    pub(crate) flow: Flow,
    /// Latest read round that the follower has echoed.
    pub(crate) echoed_round: u64,
    /// When the follower was last heard.
    pub(crate) last_contact: Instant,
    /// Whether it was not heard for an election timeout, as of the latest heartbeat. It is told so.
    pub(crate) lost: bool,
    /// Times from a heartbeat to its echo.
    pub(crate) round_trips: Samples,
    pub(crate) quick_echoes: Quickness,
    /// Commit index last sent.
    pub(crate) commit_sent: LogIndex,
    /// Of a learner: since when it has kept up with the leader.
    pub(crate) caught_up_since: Option<Instant>,
    /// Last entry whose commit a client of this follower waits for: its own write, or one that its read must see.
    pub(crate) awaited_through: LogIndex,
    pub(crate) announced: Announced,
    /// Until when, by the leader's clock, it has promised to ignore other candidates (thesis, 6.4.1).
    pub(crate) lease_until: Instant,
    /// While it needs more than the trailing log.
    pub(crate) lag: Option<FollowerLag>,
    /// While it asks for the state although it has the log.
    pub(crate) restoration: Option<Restoration>,
}

/// How entries are sent.
#[derive(Debug)]
pub(crate) enum Flow {
    /// Where the logs agree is not known: empty appends until one is accepted.
    Probe,
    /// Entries are sent ahead of their acknowledgement, within the window.
    Replicate(Window),
    /// The log no longer holds the entries that it needs next: it gets a snapshot, and heartbeats meanwhile.
    Snapshot(SnapshotTransfer),
}

/// A snapshot's way to one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotTransfer {
    /// To be started with the next heartbeat that finds the follower in touch.
    Due,
    /// Under way. The snapshot covers at least the entries up to `from`; those behind it will be needed.
    Running { from: LogIndex },
}

/// Appends on their way to one follower.
#[derive(Debug, Default)]
pub(crate) struct Window {
    sent: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    pub(crate) read_ahead: ReadAhead,
}

impl Progress {
    /// A follower whose log is taken to agree up to `last`, until it says otherwise.
    pub(crate) fn new(now: Instant, session: Session, last: LogIndex) -> Self {
        Self {
            session,
            match_index: LogIndex(0),
            next_index: last.next(),
            flow: Flow::Replicate(Window::default()),
            echoed_round: 0,
            last_contact: now,
            lost: false,
            round_trips: Samples::default(),
            quick_echoes: Quickness::default(),
            commit_sent: LogIndex(0),
            caught_up_since: None,
            awaited_through: LogIndex(0),
            announced: Announced::default(),
            lease_until: Instant(0),
            lag: None,
            restoration: None,
        }
    }

    /// Whether it was heard within an election timeout.
    pub(crate) fn is_active(&self, now: Instant, election_timeout: Duration) -> bool {
        now.since(self.last_contact) <= election_timeout
    }

    /// How many entries of a log that ends at `last` it lacks, as far as it has said.
    pub(crate) fn lacks(&self, last: LogIndex) -> u64 {
        last.0.saturating_sub(self.match_index.0)
    }

    /// The last entry whose commit the follower should learn of at once. One that `is_watched` has watchers.
    pub(crate) fn awaits_through(&self, is_watched: bool) -> LogIndex {
        // A follower can commit only what it was sent, so one that lags is not told again and again.
        if is_watched && matches!(self.flow, Flow::Replicate(_)) {
            self.awaited_through.max(self.next_index.prev())
        } else {
            self.awaited_through
        }
    }

    /// Messages and bytes in the window.
    pub(crate) fn in_flight(&self) -> (usize, usize) {
        match &self.flow {
            Flow::Probe | Flow::Snapshot(_) => (0, 0),
            Flow::Replicate(window) => (window.sent.len(), window.bytes),
        }
    }

    /// Moves `match_index` up; everything up to it has left the window. `before` is where the leader's log begins.
    pub(crate) fn on_match(&mut self, match_index: LogIndex, before: LogIndex) {
        self.match_index = self.match_index.max(match_index);
        self.next_index = self.next_index.max(self.match_index.next());
        match &mut self.flow {
            Flow::Replicate(window) => window.release(self.match_index),
            // It does not need the snapshot (any more) once the log continues where it is. A probe asks about an entry of
            // the log, so this is not its response: heartbeats of a transfer are still acknowledged after its end.
            Flow::Probe | Flow::Snapshot(_) if self.match_index < before => {}
            Flow::Probe | Flow::Snapshot(_) => {
                self.next_index = self.match_index.next();
                self.flow = Flow::Replicate(Window::default());
                self.on_compacted(before);
            }
        }
    }

    /// What was sent is lost. Of a follower that this leader has not heard yet nothing is known: it is asked about what
    /// would come next, and its rejection leads back, seldom to the log's first entry. So is one whose last known entry was
    /// compacted: it may have a snapshot that it has not acknowledged yet, and asking costs less than sending another.
    pub(crate) fn on_send_dropped(&mut self, before: LogIndex) {
        let is_known = self.match_index > LogIndex(0) && self.match_index >= before;
        self.probe_from(if is_known { self.match_index.next() } else { self.next_index }, before);
    }

    /// What was sent may be lost: find out where the logs agree, from `next_index` down.
    pub(crate) fn probe_from(&mut self, next_index: LogIndex, before: LogIndex) {
        self.next_index = next_index.max(self.match_index.next());
        self.flow = Flow::Probe;
        self.on_compacted(before);
    }

    /// The leader's log begins behind `before`: if that is past what the follower needs next, it needs a snapshot.
    pub(crate) fn on_compacted(&mut self, before: LogIndex) {
        if self.next_index <= before && !self.gets_snapshot() {
            self.flow = Flow::Snapshot(SnapshotTransfer::Due);
        }
    }

    pub(crate) fn gets_snapshot(&self) -> bool {
        matches!(self.flow, Flow::Snapshot(_))
    }

    /// Checks the invariants above, for a leader of this log in this round.
    pub(crate) fn assert_invariants(&self, log: &Log, round: u64, window_messages: usize) {
        let Self { match_index, next_index, .. } = self;
        let (before, last) = (log.before().index, log.last().index);
        assert!(match_index < next_index, "{match_index} matches, but {next_index} is to be sent next");
        assert!(*match_index <= last, "{match_index} matches a log that ends at {last}");
        assert!(*next_index <= last.next(), "{next_index} is to be sent next of a log that ends at {last}");
        assert!(
            *next_index > before || self.gets_snapshot(),
            "{next_index} is to be sent next of a log that begins behind {before}"
        );
        assert!(
            self.echoed_round <= round,
            "round {} was echoed, but the latest is {round}",
            self.echoed_round
        );
        let commit = log.commit();
        assert!(self.commit_sent <= commit, "{} was sent of commit index {commit}", self.commit_sent);
        assert!(
            self.awaited_through <= last,
            "its clients wait for entry {}, but the log ends at {last}",
            self.awaited_through
        );
        if let Flow::Replicate(window) = &self.flow {
            window.assert_invariants(*match_index, *next_index, window_messages);
        }
    }
}

impl Window {
    pub(crate) fn is_full(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.sent.len() >= messages_max || self.bytes >= bytes_max
    }

    pub(crate) fn push(&mut self, last: LogIndex, bytes: usize) {
        self.sent.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn release(&mut self, match_index: LogIndex) {
        while let Some((last, bytes)) = self.sent.front().copied() {
            if last > match_index {
                break;
            }
            self.sent.pop_front();
            self.bytes -= bytes;
        }
    }

    fn assert_invariants(&self, match_index: LogIndex, next_index: LogIndex, messages_max: usize) {
        let (mut bytes, mut before) = (0, match_index);
        for (last, sent) in &self.sent {
            assert!(*last > before, "appends on their way end at {before}, then at {last}");
            (bytes, before) = (bytes + sent, *last);
        }
        assert_eq!(self.bytes, bytes, "bytes of the {} appends on their way", self.sent.len());
        assert!(before < next_index, "{before} is on its way, but {next_index} is to be sent next");
        let messages = self.sent.len();
        assert!(
            messages <= messages_max,
            "{messages} appends are on their way, at most {messages_max} may be"
        );
    }
}
