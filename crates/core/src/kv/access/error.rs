//! Why access control refuses a request.

/// Why access control refuses a request. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// The request has no credentials.
    #[error("authentication is enabled, and the request has no credentials")]
    NoCredentials,
    /// The token is malformed, forged, expired or void.
    #[error("invalid token")]
    InvalidToken,
    /// A JWT is older than its user's password.
    #[error("the token was issued before its user was last changed")]
    OldToken,
    /// There is no such user, or it has another password.
    #[error("invalid user name or password")]
    WrongPassword,
    /// The user was added without a password.
    #[error("the user has no password")]
    NoPassword,
    /// The user's roles do not allow it.
    #[error("permission denied")]
    PermissionDenied,
    /// The certificate or the token is valid, and names no user.
    #[error("the caller is not a user of this cluster")]
    UnknownUser,
    /// A password cannot be set for a user that was added without one.
    #[error("the user was created without a password and cannot be given one")]
    Passwordless,
    /// Nobody can log in, because authentication is disabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The node is told to serve keys only with authentication.
    #[error("authentication is required but not enabled yet, so this node serves no keys")]
    NotEnabledYet,
    /// The node has no private key for JWTs.
    #[error("this member can only verify tokens: its --auth-token has no priv-key")]
    VerifyOnly,
    /// Authentication cannot be enabled without the user `root`.
    #[error("add the user `root` first")]
    NoRootUser,
    /// Authentication cannot be enabled unless the user `root` holds the role `root`.
    #[error("grant the role `root` to the user `root` first")]
    NoRootRole,
    /// The user and the role `root` stay while authentication is enabled.
    #[error("the user `root` must keep the role `root` while authentication is enabled")]
    RootProtected,
    /// A user needs a name.
    #[error("the user name is empty")]
    EmptyUserName,
    /// A role needs a name.
    #[error("the role name is empty")]
    EmptyRoleName,
    /// A user of this name exists.
    #[error("the user already exists")]
    UserExists,
    /// A role of this name exists.
    #[error("the role already exists")]
    RoleExists,
    /// No user has this name.
    #[error("no such user")]
    UserNotFound,
    /// No role has this name.
    #[error("no such role")]
    RoleNotFound,
    /// The user does not hold the role.
    #[error("the user does not have this role")]
    RoleNotGranted,
    /// The role has no permission for exactly this range.
    #[error("the role has no permission for exactly this range")]
    PermissionNotGranted,
    /// A permission names no key.
    #[error("a permission needs a key, and its range must end after that key")]
    InvalidRange,
    /// Only a declaration can change what a declaration has set.
    #[error("this is managed declaratively: change it in the Helm values, or with `kuberaft auth apply`")]
    Declared,
    /// The state of access control has reached its limit.
    #[error("users, roles and quotas are limited to 2 MiB in total")]
    TooLarge,
    /// A quota lacks a part.
    #[error("a quota needs a name, a prefix, and a byte or key limit")]
    InvalidQuota,
    /// A key would count for two quotas.
    #[error("the prefixes of two quotas overlap")]
    QuotasOverlap,
    /// No quota has this name.
    #[error("no such quota")]
    QuotaNotFound,
    /// A write would take a prefix beyond its quota.
    #[error("the write exceeds the quota of its prefix: delete keys, or ask for a higher quota")]
    OverQuota,
    /// The user holds as many leases as it may.
    #[error("too many leases")]
    TooManyLeases,
    /// Other users' outcomes leave no room for that of a request with an idempotency key.
    #[error("no capacity to keep the outcome of the idempotency key")]
    TooManyOutcomes,
    /// Outcomes that must stay for their ten minutes leave no room for another such one.
    #[error("no capacity to keep the outcome of the idempotency key for ten minutes")]
    TooManyPinned,
    /// Too many logins were ended lately.
    #[error(
        "too many logouts within a day: change the password instead, which ends all of the user's logins"
    )]
    TooManyLogouts,
    /// A transaction with an idempotency key has too many operations.
    #[error("the outcome is too large to remember for the idempotency key")]
    OutcomeTooLarge,
    /// The cluster follows another one.
    #[error(
        "this cluster follows another one, and is read-only: make the change there, or see `kuberaft follow status`"
    )]
    ReadOnly,
    /// The alarm `CORRUPT` is raised.
    #[error("this cluster is fenced, so that another one can take over: see `kuberaft follow status`")]
    Fenced,
    /// A change of following does not fit the phase.
    #[error("the phase of this cluster does not allow that")]
    WrongPhase,
    /// A compressed value was damaged before it reached the log.
    #[error("a value was damaged on its way into the log, and nothing was written: try again")]
    Garbled,
}

impl AccessError {}
