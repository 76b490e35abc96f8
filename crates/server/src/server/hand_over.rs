//! A node that stops does not lead: it hands over at once, and again whenever it is made the leader meanwhile.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kuberaft_core::internal::HandOverRounds;
use tokio::time::{Instant, sleep};

use crate::config::NodeSettings;
use crate::driver::internal::replica_facts;
use crate::driver::{self, AdminRefusal, Handle};
use crate::types::NodeId;

/// A leader that stops waits so many election timeouts at most for another to take over.
const ELECTION_TIMEOUTS: u32 = 4;
/// Pause between two looks at who leads, and between two tries while another transfer is under way.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Lets another node lead, if this one does and there is another.
pub(super) async fn hand_over(handle: &Handle, config: &NodeSettings, is_preferred: impl Fn(NodeId) -> bool) {
    // The core counts a member that has just stopped as active for another election timeout.
    let mut replica = replica_facts(&handle.status());
    replica.followers = replica.followers.iter().filter(|peer| is_preferred(peer.id)).cloned().collect();
    hand_over_to(HandOverRounds::default().successor(driver::now(), &replica, false), handle, config).await;
}

async fn hand_over_to(to: Option<NodeId>, handle: &Handle, config: &NodeSettings) {
    let timeout = (config.raft.election_timeout * ELECTION_TIMEOUTS).min(config.shutdown_timeout);
    let give_up = Instant::now() + timeout;
    loop {
        let status = handle.status();
        if status.leader != Some(status.node_id) || status.configuration.voters.len() < 2 {
            return;
        }
        match handle.transfer_leadership(to, give_up.saturating_duration_since(Instant::now())).await {
            Ok(_) => return tracing::info!("another node leads now"),
            // The lead is handed over already.
            Err(AdminRefusal::InProgress) if Instant::now() < give_up => sleep(LOOK_INTERVAL).await,
            Err(refusal) => return tracing::warn!("leadership was not handed over: {refusal}"),
        }
    }
}

/// Hands over whenever this node leads, until dropped.
pub(super) async fn keep_handing_over(handle: &Handle, config: &NodeSettings, is_surplus: &AtomicBool) {
    let mut rounds = HandOverRounds::default();
    loop {
        let replica = replica_facts(&handle.status());
        if let Some(to) = rounds.successor(driver::now(), &replica, is_surplus.load(Ordering::Relaxed)) {
            hand_over_to(Some(to), handle, config).await;
        }
        sleep(LOOK_INTERVAL).await;
    }
}
