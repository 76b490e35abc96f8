//! Protects a lease while it has no keys. Otherwise its keys decide who may use it, as in etcd, so users can share one.
//!
//! Without this, any user could revoke a lease just after its grant, or lock its owner out by attaching a key to it.

use kuberaft_types::{FeatureLevel, LeaseId};

use super::{Principal, Requirement, User, requirements};
use crate::kv::{Action, Command, Lease, Submission, View, Work};

/// From this level on, a lease without keys is reserved for the user who granted it.
pub const LEASE_OWNER_LEVEL: FeatureLevel = FeatureLevel(12);

impl View {
    /// Returns whether `lease` has no keys and was granted by another user. Root may use every lease.
    #[must_use]
    pub fn is_foreign_lease(&self, principal: &Principal, lease: &Lease) -> bool {
        let (Principal::User { name, .. }, Some(owner)) = (principal, lease.owner()) else { return false };
        let access = self.access();
        access.is_enabled()
            && owner.user != *name
            && lease.key_count() == 0
            && !access.users.get(name).is_some_and(User::is_root)
    }

    /// Returns the first [foreign](View::is_foreign_lease) lease that a submission revokes, or attaches a key to in any branch.
    #[must_use]
    pub fn foreign_lease(&self, submission: &Submission) -> Option<LeaseId> {
        let principal = submission.principal.as_ref()?;
        let Work::Command(Command { action, .. }) = &submission.work else { return None };
        let is_foreign = |id| self.lease(id).is_some_and(|lease| self.is_foreign_lease(principal, lease));
        match action {
            Action::Revoke(id) => is_foreign(*id).then_some(*id),
            Action::Txn(txn) | Action::TxnWithLease { txn, .. } => {
                let mut check = |required| match required {
                    Requirement::Lease(id) if is_foreign(id) => Err(id),
                    _ => Ok(()),
                };
                requirements(txn, &mut check).err()
            }
            // A batch of renewals names no principal. The member that makes it checks each.
            _ => None,
        }
    }
}
