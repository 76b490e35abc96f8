//! HTTP over real sockets against the in-memory replica.

mod access;
mod browsers;
mod client;
mod client_recipes;
mod cluster;
mod connections;
mod cursors;
mod events;
mod folders;
pub(in crate::api) mod isolation;
mod keys;
mod leases;
mod listing;
mod meaning;
mod members;
mod memory;
mod openapi;
mod operations;
mod snapshot;
mod streams;
mod tenants;
mod time;
mod users;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;

use kuberaft_runtime::driver::MemoryReplica;
use kuberaft_types::NodeId;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(in crate::api) use self::streams::eventually;
use super::{ConnectionSettings, HttpSettings};
use crate::api::connection::{PortAccess, serve_port};
use crate::service::{AuditLog, AuthSettings, Service, ServiceSettings};

/// The settings of a server; those that a test does not care about are the defaults.
#[derive(Default)]
pub(in crate::api) struct TestSettings {
    service: ServiceSettings,
    http: HttpSettings,
    connections: ConnectionSettings,
    auth: AuthSettings,
    audit: AuditLog,
}

impl From<ConnectionSettings> for TestSettings {
    fn from(connections: ConnectionSettings) -> Self {
        Self { connections, ..Self::default() }
    }
}

impl From<ServiceSettings> for TestSettings {
    fn from(service: ServiceSettings) -> Self {
        Self { service, ..Self::default() }
    }
}

impl From<HttpSettings> for TestSettings {
    fn from(http: HttpSettings) -> Self {
        Self { http, ..Self::default() }
    }
}

/// A node that serves, in this process.
pub(in crate::api) struct TestServer {
    pub(in crate::api) addr: SocketAddr,
    pub(in crate::api) service: Arc<Service>,
    pub(in crate::api) replica: Arc<MemoryReplica>,
    pub(in crate::api) stop: oneshot::Sender<()>,
    pub(in crate::api) served: JoinHandle<usize>,
}

impl TestServer {
    pub(in crate::api) async fn start() -> Self {
        Self::start_with(TestSettings::default()).await
    }

    pub(in crate::api) async fn start_with(settings: impl Into<TestSettings>) -> Self {
        let server = Self::start_without_replica(settings).await;
        server.service.start_on(&server.replica);
        server
    }

    pub(in crate::api) async fn start_without_replica(settings: impl Into<TestSettings>) -> Self {
        Self::start_as(settings, PortAccess::CLIENTS).await
    }

    pub(in crate::api) async fn start_as(settings: impl Into<TestSettings>, access: PortAccess) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::start_on(listener, settings, access)
    }

    pub(in crate::api) fn start_on(
        listener: TcpListener,
        settings: impl Into<TestSettings>,
        access: PortAccess,
    ) -> Self {
        let addr = listener.local_addr().unwrap();
        let TestSettings { service, http, connections, auth, audit } = settings.into();
        let service = Service::sample_with(service, auth, audit);
        let (stop, stopped) = oneshot::channel();
        let served = tokio::spawn(serve_port(
            kuberaft_runtime::PortListener::Tcp(listener),
            access,
            service.clone(),
            http,
            connections,
            Box::pin(async {
                let _ = stopped.await;
            }),
        ));
        Self { addr, service, replica: MemoryReplica::leader(), stop, served }
    }

    /// One request on a connection of its own; `headers` are whole lines.
    pub(in crate::api) async fn call(
        &self,
        method: &str,
        target: &str,
        headers: &[&str],
        body: &[u8],
    ) -> Reply {
        let headers: String = headers.iter().flat_map(|line| [*line, "\r\n"]).collect();
        let length =
            if body.is_empty() { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
        let head =
            format!("{method} {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}{length}\r\n");
        self.exchange(&[head.as_bytes(), body].concat()).await
    }

    pub(super) async fn get(&self, target: &str) -> Reply {
        self.call("GET", target, &[], &[]).await
    }

    /// Sends bytes and reads the answer to the end of the connection.
    pub(super) async fn exchange(&self, request: &[u8]) -> Reply {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        stream.write_all(request).await.unwrap();
        read_reply(&mut stream).await
    }
}

/// An answer, taken apart by hand.
#[derive(Debug)]
pub(in crate::api) struct Reply {
    pub(in crate::api) status: u16,
    head: String,
    pub(super) body: Vec<u8>,
}

/// Reads to the end of the connection.
pub(super) async fn read_reply(stream: &mut TcpStream) -> Reply {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    let end = bytes
        .windows(4)
        .position(|window| window == b"\r\n\r\n")
        .unwrap_or_else(|| panic!("no whole head in {}", bytes.escape_ascii()));
    let head = String::from_utf8(bytes[..end].to_vec()).unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Reply { status, head, body: bytes[end + 4..].to_vec() }
}

impl Reply {
    pub(in crate::api) fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(in crate::api) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub(in crate::api) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    /// Checks that this is a well-formed problem document and returns its code and detail.
    #[track_caller]
    pub(super) fn problem(&self, status: u16) -> (String, String) {
        assert_eq!(self.status, status, "{}", self.text());
        assert_eq!(self.header("content-type"), Some("application/problem+json"));
        let json = self.json();
        assert_eq!(json["type"], "about:blank");
        assert_eq!(json["status"], status);
        assert!(json["title"].is_string());
        assert_eq!(self.header("retry-after").is_some(), matches!(status, 429 | 503), "{json}");
        assert_eq!(json["outcome"].is_string(), matches!(status, 503 | 504), "{json}");
        (json["code"].as_str().unwrap().into(), json["detail"].as_str().unwrap().into())
    }

    /// The code of a problem of this status.
    #[track_caller]
    pub(super) fn code(&self, status: u16) -> String {
        self.problem(status).0
    }
}
