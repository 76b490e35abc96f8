//! What clients may ask of a node, whatever protocol they speak. It owns limits, deadlines, the read barrier, proposing,
//! changes of members, snapshots, and the question of who asks. `api` only translates.
//!
//! A [`Service`] answers from the first moment, and serves keys once it has been given a replica. It is a facade: the work is
//! done by its parts, which `facade/parts.rs` builds. A part knows only those that it is given, and none knows the facade.

mod access;
mod audit;
mod charges;
mod explain;
mod facade;
mod follow;
mod health;
mod keys;
mod leases;
mod local;
mod maintenance;
mod members;
mod meters;
mod old_state;
mod oversight;
mod permit;
mod promotion;
mod proposals;
mod queue;
mod random;
mod renewals;
mod rule_settings;
#[cfg(any(test, feature = "fuzzing"))]
mod sample;
#[cfg(test)]
mod tests;
mod time;
mod top;
mod users;
mod watch;

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::{ListenTo, MemberReports};
pub use crate::ledger::{Budget, Share};
pub use access::AuthSettings;
pub use access::administrators::{Caller, VerifyToken};
pub use audit::{AuditLevel, AuditLog};
pub use health::alarms::Alarm;
pub(crate) use keys::changes::ChangeQuery;
pub(crate) use maintenance::archive::ArchiveState;
pub(crate) use members::HeardReports;
pub use permit::OpenTo;

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::ServiceError;
pub use crate::request_error::ErrorCode;
pub(crate) use crate::request_error::{RequestError, RequestFailure};

#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::nobody;
pub use crate::settings::{AdminAccess, ServiceSettings};
pub(crate) use access::login::{Credentials, Presented};
pub use facade::Service;
pub(crate) use follow::MemberFollowing;
pub use keys::LEASE_SECONDS_MAX;
pub(crate) use keys::folders::FolderUsage;
pub(crate) use keys::values::take_cached;
pub(crate) use kuberaft_core::internal::ReasonCode;
pub(crate) use leases::no_lease;
pub(crate) use local::reads::loaded_store;
pub use local::{MemberAddress, MemberLookup};
pub use maintenance::Backup;
pub(crate) use maintenance::{MaintenanceOps, NATIVE_FORMAT};
pub use members::{Administration, JoinRules};
pub(crate) use meters::load::{LoadSample, RequestClass};
pub(crate) use meters::slow::millis;
pub(crate) use old_state::Hold;
pub(crate) use permit::{Permit, RouteNeed};
pub(crate) use queue::{ElectionObserver, QueueError, QueuePlace};
pub use rule_settings::TXN_OPS_MAX;
pub use rule_settings::{ConnectedFor, RuleSettings};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use sample::no_members;
pub use time::Time;
pub use users::DesiredAccess;
pub(crate) use users::UserOps;
pub use watch::{Watch, WatchStream};

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "fuzzing")]
    pub use kuberaft_runtime::internal::{HoldSafety, HoldsRequest, HoldsResponses};

    pub use super::members::{HeardReports, ListenToMember};
    pub use super::oversight::Oversight;
    #[cfg(feature = "fuzzing")]
    pub use super::queue::planted::plant_leaving_by_creation;
    pub use crate::ledger::limits_table;
    pub use crate::request_error::{RequestError, RequestFailure};

    /// Returns the parts of the service.
    #[must_use]
    pub fn parts(service: &super::Service) -> &super::facade::parts::Parts {
        service.parts()
    }

    /// Serves keys from `replica` from now on. The first call counts.
    pub fn serve_from(
        service: &super::Service,
        replica: crate::driver::Handle,
        administrator: std::sync::Arc<dyn crate::membership::Administrator>,
        listen_to: ListenToMember,
    ) {
        service.serve_from(replica, administrator, listen_to);
    }

    /// Returns the part of the service that knows how its member is.
    #[must_use]
    pub fn oversight(service: &super::Service) -> &Oversight {
        &service.oversight
    }

    /// Has the service list members by these URLs.
    #[must_use]
    pub fn with_urls(
        mut service: super::Service,
        urls: kuberaft_runtime::internal::MemberUrls,
    ) -> super::Service {
        service.members.urls = urls;
        service
    }

    /// Returns where the service notes its stale reads.
    #[must_use]
    pub fn stale_readers(service: &super::Service) -> kuberaft_runtime::internal::StaleReaders {
        service.local().state.stale_readers.clone()
    }

    /// Has calls of etcd's API wait until `LocalReplica::complete_start`, and trusts no state from before the start, as etcd does.
    pub fn wait_until_ready(rules: &mut super::RuleSettings) {
        rules.waits_until_ready = true;
    }

    /// Sets whether this member compresses the large values of the writes that it takes.
    pub fn compress_values(rules: &mut super::RuleSettings, compresses: bool) {
        rules.compresses = compresses;
    }
}
