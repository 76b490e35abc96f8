//! Alarms: what keeps clients from writing until there is more space.

use kuberaft_client::client::wire::FollowStage;
use kuberaft_core::kv::access::AccessError;
use kuberaft_runtime::driver::StoreSummary;

use super::HealthOps;
use crate::service::ReasonCode;
use crate::service::local::space::{RAISED, quotas};

/// As in etcd.
const NO_SPACE: &str = "NOSPACE";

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

impl HealthOps {
    /// The alarms of the cluster and of this node, each with its cause.
    pub(crate) fn coded_alarms(&self) -> impl Iterator<Item = (Alarm, ReasonCode)> + use<> {
        let is_raised = !self.local.raised_alarms().is_empty();
        let raised = is_raised.then(|| Alarm { name: NO_SPACE, member: None, detail: RAISED.into() });
        self.coded_space_alarms()
            .into_iter()
            .chain(raised.map(|alarm| (alarm, ReasonCode::AlarmRaised)))
            .chain(self.follow_alarm())
    }

    /// A follower stays ready without its source, so that it can be reached for a forced promotion.
    fn follow_alarm(&self) -> Option<(Alarm, ReasonCode)> {
        let report = self.following.own_status()?.report;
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

    /// The alarms that follow from the quota and the disk.
    pub(crate) fn space_alarms(&self) -> Vec<Alarm> {
        self.coded_space_alarms().into_iter().map(|(alarm, _)| alarm).collect()
    }

    fn coded_space_alarms(&self) -> Vec<(Alarm, ReasonCode)> {
        let Ok(replica) = self.local.handle() else { return Vec::new() };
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
                Alarm { name: NO_SPACE, member: Some(self.local.node.name.clone()), detail: detail.into() },
                ReasonCode::DiskLow,
            )
        });
        let memory = self
            .local
            .memory_alarm()
            .map(|detail| (Alarm { name: NO_SPACE, member: None, detail }, ReasonCode::QuotaExceeded));
        quota.into_iter().chain(memory).chain(disk).collect()
    }
}
