//! Users, roles and tenant quotas at one place of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, Revision};

use super::{ByName, Logouts, Role};
use crate::kv::follow::FollowState;

/// The feature level that access control needs.
pub const ACCESS_LEVEL: FeatureLevel = FeatureLevel(3);
/// From this level on, a checkpoint stores a change instead of the whole state, and one entry can revoke all empty leases.
pub const DELTA_LEVEL: FeatureLevel = FeatureLevel(10);
/// From this level on, a declared user can have two passwords while one replaces the other.
pub const ROTATION_LEVEL: FeatureLevel = FeatureLevel(12);
/// The name of the role that may do everything, and of the user that must hold it before authentication is enabled.
pub const ROOT: &str = "root";

/// The public half of a key with which a member signs tokens.
pub type SignerKey = [u8; 32];

/// Users, roles and tenant quotas, and whether requests are checked against them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub(in crate::kv) is_enabled: bool,
    /// A declaration has set `is_enabled`, so only another one can change it.
    pub(in crate::kv) is_switch_declared: bool,
    pub(in crate::kv) revision: u64,
    /// The revision at which authentication was last disabled, or the cluster was restored. Earlier logins are void.
    pub(in crate::kv) disabled_at: u64,
    pub(in crate::kv) users: ByName<User>,
    pub(in crate::kv) roles: ByName<Role>,
    pub(in crate::kv) quotas: Arc<BTreeMap<String, TenantQuota>>,
    pub(in crate::kv) declared_quotas: Arc<BTreeSet<String>>,
    /// Oldest first.
    pub(in crate::kv) signers: Vec<SignerKey>,
    pub(in crate::kv) alarms: RaisedAlarms,
    pub(in crate::kv) follow: FollowState,
    pub(in crate::kv) empty_rows: EmptyRows,
    pub(in crate::kv) logouts: Logouts,
}

/// The revisions at which an imported etcd has a row without a key, in rising order. They need feature level 8.
///
/// `etcdutl snapshot restore --bump-revision` writes one. No client sees it, but it is part of etcd's hash for good.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct EmptyRows(pub(in crate::kv) Vec<Revision>);

/// The member IDs for which an administrator has raised the alarm `NOSPACE`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct RaisedAlarms(pub(in crate::kv) BTreeSet<u64>);

/// Someone who can hold roles.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub(in crate::kv) password_hash: Option<Bytes>,
    pub(in crate::kv) roles: BTreeSet<String>,
    /// The revision at which the user was added or its password was set. Earlier logins are void.
    pub(in crate::kv) password_at: u64,
    pub(in crate::kv) is_declared: bool,
    /// Only a declared user has one.
    pub(in crate::kv) previous: Option<PreviousPassword>,
}

/// A password that was replaced, and stays valid with its logins until the rotation ends.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::kv) struct PreviousPassword {
    pub(in crate::kv) hash: Bytes,
    /// The revision at which it was set.
    pub(in crate::kv) set_at: u64,
}

/// Limits for the keys with one prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantQuota {
    /// Not empty. No prefix of another quota begins with it.
    pub prefix: Bytes,
    /// Bytes of keys and values, without history.
    pub bytes_max: Option<u64>,
    /// Number of keys.
    pub keys_max: Option<u64>,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            is_enabled: false,
            is_switch_declared: false,
            revision: 1,
            disabled_at: 0,
            users: ByName::default(),
            roles: ByName::default(),
            quotas: Arc::default(),
            declared_quotas: Arc::default(),
            signers: Vec::new(),
            alarms: RaisedAlarms::default(),
            follow: FollowState::default(),
            empty_rows: EmptyRows::default(),
            logouts: Logouts::default(),
        }
    }
}

impl Access {
    /// Whether requests need a user with permission.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Whether a declaration of this cluster has disabled authentication. A follower's declaration is its source's.
    #[must_use]
    pub fn is_declared_open(&self) -> bool {
        self.is_switch_declared && !self.is_enabled && !self.follow.is_passive()
    }

    /// Returns the revision for a login with the [previous password](User::previous_hash) of `user`. It lies before the
    /// present password was set, so the end of the rotation voids that login, and none with the new password.
    #[must_use]
    pub fn revision_of_previous(&self, user: &User) -> u64 {
        user.password_at.saturating_sub(1).max(self.disabled_at)
    }

    /// etcd's auth revision. It starts at 1, and rises with each change of a user or role and when authentication is disabled.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The users, by name.
    #[must_use]
    pub fn users(&self) -> &BTreeMap<String, User> {
        self.users.as_map()
    }

    /// The roles, by name. Users can hold [`ROOT`] although it is not among them.
    #[must_use]
    pub fn roles(&self) -> &BTreeMap<String, Role> {
        self.roles.as_map()
    }

    /// The tenant quotas, by name.
    #[must_use]
    pub fn quotas(&self) -> &BTreeMap<String, TenantQuota> {
        &self.quotas
    }

    /// Whether the quota of this name comes from a [`Declaration`](super::Declaration).
    #[must_use]
    pub fn is_quota_declared(&self, name: &str) -> bool {
        self.declared_quotas.contains(name)
    }

    /// The member IDs given in [`AccessChange::RaiseAlarm`](super::AccessChange::RaiseAlarm). While there is one, nothing
    /// can be added to the store.
    #[must_use]
    pub fn alarms(&self) -> &BTreeSet<u64> {
        &self.alarms.0
    }

    /// Whether a member has registered this key for signing tokens.
    #[must_use]
    pub fn trusts(&self, signer: &SignerKey) -> bool {
        self.signers.contains(signer)
    }
}

impl User {
    /// The bcrypt hash of its password; `None` if it logs in by certificate or as a service account.
    #[must_use]
    pub fn password_hash(&self) -> Option<&Bytes> {
        self.password_hash.as_ref()
    }

    /// The hash of the password that is being replaced, and is still valid.
    #[must_use]
    pub fn previous_hash(&self) -> Option<&Bytes> {
        self.previous.as_ref().map(|previous| &previous.hash)
    }

    /// Returns the revision before which logins are void.
    pub(super) fn logins_from(&self) -> u64 {
        self.previous.as_ref().map_or(self.password_at, |previous| previous.set_at)
    }

    /// The names of its roles.
    #[must_use]
    pub fn roles(&self) -> &BTreeSet<String> {
        &self.roles
    }

    /// Whether it holds the role [`ROOT`].
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }

    /// Whether it comes from a [`Declaration`](super::Declaration).
    #[must_use]
    pub fn is_declared(&self) -> bool {
        self.is_declared
    }
}

/// Leaves out the hash.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("roles", &self.roles).finish_non_exhaustive()
    }
}
