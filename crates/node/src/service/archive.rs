//! The stream of applied entries from which `kuberaft archive` makes its objects.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::kv::read_refused;
use super::time::left;
use super::{Permit, Service, ServiceError};
use crate::types::LogIndex;

/// The pause between two pages once the reader has caught up. Empty pages tell it that the member is in touch.
const PAGE_INTERVAL: Duration = Duration::from_millis(250);

impl Service {
    /// Streams pages of applied entries from `from` on, or from now on. The stream ends when this member loses its quorum, or
    /// `permit` the role `root`.
    pub(crate) async fn archive_as(
        self: Arc<Self>,
        permit: Permit,
        from: Option<LogIndex>,
        deadline: Instant,
    ) -> Result<impl Stream<Item = Bytes> + Send + use<>, ServiceError> {
        let (first, next, has_more) = self.archive_page(&permit, from, deadline).await?;
        let state = (Arc::clone(&self), permit, next, has_more);
        let rest = stream::unfold(state, |(service, permit, next, has_more)| async move {
            if !has_more {
                sleep(PAGE_INTERVAL).await;
            }
            let deadline = service.time(Instant::now(), None).deadline();
            let (page, next, has_more) = service.archive_page(&permit, Some(next), deadline).await.ok()?;
            Some((page, (service, permit, next, has_more)))
        });
        self.as_event_stream(stream::iter([first]).chain(rest))
    }

    async fn archive_page(
        &self,
        permit: &Permit,
        from: Option<LogIndex>,
        deadline: Instant,
    ) -> Result<(Bytes, LogIndex, bool), ServiceError> {
        self.catch_up(deadline).await?;
        let page = self.replica()?.archive_page(from, left(deadline)?).await.map_err(read_refused)?;
        // The page may hold the entry that enables authentication, or that revokes the role.
        self.require_root(permit, deadline).await.map(|()| page)
    }
}
