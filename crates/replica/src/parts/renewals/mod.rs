//! Renews leases without an entry, and tells a follower when they were last renewed.
//!
//! A renewal is a linearizable read that leaves a trace. The leader and enough voters for a majority remember it in their
//! [`Renewals`], each only while it is in the leader's term. So the same round trip confirms the leadership (thesis, 6.4), and the
//! leader names a read index. A follower remembers a renewal before it asks, so among three voters it needs only the leader.
//!
//! Every later leader hears of the renewal, because it [asks a majority](takeover) before it ends any lease. That is why an election
//! does not have to give each lease its whole time again.
//!
//! Nothing here outlives a leadership. Calls are refused when it ends, and their renewals go through the log.

mod takeover;

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_core::kv::{AgePage, RENEWAL_LEVEL, Renewals};
use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::internal::{Input, Quickness, TermStanding};
use kuberaft_raft::{
    LeaseAnswer, LeaseCall, LeaseQuestion, LeaseVersion, Refusal, RefusalReason, Settings, Signal,
};
use kuberaft_types::{Instant, LogIndex, NodeId, ReadId, Term};

use self::takeover::Takeover;
use super::CoreOutput;

/// A batch takes no further call once it names this many leases.
const BATCH_LEASES: usize = 2_048;
/// Where responses are quick, calls wait for the one in flight and share the next message, but not behind one that is this late.
const HOLD_MAX: Duration = Duration::from_millis(5);

/// Who waits for a batch.
enum Origin {
    Clients(Vec<ReadId>),
    Follower { node: NodeId, question: ReadId },
}

/// Calls that share a question.
struct Batch {
    origin: Origin,
    call: LeaseCall,
    deadline: Instant,
}

/// A batch whose question is on its way.
struct SentBatch {
    batch: Batch,
    sent_at: Instant,
    /// It doubles with each repetition, so a long link carries few copies.
    repeats_at: Instant,
    /// At the leader: the read index when it began.
    index: LogIndex,
    /// At the leader: a later entry that a follower may have committed by then.
    announced: LogIndex,
    /// At the leader: what was closed then. Later, the table may have forgotten a lease that has ended beyond `index`.
    closed: Vec<LeaseVersion>,
    witnesses: Vec<NodeId>,
}

/// What one step works with.
pub(super) struct Step<'a> {
    pub(super) now: Instant,
    pub(super) standing: TermStanding<'a>,
    pub(super) settings: &'a Settings,
    pub(super) out: &'a mut CoreOutput,
}

impl Step<'_> {
    fn leads(&self) -> bool {
        self.standing.leader == Some(self.standing.node)
    }

    fn is_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        self.standing.configuration.is_some_and(|configuration| configuration.has_quorum(has))
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let Some(configuration) = self.standing.configuration else { return Vec::new() };
        let members = configuration.members().into_keys();
        members.filter(|id| *id != self.standing.node && configuration.is_voter(*id)).collect()
    }

    fn is_planted(&self, plant: Plant) -> bool {
        Planted::from(self.settings.rules).is(plant)
    }

    fn ask(&mut self, to: NodeId, id: ReadId, call: LeaseCall) {
        let question = LeaseQuestion { id, term: self.standing.term, call };
        self.out.sends.push_back((to, Signal::LeaseQuestion(Box::new(question)).into()));
    }

    fn respond(&mut self, to: NodeId, answer: LeaseAnswer) {
        let answer = LeaseAnswer { term: self.standing.term, ..answer };
        self.out.sends.push_back((to, Signal::LeaseAnswer(Box::new(answer)).into()));
    }

    /// A follower gives up by its own deadline, or when it hears of another leader.
    fn refuse(&mut self, batch: Batch, reason: RefusalReason) {
        if let Origin::Clients(ids) = batch.origin {
            // Members may remember the renewals all the same.
            self.out.reads.extend(ids.into_iter().map(|id| (id, Err(Refusal::unknown(reason)))));
        }
    }
}

/// One member's part.
#[derive(Default)]
pub(super) struct RenewalProtocol {
    pub(super) table: Renewals,
    /// A follower's IDs must differ from those of its earlier processes, so they begin at a random number.
    pub(super) last_id: u64,
    /// For Raft, which serves these calls as reads.
    pub(super) confirmed: Vec<Input>,
    term: Term,
    leader: Option<NodeId>,
    configuration_index: LogIndex,
    waiting: Vec<Batch>,
    sent: BTreeMap<ReadId, SentBatch>,
    takeover: Option<Takeover>,
    /// The last term in which this member has led and has finished its takeover.
    complete_in: Option<Term>,
    /// Those who made the latest majority. The leader asks only them, except once in each heartbeat interval.
    quickest: Vec<NodeId>,
    asks_all_at: Instant,
    quick_responses: Quickness,
    /// When to look for what is overdue.
    pub(super) checks_at: Option<Instant>,
}

impl RenewalProtocol {
    /// Takes a call of this member's clients. [`Self::advance`] sends it.
    pub(super) fn add(&mut self, id: ReadId, call: LeaseCall, deadline: Instant) {
        // Ages wait for the end of a takeover, and may take many pages. Renewals must do neither.
        let has_room = |batch: &&mut Batch| {
            matches!(batch.origin, Origin::Clients(_))
                && batch.call.wants_ages() == call.wants_ages()
                && batch.call.all_from == call.all_from
                && batch.call.lease_count() < BATCH_LEASES
        };
        match self.waiting.iter_mut().rev().find(has_room) {
            Some(Batch { origin: Origin::Clients(ids), call: shared, deadline: latest }) => {
                ids.push(id);
                shared.renewed.extend(call.renewed);
                shared.wanted.extend(call.wanted);
                *latest = deadline.max(*latest);
            }
            _ => self.waiting.push(Batch { origin: Origin::Clients(vec![id]), call, deadline }),
        }
    }

    /// Does what is due. Call it at the end of each turn, before anybody can see the status of that turn.
    pub(super) fn advance(&mut self, step: &mut Step<'_>) {
        self.follow_standing(step);
        let is_check_due = self.checks_at.take_if(|at| *at <= step.now).is_some();
        if is_check_due {
            self.check_overdue(step);
        }
        self.advance_takeover(step);
        if !self.waiting.is_empty() {
            self.start_waiting(step);
        }
        if self.checks_at.is_none()
            && (self.takeover.is_some() || !self.sent.is_empty() || !self.waiting.is_empty())
        {
            self.checks_at = Some(step.now.after(step.settings.heartbeat_interval));
        }
    }

    fn follow_standing(&mut self, step: &mut Step<'_>) {
        let TermStanding { term, leader, configuration_index, .. } = step.standing;
        if std::mem::replace(&mut self.configuration_index, configuration_index) != configuration_index {
            self.table.lock().note_new_members();
        }
        if self.term == term && self.leader == leader {
            return;
        }
        self.term = term;
        self.leader = leader;
        self.quickest.clear();
        self.quick_responses = Quickness::default();
        let sent = std::mem::take(&mut self.sent).into_values().map(|sent| sent.batch);
        for batch in sent.chain(self.waiting.drain(..)) {
            step.refuse(batch, RefusalReason::LeadershipLost);
        }
        self.takeover = step.leads().then(Takeover::default);
        self.table.lock().begin_takeover();
    }

    fn advance_takeover(&mut self, step: &mut Step<'_>) {
        let has_led_before = self.has_led_before();
        let Some(takeover) = &mut self.takeover else { return };
        let level = step.standing.configuration.map_or_default(|configuration| configuration.feature_level);
        let horizon = if level < RENEWAL_LEVEL || step.is_planted(Plant::RenewalsNotTakenOver) {
            Some(Duration::MAX)
        } else if step.is_planted(Plant::ElectionRenewsLeases) {
            Some(Duration::ZERO)
        } else if has_led_before {
            Some(self.table.lock().horizon())
        } else {
            takeover.advance(step, &self.table)
        };
        if let Some(horizon) = horizon {
            self.table.lock().end_takeover(horizon);
            self.takeover = None;
            self.complete_in = Some(self.term);
        }
    }

    /// Whether this member was the only one that could acknowledge renewals since it last knew of all.
    fn has_led_before(&self) -> bool {
        self.complete_in.is_some_and(|term| term.next() == self.term)
    }

    fn check_overdue(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let sent = self.sent.extract_if(.., |_, sent| sent.batch.deadline <= now).map(|(_, sent)| sent.batch);
        for batch in sent.chain(self.waiting.extract_if(.., |batch| batch.deadline <= now)) {
            step.refuse(batch, RefusalReason::Timeout);
        }
        let receivers = if step.leads() { step.other_voters() } else { self.leader.into_iter().collect() };
        for (id, sent) in self.sent.iter_mut().filter(|(_, sent)| sent.repeats_at <= now) {
            sent.repeats_at = now.after(now.since(sent.sent_at));
            for to in receivers.iter().filter(|to| !sent.witnesses.contains(to)) {
                step.ask(*to, *id, sent.batch.question(step.leads()));
            }
        }
    }

    fn start_waiting(&mut self, step: &mut Step<'_>) {
        let latest = self.sent.get(&ReadId(self.last_id));
        let is_held = self.quick_responses.holds(step.now)
            && latest.is_some_and(|sent| step.now.since(sent.sent_at) < HOLD_MAX);
        for batch in std::mem::take(&mut self.waiting) {
            let is_early = step.leads()
                && (step.standing.read_index.is_none()
                    || (self.takeover.is_some() && batch.call.wants_ages()));
            if self.leader.is_none() {
                step.refuse(batch, RefusalReason::NoLeader);
            } else if is_early || (is_held && matches!(batch.origin, Origin::Clients(_))) {
                self.waiting.push(batch);
            } else {
                self.start(batch, step);
            }
        }
    }

    fn start(&mut self, batch: Batch, step: &mut Step<'_>) {
        let closed = self.table.lock().witness(&batch.call.renewed);
        let mut witnesses = vec![step.standing.node];
        if let Origin::Follower { node, .. } = batch.origin {
            witnesses.push(node);
        }
        let sent = SentBatch {
            batch,
            sent_at: step.now,
            repeats_at: step.now.after(step.settings.heartbeat_interval),
            index: step.standing.read_index.unwrap_or_default(),
            announced: step.standing.announced,
            closed,
            witnesses,
        };
        if step.leads() && (sent.has_majority(step) || step.is_planted(Plant::UnconfirmedRenewal)) {
            return self.finish(sent, step);
        }
        self.last_id = self.last_id.wrapping_add(1).max(takeover::QUESTION.0 + 1);
        for to in self.receivers(step).into_iter().filter(|to| !sent.witnesses.contains(to)) {
            step.ask(to, ReadId(self.last_id), sent.batch.question(step.leads()));
        }
        self.sent.insert(ReadId(self.last_id), sent);
    }

    fn receivers(&mut self, step: &Step<'_>) -> Vec<NodeId> {
        if !step.leads() {
            return self.leader.into_iter().collect();
        }
        if step.now < self.asks_all_at && step.is_quorum(|id| self.quickest.contains(&id)) {
            return self.quickest.clone();
        }
        self.asks_all_at = step.now.after(step.settings.heartbeat_interval);
        step.other_voters()
    }

    /// Responds at the leader to a batch that a majority has witnessed.
    fn finish(&mut self, sent: SentBatch, step: &mut Step<'_>) {
        let SentBatch { batch: Batch { origin, call, deadline }, index, announced, closed, .. } = sent;
        match origin {
            Origin::Clients(ids) => self.confirmed.push(Input::Confirmed { ids, deadline, index, announced }),
            Origin::Follower { node, question: id } => {
                if announced > index {
                    self.confirmed.push(Input::Awaited { peer: node, index: announced });
                }
                let table = self.table.lock();
                let AgePage { ages, counted, next_from } = table.ages(&call);
                let horizon = table.horizon();
                step.respond(
                    node,
                    LeaseAnswer {
                        id,
                        index,
                        announced,
                        closed,
                        ages,
                        counted,
                        next_from,
                        horizon,
                        ..LeaseAnswer::default()
                    },
                );
            }
        }
    }

    /// Takes a peer's question. One of another term gets no response: its sender soon hears of the present one from Raft.
    pub(super) fn on_question(&mut self, from: NodeId, question: LeaseQuestion, step: &mut Step<'_>) {
        self.follow_standing(step);
        let LeaseQuestion { id, term, call } = question;
        if term != self.term {
            return;
        }
        if step.leads() {
            // The follower repeats its question, so this only bounds what a leader without a majority keeps.
            let deadline = step.now.after(step.settings.election_timeout * 4);
            self.waiting.push(Batch {
                origin: Origin::Follower { node: from, question: id },
                call,
                deadline,
            });
            return;
        }
        // After a restart into an earlier term, it could witness a renewal that its ages have lacked.
        if self.leader != Some(from) || (call.wants_ages() && !step.standing.is_term_durable) {
            return;
        }
        let is_complete = self.has_led_before();
        let mut table = self.table.lock();
        table.witness(&call.renewed);
        let AgePage { ages, next_from, .. } = table.ages(&call);
        let horizon = if is_complete { table.horizon() } else { table.uptime() };
        step.respond(
            from,
            LeaseAnswer { id, ages, next_from, horizon, is_complete, ..LeaseAnswer::default() },
        );
    }

    /// Takes a peer's response.
    pub(super) fn on_answer(&mut self, from: NodeId, answer: LeaseAnswer, step: &mut Step<'_>) {
        self.follow_standing(step);
        if answer.term != self.term || !(step.leads() || self.leader == Some(from)) {
            return;
        }
        if let Some(takeover) = self.takeover.as_mut().filter(|_| answer.id == takeover::QUESTION) {
            return takeover.on_answer(from, &answer, step, &self.table);
        }
        let Some(mut sent) = self.sent.remove(&answer.id) else { return };
        self.quick_responses.note(step.now, step.now.since(sent.sent_at));
        if !step.leads() {
            return self.on_leaders_answer(sent.batch, answer, step);
        }
        sent.witnesses.push(from);
        if sent.has_majority(step) {
            self.quickest.clone_from(&sent.witnesses);
            self.finish(sent, step);
        } else {
            self.sent.insert(answer.id, sent);
        }
    }

    fn on_leaders_answer(&mut self, mut batch: Batch, answer: LeaseAnswer, step: &mut Step<'_>) {
        let LeaseAnswer { index, announced, closed, ages, counted, next_from, horizon, .. } = answer;
        let mut table = self.table.lock();
        for lease in closed {
            table.close(lease);
        }
        if batch.call.wants_ages() {
            table.learn(&ages, &counted, horizon);
        }
        drop(table);
        if next_from.is_some() {
            batch.call.all_from = next_from;
            self.start(batch, step);
        } else if let Origin::Clients(ids) = batch.origin {
            self.confirmed.push(Input::Confirmed { ids, deadline: batch.deadline, index, announced });
        }
    }
}

impl Batch {
    /// What the receiver is asked. A leader has the ages itself.
    fn question(&self, leads: bool) -> LeaseCall {
        if leads {
            LeaseCall { renewed: self.call.renewed.clone(), ..LeaseCall::default() }
        } else {
            self.call.clone()
        }
    }
}

impl SentBatch {
    fn has_majority(&self, step: &Step<'_>) -> bool {
        step.is_quorum(|id| self.witnesses.contains(&id))
    }
}
