//! Whether this node's volume fits its quota.

use kuberaft_replica::parts::{TwoQuotas, quota_of_volume, volume_bytes};

use super::memory;
use crate::config::NodeSettings;

/// The default quota is a multiple of this, so that members with nearly equal volumes agree.
const QUOTA_STEP_BYTES: u64 = 256 << 20;

/// Returns this member's quotas, and warns if writes within them could fill the volume.
pub(super) fn quotas(config: &NodeSettings) -> TwoQuotas {
    // If this fails, the watch over free space says so.
    let size_bytes = rustix::fs::statvfs(&config.data_dir)
        .map_or(0, |volume| volume.f_blocks.saturating_mul(volume.f_frsize));
    let log_bytes = config.trailing_bytes.saturating_add(2 * u64::from(config.log_segment_bytes));
    let (memory_bytes, settings_bytes) =
        (memory::memory_quota_bytes(config), config.driver.disk_reserve_bytes.saturating_add(log_bytes));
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
