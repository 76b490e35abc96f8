//! The JSON of the routes below `/v1/auth`.

use serde::{Deserialize, Serialize};

use super::Text;
use crate::types::Password;

/// What a permission allows, or what a request would do. Writing does not include reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessKind {
    /// Get, list, watch and compare keys.
    Read,
    /// Put and delete keys.
    Write,
    /// Both.
    ReadWrite,
}

/// Access to some keys: to one `key`, to a `prefix`, or to those `from` a key on and, if given, before `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PermissionEntry {
    /// What is allowed.
    pub access: AccessKind,
    /// One key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// All keys that begin so; all keys if it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<Text>,
    /// The first key of a range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Text>,
    /// The first key after that range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Text>,
}

impl PermissionEntry {
    fn new(access: AccessKind) -> Self {
        Self { access, key: None, prefix: None, from: None, to: None }
    }

    /// Access to one key.
    #[must_use]
    pub fn key(access: AccessKind, key: &[u8]) -> Self {
        Self { key: Some(Text::new(key)), ..Self::new(access) }
    }

    /// Access to all keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(access: AccessKind, prefix: &[u8]) -> Self {
        Self { prefix: Some(Text::new(prefix)), ..Self::new(access) }
    }

    /// Access to the keys from `from` on and, if given, before `to`.
    #[must_use]
    pub fn range(access: AccessKind, from: &[u8], to: Option<&[u8]>) -> Self {
        Self { from: Some(Text::new(from)), to: to.map(Text::new), ..Self::new(access) }
    }
}

/// The body of `GET /v1/auth`: whether authentication is enabled, and who the caller is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuthReport {
    /// Whether requests need a user with permission.
    pub enabled: bool,
    /// Rises with each change of a user or role.
    pub auth_revision: u64,
    /// The caller's name; `None` without credentials, and with the members' secret.
    pub user: Option<String>,
    /// How the caller authenticated: `password`, `token`, `jwt`, `service_account`, `certificate`, `members_secret` or `none`.
    pub method: String,
    /// Whether the caller holds the role `root` or the members' secret.
    pub root: bool,
    /// The caller's roles.
    pub roles: Vec<String>,
    /// The permissions of these roles.
    pub permissions: Vec<PermissionEntry>,
    /// What the caller holds, if it is a user that the limits on leases and idempotency outcomes apply to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<super::UserUsage>,
}

/// The body of `POST /v1/auth/login`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    /// The user.
    pub name: String,
    /// Its password.
    pub password: Password,
}

/// The response to it.
#[derive(Clone, Serialize, Deserialize)]
pub struct LoginReport {
    /// For `Authorization: Bearer`.
    pub token: String,
}

/// The body of `POST /v1/auth/check`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckRequest {
    /// What would be done.
    pub permission: PermissionEntry,
    /// By whom, if not by the caller. Only root may ask about another user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// The response to it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CheckReport {
    /// Whether it would be allowed.
    pub allowed: bool,
}

/// A user, as listed by `GET /v1/auth/users`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UserEntry {
    /// Its name.
    pub name: String,
    /// Its roles.
    pub roles: Vec<String>,
    /// False if it authenticates by certificate or as a service account.
    pub has_password: bool,
    /// Only a declaration can change it.
    pub declared: bool,
}

/// A role, as listed by `GET /v1/auth/roles`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoleEntry {
    /// Its name.
    pub name: String,
    /// What it allows.
    pub permissions: Vec<PermissionEntry>,
    /// Only a declaration can change it.
    pub declared: bool,
}

/// Limits for the keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct QuotaLimits {
    /// The quota's name, which labels its metrics.
    pub name: String,
    /// The prefix.
    pub prefix: Text,
    /// Bytes of keys and values, without history.
    #[serde(default)]
    pub max_bytes: Option<u64>,
    /// Number of keys.
    #[serde(default)]
    pub max_keys: Option<u64>,
}

impl QuotaLimits {
    /// At least one limit must be given.
    #[must_use]
    pub fn new(name: &str, prefix: &[u8], max_bytes: Option<u64>, max_keys: Option<u64>) -> Self {
        Self { name: name.to_owned(), prefix: Text::new(prefix), max_bytes, max_keys }
    }
}

/// A quota, as listed by `GET /v1/auth/quotas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuotaEntry {
    /// Its name, prefix and limits.
    pub quota: QuotaLimits,
    /// What its keys and values take.
    pub bytes: u64,
    /// How many keys it has.
    pub keys: u64,
    /// Only a declaration can change it.
    pub declared: bool,
}

/// The body of `POST /v1/auth/changes`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum AccessRequest {
    /// Enable or disable authentication.
    SetEnabled(bool),
    /// Add a user. Without a password, it authenticates by certificate or as a service account.
    AddUser { name: String, password: Option<Password> },
    /// Delete a user.
    DeleteUser { name: String },
    /// Give a user another password. Its tokens become invalid.
    SetPassword { name: String, password: Password },
    /// Grant a user a role.
    GrantRole { user: String, role: String },
    /// Revoke a role from a user.
    RevokeRole { user: String, role: String },
    /// Add a role without permissions.
    AddRole { name: String },
    /// Delete a role, and revoke it from all users.
    DeleteRole { name: String },
    /// Grant a role a permission, in place of one for the same keys.
    GrantPermission { role: String, permission: PermissionEntry },
    /// Revoke a role's permission for exactly these keys, whatever its `access`.
    RevokePermission { role: String, permission: PermissionEntry },
    /// Add or replace a quota.
    SetQuota(QuotaLimits),
    /// Delete a quota. Its keys stay.
    DeleteQuota { name: String },
}

/// The body of `PUT /v1/auth/declared`: all users, roles and quotas that are managed as one document.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AccessDeclaration {
    /// Whether authentication is enabled; `None` leaves that to the API.
    pub enabled: Option<bool>,
    /// The roles.
    pub roles: Vec<RoleDeclaration>,
    /// The users. A service account is the user `system:serviceaccount:NAMESPACE:NAME`.
    pub users: Vec<UserDeclaration>,
    /// The quotas.
    pub quotas: Vec<QuotaLimits>,
}

/// A role of an [`AccessDeclaration`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleDeclaration {
    /// Its name.
    pub name: String,
    /// What it allows.
    #[serde(default)]
    pub permissions: Vec<PermissionEntry>,
}

/// A user of an [`AccessDeclaration`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserDeclaration {
    /// Its name.
    pub name: String,
    /// Its password, if it has one.
    #[serde(default)]
    pub password: Option<Password>,
    /// Roles of the same declaration, or `root`.
    #[serde(default)]
    pub roles: Vec<String>,
}

/// The response to a change or a declaration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessChangeReport {
    /// What a declaration added, changed or removed, for people.
    #[serde(default)]
    pub changes: Vec<String>,
}
