//! The members of a cluster, as the archiver reads them over HTTP.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use kuberaft_backup::{
    ArchiveSource, FailureCause, LogEnd, MemberPages, MemberRequest, StoreFull, parse_rfc3339,
};
use kuberaft_client::client::Endpoint;
use kuberaft_client::types::LogIndex;
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::{ArchivePage, PageHead};
use kuberaft_replica::parts::snapshot::file::About;
use tokio::time::timeout;

use crate::archiver::ArchiverSettings;
use crate::connection::ClusterAccess;
use crate::error::{MemberError, SaveError, StoreError, StreamError};
use crate::runtime::{block_on, on_thread};
use crate::save::{download, finish};
use crate::sink::SnapshotSink;

/// A member sends a page several times a second, if only an empty one.
const SILENCE: Duration = Duration::from_secs(3);

/// The endpoints of an archiver.
pub(crate) struct Members(pub(crate) Arc<ArchiverSettings>);

impl ArchiveSource for Members {
    fn members(&self) -> usize {
        self.0.endpoints.len()
    }

    fn end(&self, member: usize) -> MemberRequest<'_, LogEnd> {
        async move {
            let access = self.0.access().map_err(cause)?;
            let mut stream = PageStream::open(&access, &self.0.endpoints[member], None).await?;
            let page = stream.next().await?;
            Ok(LogEnd { cluster_id: page.cluster_id, index: page.first.prev(), clock: stream.clock })
        }
        .boxed_local()
    }

    fn pages(&self, member: usize, from: LogIndex) -> MemberRequest<'_, MemberPages> {
        async move {
            let access = self.0.access().map_err(cause)?;
            let (first, rest) = longest_log(&access, &self.0.endpoints[member], from).await?;
            let rest = stream::unfold(rest, |mut opened| async { Some((opened.next().await, opened)) });
            Ok(stream::iter([Ok(first)]).chain(rest).boxed_local())
        }
        .boxed_local()
    }

    fn state_bytes(&self, member: usize) -> LocalBoxFuture<'_, Option<u64>> {
        async move {
            let access = self.0.access().ok()?;
            let asking = async { access.connect(&self.0.endpoints[member]).await?.status_and_usage().await };
            let (_, usage) = timeout(access.timeout, asking).await.ok()?.ok()?;
            usage.map(|usage| usage.bytes.saturating_add(usage.history_bytes))
        }
        .boxed_local()
    }

    fn save_base(&self, member: usize) -> MemberRequest<'_, About> {
        let settings = Arc::clone(&self.0);
        // It writes and checks with blocking calls, and the log must keep flowing.
        on_thread(move || block_on(save(&settings, member)).map_err(cause_of_save)).boxed_local()
    }
}

/// Opens the pages of the member at `endpoint`, and reads the first. If its log begins after `from`, takes those of the member
/// whose log reaches furthest back.
async fn longest_log(
    access: &ClusterAccess,
    endpoint: &Endpoint,
    from: LogIndex,
) -> Result<(ArchivePage, PageStream), FailureCause> {
    let open = async |access: &ClusterAccess, endpoint: &Endpoint| {
        let mut opened = PageStream::open(access, endpoint, Some(from)).await?;
        Ok::<_, FailureCause>((opened.next().await?, opened))
    };
    let (mut first, mut rest) = open(access, endpoint).await?;
    if first.first > from {
        for member in access.members_behind(endpoint).await {
            if first.first > from
                && let Ok((page, pages)) = open(&member, &member.endpoints[0]).await
                && page.cluster_id == first.cluster_id
                && page.first < first.first
            {
                (first, rest) = (page, pages);
            }
        }
    }
    Ok((first, rest))
}

fn cause(error: MemberError) -> FailureCause {
    Arc::new(error)
}

fn cause_of_save(error: MemberError) -> FailureCause {
    let is_full = matches!(
        &error,
        MemberError::Store(StoreError::File { error, .. }) | MemberError::Save(SaveError::Store(StoreError::File { error, .. }))
            if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
    );
    if is_full { Arc::new(StoreFull(cause(error))) } else { cause(error) }
}

async fn save(settings: &ArchiverSettings, member: usize) -> Result<About, MemberError> {
    let ArchiverSettings { shelf, keyring, observer, .. } = settings;
    let mut access = settings.access()?;
    // That member is known to respond, and to be of the right cluster.
    access.endpoints.sort_by_key(|endpoint| *endpoint != settings.endpoints[member]);
    let mut sink = SnapshotSink::on(shelf, &**observer)?;
    if let Err(error) =
        download(&access, kuberaft_client::client::Consistency::Linearizable, &mut sink, keyring, &**observer)
            .await
    {
        sink.abort(&**observer).await;
        return Err(error.into());
    }
    Ok(finish(None, Some(shelf), sink, keyring, &**observer).await?.about)
}

/// The pages that one member streams.
struct PageStream {
    endpoint: Endpoint,
    /// The member's clock when it began.
    clock: Option<WallTime>,
    body: Incoming,
    received: BytesMut,
}

impl PageStream {
    async fn open(
        access: &ClusterAccess,
        endpoint: &Endpoint,
        from: Option<LogIndex>,
    ) -> Result<Self, FailureCause> {
        let endpoint = endpoint.clone();
        let opening = async { Ok(access.connect(&endpoint).await?.archive(from.map(|from| from.0)).await?) };
        let response = timeout(access.timeout, opening).await.unwrap_or(Err(StreamError::Timeout));
        let response = response.map_err(|error| {
            cause(MemberError::Stream { endpoint: endpoint.clone(), error: error.into() })
        })?;
        let clock =
            response.headers().get("x-kuberaft-time").and_then(|time| parse_rfc3339(time.to_str().ok()?));
        Ok(Self { endpoint, clock, body: response.into_body(), received: BytesMut::new() })
    }

    async fn next(&mut self) -> Result<ArchivePage, FailureCause> {
        self.read().await.map_err(|error| {
            cause(MemberError::Stream { endpoint: self.endpoint.clone(), error: error.into() })
        })
    }

    async fn read(&mut self) -> Result<ArchivePage, StreamError> {
        loop {
            if let Some(head) = PageHead::parse(&self.received).map_err(StreamError::Invalid)? {
                return ArchivePage::decode(&mut self.received.split_to(head.size_bytes).freeze())
                    .map_err(StreamError::Invalid);
            }
            let frame = timeout(SILENCE, self.body.frame()).await.map_err(|_| StreamError::Silent)?;
            let frame = frame.ok_or(StreamError::Ended)?.map_err(StreamError::Broken)?;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
