//! Builds the parts, each from those before it.

mod reports;
mod setup;

use std::sync::{Arc, OnceLock};

use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::MemberUrls;
use kuberaft_runtime::driver::Handle;

use super::access::{AccessOps, AuthSettings, Authenticator};
use super::audit::{AuditLog, AuditOps};
use super::charges::ChargeOps;
use super::follow::FollowOps;
use super::health::HealthOps;
use super::keys::KeyOps;
use super::leases::LeaseOps;
use super::local::{LocalReplica, MemberAddress, MemberLookup};
use super::maintenance::{MaintenanceOps, Upkeep};
use super::members::{ConnectedFor, MemberOps};
use super::meters::MeterOps;
use super::old_state::OldState;
use super::oversight::Oversight;
use super::promotion::PromotionOps;
use super::proposals::ProposalOps;
use super::queue::QueueOps;
use super::queue::holds::Holds;
use super::top::TopOps;
use super::users::UserOps;
use super::watch::WatchOps;
use super::{RequestError, ServiceSettings};
use crate::ledger::{Budget, Ledger, Resource};

/// What a service is built from.
pub struct ServiceStart {
    /// This node.
    pub node: MemberAddress,
    /// Limits and times.
    pub settings: ServiceSettings,
    /// What to count in.
    pub metrics: Metrics,
    /// Finds the other members.
    pub directory: MemberLookup,
    /// `None` if the node has no connections to peers.
    pub connected_for: Option<ConnectedFor>,
    /// What etcd's member list shows.
    pub urls: MemberUrls,
    /// Who is served, and how tokens are made.
    pub auth: AuthSettings,
    /// Where requests are recorded.
    pub audit: AuditLog,
}

/// What one node does for clients.
#[allow(missing_docs, reason = "each part's type describes it")]
pub struct Service {
    pub node: MemberAddress,
    pub settings: ServiceSettings,
    pub metrics: Metrics,
    pub oversight: Arc<Oversight>,
    /// For bodies of requests, from before they are read until they are answered.
    pub(crate) request_memory: Budget,
    /// For large values, until clients have taken them.
    pub(crate) answer_memory: Budget,
    pub(crate) old_state: Arc<OldState>,
    pub(crate) ledger: Arc<Ledger>,

    // The parts, from the lowest to the highest.
    pub local: Arc<LocalReplica>,
    pub(crate) meters: Arc<MeterOps>,
    pub(crate) charges: Arc<ChargeOps>,
    pub(crate) audit: Arc<AuditOps>,
    pub(crate) proposals: Arc<ProposalOps>,
    pub following: Arc<FollowOps>,
    pub(crate) access: Arc<AccessOps>,
    pub users: Arc<UserOps>,
    pub(crate) keys: Arc<KeyOps>,
    pub(crate) leasing: Arc<LeaseOps>,
    pub(crate) watches: Arc<WatchOps>,
    pub queues: Arc<QueueOps>,
    pub members: Arc<MemberOps>,
    pub(crate) maintenance: Arc<MaintenanceOps>,
    pub(crate) promotion: Arc<PromotionOps>,
    pub top: Arc<TopOps>,
    pub health: Arc<HealthOps>,
}

impl Service {
    /// Builds a service that has no replica yet.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "one list shows what each part is given")]
    pub fn new(start: ServiceStart) -> Self {
        let ledger = Arc::new(Ledger::new(&start.settings, &start.metrics));
        let request_memory = ledger.of(Resource::RequestBodies).shared();
        let answer_memory = ledger.of(Resource::Responses).shared();
        let old_state = Arc::new(OldState::new(ledger.of(Resource::CompactedRows).shared()));
        let oversight = Arc::<Oversight>::default();
        oversight.notices_mut().waiting = Some("the replica is not running yet".into());
        let local = Arc::new(LocalReplica {
            node: start.node.clone(),
            settings: start.settings.clone(),
            metrics: start.metrics.clone(),
            ledger: ledger.clone(),
            oversight: oversight.clone(),
            state: Arc::default(),
        });
        let meters = Arc::new(MeterOps { local: local.clone(), state: Arc::default() });
        let charges = Arc::new(ChargeOps { local: local.clone(), answer_memory: answer_memory.shared() });
        let audit = Arc::new(AuditOps { local: local.clone(), log: start.audit });
        let proposals = Arc::new(ProposalOps { local: local.clone(), meters: meters.clone() });
        let following = Arc::new(FollowOps {
            local: local.clone(),
            proposals: proposals.clone(),
            follower: OnceLock::new(),
        });
        let access = Arc::new(AccessOps {
            local: local.clone(),
            meters: meters.clone(),
            audit: audit.clone(),
            proposals: proposals.clone(),
            following: following.clone(),
            auth: Arc::new(Authenticator::new(start.auth, &local.ledger)),
        });
        let users = Arc::new(UserOps {
            local: local.clone(),
            audit: audit.clone(),
            proposals: proposals.clone(),
            access: access.clone(),
        });
        let keys = Arc::new(KeyOps {
            local: local.clone(),
            meters: meters.clone(),
            charges: charges.clone(),
            audit: audit.clone(),
            proposals: proposals.clone(),
            following: following.clone(),
            access: access.clone(),
        });
        let leasing = Arc::new(LeaseOps {
            local: local.clone(),
            audit: audit.clone(),
            proposals: proposals.clone(),
            following: following.clone(),
            access: access.clone(),
            keys: keys.clone(),
            state: OnceLock::new(),
        });
        let watches = Arc::new(WatchOps {
            local: local.clone(),
            meters: meters.clone(),
            audit: audit.clone(),
            access: access.clone(),
            state: OnceLock::new(),
        });
        let queues = Arc::new(QueueOps {
            local: local.clone(),
            audit: audit.clone(),
            following: following.clone(),
            keys: keys.clone(),
            leasing: leasing.clone(),
            watches: watches.clone(),
            holds: Holds::default(),
            #[cfg(feature = "fuzzing")]
            leaves_by_creation: false.into(),
        });
        let members = Arc::new(MemberOps {
            local: local.clone(),
            directory: start.directory,
            connected_for: start.connected_for,
            urls: start.urls,
            state: OnceLock::new(),
        });
        let maintenance = Arc::new(MaintenanceOps {
            local: local.clone(),
            meters: meters.clone(),
            access: access.clone(),
            following: following.clone(),
            old_state: old_state.clone(),
            state: Arc::new(Upkeep::new(&local.ledger)),
        });
        let promotion = Arc::new(PromotionOps {
            local: local.clone(),
            following: following.clone(),
            access: access.clone(),
            users: users.clone(),
            keys: keys.clone(),
            members: members.clone(),
        });
        let top = Arc::new(TopOps {
            local: local.clone(),
            meters: meters.clone(),
            access: access.clone(),
            watches: watches.clone(),
            members: members.clone(),
            traffic_reader: Arc::default(),
            ask_for_traffic: OnceLock::new(),
        });
        let health = Arc::new(HealthOps {
            local: local.clone(),
            following: following.clone(),
            access: access.clone(),
            maintenance: maintenance.clone(),
        });
        Self {
            node: start.node,
            settings: start.settings,
            metrics: start.metrics,
            oversight,
            request_memory,
            answer_memory,
            old_state,
            ledger,
            local,
            meters,
            charges,
            audit,
            proposals,
            following,
            access,
            users,
            keys,
            leasing,
            watches,
            queues,
            members,
            maintenance,
            promotion,
            top,
            health,
        }
    }

    /// Ends what would never end, such as streams of events: the server stops.
    pub fn drain(&self) {
        self.local.state.draining.send_replace(true);
    }

    /// Returns where the service notes its stale reads.
    #[must_use]
    pub fn stale_readers(&self) -> kuberaft_runtime::StaleReaders {
        self.local.state.stale_readers.clone()
    }

    /// Returns the replica, or what this node waits for before it has one.
    pub(crate) fn handle(&self) -> Result<&Handle, RequestError> {
        self.local.handle()
    }

    pub(crate) fn budget(&self, resource: Resource) -> &Budget {
        self.ledger.of(resource)
    }
}
