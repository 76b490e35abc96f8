//! Linearizable reads by read index (thesis, 6.4), on the leader and on followers.
//!
//! All reads that wait are served by one heartbeat round. A round's index is taken when it starts, and only
//! echoes of that round or later ones confirm it. Reads that come meanwhile wait for its end, but no longer than a short
//! hold: then they get a round of their own. The same goes for a follower's questions.
//!
//! A follower asks again when an answer is overdue, and still accepts the answer to each earlier question: on a link
//! whose round trip is longer than the follower's patience, no other would ever arrive in time. An answer serves the
//! reads that waited when its question was asked. Ids of questions are used once, and a change of leader or term
//! discards them.

use std::collections::VecDeque;
use std::time::Duration;

use super::hold::{IN_FLIGHT_MAX, InFlight, Quickness};
use crate::types::{Instant, LogIndex, NodeId, ReadId};

/// Reads of this node's clients that arrived together.
#[derive(Debug)]
pub(crate) struct LocalReads {
    pub(crate) ids: Vec<ReadId>,
    pub(crate) deadline: Instant,
}

/// What a leader is confirming in one round.
#[derive(Debug)]
pub(crate) struct Confirming {
    pub(crate) round: u64,
    pub(crate) index: LogIndex,
    /// A later entry that a follower may have [committed](super::follower_commit) when the round began, or 0.
    pub(crate) announced: LogIndex,
    sent_at: Instant,
    pub(crate) local: Vec<LocalReads>,
    pub(crate) remote: Vec<(NodeId, ReadId)>,
}

/// Unanswered questions of a follower. Past this, the oldest one's reads wait for the answer to the next one.
const QUESTIONS_MAX: usize = IN_FLIGHT_MAX;

/// A follower's question to its leader.
#[derive(Debug)]
struct ReadIndexRequest {
    id: ReadId,
    asked_at: Instant,
    /// Those that waited when it was asked, and that no earlier question was asked for.
    local: Vec<LocalReads>,
}

/// Confirmed reads. They wait until everything up to `index` has been handed to apply.
#[derive(Debug)]
struct ReadyReads {
    index: LogIndex,
    /// Since when they wait, if the index was only announced, and so may never be committed.
    announced_since: Option<Instant>,
    local: Vec<LocalReads>,
}

#[derive(Default)]
pub(crate) struct Reads {
    /// Not yet part of a round or a question.
    waiting: VecDeque<LocalReads>,
    /// Followers' questions, at the leader.
    remote: Vec<(NodeId, ReadId)>,
    /// Rounds in flight, oldest first.
    confirming: VecDeque<Confirming>,
    /// When those that wait get a round or a question, if no response comes first.
    held_until: Option<Instant>,
    /// Questions to the current leader that it has not answered, oldest first; none if no read waits for them.
    questions: VecDeque<ReadIndexRequest>,
    /// The latest question may be lost.
    asks_again: bool,
    /// How long this leader took to answer the question that it answered last.
    answer_took: Duration,
    quick_answers: Quickness,
    ready: VecDeque<ReadyReads>,
}

impl Reads {
    pub(crate) fn add(&mut self, reads: LocalReads) {
        self.waiting.push_back(reads);
    }

    pub(crate) fn add_remote(&mut self, from: NodeId, id: ReadId) {
        // The answer to a follower's latest question serves the reads of its earlier ones, too.
        self.remote.retain(|(asker, _)| *asker != from);
        self.remote.push((from, id));
    }

    /// Returns whether the leader should start a round for those that wait. If it is too early, they are held.
    pub(crate) fn wants_round(&mut self, now: Instant, has_near_quorum: bool) -> bool {
        let is_needed = !(self.waiting.is_empty() && self.remote.is_empty());
        let count = self.confirming.len();
        let in_flight = self.confirming.back().map(|latest| InFlight {
            count,
            latest_sent_at: latest.sent_at,
            has_quick_responses: has_near_quorum,
        });
        self.may_send(now, is_needed && count < IN_FLIGHT_MAX, in_flight)
    }

    /// Returns whether a round or question that `is_wanted` may follow those in flight. If not, it sets the timer.
    fn may_send(&mut self, now: Instant, is_wanted: bool, in_flight: Option<InFlight>) -> bool {
        self.held_until = in_flight.filter(|_| is_wanted).and_then(|in_flight| in_flight.held_until(now));
        is_wanted && self.held_until.is_none()
    }

    /// Ends the hold of the reads that wait at a leader, if there is one.
    pub(crate) fn take_ride(&mut self) -> bool {
        self.held_until.take().is_some() && !self.waiting.is_empty()
    }

    /// Returns whether a hold has just ended.
    pub(crate) fn end_hold(&mut self, now: Instant) -> bool {
        self.held_until.take_if(|end| *end <= now).is_some()
    }

    pub(crate) fn start_round(&mut self, now: Instant, round: u64, index: LogIndex, announced: LogIndex) {
        let (local, remote) = self.take_waiting();
        self.confirming.push_back(Confirming { round, index, announced, sent_at: now, local, remote });
    }

    /// Takes what waits for a round; what a round is under way for stays.
    pub(crate) fn take_waiting(&mut self) -> (Vec<LocalReads>, Vec<(NodeId, ReadId)>) {
        (self.waiting.drain(..).collect(), std::mem::take(&mut self.remote))
    }

    /// The oldest round in flight. An echo that confirms a later one confirms this one too.
    pub(crate) fn confirming(&self) -> Option<&Confirming> {
        self.confirming.front()
    }

    pub(crate) fn take_confirmed(&mut self) -> Option<Confirming> {
        self.confirming.pop_front()
    }

    /// Whether a follower should ask its leader now: reads wait and are not held, or the answer to the latest question is
    /// overdue. An answer is overdue after `patience`, or twice the time that the last one took if that is longer.
    pub(crate) fn wants_to_ask(&mut self, now: Instant, patience: Duration) -> bool {
        let latest = self.questions.back().map(|question| question.asked_at);
        let patience = patience.max(self.answer_took.saturating_mul(2));
        let is_overdue = latest.is_some_and(|asked_at| self.asks_again || now.since(asked_at) > patience);
        let count = self.questions.len();
        let is_wanted = !self.waiting.is_empty() && count < QUESTIONS_MAX;
        let has_quick_responses = self.quick_answers.holds(now);
        let in_flight = latest.map(|latest_sent_at| InFlight { count, latest_sent_at, has_quick_responses });
        self.may_send(now, is_wanted && !is_overdue, in_flight) || is_overdue
    }

    /// Notes a question for all reads that wait.
    pub(crate) fn ask(&mut self, now: Instant, id: ReadId) {
        self.asks_again = false;
        self.questions.push_back(ReadIndexRequest {
            id,
            asked_at: now,
            local: self.waiting.drain(..).collect(),
        });
        if self.questions.len() > QUESTIONS_MAX
            && let Some(oldest) = self.questions.pop_front()
        {
            self.pass_on(0, oldest.local);
        }
    }

    /// Takes the reads that an answer serves: those that waited when the question that it `answers` was asked, so those
    /// of all earlier questions, too. `None` if no such question is open.
    pub(crate) fn take_answered(
        &mut self,
        now: Instant,
        answers: impl Fn(ReadId) -> bool,
    ) -> Option<Vec<LocalReads>> {
        let place = self.questions.iter().rposition(|question| answers(question.id))?;
        self.answer_took = now.since(self.questions[place].asked_at);
        self.quick_answers.note(now, self.answer_took);
        let served = self.questions.drain(..=place).flat_map(|question| question.local).collect();
        self.drop_idle_questions();
        Some(served)
    }

    /// Drops the questions if nobody waits for an answer any more, so that the next read need not wait for theirs.
    fn drop_idle_questions(&mut self) {
        if self.questions.iter().all(|question| question.local.is_empty()) {
            self.questions.clear();
        }
    }

    /// A message to the leader was dropped, maybe the latest question: it is asked again with the next occasion.
    pub(crate) fn doubt_question(&mut self) {
        self.asks_again = true;
    }

    /// The leader will not answer question `id`.
    pub(crate) fn on_refused(&mut self, id: ReadId) {
        let place = self.questions.iter().position(|question| question.id == id);
        if let Some((place, refused)) = place.and_then(|place| Some((place, self.questions.remove(place)?))) {
            self.pass_on(place, refused.local);
        }
    }

    /// Forgets all questions under way: their reads wait again, and late answers no longer count.
    pub(crate) fn forget_questions(&mut self) {
        let questions = std::mem::take(&mut self.questions);
        self.asks_again = false;
        self.wait_again(questions.into_iter().flat_map(|question| question.local).collect());
    }

    /// Takes all reads that wait for a leader's word.
    pub(crate) fn take_unconfirmed(&mut self) -> Vec<ReadId> {
        self.forget_questions();
        self.waiting.drain(..).flat_map(|reads| reads.ids).collect()
    }

    /// Gives reads to the question at `place`, which was asked while they waited; if there is none, they wait.
    fn pass_on(&mut self, place: usize, mut reads: Vec<LocalReads>) {
        match self.questions.get_mut(place) {
            Some(later) => {
                reads.append(&mut later.local);
                later.local = reads;
            }
            None => self.wait_again(reads),
        }
    }

    /// Leadership ended: what was being confirmed waits again. Returns the followers' questions to refuse.
    pub(crate) fn reset(&mut self) -> Vec<(NodeId, ReadId)> {
        self.forget_questions();
        self.answer_took = Duration::ZERO;
        self.quick_answers = Quickness::default();
        let mut refused = std::mem::take(&mut self.remote);
        self.held_until = None;
        while let Some(confirming) = self.confirming.pop_back() {
            refused.extend(confirming.remote);
            self.wait_again(confirming.local);
        }
        refused
    }

    fn wait_again(&mut self, reads: Vec<LocalReads>) {
        for reads in reads.into_iter().rev() {
            self.waiting.push_front(reads);
        }
    }

    pub(crate) fn add_ready(&mut self, index: LogIndex, local: Vec<LocalReads>) {
        if !local.is_empty() {
            self.ready.push_back(ReadyReads { index, announced_since: None, local });
        }
    }

    /// Adds confirmed reads that must see the committed `index`, and the `announced` one if that is later.
    pub(crate) fn add_announced(
        &mut self,
        now: Instant,
        index: LogIndex,
        announced: LogIndex,
        local: Vec<LocalReads>,
    ) {
        if announced > index && !local.is_empty() {
            self.ready.push_back(ReadyReads { index: announced, announced_since: Some(now), local });
        } else {
            self.add_ready(index, local);
        }
    }

    /// Lets reads begin again that wait for an announced index above `commit`, if they have `waited_enough` since the given time.
    /// Returns whether there were any.
    pub(crate) fn restart_announced(
        &mut self,
        commit: LogIndex,
        waited_enough: impl Fn(Instant) -> bool,
    ) -> bool {
        let mut restarted = Vec::new();
        self.ready.retain_mut(|reads| {
            if reads.index > commit && reads.announced_since.is_some_and(&waited_enough) {
                restarted.append(&mut reads.local);
            }
            !reads.local.is_empty()
        });
        let has_any = !restarted.is_empty();
        self.wait_again(restarted);
        has_any
    }

    /// Takes confirmed reads whose index is at most `handed`.
    pub(crate) fn take_ready(&mut self, handed: LogIndex) -> Option<(LogIndex, Vec<ReadId>)> {
        let position = self.ready.iter().position(|reads| reads.index <= handed)?;
        let ReadyReads { index, local, .. } = self.ready.remove(position)?;
        Some((index, local.into_iter().flat_map(|reads| reads.ids).collect()))
    }

    /// When the oldest read expires, or a hold ends.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.pending().map(|reads| reads.deadline).chain(self.held_until).min()
    }

    fn pending(&self) -> impl Iterator<Item = &LocalReads> {
        let confirming = self.confirming.iter().flat_map(|confirming| &confirming.local);
        let asking = self.questions.iter().flat_map(|question| &question.local);
        let ready = self.ready.iter().flat_map(|reads| &reads.local);
        self.waiting.iter().chain(confirming).chain(asking).chain(ready)
    }

    /// Takes reads whose deadline has come.
    pub(crate) fn take_expired(&mut self, now: Instant) -> Vec<ReadId> {
        let mut expired = Vec::new();
        let mut keep = |reads: &mut LocalReads| {
            let keep = reads.deadline > now;
            if !keep {
                expired.append(&mut reads.ids);
            }
            keep
        };
        self.waiting.retain_mut(&mut keep);
        for confirming in &mut self.confirming {
            confirming.local.retain_mut(&mut keep);
        }
        for question in &mut self.questions {
            question.local.retain_mut(&mut keep);
        }
        self.drop_idle_questions();
        for ReadyReads { local, .. } in &mut self.ready {
            local.retain_mut(&mut keep);
        }
        self.ready.retain(|reads| !reads.local.is_empty());
        expired
    }

    /// Checks what waits against who this node is: reads are confirmed only by the leader of the present term, in a
    /// `round` that has begun, and questions go only to a leader that is known. `handed` was handed to apply; `None`
    /// while apply has no state, or is to get another.
    pub(crate) fn assert_invariants(
        &self,
        round: Option<u64>,
        follows: bool,
        commit: LogIndex,
        handed: Option<LogIndex>,
    ) {
        let rounds = self.confirming.len();
        assert!(rounds <= IN_FLIGHT_MAX, "{rounds} rounds are in flight, at most {IN_FLIGHT_MAX} may be");
        for Confirming { round: confirming, index, .. } in &self.confirming {
            let round = round.expect("only a leader confirms reads");
            assert!(*confirming <= round, "round {confirming} confirms reads, but the latest is {round}");
            assert!(*index <= commit, "reads are confirmed at {index}, but {commit} is committed");
        }
        assert!(
            self.remote.is_empty() || round.is_some(),
            "{} followers' questions wait at a node that does not lead",
            self.remote.len()
        );
        let questions = self.questions.len();
        assert!(questions == 0 || follows, "{questions} questions are open, but no leader is known");
        assert!(questions <= QUESTIONS_MAX, "{questions} questions are open, at most {QUESTIONS_MAX} may be");
        for ReadyReads { index, .. } in &self.ready {
            assert!(
                handed.is_none_or(|handed| *index > handed),
                "reads wait for {index}, but {handed:?} is handed to apply"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads_of(asked: &[u64]) -> Reads {
        let mut reads = Reads::default();
        for id in asked {
            reads.add(LocalReads { ids: vec![ReadId(*id)], deadline: Instant(u64::MAX) });
            reads.ask(Instant(*id), ReadId(100 + id));
        }
        reads
    }

    fn answered(reads: &mut Reads, id: u64) -> Vec<u64> {
        let taken =
            reads.take_answered(Instant(1_000), |question| question == ReadId(id)).unwrap_or_default();
        taken.into_iter().flat_map(|reads| reads.ids).map(|id| id.0).collect()
    }

    #[test]
    fn an_answer_serves_its_own_question_and_earlier_ones_and_never_later_ones() {
        let mut reads = reads_of(&[1, 2, 3]);
        assert_eq!(answered(&mut reads, 102), [1, 2]);
        assert_eq!(answered(&mut reads, 101), [0_u64; 0], "a late answer to a question that is settled");
        assert_eq!(answered(&mut reads, 999), [0_u64; 0], "an answer to no question");
        assert_eq!(answered(&mut reads, 103), [3]);
    }

    #[test]
    fn a_refused_question_leaves_its_reads_to_the_next_one_or_to_wait() {
        let mut reads = reads_of(&[1, 2]);
        reads.on_refused(ReadId(101));
        assert_eq!(answered(&mut reads, 101), [0_u64; 0]);
        assert_eq!(answered(&mut reads, 102), [1, 2]);
        let mut reads = reads_of(&[1]);
        reads.on_refused(ReadId(101));
        reads.ask(Instant(9), ReadId(109));
        assert_eq!(answered(&mut reads, 109), [1]);
    }

    #[test]
    fn a_leader_that_answers_nothing_is_asked_a_bounded_number_of_questions_at_once() {
        let asked: Vec<u64> = (1..=1_000).collect();
        let mut reads = reads_of(&asked);
        assert_eq!(reads.questions.len(), QUESTIONS_MAX);
        assert_eq!(answered(&mut reads, 1_100), asked, "no read is lost");
    }

    #[test]
    fn questions_are_repeated_less_often_where_answers_take_long() {
        let patience = Duration::from_millis(120);
        let mut reads = reads_of(&[0]);
        assert!(!reads.wants_to_ask(Instant(100_000), patience));
        assert!(reads.wants_to_ask(Instant(130_000), patience));
        reads.take_answered(Instant(300_000), |question| question == ReadId(100));
        reads.add(LocalReads { ids: vec![ReadId(5)], deadline: Instant(u64::MAX) });
        reads.ask(Instant(300_000), ReadId(105));
        assert!(!reads.wants_to_ask(Instant(800_000), patience));
        reads.doubt_question();
        assert!(reads.wants_to_ask(Instant(800_000), patience));
        reads.ask(Instant(800_000), ReadId(106));
        assert!(reads.wants_to_ask(Instant(1_500_000), patience));
    }
}
