//! Leading: the no-op, batches of writes, commit by counting, heartbeats (paper, 5.3 and 5.4.2; thesis, 6.2).

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::node::Node;
use super::progress::{Flow, Progress, Recent};
use super::proposals::{Origin, Queued};
use super::replication::{AppendContext, send_heartbeat, send_waiting};
use super::role::{Batch, Leader, ROUNDS_REMEMBERED, Role};
use crate::extensions::hold::InFlight;
use crate::extensions::lease::{Echo, RoundTrip};
use crate::interface::check::TIME_MAX;
use crate::types::{Instant, LogIndex, LogPosition, LogTime, NodeId, ProposalId, Session, Term};
use crate::{
    Configuration, Effect, Entry, ForwardAnswer, Observation, Payload, Raft, Refusal, RefusalReason, Signal,
};

/// Batches on their way before writes are held back to share one.
const UNCOMMITTED_BATCHES: usize = 2;

/// Election timeouts without an answer of a majority until a leader steps down. Not one: the other nodes need nobody's
/// permission to elect another leader once they hear nothing, so this keeps nobody waiting but clients of a leader that is
/// cut off. A leader that is only busy loses its leadership for nothing, and they wait, too.
const QUORUM_LOST_AFTER: u32 = 2;

/// Whether a leader still leads after what it handled; if not, why.
pub(crate) type Leadership = ControlFlow<&'static str>;

/// A leader's view of its node, made where an event is dispatched: what only a leader does is a method of it.
pub(crate) struct Leading<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) leader: &'a mut Leader,
}

impl Raft {
    pub(crate) fn become_leader(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let last = self.node.log.last().index;
        let followers = self.node.followers().into_iter();
        let progress = followers.map(|(id, session)| (id, Progress::new(now, session, last))).collect();
        let leader = Leader {
            progress,
            next_heartbeat: now.after(self.node.settings.heartbeat_interval),
            round: 0,
            rounds_sent: VecDeque::new(),
            only_asked: Vec::new(),
            recent: Recent::new(now, last.next()),
            noop_index: last.next(),
            batches: VecDeque::new(),
            writes_held_until: None,
            has_near_quorum: false,
            elected_at: now,
            elected_time: self.node.log.time(),
            settled: None,
            change: None,
            transfer: None,
            promotion_since: None,
            lease_given_up: false,
        };
        let was_asked = matches!(&self.role, Role::Candidate(candidate) if candidate.transfer);
        self.change_role(Role::Leader(Box::new(leader)), "won the election", out);
        self.node.note_leader(now, self.node.id, was_asked, out);
        out.push(Effect::Observe(Observation::ElectionWon { term: self.node.hard_state.term }));
        // Entries of earlier terms cannot be committed by counting, and what earlier leaders committed is not known. Both
        // are settled by an entry of the own term: once this no-op is committed, so is all before it (paper, 5.4.2 and 8).
        let mut leading = self.leading().expect("the role is that of a leader now");
        leading.append_batch(now, vec![Payload::Noop], out);
        leading.start_round(now, out);
        leading.form_batches(now, out);
        leading.move_reads(now, out);
    }
}

impl Leader {
    /// Whether a majority of the voters, this leader included, was heard within an election timeout.
    pub(crate) fn quorum_is_active(&self, node: &Node, now: Instant) -> bool {
        self.quorum_was_active(node, now, node.election_timeout())
    }

    /// Whether it is time to step down (`CheckQuorum`; thesis, 6.2).
    fn has_lost_quorum(&self, node: &Node, now: Instant) -> bool {
        node.settings.check_quorum
            && !self.quorum_was_active(node, now, node.election_timeout() * QUORUM_LOST_AFTER)
    }

    fn quorum_was_active(&self, node: &Node, now: Instant, within: Duration) -> bool {
        node.is_quorum(|id| {
            let is_active = |progress: &Progress| progress.is_active(now, within);
            id == node.id || self.progress.get(&id).is_some_and(is_active)
        })
    }
}

impl Leading<'_> {
    /// Appends one entry for each payload and sends them.
    pub(crate) fn append_batch(&mut self, now: Instant, payloads: Vec<Payload>, out: &mut Vec<Effect>) {
        self.append(now, payloads, out);
        self.replicate(out);
    }

    /// Appends a configuration, which is in force from here on (paper, 6), and sends it to its members, too.
    pub(crate) fn append_configuration(
        &mut self,
        now: Instant,
        next: Configuration,
        out: &mut Vec<Effect>,
    ) -> Leadership {
        // A configuration counts from its append on, and not from its commit: a node cannot know which entries others
        // hold as committed. Any majority of the old configuration and any of the new one could then decide apart, so
        // voters change only through a joint configuration, where both must agree (paper, 6; thesis, 4.3). The members
        // that it adds are sent entries at once, and its leader remains one only if it is a voter of an open configuration.
        self.append(now, vec![Payload::Configuration(Arc::new(next))], out);
        self.follow_configuration(now)?;
        self.replicate(out);
        self.probe_followers(out);
        ControlFlow::Continue(())
    }

    fn append(&mut self, now: Instant, payloads: Vec<Payload>, out: &mut Vec<Effect>) {
        let term = self.node.hard_state.term;
        let time = self.log_time(now);
        let mut entries = Vec::with_capacity(payloads.len());
        let mut bytes = 0;
        for payload in payloads {
            let entry = Entry { term, index: self.node.log.last().index.next(), time, payload };
            bytes += self.node.log.commands.entry_bytes(&entry);
            self.node.log.push(entry.clone());
            entries.push(entry);
        }
        self.node.append(None, entries, out);
        let last = self.node.log.last().index;
        self.leader.batches.push_back(Batch { last, bytes, appended_at: now });
    }

    /// The log's clock at a leader: where it stood at the election, and the time since then.
    fn log_time(&self, now: Instant) -> LogTime {
        let since = u64::try_from(now.since(self.leader.elected_at).as_micros()).unwrap_or(u64::MAX);
        LogTime(self.leader.elected_time.0.saturating_add(since)).max(self.node.log.time()).min(TIME_MAX)
    }

    /// Appends what waits, unless enough is on its way: then it waits for a commit, for the end of a short hold, or until it is
    /// a batch worth sending. During a leadership transfer, it waits for the next leader. While the own disk has a window of
    /// entries to write, it waits for the disk.
    pub(crate) fn form_batches(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.before_batches(now, out);
        // One client that waits for each answer never finds two batches on their way, so its write is sent at once. Many
        // clients find them: their writes gather, and share a flush on each disk. A batch that is large enough gains nothing
        // by waiting (thesis, 10.2.1 and 10.2.2).
        self.leader.writes_held_until = None;
        while self.leader.transfer.is_none() && self.node.proposals.queue_len() > 0 {
            let is_large = self.node.proposals.queue_len() >= self.node.settings.batch_entries
                || self.node.proposals.queue_bytes() >= self.node.settings.batch_bytes;
            let count = self.leader.batches.len();
            if let Some(latest) =
                self.leader.batches.back().filter(|_| !is_large && count >= UNCOMMITTED_BATCHES)
            {
                let has_quick_responses = self.leader.has_near_quorum && self.node.quick_flushes.holds(now);
                let in_flight = InFlight { count, latest_sent_at: latest.appended_at, has_quick_responses };
                self.leader.writes_held_until = in_flight.held_until(now);
            }
            if self.leader.writes_held_until.is_some() || self.node.is_ahead_of_disk() {
                return;
            }
            self.form_batch(now, out);
        }
    }

    fn form_batch(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let term = self.node.hard_state.term;
        let mut payloads = Vec::new();
        let mut bytes = 0;
        let mut answers: BTreeMap<NodeId, Vec<ForwardAnswer>> = BTreeMap::new();
        while bytes < self.node.settings.append_bytes_max
            && let Some(Queued { origin, id, command }) = self.node.proposals.dequeue()
        {
            let index = LogIndex(self.node.log.last().index.0 + 1 + payloads.len() as u64);
            let position = LogPosition { index, term };
            match origin {
                Origin::Local => self.node.proposals.on_appended(id, position),
                Origin::Peer(peer) => answers.entry(peer).or_default().push((id, Ok(position))),
            }
            bytes += self.node.log.commands.command_bytes(&command);
            payloads.push(Payload::Command(command));
        }
        // Before the entries themselves, so that the follower knows whose they are when they are applied.
        for (to, answers) in answers {
            // A follower that was removed meanwhile has no progress, and is answered all the same.
            if let Some((_, Ok(position))) = answers.last()
                && let Some(progress) = self.leader.progress.get_mut(&to)
            {
                progress.awaited_through = position.index;
            }
            out.push(Effect::Send { to, signal: Signal::Forwarded { answers } });
        }
        if !payloads.is_empty() {
            self.node.record_time(now, &mut payloads);
            self.append_batch(now, payloads, out);
        }
    }

    pub(crate) fn on_forward(
        &mut self,
        now: Instant,
        from: NodeId,
        proposals: Vec<(ProposalId, Bytes)>,
        out: &mut Vec<Effect>,
    ) {
        let mut bytes = self.node.unfinished_bytes(self.leader.uncommitted_bytes());
        let mut answers = Vec::new();
        for (id, command) in proposals {
            let size = self.node.log.commands.command_bytes(&command);
            if self.node.is_too_much(bytes + size) {
                answers.push((id, Err(Refusal::not_applied(RefusalReason::Overloaded))));
            } else {
                bytes += size;
                self.node.proposals.enqueue(Queued { origin: Origin::Peer(from), id, command });
            }
        }
        if !answers.is_empty() {
            out.push(Effect::Send { to: from, signal: Signal::Forwarded { answers } });
        }
        self.form_batches(now, out);
    }

    pub(crate) fn on_heartbeat_due(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        self.measure_timeout();
        self.measure_nearness(now);
        self.report_lost_peers(now, out);
        if self.leader.has_lost_quorum(self.node, now) {
            return ControlFlow::Break("no majority responds");
        }
        self.before_heartbeat(now, out);
        self.start_transfers(now, out);
        self.restore_followers(now, out);
        let timeout = self.node.election_timeout();
        self.leader.next_heartbeat = now.after(self.node.settings.heartbeat_interval);
        self.leader.recent.note(now, self.node.log.last().index, timeout);
        self.start_round(now, out);
        if self.node.restart_overdue_reads(now) {
            self.move_reads(now, out);
        }
        self.advance_transfer(out);
        self.promote_learners(now, out)?;
        self.after_heartbeat(now, out);
        ControlFlow::Continue(())
    }

    fn report_lost_peers(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let timeout = self.node.election_timeout();
        for (peer, progress) in &mut self.leader.progress {
            if !progress.lost && now.since(progress.last_contact) > timeout {
                progress.lost = true;
                out.push(Effect::Observe(Observation::PeerLost { peer: *peer }));
            }
        }
    }

    /// Starts a read round: an empty append to everybody, which is the heartbeat, too.
    pub(crate) fn start_round(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.start_round_with(now, None, out);
    }

    /// Starts a read round that goes to the followers in `only`, or to all.
    pub(crate) fn start_round_with(
        &mut self,
        now: Instant,
        only: Option<Vec<NodeId>>,
        out: &mut Vec<Effect>,
    ) {
        self.leader.round += 1;
        self.leader.rounds_sent.push_back((self.leader.round, now));
        if self.leader.rounds_sent.len() > ROUNDS_REMEMBERED {
            self.leader.rounds_sent.pop_front();
        }
        let (outgoing, progress) = self.outgoing();
        for (to, progress) in progress {
            if only.as_ref().is_none_or(|only| only.contains(to)) {
                send_heartbeat(&outgoing, *to, progress, out);
            }
        }
        self.leader.only_asked = only.unwrap_or_default();
    }

    /// What every append of this moment has in common, and the followers it may go to.
    pub(crate) fn outgoing(&mut self) -> (AppendContext<'_>, &mut BTreeMap<NodeId, Progress>) {
        let outgoing = AppendContext {
            term: self.node.hard_state.term,
            round: self.leader.round,
            log: &self.node.log,
            settings: &self.node.settings,
            watched: self.node.eager_followers(),
            told_timeout_ms: self.node.told_timeout_ms(),
        };
        (outgoing, &mut self.leader.progress)
    }

    /// Sends to every follower what its window has room for.
    fn replicate(&mut self, out: &mut Vec<Effect>) {
        let (outgoing, progress) = self.outgoing();
        for (to, progress) in progress {
            send_waiting(&outgoing, *to, progress, out);
        }
    }

    /// Notes an answer of a follower; false if it does not concern this leadership or this membership.
    pub(crate) fn on_contact(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        session: Session,
        echo: Option<Echo>,
        out: &mut Vec<Effect>,
    ) -> bool {
        // Late: its sender was removed, has joined again since then, or answers an earlier leadership of this node.
        let Some(progress) = self.leader.progress.get_mut(&from) else { return false };
        if term != self.node.hard_state.term || session != progress.session {
            return false;
        }
        progress.last_contact = now;
        if std::mem::take(&mut progress.lost) {
            out.push(Effect::Observe(Observation::PeerFound { peer: from }));
        }
        let is_new = |echo: &Echo| echo.round > progress.echoed_round && echo.round <= self.leader.round;
        if let Some(echo) = echo.filter(is_new) {
            progress.echoed_round = echo.round;
            if let Some(durable) = echo.durable {
                progress.announced.note_echo(echo.round, durable);
            }
            if let Ok(place) = self.leader.rounds_sent.binary_search_by_key(&echo.round, |(sent, _)| *sent) {
                let (_, sent_at) = self.leader.rounds_sent[place];
                let trip = RoundTrip { sent_at, received_at: now };
                let lease_until = self.node.settings.lease_until(trip, echo.stickiness_ms);
                progress.lease_until = progress.lease_until.max(lease_until);
                progress.round_trips.add(trip.took());
                progress.quick_echoes.note(now, trip.took());
                let micros = u64::try_from(trip.took().as_micros()).unwrap_or(u64::MAX);
                out.push(Effect::Observe(Observation::PeerRoundTrip { peer: from, micros }));
            }
            self.confirm_reads(now, out);
        }
        true
    }

    pub(crate) fn on_appended_at(
        &mut self,
        now: Instant,
        from: NodeId,
        match_index: LogIndex,
        out: &mut Vec<Effect>,
    ) -> Leadership {
        let (last, before) = (self.node.log.last().index, self.node.log.before().index);
        // Foreign: no correct follower has entries of this term that its leader has not.
        if match_index > last {
            return ControlFlow::Continue(());
        }
        let progress = self.leader.progress.get_mut(&from).expect("a follower in contact has progress");
        // The follower's log equals this one up to `match_index`: it compared the entry before (paper, 5.3, the log matching
        // property). Acknowledgements may arrive out of order, and an older one says less: so the index only rises. It stays
        // true in this term, since a follower removes entries only where its leader has others.
        progress.on_match(match_index, before);
        let hands_over = self.leader.transfer.is_some();
        self.advance_commit(now, out)?;
        self.send_more(from, out);
        if hands_over {
            self.advance_transfer(out);
        }
        ControlFlow::Continue(())
    }

    pub(crate) fn on_append_rejected(
        &mut self,
        now: Instant,
        from: NodeId,
        prev: LogPosition,
        hint: LogPosition,
        out: &mut Vec<Effect>,
    ) {
        if self.suspects_lost_data(from, prev, hint, out) {
            return;
        }
        let bound = self.node.log.agreement_bound(hint);
        let before = self.node.log.before().index;
        let (outgoing, progress) = self.outgoing();
        let progress = progress.get_mut(&from).expect("a follower in contact has progress");
        let stale = match progress.flow {
            Flow::Probe => prev.index.next() != progress.next_index,
            Flow::Replicate(_) => prev.index < progress.match_index,
            Flow::Snapshot(_) => true,
        };
        if stale {
            // Late: what it rejects was sent before the last answer that counted.
            return;
        }
        // The hint is the last position where the follower's log may agree. From there this log goes back past all terms
        // above the hint's, since entries of those cannot be in the follower's log. So each rejection skips a term, and
        // not an entry, and a follower that is far behind is found in a few round trips (paper, end of 5.3).
        progress.probe_from(bound.index.next(), before);
        send_heartbeat(&outgoing, from, progress, out);
        self.start_transfers(now, out);
    }

    /// Commits what a majority holds durably, if it is of this term (paper, 5.4.2): earlier terms' entries are
    /// committed with it. The leader's own log counts only as far as it is durable.
    pub(crate) fn advance_commit(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        let rules = self.node.settings.rules;
        let configuration = self.node.log.configuration().expect("a leader is a voter of a configuration");
        let durable = |id: NodeId| {
            if id == self.node.id {
                rules.counts_at_leader(&self.node.log)
            } else {
                self.leader.progress.get(&id).map_or(LogIndex(0), |progress| progress.match_index)
            }
        };
        // The commit index is computed from all voters' indexes each time, and not counted up: acknowledgements arrive
        // doubled and out of order, and the voters may have changed. What a majority holds can only be replaced by a leader
        // that a majority elected without having it, which the check of logs excludes (paper, 5.4.3). This needs an entry
        // of the own term: an older one on a majority can still be replaced by a leader whose last entry is of a term
        // between them (paper, figure 8).
        let candidate = rules.agreed_index(configuration, durable);
        let may_commit = rules.may_commit(self.node.log.term_at(candidate), self.node.hard_state.term);
        if !may_commit || !self.node.log.commit_to(candidate) {
            return ControlFlow::Continue(());
        }
        let mut oldest = None;
        while self.leader.batches.front().is_some_and(|batch| batch.last <= candidate) {
            let batch = self.leader.batches.pop_front();
            oldest = oldest.or(batch.map(|batch| batch.appended_at));
        }
        if let Some(at) = oldest {
            let micros = u64::try_from(now.since(at).as_micros()).unwrap_or(u64::MAX);
            out.push(Effect::Observe(Observation::Committed { index: candidate, micros }));
        }
        // Writes go first: the appends that carry them tell the commit index, too, and save messages of its own.
        self.form_batches(now, out);
        self.tell_commit(out);
        self.confirm_reads(now, out);
        self.move_reads(now, out);
        self.settle_configuration(now, out)
    }

    /// Tells the followers whose clients wait for this commit, unless they know of it already. The others learn of it from the
    /// next append or heartbeat, which saves a message for each write.
    pub(crate) fn tell_commit(&mut self, out: &mut Vec<Effect>) {
        let commit = self.node.log.commit();
        let (outgoing, progress) = self.outgoing();
        for (to, progress) in progress {
            let awaited = progress.awaits_through(outgoing.watched.contains(to));
            if progress.commit_sent.max(progress.commits_by_itself()) < commit.min(awaited) {
                send_heartbeat(&outgoing, *to, progress, out);
            }
        }
    }

    /// Asks the followers whose logs are not known, those that were just added among them, where they agree.
    pub(crate) fn probe_followers(&mut self, out: &mut Vec<Effect>) {
        let (outgoing, progress) = self.outgoing();
        for (to, progress) in progress.iter_mut().filter(|(_, progress)| matches!(progress.flow, Flow::Probe))
        {
            send_heartbeat(&outgoing, *to, progress, out);
        }
    }

    fn send_more(&mut self, to: NodeId, out: &mut Vec<Effect>) {
        let (outgoing, progress) = self.outgoing();
        if let Some(progress) = progress.get_mut(&to) {
            send_waiting(&outgoing, to, progress, out);
        }
    }

    /// Entries that had to be read from disk for a follower that lags.
    pub(crate) fn on_loaded(&mut self, peer: NodeId, entries: Vec<Entry>, out: &mut Vec<Effect>) {
        let (outgoing, progress) = self.outgoing();
        // Late: the follower was removed, or what was sent to it was lost and it is probed, before the disk answered.
        let Some(progress) = progress.get_mut(&peer) else { return };
        let Flow::Replicate(window) = &mut progress.flow else { return };
        // A read that has failed is repeated after the next heartbeat, and not in a loop.
        let has_failed = entries.is_empty();
        window.read_ahead.on_loaded(entries, outgoing.log);
        if !has_failed {
            send_waiting(&outgoing, peer, progress, out);
        }
    }
}

impl Node {
    /// Whether the own disk has as much to write as may be on its way to a follower. With more in its queue, a disk that is
    /// only busy could not be told from one that hangs, and a busy leader would step down.
    fn is_ahead_of_disk(&self) -> bool {
        let limit = self.settings.window_bytes;
        self.log.unflushed_bytes(limit) >= limit
    }
}
