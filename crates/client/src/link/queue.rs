//! The queue for a lock, as etcd's clients keep it.
//!
//! Each client that wants the lock `N` creates a key below `N/`, attached to its lease. The oldest key has the lock. Each
//! client waits only for the one before it, so that a release concerns one client.

use std::cmp::Ordering;

use bytes::Bytes;

use super::Link;
use super::feed::{Feed, WatchedKeys};
use super::policy::has_code;
use crate::client::wire::KeyEntry;
use crate::client::{ClientError, Listing};
use crate::types::Revision;

/// A queue at one revision, as one client sees it.
#[derive(Debug, Default)]
pub(crate) struct QueueView {
    pub(crate) revision: Revision,
    pub(crate) holder: Option<KeyEntry>,
    pub(crate) previous: Option<KeyEntry>,
    pub(crate) own: Option<KeyEntry>,
}

impl Link {
    /// Folds all keys with a prefix, and returns the revision at which they were there.
    pub(crate) async fn fold_keys<T: Default>(
        &self,
        prefix: &Bytes,
        revision: Option<Revision>,
        mut add: impl FnMut(&mut T, KeyEntry),
    ) -> Result<(T, Revision), ClientError> {
        /// A listing that takes longer than the history is kept would never end.
        const RESTARTS_MAX: u32 = 3;
        let mut listing = Listing { prefix: prefix.clone(), revision, ..Listing::default() };
        let (mut folded, mut cursor, mut restarts) = (T::default(), None::<String>, 0);
        loop {
            let page = match self.list(&listing, cursor.as_deref()).await {
                Err(error) if has_code(&error, "compacted") && restarts < RESTARTS_MAX => {
                    (folded, cursor, restarts) = (T::default(), None, restarts + 1);
                    continue;
                }
                page => page?,
            };
            listing.limit = Some(page.next_limit());
            for entry in page.keys {
                add(&mut folded, entry);
            }
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok((folded, page.revision));
            }
        }
    }

    /// Reads a queue for the client whose key was `created` at that revision.
    pub(crate) async fn read_queue(
        &self,
        prefix: &Bytes,
        created: Revision,
    ) -> Result<QueueView, ClientError> {
        let add = |view: &mut QueueView, entry: KeyEntry| {
            let is_after = |other: &KeyEntry| entry.create_revision >= other.create_revision;
            if !view.holder.as_ref().is_some_and(is_after) {
                view.holder = Some(entry.clone());
            }
            match entry.create_revision.cmp(&created) {
                Ordering::Equal => view.own = Some(entry),
                Ordering::Less if view.previous.as_ref().is_none_or(is_after) => view.previous = Some(entry),
                _ => {}
            }
        };
        let (view, revision) = self.fold_keys(prefix, None, add).await?;
        Ok(QueueView { revision, ..view })
    }

    /// Waits until that client's key is the oldest, or is gone. Fails if no member responds for a whole timeout.
    pub(crate) async fn await_turn(
        &self,
        prefix: &Bytes,
        created: Revision,
    ) -> Result<QueueView, ClientError> {
        loop {
            let view = self.read_queue(prefix, created).await?;
            let (Some(_), Some(previous)) = (&view.own, &view.previous) else { return Ok(view) };
            if previous.lease.is_none() {
                let [key, queue] = [&previous.key.0, prefix].map(|bytes| String::from_utf8_lossy(bytes));
                tracing::warn!(%key, %queue, "a key without a lease is in the way of a lock, which uses all keys below its name");
            }
            changed(&mut Feed::start(self, WatchedKeys::one(&previous.key.0), Some(view.revision))).await?;
        }
    }
}

/// Waits for a change that `feed` selects. A watch whose history was compacted may have missed one, so it counts, too.
pub(crate) async fn changed(feed: &mut Feed) -> Result<(), ClientError> {
    match feed.next_unless_unreachable().await {
        Some(Err(error)) if !has_code(&error, "compacted") => Err(error),
        _ => Ok(()),
    }
}
