//! When a member that was told to stop may exit.
//!
//! Kubernetes deletes the surplus pods of a scale-down before the cluster has removed their members. Until then the quorum may need
//! them, so they wait, at most until they are killed.

use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::Instant;

use crate::health::MemberNews;
use crate::supervisor::timers::{BUSY_LOOK_INTERVAL, LEAVE_NOTICE, POD_START_PATIENCE};
use crate::supervisor::{MemberState, ReplicaFacts};

/// What one look at its StatefulSet tells a pod that stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodFate {
    /// The StatefulSet was scaled below it.
    Surplus,
    /// It is restarted, or stops with all others, or its pod is gone.
    Stays,
    /// It is restarted on an empty volume, because it has no claim or that is being deleted.
    LosesData,
    /// The API server is silent, or denies access.
    Unanswered,
}

/// The wait before a pod's exit.
pub struct ExitWait {
    began: Instant,
    /// The time for Services and load balancers to drop the pod.
    delay: Duration,
    /// The first pod is never surplus.
    is_first: bool,
    /// `None` leaves it to the quorum whether it waits, as before the API server has answered.
    is_surplus: Option<bool>,
    was_surplus: bool,
    /// When it learned that it is wanted again.
    recalled_at: Option<Instant>,
    planted: Planted,
}

impl ExitWait {
    /// Between two looks.
    pub const INTERVAL: Duration = BUSY_LOOK_INTERVAL;

    #[must_use]
    pub fn new(now: Instant, delay: Duration, pod: &str, planted: Planted) -> Self {
        let is_first = pod.ends_with("-0");
        Self { began: now, delay, is_first, is_surplus: None, was_surplus: false, recalled_at: None, planted }
    }

    pub fn note(&mut self, now: Instant, fate: PodFate) {
        if self.is_surplus() && fate == PodFate::Stays {
            self.recalled_at = Some(now);
        }
        self.was_surplus |= fate == PodFate::Surplus;
        match fate {
            // A scale-down was called off. The pods that waited may hold the only copies, and would all exit at once.
            PodFate::LosesData if self.was_surplus => self.is_surplus = None,
            PodFate::Surplus | PodFate::Stays | PodFate::LosesData => {
                self.is_surplus = Some(fate == PodFate::Surplus);
            }
            PodFate::Unanswered if self.planted.is(Plant::SilenceEndsWait) => {
                self.is_surplus = Some(false);
            }
            // No answer is not an answer, so the last knowledge stands.
            PodFate::Unanswered => {}
        }
    }

    /// Returns whether it is known to wait for its removal.
    #[must_use]
    pub fn is_surplus(&self) -> bool {
        self.is_surplus == Some(true)
    }

    fn is_needed(&self, now: Instant, replica: &ReplicaFacts, state: &MemberState) -> bool {
        // A newcomer that has received nothing cannot be a voter, and may never hear of a removal.
        let is_blank = replica.configuration.voters.is_empty() && !state.is_stateless;
        // Others that stop at the same time have said so once the notice is over.
        let can_be_spared = now.since(self.began) >= LEAVE_NOTICE && state.can_be_spared;
        // The rollback that has called off a scale-down may be about to repair the pod that it waited for.
        let awaits_repair = self.recalled_at.is_some_and(|at| now.since(at) < POD_START_PATIENCE)
            && !can_be_spared
            && replica.leader.is_some()
            && state.members.values().any(|news| matches!(news, MemberNews::Silent(_)));
        !is_blank && (awaits_repair || self.is_surplus.unwrap_or(!self.is_first && !can_be_spared))
    }

    #[must_use]
    pub fn may_exit(&self, now: Instant, replica: &ReplicaFacts, state: &MemberState) -> bool {
        now.since(self.began) >= self.delay && !self.is_needed(now, replica, state)
    }

    /// Returns whether it passes its readiness probe, if it can serve. Kubernetes routes to a deleted pod only while the Service has
    /// no other. That is more exact than asking the other members, whose pods become ready some probes after they do.
    #[must_use]
    pub fn takes_clients(&self, now: Instant, replica: &ReplicaFacts, state: &MemberState) -> bool {
        let waits = self.is_surplus() || now.since(self.began) >= self.delay.max(LEAVE_NOTICE);
        waits && self.is_needed(now, replica, state) && !self.planted.is(Plant::SurplusTurnsClientsAway)
    }
}
