//! The archiver's metrics, and the port that serves them.

use std::convert::Infallible;
use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, header};
use hyper_util::rt::TokioIo;
use kuberaft_backup::ArchiverEvent;
use kuberaft_core::wall_time::WallTime;
use kuberaft_types::internal::Backoff;
use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

/// A scrape that takes longer is dropped.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

/// What an archiver shows to Prometheus.
#[derive(Default)]
pub struct ArchiveMetrics(Mutex<Values>);

#[derive(Default)]
struct Values {
    until_seconds: u64,
    from_seconds: u64,
    base_seconds: u64,
    last_index: u64,
    timeline: u32,
    clock_offset_seconds: i64,
    log_bytes: u64,
    gaps: u64,
    rollbacks: u64,
    damaged: usize,
    errors: u64,
}

impl Values {
    fn render(&self) -> String {
        let metrics: [(&str, &dyn Display, &str); _] = [
            (
                "success_timestamp_seconds",
                &self.until_seconds,
                "Unix time up to which a restore would succeed, by what was read back from the store; 0 if none would",
            ),
            (
                "restorable_from_timestamp_seconds",
                &self.from_seconds,
                "Unix time from which every state up to then can be restored",
            ),
            (
                "base_timestamp_seconds",
                &self.base_seconds,
                "Unix time of the newest base backup that the log continues from; 0 if there is none",
            ),
            ("last_index", &self.last_index, "Last entry that this process has stored"),
            ("timeline", &self.timeline, "Timeline that is being written"),
            (
                "clock_offset_seconds",
                &self.clock_offset_seconds,
                "How far the clock of the member or of its leader is ahead of the archiver's",
            ),
            ("log_bytes_total", &self.log_bytes, "Bytes of log objects written"),
            (
                "gaps_total",
                &self.gaps,
                "Number of times the next entry was no longer available from any member",
            ),
            (
                "rollbacks_total",
                &self.rollbacks,
                "Number of times the cluster's log did not continue the archive",
            ),
            (
                "damaged_objects_total",
                &self.damaged,
                "Objects that were found damaged, undecryptable or missing",
            ),
            (
                "errors_total",
                &self.errors,
                "Failures to read the log, to take a base backup, or to list, read, write or delete in the store",
            ),
        ];
        let lines = metrics.map(|(name, value, help)| {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            let name = format!("kuberaft_archive_{name}");
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        });
        lines.concat()
    }
}

impl ArchiveMetrics {
    fn values(&self) -> MutexGuard<'_, Values> {
        self.0.lock()
    }

    pub(crate) fn record(&self, event: ArchiverEvent<'_>) {
        let mut values = self.values();
        match event {
            ArchiverEvent::Archiving { timeline, .. } => values.timeline = timeline,
            ArchiverEvent::Stored { last, bytes } => {
                values.last_index = last.0;
                values.log_bytes += bytes;
            }
            ArchiverEvent::CaughtUp { clock_offset_micros, .. } => {
                values.clock_offset_seconds = clock_offset_micros / 1_000_000;
            }
            ArchiverEvent::Assessed { window, is_current, .. } => {
                let seconds = |time: Option<WallTime>| time.unwrap_or_default().unix_ms() / 1_000;
                values.until_seconds = seconds(window.map(|window| window.until));
                // Rounded up, past the millisecond of a backup, so that the second itself can be restored.
                values.from_seconds = window.map_or(0, |window| (window.from.0 + 1_000).div_ceil(1_000_000));
                values.base_seconds = seconds(window.filter(|_| is_current).map(|window| window.base_taken));
            }
            ArchiverEvent::Retrying(_) => values.errors += 1,
            ArchiverEvent::Gap { .. } => values.gaps += 1,
            ArchiverEvent::RolledBack { .. } => values.rollbacks += 1,
            ArchiverEvent::Damaged(_) => values.damaged += 1,
            ArchiverEvent::Lost { count, .. } => values.damaged += count,
            ArchiverEvent::BaseSaved(_)
            | ArchiverEvent::HeartbeatsStay(_)
            | ArchiverEvent::Shortened { .. }
            | ArchiverEvent::OtherClusterEvicted { .. } => {}
        }
    }

    /// Serves the metrics at every path, in the background.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn serve(self: Arc<Self>, address: SocketAddr) -> io::Result<()> {
        let listener = match TcpListener::bind(address).await {
            // All addresses of a machine whose kernel has no IPv6 are those of IPv4.
            Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != ErrorKind::AddrInUse => {
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
            }
            bound => bound,
        }?;
        tokio::spawn(async move {
            let mut backoff = Backoff::LOCAL;
            loop {
                let Ok((tcp, _)) = listener.accept().await else {
                    sleep(backoff.pause()).await;
                    continue;
                };
                backoff.reset();
                let metrics = Arc::clone(&self);
                let respond = service_fn(move |_| {
                    let mut response =
                        Response::new(Full::new(bytes::Bytes::from(metrics.values().render())));
                    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4");
                    response.headers_mut().insert(header::CONTENT_TYPE, kind);
                    response
                        .headers_mut()
                        .insert(header::CACHE_CONTROL, header::HeaderValue::from_static("no-store"));
                    async { Ok::<_, Infallible>(response) }
                });
                let connection =
                    http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(tcp), respond);
                tokio::spawn(timeout(SCRAPE_TIMEOUT, connection));
            }
        });
        Ok(())
    }
}
