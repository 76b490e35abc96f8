//! A new leader collects the renewals that the voters remember.
//!
//! Each acknowledged renewal had a majority of witnesses in an earlier term, and any two majorities share a voter. That voter can fail
//! the leader in two ways: it has restarted since, or the members have changed so that the two majorities are of different sets. Both
//! set a *horizon*, and every active lease counts as renewed at that time. The member that led the term before knows all by itself.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_core::kv::Renewals;
use kuberaft_raft::{LeaseAnswer, LeaseCall};
use kuberaft_types::{Instant, LeaseId, NodeId, ReadId};

use super::Step;

/// The ID of all its questions. A response names its term, and a term has one takeover.
pub(super) const QUESTION: ReadId = ReadId(0);

/// Heartbeat intervals for which it waits for the voters beyond a majority, who may have restarted less recently.
const PATIENCE: u32 = 2;

#[derive(Default)]
pub(super) struct Takeover {
    began_at: Option<Instant>,
    repeats_at: Instant,
    /// Where each voter's next page begins.
    cursors: BTreeMap<NodeId, LeaseId>,
    /// Of the voters whose last page has come.
    horizons: BTreeMap<NodeId, Duration>,
    /// The horizon of the previous leader, if it has responded.
    complete: Option<Duration>,
}

impl Takeover {
    /// Asks those who have not responded, when it is time. Returns the horizon once the takeover is done.
    pub(super) fn advance(&mut self, step: &mut Step<'_>, table: &Renewals) -> Option<Duration> {
        // Before the term's first commit, no voter could respond.
        step.standing.read_index?;
        let began_at = *self.began_at.get_or_insert(step.now);
        let mut silent = step.other_voters();
        silent.retain(|id| !self.horizons.contains_key(id));
        let is_patient = step.now.since(began_at) < step.settings.heartbeat_interval * PATIENCE;
        if self.complete.is_some() {
            return self.complete;
        }
        if (silent.is_empty() || !is_patient)
            && let Some(horizon) = self.horizon_of_majority(step, table)
        {
            return Some(horizon);
        }
        if self.repeats_at <= step.now {
            self.repeats_at = step.now.after(step.settings.heartbeat_interval);
            for to in silent {
                self.ask(to, step);
            }
        }
        None
    }

    /// Returns the horizon of the majority that remembers the longest.
    fn horizon_of_majority(&self, step: &Step<'_>, table: &Renewals) -> Option<Duration> {
        // No longer than this member's own uptime, because it does not know what changed before that.
        let own = table.lock().members_age();
        let reaches = |horizon: &Duration| {
            step.is_quorum(|id| {
                id == step.standing.node || self.horizons.get(&id).is_some_and(|its| its >= horizon)
            })
        };
        self.horizons.values().map(|horizon| own.min(*horizon)).chain([own]).filter(reaches).max()
    }

    fn ask(&self, to: NodeId, step: &mut Step<'_>) {
        let all_from = Some(self.cursors.get(&to).copied().unwrap_or(LeaseId::NONE));
        step.ask(to, QUESTION, LeaseCall { all_from, ..LeaseCall::default() });
    }

    pub(super) fn on_answer(
        &mut self,
        from: NodeId,
        answer: &LeaseAnswer,
        step: &mut Step<'_>,
        table: &Renewals,
    ) {
        table.lock().take_over(&answer.ages);
        let cursor = self.cursors.entry(from).or_insert(LeaseId::NONE);
        match answer.next_from {
            // The response to a repeated question must not start a second chain of pages.
            Some(next) if next <= *cursor => {}
            Some(next) => {
                *cursor = next;
                self.ask(from, step);
            }
            None => {
                self.horizons.insert(from, answer.horizon);
                self.complete = self.complete.or(answer.is_complete.then_some(answer.horizon));
            }
        }
    }
}
