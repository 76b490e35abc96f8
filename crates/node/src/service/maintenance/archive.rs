//! The stream of applied entries from which `kuberaft archive` makes its objects, and the progress that it reports back.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use kuberaft_core::bulletin::ArchiveId;
use kuberaft_core::health::ArchiveNews;
use kuberaft_core::supervisor::News;
use kuberaft_runtime::driver::unix_ms;
use kuberaft_types::{ClusterId, LogIndex};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::MaintenanceOps;
use crate::service::local::reads::read_refused;
use crate::service::time::left;
use crate::service::{Permit, RequestError};

/// The pause between two pages once the reader has caught up. Empty pages tell it that the member is in touch.
const PAGE_INTERVAL: Duration = Duration::from_millis(250);

/// What an archiver has stored. Only it can know that: a member sees entries leave, but not whether they arrive.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ArchiveProgress {
    cluster_id: ClusterId,
    /// The last entry in the archive.
    last_index: LogIndex,
    /// When the base backup that the log continues was taken, in Unix milliseconds. Without one, the log cannot be restored.
    base_time_ms: Option<u64>,
    /// The archiver's time between uploads.
    interval_ms: u64,
    #[serde(default, skip_serializing)]
    archive_id: ArchiveId,
    /// The last entry that was uploaded, whether or not it can be restored yet. Without it, `last_index` counts.
    #[serde(skip_serializing)]
    stored_index: Option<LogIndex>,
}

/// An archiver's latest report, and its age.
#[derive(Debug, Serialize)]
pub(crate) struct ArchiveState {
    #[serde(flatten)]
    progress: ArchiveProgress,
    age_ms: u64,
}

impl ArchiveState {
    pub(in crate::service) fn news(&self) -> ArchiveNews {
        let ArchiveProgress { interval_ms, base_time_ms, .. } = self.progress;
        ArchiveNews { age_ms: self.age_ms, interval_ms, has_base: base_time_ms.is_some() }
    }
}

/// What an archiver last reported to this node, and when.
#[derive(Default)]
pub(crate) struct ArchiveReports(Mutex<Option<(ArchiveProgress, Instant)>>);

impl ArchiveReports {
    /// Returns the latest report that this node has received since it started.
    pub(crate) fn latest(&self) -> Option<ArchiveState> {
        let (progress, at) = (*self.0.lock())?;
        Some(ArchiveState { progress, age_ms: u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX) })
    }
}

impl MaintenanceOps {
    /// Keeps an archiver's report in this node's memory, and has all members keep the log that follows. It is not a log entry,
    /// because the archiver would then have to archive it.
    pub(crate) fn note_archive(&self, progress: ArchiveProgress) -> Result<(), RequestError> {
        self.check_own(progress.cluster_id)?;
        if let Some(taken_unix_ms) = progress.base_time_ms {
            self.count_backup(taken_unix_ms);
        }
        self.local.oversight.tell(News::Archived {
            archive: progress.archive_id,
            stored: progress.stored_index.unwrap_or(progress.last_index),
            unix_ms: unix_ms(),
        });
        *self.state.archive.0.lock() = Some((progress, Instant::now()));
        Ok(())
    }

    async fn archive_page(
        &self,
        permit: &Permit,
        from: Option<LogIndex>,
        deadline: Instant,
    ) -> Result<(Bytes, LogIndex, bool), RequestError> {
        self.local.read_barrier(deadline).await?;
        let page = self.local.handle()?.archive_page(from, left(deadline)?).await.map_err(read_refused)?;
        // The page may hold the entry that enables authentication, or that revokes the role.
        self.access.require_root(permit, deadline).await.map(|()| page)
    }

    /// Streams pages of applied entries from `from` on, or from now on. The stream ends when this member loses its quorum, or
    /// `permit` the role `root`.
    pub(crate) async fn archive_pages(
        self: &Arc<Self>,
        permit: Permit,
        from: Option<LogIndex>,
        deadline: Instant,
    ) -> Result<impl Stream<Item = Bytes> + Send + use<>, RequestError> {
        let (first, next, has_more) = self.archive_page(&permit, from, deadline).await?;
        let state = (Arc::clone(self), permit.clone(), next, has_more);
        let rest = stream::unfold(state, |(this, permit, next, has_more)| async move {
            if !has_more {
                sleep(PAGE_INTERVAL).await;
            }
            let deadline = this.local.step_deadline();
            let (page, next, has_more) = this.archive_page(&permit, Some(next), deadline).await.ok()?;
            Some((page, (this, permit, next, has_more)))
        });
        self.local.limit_event_stream(permit.holder(), stream::iter([first]).chain(rest))
    }
}
