//! Says once that clients are served, in the log and to systemd: what starts a node may wait for that.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::service::Service;
use crate::service::internal::{ProcessCalls, complete_start, until_ready};
use crate::types::Address;

/// Longest wait for the read with which a change of the address begins.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until the node is ready, and logs it. The text is etcd's, as test suites look for it. To be dropped when the node
/// stops: it keeps the replica until then, or until clients are served.
pub(super) async fn announce(service: Arc<Service>, peer_addr: Option<Address>) {
    until_ready(&service).await;
    if let Some(address) = peer_addr {
        record_address(&service, &address).await;
    }
    complete_start(&service);
    drop(service);
    tracing::info!("ready to serve client requests");
    if let Err(error) = notify_systemd() {
        tracing::warn!(%error, "cannot tell systemd that this node is ready (NOTIFY_SOCKET)");
    }
    std::future::pending::<()>().await;
}

/// The only member of a restored or imported cluster has no address yet. The next member would need it.
async fn record_address(service: &Service, address: &Address) {
    let Ok(status) = service.handle().map(crate::driver::Handle::status) else { return };
    let members = status.configuration.members();
    if members.len() == 1
        && members.get(&status.node_id).is_some_and(|own| own.peer_addr.is_none())
        && let Err(error) =
            service.move_by_id(status.node_id, address.to_string(), Instant::now() + READ_TIMEOUT).await
    {
        tracing::warn!(%error, %address, "cannot record this member's peer address");
    }
}

/// `sd_notify(3)`. A name that begins with `@` is in the abstract namespace.
fn notify_systemd() -> io::Result<()> {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return Ok(()) };
    let address = match name.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to_addr(b"READY=1", &address).map(drop)
}
