//! A listener, what it serves, and how its connections begin.

use std::net::SocketAddr;

use kuberaft_client::tls::Wire;
use kuberaft_platform::tls::Acceptor;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The first byte of a TLS handshake (RFC 8446, 5.1). No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// What a listener serves, and to whom.
#[derive(Clone)]
pub struct PortAccess {
    /// It has all routes, and not only those of operations.
    pub has_keys: bool,
    /// Its TLS, if it has any.
    pub tls: Option<Acceptor>,
    /// It also takes connections without TLS, as etcd does if an address is listed with both schemes.
    pub also_plain: bool,
}

impl PortAccess {
    /// All routes, without TLS.
    pub const CLIENTS: Self = Self { has_keys: true, tls: None, also_plain: false };
    /// Only what reports on the node, for probes and Prometheus.
    pub const OPERATIONS: Self = Self { has_keys: false, tls: None, also_plain: false };

    /// Does the handshake, if the connection needs one. `None` if it fails, or if the client is silent for `patience`.
    pub(super) async fn begin(
        &self,
        tcp: TcpStream,
        from: SocketAddr,
        patience: std::time::Duration,
    ) -> Option<Wire> {
        let Some(tls) = &self.tls else { return Some(Wire::Plain(tcp)) };
        let mut first = [HANDSHAKE];
        if self.also_plain {
            timeout(patience, tcp.peek(&mut first)).await.ok()?.ok()?;
        }
        if first == [HANDSHAKE] { tls.accept(tcp, from).await } else { Some(Wire::Plain(tcp)) }
    }
}
