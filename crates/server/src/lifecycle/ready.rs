//! Says once that clients are served, in the log and to systemd: what starts a node may wait for that.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_node::service::{RequestError, Service};
use kuberaft_types::Address;
use tokio::time::{Instant, sleep};

/// Longest wait for the read with which a change of the address begins.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const RETRIES_MAX: usize = 240;

/// Waits until the node is ready, and logs it. The text is etcd's, as test suites look for it. To be dropped when the node
/// stops: it keeps the replica until then, or until clients are served and its address is recorded.
pub(super) async fn announce(service: Arc<Service>, peer_addr: Option<Address>) {
    service.health.until_ready().await;
    // Before the first client, who may add a member.
    let mut recorded = record_address(&service, peer_addr.as_ref()).await;
    service.local.complete_start();
    tracing::info!("ready to serve client requests");
    if let Err(error) = notify_systemd() {
        tracing::warn!(%error, "cannot tell systemd that this node is ready (NOTIFY_SOCKET)");
    }
    // Members that join meanwhile change the configuration too, and only one change runs at a time.
    for _ in 0..RETRIES_MAX {
        if recorded.is_err() {
            sleep(RETRY_INTERVAL).await;
            recorded = record_address(&service, peer_addr.as_ref()).await;
        }
    }
    if let Err(error) = recorded {
        tracing::warn!(%error, "cannot record this member's peer address");
    }
    drop(service);
    std::future::pending::<()>().await;
}

/// The founder of a restored, imported or seeded cluster has no address yet. New members need it, and so does `recover`.
async fn record_address(service: &Service, address: Option<&Address>) -> Result<(), RequestError> {
    let status = service.members.status()?;
    let is_missing = status.configuration.member(status.node_id).is_some_and(|own| own.peer_addr.is_none());
    let Some(address) = address.filter(|_| is_missing) else { return Ok(()) };
    service.members.move_by_id(status.node_id, address.to_string(), Instant::now() + READ_TIMEOUT).await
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
