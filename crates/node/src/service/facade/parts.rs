//! Builds the parts, each from those before it, and hands them out.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use super::Service;
use crate::service::access::AccessOps;
use crate::service::audit::AuditOps;
use crate::service::charges::ChargeOps;
use crate::service::follow::FollowOps;
use crate::service::health::HealthOps;
use crate::service::keys::KeyOps;
use crate::service::leases::LeaseOps;
use crate::service::local::LocalReplica;
use crate::service::maintenance::MaintenanceOps;
use crate::service::members::MemberOps;
use crate::service::meters::MeterOps;
use crate::service::promotion::PromotionOps;
use crate::service::proposals::ProposalOps;
use crate::service::queue::QueueOps;
use crate::service::queue::holds::Holds;
use crate::service::top::TopOps;
use crate::service::users::UserOps;
use crate::service::watch::WatchOps;

/// The parts of a service, from the lowest to the highest.
#[derive(Clone)]
pub struct Parts {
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

impl Parts {
    #[expect(clippy::too_many_lines, reason = "one list shows what each part is given")]
    fn new(service: &Service) -> Self {
        let local = Arc::new(LocalReplica {
            node: service.node.clone(),
            settings: service.settings.clone(),
            rules: service.rules,
            metrics: service.metrics.clone(),
            ledger: service.ledger.clone(),
            oversight: service.oversight.clone(),
            state: service.milestones.clone(),
        });
        let meters = Arc::new(MeterOps { local: local.clone(), state: service.meters.clone() });
        let charges =
            Arc::new(ChargeOps { local: local.clone(), answer_memory: service.answer_memory.shared() });
        let audit = Arc::new(AuditOps { local: local.clone(), log: service.audit.clone() });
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
            auth: service.auth.clone(),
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
            state: service.leases.clone(),
        });
        let watches = Arc::new(WatchOps {
            local: local.clone(),
            meters: meters.clone(),
            audit: audit.clone(),
            access: access.clone(),
            state: service.watchers.clone(),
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
            connected_for: service.members.connected_for.clone(),
            state: service.links.clone(),
        });
        let maintenance = Arc::new(MaintenanceOps {
            local: local.clone(),
            meters: meters.clone(),
            access: access.clone(),
            following: following.clone(),
            old_state: service.old_state.clone(),
            state: service.maintenance.clone(),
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
}

impl Service {
    /// Builds the parts once. Only the APIs and the server call this: they share the service, so its fields no longer change.
    pub(in crate::service) fn parts(&self) -> &Parts {
        self.parts.get_or_init(|| Parts::new(self))
    }

    /// Returns the parts for a released call. A program that still owns the service may change its public fields between two
    /// calls, so parts that are built here are not kept.
    pub(crate) fn parts_now(&self) -> Cow<'_, Parts> {
        self.parts.get().map_or_else(|| Cow::Owned(Parts::new(self)), Cow::Borrowed)
    }

    pub(crate) fn local(&self) -> &Arc<LocalReplica> {
        &self.parts().local
    }

    pub(crate) fn meters(&self) -> &Arc<MeterOps> {
        &self.parts().meters
    }

    pub(crate) fn charges(&self) -> &Arc<ChargeOps> {
        &self.parts().charges
    }

    pub(crate) fn audit(&self) -> &Arc<AuditOps> {
        &self.parts().audit
    }

    pub(crate) fn proposals(&self) -> &Arc<ProposalOps> {
        &self.parts().proposals
    }

    pub(crate) fn following(&self) -> &Arc<FollowOps> {
        &self.parts().following
    }

    pub(crate) fn access(&self) -> &Arc<AccessOps> {
        &self.parts().access
    }

    pub(crate) fn users(&self) -> &Arc<UserOps> {
        &self.parts().users
    }

    pub(crate) fn keys(&self) -> &Arc<KeyOps> {
        &self.parts().keys
    }

    pub(crate) fn leasing(&self) -> &Arc<LeaseOps> {
        &self.parts().leasing
    }

    pub(crate) fn watches(&self) -> &Arc<WatchOps> {
        &self.parts().watches
    }

    pub(crate) fn queues(&self) -> &Arc<QueueOps> {
        &self.parts().queues
    }

    pub(crate) fn members(&self) -> &Arc<MemberOps> {
        &self.parts().members
    }

    pub(crate) fn maintenance(&self) -> &Arc<MaintenanceOps> {
        &self.parts().maintenance
    }

    pub(crate) fn promotion(&self) -> &Arc<PromotionOps> {
        &self.parts().promotion
    }

    pub(crate) fn top(&self) -> &Arc<TopOps> {
        &self.parts().top
    }

    pub(crate) fn health(&self) -> &Arc<HealthOps> {
        &self.parts().health
    }
}
