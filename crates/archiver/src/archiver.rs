//! `kuberaft archive`: copies the applied log to a folder or an object store, for as long as it runs.
//!
//! It keeps no state of its own. After a start or an error, it resumes behind the newest object. Objects are named by their
//! entries, and committed entries never change, so a second archiver only writes some of them twice.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use clap::Args;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, header};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::super::CliError;
use super::super::client::{ClientFlags, block_on, unless_interrupted};
use super::archive_metrics::ArchiveMetrics;
use super::bases::Bases;
use super::keyring::{KeyFlags, Keyring};
use super::log_objects::{LogObject, LogShelf};
use super::save::{OBJECT_STORES, connect};
use super::shelf::Shelf;
use crate::client::Endpoint;
use crate::config::Span;
use crate::driver::unix_ms;
use crate::replica::archive::PageHead;
use crate::types::{ClusterId, LogIndex};

/// An object is written before its time once it is this large.
const OBJECT_BYTES: usize = 16 << 20;
/// A member sends a page several times a second, if only an empty one.
const SILENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The least time between two progress reports, however short `--interval` is.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// Attempts to find missing entries, in addition to one for each endpoint. An endpoint may be a load balancer.
const GAP_ATTEMPTS: usize = 12;

/// The flags of `archive`.
#[derive(Clone, Debug, Args)]
#[command(after_help = OBJECT_STORES)]
pub(in crate::cli) struct ArchiveFlags {
    /// Folder, or part of an object store, for the base backups and the log
    #[arg(long, value_name = "DIR|URL")]
    pub(super) to: PathBuf,

    /// Longest time between two uploads; a disaster loses at most the writes of this time and of one upload
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    interval: Span,

    /// Longest time between two base backups; one is also taken when the log outgrows the last one
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    pub(super) base_interval: Span,

    /// How far back the archive stays restorable; what is not needed for that is removed [default: nothing is removed]
    #[arg(long, value_name = "DURATION")]
    pub(super) keep_for: Option<Span>,

    /// Serve Prometheus metrics at this address, such as 0.0.0.0:9090
    #[arg(long, value_name = "IP:PORT")]
    metrics_addr: Option<SocketAddr>,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    pub(super) client: ClientFlags,
}

/// The pages that one member streams.
struct PageStream {
    body: Incoming,
    received: BytesMut,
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

struct Archiver<'a> {
    flags: &'a ArchiveFlags,
    shelf: Shelf,
    keyring: Keyring,
    metrics: Arc<ArchiveMetrics>,
    endpoints: Vec<Endpoint>,
    /// The member whose stream is being read.
    following: Option<Endpoint>,
    archive: Option<Archive>,
    /// Members in a row that no longer had the next entry.
    gap_attempts: usize,
    /// The latest progress report, which may still be on its way.
    report: Option<JoinHandle<()>>,
}

/// Runs until a signal ends it. Other failures are logged and retried.
pub(in crate::cli) fn archive(flags: &ArchiveFlags) -> Result<(), CliError> {
    if flags.interval.0.is_zero() || flags.base_interval.0.is_zero() {
        return Err(CliError::Usage("--interval and --base-interval must be above zero".into()));
    }
    let (shelf, keyring, endpoints) =
        (Shelf::at(&flags.to)?, flags.keys.read()?, flags.client.endpoints.all()?);
    // Mistakes in these would otherwise be retried for ever.
    flags.client.cluster()?;
    shelf.create()?;
    let metrics = Arc::<ArchiveMetrics>::default();
    block_on(async {
        if let Some(address) = flags.metrics_addr {
            Arc::clone(&metrics).serve(address).await?;
        }
        let mut archiver = Archiver {
            flags,
            shelf,
            keyring,
            metrics,
            endpoints,
            following: None,
            archive: None,
            gap_attempts: 0,
            report: None,
        };
        match unless_interrupted(archiver.run()).await {
            Err(CliError::Interrupted(_)) => unless_interrupted(archiver.finish()).await,
            ended => ended,
        }
    })
}

impl Archiver<'_> {
    async fn run(&mut self) -> Result<(), CliError> {
        let mut logged = Vec::new();
        for endpoint in self.endpoints.clone().iter().cycle() {
            let before = self.metrics.archived_through();
            let Err(error) = self.follow(endpoint).await;
            self.following = None;
            // What was received is saved although its source has failed: the whole cluster may be gone.
            let uploaded = self.upload().await;
            self.metrics.count_error();
            if self.metrics.archived_through() != before {
                logged.clear();
            }
            for line in [Some(error), uploaded.err()].into_iter().flatten().map(|error| error.to_string()) {
                if !logged.contains(&line) {
                    note!("warning: {line}; trying again");
                    logged.truncate(self.endpoints.len() + 2);
                    logged.insert(0, line);
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Uploads what was received, and what the member has applied but not streamed yet.
    async fn finish(&mut self) -> Result<(), CliError> {
        if let Some(endpoint) = self.following.take() {
            let late = || Err(CliError::Failed(format!("no response within {SILENCE:?}")));
            if let Err(error) = timeout(SILENCE, self.catch_up(&endpoint)).await.unwrap_or_else(|_| late()) {
                note!("warning: the latest writes may be missing from the archive: {endpoint}: {error}");
            }
        }
        self.upload().await
    }

    async fn catch_up(&mut self, endpoint: &Endpoint) -> Result<(), CliError> {
        let mut stream = PageStream::open(self.flags, endpoint, None).await.map_err(CliError::Failed)?;
        let end = stream.next().await.map_err(CliError::Failed)?.0.first;
        let from = self.archive.as_ref().map(|archive| archive.next);
        let mut stream = PageStream::open(self.flags, endpoint, from).await.map_err(CliError::Failed)?;
        while self.archive.as_ref().is_some_and(|archive| archive.next < end) {
            if self.archive.as_ref().is_some_and(|archive| archive.pages.len() >= OBJECT_BYTES) {
                self.upload().await?;
            }
            let (head, page) = stream.next().await.map_err(CliError::Failed)?;
            self.take(head, &page).await?;
        }
        Ok(())
    }

    /// Archives what one member streams, until something fails.
    async fn follow(&mut self, endpoint: &Endpoint) -> Result<std::convert::Infallible, CliError> {
        let failed = |what: String| CliError::Failed(format!("{endpoint}: {what}"));
        let (head, _) = PageStream::open(self.flags, endpoint, None)
            .await
            .map_err(failed)?
            .next()
            .await
            .map_err(failed)?;
        if self.archive.as_ref().is_none_or(|archive| archive.cluster_id != head.cluster_id) {
            self.upload().await?;
            self.archive = Some(self.resume(head).await?);
        }
        let from = self.archive.as_ref().map(|archive| archive.next);
        let mut stream = PageStream::open(self.flags, endpoint, from).await.map_err(failed)?;
        self.following = Some(endpoint.clone());
        loop {
            // While the store is away, no more is fetched than one object.
            if self.archive.as_ref().is_some_and(|archive| {
                archive.pages.len() >= OBJECT_BYTES || archive.written_at.elapsed() >= self.flags.interval.0
            }) {
                self.upload().await?;
                self.metrics.set_archived_through(unix_ms());
                self.report_progress(endpoint);
            }
            let (head, page) = stream.next().await.map_err(failed)?;
            self.take(head, &page).await.map_err(|error| failed(error.to_string()))?;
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
            "interval_ms": u64::try_from(self.flags.interval.0.as_millis()).unwrap_or(u64::MAX),
        });
        let request = Request::put("/v1/archive/progress").header(header::CONTENT_TYPE, "application/json");
        let request =
            request.body(Full::from(progress.to_string())).expect("the path and header are constant");
        let (flags, endpoint) = (self.flags.client.clone(), endpoint.clone());
        self.report = Some(tokio::spawn(async move {
            let send = async {
                let mut client = connect(&flags, &endpoint).await.ok()?;
                client.request(request).await.ok()
            };
            let _ = timeout(flags.timeout.0, send).await;
            sleep(REPORT_PAUSE).await;
        }));
    }

    /// Finds the end of a cluster's archive. A new one begins with the entry that `head` names.
    async fn resume(&self, head: PageHead) -> Result<Archive, CliError> {
        let PageHead { cluster_id, first, .. } = head;
        let log = LogShelf::open(&self.shelf, cluster_id, &self.keyring)?;
        let objects = log.list().await?;
        let bases = Bases::resume(self.flags, &self.keyring, &self.metrics, cluster_id, &objects).await?;
        let end = objects.iter().map(|object| object.last).max().or(bases.newest_index());
        let next = end.map_or(first, LogIndex::next);
        note!("archiving cluster {cluster_id} to {}, from entry {next}", self.flags.to.display());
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

    async fn take(&mut self, head: PageHead, page: &[u8]) -> Result<(), CliError> {
        let expected = self.archive.as_ref().filter(|archive| archive.cluster_id == head.cluster_id);
        let expected = expected.map(|archive| archive.next).filter(|expected| *expected <= head.first);
        let expected =
            expected.ok_or_else(|| CliError::Failed("it streams another log than before".into()))?;
        let is_gap = head.first > expected;
        if is_gap {
            self.gap_attempts += 1;
            if self.gap_attempts < GAP_ATTEMPTS + self.endpoints.len() {
                return Err(CliError::Failed(format!("its log no longer has entry {expected}")));
            }
            self.upload().await?;
            self.metrics.count_gap();
            let last = head.first.prev();
            note!(
                "warning: the archive has a gap, entries {expected} to {last}; raise the members' --log-retention-bytes"
            );
        }
        self.gap_attempts = 0;
        let archive = self.archive.as_mut().expect("it was checked above");
        if is_gap {
            archive.first = head.first;
            archive.bases.require_from(head.first.prev());
        }
        if head.next > head.first {
            archive.pages.extend_from_slice(page);
        }
        archive.next = head.next;
        archive.bases.advance();
        Ok(())
    }

    /// Writes the pages that were received as one object.
    async fn upload(&mut self) -> Result<(), CliError> {
        let Some(archive) = &mut self.archive else { return Ok(()) };
        if !archive.pages.is_empty() {
            let object = LogObject {
                first: archive.first,
                last: archive.next.prev(),
                bytes: archive.pages.len() as u64,
            };
            archive.log.put(object, &archive.pages).await?;
            archive.bases.count_log(object.bytes);
            self.metrics.count_object(object);
            archive.pages.clear();
            archive.first = archive.next;
        }
        archive.written_at = Instant::now();
        Ok(())
    }
}

impl PageStream {
    async fn open(flags: &ArchiveFlags, endpoint: &Endpoint, from: Option<LogIndex>) -> Result<Self, String> {
        let opening = async {
            let mut client = connect(&flags.client, endpoint).await.map_err(|error| error.to_string())?;
            client.archive(from.map(|from| from.0)).await.map_err(|error| error.to_string())
        };
        let response =
            timeout(flags.client.timeout.0, opening).await.map_err(|_| "no response in time")??;
        Ok(Self { body: response.into_body(), received: BytesMut::new() })
    }

    async fn next(&mut self) -> Result<(PageHead, bytes::Bytes), String> {
        loop {
            if let Some(head) =
                PageHead::parse(&self.received).map_err(|error| format!("bad stream: {error}"))?
            {
                return Ok((head, self.received.copy_to_bytes(head.size_bytes)));
            }
            let frame = timeout(SILENCE, self.body.frame()).await.map_err(|_| "the stream is silent")?;
            let frame =
                frame.ok_or("the stream has ended")?.map_err(|error| format!("the stream broke: {error}"))?;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
