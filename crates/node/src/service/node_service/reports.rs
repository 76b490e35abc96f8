//! What the server tells the service about its node, and asks it.

use std::time::Instant;

use kuberaft_runtime::driver::{Handle, ReplicaStatus};
use kuberaft_runtime::supervision::ThreadMonitor;
use kuberaft_types::NodeId;

use super::Service;
use crate::logging;
use crate::service::health::alarms::Alarm;
use crate::service::local::MemberAddress;

impl Service {
    /// Tells this node's identity from now on: the data directory is open.
    pub fn identify(&self, node_id: NodeId) {
        self.oversight.notices_mut().node_id = Some(node_id);
    }

    /// Has the liveness probe fail when one of these threads, too, stands still.
    pub fn watch_threads(&self, threads: ThreadMonitor) {
        self.oversight.notices_mut().threads.push(threads);
    }

    /// Says why this node is not ready: what the bootstrap waits for, or that the process shuts down. `None` takes it back.
    pub fn set_waiting(&self, reason: Option<String>) {
        self.oversight.notices_mut().waiting = reason;
    }

    /// Says what can be done about a leader that is not found; told only while none is. `None` takes it back.
    pub fn advise(&self, advice: Option<String>) {
        self.oversight.notices_mut().advice = advice;
    }

    /// Says that this node is in the wrong place (`astray`), and why it finds no leader (`lost`); `None` takes it back.
    pub fn report_trouble(&self, astray: Option<String>, lost: Option<String>) {
        let mut known = self.oversight.notices_mut();
        (known.astray, known.lost) = (astray, lost);
    }

    /// Says what this node waits for as the leader, though it is ready: only its status tells. `None` takes it back.
    pub fn mention(&self, waits: Option<String>) {
        self.oversight.notices_mut().mentioned = waits;
    }

    /// This node's identity, once its data directory is open.
    #[must_use]
    pub fn node_id(&self) -> Option<NodeId> {
        self.oversight.notices().node_id
    }

    /// What a ready leader waits for.
    #[must_use]
    pub fn mentioned(&self) -> Option<String> {
        self.health.mentioned()
    }

    /// Another member from the directory, or this node itself.
    #[must_use]
    pub fn find(&self, status: &ReplicaStatus, id: NodeId) -> Option<MemberAddress> {
        if id == status.node_id { Some(self.node.clone()) } else { (self.members.directory)(id) }
    }

    /// Records that the node's start is complete: it has found a leader.
    pub fn establish(&self) {
        self.oversight.establish();
    }

    /// Why the process is not alive: the threads that stand still. A restart helps against them.
    #[must_use]
    pub fn troubles(&self) -> Vec<String> {
        let now = Instant::now();
        self.oversight.notices().threads.iter().flat_map(|threads| threads.troubles(now)).collect()
    }

    /// Why this node is not ready; empty when it is.
    #[must_use]
    pub fn reasons(&self, status: Option<&ReplicaStatus>) -> Vec<String> {
        self.health.reasons_where(status, |_| true)
    }

    /// Those of them that are about this node alone.
    #[must_use]
    pub fn own_reasons(&self, status: Option<&ReplicaStatus>) -> Vec<String> {
        self.health.reasons_where(status, |obstacle| !obstacle.is_about_cluster())
    }

    /// Those of them by which the cluster, as this node sees it, confirms no read.
    #[must_use]
    pub fn cluster_reasons(&self, status: Option<&ReplicaStatus>) -> Vec<String> {
        self.health.reasons_where(status, |obstacle| obstacle.is_about_cluster())
    }

    /// The alarms of the cluster and of this node.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.health.coded_alarms().map(|(alarm, _)| alarm).collect()
    }

    /// What this process logs; `None` if it writes no log.
    #[must_use]
    pub fn log_level() -> Option<String> {
        logging::filter()
    }

    /// Completes the figures that are not kept up to date by themselves.
    pub fn measure_memory(&self) {
        self.following.measure();
        if let Ok(replica) = self.handle() {
            let _alone = self.meters.state.measuring.lock();
            replica.measure_values(&self.metrics);
        }
        for (kind, budget) in [("requests", &self.request_memory), ("answers", &self.answer_memory)] {
            let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
            self.metrics.http_memory_bytes.with_label_values(&[kind]).set(gauge(budget.taken_bytes()));
            self.metrics.http_memory_max_bytes.with_label_values(&[kind]).set(gauge(budget.bound()));
        }
    }

    /// Sets the gauges of authentication and of each tenant quota.
    pub fn measure_access(&self) {
        let Some(view) = self.handle().ok().and_then(Handle::store).map(|store| store.view()) else {
            return;
        };
        let metrics = &self.metrics;
        metrics.auth_enabled.set(view.access().is_enabled().into());
        let gauges = [
            &metrics.tenant_bytes,
            &metrics.tenant_keys,
            &metrics.tenant_max_bytes,
            &metrics.tenant_max_keys,
        ];
        for gauge in gauges {
            gauge.reset();
        }
        for usage in view.tenant_usage() {
            let values = [Some(usage.bytes), Some(usage.keys), usage.quota.bytes_max, usage.quota.keys_max];
            for (gauge, value) in gauges.iter().zip(values).filter_map(|(gauge, value)| Some((gauge, value?)))
            {
                gauge.with_label_values(&[usage.name]).set(i64::try_from(value).unwrap_or(i64::MAX));
            }
        }
    }
}
