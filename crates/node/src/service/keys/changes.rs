//! Lists the retained changes below a prefix, without their values.

use bytes::Bytes;
use kuberaft_backup::rfc3339;
use kuberaft_client::client::internal::{ChangePage, ChangesFrom, KeyChange};
use kuberaft_client::client::wire::Text;
use kuberaft_core::kv::{Keys, RowChange, View};
use kuberaft_types::{Consistency, Revision};
use tokio::time::Instant;

use super::KeyOps;
use super::history::{check_not_lost, compacted};
use crate::service::{ErrorCode, Permit, RequestError};

/// A page may end inside a revision: one delete can have a million keys.
const PAGE_CHANGES: usize = 5_000;
const PAGE_KEY_BYTES: usize = 1 << 20;
/// Changes that are scanned between two checks for cancellation.
const BATCH_CHANGES: usize = 4_096;

pub(crate) struct ChangeQuery {
    pub(crate) prefix: Bytes,
    pub(crate) only_deletes: bool,
    pub(crate) from: ChangesFrom,
}

impl KeyOps {
    pub(crate) async fn changes(
        &self,
        permit: &Permit,
        query: ChangeQuery,
        deadline: Instant,
    ) -> Result<ChangePage, RequestError> {
        let keys = Keys::prefix(&query.prefix);
        let view = self.reading(permit, &keys, Consistency::Linearizable, true, deadline).await?.view();
        if !matches!(query.from, ChangesFrom::Cursor(_)) {
            permit.trace.note(|notes| notes.read(&keys, view.changes_after(view.compact_revision())));
        }
        self.scan(permit, deadline, move |is_cancelled| {
            let page = query.page(&view, is_cancelled);
            (!is_cancelled()).then_some(page)
        })
        .await?
    }
}

impl ChangeQuery {
    /// Returns the position of the first change after `revision`.
    pub(crate) fn after(revision: Revision) -> ChangesFrom {
        ChangesFrom::Cursor(format!("{}.0", revision.0.saturating_add(1)))
    }

    /// The page is incomplete if it was cancelled.
    fn page(&self, view: &View, is_cancelled: &dyn Fn() -> bool) -> Result<ChangePage, RequestError> {
        let floor = view.compact_revision();
        let matching = |from| {
            let all = view.changes(from).map_err(|_| compacted(floor))?.map(RowChange::row).enumerate();
            let rows = all
                .map_while(|(scanned, row)| (scanned % BATCH_CHANGES != 0 || !is_cancelled()).then_some(row));
            Ok::<_, RequestError>(rows.filter(|row| {
                row.key().starts_with(&self.prefix) && (row.is_deletion() || !self.only_deletes)
            }))
        };
        let (from, skipped) = match &self.from {
            ChangesFrom::Oldest => (floor, 0),
            ChangesFrom::Last(count) => (
                floor,
                matching(floor)?.count().saturating_sub(usize::try_from(*count).unwrap_or(usize::MAX)),
            ),
            ChangesFrom::Cursor(cursor) => parse_cursor(cursor).ok_or_else(|| {
                RequestError::new(ErrorCode::Invalid, "`cursor` does not come from a listing of changes")
            })?,
        };
        if matches!(self.from, ChangesFrom::Cursor(_)) {
            check_not_lost(view, Revision(from.0.saturating_sub(1)))?;
        }
        let mut page =
            ChangePage { revision: view.revision(), compact_revision: floor, ..ChangePage::default() };
        let mut key_bytes = 0;
        // A cursor counts only the matching changes of its revision, so it reveals nothing about other tenants' keys.
        let mut revision = from;
        let mut revision_start = 0;
        for (at, row) in matching(from)?.enumerate() {
            if row.mod_revision() != revision {
                revision = row.mod_revision();
                revision_start = at;
            }
            if page.changes.len() == PAGE_CHANGES || key_bytes >= PAGE_KEY_BYTES {
                page.cursor = Some(format!("{revision}.{}", at - revision_start));
                break;
            }
            if at >= skipped {
                key_bytes += row.key().len();
                page.changes.push(KeyChange {
                    revision,
                    time: view.time_of_revision(revision).map(rfc3339),
                    key: Text::new(row.key()),
                    deleted: row.is_deletion(),
                    value_bytes: row.value_len(),
                });
            }
        }
        Ok(page)
    }
}

fn parse_cursor(cursor: &str) -> Option<(Revision, usize)> {
    let (revision, skipped) = cursor.split_once('.')?;
    Some((Revision(revision.parse().ok()?), skipped.parse().ok()?))
}
