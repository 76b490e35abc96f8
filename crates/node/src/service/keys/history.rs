//! Reads the retained history: the changes of one key, and the times of revisions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_backup::rfc3339;
use kuberaft_core::kv::access::Need;
use kuberaft_core::kv::{Keys, RevisionError, Row, RowChange, TimeError, View};
use kuberaft_core::wall_time::WallTime;
use kuberaft_runtime::driver::wall_time;
use kuberaft_types::{Consistency, Revision};
use tokio::time::Instant;

use super::KeyOps;
use crate::service::{ErrorCode, Permit, RequestError};

/// A page ends with the revision that makes its changes this many, or their values this long.
const PAGE_CHANGES: usize = 1_000;
const PAGE_BYTES: usize = 2 << 20;
/// Changes that are scanned between two checks for cancellation.
const BATCH_CHANGES: usize = 4_096;

/// A client whose clock is ahead by this much can still ask for the present.
const CLIENT_CLOCK_AHEAD: Duration = Duration::from_secs(1);

/// One page of a key's history, oldest first.
#[derive(Debug, Default)]
pub(crate) struct KeyHistory {
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
    /// What the key held at the compact revision, if that write is no longer among the changes.
    pub(crate) oldest: Option<Row>,
    pub(crate) changes: Vec<RowChange>,
    /// When they were made, as far as that is known.
    pub(crate) times: BTreeMap<Revision, WallTime>,
    /// The last revision of this page, if more changes follow.
    pub(crate) next: Option<Revision>,
}

impl KeyOps {
    /// Returns the changes of `key` after `since`, or else all that are retained.
    pub(crate) async fn history(
        &self,
        permit: &Permit,
        key: Bytes,
        since: Option<Revision>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<KeyHistory, RequestError> {
        self.validate_key(&key)?;
        let view = self.reading(permit, &Keys::One(key.clone()), consistency, true, deadline).await?.view();
        let changes =
            view.changes_after(since.unwrap_or_default().max(view.compact_revision()).min(view.revision()));
        permit.trace.note(|notes| notes.read(&Keys::One(key.clone()), changes));
        let scan = move |is_cancelled: &dyn Fn() -> bool| page(&view, &key, since, is_cancelled).transpose();
        self.scan(permit, deadline, scan).await?
    }

    /// Returns when a revision was made, if that is still known.
    pub(crate) async fn time_of_revision(
        &self,
        permit: &Permit,
        revision: Revision,
        deadline: Instant,
    ) -> Result<Option<WallTime>, RequestError> {
        let store = self.access.readable(permit, Need::AnyUser, Consistency::Linearizable, deadline).await?;
        if revision > store.revision() {
            return Err(RevisionError::Future.into());
        }
        Ok(store.time_of_revision(revision))
    }

    /// Returns the revision that the store had at `time`, and when that was made.
    pub(crate) async fn revision_at(
        &self,
        permit: &Permit,
        time: WallTime,
        deadline: Instant,
    ) -> Result<(Revision, Option<WallTime>), RequestError> {
        let now = wall_time();
        if time.since(now) > CLIENT_CLOCK_AHEAD {
            let detail =
                format!("{} is in the future: this member's clock shows {}", rfc3339(time), rfc3339(now));
            return Err(RequestError::new(ErrorCode::FutureRevision, detail));
        }
        // Until then, a write could still change the result.
        tokio::time::sleep(time.since(now)).await;
        let view =
            self.access.readable(permit, Need::AnyUser, Consistency::Linearizable, deadline).await?.view();
        let (last, is_current) = (view.revision(), self.following.check_current(&view));
        let scan = move |_: &dyn Fn() -> bool| {
            Some(
                view.revision_at(time, wall_time())
                    .map(|revision| (revision, view.time_of_revision(revision))),
            )
        };
        let found = self.scan(permit, deadline, scan).await?.map_err(unknown_time)?;
        // Behind a fence, another cluster may have had a later revision by then.
        if found.0 == last { is_current.map(|()| found) } else { Ok(found) }
    }
}

/// Refuses a read at a revision that is compacted, or that a restore has skipped.
pub(super) fn check_retained(view: &View, at: Revision) -> Result<(), RequestError> {
    view.check_available(at).map_err(|_| compacted(view.first_available(at)))
}

/// Refuses the changes after a revision that a restore has lost. They would not show that the keys went back.
pub(super) fn check_not_lost(view: &View, since: Revision) -> Result<(), RequestError> {
    // Below that, the history itself decides: it still has the changes of the compact revision.
    if since < view.compact_revision() { Ok(()) } else { check_retained(view, since) }
}

/// Returns the error for a revision that is gone. `next` is the first later one that is not.
pub(in crate::service) fn compacted(next: Revision) -> RequestError {
    let error = RevisionError::Compacted;
    RequestError::new(
        ErrorCode::Compacted,
        format!("{error}: the history begins at revision {next}; an archive may have earlier states"),
    )
}

fn unknown_time(error: TimeError) -> RequestError {
    let (code, detail) = match error {
        TimeError::NotRecorded => (
            ErrorCode::Compacted,
            "no revision has a time yet: times begin with the first write after all members are upgraded"
                .to_owned(),
        ),
        TimeError::BeginsLater(first) => (
            ErrorCode::Compacted,
            format!("the history begins at {}; an archive may have earlier states", rfc3339(first)),
        ),
        TimeError::Unclear(low, high) => (
            ErrorCode::Invalid,
            format!(
                "that time lies between revisions {low} and {high}, but a clock was wrong while they were written; choose a revision"
            ),
        ),
    };
    RequestError::new(code, detail)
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
    check_not_lost(view, since.unwrap_or_default())?;
    let (mut bytes, from) = (0, since.map_or(floor, |since| Revision(since.0.saturating_add(1))));
    for (scanned, change) in view.changes(from).map_err(|_| compacted(floor))?.enumerate() {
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
        bytes += change.row().value_len();
        page.changes.push(change.clone());
        let revision = change.row().mod_revision();
        page.times.extend(view.time_of_revision(revision).map(|time| (revision, time)));
    }
    Ok(Some(page))
}
