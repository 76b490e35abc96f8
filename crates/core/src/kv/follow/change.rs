//! What a log entry can ask of a follower.

use std::fmt;

use kuberaft_types::{ClusterId, LeaseId, Revision};

use super::{FollowFault, MirroredRevision};
use crate::kv::access::Access;

/// A change of [`FollowState`](super::FollowState), or of what a follower copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowChange {
    /// Apply these revisions of the source. Those that the store has are skipped.
    Mirror(Vec<MirroredRevision>),
    /// Compact as the source has.
    Compact(Revision),
    /// Take a step, if this is still the epoch.
    Step(u64, FollowStep),
    /// Begin to forward writes.
    Forward,
    /// Begin the promotion.
    Promote,
    /// Take over without the source, at this revision.
    Force(Revision),
    /// Give up the promotion.
    Abort,
    /// Stop forwarding.
    Shadow,
    /// Raise the fence with this ID.
    Fence(u64),
    /// Lift it.
    Unfence(u64),
    /// Follow the cluster that has fenced this one, and has taken over at this revision.
    Resume(ClusterId, Revision),
}

/// What a follower's leader has decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowStep {
    /// The source has these leases with these TTLs. One without a TTL has ended.
    Leases(Vec<(LeaseId, Option<u64>)>),
    /// The source has these users.
    Users(Box<Access>),
    /// The hashes are equal at this revision.
    Verified(Revision),
    /// Following cannot go on.
    Stop(FollowFault),
    /// The checks have passed, and the fence comes next.
    Prepared,
    /// The source is fenced at this revision, and everything is copied.
    Drained(Revision),
    /// The promotion cannot succeed, for this reason.
    GiveUp(String),
    /// The fence is lifted.
    Unfenced,
}

/// It shows no values and no hashes of passwords.
impl fmt::Display for FollowChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mirror(revisions) => {
                let last = revisions.last().map_or(Revision(0), |last| last.revision);
                write!(f, "copy {} revisions of the source, up to {last}", revisions.len())
            }
            Self::Compact(revision) => write!(f, "compact to revision {revision}, as the source has"),
            Self::Step(_, FollowStep::Leases(leases)) => {
                write!(f, "copy {} leases of the source", leases.len())
            }
            Self::Step(_, FollowStep::Users(_)) => write!(f, "copy the users of the source"),
            Self::Step(_, FollowStep::Verified(revision)) => {
                write!(f, "note equal hashes at revision {revision}")
            }
            Self::Step(_, FollowStep::Stop(fault)) => write!(f, "stop following: {fault}"),
            Self::Step(_, FollowStep::Prepared) => write!(f, "begin to fence the source"),
            Self::Step(_, FollowStep::Drained(last)) => write!(f, "take over after revision {last}"),
            Self::Step(_, FollowStep::GiveUp(why)) => write!(f, "give up the promotion: {why}"),
            Self::Step(_, FollowStep::Unfenced) => write!(f, "note that the source's fence is lifted"),
            Self::Forward => write!(f, "forward writes to the source"),
            Self::Promote => write!(f, "begin the promotion"),
            Self::Force(revision) => write!(f, "force the promotion, at revision {revision}"),
            Self::Abort => write!(f, "abort the promotion"),
            Self::Shadow => write!(f, "stop forwarding writes"),
            Self::Fence(id) => write!(f, "raise the fence {id:x}"),
            Self::Unfence(id) => write!(f, "lift the fence {id:x}"),
            Self::Resume(source, _) => write!(f, "follow cluster {source}"),
        }
    }
}
