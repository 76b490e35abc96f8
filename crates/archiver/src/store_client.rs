//! The HTTP client for object stores. An upload may be slow, but its response has a time limit like any other.
//!
//! The read timeout of the HTTP library starts with the request, so it includes the time to send the body. Requests with a large
//! body therefore get a client without one, and are timed here from the moment that the body is sent. If the sending stalls, the
//! library's `TCP_USER_TIMEOUT` ends it after 30 s on Linux.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::StatusCode;
use kuberaft_client::internal::resolver::resolve_host;
use object_store::client::{
    DnsFuture, DnsResolver, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService, ReqwestConnector,
};
use object_store::{BackoffConfig, ClientOptions, PutPayload, RetryConfig};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::foreign_keys::{is_listing, without_foreign_keys};
use crate::observer::RetryReporter;

/// A body up to this size takes no time worth counting.
const SMALL_BODY_BYTES: usize = 64 << 10;
/// The limit for one part of an upload, however slow the link is.
const PART_TIMEOUT: Duration = Duration::from_mins(30);
/// Enough to hide a single refusal from the archiver's count of errors.
const BRIEF_RETRIES: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);

/// For how long a request is repeated while the store is unavailable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Retrying {
    /// The caller counts failures, and tries again by itself.
    Briefly,
    /// A failure would end the work. The first one is reported, so that the wait has a visible cause.
    Patiently(RetryReporter),
}

/// Makes the clients for one store.
#[derive(Clone, Debug)]
pub(crate) struct StoreConnector {
    pub(crate) url: String,
    /// How long the store may stay silent.
    pub(crate) silence: Duration,
    pub(crate) retrying: Retrying,
    /// The library makes further clients for the services that issue credentials.
    pub(crate) has_reported: Arc<AtomicBool>,
}

impl StoreConnector {
    /// Retries end by time and not by count, because a store that restarts refuses many requests in a short time.
    pub(crate) fn retries(&self) -> RetryConfig {
        let retry_timeout = match self.retrying {
            Retrying::Briefly => BRIEF_RETRIES,
            // So that a request whose response was lost is repeated, too.
            Retrying::Patiently(_) => self.silence.saturating_mul(2),
        };
        let backoff =
            BackoffConfig { max_backoff: RETRY_PAUSE_MAX.min(retry_timeout / 4), ..BackoffConfig::default() };
        RetryConfig { backoff, max_retries: usize::MAX, retry_timeout }
    }

    fn report(&self, result: &Result<HttpResponse, HttpError>) {
        let Retrying::Patiently(report) = self.retrying else { return };
        let reason = match result.as_ref().map(HttpResponse::status) {
            Ok(status) if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                status.to_string()
            }
            Ok(_) => return,
            Err(error) => iter::successors(Some(error as &dyn Error), |&cause| cause.source())
                .last()
                .map_or_default(ToString::to_string),
        };
        if !self.has_reported.swap(true, Ordering::Relaxed) {
            report(&self.url, &reason, self.retries().retry_timeout);
        }
    }
}

impl HttpConnector for StoreConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = options.clone().with_dns_resolver(Arc::new(SharedResolver));
        let library = ReqwestConnector::default();
        Ok(HttpClient::new(StoreClient {
            small: library.connect(&options)?,
            large: library.connect(&options.with_read_timeout(PART_TIMEOUT))?,
            last_wait: Mutex::default(),
            connector: self.clone(),
        }))
    }
}

#[derive(Debug)]
struct SharedResolver;

impl DnsResolver for SharedResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(
            async move { Ok(resolve_host(&host, 0).await?.iter().map(std::net::SocketAddr::ip).collect()) },
        )
    }
}

#[derive(Debug)]
struct StoreClient {
    small: HttpClient,
    large: HttpClient,
    /// How long the latest large request has waited for its response.
    last_wait: Mutex<Duration>,
    connector: StoreConnector,
}

/// A piece of a body. The HTTP library drops it once it is written to the socket, and gives no other sign of that.
struct Unsent {
    bytes: Bytes,
    _keeps_channel_open: mpsc::Sender<Infallible>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns how long to wait for the response to a body that took `sending` to write to the socket.
///
/// The kernel and proxies may still hold megabytes of it. A slow link shows in the time that the rest has taken. If it all fits
/// in their buffers, only the previous upload shows that, and each timeout doubles the limit until one gets through.
fn response_limit(silence: Duration, sending: Duration, last_wait: Duration) -> Duration {
    silence.max(last_wait * 2).saturating_add(sending * 2)
}

impl StoreClient {
    async fn upload(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, mut body) = request.into_parts();
        let (unsent, mut all_sent) = mpsc::channel(1);
        let mut pieces = Vec::new();
        while let Some(frame) = body.frame().await {
            let bytes = frame?.into_data().unwrap_or_default();
            pieces.push(Bytes::from_owner(Unsent { bytes, _keeps_channel_open: unsent.clone() }));
        }
        drop(unsent);
        let request = HttpRequest::from_parts(head, pieces.into_iter().collect::<PutPayload>().into());
        let began = Instant::now();
        let mut sent = None;
        let overdue = async {
            all_sent.recv().await;
            sent = Some(Instant::now());
            let limit = response_limit(self.connector.silence, began.elapsed(), *self.last_wait.lock());
            sleep(limit).await;
            let why = format!("no response for {limit:.0?} after the upload");
            HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, why))
        };
        let result = tokio::select! {
            result = self.large.execute(request) => result,
            error = overdue => Err(error),
        };
        *self.last_wait.lock() = sent.map_or_default(|sent| sent.elapsed());
        result
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = is_listing(request.uri());
        let is_large = request.body().content_length() > SMALL_BODY_BYTES;
        let response = if is_large { self.upload(request).await } else { self.small.execute(request).await };
        let (mut head, body) = response?.into_parts();
        let body = match head.status {
            StatusCode::OK if is_listing => without_foreign_keys(&body.bytes().await?).into(),
            StatusCode::BAD_REQUEST => {
                let refusal = body.bytes().await?;
                // That is how S3 ends an upload that has stalled. The library repeats only the status that HTTP has for it.
                if String::from_utf8_lossy(&refusal).contains("<Code>RequestTimeout</Code>") {
                    head.status = StatusCode::REQUEST_TIMEOUT;
                }
                refusal.into()
            }
            _ => body,
        };
        Ok(HttpResponse::from_parts(head, body))
    }
}

impl HttpService for StoreClient {
    fn call<'own: 'future, 'future>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        Self: 'future,
    {
        Box::pin(async move {
            let result = self.exchange(request).await;
            self.connector.report(&result);
            result
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_time_limit_ends_a_lost_response_and_not_a_slow_upload() {
        kuberaft_client::tls::use_ring();
        // Much more than the kernel's buffers hold.
        let (silence, body_bytes) = (Duration::from_millis(20), 64 << 20);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let options = ClientOptions::new().with_allow_http(true).with_read_timeout(silence);
        let connector = StoreConnector {
            url: url.clone(),
            silence,
            retrying: Retrying::Briefly,
            has_reported: Arc::default(),
        };
        let client = connector.connect(&options).unwrap();
        let put = |bytes| client.execute(hyper::Request::put(&url).body(vec![b'x'; bytes].into()).unwrap());
        let slow_store = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut piece = vec![0; body_bytes / 8];
            sleep(silence * 25).await;
            for _ in 0..8 {
                stream.read_exact(&mut piece).await.unwrap();
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            stream
        };
        let (response, mut stream) = tokio::join!(put(body_bytes), slow_store);
        assert_eq!(response.unwrap().status(), 200);

        tokio::spawn(async move { tokio::io::copy(&mut stream, &mut tokio::io::sink()).await });
        for bytes in [100_000, 1] {
            assert_eq!(put(bytes).await.unwrap_err().kind(), HttpErrorKind::Timeout, "{bytes}");
        }
    }

    #[test]
    fn the_limit_grows_only_on_a_slow_link() {
        let seconds = |sending, last_wait| {
            let [silence, sending, last_wait] = [30, sending, last_wait].map(Duration::from_secs);
            response_limit(silence, sending, last_wait).as_secs()
        };
        assert_eq!([seconds(0, 0), seconds(0, 1), seconds(0, 30), seconds(100, 0)], [30, 30, 60, 230]);
    }
}
