//! What clients may ask of a node, whatever protocol they speak. It owns limits, deadlines, the read barrier, proposing,
//! changes of members, snapshots, and the question of who asks. `api` only translates.
//!
//! A [`Service`] answers from the first moment, and serves keys once it has been given a replica.

mod access;
mod audit;
mod charges;
mod error;
mod findings;
mod follow;
mod health;
mod keys;
mod leases;
mod lifecycle;
mod maintenance;
mod members;
mod meters;
mod oversight;
mod process_calls;
mod queue;
mod rule_settings;
#[cfg(any(test, feature = "fuzzing"))]
mod sample;
mod settings;
#[cfg(test)]
mod tests;
mod time;
mod watch;

use std::sync::{Arc, Mutex, OnceLock};

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::{ListenTo, MemberReports};
pub use crate::ledger::{Budget, Share};
pub use access::AuthSettings;
pub use access::administrators::{AdminAccess, Caller, VerifyToken};
pub use audit::{AuditLevel, AuditLog};
pub use health::alarms::Alarm;
pub(crate) use keys::changes::ChangeQuery;
pub(crate) use maintenance::archive::{ArchiveProgress, ArchiveState};
pub(crate) use maintenance::log::{HeardReports, ListenToMember};

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::ServiceError;
pub use error::ErrorCode;
pub(crate) use error::{RequestError, RequestFailure};

#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::nobody;
pub(crate) use access::login::{Credentials, Presented};
pub(crate) use access::permit::{Permit, RouteNeed};
pub use access::users::DesiredAccess;
pub(crate) use follow::MemberFollowing;
pub use keys::TXN_OPS_MAX;
pub(crate) use keys::folders::FolderUsage;
pub(crate) use keys::values::take_cached;
pub(crate) use kuberaft_core::internal::ReasonCode;
pub use leases::LEASE_SECONDS_MAX;
pub(crate) use leases::no_lease;
pub use maintenance::Backup;
pub(crate) use maintenance::NATIVE_FORMAT;
pub use members::{Administration, JoinRules};
pub(crate) use meters::load::{LoadSample, RequestClass};
pub(crate) use queue::{ElectionObserver, QueueError, QueuePlace};
pub use rule_settings::{ConnectedFor, RuleSettings};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use sample::no_members;
pub use settings::ServiceSettings;
pub use time::Time;
pub use watch::{Watch, WatchStream};

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use super::error::{RequestError, RequestFailure};
    pub use super::findings::survey;
    pub use super::follow::{keep_following, set_source};
    pub use super::lifecycle::{complete_start, until_ready};
    pub use super::maintenance::log::{HeardReports, ListenToMember};
    pub use super::meters::{gather_traffic_by, own_traffic};
    pub use super::oversight::Oversight;
    pub use super::process_calls::ProcessCalls;
    pub use crate::ledger::limits_table;

    /// Returns the part of the service that knows how its member is.
    #[must_use]
    pub fn oversight(service: &super::Service) -> &Oversight {
        &service.oversight
    }

    /// Has the service list members by these URLs.
    #[must_use]
    pub fn with_urls(service: super::Service, urls: super::MemberUrls) -> super::Service {
        super::Service { urls, ..service }
    }

    /// Has calls of etcd's API wait until [`complete_start`], and trusts no state from before the start, as etcd does.
    pub fn wait_until_ready(rules: &mut super::RuleSettings) {
        rules.waits_until_ready = true;
    }
}

use crate::driver::Handle;
use crate::driver::internal::{InternalHandle, SupervisedReplica, replica_facts};
use crate::kv::internal::Repairs;
use crate::ledger::{Ledger, Resource};
use crate::membership::Administrator;
use crate::metrics::Metrics;
use crate::traffic::Traffic;
use crate::types::NodeId;
use access::Authenticator;
use kuberaft_core::internal::was_complete;
use kuberaft_runtime::internal::MemberUrls;
use leases::LeaseKeeper;
use maintenance::compaction_hashes::{CompactionHashes, HashState};
use maintenance::snapshot_slots::SnapshotSlots;
use meters::load::LoadMeter;
use meters::slow::SlowRequests;
use oversight::Oversight;
use watch::Watchers;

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

/// What exists once the node has a replica.
struct Running {
    replica: Handle,
    administrator: Arc<dyn Administrator>,
    listen_to: ListenToMember,
    watchers: Arc<Watchers>,
    leases: LeaseKeeper,
}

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
    /// As much again for rows that slow clients keep after a compaction.
    pub compacted_memory: Budget,
    /// Two scrapes at once would both add the same difference to a counter.
    measuring: std::sync::Mutex<()>,
    directory: MemberLookup,
    pub(crate) oversight: Arc<Oversight>,
    running: OnceLock<Running>,
    draining: tokio::sync::watch::Sender<bool>,
    /// Whether the node has been ready since it started.
    has_started: tokio::sync::watch::Sender<bool>,
    pub(crate) snapshots: Arc<SnapshotSlots>,
    pub(crate) ledger: Arc<Ledger>,
    /// Held by the one who reads the log.
    log_reader: tokio::sync::Mutex<()>,
    slow_requests: Mutex<SlowRequests>,
    load: Arc<LoadMeter>,
    pub(crate) traffic: Arc<Traffic>,
    traffic_reader: Arc<tokio::sync::Mutex<()>>,
    ask_for_traffic: OnceLock<meters::AskForTraffic>,
    /// What an archiver last reported to this node, and when.
    archive_progress: Mutex<Option<(ArchiveProgress, tokio::time::Instant)>>,
    auth: Authenticator,
    audit: AuditLog,
    rules: RuleSettings,
    pub(crate) connected_for: Option<ConnectedFor>,
    pub(crate) urls: MemberUrls,
    hash_state: OnceLock<HashState>,
    /// Only with `--follow`.
    follower: OnceLock<follow::Follower>,
    compaction_hashes: CompactionHashes,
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
        let [request_memory, answer_memory, compacted_memory] =
            [Resource::RequestBodies, Resource::Responses, Resource::CompactedRows]
                .map(|resource| ledger.of(resource).shared());
        let oversight = Arc::<Oversight>::default();
        oversight.notices_mut().waiting = Some("the replica is not running yet".into());
        Self {
            node,
            settings,
            metrics,
            request_memory,
            answer_memory,
            compacted_memory,
            directory,
            oversight,
            running: OnceLock::new(),
            draining: tokio::sync::watch::Sender::new(false),
            has_started: tokio::sync::watch::Sender::new(false),
            snapshots: SnapshotSlots::new(ledger.of(Resource::Snapshots).shared()),
            log_reader: tokio::sync::Mutex::default(),
            slow_requests: Mutex::default(),
            load: Arc::default(),
            traffic: Arc::default(),
            traffic_reader: Arc::default(),
            ask_for_traffic: OnceLock::new(),
            archive_progress: Mutex::default(),
            auth: Authenticator::new(AuthSettings::default(), &ledger),
            ledger,
            audit: AuditLog::default(),
            rules: RuleSettings::default(),
            connected_for: None,
            measuring: std::sync::Mutex::default(),
            urls: MemberUrls::default(),
            hash_state: OnceLock::new(),
            follower: OnceLock::new(),
            compaction_hashes: CompactionHashes::default(),
        }
    }

    /// Serves keys from `replica`, has `administrator` change members, and hears of other members by `listen_to`, from now on.
    /// The first call counts.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub(crate) fn serve_from(
        &self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
    ) {
        let is_complete = !self.rules.waits_until_ready
            && was_complete(&replica_facts(&replica.status()))
            // The entries that are left may withdraw permissions.
            && !SupervisedReplica(&replica).repairs().is_some_and(Repairs::has_cut_replay);
        self.start_with(replica, administrator, listen_to, is_complete);
    }

    /// `is_complete`: the state may be read before a leader has confirmed it.
    fn start_with(
        &self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
        is_complete: bool,
    ) {
        self.running.get_or_init(|| {
            if is_complete {
                self.oversight.complete();
            }
            let watchers =
                Watchers::follow(&replica, &self.metrics, self.budget(Resource::Watchers).shared());
            let leases = LeaseKeeper::start(
                &replica,
                self.settings.request_timeout,
                self.budget(Resource::Renewals).shared(),
            );
            self.load.start(replica.clone(), self.metrics.clone());
            Running { replica, administrator, listen_to, watchers, leases }
        });
        self.follow_compactions();
        self.set_waiting(None);
    }

    /// The replica.
    ///
    /// # Errors
    /// What this node waits for before it has one.
    pub(crate) fn handle(&self) -> Result<&Handle, RequestError> {
        Ok(&self.running()?.replica)
    }

    fn running(&self) -> Result<&Running, RequestError> {
        self.running.get().ok_or_else(|| {
            let waiting = self.oversight.notices().waiting.clone();
            RequestError::new(ErrorCode::NoLeader, waiting.unwrap_or_default())
        })
    }

    /// Ends what would never end, such as streams of events: the server stops.
    pub fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// Completes the figures that are not kept up to date by themselves.
    pub fn measure_memory(&self) {
        self.measure_following();
        if let Ok(replica) = self.handle() {
            let _alone = self.measuring.lock();
            replica.measure_values(&self.metrics);
        }
        for (kind, budget) in [("requests", &self.request_memory), ("answers", &self.answer_memory)] {
            let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
            self.metrics.http_memory_bytes.with_label_values(&[kind]).set(gauge(budget.taken_bytes()));
            self.metrics.http_memory_max_bytes.with_label_values(&[kind]).set(gauge(budget.bound()));
        }
    }
}

/// Bits for an id that nobody can guess.
fn random_id() -> Result<u64, RequestError> {
    getrandom::u64().map_err(|error| {
        RequestError::new(ErrorCode::Overloaded, format!("cannot generate a random id: {error}"))
    })
}
