//! The archiver's metrics, and the port that serves them.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, header};
use hyper_util::rt::TokioIo;
use kuberaft_types::internal::Backoff;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::backup::LogObject;

/// A scrape that takes longer is dropped.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct ArchiveMetrics {
    archived_through_ms: AtomicU64,
    base_ms: AtomicU64,
    last_index: AtomicU64,
    log_bytes: AtomicU64,
    gaps: AtomicU64,
    errors: AtomicU64,
}

impl ArchiveMetrics {
    pub(crate) fn archived_through(&self) -> u64 {
        self.archived_through_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_archived_through(&self, unix_ms: u64) {
        self.archived_through_ms.store(unix_ms, Ordering::Relaxed);
    }

    pub(crate) fn base(&self) -> Option<u64> {
        Some(self.base_ms.load(Ordering::Relaxed)).filter(|unix_ms| *unix_ms > 0)
    }

    pub(crate) fn set_base(&self, unix_ms: Option<u64>) {
        self.base_ms.store(unix_ms.unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn count_object(&self, object: LogObject) {
        self.last_index.store(object.last.0, Ordering::Relaxed);
        self.log_bytes.fetch_add(object.bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_gap(&self) {
        self.gaps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_error(&self) {
        self.errors.fetch_add(1, Ordering::Relaxed);
    }

    fn render(&self) -> String {
        let metrics = [
            (
                "success_timestamp_seconds",
                &self.archived_through_ms,
                1_000,
                "Unix time at which all received entries were last stored",
            ),
            (
                "base_timestamp_seconds",
                &self.base_ms,
                1_000,
                "Unix time of the newest base backup that the log continues from; 0 if there is none",
            ),
            ("last_index", &self.last_index, 1, "Last entry that this process has stored"),
            ("log_bytes_total", &self.log_bytes, 1, "Bytes of log objects written"),
            (
                "gaps_total",
                &self.gaps,
                1,
                "Number of times the next entry was no longer available from any member",
            ),
            (
                "errors_total",
                &self.errors,
                1,
                "Failures to read the log, to upload it, or to take a base backup",
            ),
        ];
        let lines = metrics.map(|(name, value, unit, help)| {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            let (name, value) = (format!("kuberaft_archive_{name}"), value.load(Ordering::Relaxed) / unit);
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        });
        lines.concat()
    }

    /// Serves the metrics at every path, in the background.
    pub(crate) async fn serve(self: Arc<Self>, address: SocketAddr) -> io::Result<()> {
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
                    let mut response = Response::new(Full::new(bytes::Bytes::from(metrics.render())));
                    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4");
                    response.headers_mut().insert(header::CONTENT_TYPE, kind);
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
