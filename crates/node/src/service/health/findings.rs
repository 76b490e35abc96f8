//! Surveys what only the service knows of this member's conditions, and of the replicated state.

use std::sync::atomic::Ordering;

use kuberaft_client::client::internal::QuotaUsage;
use kuberaft_core::health::{Condition, FindingCode};
use kuberaft_core::kv::FOOTPRINT_LEVEL;
use kuberaft_core::supervisor::{ReplicaFacts, Survey, condition_of};
use kuberaft_runtime::driver::{Handle, ReplicaStatus, SupervisedReplica, replica_facts, unix_ms};
use kuberaft_types::NodeId;
use kuberaft_types::internal::HealthReport;

use super::HealthOps;
use crate::service::local::space::{coming_excess, quotas};

/// As in the alerts.
const NEAR_QUOTA_PERCENT: u64 = 80;
const CERTIFICATE_NOTICE_S: u64 = 7 * 86_400;

/// Containers have host names of their own, but share the kernel's boot ID.
fn machine() -> Option<u32> {
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u32::from_str_radix(boot_id.get(..8)?, 16).ok()
}

impl HealthOps {
    /// Returns the cluster's health, with this member's part as of `status`.
    pub(crate) fn report(&self, status: Option<&ReplicaStatus>) -> HealthReport {
        let facts = status.map_or_else(|| ReplicaFacts::blank(NodeId(0)), replica_facts);
        self.local.oversight.state().assess(&self.local.node.name, &facts, &self.survey(status), unix_ms())
    }

    /// Returns a survey for the supervisor. It waits for the store's lock.
    #[must_use]
    pub fn survey_now(&self) -> Survey {
        self.survey(self.local.handle().ok().map(Handle::status).as_ref())
    }

    fn survey(&self, status: Option<&ReplicaStatus>) -> Survey {
        // Each silent member has a finding of its own.
        let mut reasons = self.coded_reasons_where(status, |_| true, false);
        reasons.extend(self.coded_alarms().map(|(alarm, code)| (alarm.detail, Some(code))));
        reasons.extend(self.mentioned().map(|text| (text, None)));
        Survey {
            noticed: reasons
                .iter()
                .filter_map(condition_of)
                .chain(self.process_conditions())
                .chain(self.own_quota_condition())
                .collect(),
            of_state: self.state_conditions(),
            machine: *self.local.oversight.machine.get_or_init(machine),
            archive: self.maintenance.state.archive.latest().map(|state| state.news()),
            backup_unix_ms: Some(self.local.oversight.backup_unix_ms.load(Ordering::Relaxed))
                .filter(|at| *at > 0),
            copy_bytes: self.local.handle().ok().and_then(|replica| SupervisedReplica(replica).copy_bytes()),
        }
    }

    fn process_conditions(&self) -> Vec<Condition> {
        let notices = self.local.oversight.notices();
        let certificates: Vec<_> =
            notices.certificates.iter().flat_map(|port| port.certificate_expiries()).collect();
        let is_plain = certificates.iter().all(|(port, _)| *port != "client");
        let flags = notices.flags.iter().copied().chain(is_plain.then_some(FindingCode::NoClientTls));
        let expiring = certificates.iter().filter_map(|(port, expiry_s)| {
            let left_s = u64::try_from(*expiry_s).ok()?.checked_sub(unix_ms() / 1000);
            let code = match left_s {
                None => FindingCode::CertificateExpired,
                // One that is derived from the peer secret lasts for a day, and renews itself.
                Some(..CERTIFICATE_NOTICE_S) if *port != "peer_secret" => FindingCode::CertificateExpiring,
                Some(_) => return None,
            };
            Some(Condition::new(
                code,
                &format!("the {port} certificate has {} hours left", left_s.unwrap_or(0) / 3600),
            ))
        });
        flags
            .map(|code| Condition::new(code, ""))
            .chain(expiring)
            .chain(notices.of_release.iter().cloned())
            .collect()
    }

    fn own_quota_condition(&self) -> Option<Condition> {
        let own = self.local.oversight.notices().own_quotas?;
        let usages = quotas(&*self.local.handle().ok()?.store()?);
        // If the cluster's quota is no higher, it has a finding of its own.
        let (usage, own) =
            usages.into_iter().zip(own).find(|(usage, own)| *own < usage.bytes.min(usage.quota_bytes))?;
        let detail =
            format!("its {} is {} KiB, and {} KiB is used", usage.name, own >> 10, usage.bytes >> 10);
        Some(Condition::new(FindingCode::QuotaTooSmall, &detail))
    }

    /// Returns what every member can read from the replicated state.
    fn state_conditions(&self) -> Vec<Condition> {
        let is_raised = !self.local.raised_alarms().is_empty();
        let is_open = !self.local.is_auth_enabled();
        let Some(store) = self.local.check_state().and(self.local.handle()).ok().and_then(Handle::store)
        else {
            return Vec::new();
        };
        // The status needs no credentials, so the tenant is not named.
        let has_full_tenant = store.tenants_near_quota() > 0;
        let exceeded =
            [store.quota(), store.memory_quota()].map(|quota| quota.is_some_and(|quota| quota.is_exceeded));
        let usages = quotas(&store);
        let coming = coming_excess(&store).filter(|_| self.local.settings.feature_level >= FOOTPRINT_LEVEL);
        drop(store);

        let flags = [
            (is_raised, FindingCode::AlarmRaised),
            (is_open, FindingCode::NoAuthentication),
            (has_full_tenant, FindingCode::TenantNearQuota),
        ];
        let mut found: Vec<_> =
            flags.into_iter().filter(|(is_so, _)| *is_so).map(|(_, code)| Condition::new(code, "")).collect();
        let codes = [
            (FindingCode::NearQuota, FindingCode::QuotaExceeded),
            (FindingCode::NearMemoryQuota, FindingCode::MemoryQuotaExceeded),
        ];
        for ((usage, is_exceeded), (near, full)) in usages.into_iter().zip(exceeded).zip(codes) {
            if let Some(detail) =
                coming.as_ref().filter(|_| near == FindingCode::NearMemoryQuota && !is_exceeded)
            {
                found.push(Condition::new(near, detail));
            } else if is_exceeded || usage.percent() >= NEAR_QUOTA_PERCENT {
                let detail = format!(
                    "{}% of {} KiB is used. {}",
                    usage.percent(),
                    usage.quota_bytes >> 10,
                    usage.contents()
                );
                found.push(Condition::new(if is_exceeded { full } else { near }, &detail));
            }
        }
        found
    }

    /// Returns the quota that will be reached first.
    pub(crate) fn fuller_quota(&self) -> Option<QuotaUsage> {
        let [total, memory] = quotas(&*self.local.handle().ok()?.store()?);
        Some(if memory.percent() > total.percent() { memory } else { total })
            .filter(|usage| usage.quota_bytes > 0)
    }
}
