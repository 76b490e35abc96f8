//! What goes over the wire: paths, headers, and the JSON of requests and answers. Both ends use these types; `api` is the
//! other end.

mod access;
mod follow;
mod holdings;
mod inspection;
mod keys;
#[cfg(feature = "axum")]
mod response;
mod text;

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

pub use access::{
    AccessChangeReport, AccessDeclaration, AccessKind, AccessRequest, AuthReport, CheckReport, CheckRequest,
    LoginReport, LoginRequest, PermissionEntry, QuotaEntry, QuotaLimits, RoleDeclaration, RoleEntry,
    UserDeclaration, UserEntry,
};
pub use follow::{ALREADY_FORWARDED, FollowAction, FollowReport, FollowRequest, FollowStage};
pub use holdings::{LeaseListing, ListedLease, UserUsage};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::response::Parts;
pub use inspection::{FolderListing, FolderSize, HistoryPage, KeySize, LeaseTime, StoreUsage};
pub use keys::{
    ChangeEntry, CompactReport, CompactRequest, CompareRequest, DeleteRequest, DeletedReport, GetRequest,
    KeyEntry, KeyPage, LeaseEntry, LeaseRequest, LeasesReport, OpReport, OpRequest, Operand, PutRequest,
    RelationName, TargetName, TxnReport, TxnRequest, WatchEvent,
};
use serde::{Deserialize, Serialize};
pub use text::Text;

use crate::types::{ClusterId, FeatureLevel, IdempotencyKey, LogIndex, NodeId, Revision, Term};
pub use crate::types::{Consistency, WriteOutcome};

/// Path before a key.
pub const KV_PREFIX: &str = "/v1/kv/";
/// The store's revision, on answers of `/v1/kv/{key}`.
pub const X_REVISION: HeaderName = HeaderName::from_static("x-kuberaft-revision");
/// Revision at which the key came into being.
pub const X_CREATE_REVISION: HeaderName = HeaderName::from_static("x-kuberaft-create-revision");
/// Writes to the key since then.
pub const X_VERSION: HeaderName = HeaderName::from_static("x-kuberaft-version");
/// Path before a lease.
pub const LEASES_PREFIX: &str = "/v1/leases/";
/// Longest time to live of a lease over HTTP, in seconds: about three years. A longer one is most likely a mistake.
pub const TTL_SECONDS_MAX: u64 = 100_000_000;
/// Path before a member.
pub const MEMBERS_PREFIX: &str = "/v1/members/";
/// Names a request, so that repeating it does nothing more (IETF draft "The Idempotency-Key HTTP Header Field").
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The [`Problem::reason`] of a request that needs credentials and came without any.
pub const NO_CREDENTIALS: &str = "no_credentials";

/// Why a request was refused; what the server sends and the client gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// HTTP status.
    pub status: u16,
    /// Stable name of the problem, for programs.
    pub code: Cow<'static, str>,
    /// What is wrong, for people.
    pub detail: Cow<'static, str>,
    /// With 503 and 504: whether a write may still take effect.
    pub outcome: Option<WriteOutcome>,
    /// Tells the cases of one `code` apart, by a stable name: why a change of members or leader was refused, or [`NO_CREDENTIALS`].
    pub reason: Option<Cow<'static, str>>,
    /// After which time the same request may succeed, if the server has said.
    pub retry_after: Option<Duration>,
}

/// A [`Problem`] as the JSON object of an answer's body.
#[derive(Serialize, Deserialize)]
pub(crate) struct ProblemDocument<'a> {
    #[serde(rename = "type")]
    pub(crate) kind: Cow<'a, str>,
    pub(crate) title: Cow<'a, str>,
    pub(crate) status: u16,
    pub(crate) detail: Cow<'a, str>,
    pub(crate) code: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<WriteOutcome>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<Cow<'a, str>>,
}

impl Problem {
    /// What a client reads from an answer.
    ///
    /// # Errors
    /// The body is no problem document.
    pub(super) fn parse(head: &Parts, body: &[u8]) -> Result<Self, serde_json::Error> {
        let document: ProblemDocument<'_> = serde_json::from_slice(body)?;
        let seconds =
            head.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(Self {
            reason: document.reason.map(|reason| reason.into_owned().into()),
            retry_after: seconds.map(Duration::from_secs),
            status: head.status.as_u16(),
            code: document.code.into_owned().into(),
            detail: document.detail.into_owned().into(),
            outcome: document.outcome,
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.status, self.code, self.detail)?;
        match self.outcome {
            Some(WriteOutcome::NotApplied) => write!(f, " (not applied)"),
            Some(WriteOutcome::Unknown) => write!(f, " (it may have been applied)"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Problem {}

/// The body of `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The cluster; null before there is one.
    pub cluster_id: Option<ClusterId>,
    /// This node; null before its data directory is open.
    pub node_id: Option<NodeId>,
    /// This node's name.
    pub name: String,
    /// Version of the program.
    pub version: String,
    /// The highest feature level that this node's program understands.
    #[serde(default)]
    pub feature_level: FeatureLevel,
    /// The feature level of the cluster: what all its members understand.
    #[serde(default)]
    pub cluster_feature_level: FeatureLevel,
    /// `follower`, `pre_candidate`, `candidate` or `leader`.
    pub role: String,
    /// Term now.
    pub term: Term,
    /// Leader of the term, if known.
    pub leader: Option<LeaderReport>,
    /// Latest index known to be committed.
    pub commit_index: LogIndex,
    /// Latest index applied here.
    pub applied_index: LogIndex,
    /// Last entry of the log.
    pub last_log_index: LogIndex,
    /// Latest index that the durable checkpoint covers.
    pub snapshot_index: LogIndex,
    /// Revision of the store.
    pub revision: Revision,
    /// Digest of the store, 16 hex digits: equal on nodes that applied the same entries.
    pub state_hash: String,
    /// Members whose votes count.
    pub voters: Vec<MemberReport>,
    /// Members that only receive the log.
    pub learners: Vec<MemberReport>,
    /// Whether this node is ready to serve.
    pub healthy: bool,
    /// Why it is not; alarms; and at a ready leader in Kubernetes what scaling or a rollout waits for.
    pub reasons: Vec<String>,
}

/// The body of `GET /v1/alarms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmsReport {
    /// Those that stand.
    pub alarms: Vec<AlarmEntry>,
}

/// What keeps clients from writing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmEntry {
    /// `NOSPACE`
    pub name: String,
    /// The member that it is about; null: the cluster.
    pub member: Option<String>,
    /// What is wrong, and what helps.
    pub detail: String,
}

/// The leader, as a follower knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderReport {
    /// Its identity.
    pub node_id: NodeId,
    /// Its name, if known.
    pub name: Option<String>,
    /// Where clients reach it, `host:port`, if known.
    pub client_addr: Option<String>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its identity.
    pub node_id: NodeId,
    /// Its name.
    pub name: String,
    /// Where clients reach it, `host:port`, if known.
    pub client_addr: Option<String>,
}

/// The body of `GET /v1/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersReport {
    /// Index of the configuration, for `?expected`.
    pub configuration_index: LogIndex,
    /// A change of voters is under way.
    pub joint: bool,
    /// The leader, if known. It alone knows how far the others are.
    pub leader: Option<LeaderReport>,
    /// Members whose votes count, by name.
    pub voters: Vec<MemberDetail>,
    /// Members that only receive the log, by name.
    pub learners: Vec<MemberDetail>,
}

/// A member, as far as the asked node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDetail {
    /// Its identity.
    pub node_id: NodeId,
    /// Its name.
    pub name: String,
    /// Where clients reach it, `host:port`, if known.
    pub client_addr: Option<String>,
    /// Where peers reach it, `host:port`, if the configuration says.
    pub peer_addr: Option<String>,
    /// Of a learner: it is not made a voter when it has caught up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stays_learner: bool,
    /// Told by the leader only: its last entry that is durable there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub match_index: Option<LogIndex>,
    /// Told by the leader only: entries that it lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_entries: Option<u64>,
    /// Told by the leader only: for how long it has not answered, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
}

/// The body of `PUT /v1/log-level`, and the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogLevel {
    /// A level, or several for single modules: `info,kuberaft::raft=debug`.
    pub level: String,
}

/// The body of `POST /v1/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberToAdd {
    /// Its identity: what the node says while it waits to be added.
    pub node_id: NodeId,
    /// Its name.
    pub name: String,
    /// Where peers reach it, `host:port`, if they have it in no list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_addr: Option<String>,
    /// It is not to be made a voter when it has caught up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stays_learner: bool,
}

/// The body of `POST /v1/leader/transfer`, which may also be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransferTo {
    /// Id or name; none: the voter whose log reaches furthest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// What a change or a transfer answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeResult {
    /// The log entry that did it; after a change, that of the configuration now in force.
    pub index: LogIndex,
}

/// The value of [`IDEMPOTENCY_KEY`]; `None` if the key is not visible ASCII.
#[doc(hidden)]
pub fn quote(key: &IdempotencyKey) -> Option<HeaderValue> {
    if !key.as_bytes().iter().all(u8::is_ascii_graphic) {
        return None;
    }
    let mut quoted = vec![b'"'];
    for byte in key.as_bytes() {
        if matches!(byte, b'"' | b'\\') {
            quoted.push(b'\\');
        }
        quoted.push(*byte);
    }
    quoted.push(b'"');
    HeaderValue::from_bytes(&quoted).ok()
}
