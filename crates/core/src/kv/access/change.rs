//! Changes of users, roles and tenant quotas. Where etcd has the same call, the rules and their order are etcd's.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::{
    Access, AccessError, Logout, Permission, PreviousPassword, ROOT, Role, SignerKey, TenantQuota, User,
};
use crate::kv::Keys;
use crate::kv::codec::EncodedPermissions;
use crate::kv::follow::FollowChange;
use crate::kv::follow::abridged::AbridgedRevision;

/// Keys for signing tokens that are trusted at a time. A member registers one at the first login after each start.
const SIGNERS_MAX: usize = 32;

/// A change of [`Access`]. Each needs the role `root`, except that users end their own logins.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessChange {
    /// Enable authentication.
    Enable,
    /// Disable it.
    Disable,
    /// Add the user of this name, with the bcrypt hash of its password if it has one.
    AddUser(String, Option<Bytes>),
    /// Delete a user.
    DeleteUser(String),
    /// Give a user the password with this hash.
    SetPassword(String, Bytes),
    /// Grant a user (first) a role (second).
    GrantRole(String, String),
    /// Revoke it.
    RevokeRole(String, String),
    /// Add a role without permissions.
    AddRole(String),
    /// Delete a role, and revoke it from all users.
    DeleteRole(String),
    /// Grant a role a permission, in place of one for the same range.
    GrantPermission(String, Permission),
    /// Revoke a role's permission for exactly this range.
    RevokePermission(String, Keys),
    /// Add or replace the quota of this name.
    SetQuota(String, TenantQuota),
    /// Delete a quota.
    DeleteQuota(String),
    /// Replace all that is declared.
    Declare(Box<Declaration>),
    /// Accept tokens that are signed with this key.
    TrustSigner(SignerKey),
    /// Refuse puts and new leases, as if the store were full. The number is a member ID, which only names the alarm.
    RaiseAlarm(u64),
    /// Clear that alarm, if it is raised.
    ClearAlarm(u64),
    /// Set the quota for what stays in memory, in bytes. Leaders propose it, and it leaves [`Access`] as it is.
    SetMemoryQuota(u64),
    /// Follow, promote or fence. Only a store can apply it.
    Follow(Box<FollowChange>),
    /// Copy a revision of the source that is too large otherwise.
    FollowAbridged(Box<AbridgedRevision>),
    /// Revoke each lease without keys whose time to live is at least this many seconds. Only a store can apply it.
    RevokeEmptyLeases(u64),
    /// End a login, with all of its tokens.
    LogOut(Logout),
    /// As [`AccessChange::Declare`], but each user in the set keeps the password that its present one has replaced. The first
    /// declaration that does not name the user ends that.
    DeclareRotating(Box<Declaration>, BTreeSet<String>),
}

/// Users, roles and quotas that are managed as one document. They replace others of the same names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Declaration {
    /// Whether authentication is enabled; `None` leaves that to the API.
    pub is_enabled: Option<bool>,
    /// By name.
    pub users: BTreeMap<String, DeclaredUser>,
    /// By name.
    pub roles: BTreeMap<String, Vec<Permission>>,
    /// By name.
    pub quotas: BTreeMap<String, TenantQuota>,
}

/// A user of a [`Declaration`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DeclaredUser {
    /// See [`User::password_hash`].
    pub password_hash: Option<Bytes>,
    /// Roles of the same declaration, or [`ROOT`].
    pub roles: BTreeSet<String>,
}

impl Access {
    /// The state after a change. It is equal to this one if the change has no effect.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn changed(&self, change: &AccessChange) -> Result<Self, AccessError> {
        let mut next = self.clone();
        next.revision += 1;
        if !next.change(change)? {
            next.revision = self.revision;
        }
        if !Arc::ptr_eq(&next.quotas, &self.quotas) {
            next.check_quotas()?;
        }
        Ok(next)
    }

    /// The state of another store at its auth revision. Nothing of it counts as declared.
    #[must_use]
    pub fn imported(found: Declaration, revision: u64) -> Self {
        let user = |DeclaredUser { password_hash, roles }| User {
            password_hash,
            roles,
            password_at: revision,
            is_declared: false,
            previous: None,
        };
        Self {
            is_enabled: found.is_enabled == Some(true),
            revision,
            users: found.users.into_iter().map(|(name, found)| (name, user(found))).collect(),
            roles: found.roles.into_iter().map(|(name, given)| (name, Role::new(given, false))).collect(),
            ..Self::default()
        }
    }

    /// Returns whether the change takes a revision. `self.revision` is that revision meanwhile.
    fn change(&mut self, change: &AccessChange) -> Result<bool, AccessError> {
        match change {
            AccessChange::Enable => return self.switch_by_call(true),
            AccessChange::Disable => return self.switch_by_call(false),
            AccessChange::AddUser(name, hash) => self.add_user(name, hash.clone())?,
            AccessChange::DeleteUser(name) => {
                self.protect_root(name == ROOT)?;
                self.changeable_user(name)?;
                self.users.remove(name);
            }
            AccessChange::SetPassword(name, hash) => {
                let mut user = User { password_at: self.revision, ..self.changeable_user(name)? };
                *user.password_hash.as_mut().ok_or(AccessError::Passwordless)? = hash.clone();
                self.users.set(name, user);
            }
            AccessChange::GrantRole(name, role) => return self.grant_role(name, role),
            AccessChange::RevokeRole(name, role) => {
                self.protect_root(name == ROOT && role == ROOT)?;
                let mut user = self.changeable_user(name)?;
                user.roles.take(role).ok_or(AccessError::RoleNotGranted)?;
                self.users.set(name, user);
            }
            AccessChange::AddRole(name) if name.is_empty() => return Err(AccessError::EmptyRoleName),
            AccessChange::AddRole(name) if self.roles.get(name).is_some() => {
                return Err(AccessError::RoleExists);
            }
            AccessChange::AddRole(name) => self.set_role(name, EncodedPermissions::default()),
            AccessChange::DeleteRole(name) => {
                self.protect_root(name == ROOT)?;
                self.permissions_of(name)?;
                self.delete_role(name);
            }
            AccessChange::GrantPermission(name, permission) => self.grant(name, permission)?,
            AccessChange::RevokePermission(name, keys) => self.revoke(name, keys)?,
            AccessChange::SetQuota(name, _) | AccessChange::DeleteQuota(name)
                if self.is_quota_declared(name) =>
            {
                return Err(AccessError::Declared);
            }
            AccessChange::SetQuota(name, quota) => {
                Arc::make_mut(&mut self.quotas).insert(name.clone(), quota.clone());
                return Ok(false);
            }
            AccessChange::DeleteQuota(name) => {
                return Arc::make_mut(&mut self.quotas)
                    .remove(name)
                    .map(|_| false)
                    .ok_or(AccessError::QuotaNotFound);
            }
            AccessChange::Declare(declaration) => return self.declare(declaration, &BTreeSet::new()),
            AccessChange::DeclareRotating(declaration, rotating) => {
                return self.declare(declaration, rotating);
            }
            AccessChange::TrustSigner(key) => {
                self.trust(key);
                return Ok(false);
            }
            AccessChange::SetMemoryQuota(_)
            | AccessChange::Follow(_)
            | AccessChange::FollowAbridged(_)
            | AccessChange::RevokeEmptyLeases(_) => {
                return Ok(false);
            }
            // It takes no revision: a secondary has that of its source.
            AccessChange::LogOut(logout) => return self.logouts.add(logout).map(|()| false),
            AccessChange::RaiseAlarm(member) => return Ok(self.set_alarm(*member, true)),
            AccessChange::ClearAlarm(member) => return Ok(self.set_alarm(*member, false)),
        }
        Ok(true)
    }

    /// Returns false: an alarm takes no revision.
    fn set_alarm(&mut self, member: u64, is_raised: bool) -> bool {
        self.alarms.0.remove(&member);
        self.alarms.0.extend(is_raised.then_some(member));
        false
    }

    fn switch_by_call(&mut self, on: bool) -> Result<bool, AccessError> {
        if self.is_enabled == on {
            return Ok(false);
        }
        if self.is_switch_declared {
            return Err(AccessError::Declared);
        }
        if on && !self.users.get(ROOT).ok_or(AccessError::NoRootUser)?.is_root() {
            return Err(AccessError::NoRootRole);
        }
        Ok(self.switch(on))
    }

    /// Returns whether that disables authentication.
    fn switch(&mut self, on: bool) -> bool {
        let disables = std::mem::replace(&mut self.is_enabled, on) && !on;
        if disables {
            self.disabled_at = self.revision;
        }
        disables
    }

    fn protect_root(&self, is_about_root: bool) -> Result<(), AccessError> {
        if is_about_root && self.is_enabled { Err(AccessError::RootProtected) } else { Ok(()) }
    }

    fn add_user(&mut self, name: &str, password_hash: Option<Bytes>) -> Result<(), AccessError> {
        if name.is_empty() {
            return Err(AccessError::EmptyUserName);
        }
        if self.users.get(name).is_some() {
            return Err(AccessError::UserExists);
        }
        let user = User {
            password_hash,
            roles: BTreeSet::new(),
            password_at: self.revision,
            is_declared: false,
            previous: None,
        };
        self.users.set(name, user);
        Ok(())
    }

    /// Returns whether the user did not hold it yet.
    fn grant_role(&mut self, name: &str, role: &str) -> Result<bool, AccessError> {
        let mut user = self.changeable_user(name)?;
        if role != ROOT && self.roles.get(role).is_none() {
            return Err(AccessError::RoleNotFound);
        }
        let is_new = user.roles.insert(role.to_owned());
        self.users.set(name, user);
        Ok(is_new)
    }

    /// A copy of a user that the API may change.
    fn changeable_user(&self, name: &str) -> Result<User, AccessError> {
        let user = self.users.get(name).ok_or(AccessError::UserNotFound)?;
        if user.is_declared { Err(AccessError::Declared) } else { Ok(user.clone()) }
    }

    /// The permissions of a role that the API may change.
    fn permissions_of(&self, name: &str) -> Result<&EncodedPermissions, AccessError> {
        let role = self.roles.get(name).ok_or(AccessError::RoleNotFound)?;
        if role.is_declared() { Err(AccessError::Declared) } else { Ok(role.encoded()) }
    }

    fn set_role(&mut self, name: &str, permissions: EncodedPermissions) {
        self.roles.set(name, Role::of(permissions, false));
    }

    fn delete_role(&mut self, name: &str) {
        self.roles.remove(name);
        for (holder, user) in
            self.users.clone().iter().filter(|(_, user)| !user.is_declared && user.roles.contains(name))
        {
            let mut user = user.clone();
            user.roles.remove(name);
            self.users.set(holder, user);
        }
    }

    fn grant(&mut self, name: &str, permission: &Permission) -> Result<(), AccessError> {
        if !permission.is_valid() {
            return Err(AccessError::InvalidRange);
        }
        let permissions = self.permissions_of(name)?.granting(permission);
        self.set_role(name, permissions);
        Ok(())
    }

    fn revoke(&mut self, name: &str, keys: &Keys) -> Result<(), AccessError> {
        let permissions =
            self.permissions_of(name)?.revoking(keys).ok_or(AccessError::PermissionNotGranted)?;
        self.set_role(name, permissions);
        Ok(())
    }

    fn trust(&mut self, key: &SignerKey) {
        if !self.trusts(key) {
            self.signers.push(*key);
            self.signers.drain(..self.signers.len().saturating_sub(SIGNERS_MAX));
        }
    }

    fn declare(
        &mut self,
        declaration: &Declaration,
        rotating: &BTreeSet<String>,
    ) -> Result<bool, AccessError> {
        declaration.check()?;
        let Declaration { is_enabled, users, roles, quotas } = declaration;
        let (users_before, roles_before) = (self.users.clone(), self.roles.clone());
        for (name, _) in
            users_before.iter().filter(|(name, user)| user.is_declared && !users.contains_key(*name))
        {
            self.users.remove(name);
        }
        for (name, role) in roles_before.iter() {
            if role.is_declared() && !roles.contains_key(name) {
                self.delete_role(name);
            }
        }
        for (name, given) in roles {
            self.roles.set(name, Role::new(given.clone(), true));
        }
        for (name, declared) in users {
            let user = self.redeclared(users_before.get(name), declared.clone(), rotating.contains(name));
            self.users.set(name, user);
        }
        let all_quotas = Arc::make_mut(&mut self.quotas);
        all_quotas.retain(|name, _| !self.declared_quotas.contains(name));
        all_quotas.extend(quotas.clone());
        self.declared_quotas = Arc::new(quotas.keys().cloned().collect());
        self.is_switch_declared = is_enabled.is_some();
        let disables = is_enabled.is_some_and(|on| self.switch(on));
        Ok(disables || self.users != users_before || self.roles != roles_before)
    }

    /// Returns what a declaration makes of the user `before`.
    fn redeclared(&self, before: Option<&User>, declared: DeclaredUser, is_rotating: bool) -> User {
        let DeclaredUser { password_hash, roles } = declared;
        let mut user =
            User { password_hash, roles, password_at: self.revision, is_declared: true, previous: None };
        match before {
            Some(before) if before.password_hash == user.password_hash => {
                user.previous = before.previous.clone().filter(|_| is_rotating);
                let ends_rotation = before.previous.is_some() && !is_rotating;
                // After a restore, or once authentication was disabled, logins with either password have the same revisions.
                let logins_are_mixed = self.disabled_at >= before.password_at;
                if !(ends_rotation && logins_are_mixed) {
                    user.password_at = before.password_at;
                }
            }
            Some(before) if is_rotating && user.password_hash.is_some() => {
                let replaced = |hash| PreviousPassword { hash, set_at: before.password_at };
                user.previous = before.password_hash.clone().map(replaced);
            }
            _ => {}
        }
        user
    }

    fn check_quotas(&self) -> Result<(), AccessError> {
        let is_whole = |(name, quota): (&String, &TenantQuota)| {
            !name.is_empty() && !quota.prefix.is_empty() && quota.bytes_max.or(quota.keys_max).is_some()
        };
        if !self.quotas.iter().all(is_whole) {
            return Err(AccessError::InvalidQuota);
        }
        let mut prefixes: Vec<_> = self.quotas.values().map(|quota| &quota.prefix).collect();
        prefixes.sort_unstable();
        let overlaps = prefixes.windows(2).any(|pair| pair[1].starts_with(pair[0]));
        if overlaps { Err(AccessError::QuotasOverlap) } else { Ok(()) }
    }
}

impl Declaration {
    fn check(&self) -> Result<(), AccessError> {
        let is_known = |role: &String| role == ROOT || self.roles.contains_key(role);
        if self.users.contains_key("") {
            Err(AccessError::EmptyUserName)
        } else if self.roles.contains_key("") {
            Err(AccessError::EmptyRoleName)
        } else if self.roles.contains_key(ROOT) {
            Err(AccessError::RoleExists)
        } else if !self.roles.values().flatten().all(Permission::is_valid) {
            Err(AccessError::InvalidRange)
        } else if !self.users.values().flat_map(|user| &user.roles).all(is_known) {
            Err(AccessError::RoleNotFound)
        } else {
            Ok(())
        }
    }
}

/// Says what changes. It never shows the hash of a password.
impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = |keys: &Keys| match keys {
            Keys::One(key) => format!("\"{}\"", key.escape_ascii()),
            Keys::Range { from, to } => format!("\"{}\"..\"{}\"", from.escape_ascii(), to.escape_ascii()),
            Keys::From(from) => format!("\"{}\"..", from.escape_ascii()),
        };
        match self {
            Self::Enable => write!(f, "enable authentication"),
            Self::Disable => write!(f, "disable authentication"),
            Self::AddUser(name, _) => write!(f, "add user {name}"),
            Self::DeleteUser(name) => write!(f, "delete user {name}"),
            Self::SetPassword(name, _) => write!(f, "set the password of user {name}"),
            Self::GrantRole(name, role) => write!(f, "grant role {role} to user {name}"),
            Self::RevokeRole(name, role) => write!(f, "revoke role {role} from user {name}"),
            Self::AddRole(name) => write!(f, "add role {name}"),
            Self::DeleteRole(name) => write!(f, "delete role {name}"),
            Self::GrantPermission(name, Permission { rights, keys }) => {
                write!(f, "grant {rights:?} on {} to role {name}", range(keys))
            }
            Self::RevokePermission(name, keys) => write!(f, "revoke {} from role {name}", range(keys)),
            Self::SetQuota(name, quota) => {
                write!(f, "set quota {name} for \"{}\"", quota.prefix.escape_ascii())
            }
            Self::DeleteQuota(name) => write!(f, "delete quota {name}"),
            Self::Declare(declaration) | Self::DeclareRotating(declaration, _) => {
                let Declaration { is_enabled, users, roles, quotas } = &**declaration;
                let (users, roles, quotas) = (users.keys(), roles.keys(), quotas.keys());
                write!(f, "declare users {users:?}, roles {roles:?} and quotas {quotas:?}")?;
                is_enabled.map_or(Ok(()), |on| write!(f, ", enabled: {on}"))
            }
            Self::Follow(change) => write!(f, "{change}"),
            Self::FollowAbridged(copy) => write!(f, "copy revision {} of the source", copy.revision()),
            Self::RevokeEmptyLeases(seconds) => write!(f, "revoke the empty leases of {seconds} s or more"),
            Self::LogOut(logout) => write!(f, "end a login of user {}", logout.user),
            Self::TrustSigner(_) => write!(f, "register a key for tokens"),
            Self::SetMemoryQuota(bytes) => write!(f, "set the memory quota to {bytes} bytes"),
            Self::RaiseAlarm(member) => write!(f, "raise the alarm NOSPACE of member {member:x}"),
            Self::ClearAlarm(member) => write!(f, "clear the alarm NOSPACE of member {member:x}"),
        }
    }
}

impl fmt::Debug for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
