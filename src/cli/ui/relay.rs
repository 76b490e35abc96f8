//! The local port of `ui --kube`. It speaks plain HTTP to the browser, which does not know the release's CA, and lends it the
//! command's credential.
//!
//! The credential never reaches the browser. The page gets a session token that only this process accepts, so other users of the
//! machine gain nothing from the port, and the token in the browser's history is worthless once the command has ended.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::AUTHORIZATION;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use kuberaft_client::client::Credentials;
use kuberaft_client::tls::{Connector, Wire};
use subtle::ConstantTimeEq;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use crate::cli::CliError;

type Failure = Box<dyn Error + Send + Sync>;
/// The connection to a pod that belongs to one of the browser's.
type Upstream = Mutex<Option<SendRequest<Incoming>>>;

pub(super) struct Relay {
    /// Leads to a pod.
    tunnel: SocketAddr,
    tls: Option<Connector>,
    credentials: Option<Credentials>,
    session: String,
    is_logged_out: AtomicBool,
}

impl Relay {
    pub(super) fn new(
        tunnel: SocketAddr,
        tls: Option<Connector>,
        credentials: Option<Credentials>,
    ) -> Result<Arc<Self>, CliError> {
        let mut random = [0; 24];
        getrandom::fill(&mut random)
            .map_err(|error| CliError::Failed(format!("cannot generate random numbers: {error}")))?;
        let session = URL_SAFE_NO_PAD.encode(random);
        Ok(Arc::new(Self { tunnel, tls, credentials, session, is_logged_out: AtomicBool::new(false) }))
    }

    /// Returns the page's address, if this relay listens at `address`.
    pub(super) fn url(&self, address: SocketAddr) -> String {
        let login =
            if self.credentials.is_some() { format!("#login={}", self.session) } else { String::new() };
        format!("http://{address}/ui{login}")
    }

    /// Serves until the listener fails.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener) -> io::Error {
        loop {
            let tcp = match listener.accept().await {
                Ok((tcp, _)) => tcp,
                Err(error) => return error,
            };
            let relay = Arc::clone(&self);
            tokio::spawn(async move {
                let upstream = Upstream::default();
                let service = service_fn(|request| relay.respond(&upstream, request));
                // The browser sees a closed connection, as it would without a relay, and connects again.
                let _ = http1::Builder::new().serve_connection(TokioIo::new(tcp), service).await;
            });
        }
    }

    fn has_session(&self, request: &Request<Incoming>) -> bool {
        let token = request
            .headers()
            .get(AUTHORIZATION)
            .and_then(|header| header.as_bytes().strip_prefix(b"Bearer "));
        token.is_some_and(|token| token.ct_eq(self.session.as_bytes()).into())
            && !self.is_logged_out.load(Ordering::Relaxed)
    }

    async fn respond(
        &self,
        upstream: &Upstream,
        mut request: Request<Incoming>,
    ) -> Result<Response<Either<Incoming, Full<Bytes>>>, Failure> {
        if let Some(credentials) = self.credentials.as_ref().filter(|_| self.has_session(&request)) {
            if request.uri().path() == "/v1/auth/logout" {
                self.is_logged_out.store(true, Ordering::Relaxed);
                return Ok(Response::builder()
                    .status(StatusCode::NO_CONTENT)
                    .body(Either::Right(Full::default()))?);
            }
            request.headers_mut().insert(AUTHORIZATION, credentials.header());
        }
        let mut upstream = upstream.lock().await;
        let open = match upstream.take() {
            Some(mut sender) => sender.ready().await.is_ok().then_some(sender),
            None => None,
        };
        let sender = match open {
            Some(sender) => sender,
            None => self.connect().await.inspect_err(|error| note!("cannot reach a pod: {error}"))?,
        };
        Ok(upstream.insert(sender).send_request(request).await?.map(Either::Left))
    }

    async fn connect(&self) -> Result<SendRequest<Incoming>, Failure> {
        let tcp = TcpStream::connect(self.tunnel).await?;
        let wire = match &self.tls {
            Some(tls) => tls.connect("localhost", tcp).await?,
            None => Wire::Plain(tcp),
        };
        let (sender, connection) = handshake(TokioIo::new(wire)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }
}
