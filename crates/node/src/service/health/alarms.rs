//! Alarms: what keeps clients from writing until there is more space.

use std::collections::BTreeSet;

use crate::client::wire::FollowStage;
use crate::driver::StoreSummary;
use crate::kv::access::AccessError;
use crate::service::findings::quotas;
use crate::service::{HealthOps, ReasonCode};

/// As in etcd.
const NO_SPACE: &str = "NOSPACE";

/// Why writes are refused while an alarm that a client raised stands.
pub(in crate::service) const RAISED: &str = "an administrator has raised the alarm NOSPACE: nothing can be added until `etcdctl alarm disarm` clears it";

/// An active alarm. Unless a client raised it, it clears by itself once its cause is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// For programs.
    pub name: &'static str,
    /// The name of the member that it is about; `None`: the cluster.
    pub member: Option<String>,
    /// For people: what is wrong, and what helps.
    pub detail: String,
}

impl HealthOps<'_> {
    /// As [`Service::alarms`](crate::service::Service::alarms), each with its cause.
    pub(crate) fn coded_alarms(self) -> impl Iterator<Item = (Alarm, ReasonCode)> + use<> {
        let is_raised = !self.raised_alarms().is_empty();
        let raised = is_raised.then(|| Alarm { name: NO_SPACE, member: None, detail: RAISED.into() });
        self.coded_space_alarms()
            .into_iter()
            .chain(raised.map(|alarm| (alarm, ReasonCode::AlarmRaised)))
            .chain(self.follow_alarm())
    }

    /// A follower stays ready without its source, so that it can be reached for a forced promotion.
    fn follow_alarm(self) -> Option<(Alarm, ReasonCode)> {
        let report = self.0.following().own_status()?.report;
        let (name, detail, code) = if report.phase == FollowStage::Fenced {
            ("CORRUPT", AccessError::Fenced.to_string(), ReasonCode::Fenced)
        } else if report.phase == FollowStage::Promoted {
            // An old primary that has returned needs a human, but must not make the new one fail its health checks.
            return None;
        } else {
            ("FOLLOW", report.problem?, ReasonCode::FollowTrouble)
        };
        Some((Alarm { name, member: None, detail }, code))
    }

    /// The member IDs for which a client has raised the alarm.
    pub(crate) fn raised_alarms(self) -> BTreeSet<u64> {
        self.0.handle().map(|replica| replica.access().access().alarms().clone()).unwrap_or_default()
    }

    /// The alarms that follow from the quota and the disk.
    pub(crate) fn space_alarms(self) -> Vec<Alarm> {
        self.coded_space_alarms().into_iter().map(|(alarm, _)| alarm).collect()
    }

    /// Says what helps, if the memory quota is exceeded.
    pub(in crate::service) fn memory_alarm(self) -> Option<String> {
        let store = self.0.handle().ok()?.store()?;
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

    fn coded_space_alarms(self) -> Vec<(Alarm, ReasonCode)> {
        let Ok(replica) = self.0.handle() else { return Vec::new() };
        let StoreSummary { quota, live_bytes, .. } = replica.summary();
        let quota = quota.filter(|quota| quota.is_exceeded).map(|quota| {
            // A snapshot may be loading.
            let contents = replica.store().map_or_else(|| "Free some".into(), |store| quotas(&store)[0].contents());
            let detail = format!(
                "the store holds {} MiB of keys and leases, and --quota-bytes is {} MiB: nothing can be added until \
                 10% of the quota is free. {contents}, or raise --quota-bytes on all members",
                live_bytes >> 20,
                quota.bytes >> 20,
            );
            (Alarm { name: NO_SPACE, member: None, detail }, ReasonCode::QuotaExceeded)
        });
        let disk = replica.status().is_space_low.then(|| {
            let detail = "free disk space is below --disk-reserve: this member takes only deletes and \
                 compactions. Delete keys and compact, enlarge the disk, or delete other files";
            (
                Alarm { name: NO_SPACE, member: Some(self.0.node.name.clone()), detail: detail.into() },
                ReasonCode::DiskLow,
            )
        });
        let memory = self
            .memory_alarm()
            .map(|detail| (Alarm { name: NO_SPACE, member: None, detail }, ReasonCode::QuotaExceeded));
        quota.into_iter().chain(memory).chain(disk).collect()
    }
}
