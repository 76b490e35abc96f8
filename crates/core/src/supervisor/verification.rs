//! A leader reads and verifies all of its data for a member that is about to give up its own copy.
//!
//! That member may hold the last good copy of a value, and nobody would know. If it still runs, this read fetches that copy.

use std::collections::BTreeMap;

use kuberaft_types::{Instant, NodeId};

use super::peers::Peers;
use super::timers::VERIFICATION_VALID_FOR;
use super::{Errand, RepairNews, Step};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Only a pass that begins after the request counts.
    Waiting,
    Running,
    Verified(Instant),
    Failed(Instant),
}

#[derive(Default)]
pub(super) struct Verification {
    /// With the ticket of each.
    requests: BTreeMap<NodeId, (u64, Progress)>,
    is_running: bool,
}

impl Verification {
    pub(super) fn request(&mut self, step: &Step<'_>, member: NodeId, ticket: u64) {
        let is_new = self.requests.get(&member).is_none_or(|(known, _)| *known != ticket);
        if is_new && step.replica.leads() && step.replica.configuration.member(member).is_some() {
            self.requests.insert(member, (ticket, Progress::Waiting));
        }
    }

    pub(super) fn end(&mut self, step: &Step<'_>, is_intact: bool) {
        self.is_running = false;
        self.advance(
            Progress::Running,
            if is_intact { Progress::Verified(step.now) } else { Progress::Failed(step.now) },
        );
    }

    /// Returns whether any request was at `from`.
    fn advance(&mut self, from: Progress, to: Progress) -> bool {
        let those = self.requests.values_mut().filter(|(_, progress)| *progress == from);
        those.map(|(_, progress)| *progress = to).count() > 0
    }

    pub(super) fn step(&mut self, step: &mut Step<'_>, peers: &Peers, is_leaving: bool) {
        let is_keeper = step.replica.leads() && !is_leaving && step.storage.hold.is_none();
        self.requests.retain(|_, (_, progress)| match *progress {
            Progress::Verified(at) | Progress::Failed(at) => step.now.since(at) < VERIFICATION_VALID_FOR,
            Progress::Waiting | Progress::Running => true,
        });
        for (member, ticket) in peers.repair_news().filter_map(|(id, news)| Some((id, news.ticket?))) {
            self.request(step, member, ticket);
        }
        if !is_keeper {
            self.requests.clear();
        }
        // A value that was only supplied by the asker, and could not be written back, is no copy.
        if step.storage.damage.needs_repair() {
            for (_, progress) in self.requests.values_mut() {
                if let Progress::Verified(at) = *progress {
                    *progress = Progress::Failed(at);
                }
            }
        }
        if !self.is_running && self.advance(Progress::Waiting, Progress::Running) {
            self.is_running = true;
            step.start(Errand::Verify);
        }
    }

    pub(super) fn verified(&self) -> BTreeMap<NodeId, u64> {
        let verified =
            self.requests.iter().filter(|(_, (_, progress))| matches!(progress, Progress::Verified(_)));
        verified.map(|(id, (ticket, _))| (*id, *ticket)).collect()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_running
    }

    /// Adds what this member offers to its own `request`.
    pub(super) fn offer(&self, peers: &Peers, copy_bytes: Option<u64>, request: &RepairNews) -> RepairNews {
        let is_asked = peers.repair_news().any(|(_, news)| news.lacks_room) || !peers.stateless().is_empty();
        RepairNews { copy_bytes: copy_bytes.filter(|_| is_asked), verified: self.verified(), ..*request }
    }
}
