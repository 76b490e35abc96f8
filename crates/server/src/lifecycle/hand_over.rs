//! A node that stops leads only if no other can: it hands over at once, and again whenever it is made the leader meanwhile.

use std::time::Duration;

use kuberaft_core::supervisor::choose_successor;
use kuberaft_node::service::Service;
use kuberaft_runtime::driver::{AdminRefusal, Handle, replica_facts};
use tokio::time::{Instant, sleep};

use crate::config::NodeSettings;

/// A leader that stops waits so many election timeouts at most for another to take over.
const ELECTION_TIMEOUTS: u32 = 4;
/// Pause between two looks at who leads, and between two tries while another transfer is under way.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Lets another node lead, if this one does and another one stays.
pub(super) async fn hand_over(handle: &Handle, config: &NodeSettings, service: &Service) {
    let timeout = (config.raft.election_timeout * ELECTION_TIMEOUTS).min(config.shutdown_timeout);
    let give_up = Instant::now() + timeout;
    while let Some(to) = choose_successor(&replica_facts(&handle.status()), &service.oversight.state()) {
        match handle.transfer_leadership(Some(to), give_up.saturating_duration_since(Instant::now())).await {
            Ok(_) => return tracing::info!("another node leads now"),
            // Another transfer is under way, or the core has just learned that this member cannot take over.
            Err(AdminRefusal::InProgress | AdminRefusal::NoTarget) if Instant::now() < give_up => {
                sleep(LOOK_INTERVAL).await;
            }
            Err(refusal) => return tracing::warn!("leadership was not handed over: {refusal}"),
        }
    }
}

/// Hands over whenever this node leads, until dropped.
pub(super) async fn keep_handing_over(handle: &Handle, config: &NodeSettings, service: &Service) {
    loop {
        hand_over(handle, config, service).await;
        sleep(LOOK_INTERVAL).await;
    }
}
