//! The access control of a store, with what is derived from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use kuberaft_types::LogIndex;

use super::{Access, AccessChange, Principal, Role, TenantQuota, User};
use crate::kv::{AccessRecord, View};

/// Up to this many roles of a user are searched one by one.
const SEARCHED_ROLES_MAX: usize = 8;
/// Users can share large roles, so the size of the state does not bound what their merged roles take. This is about 15 MiB.
const MERGED_PERMISSIONS_MAX: usize = 1 << 16;

/// What the record of an [`Access`] adds to the state.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::kv) struct AccessSums {
    pub(in crate::kv) digest: u64,
    pub(in crate::kv) bytes: u64,
}

impl From<&AccessRecord> for AccessSums {
    fn from(record: &AccessRecord) -> Self {
        Self { digest: record.digest(), bytes: record.size_bytes() as u64 }
    }
}

#[derive(Debug, Default)]
pub(in crate::kv) struct InForce {
    pub(in crate::kv) access: Access,
    /// The entry that last changed it. Until one has, there is no record, so that earlier states keep their digests.
    pub(super) index: Option<LogIndex>,
    /// No later entry has taken a right from anybody.
    pub(super) narrowed_at: LogIndex,
    /// The record, if it was at hand. A start goes through many changes, and needs it only after the last.
    pub(super) record: OnceLock<Option<(AccessRecord, AccessSums)>>,
    /// The quotas with their names, by prefix.
    pub(super) tenants: Arc<[(String, TenantQuota)]>,
    pub(super) merged: Mutex<MergedRoles>,
}

/// For each user with many roles who has made a request: one role that allows what all of them do.
#[derive(Debug, Default)]
pub(super) struct MergedRoles {
    by_user: BTreeMap<Arc<str>, Option<Arc<Role>>>,
    permissions: usize,
}

impl InForce {
    fn recorded(&self) -> Option<&(AccessRecord, AccessSums)> {
        let encode = || {
            let record = AccessRecord::of_any_size(&self.access, self.index?);
            Some((record.clone(), AccessSums::from(&record)))
        };
        self.record.get_or_init(encode).as_ref()
    }

    pub(in crate::kv) fn record(&self) -> Option<&AccessRecord> {
        self.recorded().map(|(record, _)| record)
    }

    pub(in crate::kv) fn sums(&self) -> AccessSums {
        self.recorded().map_or_default(|(_, sums)| *sums)
    }

    /// Returns the union of a user's roles, if that is worth having and there is room for it.
    pub(super) fn merged_role(&self, name: &Arc<str>, user: &User) -> Option<Arc<Role>> {
        if user.roles.len() <= SEARCHED_ROLES_MAX {
            return None;
        }
        let MergedRoles { by_user, permissions } =
            &mut *self.merged.lock().unwrap_or_else(PoisonError::into_inner);
        let merge = || {
            let held =
                user.roles.iter().filter_map(|role| self.access.roles.get(role)).map(Role::permissions);
            let total = *permissions + held.clone().map(<[_]>::len).sum::<usize>();
            (total <= MERGED_PERMISSIONS_MAX).then(|| {
                *permissions = total;
                Arc::new(Role::new(held.flatten().cloned().collect(), false))
            })
        };
        by_user.entry(Arc::clone(name)).or_insert_with(merge).clone()
    }
}

impl AccessChange {
    /// Returns whether all that was permitted before it is sure to be permitted afterwards.
    pub(in crate::kv) fn only_widens(&self, before: &Access) -> bool {
        match self {
            Self::AddUser(..)
            | Self::AddRole(_)
            | Self::GrantRole(..)
            | Self::SetQuota(..)
            | Self::DeleteQuota(_) => true,
            // It replaces one for the same range.
            Self::GrantPermission(role, new) => {
                before.roles.get(role).is_some_and(|role| !role.encoded().has(&new.keys))
            }
            _ => false,
        }
    }
}

/// Returns a test for whether a principal may have lost a right between two states, or `None` if nobody has.
#[must_use]
pub fn lost_rights<'a>(before: &'a View, now: &'a View) -> Option<impl Fn(&Principal) -> bool + 'a> {
    let (old, new) = (before.access(), now.access());
    let is_switched = (old.is_enabled, old.disabled_at) != (new.is_enabled, new.disabled_at);
    let is_unchanged = move |name: &str| {
        let user = old.users.get(name).filter(|_| old.users.shares(&new.users, name));
        user.is_some_and(|user| user.roles.iter().all(|role| old.roles.shares(&new.roles, role)))
    };
    (now.in_force.narrowed_at > before.access_index()).then_some(move |principal: &Principal| {
        is_switched
            || new.has_logged_out(principal)
            || matches!(principal, Principal::User { name, .. } if !is_unchanged(name))
    })
}

/// Returns one user, without building [`Access::users`].
#[must_use]
pub fn user_named<'a>(access: &'a Access, name: &str) -> Option<&'a User> {
    access.users.get(name)
}

/// Returns one role, without building [`Access::roles`].
#[must_use]
pub fn role_named<'a>(access: &'a Access, name: &str) -> Option<&'a Role> {
    access.roles.get(name)
}
