//! What clients may ask of a node, whatever protocol they speak. It owns limits, deadlines, the read barrier, proposing,
//! changes of members, snapshots, and the question of who asks. `api` only translates.
//!
//! A [`Service`] answers from the first moment, and serves keys once it has been given a replica. The work is
//! done by its parts. A part knows only those that it is given, and none knows the `Service`.

mod access;
mod audit;
mod charges;
mod explain;
mod follow;
mod health;
mod keys;
mod lease_keeper;
mod leases;
mod local;
mod maintenance;
mod members;
mod meters;
mod node_service;
mod old_state;
mod oversight;
mod permit;
mod promotion;
mod proposals;
mod queue;
mod random;
mod renewals;
#[cfg(any(test, feature = "fuzzing"))]
mod sample;
#[cfg(test)]
mod tests;
mod time;
mod top;
mod users;
mod watch;

pub use access::AuthSettings;
pub use access::administrators::{Caller, VerifyToken};
pub(crate) use access::login::{Credentials, Presented};
pub use audit::{AuditLevel, AuditLog};
pub(crate) use follow::MemberFollowing;
pub use health::alarms::Alarm;
pub use keys::LEASE_SECONDS_MAX;
pub(crate) use keys::changes::ChangeQuery;
pub(crate) use keys::folders::FolderUsage;
pub(crate) use keys::values::take_cached;
pub(crate) use kuberaft_core::supervisor::ReasonCode;
pub(crate) use leases::no_lease;
pub use local::{MemberAddress, MemberLookup};
pub use maintenance::Backup;
pub(crate) use maintenance::archive::ArchiveState;
pub(crate) use maintenance::{MaintenanceOps, NATIVE_FORMAT};
pub use members::{Administration, ConnectedFor, HeardReports, JoinRules, ListenToMember};
pub(crate) use meters::load::{LoadSample, RequestClass};
pub use node_service::{Service, ServiceStart};
pub(crate) use old_state::Hold;
pub use oversight::Oversight;
pub use permit::OpenTo;
pub(crate) use permit::{Permit, RouteNeed};
#[cfg(feature = "fuzzing")]
pub use queue::planted::plant_leaving_by_creation;
pub(crate) use queue::{ElectionObserver, QueueError, QueuePlace};
#[cfg(any(test, feature = "fuzzing"))]
pub use sample::no_members;
pub use time::Time;
pub use users::DesiredAccess;
pub(crate) use users::UserOps;
pub use watch::{Watch, WatchStream};

pub use crate::ledger::{Budget, Share, limits_table};
pub use crate::request_error::{ErrorCode, RequestError};
pub use crate::settings::{AdminAccess, ServiceSettings, TXN_OPS_MAX};
