//! A listener, what it serves, and how its connections begin.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::time::timeout;

use super::Access;
use crate::tls::{Acceptor, Wire};

/// The first byte of a TLS handshake (RFC 8446, 5.1). No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// Where connections arrive.
pub enum PortListener {
    /// A TCP port.
    Tcp(TcpListener),
    /// A Unix socket, whose clients count as those of loopback.
    Unix(UnixListener),
}

impl PortListener {
    /// Reading, writing and peeking are the same calls on both kinds of sockets, so one type of stream serves for both.
    pub(super) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Tcp(listener) => listener.accept().await,
            Self::Unix(listener) => {
                let socket = OwnedFd::from(listener.accept().await?.0.into_std()?);
                Ok((TcpStream::from_std(socket.into())?, (Ipv4Addr::LOCALHOST, 0).into()))
            }
        }
    }
}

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

impl From<Access> for PortAccess {
    fn from(access: Access) -> Self {
        match access {
            Access::Clients(tls) => Self { has_keys: true, tls, also_plain: false },
            Access::Operations => Self { has_keys: false, tls: None, also_plain: false },
        }
    }
}

impl PortAccess {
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
