//! The archiver: copies the applied log to a folder or an object store, for as long as it runs.
//!
//! It keeps no state of its own. After a start or an error, it resumes behind the newest object. Objects are named by their
//! entries, and committed entries never change, so a second archiver only writes some of them twice.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::{Request, header};
use kuberaft_types::internal::Backoff;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::archive_metrics::ArchiveMetrics;
use crate::backup::{Keyring, LogObject};
use crate::bases::Bases;
use crate::client::Endpoint;
use crate::connection::{ClusterAccess, Reconnect};
use crate::error::{ArchiverError, StoreError, StreamError};
use crate::log_shelf::LogShelf;
use crate::observer::{ArchiveNotice, ArchiveObserver};
use crate::page_stream::{PageStream, SILENCE};
use crate::replica::archive::PageHead;
use crate::runtime::unix_ms;
use crate::shelf::Shelf;
use crate::types::{ClusterId, LogIndex};

/// An object is written before its time once it is this large.
const OBJECT_BYTES: usize = 16 << 20;
/// The least time between two progress reports, however short the interval is.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// Attempts to find missing entries, in addition to one for each endpoint. An endpoint may be a load balancer.
const GAP_ATTEMPTS: usize = 12;

/// What is archived where, and how often.
pub struct ArchiverSettings {
    /// The place for the base backups and the log. It must exist.
    pub shelf: Shelf,
    /// What notices call that place.
    pub to: PathBuf,
    /// The longest time between two uploads.
    pub interval: Duration,
    /// The longest time between two base backups.
    pub base_interval: Duration,
    /// How far back the archive stays restorable; `None` removes nothing.
    pub keep_for: Option<Duration>,
    /// Encrypts what is written, and decrypts the heads of earlier base backups.
    pub keyring: Keyring,
    /// The members to follow, one after the other.
    pub endpoints: Vec<Endpoint>,
    /// How they are reached.
    pub reconnect: Reconnect,
    /// Receives the failures that are retried, among other notices.
    pub observer: Arc<dyn ArchiveObserver>,
}

impl ArchiverSettings {
    pub(crate) fn access(&self) -> Result<ClusterAccess, ArchiverError> {
        (self.reconnect)().map_err(ArchiverError::Access)
    }
}

/// The archive of one cluster, and the pages that are not in it yet.
struct Archive {
    cluster_id: ClusterId,
    log: LogShelf,
    bases: Bases,
    pages: Vec<u8>,
    /// The first entry of `pages`, and the one after them.
    first: LogIndex,
    next: LogIndex,
    written_at: Instant,
}

/// Archives a cluster: [`run`](Self::run) it until it is to end, then [`finish`](Self::finish).
pub struct Archiver {
    settings: Arc<ArchiverSettings>,
    metrics: Arc<ArchiveMetrics>,
    /// The member whose stream is being read.
    following: Option<Endpoint>,
    archive: Option<Archive>,
    /// Members in a row that no longer had the next entry.
    gap_attempts: usize,
    /// The latest progress report, which may still be on its way.
    report: Option<JoinHandle<()>>,
}

impl Archiver {
    /// Creates an archiver that has not contacted anything yet.
    #[must_use]
    pub fn new(settings: ArchiverSettings) -> Self {
        Self {
            settings: Arc::new(settings),
            metrics: Arc::default(),
            following: None,
            archive: None,
            gap_attempts: 0,
            report: None,
        }
    }

    /// Serves its Prometheus metrics in the background.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn serve_metrics(&self, address: SocketAddr) -> io::Result<()> {
        Arc::clone(&self.metrics).serve(address).await
    }

    /// Runs until it is cancelled. Failures are reported and retried.
    pub async fn run(&mut self) {
        let settings = Arc::clone(&self.settings);
        let mut logged = Vec::new();
        for endpoint in settings.endpoints.iter().cycle() {
            let before = self.metrics.archived_through();
            let Err(error) = self.follow(endpoint).await;
            self.following = None;
            // What was received is saved although its source has failed: the whole cluster may be gone.
            let uploaded = self.upload().await;
            self.metrics.count_error();
            if self.metrics.archived_through() != before {
                logged.clear();
            }
            for error in [Some(error), uploaded.err().map(ArchiverError::Store)].into_iter().flatten() {
                let line = error.to_string();
                if !logged.contains(&line) {
                    settings.observer.notice(ArchiveNotice::Retrying(&error));
                    logged.truncate(settings.endpoints.len() + 2);
                    logged.insert(0, line);
                }
            }
            sleep(Backoff::REQUEST.first()).await;
        }
    }

    /// Uploads what was received, and what the member has applied but not streamed yet.
    ///
    /// # Errors
    /// The last upload has failed.
    pub async fn finish(&mut self) -> Result<(), StoreError> {
        if let Some(endpoint) = self.following.take() {
            let late = || Err(StreamError::Late(SILENCE).into());
            if let Err(error) = timeout(SILENCE, self.catch_up(&endpoint)).await.unwrap_or_else(|_| late()) {
                self.settings
                    .observer
                    .notice(ArchiveNotice::NotCaughtUp { endpoint: &endpoint, error: &error });
            }
        }
        self.upload().await
    }

    async fn open(&self, endpoint: &Endpoint, from: Option<LogIndex>) -> Result<PageStream, ArchiverError> {
        Ok(PageStream::open(&self.settings.access()?, endpoint, from).await?)
    }

    /// Returns the head of a member's next page.
    async fn latest(&self, endpoint: &Endpoint) -> Result<PageHead, ArchiverError> {
        Ok(self.open(endpoint, None).await?.next().await?.0)
    }

    async fn catch_up(&mut self, endpoint: &Endpoint) -> Result<(), ArchiverError> {
        let end = self.latest(endpoint).await?.first;
        let from = self.archive.as_ref().map(|archive| archive.next);
        let mut stream = self.open(endpoint, from).await?;
        while self.archive.as_ref().is_some_and(|archive| archive.next < end) {
            if self.archive.as_ref().is_some_and(|archive| archive.pages.len() >= OBJECT_BYTES) {
                self.upload().await?;
            }
            let (head, page) = stream.next().await?;
            self.take(head, &page).await?;
        }
        Ok(())
    }

    /// Archives what one member streams, until something fails.
    async fn follow(&mut self, endpoint: &Endpoint) -> Result<std::convert::Infallible, ArchiverError> {
        let failed = |error| ArchiverError::Following { endpoint: endpoint.clone(), error: Box::new(error) };
        let head = self.latest(endpoint).await.map_err(failed)?;
        if self.archive.as_ref().is_none_or(|archive| archive.cluster_id != head.cluster_id) {
            self.upload().await?;
            self.archive = Some(self.resume(head).await?);
        }
        let from = self.archive.as_ref().map(|archive| archive.next);
        let mut stream = self.open(endpoint, from).await.map_err(failed)?;
        self.following = Some(endpoint.clone());
        loop {
            // While the store is away, no more is fetched than one object.
            if self.archive.as_ref().is_some_and(|archive| {
                archive.pages.len() >= OBJECT_BYTES || archive.written_at.elapsed() >= self.settings.interval
            }) {
                self.upload().await?;
                self.metrics.set_archived_through(unix_ms());
                self.report_progress(endpoint);
            }
            let (head, page) = stream.next().await.map_err(|error| failed(error.into()))?;
            self.take(head, &page).await.map_err(failed)?;
        }
    }

    /// Reports what is stored to a member, for the web UI. Archiving neither waits for that nor depends on it: a member of an
    /// older version has no such route.
    fn report_progress(&mut self, endpoint: &Endpoint) {
        let is_idle = self.report.as_ref().is_none_or(JoinHandle::is_finished);
        let Some(archive) = self.archive.as_ref().filter(|_| is_idle) else { return };
        let progress = serde_json::json!({
            "cluster_id": archive.cluster_id,
            "last_index": archive.first.prev(),
            "base_time_ms": self.metrics.base(),
            "interval_ms": u64::try_from(self.settings.interval.as_millis()).unwrap_or(u64::MAX),
        });
        let request = Request::put("/v1/archive/progress").header(header::CONTENT_TYPE, "application/json");
        let request =
            request.body(Full::from(progress.to_string())).expect("the path and header are constant");
        let (settings, endpoint) = (Arc::clone(&self.settings), endpoint.clone());
        self.report = Some(tokio::spawn(async move {
            if let Ok(access) = settings.access() {
                let send = async { access.connect(&endpoint).await?.request(request).await };
                let _ = timeout(access.timeout, send).await;
            }
            sleep(REPORT_PAUSE).await;
        }));
    }

    /// Finds the end of a cluster's archive. A new one begins with the entry that `head` names.
    async fn resume(&self, head: PageHead) -> Result<Archive, ArchiverError> {
        let PageHead { cluster_id, first, .. } = head;
        let log = LogShelf::open(&self.settings.shelf, cluster_id, &self.settings.keyring)?;
        let objects = log.list().await?;
        let bases = Bases::resume(&self.settings, &self.metrics, cluster_id, &objects).await?;
        let end =
            objects.iter().map(|object| object.last).max().or(bases.schedule.newest().map(|base| base.index));
        let next = end.map_or(first, LogIndex::next);
        self.settings.observer.notice(ArchiveNotice::Archiving { cluster_id, to: &self.settings.to, next });
        Ok(Archive {
            cluster_id,
            log,
            bases,
            pages: Vec::new(),
            first: next,
            next,
            written_at: Instant::now(),
        })
    }

    async fn take(&mut self, head: PageHead, page: &[u8]) -> Result<(), ArchiverError> {
        let expected = self.archive.as_ref().filter(|archive| archive.cluster_id == head.cluster_id);
        let expected = expected.map(|archive| archive.next).filter(|expected| *expected <= head.first);
        let expected = expected.ok_or(StreamError::OtherLog)?;
        let is_gap = head.first > expected;
        if is_gap {
            self.gap_attempts += 1;
            if self.gap_attempts < GAP_ATTEMPTS + self.settings.endpoints.len() {
                return Err(StreamError::EntryGone(expected).into());
            }
            self.upload().await?;
            self.metrics.count_gap();
            self.settings.observer.notice(ArchiveNotice::Gap { first: expected, last: head.first.prev() });
        }
        self.gap_attempts = 0;
        let archive = self.archive.as_mut().expect("it was checked above");
        if is_gap {
            archive.first = head.first;
            archive.bases.schedule.require_from(head.first.prev());
        }
        if head.next > head.first {
            archive.pages.extend_from_slice(page);
        }
        archive.next = head.next;
        archive.bases.advance();
        Ok(())
    }

    /// Writes the pages that were received as one object.
    async fn upload(&mut self) -> Result<(), StoreError> {
        let Some(archive) = &mut self.archive else { return Ok(()) };
        if !archive.pages.is_empty() {
            let object = LogObject {
                first: archive.first,
                last: archive.next.prev(),
                bytes: archive.pages.len() as u64,
            };
            archive.log.put(object, &archive.pages).await?;
            archive.bases.schedule.count_log(object.bytes);
            self.metrics.count_object(object);
            archive.pages.clear();
            archive.first = archive.next;
        }
        archive.written_at = Instant::now();
        Ok(())
    }
}
