//! What a node offers beyond the released [`ports`](super::ports), which cannot gain a method.

use futures_util::future::{BoxFuture, ready};

use super::FollowError;
use super::ports::{FollowSource, SourceHash};
use crate::kv::follow::FollowFault;
use crate::kv::internal::AbridgedRevision;

/// Further calls to the own member, and to a source of the type `S`.
pub trait FollowExtras<S>: Sync {
    /// Whether the time between two comparisons of hashes is a default, which may grow with the store.
    fn stretches_verification(&self) -> bool;
    /// Whether the last attempt to connect has reached a server, which refused the login.
    fn is_login_refused(&self) -> BoxFuture<'_, bool>;
    /// Replicates a revision, and waits until this member has applied it.
    fn propose_abridged(&self, revision: AbridgedRevision) -> BoxFuture<'_, Result<(), FollowError>>;
    /// Returns the hash of a source whose writes must not wait for it.
    fn hash_of_large<'a>(&'a self, source: &'a S) -> BoxFuture<'a, Result<SourceHash, FollowError>>;
    /// Sends a write that would change nothing, and returns whether a fence has refused it.
    fn refuses_writes<'a>(&'a self, source: &'a S) -> BoxFuture<'a, Result<bool, FollowError>>;
    /// Whether only administrators can change users while the source is fenced.
    fn guards_users_when_fenced<'a>(&'a self, source: &'a S) -> BoxFuture<'a, Result<bool, FollowError>>;
}

/// For a host that has only the ports. It takes the source's word for its fence.
pub(super) struct NoExtras;

impl<S: FollowSource> FollowExtras<S> for NoExtras {
    fn hash_of_large<'a>(&'a self, source: &'a S) -> BoxFuture<'a, Result<SourceHash, FollowError>> {
        Box::pin(source.hash())
    }

    fn stretches_verification(&self) -> bool {
        false
    }

    fn is_login_refused(&self) -> BoxFuture<'_, bool> {
        Box::pin(ready(false))
    }

    fn propose_abridged(&self, revision: AbridgedRevision) -> BoxFuture<'_, Result<(), FollowError>> {
        Box::pin(ready(Err(FollowFault::TooLarge(revision.revision()).into())))
    }

    fn refuses_writes<'a>(&'a self, _: &'a S) -> BoxFuture<'a, Result<bool, FollowError>> {
        Box::pin(ready(Ok(true)))
    }

    fn guards_users_when_fenced<'a>(&'a self, _: &'a S) -> BoxFuture<'a, Result<bool, FollowError>> {
        Box::pin(ready(Ok(true)))
    }
}
