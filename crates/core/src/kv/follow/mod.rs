//! The replicated state of a cluster that follows another one, or that another one has fenced.
//!
//! ```text
//! Following ──▶ Preparing ──▶ Fencing ──▶ Promoted
//!     ▲             │ abort      │ abort
//!     └─────────────┴─ Aborting ◀┘
//! ```
//!
//! Each arrow begins a new *epoch*. The leader's steps name the epoch in which they were decided, so those of a deposed leader, or
//! from before an abort, do nothing. The state is part of [`Access`]: it changes rarely, and each request checks it.

pub(super) mod abridged;
mod apply;
mod change;
mod mirror;
#[cfg(test)]
mod tests;

use kuberaft_types::{ClusterId, FeatureLevel, LogIndex, Revision};

pub use self::change::{FollowChange, FollowStep};
pub use self::mirror::{MirroredChange, MirroredRevision, is_provisional};
use super::access::restored::OldFences;
use super::access::{Access, AccessError, User};
use super::{AccessRecord, StateRecord, Store, View};

/// The feature level that following and fences need.
pub const FOLLOW_LEVEL: FeatureLevel = FeatureLevel(7);

/// How a cluster relates to others. The default takes no bytes, so an ordinary cluster keeps its digest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowState {
    /// It stays after the promotion.
    pub link: Option<SourceLink>,
    /// The IDs of the `CORRUPT` alarms. While there is one, the revision stands still.
    pub fences: Vec<u64>,
}

/// What a cluster knows of its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLink {
    /// The source's ID.
    pub cluster_id: ClusterId,
    /// How far the promotion is.
    pub phase: FollowPhase,
    /// Rises with each change of the phase.
    pub epoch: u64,
    /// Whether writes go to the source. Otherwise they are refused.
    pub forwards: bool,
    /// The last revision at which both hashes were equal.
    pub verified: Option<Revision>,
    /// Why following has stopped for good.
    pub fault: Option<FollowFault>,
    /// Why the last promotion was given up.
    pub abort_reason: Option<String>,
}

/// How far the promotion is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowPhase {
    /// It has not begun.
    Following,
    /// The slow checks run, while the source still takes writes.
    Preparing,
    /// The source may be fenced.
    Fencing,
    /// The fence is being lifted.
    Aborting,
    /// The cluster has taken over after this last revision of the source.
    Promoted(Revision),
    /// The same without a fence, so the source may have gone on.
    Forced(Revision),
}

/// Why a follower can no longer become equal to its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowFault {
    /// The follower was away for too long.
    #[error("the source has compacted its history up to revision {0}, before this cluster had copied it")]
    Compacted(Revision),
    /// The source is behind the follower.
    #[error("the source has gone back to revision {0}, so it was restored or replaced")]
    Rewound(Revision),
    /// The watch has left out a revision.
    #[error("the source did not deliver revision {0}: it has lost events, or it was restored")]
    Gap(Revision),
    /// An event does not fit its key's version.
    #[error(
        "revision {0} of the source does not fit the keys here: it has lost events, or it was restored or replaced"
    )]
    Mismatch(Revision),
    /// The stores differ.
    #[error(
        "the source has a different hash at revision {0}: it was restored or replaced, or one side is corrupt"
    )]
    Hash(Revision),
    /// A revision does not fit into a log entry.
    #[error("revision {0} of the source is too large for one log entry")]
    TooLarge(Revision),
    /// The follower's own revision was raised.
    #[error(
        "this cluster was restored or recovered from a follower's data, so its revisions are no longer the source's"
    )]
    Restored,
}

impl SourceLink {
    fn new(cluster_id: ClusterId, epoch: u64) -> Self {
        Self {
            cluster_id,
            phase: FollowPhase::Following,
            epoch,
            forwards: false,
            verified: None,
            fault: None,
            abort_reason: None,
        }
    }

    fn enter(&mut self, phase: FollowPhase) {
        self.phase = phase;
        self.epoch += 1;
    }

    fn is_promoted(&self) -> bool {
        matches!(self.phase, FollowPhase::Promoted(_) | FollowPhase::Forced(_))
    }

    /// Gives up the promotion, if one is under way.
    fn abort(&mut self, reason: String) {
        match self.phase {
            FollowPhase::Preparing => self.enter(FollowPhase::Following),
            FollowPhase::Fencing => self.enter(FollowPhase::Aborting),
            _ => return,
        }
        self.abort_reason = Some(reason);
    }

    fn stop(&mut self, fault: FollowFault) {
        self.fault.get_or_insert(fault);
        self.abort(fault.to_string());
    }
}

impl FollowState {
    /// Returns the link to the source until the promotion.
    #[must_use]
    pub fn following(&self) -> Option<&SourceLink> {
        self.link.as_ref().filter(|link| !link.is_promoted())
    }

    /// Whether the cluster makes no revision, compaction or expiry of its own.
    #[must_use]
    pub fn is_passive(&self) -> bool {
        self.following().is_some() || !self.fences.is_empty()
    }

    /// Makes this the state of a new cluster, and returns what that means for fences.
    pub(super) fn restore(&mut self, fences: OldFences) -> Option<&'static str> {
        // A restored follower stays read-only, because its source may still take writes.
        if let Some(link) = self.link.as_mut().filter(|link| !link.is_promoted()) {
            let may_have_fenced = link.phase != FollowPhase::Following;
            *link = SourceLink { fault: Some(FollowFault::Restored), ..SourceLink::new(link.cluster_id, 0) };
            return may_have_fenced.then_some(
                "this data is from the middle of a promotion, so the source may be fenced. `kuberaft follow status` shows that once \
                 the node runs",
            );
        }
        match fences {
            _ if self.fences.is_empty() => None,
            OldFences::Kept => Some(
                "the cluster was fenced, and still is. If no other cluster has taken over, run `kuberaft follow fence --lift`",
            ),
            OldFences::Lifted => {
                self.fences.clear();
                Some(
                    "this data is of a cluster that was fenced by the alarm CORRUPT, and the new cluster is not. If another cluster \
                     has taken over, both will take writes",
                )
            }
        }
    }
}

impl Access {
    /// Returns how this cluster relates to others.
    #[must_use]
    pub fn follow(&self) -> &FollowState {
        &self.follow
    }

    /// Returns this state with the users, roles and quotas of `source`. Tokens stay valid unless their password has changed.
    #[must_use]
    pub fn with_users_of(&self, source: &Self) -> Self {
        let mut next = Self {
            signers: self.signers.clone(),
            alarms: self.alarms.clone(),
            follow: self.follow.clone(),
            empty_rows: self.empty_rows.clone(),
            logouts: self.logouts.clone(),
            ..source.clone()
        };
        let disabled_at =
            if self.is_enabled && !source.is_enabled { source.revision } else { self.disabled_at };
        next.disabled_at = next.disabled_at.max(disabled_at);
        for (name, user) in source.users.iter() {
            // etcd does not record when a password was set.
            let same = self.users.get(name).filter(|own| own.password_hash == user.password_hash);
            let password_at = same.map_or(user.password_at, |own| own.password_at);
            // This cluster's feature level may be too low for a second password.
            next.users.set(name, User { password_at, previous: None, ..user.clone() });
        }
        next
    }
}

/// Makes the state of `source` the first one of a follower, as of the entry at `index`.
///
/// # Errors
/// The users are too large.
pub fn seeded(view: View, source: ClusterId, index: LogIndex) -> Result<View, AccessError> {
    let mut access = Access::default().with_users_of(view.access());
    access.follow.link = Some(SourceLink::new(source, 0));
    access.empty_rows.clone_from(&view.access().empty_rows);
    let mut store = Store::of(view);
    store.load(StateRecord::Access(AccessRecord::new(&access, index)?));
    Ok(store.view())
}
