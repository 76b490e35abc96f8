//! The client for applications: start here, with [`Store`].
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use kuberaft_client::store::{Error, Store, delete, get, put, version};
//!
//! # async fn example() -> Result<(), Error> {
//! let store = Store::connect(["kv-kuberaft:7001"]).await?;
//! store.put("job", "invoice-17").await?;
//! let taken = store.txn().when(version("job").is(1)).then([get("job"), delete("job")]).await?;
//! assert!(taken.succeeded);
//!
//! let session = store.session(Duration::from_secs(15)).await?;
//! let guard = session.lock("nightly").await?;
//! guard.txn().then([put("report", "done")]).await?;
//! guard.unlock().await
//! # }
//! ```
//!
//! Every call moves to another member when one fails, and any call may be cancelled. A cancelled write may still be applied.
#![allow(clippy::missing_errors_doc, reason = "`ErrorKind` describes the errors, which most calls share")]

mod builder;
mod cache;
mod entry;
mod error;
mod lock;
mod queue_keys;
mod range;
mod session;
mod status;
mod txn;
mod watch;
mod whole_reads;

use bytes::Bytes;
use hyper::Method;

pub use self::builder::StoreBuilder;
pub use self::cache::{Cache, Observer};
pub use self::entry::{Change, Entry, Event, Snapshot};
pub use self::error::{Error, ErrorKind};
pub use self::lock::LockGuard;
pub use self::range::RangeRequest;
pub use self::session::Session;
pub use self::status::Status;
pub use self::txn::{
    Compare, NumberOf, Op, OpResult, Txn, TxnResponse, ValueOf, create_revision, delete, delete_prefix,
    exists, get, get_prefix, missing, mod_revision, put, put_with_lease, value, version,
};
pub use self::watch::{Watch, WatchRequest};
use crate::client::connection::{request, target, timeout_parameter};
use crate::client::internal::X_LEASE;
use crate::client::{GetResult, named, parse_get, parse_put, put_request};
use crate::link::Link;
use crate::link::policy::RequestKind;
use crate::types::{Condition, Revision};

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "fuzzing")]
    pub use super::builder::with_bug;
    pub use super::builder::{dialing, store_of};
    pub use super::lock::{QueuePlace, first_in_queue};
    pub use super::session::{has_lapsed, valid_beyond};
    #[cfg(feature = "fuzzing")]
    pub use crate::link::planted::ClientBug;
    pub use crate::link::{Dial, Dialing, Transport};
}

/// A handle to a cluster. Clones are cheap, and share a connection.
#[derive(Clone, Debug)]
pub struct Store {
    link: Link,
}

impl Store {
    /// Reads a key. The result reflects every write that was acknowledged before this call.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        self.get_at(&copied(key), None).await
    }

    async fn get_at(&self, key: &Bytes, at: Option<Revision>) -> Result<Option<Entry>, Error> {
        let at = at.map_or_default(|revision| revision.to_string());
        let build = |timeout| {
            let parameters = [("revision", &*at), ("timeout", &timeout_parameter(Some(timeout)))];
            request(Method::GET, target(key, &parameters), Bytes::new())
        };
        let response = self.link.run(RequestKind::Read, &build).await;
        let told = response.as_ref().ok().and_then(|response| response.headers().get(X_LEASE));
        let lease = told.and_then(|lease| lease.to_str().ok()?.parse().ok());
        Ok(parse_get(response)?.map(|GetResult { value, create_revision, mod_revision, version, .. }| {
            Entry { key: key.clone(), value, create_revision, mod_revision, version, lease }
        }))
    }

    /// Reads all keys with a prefix, at one revision.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Snapshot, Error> {
        self.list_at(&copied(prefix), None).await
    }

    async fn list_at(&self, prefix: &Bytes, at: Option<Revision>) -> Result<Snapshot, Error> {
        let listed =
            self.link.fold_keys(prefix, at, |entries: &mut Vec<Entry>, entry| entries.push(entry.into()));
        let (entries, revision) = listed.await?;
        Ok(Snapshot { revision, entries })
    }

    /// Sets a key, once, and returns the revision of that write. The key loses its lease, if it has one.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Revision, Error> {
        let (key, value, name) = (copied(key), copied(value), self.link.new_name());
        let request =
            |timeout| named(put_request(&key, value.clone(), Condition::Always, Some(timeout))?, &name);
        Ok(parse_put(self.link.run(RequestKind::Idempotent, &request).await)
            .map_err(Error::of_write)?
            .revision)
    }

    /// Replaces the value of a key that is still as it was `read`, and keeps its lease. Returns false if it has changed.
    pub async fn update(&self, read: &Entry, value: impl AsRef<[u8]>) -> Result<bool, Error> {
        let txn = self.txn().when(mod_revision(&read.key).is(read.mod_revision));
        Ok(txn.then([put_with_lease(&read.key, value, read.lease)]).await?.succeeded)
    }

    /// Deletes a key. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(self.txn().then([delete(key)]).await?.deleted() > 0)
    }

    /// Deletes all keys with a prefix, atomically. Returns how many there were.
    pub async fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<u64, Error> {
        Ok(self.txn().then([delete_prefix(prefix)]).await?.deleted())
    }
}

fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
