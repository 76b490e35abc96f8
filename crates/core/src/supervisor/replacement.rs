//! Whether a member that may have forgotten its promises can be replaced, judging by what the others say of themselves.
//!
//! The member runs no replica meanwhile, so it neither votes nor leads. It asks again after each step, and keeps nothing between two
//! steps but its [`RepairRecord`]. So it can be killed at any point.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::{Change, Member, NewMember};
use kuberaft_types::{LogIndex, LogPosition, NodeId};
use serde::{Deserialize, Serialize};

use super::sparing::Sacrifice;
use super::timers::{COPY_PROOF_AFTER, NEWCOMER_PATIENCE};
use super::{MemberState, ReplicaFacts};
use crate::health::{RepairKind, RepairRecord};
use crate::membership::{LogSummary, awaits_promotion, removed_by};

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
    /// At a leader: for how long each member has been silent, or else for how long it has led.
    #[serde(default)]
    pub silent_for: BTreeMap<NodeId, Duration>,
    /// At a leader: the members that have acknowledged an entry to it.
    #[serde(default)]
    pub followers: Vec<NodeId>,
    /// The askers' tickets for which it has read and verified all of its data.
    #[serde(default)]
    pub verified: BTreeMap<NodeId, u64>,
    #[serde(default)]
    pub is_verifying: bool,
}

impl Soundness {
    /// Returns that of a member which `is_current` if it has just completed a linearizable read. The caller adds what only the store
    /// knows: `digest` and `copy_bytes`.
    #[must_use]
    pub fn of(
        version: &str,
        replica: &ReplicaFacts,
        damage: super::KnownDamage,
        state: &MemberState,
        is_current: bool,
    ) -> Self {
        let followers = replica.followers.iter();
        Self {
            node_id: replica.id,
            version: version.into(),
            log: replica.log_summary(),
            is_sound: is_current && damage == super::KnownDamage::default() && !state.is_leaving,
            is_repairing: is_current && damage.needs_repair(),
            digest: None,
            copy_bytes: 0,
            in_touch: followers.clone().filter(|peer| peer.active).map(|peer| peer.id).collect(),
            silent_for: followers.clone().map(|peer| (peer.id, peer.silent_for)).collect(),
            followers: followers.filter(|peer| peer.match_index > LogIndex(0)).map(|peer| peer.id).collect(),
            verified: state.verified.clone(),
            is_verifying: state.is_verifying,
        }
    }
}

/// A damaged member, and what it has heard in one round of questions.
pub struct RepairCase<'a> {
    pub node_id: NodeId,
    pub name: &'a str,
    /// Where its peers would reach this process.
    pub peer_addr: Option<&'a str>,
    pub version: &'a str,
    pub replace_after: Duration,
    /// The last entry that its data shows to be committed.
    pub committed: LogPosition,
    /// The space for a new state, beyond the disk's reserve and a new log.
    pub room_bytes: u64,
    pub record: &'a RepairRecord,
    /// Random. It is used unless the record names a successor.
    pub new_id: NodeId,
    pub others: &'a [Soundness],
    /// A member has responded that does not know the question.
    pub has_older_peer: bool,
    /// A node of another cluster has responded at a member's address.
    pub has_foreign_peer: bool,
    pub planted: Planted,
}

/// How long a repair has been going on.
#[derive(Clone, Copy)]
pub(super) struct RepairTime {
    pub(super) unix_ms: u64,
    /// No replica has run on the directory for at least so long.
    pub(super) idle_for: Duration,
    /// With which it has asked the leader to verify its data, if it has.
    pub(super) ticket: Option<u64>,
}

/// What the damaged member does next. `leader` is a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairAction {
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
    Running {
        /// It is at another address, and has been heard since this one stopped.
        is_certain: bool,
    },
    #[error(
        "the member was last known at another address, and has not been away for --replace-after yet. If it still runs there, this \
         directory is a copy: stop this node for good"
    )]
    Elsewhere,
    #[error("the leader has yet to read and verify all of its data")]
    Unverified,
    #[error(
        "no member that responds has a state to send. Start those that are down. If all are damaged, even after a restart, keep \
         their directories, and restore a backup"
    )]
    NoState,
    #[error(
        "an entry needs a value of which no member has a good copy. Its log names the key. Compact the history at a member that \
         serves, or else restore a backup"
    )]
    ValueLost,
    #[error(
        "an entry needs a value that neither its disk nor a member that responds supplies. Check its disk, and start the members that are down"
    )]
    ValueUnanswered,
    #[error("no snapshot comes from the leader. The leader's log says why")]
    NotSent,
    #[error("it cannot store the record of its repairs. Check its disk")]
    Unrecorded,
    #[error(
        "its disk has failed ({0}), and the cluster cannot do without it. Keep it running, bring back the other members, and then \
         replace the disk"
    )]
    DiskFailing(String),
    #[error("another member is being added or replaced. Wait for it, or remove it")]
    Busy,
    #[error("it has too little disk space: a new copy needs {} MiB more. Enlarge the disk, or delete data that was set aside", .0.div_ceil(1 << 20))]
    NoRoom(u64),
    #[error(
        "its own log takes the room for a new copy, and no majority has confirmed yet that it has stored those entries. If this \
         lasts, start or repair the other members, or enlarge the disk"
    )]
    LogNeeded,
    #[error(
        "it was already repaired in the last 24 hours, so its disk is probably failing. Replace the disk"
    )]
    UsedUp,
}

impl RepairGuard {
    /// Returns whether the others are at work on what is in the way.
    pub(super) fn is_progressing(&self) -> bool {
        matches!(self, Self::Busy | Self::OtherRepairing(_) | Self::Elsewhere)
    }

    /// Returns whether waiting for the others is of no use.
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::TooFewVoters
                | Self::OtherVersion
                | Self::Forked(_)
                | Self::NoRoom(_)
                | Self::UsedUp
                | Self::Running { is_certain: true }
        )
    }
}

impl RepairCase<'_> {
    /// Returns the next step, or the guard that forbids it.
    pub(super) fn judge(&self, time: RepairTime) -> Result<RepairAction, RepairGuard> {
        if self.record.is_copy {
            return Err(RepairGuard::Running { is_certain: true });
        }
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
        let (log, committed) = (&leader.log, self.committed);
        if log.last < committed.index
            || log.term_at(committed.index).is_some_and(|term| term != committed.term)
        {
            return Err(RepairGuard::Forked(committed.index));
        }
        let own = log.configuration.member(self.node_id).filter(|own| own.name == self.name);
        let own = own.ok_or(RepairGuard::Stranger)?;
        self.check_identity(leader, own, time)?;
        self.check_means(leader, time)?;
        self.action(leader, own).ok_or(RepairGuard::Stranger)
    }

    fn has_sound_majority(&self, leader: &Soundness) -> bool {
        let agrees = |other: &Soundness| {
            let differs =
                other.digest.zip(leader.digest).is_some_and(|(own, led)| own.0 == led.0 && own.1 != led.1);
            other.is_sound && other.log.term == leader.log.term && !differs
        };
        let counts =
            |id| id != self.node_id && self.others.iter().any(|other| other.node_id == id && agrees(other));
        Sacrifice::Vote { configuration: &leader.log.configuration, stays: &counts }.is_allowed(self.planted)
    }

    fn without_majority(&self) -> RepairGuard {
        let newest = self.others.iter().map(|other| &other.log).max_by_key(|log| log.configuration_index);
        let known = newest.map(|log| &log.configuration).filter(|known| known.is_voter(self.node_id));
        match known {
            Some(known) if !known.has_quorum(|id| id != self.node_id) => RepairGuard::TooFewVoters,
            _ => match self.repairing() {
                Some(name) => RepairGuard::OtherRepairing(name),
                // Damage is a likely reason for a recovery. To advise another one would make a second cluster.
                None if self.has_foreign_peer => RepairGuard::OtherCluster,
                None => RepairGuard::NoSoundMajority,
            },
        }
    }

    /// Names a member that serves despite its damage. The cluster then has a quorum, and a recovery would be the wrong advice.
    fn repairing(&self) -> Option<String> {
        let other = self.others.iter().find(|other| other.is_repairing)?;
        Some(other.log.configuration.member(other.node_id)?.name.clone())
    }

    fn check_identity(&self, leader: &Soundness, own: &Member, time: RepairTime) -> Result<(), RepairGuard> {
        let is_own_address =
            own.peer_addr.as_deref().zip(self.peer_addr).is_none_or(|(known, here)| known == here);
        let away_for = leader.silent_for.get(&self.node_id).copied().unwrap_or_default();
        // A new leader counts from its election, so only an acknowledgement shows that the member was there.
        let is_certain = !is_own_address
            && leader.followers.contains(&self.node_id)
            && away_for + COPY_PROOF_AFTER < time.idle_for
            && !self.planted.is(Plant::CopyReplacesAtOnce);
        if is_certain || leader.in_touch.contains(&self.node_id) {
            return Err(RepairGuard::Running { is_certain });
        }
        let identity = Sacrifice::Identity { is_own_address, away_for, replace_after: self.replace_after };
        identity.is_allowed(self.planted).then_some(()).ok_or(RepairGuard::Elsewhere)
    }

    fn check_means(&self, leader: &Soundness, time: RepairTime) -> Result<(), RepairGuard> {
        let configuration = &leader.log.configuration;
        // A place that was reserved for a node which never starts endangers nothing.
        let is_coming = |id: &NodeId| {
            awaits_promotion(configuration, *id)
                && leader.silent_for.get(id).is_none_or(|silent_for| *silent_for < NEWCOMER_PATIENCE)
        };
        // Two new members that are both damaged would wait for each other, and neither has a vote to lose.
        if configuration.is_voter(self.node_id) && configuration.members().keys().any(is_coming) {
            return Err(RepairGuard::Busy);
        }
        if self.record.is_used_up(RepairKind::Replacement, time.unix_ms) {
            return Err(RepairGuard::UsedUp);
        }
        if let missing @ 1.. = leader.copy_bytes.saturating_sub(self.room_bytes) {
            return Err(RepairGuard::NoRoom(missing));
        }
        let copy =
            Sacrifice::Copy { ticket: time.ticket, verified: leader.verified.get(&self.node_id).copied() };
        copy.is_allowed(self.planted).then_some(()).ok_or(RepairGuard::Unverified)
    }

    fn action(&self, leader: &Soundness, own: &Member) -> Option<RepairAction> {
        let LogSummary { configuration, configuration_index: expected, .. } = &leader.log;
        let name = configuration.member(leader.node_id)?.name.clone();
        if self.record.successor.is_some() && self.planted.is(Plant::SetAsideBeforeRemoval) {
            return Some(RepairAction::SetAside { removed_by: *expected, successor: self.record.successor });
        }
        // One change does both, so the new node needs no admission, and the next damaged member sees that it must wait.
        let successor = self.record.successor.unwrap_or(self.new_id);
        let stays_learner = own.stays_learner && !configuration.is_voter(self.node_id);
        let new = NewMember {
            id: successor,
            name: own.name.clone(),
            // The disk may have been moved.
            peer_addr: self.peer_addr.map(str::to_owned).or_else(|| own.peer_addr.clone()),
            stays_learner,
        };
        let change = Change { remove: vec![self.node_id], add: vec![new], ..Change::default() };
        Some(RepairAction::Replace { leader: name, successor, change, expected: *expected })
    }
}

#[cfg(test)]
mod tests;
