//! Learners become voters by themselves once they have caught up and stay so (thesis, 4.2.1).

use std::ops::ControlFlow;
use std::sync::Arc;

use super::members::ChangeRequest;
use crate::paper::leader::{Leadership, Leading};
use crate::types::{Instant, NodeId, RequestId};
use crate::{Change, Effect, Observation};

/// Election timeouts that a learner waits for others that are catching up, so that they are promoted as one.
const PATIENCE_TIMEOUTS: u32 = 10;

impl Leading<'_> {
    /// With each heartbeat: begins to make voters of the learners that are ready, all in one change.
    pub(crate) fn promote_learners(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        if !self.node.settings.promotion {
            return ControlFlow::Continue(());
        }
        let (ready, others_come) = self.watch_learners(now);
        if ready.is_empty() {
            self.leader.promotion_since = None;
            return ControlFlow::Continue(());
        }
        let since = *self.leader.promotion_since.get_or_insert(now);
        let patience = self.node.election_timeout() * PATIENCE_TIMEOUTS;
        if (others_come && now.since(since) < patience) || self.changes_or_transfers() {
            return ControlFlow::Continue(());
        }
        let change = Change { promote: ready.clone(), ..Change::default() };
        // Nobody waits for the answer.
        let asked = ChangeRequest { request: RequestId(0), change, expected: None, deadline: now };
        if let Ok(next) = self.plan_change(now, &asked) {
            for member in ready {
                out.push(Effect::Observe(Observation::MemberPromoted { member }));
            }
            self.append_configuration(now, next, out)?;
        }
        ControlFlow::Continue(())
    }

    /// The learners that are ready, and whether others that may become voters are on their way.
    fn watch_learners(&mut self, now: Instant) -> (Vec<NodeId>, bool) {
        let timeout = self.node.election_timeout();
        let configuration = Arc::clone(self.configuration());
        let (last, rules) = (self.node.log.last().index, self.node.settings.rules);
        let earlier = self.leader.recent.index();
        let (mut ready, mut others_come) = (Vec::new(), false);
        for (id, member) in &configuration.learners {
            if member.stays_learner || configuration.is_voter(*id) {
                continue;
            }
            let progress = self.leader.progress.get_mut(id).expect("every other member has progress");
            // A load can take minutes, so the others do not wait for it.
            let is_held_up = self.node.is_stalled(*id) || self.node.product.advice.loading.contains(id);
            let is_active = progress.is_active(now, timeout) && !is_held_up;
            if is_active && rules.is_caught_up(progress.match_index, last, earlier) {
                progress.caught_up_since.get_or_insert(now);
            } else {
                progress.caught_up_since = None;
            }
            if rules.may_promote(progress.caught_up_since.map(|since| now.since(since)), timeout) {
                ready.push(*id);
            } else {
                others_come |= is_active;
            }
        }
        (ready, others_come)
    }
}
