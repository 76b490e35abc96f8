//! The disks of a cluster: whether this node's volume fits its quota, and which followers of a leader have a low disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use super::memory;
use crate::config::NodeSettings;
use crate::driver::internal::{set_low_peers, successions};
use crate::driver::{PeerStatus, RoleName};
use crate::replica::internal::{TwoQuotas, quota_of_volume, volume_bytes};
use crate::service::Service;
use crate::service::internal::ProcessCalls;
use crate::types::{LogIndex, NodeId};

/// A follower that takes no entry for this long is asked why. It must be well below two election timeouts, after which a follower
/// with a low disk spends its reserve on what the leader cannot commit.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// Between two questions to the same follower. Each one opens a connection.
const QUESTION_INTERVAL: Duration = Duration::from_secs(1);

/// The default quota is a multiple of this, so that members with nearly equal volumes agree.
const QUOTA_STEP_BYTES: u64 = 256 << 20;

/// Returns this member's quotas, and warns if writes within them could fill the volume.
pub(super) fn quotas(config: &NodeSettings) -> TwoQuotas {
    // If this fails, the watch over free space says so.
    let size_bytes = rustix::fs::statvfs(&config.data_dir)
        .map_or(0, |volume| volume.f_blocks.saturating_mul(volume.f_frsize));
    let log_bytes = config.trailing_bytes.saturating_add(2 * u64::from(config.log_segment_bytes));
    let (memory_bytes, settings_bytes) =
        (memory::memory_quota_bytes(config), config.disk_reserve_bytes.saturating_add(log_bytes));
    let fitting = quota_of_volume(size_bytes, memory_bytes, settings_bytes).min(memory::QUOTA_BYTES_MAX);
    // Never below the default of the releases that kept everything in memory.
    let quota_bytes = config
        .retention
        .quota_bytes
        .unwrap_or((fitting - fitting % QUOTA_STEP_BYTES).max(memory::quota_bytes()).max(memory_bytes));
    let needed_bytes = volume_bytes(quota_bytes, memory_bytes, settings_bytes);
    if (1..needed_bytes).contains(&size_bytes) {
        tracing::warn!(
            "the volume of {} has {} MiB, but a quota of {} MiB can need {} MiB: writes within the quota may be rejected for \
             lack of disk space. Enlarge the volume, or lower the quota",
            config.data_dir.display(),
            size_bytes >> 20,
            quota_bytes >> 20,
            needed_bytes.div_ceil(1 << 20),
        );
    }
    TwoQuotas { total_bytes: quota_bytes, memory_bytes }
}

/// What is needed here of a member's report. One of an earlier release does not say.
#[derive(Deserialize)]
struct DiskReport {
    #[serde(default)]
    is_space_low: bool,
}

/// While this node leads, tells its core which followers have low disks. Runs until it is dropped.
pub(super) async fn watch_followers(service: Arc<Service>) {
    let mut low: BTreeSet<NodeId> = BTreeSet::new();
    let mut matched: BTreeMap<NodeId, LogIndex> = BTreeMap::new();
    let mut asked_at: BTreeMap<NodeId, Instant> = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(replica) = service.handle() else { continue };
        let mut elections = successions(replica);
        let status = replica.status();
        let peers = if status.role == RoleName::Leader { &status.peers[..] } else { &[] };
        let known = low.clone();
        low.retain(|id| peers.iter().any(|peer| peer.id == *id));
        asked_at.retain(|_, at| at.elapsed() < QUESTION_INTERVAL);

        let is_stuck = |peer: &PeerStatus| {
            peer.match_index < status.last_log_index && matched.get(&peer.id) == Some(&peer.match_index)
        };
        let due = peers.iter().filter(|peer| peer.active && (is_stuck(peer) || low.contains(&peer.id)));
        let due: Vec<NodeId> = due.map(|peer| peer.id).filter(|id| !asked_at.contains_key(id)).collect();
        matched = peers.iter().map(|peer| (peer.id, peer.match_index)).collect();

        let answers = join_all(due.iter().map(|id| is_space_low(&service, *id))).await;
        for (id, answer) in due.into_iter().zip(answers) {
            asked_at.insert(id, Instant::now());
            match answer {
                Some(true) => low.insert(id),
                Some(false) => low.remove(&id),
                None => continue,
            };
        }
        if low != known {
            set_low_peers(replica, low.clone());
        }
        if status.role != RoleName::Leader {
            // A turn announces a new leader just before its status shows it, so the announcement may have been missed.
            let _ = timeout(QUESTION_INTERVAL, elections.changed()).await;
        }
    }
}

async fn is_space_low(service: &Service, member: NodeId) -> Option<bool> {
    // A member's reports begin with its status.
    let first =
        timeout(QUESTION_INTERVAL, service.listen_to_member(member).ok()?.next()).await.ok()??.ok()?;
    serde_json::from_str::<DiskReport>(&first).ok().map(|report| report.is_space_low)
}
