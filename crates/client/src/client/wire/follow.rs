//! The bodies of `/v1/follow`.

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, Revision};

/// The `reason` of a problem if a follower has already forwarded a write with the same idempotency key.
pub const ALREADY_FORWARDED: &str = "already_forwarded";

/// How a cluster relates to another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FollowStage {
    /// It is an ordinary cluster.
    #[default]
    None,
    /// It copies its source, and refuses writes.
    Shadow,
    /// It copies its source, and sends writes there.
    Forwarding,
    /// It is taking over.
    Promoting,
    /// It has given that up, and its source may still be fenced.
    Aborting,
    /// It can no longer become equal to its source.
    Stopped,
    /// It has taken over.
    Promoted,
    /// It refuses writes, so that another cluster can take over.
    Fenced,
}

impl FollowStage {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::None,
        Self::Shadow,
        Self::Forwarding,
        Self::Promoting,
        Self::Aborting,
        Self::Stopped,
        Self::Promoted,
        Self::Fenced,
    ];

    /// Returns its name in JSON and in metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Shadow => "shadow",
            Self::Forwarding => "forwarding",
            Self::Promoting => "promoting",
            Self::Aborting => "aborting",
            Self::Stopped => "stopped",
            Self::Promoted => "promoted",
            Self::Fenced => "fenced",
        }
    }
}

/// The response to `GET /v1/follow`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct FollowReport {
    pub phase: FollowStage,
    pub revision: Revision,
    pub source_cluster_id: Option<ClusterId>,
    /// As last seen. After the promotion, the last one that was copied.
    pub source_revision: Option<Revision>,
    pub lag_revisions: Option<u64>,
    /// The cluster has all that the source had this long ago.
    pub current_ms_ago: Option<u64>,
    /// The last one at which both hashes were equal.
    pub verified_revision: Option<Revision>,
    /// Writes of the last 30 seconds that did not come through this cluster.
    pub unforwarded_writes: Option<u64>,
    /// The promotion did without a fence.
    pub was_forced: bool,
    pub problem: Option<String>,
    /// Why the last promotion was given up.
    pub abort_reason: Option<String>,
    /// What to know before a promotion, such as a limit that the source's keys exceed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What an administrator asks. Each may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowAction {
    /// Send writes to the source.
    Forward,
    /// Refuse them again.
    Shadow,
    /// Begin to take over.
    Promote,
    /// Take over at once, without the source.
    Force,
    /// Give up a promotion.
    Abort,
    /// Fence this cluster.
    Fence,
    /// Lift all of its fences.
    Unfence,
}

/// The body of `POST /v1/follow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs)]
pub struct FollowRequest {
    pub action: FollowAction,
}
