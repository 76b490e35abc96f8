//! What a member does whose replica cannot start: which repair it needs, and for how long it waits for the others.

use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::Configuration;
use kuberaft_types::{Instant, NodeId};

use super::replacement::RepairTime;
use super::timers::{PATIENCE, PATIENCE_MAX, TREATMENT_INTERVAL};
use super::{RepairAction, RepairCase, RepairGuard};
use crate::health::RepairRecord;

/// Refused requests for the replacement, after which the member gives up.
const REFUSALS_MAX: usize = 5;

/// What a directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Its log and votes are intact.
    State,
    /// It may have forgotten a vote, or an entry that it acknowledged.
    Promises,
}

/// What an examination has found.
pub struct Diagnosis<'a> {
    pub node_id: NodeId,
    pub loss: Loss,
    /// The latest that can be read. It may be from an earlier checkpoint.
    pub configuration: Option<&'a Configuration>,
    pub record: &'a RepairRecord,
    /// It was started with the names of other nodes, or as a pod.
    pub has_listed_peers: bool,
    pub planted: Planted,
}

/// How a member that cannot start is repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairPlan {
    /// It takes nothing from anybody, so it needs no guard.
    StartWithoutState,
    /// By a [`Treatment`].
    Replace,
    GiveUp(RepairGuard),
}

impl Diagnosis<'_> {
    #[must_use]
    pub fn plan(&self) -> RepairPlan {
        let keeps_votes = self.loss == Loss::State || self.planted.is(Plant::VoteAfterLostLog);
        if !keeps_votes || self.record.successor.is_some() || self.record.is_copy {
            return RepairPlan::Replace;
        }
        let may_have_peers = match (self.configuration, self.record.contacts.len()) {
            (_, 2..) => true,
            (Some(known), _) if !known.voters.is_empty() => known.other_voters(self.node_id).next().is_some(),
            (_, contacts) => contacts == 0 && self.has_listed_peers,
        };
        if may_have_peers {
            RepairPlan::StartWithoutState
        } else {
            RepairPlan::GiveUp(RepairGuard::TooFewVoters)
        }
    }
}

/// What a member does after a round of questions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreatmentStep {
    Take(RepairAction),
    Wait(RepairGuard),
    /// Change nothing, and exit. The exit code tells whatever has started the process, which may try again.
    GiveUp(RepairGuard),
}

/// The rounds of a member that asks to be replaced.
#[derive(Debug)]
pub struct Treatment {
    began: (Instant, u64),
    hopeful_at: Instant,
    ticket: Option<u64>,
    refusals: usize,
}

impl Treatment {
    /// Between two rounds.
    pub const INTERVAL: Duration = TREATMENT_INTERVAL;

    #[must_use]
    pub fn new(now: Instant, unix_ms: u64) -> Self {
        Self { began: (now, unix_ms), hopeful_at: now, ticket: None, refusals: 0 }
    }

    /// Returns what to put into the next questions, once only the leader's verification is missing.
    #[must_use]
    pub fn ticket(&self) -> Option<u64> {
        self.ticket
    }

    /// Judges the responses of a round. `is_any_starting`: another node has said that it has no replica yet.
    pub fn round(&mut self, now: Instant, case: &RepairCase<'_>, is_any_starting: bool) -> TreatmentStep {
        let idle_for = now.since(self.began.0);
        let guard = match case.judge(RepairTime { unix_ms: self.began.1, idle_for, ticket: self.ticket }) {
            Ok(action) => {
                self.hopeful_at = now;
                return TreatmentStep::Take(action);
            }
            Err(guard) => guard,
        };
        let is_patient = idle_for < PATIENCE_MAX.max(case.replace_after.saturating_mul(2));
        let is_progressing = match guard {
            // A large state takes as long as it takes, and a restart would begin anew.
            RepairGuard::Unverified => {
                self.ticket.get_or_insert(now.0.max(1));
                is_patient || case.others.iter().any(|other| other.is_verifying)
            }
            _ => is_patient && (is_any_starting || guard.is_progressing()),
        };
        if is_progressing {
            self.hopeful_at = now;
        }
        if guard.is_final() || now.since(self.hopeful_at) > PATIENCE {
            TreatmentStep::GiveUp(guard)
        } else {
            TreatmentStep::Wait(guard)
        }
    }

    /// Counts a request that the leader has refused. Returns whether to try again.
    pub fn survives_refusal(&mut self) -> bool {
        self.refusals += 1;
        self.refusals <= REFUSALS_MAX
    }
}
