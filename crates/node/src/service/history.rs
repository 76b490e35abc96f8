//! Reads the retained changes of one key.

use bytes::Bytes;
use tokio::time::Instant;

use super::{Permit, RequestError, Service};
use crate::kv::{Keys, Row, RowChange, View};
use crate::types::{Consistency, Revision};

/// A page ends with the revision that makes its changes this many, or their values this long.
const PAGE_CHANGES: usize = 1_000;
const PAGE_BYTES: usize = 2 << 20;
/// Changes that are scanned between two checks for cancellation.
const BATCH_CHANGES: usize = 4_096;

/// One page of a key's history, oldest first.
#[derive(Debug, Default)]
pub(crate) struct KeyHistory {
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
    /// What the key held at the compact revision, if that write is no longer among the changes.
    pub(crate) oldest: Option<Row>,
    pub(crate) changes: Vec<RowChange>,
    /// The last revision of this page, if more changes follow.
    pub(crate) next: Option<Revision>,
}

impl Service {
    /// Returns the changes of `key` after `since`, or else all that are retained.
    pub(crate) async fn history_as(
        &self,
        permit: &Permit,
        key: Bytes,
        since: Option<Revision>,
        deadline: Instant,
    ) -> Result<KeyHistory, RequestError> {
        self.validate_key(&key)?;
        let view =
            self.reading(permit, &Keys::One(key.clone()), Consistency::Linearizable, deadline).await?.view();
        let scan = move |is_cancelled: &dyn Fn() -> bool| page(&view, &key, since, is_cancelled).transpose();
        self.run_long_read(deadline, scan).await?
    }
}

/// Returns `None` if it was cancelled. The history is ordered by revision, so this scans the changes of all keys.
fn page(
    view: &View,
    key: &[u8],
    since: Option<Revision>,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Option<KeyHistory>, RequestError> {
    let floor = view.compact_revision();
    let mut page = KeyHistory { revision: view.revision(), compact_revision: floor, ..KeyHistory::default() };
    if since.is_none() && floor > Revision(0) {
        page.oldest = view.get_at(key, floor)?.filter(|row| row.mod_revision() < floor).cloned();
    }
    let (mut bytes, from) = (0, since.map_or(floor, |since| Revision(since.0.saturating_add(1))));
    for (scanned, change) in view.changes(from)?.enumerate() {
        if scanned % BATCH_CHANGES == 0 && is_cancelled() {
            return Ok(None);
        }
        if change.row().key() != key {
            continue;
        }
        let last = page.changes.last().map(|last| last.row().mod_revision());
        if (page.changes.len() >= PAGE_CHANGES || bytes >= PAGE_BYTES)
            && last != Some(change.row().mod_revision())
        {
            page.next = last;
            break;
        }
        bytes += change.row().value().len();
        page.changes.push(change.clone());
    }
    Ok(Some(page))
}
