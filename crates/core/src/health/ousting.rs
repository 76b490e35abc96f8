//! When the followers replace a leader whose messages come too late. It would hand over by itself, but its link may be too bad even
//! for that, and its diagnosis takes longer than clients should wait.
//!
//! Each follower decides for itself to give the leader up, and says so in its vitals. It acts only once a majority has.

use std::time::Duration;

use kuberaft_raft::Settings;
use kuberaft_types::{Instant, NodeId, Term};

use super::monitor::MonitorInput;
use crate::supervisor::PROBE_INTERVAL;

/// TCP needs less than this to resend a packet that was lost twice, which happens on any long link.
const PATIENCE_MIN: Duration = Duration::from_millis(1500);
/// A bad link has good moments, and they differ between the followers. So a verdict stands for so many times the patience.
const VERDICT_PATIENCES: u32 = 2;
/// If no election succeeds, a late leader is better than none. It is then followed for so many times the patience.
const PAUSE_PATIENCES: u32 = 10;

/// What a follower has measured of its leader.
#[derive(Clone, Copy)]
pub(super) struct LeaderLink {
    /// How late vitals are, in the worse direction.
    pub(super) delay: Duration,
    /// The delay is a queue of entries that moves.
    pub(super) delivers_bulk: bool,
    /// The kernel says that it loses many packets.
    pub(super) is_lossy: bool,
}

#[derive(Clone, Copy)]
struct Verdict {
    leader: NodeId,
    until: Instant,
}

pub(super) struct OustingPolicy {
    pub(super) patience: Duration,
    /// A member whose election timer has expired has none, but must still agree with one that hears it.
    latest_leader: Option<(NodeId, Term)>,
    given_up: Option<Verdict>,
    ousted: Option<Verdict>,
    /// The leader was ousted, and has won the election that followed.
    has_returned: bool,
    paused_until: Instant,
}

impl OustingPolicy {
    pub(super) fn new(settings: &Settings) -> Self {
        // Whoever has lengthened the election timeout wants a leader to survive long pauses.
        let patience = PATIENCE_MIN.max(settings.election_timeout * 3 / 2);
        Self {
            patience,
            latest_leader: None,
            given_up: None,
            ousted: None,
            has_returned: false,
            paused_until: Instant(0),
        }
    }

    /// Returns the leader that this member has given up. `link_to` returns `None` for a member whose vitals are missing.
    pub(super) fn judge(
        &mut self,
        input: &MonitorInput<'_>,
        link_to: impl Fn(NodeId) -> Option<LeaderLink>,
    ) -> Option<NodeId> {
        let now = input.now;
        let current = input.leader.map(|id| (id, input.term));
        if current.is_some() && current != self.latest_leader {
            // What was measured before an election says nothing against its winner, even if that has led before.
            self.latest_leader = current;
            // It has the longest log, so it may win once by chance. Only a second time shows that no other member can.
            let is_back = self.ousted.is_some_and(|verdict| input.leader == Some(verdict.leader));
            if is_back && !self.has_returned {
                self.ousted = None;
            }
            self.has_returned = is_back;
            self.given_up = None;
            self.paused_until = self.paused_until.max(now.after(self.patience));
        }
        self.given_up.take_if(|verdict| verdict.until <= now);
        let (leader, _) = self.latest_leader?;
        // Vitals are late also if only the task that sends them is. The probe shows whether clients suffer.
        let is_unserved =
            input.staleness.is_some_and(|staleness| staleness >= PROBE_INTERVAL + self.patience / 3);
        // Without any vitals, a leader that is heard may be of a release that sends none.
        let is_late = link_to(leader)
            .map_or(input.leader.is_none(), |link| link.delay >= self.patience && !link.delivers_bulk);
        // Such a link has good moments, in which the probe succeeds although a client's larger requests do not. The kernel's
        // word also rules out a late task or a pause, so there is no need to wait as long.
        let is_losing = link_to(leader)
            .is_some_and(|link| link.is_lossy && link.delay >= self.patience / 3 && !link.delivers_bulk);
        if ((is_late && is_unserved) || is_losing) && self.paused_until <= now {
            self.given_up = Some(Verdict { leader, until: now.after(self.patience * VERDICT_PATIENCES) });
        }
        self.given_up.map(|verdict| verdict.leader)
    }

    /// Returns the leader to ignore. `agrees` tells whether a member has given it up too, and is in good touch with this one.
    pub(super) fn decide(
        &mut self,
        input: &MonitorInput<'_>,
        own_id: NodeId,
        agrees: impl Fn(NodeId, NodeId) -> bool,
    ) -> Option<NodeId> {
        let now = input.now;
        if let Some(ended) = self.ousted.take_if(|verdict| verdict.until <= now)
            && input.leader.is_none_or(|id| id == ended.leader)
        {
            self.given_up = None;
            self.paused_until = now.after(self.patience * PAUSE_PATIENCES);
        }
        // A member without a leader is in an election already. If it follows this one again, the next round ousts it.
        if let Some(Verdict { leader, .. }) =
            self.given_up.filter(|_| self.ousted.is_none() && input.leader.is_some())
            && input.configuration.has_quorum(|id| id == own_id || agrees(id, leader))
        {
            self.ousted = Some(Verdict { leader, until: now.after(self.patience * VERDICT_PATIENCES) });
        }
        self.ousted.map(|verdict| verdict.leader)
    }
}
