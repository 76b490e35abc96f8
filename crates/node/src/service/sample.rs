//! A service for tests and fuzz targets.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kuberaft_core::membership::{AdminError, AdminFuture, AdminReason, AdminRequest, ToLeader};
use kuberaft_core::supervisor::MemberState;
use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::driver::MemoryReplica;
use kuberaft_types::NodeId;

use super::members::ListenToMember;
use super::{
    Administration, AuditLog, AuthSettings, JoinRules, MemberAddress, Service, ServiceSettings, ServiceStart,
};

/// Nobody else says anything.
#[must_use]
pub fn no_members() -> ListenToMember {
    Arc::new(|_| futures_util::stream::empty().boxed())
}

/// No other node can be reached.
struct Alone;

impl ToLeader for Alone {
    fn ask_leader(&self, leader: NodeId, _: AdminRequest, _: bool, _: Duration) -> AdminFuture<'_> {
        let why = format!("node {leader} cannot be reached");
        Box::pin(async { Err(AdminError::new(AdminReason::NoLeader, why)) })
    }
}

impl Service {
    /// That of node 1, which knows node 2. No replica runs yet.
    #[must_use]
    pub fn sample(settings: ServiceSettings) -> Arc<Self> {
        Self::sample_with(settings, AuthSettings::default(), AuditLog::default())
    }

    pub(crate) fn sample_with(settings: ServiceSettings, auth: AuthSettings, audit: AuditLog) -> Arc<Self> {
        let peer = |name: &str, address: &str| MemberAddress {
            name: name.into(),
            client_addr: Some(address.into()),
        };
        let directory = Arc::new(move |id| (id == NodeId(2)).then(|| peer("kuberaft-1", "two:80")));
        let service = Self::new(ServiceStart {
            node: peer("kuberaft-0", "one:80"),
            settings,
            metrics: Metrics::new(),
            directory,
            connected_for: None,
            urls: kuberaft_runtime::MemberUrls::default(),
            auth,
            audit,
        });
        service.identify(NodeId(1));
        Arc::new(service)
    }

    /// Watches threads that a test plays.
    #[cfg(test)]
    #[must_use]
    pub fn watch_sample_threads(&self) -> kuberaft_runtime::supervision::ThreadMonitor {
        let threads = kuberaft_runtime::supervision::ThreadMonitor::default();
        self.watch_threads(threads.clone());
        threads
    }

    /// As [`Service::start_on`], before the replica has caught up.
    #[cfg(test)]
    pub(crate) fn join_on(&self, replica: &MemoryReplica) {
        let administrator = Arc::new(Administration::alone(replica));
        self.start_with(replica.handle.clone(), administrator, no_members(), false);
        // In place of the supervisor, without whose probe the node would never be ready.
        let replica = replica.handle.clone();
        let oversight = Arc::clone(&self.oversight);
        tokio::spawn(async move {
            while replica.revision().has_changed().is_ok() {
                let began = kuberaft_runtime::driver::now();
                let is_confirmed = replica.status().leader.is_some()
                    && replica.read_barrier(Duration::from_mins(1)).await.is_ok();
                if is_confirmed {
                    oversight
                        .publish(Arc::new(MemberState { confirmed: Some(began), ..MemberState::default() }));
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
    }

    /// Serves from `replica`, which is to be kept.
    pub fn start_on(&self, replica: &MemoryReplica) {
        let administrator = Arc::new(Administration::alone(replica));
        self.start_with(replica.handle.clone(), administrator, no_members(), true);
        self.oversight.publish(Arc::new(MemberState {
            confirmed: Some(kuberaft_runtime::driver::now()),
            ..MemberState::default()
        }));
    }
}

impl Administration {
    /// Any node may join.
    pub fn alone(replica: &MemoryReplica) -> Self {
        let second = Duration::from_secs(1);
        let rules =
            JoinRules { election_timeout: second, replace_after: 60 * second, admitted: None, pods: None };
        Self { replica: replica.handle.clone(), to_leader: Arc::new(Alone), rules }
    }
}
