//! Says once that clients are served: scripts that start a node may wait for that line.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::service::Service;

/// Longest wait for an answer, and the pause after a refusal.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(10);

/// Waits until a read is confirmed, and logs it. The text is etcd's, as test suites look for it. To be dropped when the node
/// stops: it keeps the replica until then, or until clients are served.
pub(super) async fn announce(service: Arc<Service>) {
    while service.catch_up(Instant::now() + READ_TIMEOUT).await.is_err() {
        sleep(PAUSE).await;
    }
    service.establish();
    drop(service);
    tracing::info!("ready to serve client requests");
    std::future::pending::<()>().await;
}
