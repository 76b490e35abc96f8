//! Access control as part of the state machine: users, roles and tenant quotas, and the check of a request against them.
//!
//! Nothing here verifies a credential. The member that takes a request does that, and names the [`Principal`] in the entry.
//! Apply then checks the principal against the state at that entry, so a revocation holds for every later entry.

mod change;
mod check;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod permission;
pub(super) mod restored;
mod state;
mod tenants;
#[cfg(test)]
mod tests;

pub use change::{AccessChange, Declaration, DeclaredUser};
pub use check::{Need, Principal, Requirement, requirements};
pub use error::AccessError;
pub use permission::{Permission, Right, Rights, Role};
pub use state::{ACCESS_LEVEL, Access, ROOT, SignerKey, TenantQuota, User};
pub(super) use state::{EmptyRows, InForce, RaisedAlarms};
pub(super) use tenants::Growth;
pub use tenants::TenantUsage;
