//! Whether a member that cannot start may take its data out of use, judging by what the others say of themselves.
//!
//! The member runs no replica meanwhile, so it neither votes nor leads. It asks again after each step, and keeps nothing between two
//! steps but its [`RepairRecord`]. So it can be killed at any point.
#![allow(missing_docs, reason = "fields whose names say it")]

use serde::{Deserialize, Serialize};

use super::removed_by;
use super::rollout::RolloutStep;
use super::testimony::LogSummary;
use super::voting::awaits_promotion;
use super::workload::Pod;
use crate::health::{RepairKind, RepairRecord};
use crate::plant::Planted;
use crate::plant::internal::StatePlant;
use crate::raft::{Change, NewMember};
use crate::types::{LogIndex, LogPosition, NodeId};

/// What a directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Its log and votes are intact.
    State,
    /// It may have forgotten a vote, or an entry that it acknowledged.
    Promises,
}

/// What a running member says of itself to a damaged one. On the wire it is JSON, and a later version may add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Soundness {
    pub node_id: NodeId,
    pub version: String,
    pub log: LogSummary,
    /// It has just completed a linearizable read, has no damage, and knows of no member whose state differs.
    pub is_sound: bool,
    /// It would be sound, but for damage that it has yet to repair.
    pub is_repairing: bool,
    /// The last entry that it has applied, and its digest after that.
    pub digest: Option<(LogIndex, u64)>,
    /// What a copy of its state takes on a disk.
    pub copy_bytes: u64,
    /// At a leader: the members that respond to it.
    pub in_touch: Vec<NodeId>,
}

/// A damaged member, and what it has heard in one round of questions.
pub struct RepairCase<'a> {
    pub node_id: NodeId,
    pub name: &'a str,
    pub version: &'a str,
    pub loss: Loss,
    /// The last entry that its data shows to be committed.
    pub committed: LogPosition,
    /// The space for a new copy, beyond the disk's reserve.
    pub room_bytes: u64,
    pub record: &'a RepairRecord,
    pub unix_ms: u64,
    /// Random. It is used unless the record names a successor.
    pub new_id: NodeId,
    pub others: &'a [Soundness],
    /// A member has responded that does not know the question.
    pub has_older_peer: bool,
    pub planted: Planted,
}

/// What the damaged member does next. `leader` is a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairAction {
    /// Install the leader's state, and start.
    Fetch { leader: String, leader_id: NodeId },
    /// Record `successor` durably, have the leader make this change, and ask again.
    Replace { leader: String, successor: NodeId, change: Change, expected: LogIndex },
    /// Set the data aside, and start as `successor`. Without one, somebody else has removed the member.
    SetAside { removed_by: LogIndex, successor: Option<NodeId> },
}

/// Why it does nothing. Each message ends in the way out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairGuard {
    #[error(
        "no majority of the voters is sound without it. Start those that are down. If half of them or more are damaged, keep all \
         directories, and run `kuberaft recover` on a sound one or restore a backup"
    )]
    NoSoundMajority,
    #[error("node {0} has damage too, and has not repaired it yet. If that lasts, its log names the way out")]
    OtherRepairing(String),
    #[error(
        "another cluster responds at a member's address. If it was recovered or restored from this one, give this node a new \
         directory, so that it joins"
    )]
    OtherCluster,
    #[error(
        "no majority of the voters exists without it. Run `kuberaft recover` on a sound member, or restore a backup"
    )]
    TooFewVoters,
    #[error(
        "the members' versions differ. Run the others' version here, or replace this member's data directory"
    )]
    OtherVersion,
    #[error(
        "the leader lacks its committed entry {0}, so this directory may hold the only copy of some writes. Keep it, and give this \
         member a new one"
    )]
    Forked(LogIndex),
    #[error("the cluster has no member with its ID and name. Give this node its own directory, or a new one")]
    Stranger,
    #[error("another process runs as this member, so this directory is a copy. Stop this node for good")]
    Running,
    #[error("another member is being added or replaced. Wait for it, or remove it")]
    Busy {
        /// That member responds, so the wait will end.
        is_progressing: bool,
    },
    #[error("it has too little disk space: a new copy needs {} MiB more. Enlarge the disk, or delete data that was set aside", .0.div_ceil(1 << 20))]
    NoRoom(u64),
    #[error(
        "it was already repaired in the last 24 hours, so its disk is probably failing. Replace the disk"
    )]
    UsedUp,
}

impl RepairGuard {
    /// Returns whether the others are at work on what is in the way.
    #[must_use]
    pub fn is_progressing(&self) -> bool {
        matches!(self, Self::Busy { is_progressing: true } | Self::OtherRepairing(_))
    }

    /// Returns whether waiting for the others is of no use.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Self::TooFewVoters | Self::OtherVersion | Self::Forked(_) | Self::NoRoom(_) | Self::UsedUp
        )
    }
}

impl RepairCase<'_> {
    /// Returns the next step.
    ///
    /// # Errors
    /// The guard that forbids it.
    pub fn judge(&self) -> Result<RepairAction, RepairGuard> {
        let leads = |other: &&Soundness| other.is_sound && other.log.leader == Some(other.node_id);
        let leader = self.others.iter().filter(leads).max_by_key(|other| other.log.term);
        if let Some(LogSummary { configuration, configuration_index, commit, .. }) =
            leader.map(|leader| &leader.log)
            && let Some(removal) = removed_by(configuration, *configuration_index, *commit, self.node_id)
        {
            // A successor that votes has run before, so this is a copy from the middle of that repair.
            let successor = self.record.successor.filter(|id| configuration.is_learner(*id));
            return Ok(RepairAction::SetAside { removed_by: removal.index, successor });
        }
        if self.has_older_peer || self.others.iter().any(|other| other.version != self.version) {
            return Err(RepairGuard::OtherVersion);
        }
        let leader =
            leader.filter(|leader| self.has_sound_majority(leader)).ok_or_else(|| self.without_majority())?;
        self.check_guards(leader)?;
        self.action(leader).ok_or(RepairGuard::Stranger)
    }

    fn has_sound_majority(&self, leader: &Soundness) -> bool {
        let agrees = |other: &Soundness| {
            let differs =
                other.digest.zip(leader.digest).is_some_and(|(own, led)| own.0 == led.0 && own.1 != led.1);
            other.is_sound && other.log.term == leader.log.term && !differs
        };
        let counts =
            |id| id != self.node_id && self.others.iter().any(|other| other.node_id == id && agrees(other));
        leader.log.configuration.has_quorum(counts)
    }

    fn without_majority(&self) -> RepairGuard {
        let newest = self.others.iter().map(|other| &other.log).max_by_key(|log| log.configuration_index);
        let known = newest.map(|log| &log.configuration).filter(|known| known.is_voter(self.node_id));
        match known {
            Some(known) if !known.has_quorum(|id| id != self.node_id) => RepairGuard::TooFewVoters,
            _ => self.repairing().map_or(RepairGuard::NoSoundMajority, RepairGuard::OtherRepairing),
        }
    }

    /// Names a member that serves despite its damage. The cluster then has a quorum, and a recovery would be the wrong advice.
    fn repairing(&self) -> Option<String> {
        let other = self.others.iter().find(|other| other.is_repairing)?;
        Some(other.log.configuration.member(other.node_id)?.name.clone())
    }

    fn check_guards(&self, leader: &Soundness) -> Result<(), RepairGuard> {
        let (log, committed) = (&leader.log, self.committed);
        if log.last < committed.index
            || log.term_at(committed.index).is_some_and(|term| term != committed.term)
        {
            return Err(RepairGuard::Forked(committed.index));
        }
        if leader.in_touch.contains(&self.node_id) {
            return Err(RepairGuard::Running);
        }
        let mut members = log.configuration.members().into_keys();
        // Two new members that are both damaged would wait for each other, and neither has a vote to lose.
        let is_voter = log.configuration.is_voter(self.node_id);
        if let Some(new) =
            members.find(|id| is_voter && *id != self.node_id && awaits_promotion(&log.configuration, *id))
        {
            return Err(RepairGuard::Busy { is_progressing: leader.in_touch.contains(&new) });
        }
        let kind = if self.loss == Loss::State { RepairKind::Snapshot } else { RepairKind::Replacement };
        if self.record.is_used_up(kind, self.unix_ms) {
            return Err(RepairGuard::UsedUp);
        }
        match leader.copy_bytes.saturating_sub(self.room_bytes) {
            0 => Ok(()),
            missing => Err(RepairGuard::NoRoom(missing)),
        }
    }

    fn action(&self, leader: &Soundness) -> Option<RepairAction> {
        let LogSummary { configuration, configuration_index: expected, .. } = &leader.log;
        let own = configuration.member(self.node_id).filter(|own| own.name == self.name)?;
        let name = configuration.member(leader.node_id)?.name.clone();
        if self.loss == Loss::State || StatePlant::VoteAfterLostLog.is_in(self.planted) {
            return Some(RepairAction::Fetch { leader: name, leader_id: leader.node_id });
        }
        if self.record.successor.is_some() && StatePlant::SetAsideBeforeRemoval.is_in(self.planted) {
            return Some(RepairAction::SetAside { removed_by: *expected, successor: self.record.successor });
        }
        // One change does both, so the new node needs no admission, and the next damaged member sees that it must wait.
        let successor = self.record.successor.unwrap_or(self.new_id);
        let stays_learner = own.stays_learner && !configuration.is_voter(self.node_id);
        let new = NewMember {
            id: successor,
            name: own.name.clone(),
            peer_addr: own.peer_addr.clone(),
            stays_learner,
        };
        let change = Change { remove: vec![self.node_id], add: vec![new], ..Change::default() };
        Some(RepairAction::Replace { leader: name, successor, change, expected: *expected })
    }
}

/// Holds a rollout back while the member `damaged` is not repaired yet.
///
/// A restart would take away the memory or the peer that the repair needs. A pod that is down has neither to give.
#[must_use]
pub fn unless_repairing(step: RolloutStep, damaged: Option<&str>, pods: &[Pod]) -> RolloutStep {
    match (step, damaged) {
        (RolloutStep::Evict { pod, .. }, Some(name))
            if pods.iter().any(|seen| seen.name == pod && seen.is_ready) =>
        {
            RolloutStep::Wait { why: format!("{name} has damaged data that is not repaired yet") }
        }
        (step, _) => step,
    }
}

#[cfg(test)]
mod tests;
