//! All that the archiver and a restore need of the world: a store, a cluster and a clock.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::LocalBoxStream;
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::{ArchivePage, Replay, ReplayGoal};
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, LogIndex};

/// The cause of a failure, for a message.
pub type FailureCause = Arc<dyn Error + Send + Sync>;
/// A request to the store.
pub type StoreRequest<'a, T> = LocalBoxFuture<'a, Result<T, StoreFailure>>;
/// A request to a member.
pub type MemberRequest<'a, T> = LocalBoxFuture<'a, Result<T, FailureCause>>;
/// The pages of a member's log. A stream that is silent for seconds yields an error.
pub type MemberPages = LocalBoxStream<'static, Result<ArchivePage, FailureCause>>;

/// Why a request to the store has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{cause}")]
pub struct StoreFailure {
    /// What that says about the object.
    pub kind: StoreFailureKind,
    /// It names the object.
    pub cause: FailureCause,
}

/// What a failure says about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFailureKind {
    /// Nothing: the store did not respond, or refused.
    Unavailable,
    /// It does not exist.
    Missing,
    /// It is damaged, or no key decrypts it.
    Unreadable,
}

/// A backup has failed because the store had no space left.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StoreFull(pub FailureCause);

/// An entry of a listing.
#[derive(Clone, Debug)]
pub struct StoredFile {
    /// Without its folder.
    pub name: String,
    /// Its size as it is stored.
    pub bytes: u64,
    /// Changes when the file is written again, if the store can tell.
    pub version: Option<u64>,
}

/// A folder or a part of an object store. It encrypts and decrypts. Paths are relative, with `/` between their parts.
pub trait ArchiveStore {
    /// Returns what messages call `path`, which is empty for the store itself.
    fn display(&self, path: &str) -> PathBuf;

    /// Lists the files directly in a folder, in any order.
    fn list(&self, folder: String) -> StoreRequest<'_, Vec<StoredFile>>;

    /// Lists the names of the folders directly in a folder, in any order.
    fn folders(&self, folder: String) -> StoreRequest<'_, Vec<String>>;

    /// Returns how much more the store can hold, or `None` if it has no such limit. A backup that is still being written counts
    /// as free space, because no listing shows it.
    fn free_bytes(&self) -> StoreRequest<'_, Option<u64>>;

    /// Reads a log object.
    fn get(&self, path: String) -> StoreRequest<'_, Bytes>;

    /// Writes an object, which gets its name only when it is complete.
    fn put(&self, path: String, content: Bytes) -> StoreRequest<'_, StoredFile>;

    /// Removes an object, if it exists.
    fn remove(&self, path: String) -> StoreRequest<'_, ()>;

    /// Reads the head of a backup.
    fn describe(&self, name: String) -> StoreRequest<'_, About>;

    /// Reads a backup to its end, and checks it.
    fn verify(&self, name: String) -> StoreRequest<'_, About>;

    /// Loads a backup into memory.
    fn load(&self, name: String, goal: ReplayGoal) -> StoreRequest<'_, Replay>;
}

/// The end of a cluster's log, after a read barrier.
#[derive(Clone, Copy, Debug)]
pub struct LogEnd {
    /// Whose log it is.
    pub cluster_id: ClusterId,
    /// No write that was acknowledged before the request is beyond this entry.
    pub index: LogIndex,
    /// The member's clock before the barrier. An older version does not send it.
    pub clock: Option<WallTime>,
}

/// The cluster that is archived. Its members are numbered from 0, and each request has a time limit.
pub trait ArchiveSource {
    /// Returns how many members can be asked; at least one.
    fn members(&self) -> usize;

    /// Asks a member where the log ends.
    fn end(&self, member: usize) -> MemberRequest<'_, LogEnd>;

    /// Streams a member's applied entries from `from` on, or from the first one that it still has. Empty pages follow.
    fn pages(&self, member: usize, from: LogIndex) -> MemberRequest<'_, MemberPages>;

    /// Asks a member for the size of the keys and their history, before compression. `None` if it does not tell.
    fn state_bytes(&self, member: usize) -> LocalBoxFuture<'_, Option<u64>>;

    /// Saves a backup in the store, preferably from this member. If it does not fit, the cause is a [`StoreFull`].
    fn save_base(&self, member: usize) -> MemberRequest<'_, About>;
}

/// The archiver's clocks.
pub trait ArchiveClock {
    /// Reads the time of day, which may be wrong and may jump.
    fn wall(&self) -> WallTime;

    /// Reads a monotonic clock.
    fn elapsed(&self) -> Duration;

    /// Waits by that clock.
    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'_, ()>;
}
