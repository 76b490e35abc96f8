//! Access control as part of the state machine: users, roles and tenant quotas, and the check of a request against them.
//!
//! Nothing here verifies a credential. The member that takes a request does that, and names the [`Principal`] in the entry.
//! Apply then checks the principal against the state at that entry, so a revocation holds for every later entry.

mod by_name;
mod change;
mod check;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(super) mod in_force;
mod lease_owner;
mod logouts;
mod permission;
pub(super) mod restored;
pub(super) mod state;
pub(super) mod tenants;
#[cfg(test)]
mod tests;

pub(super) use by_name::{ByName, Named};
pub use change::{AccessChange, Declaration, DeclaredUser};
pub use check::{LoginStamp, Need, Principal, Requirement, requirements};
pub use error::AccessError;
pub(super) use in_force::InForce;
pub use lease_owner::LEASE_OWNER_LEVEL;
pub(super) use logouts::{EndedLogin, Logouts};
pub use logouts::{LOGOUT_LEVEL, LoginId, Logout};
pub use permission::{Permission, Right, Rights, Role};
pub use state::{ACCESS_LEVEL, Access, ROOT, ROTATION_LEVEL, SignerKey, TenantQuota, User};
pub(super) use state::{EmptyRows, PreviousPassword, RaisedAlarms};
pub(super) use tenants::{Growth, TenantCount};
pub use tenants::{TenantUsage, nears_limit};
