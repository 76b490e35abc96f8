//! The sockets that a process listens on for all of its life, also when its node starts again in it.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener as StdListener};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream};
use std::path::Path;

use tokio::net::{TcpListener, UnixListener};

use super::{ClientListener, ListenPlace, ServerError};
use crate::config::error::Spelling;
use crate::config::{NodeSettings, Setting};
use crate::types::Address;

/// Bound once. What listens are duplicates, so that connections made between two lives of a node wait.
pub(super) struct Listeners {
    client: Option<StdListener>,
    peer: StdListener,
    ops: Option<StdListener>,
    etcd: Option<StdListener>,
    /// Each with whether it has TLS.
    further: Vec<(Socket<StdListener, StdUnixListener>, bool)>,
}

/// A listener of either kind.
pub(super) enum Socket<Tcp = TcpListener, Unix = UnixListener> {
    Tcp(Tcp),
    Unix(Unix),
}

impl Listeners {
    /// Binds all, so that an address in use is known at once.
    pub(super) async fn bind(config: &NodeSettings, spell: Spelling) -> Result<Self, ServerError> {
        let client = listen_if(
            spell(Setting::ClientAddr),
            (!config.ports.skips_client_addr).then_some(&config.client_addr),
        )
        .await?;
        let peer = listen(spell(Setting::PeerAddr), &config.peer_addr).await?;
        let ops = listen_if(spell(Setting::OpsAddr), config.ops_addr.as_ref()).await?;
        let etcd = listen_if(spell(Setting::EtcdAddr), config.etcd_addr.as_ref()).await?;
        let mut further = Vec::new();
        for ClientListener { place, is_tls } in &config.ports.listeners {
            let socket = match place {
                ListenPlace::Tcp(address) => Socket::Tcp(listen(spell(Setting::ClientAddr), address).await?),
                ListenPlace::Unix(path) => Socket::Unix(listen_unix(path)?),
            };
            further.push((socket, *is_tls));
        }
        Ok(Self { client, peer, ops, etcd, further })
    }

    pub(super) fn client(&self) -> io::Result<Option<TcpListener>> {
        again(self.client.as_ref())
    }

    pub(super) fn further(&self) -> impl Iterator<Item = io::Result<(Socket, bool)>> {
        self.further.iter().map(|(socket, is_tls)| match socket {
            Socket::Tcp(tcp) => Ok((Socket::Tcp(TcpListener::from_std(tcp.try_clone()?)?), *is_tls)),
            Socket::Unix(unix) => Ok((Socket::Unix(UnixListener::from_std(unix.try_clone()?)?), *is_tls)),
        })
    }

    pub(super) fn peer(&self) -> io::Result<TcpListener> {
        TcpListener::from_std(self.peer.try_clone()?)
    }

    pub(super) fn ops(&self) -> io::Result<Option<TcpListener>> {
        again(self.ops.as_ref())
    }

    pub(super) fn etcd(&self) -> io::Result<Option<TcpListener>> {
        again(self.etcd.as_ref())
    }
}

fn again(listener: Option<&StdListener>) -> io::Result<Option<TcpListener>> {
    listener.map(|listener| TcpListener::from_std(listener.try_clone()?)).transpose()
}

async fn listen_if(
    flag: &'static str,
    address: Option<&Address>,
) -> Result<Option<StdListener>, ServerError> {
    match address {
        Some(address) => listen(flag, address).await.map(Some),
        None => Ok(None),
    }
}

async fn listen(flag: &'static str, address: &Address) -> Result<StdListener, ServerError> {
    let bound = match TcpListener::bind(address.to_string()).await {
        // All addresses of a machine whose kernel has no IPv6 are those of IPv4.
        Err(error) if is_all_of_ipv6(address) && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port)).await
        }
        bound => bound,
    };
    let bound = bound.and_then(TcpListener::into_std);
    bound.map_err(|error| {
        let hint = match error.kind() {
            io::ErrorKind::AddrInUse => "; stop the process that uses it, or choose another port",
            io::ErrorKind::AddrNotAvailable => "; this machine has no such address",
            _ => "",
        };
        ServerError::Listen { flag, address: address.clone(), error, hint }
    })
}

/// Replaces a socket that an earlier process has left, and no other file.
fn listen_unix(path: &Path) -> io::Result<StdUnixListener> {
    let bind = || {
        if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket())
            && UnixStream::connect(path).is_err()
        {
            std::fs::remove_file(path)?;
        }
        UnixListener::bind(path)?.into_std()
    };
    bind().map_err(|error| {
        io::Error::new(error.kind(), format!("cannot listen on the socket {}: {error}", path.display()))
    })
}

/// `[::]`, which stands for the addresses of IPv4, too.
fn is_all_of_ipv6(address: &Address) -> bool {
    address.host.parse() == Ok(Ipv6Addr::UNSPECIFIED)
}
