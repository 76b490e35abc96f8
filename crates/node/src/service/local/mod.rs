//! This node's replica, as the other parts use it: whether it runs, its state, and how fresh that is.

pub(super) mod lifecycle;
pub(super) mod reads;
pub(super) mod space;
pub(super) mod stale;

use std::sync::{Arc, OnceLock};

use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::driver::Handle;
use kuberaft_types::{FeatureLevel, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::oversight::Oversight;
use super::{ErrorCode, RequestError, ServiceSettings};
use crate::ledger::{Budget, Ledger, Resource};

/// What clients are told of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    /// Its name.
    pub name: String,
    /// Where clients reach it, `host:port`, if it has told.
    pub client_addr: Option<String>,
}

/// Looks up another member; must be quick, it is called while requests are answered.
pub type MemberLookup = Arc<dyn Fn(NodeId) -> Option<MemberAddress> + Send + Sync>;

/// The lowest part. All others are given it.
pub struct LocalReplica {
    pub(super) node: MemberAddress,
    pub(super) settings: ServiceSettings,
    pub(super) metrics: Metrics,
    pub(super) ledger: Arc<Ledger>,
    pub(super) oversight: Arc<Oversight>,
    pub(super) state: Arc<Milestones>,
}

/// How far the node has come since it started.
#[derive(Default)]
pub(super) struct Milestones {
    pub(super) running: OnceLock<Running>,
    /// Whether the node has been ready since it started.
    pub(super) has_started: watch::Sender<bool>,
    pub(super) draining: watch::Sender<bool>,
    pub(in crate::service) stale_readers: kuberaft_runtime::StaleReaders,
}

/// What exists once the node has a replica.
pub(super) struct Running {
    pub(super) replica: Handle,
    /// The cluster's, as this node had stored it.
    pub(super) level_at_start: FeatureLevel,
}

/// Returns what is set when the replica starts, or else what the node still waits for.
pub(super) fn started<'a, T>(cell: &'a OnceLock<T>, oversight: &Oversight) -> Result<&'a T, RequestError> {
    cell.get().ok_or_else(|| {
        let waiting = oversight.notices().waiting.clone();
        RequestError::new(ErrorCode::NoLeader, waiting.unwrap_or_default())
    })
}

impl LocalReplica {
    /// Returns the replica, or what this node waits for before it has one.
    pub(super) fn handle(&self) -> Result<&Handle, RequestError> {
        Ok(&started(&self.state.running, &self.oversight)?.replica)
    }

    pub(super) fn budget(&self, resource: Resource) -> &Budget {
        self.ledger.of(resource)
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.handle().is_ok_and(|replica| replica.status().has_quorum)
    }

    pub(super) fn node_id(&self) -> Option<NodeId> {
        self.oversight.notices().node_id
    }

    /// Waiting has no deadline, but each read or write on the way has one.
    pub(super) fn step_deadline(&self) -> Instant {
        Instant::now() + self.settings.request_timeout
    }

    /// Whether this node's state tells who may do what. It does not while the node joins, and may not after a crash.
    pub(crate) fn knows_access(&self) -> bool {
        self.state.running.get().is_some() && self.oversight.is_complete()
    }

    /// Whether requests need a user, as far as this node has applied.
    #[must_use]
    pub fn is_auth_enabled(&self) -> bool {
        self.handle().is_ok_and(|replica| replica.access().access().is_enabled())
    }
}
