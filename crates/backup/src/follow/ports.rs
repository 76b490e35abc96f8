//! What a follower needs of its own member and of its source. Every call ends within a bounded time.

use std::time::Duration;

use futures_util::stream::BoxStream;
use kuberaft_core::kv::access::Access;
use kuberaft_core::kv::follow::{FollowChange, FollowState, MirroredRevision};
use kuberaft_core::kv::{AbridgedRevision, View};
use kuberaft_types::{ClusterId, LeaseId, Revision};

use super::{FollowBug, FollowError, FollowTask};

/// A call through a port.
pub trait Call<T>: Future<Output = Result<T, FollowError>> + Send {}
impl<T, F: Future<Output = Result<T, FollowError>> + Send> Call<T> for F {}

/// Whole revisions, in order.
pub type SourceChanges = BoxStream<'static, Result<Vec<MirroredRevision>, FollowError>>;

/// A response to `HashKV`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct SourceHash {
    pub revision: Revision,
    pub compacted: Revision,
    pub hash: u32,
}

/// A connection to one member of the source. It never reconnects, so what it returns is at least as new as its last
/// [`revision`](Self::revision).
pub trait FollowSource: Send + Sync {
    /// Returns the source's ID.
    fn cluster_id(&self) -> ClusterId;
    /// Reads the revision linearizably.
    fn revision(&self) -> impl Call<Revision>;
    /// Returns the compact revision, if it is above `known`.
    fn compacted_beyond(&self, known: Revision) -> impl Call<Option<Revision>>;
    /// Watches all keys.
    fn watch(&self, from: Revision) -> impl Call<SourceChanges>;
    /// Hashes the member's present state.
    fn hash(&self) -> impl Call<SourceHash>;
    /// Does the same for a large store, whose writes must not wait for it.
    fn hash_of_large(&self) -> impl Call<SourceHash>;
    /// Lists the leases.
    fn leases(&self) -> impl Call<Vec<LeaseId>>;
    /// Returns the TTL with which a lease was granted, unless it has ended.
    fn granted_ttl(&self, lease: LeaseId) -> impl Call<Option<u64>>;
    /// Returns the users. It may return `None` if they are the `known` ones.
    fn users(&self, known: &Access) -> impl Call<Option<Access>>;
    /// Returns what the source itself follows; the default for an etcd.
    fn state(&self) -> impl Call<FollowState>;
    /// Lists the IDs of the `CORRUPT` alarms.
    fn fences(&self) -> impl Call<Vec<u64>>;
    /// Sends a write that would change nothing, and returns whether a fence has refused it.
    fn refuses_writes(&self) -> impl Call<bool>;
    /// Returns whether only administrators can change users while the source is fenced.
    fn guards_users_when_fenced(&self) -> impl Call<bool>;
    /// Raises or lifts a fence.
    fn set_fence(&self, id: u64, is_raised: bool) -> impl Call<()>;
}

/// A member of the follower.
pub trait FollowHost: Sync {
    /// What it connects to.
    type Source: FollowSource;

    /// Returns a connection, to a source with this ID if one is `expected`.
    fn connect(&self, expected: Option<ClusterId>) -> impl Call<Self::Source>;
    /// Returns the follower's ID.
    fn cluster_id(&self) -> ClusterId;
    /// Returns what this member has applied.
    fn view(&self) -> impl Call<View>;
    /// Returns that view's state.
    fn state(&self) -> FollowState;
    /// Returns that view's revision.
    fn revision(&self) -> Revision;
    /// Waits until this member has applied all that its cluster has committed.
    fn barrier(&self) -> impl Call<()>;
    /// Waits until this member has a revision.
    fn reach(&self, revision: Revision) -> impl Call<()>;
    /// Replicates a change, and waits until this member has applied it.
    fn propose(&self, change: FollowChange) -> impl Call<()>;
    /// Does the same for a revision that is too large for one change.
    fn propose_abridged(&self, revision: AbridgedRevision) -> impl Call<()>;
    /// Returns whether the last attempt to connect has reached a server, which refused the login.
    fn is_login_refused(&self) -> impl Future<Output = bool> + Send;
    /// Returns whether the time between two comparisons of hashes is a default, which may grow with the store.
    fn stretches_verification(&self) -> bool;
    /// Computes etcd's hash, off the threads that serve clients.
    fn hash(&self, view: View, at: Revision) -> impl Call<u32>;
    /// Reads a monotonic clock.
    fn now(&self) -> Duration;
    /// Waits for `time`, or until the epoch of [`FollowState::following`] is another one.
    fn pause_within(&self, epoch: Option<u64>, time: Duration) -> impl Future<Output = ()> + Send;
    /// Takes what the status shows.
    fn observe(&self, event: FollowEvent);
    /// Returns the planted bug.
    fn bug(&self) -> Option<FollowBug> {
        None
    }
}

/// What the leader has seen.
#[derive(Clone, Debug)]
pub enum FollowEvent {
    /// The source's revision.
    SourceAt(Revision),
    /// The follower has all that the source had at this time.
    CurrentAsOf(Duration),
    /// A task works, or why it does not.
    Outcome(FollowTask, Option<FollowError>),
}
