//! The sockets that a process listens on for all of its life, also when its node starts again in it.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as StdListener};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream};
use std::path::Path;

use kuberaft_client::internal::resolver::resolve_host;
use kuberaft_runtime::PortListener;
use kuberaft_types::Address;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, UnixListener};

use super::ServerError;
use crate::config::error::Spelling;
use crate::config::{ClientListener, ListenPlace, NodeSettings, Setting};

/// The kernel lowers it to `net.core.somaxconn`. A client that finds the backlog full waits a second for its next attempt.
const BACKLOG: u32 = 4_096;

/// Bound once. What listens are duplicates, so that connections made between two lives of a node wait.
pub(super) struct Listeners {
    peers: Vec<Socket>,
    pub(super) ports: Vec<BoundPort>,
}

/// A listener for clients or for operations.
pub(super) struct BoundPort {
    /// The setting that names its address. A further client listener counts as one for etcd's clients.
    pub(super) setting: Setting,
    pub(super) wanted: ClientListener,
    socket: Socket,
}

enum Socket {
    Tcp(StdListener),
    Unix(StdUnixListener),
}

impl Listeners {
    /// Binds all, so that an address in use is known at once.
    pub(super) async fn bind(config: &NodeSettings, spell: Spelling) -> Result<Self, ServerError> {
        let own = [
            (Setting::ClientAddr, (!config.ports.skips_client_addr).then_some(&config.client_addr), true),
            (Setting::OpsAddr, config.ops_addr.as_ref(), false),
            (Setting::EtcdAddr, config.etcd_addr.as_ref(), true),
        ];
        let own = own.into_iter().filter_map(|(setting, address, is_tls)| {
            Some((setting, ClientListener { place: ListenPlace::Tcp(address?.clone()), is_tls }))
        });
        let clients = config.ports.listeners.iter().map(|wanted| (Setting::EtcdAddr, wanted.clone()));
        let ops = config.ports.ops_listeners.iter().map(|wanted| (Setting::OpsAddr, wanted.clone()));
        let (mut ports, mut peers) = (Vec::new(), Vec::new());
        for (setting, wanted) in own.chain(clients).chain(ops) {
            let socket = Socket::bind(spell(setting), &wanted.place, config).await?;
            ports.push(BoundPort { setting, wanted, socket });
        }
        let own = config.ports.peer_listeners.is_empty().then(|| ListenPlace::Tcp(config.peer_addr.clone()));
        for place in own.iter().chain(&config.ports.peer_listeners) {
            peers.push(Socket::bind(spell(Setting::PeerAddr), place, config).await?);
        }
        Ok(Self { peers, ports })
    }

    /// The first TCP address that was bound for `setting`.
    pub(super) fn address(&self, setting: Setting) -> Option<SocketAddr> {
        if setting == Setting::PeerAddr {
            return self.peers.iter().find_map(Socket::address);
        }
        self.ports.iter().filter(|port| port.setting == setting).find_map(|port| port.socket.address())
    }

    pub(super) fn peers(&self) -> io::Result<Vec<PortListener>> {
        self.peers.iter().map(Socket::listener).collect()
    }
}

impl BoundPort {
    pub(super) fn listener(&self) -> io::Result<PortListener> {
        self.socket.listener()
    }
}

impl Socket {
    async fn bind(
        flag: &'static str,
        place: &ListenPlace,
        config: &NodeSettings,
    ) -> Result<Self, ServerError> {
        Ok(match place {
            ListenPlace::Tcp(address) => Self::Tcp(listen(flag, address, config).await?),
            ListenPlace::Unix(path) => Self::Unix(listen_unix(path)?),
        })
    }

    fn address(&self) -> Option<SocketAddr> {
        if let Self::Tcp(tcp) = self { tcp.local_addr().ok() } else { None }
    }

    fn listener(&self) -> io::Result<PortListener> {
        Ok(match self {
            Self::Tcp(tcp) => PortListener::Tcp(TcpListener::from_std(tcp.try_clone()?)?),
            Self::Unix(unix) => PortListener::Unix(UnixListener::from_std(unix.try_clone()?)?),
        })
    }
}

/// Binds the first of the host's addresses that can be bound.
async fn bind(host: &str, port: u16, reuses_port: bool) -> io::Result<TcpListener> {
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in resolve_host(host, port).await? {
        bound = bound.or_else(|_| {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            if address.is_ipv6() {
                // Otherwise a setting of the kernel decides whether `[::]` includes IPv4.
                SockRef::from(&socket).set_only_v6(false)?;
            }
            socket.set_reuseaddr(true)?;
            socket.set_reuseport(reuses_port)?;
            socket.bind(address)?;
            socket.listen(BACKLOG)
        });
    }
    bound
}

async fn listen(
    flag: &'static str,
    address: &Address,
    config: &NodeSettings,
) -> Result<StdListener, ServerError> {
    let bind = |host| bind(host, address.port, config.ports.reuses_ports);
    let is_all_of_both = address.host.parse() == Ok(Ipv6Addr::UNSPECIFIED)
        || (config.ports.has_dual_wildcard && address.host.parse() == Ok(Ipv4Addr::UNSPECIFIED));
    let bound = match bind(if is_all_of_both { "::" } else { &address.host }).await {
        // All addresses of a machine whose kernel has no IPv6 are those of IPv4.
        Err(error) if is_all_of_both && error.kind() != io::ErrorKind::AddrInUse => bind("0.0.0.0").await,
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
