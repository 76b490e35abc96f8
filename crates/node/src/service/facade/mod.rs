//! The released face of the parts. It keeps the state that a program can reach before they are built.

pub(super) mod parts;
mod reports;
mod setup;

use std::sync::{Arc, OnceLock};

use kuberaft_runtime::internal::MemberUrls;

use self::parts::Parts;
use super::access::{AuthSettings, Authenticator};
use super::audit::AuditLog;
use super::leases::LeaseKeeper;
use super::local::{MemberAddress, MemberLookup, Milestones, started};
use super::maintenance::Upkeep;
use super::members::{MemberLinks, Roster};
use super::meters::Meters;
use super::old_state::OldState;
use super::oversight::Oversight;
use super::rule_settings::RuleSettings;
use super::watch::Watchers;
use super::{RequestError, ServiceSettings};
use crate::driver::Handle;
use crate::ledger::{Budget, Ledger, Resource};
use crate::metrics::Metrics;

/// What one node does for clients.
pub struct Service {
    /// This node.
    pub node: MemberAddress,
    /// Limits and times.
    pub settings: ServiceSettings,
    /// What to count in.
    pub metrics: Metrics,
    /// For bodies of requests, from before they are read until they are answered.
    pub request_memory: Budget,
    /// For large values, until clients have taken them.
    pub answer_memory: Budget,
    pub(crate) old_state: Arc<OldState>,
    pub(crate) oversight: Arc<Oversight>,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) maintenance: Arc<Upkeep>,
    pub(crate) members: Roster,
    pub(crate) meters: Arc<Meters>,
    rules: RuleSettings,
    milestones: Arc<Milestones>,
    auth: Arc<Authenticator>,
    audit: AuditLog,
    leases: Arc<OnceLock<LeaseKeeper>>,
    watchers: Arc<OnceLock<Arc<Watchers>>>,
    links: Arc<OnceLock<MemberLinks>>,
    parts: OnceLock<Parts>,
}

impl Service {
    /// A service without a replica yet.
    #[must_use]
    pub fn new(
        node: MemberAddress,
        settings: ServiceSettings,
        metrics: Metrics,
        directory: MemberLookup,
    ) -> Self {
        let ledger = Arc::new(Ledger::new(&settings, &metrics));
        let [request_memory, answer_memory] =
            [Resource::RequestBodies, Resource::Responses].map(|resource| ledger.of(resource).shared());
        let oversight = Arc::<Oversight>::default();
        oversight.notices_mut().waiting = Some("the replica is not running yet".into());
        Self {
            node,
            settings,
            metrics,
            request_memory,
            answer_memory,
            old_state: Arc::new(OldState::new(ledger.of(Resource::CompactedRows).shared())),
            oversight,
            maintenance: Arc::new(Upkeep::new(&ledger)),
            members: Roster { directory, connected_for: None, urls: MemberUrls::default() },
            meters: Arc::default(),
            rules: RuleSettings::default(),
            milestones: Arc::default(),
            auth: Arc::new(Authenticator::new(AuthSettings::default(), &ledger)),
            audit: AuditLog::default(),
            leases: Arc::default(),
            watchers: Arc::default(),
            links: Arc::default(),
            parts: OnceLock::new(),
            ledger,
        }
    }

    /// Ends what would never end, such as streams of events: the server stops.
    pub fn drain(&self) {
        self.milestones.draining.send_replace(true);
    }

    /// Returns the replica, or what this node waits for before it has one.
    pub(crate) fn handle(&self) -> Result<&Handle, RequestError> {
        Ok(&started(&self.milestones.running, &self.oversight)?.replica)
    }

    pub(crate) fn budget(&self, resource: Resource) -> &Budget {
        self.ledger.of(resource)
    }
}
