//! The members of a cluster, as the archiver reads them over HTTP.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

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
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::archiver::ArchiverSettings;
use crate::connection::{ClusterAccess, MemberRoute};
use crate::error::{MemberError, SaveError, StoreError, StreamError};
use crate::runtime::{block_on, on_thread};
use crate::save::{download, finish};
use crate::sink::SnapshotSink;

/// A member sends a page several times a second, if only an empty one.
const SILENCE: Duration = Duration::from_secs(3);
/// After this time with another member, the archiver tries its own endpoint again.
const DETOUR_TIME: Duration = Duration::from_mins(1);

/// The endpoints of an archiver. Clones share them.
#[derive(Clone)]
pub(crate) struct Members {
    settings: Arc<ArchiverSettings>,
    /// The member that stands in for a lone endpoint which cannot serve, and since when.
    detour: Arc<Mutex<Option<(MemberRoute, Instant)>>>,
}

impl Members {
    pub(crate) fn new(settings: Arc<ArchiverSettings>) -> Self {
        Self { settings, detour: Arc::default() }
    }

    /// Returns the access, with the endpoint by which `member` is reached now in the first place.
    pub(crate) fn access(&self, member: usize) -> Result<ClusterAccess, MemberError> {
        let mut access = (self.settings.reconnect)().map_err(MemberError::Access)?;
        if let Some((route, _)) = &*self.detour.lock() {
            return Ok(access.via(route));
        }
        access.endpoints.clone_from(&self.settings.endpoints);
        access.endpoints.rotate_left(member);
        Ok(access)
    }

    /// Looks for a ready member to take the place of the one that has failed. With several endpoints, the next one does that.
    async fn find_detour(&self, access: &ClusterAccess) {
        if self.detour.lock().take().is_some() {
            return;
        }
        let [endpoint] = &access.endpoints[..] else { return };
        let Some(known) = access.status_at(endpoint).await.filter(|known| !known.healthy) else { return };
        let ready =
            access.members_behind(endpoint, &known).await.into_iter().find(|(_, status)| status.healthy);
        *self.detour.lock() = ready.map(|(route, _)| (route, Instant::now()));
    }
}

impl ArchiveSource for Members {
    fn members(&self) -> usize {
        self.settings.endpoints.len()
    }

    fn end(&self, member: usize) -> MemberRequest<'_, LogEnd> {
        async move {
            self.detour.lock().take_if(|(_, since)| since.elapsed() >= DETOUR_TIME);
            let access = self.access(member).map_err(cause)?;
            let asking = async {
                let mut stream = PageStream::open(&access, None).await?;
                let page = stream.next().await?;
                Ok(LogEnd { cluster_id: page.cluster_id, index: page.first.prev(), clock: stream.clock })
            };
            let end = asking.await;
            if end.is_err() {
                self.find_detour(&access).await;
            }
            end
        }
        .boxed_local()
    }

    fn pages(&self, member: usize, from: LogIndex) -> MemberRequest<'_, MemberPages> {
        async move {
            let (first, rest) = longest_log(&self.access(member).map_err(cause)?, from).await?;
            let rest = stream::unfold(rest, |mut opened| async { Some((opened.next().await, opened)) });
            Ok(stream::iter([Ok(first)]).chain(rest).boxed_local())
        }
        .boxed_local()
    }

    fn state_bytes(&self, member: usize) -> LocalBoxFuture<'_, Option<u64>> {
        async move {
            let access = self.access(member).ok()?;
            let asking = async { access.connect(&access.endpoints[0]).await?.status_and_usage().await };
            let (_, usage) = timeout(access.timeout, asking).await.ok()?.ok()?;
            usage.map(|usage| usage.bytes.saturating_add(usage.history_bytes))
        }
        .boxed_local()
    }

    fn save_base(&self, member: usize) -> MemberRequest<'_, About> {
        let members = self.clone();
        // It writes and checks with blocking calls, and the log must keep flowing.
        on_thread(move || block_on(save(&members, member)).map_err(cause_of_save)).boxed_local()
    }
}

/// Opens the pages at the first endpoint, and reads the first one. If that member's log begins after `from`, takes those of the
/// member whose log reaches furthest back.
async fn longest_log(
    access: &ClusterAccess,
    from: LogIndex,
) -> Result<(ArchivePage, PageStream), FailureCause> {
    let open = async |access: &ClusterAccess| {
        let mut opened = PageStream::open(access, Some(from)).await?;
        Ok::<_, FailureCause>((opened.next().await?, opened))
    };
    let (mut first, mut rest) = open(access).await?;
    let endpoint = &access.endpoints[0];
    if first.first > from
        && let Some(known) = access.status_at(endpoint).await
    {
        for (route, _) in access.members_behind(endpoint, &known).await {
            if first.first > from
                && let Ok((page, pages)) = open(&access.via(&route)).await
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

async fn save(members: &Members, member: usize) -> Result<About, MemberError> {
    let ArchiverSettings { shelf, keyring, observer, .. } = &*members.settings;
    // That member is known to respond, and to be of the right cluster.
    let access = members.access(member)?;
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
    /// Opens those of the first endpoint.
    async fn open(access: &ClusterAccess, from: Option<LogIndex>) -> Result<Self, FailureCause> {
        let endpoint = access.endpoints[0].clone();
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
