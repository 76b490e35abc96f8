//! The dispatcher's side of admission control: writes enter their lanes, and give their room back.

use kuberaft_raft::{Proposal, Refusal, RefusalReason, RoleName};
use kuberaft_types::Instant;

use super::{ApplyingWrites, Dispatcher, Waiters, WriteStages};
use crate::parts::lanes::{Arrival, Ticket};

impl<W: Waiters> Dispatcher<W> {
    /// Decides whether the writes of the latest [`Task::Apply`](super::Task::Apply) keep their room after they are applied. If
    /// so, the caller must call [`Dispatcher::on_delivered`] once the job's last writer has picked up its response.
    pub fn hold_until_delivered(&mut self) -> bool {
        let Some(job) = self.applying.back_mut() else { return false };
        job.awaits_delivery = self.lanes.is_contended(&job.tickets);
        job.awaits_delivery
    }

    /// Reports that this many held jobs were delivered. It takes effect in the next turn.
    pub fn on_delivered(&mut self, jobs: usize) {
        self.deliveries += jobs;
    }

    /// Accounts for the writes in apply's oldest job.
    pub(super) fn finish_applied(&mut self, now: Instant) {
        let Some(ApplyingWrites { committed_at, tickets, awaits_delivery }) = self.applying.pop_front()
        else {
            return;
        };
        if let Some(observe) = &self.on_applied {
            for Ticket { arrived_at, admitted_at, .. } in &tickets {
                let (admission, commit) = (admitted_at.since(*arrived_at), committed_at.since(*admitted_at));
                observe(WriteStages { admission, commit, apply: now.since(committed_at) });
            }
        }
        if awaits_delivery {
            self.undelivered.push_back(tickets);
        } else {
            self.lanes.finish(now, &tickets, true);
        }
    }

    /// Refuses the writes whose deadline has passed in their lane.
    pub(super) fn expire_queued(&mut self) {
        while let Some(id) = self.lanes.take_expired(self.now) {
            let status = self.core.raft().status(self.now);
            let reason = match status.leader {
                None => RefusalReason::NoLeader,
                Some(_) if status.role == RoleName::Leader && !status.has_quorum => RefusalReason::NoQuorum,
                Some(_) => RefusalReason::Timeout,
            };
            self.out.failed_writes.push_back((id, Refusal::not_applied(reason)));
        }
    }

    /// Passes a write to its lane. Returns it if it is admitted at once.
    pub(super) fn offer(&mut self, now: Instant, proposal: Proposal, reply: W::Write) -> Option<Proposal> {
        let id = proposal.id;
        let mut refuse = |reason| {
            self.out.failed_writes.push_back((id, Refusal::not_applied(reason)));
            None
        };
        let admitted = if self.stopping.is_some() {
            refuse(RefusalReason::NoLeader)
        } else {
            match self.lanes.arrive(now, W::source(&reply), proposal) {
                Arrival::Admitted(proposal, ticket) => Some((proposal, ticket)),
                Arrival::Queued => None,
                Arrival::Refused => refuse(RefusalReason::Overloaded),
            }
        };
        let (proposal, ticket) = admitted.unzip();
        self.writers.insert(id, (reply, ticket));
        proposal
    }
}
