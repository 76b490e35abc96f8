//! What the replicated state says about its quotas.

use std::collections::BTreeSet;

use kuberaft_client::client::internal::QuotaUsage;
use kuberaft_core::kv::View;

use super::LocalReplica;

/// Why writes are refused while an alarm that a client raised stands.
pub(in crate::service) const RAISED: &str = "an administrator has raised the alarm NOSPACE: nothing can be added until `etcdctl alarm disarm` clears it";

impl LocalReplica {
    /// The member IDs for which a client has raised the alarm.
    pub(crate) fn raised_alarms(&self) -> BTreeSet<u64> {
        self.handle().map_or_default(|replica| replica.access().access().alarms().clone())
    }

    /// Says what helps, if the memory quota is exceeded.
    pub(in crate::service) fn memory_alarm(&self) -> Option<String> {
        let store = self.handle().ok()?.store()?;
        store.memory_quota().filter(|quota| quota.is_exceeded)?;
        let [_, usage] = quotas(&store);
        Some(format!(
            "the store has reached its memory quota: keys, small values and leases take {} KiB, and --memory-quota-bytes is {} KiB. \
             Nothing can be added until 10% of it is free. {}, or give all members more memory",
            usage.bytes >> 10,
            usage.quota_bytes >> 10,
            usage.contents()
        ))
    }
}

/// Returns the usage of the quota and of the memory quota.
pub(in crate::service) fn quotas(state: &View) -> [QuotaUsage; 2] {
    [
        ("quota", "--quota-bytes", state.live_bytes(), state.lease_bytes(), state.quota()),
        (
            "memory quota",
            "--memory-quota-bytes",
            state.memory_bytes(),
            state.lease_memory_bytes(),
            state.memory_quota(),
        ),
    ]
    .map(|(name, flag, bytes, lease_bytes, quota)| QuotaUsage {
        name: name.into(),
        flag: flag.into(),
        bytes,
        quota_bytes: quota.map_or(0, |quota| quota.bytes),
        leases: state.lease_count(),
        lease_bytes,
    })
}

/// Says so if the memory quota will be exceeded once the upgrade is finalized, because it then counts what memory really holds.
pub(in crate::service) fn coming_excess(state: &View) -> Option<String> {
    let (bytes, quota) = (state.coming_memory_bytes()?, state.memory_quota()?.bytes);
    (bytes > quota).then(|| {
        format!(
            "Once the upgrade is finalized, the data counts as {} KiB of the {} KiB of --memory-quota-bytes, and puts are rejected",
            bytes >> 10,
            quota >> 10
        )
    })
}
