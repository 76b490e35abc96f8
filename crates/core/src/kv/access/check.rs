//! The one check of a principal against what a request needs. The edge, apply, reads and watches all call it.

use std::sync::Arc;

use kuberaft_types::LeaseId;

use super::permission::CoverEnd;
use super::{Access, AccessError, LoginId, Right, Role, User};
use crate::kv::{Action, Keys, Lease, Op, Txn, View};

/// On whose behalf a request is made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The request has no valid credentials.
    #[default]
    Anonymous,
    /// A member, or a client with the members' secret. It may do everything.
    Member,
    /// A user, who need not exist.
    User {
        /// Its name.
        name: Arc<str>,
        /// `None` unless its credentials stem from a password.
        login: Option<LoginStamp>,
    },
}

/// What tells whether a login has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginStamp {
    /// The [revision](Access::revision) at which the password was verified.
    pub revision: u64,
    /// `None` if the request has brought the password itself, and below [`LOGOUT_LEVEL`](super::LOGOUT_LEVEL).
    pub id: Option<LoginId>,
}

impl LoginStamp {
    /// Returns the stamp of a password that was verified for one request.
    #[must_use]
    pub fn of_password(revision: u64) -> Self {
        Self { revision, id: None }
    }
}

/// What a request needs of its principal while authentication is enabled.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Need<'a> {
    /// That it is a user.
    AnyUser,
    /// The role `root`.
    Root,
    /// A right on all of these keys, whether they exist or not.
    Keys(Right, &'a Keys),
    /// The right to read all the keys of a watch.
    Watch(&'a Keys),
    /// A right on every key of a lease.
    LeaseKeys(Right, LeaseId),
    /// The right to read every key of every lease.
    AllLeases,
    /// The [`requirements`] of a transaction.
    Txn(&'a Txn),
    /// What a client needs for an action.
    Action(&'a Action),
}

/// One thing that a transaction needs.
#[derive(Clone, Copy, Debug)]
pub enum Requirement<'a> {
    /// A right on a range.
    Keys(Right, &'a Keys),
    /// The right to write one key.
    Put(&'a [u8]),
    /// The right to write every key of a lease. Whoever attaches a key to a lease must be allowed to revoke it.
    Lease(LeaseId),
}

/// Visits all that a transaction needs, in both branches and at every depth, until `visit` fails.
///
/// # Errors
/// The first error of `visit`.
pub fn requirements<'a, E>(
    txn: &'a Txn,
    visit: &mut impl FnMut(Requirement<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let Txn { compares, success, failure } = txn;
    compares.iter().try_for_each(|compare| visit(Requirement::Keys(Right::Read, &compare.keys)))?;
    success.iter().chain(failure).try_for_each(|op| match op {
        Op::Put { key, value: _, lease } => {
            visit(Requirement::Put(key))?;
            let lease = lease.filter(|lease| *lease != LeaseId::NONE);
            lease.map_or(Ok(()), |lease| visit(Requirement::Lease(lease)))
        }
        Op::Delete(keys) => visit(Requirement::Keys(Right::Write, keys)),
        Op::Range(request) => visit(Requirement::Keys(Right::Read, &request.keys)),
        Op::Txn(inner) => requirements(inner, visit),
    })
}

impl View {
    /// Checks that `principal` may make a request with this need. While authentication is disabled, everyone may.
    ///
    /// # Errors
    /// Why it may not.
    pub fn authorize(&self, principal: &Principal, need: Need<'_>) -> Result<(), AccessError> {
        let access = self.access();
        let (name, login) = match principal {
            _ if !access.is_enabled => return Ok(()),
            Principal::Member => return Ok(()),
            Principal::Anonymous => return Err(AccessError::NoCredentials),
            Principal::User { name, login } => (name, *login),
        };
        let user = match (access.users.get(name), login) {
            (Some(user), Some(login)) if login.revision < user.logins_from().max(access.disabled_at) => {
                return Err(AccessError::InvalidToken);
            }
            _ if access.has_logged_out(principal) => return Err(AccessError::InvalidToken),
            (Some(user), _) => user,
            (None, Some(_)) => return Err(AccessError::InvalidToken),
            (None, None) if matches!(need, Need::Root) => return Err(AccessError::UnknownUser),
            (None, None) => return Err(AccessError::PermissionDenied),
        };
        if user.is_root() {
            return Ok(());
        }
        let merged = self.in_force.merged_role(name, user);
        if (Clearance { view: self, access, user, merged: merged.as_deref() }).allows(need) {
            Ok(())
        } else {
            Err(AccessError::PermissionDenied)
        }
    }
}

/// What the roles of a user other than root allow.
struct Clearance<'a> {
    view: &'a View,
    access: &'a Access,
    user: &'a User,
    /// Stands for all of its roles.
    merged: Option<&'a Role>,
}

impl<'a> Clearance<'a> {
    fn allows(&self, need: Need<'_>) -> bool {
        match need {
            Need::AnyUser => true,
            Need::Root => false,
            Need::Keys(right, keys) => self.covers(right, keys),
            Need::Watch(keys) => self.covers(Right::Read, &self.view.rules().watched(keys)),
            Need::LeaseKeys(right, id) => {
                self.view.lease(id).is_none_or(|lease| self.covers_lease(right, lease))
            }
            Need::AllLeases => self.view.leases().all(|lease| self.covers_lease(Right::Read, lease)),
            Need::Txn(txn) => {
                let txn = self.view.rules().guarded(txn);
                requirements(&txn, &mut |required| self.meets(required).then_some(()).ok_or(())).is_ok()
            }
            Need::Action(action) if !self.view.rules().guards(action) => true,
            Need::Action(action) => match action {
                Action::Txn(txn) | Action::TxnWithLease { txn, .. } => self.allows(Need::Txn(txn)),
                Action::Grant { .. } => true,
                Action::Revoke(lease) => self.meets(Requirement::Lease(*lease)),
                Action::Renew(leases) => leases.iter().all(|lease| self.meets(Requirement::Lease(*lease))),
                Action::Compact(_)
                | Action::SetQuota(_)
                | Action::Expire { .. }
                | Action::NoteRemaining { .. } => false,
            },
        }
    }

    fn meets(&self, required: Requirement<'_>) -> bool {
        match required {
            Requirement::Keys(right, keys) => self.covers(right, keys),
            Requirement::Put(key) => self.cover_of(Right::Write, key).is_some(),
            Requirement::Lease(lease) => self.allows(Need::LeaseKeys(Right::Write, lease)),
        }
    }

    /// How far from `key` on any one role covers the keys.
    fn cover_of(&self, right: Right, key: &[u8]) -> Option<&'a CoverEnd> {
        if let Some(merged) = self.merged {
            return merged.cover_of(right, key);
        }
        let roles = self.user.roles.iter().filter_map(|name| self.access.roles.get(name));
        roles.filter_map(|role| role.cover_of(right, key)).max()
    }

    /// Several permissions may cover a range together.
    fn covers(&self, right: Right, keys: &Keys) -> bool {
        let mut next = keys.first();
        loop {
            match self.cover_of(right, next) {
                None => return false,
                Some(CoverEnd::Before(end)) if keys.contains(end) => next = end,
                Some(_) => return true,
            }
        }
    }

    /// Skips from one covered range to the next, so the work does not grow with the number of keys in each.
    fn covers_lease(&self, right: Right, lease: &Lease) -> bool {
        let mut next: &[u8] = &[];
        while let Some(row) = lease.rows_from(next).next() {
            match self.cover_of(right, row.key()) {
                None => return false,
                Some(CoverEnd::Before(end)) => next = end,
                Some(CoverEnd::Never) => break,
            }
        }
        true
    }
}
