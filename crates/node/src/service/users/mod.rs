//! Managing users, roles and tenant quotas.

mod differences;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::access::{
    Access, AccessChange, AccessError, Declaration, Need, Principal, Right, Role, TenantUsage, User,
};
use kuberaft_core::kv::{Keys, View, user_named};
use kuberaft_types::{Consistency, Password, Revision};
use tokio::time::Instant;

use self::differences::{differences, effects};
use super::access::AccessOps;
use super::audit::{AuditLevel, AuditOps, Subject};
use super::local::LocalReplica;
use super::proposals::ProposalOps;
use super::{ErrorCode, Permit, RequestError};
use crate::credentials::is_bcrypt;
use crate::traffic::Payer;

/// What a declaration may take for each password, in addition to the request timeout.
const TIME_PER_PASSWORD: Duration = Duration::from_secs(1);

/// A declaration whose passwords are not hashed yet.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DesiredAccess {
    pub(crate) declaration: Declaration,
    /// By user.
    pub(crate) passwords: BTreeMap<String, Password>,
    /// The users whose replaced password stays valid.
    pub rotating: BTreeSet<String>,
}

impl DesiredAccess {
    /// Lets the user `name`, which is declared without a password, keep the one that it has as `current`.
    pub fn keep_password(&mut self, name: &str, current: &User) {
        if let Some(user) = self.declaration.users.get_mut(name) {
            user.password_hash = current.password_hash().cloned();
        }
    }

    /// Adds all that `access` has as declared, but the roles whose names begin with `owned`, and the users and quotas that come with them.
    pub fn keep_declared(&mut self, access: &Access, owned: &str) {
        let Declaration { users, roles, quotas, .. } = &mut self.declaration;
        for (name, role) in
            access.roles().iter().filter(|(name, role)| role.is_declared() && !name.starts_with(owned))
        {
            roles.insert(name.clone(), role.permissions().to_vec());
        }
        for (name, user) in access.users().iter().filter(|(_, user)| user.is_declared()) {
            let kept: BTreeSet<_> =
                user.roles().iter().filter(|role| !role.starts_with(owned)).cloned().collect();
            if !kept.is_empty() || user.roles().is_empty() {
                let declared = users.entry(name.clone()).or_default();
                declared.roles.extend(kept);
                declared.password_hash = user.password_hash().cloned();
            }
        }
        for (name, quota) in access.quotas().iter().filter(|(name, _)| access.is_quota_declared(name)) {
            if !access.roles().contains_key(&format!("{owned}{name}")) {
                quotas.entry(name.clone()).or_insert_with(|| quota.clone());
            }
        }
    }
}

/// Root sees all users, roles and quotas. Any other user sees itself, its roles, and the quotas of the prefixes it may use.
pub(crate) struct VisibleAccess {
    pub(crate) view: View,
    principal: Principal,
}

impl VisibleAccess {
    /// The caller, unless it sees everything.
    fn only(&self) -> Option<&str> {
        match &self.principal {
            Principal::User { name, .. } if self.view.authorize(&self.principal, Need::Root).is_err() => {
                Some(name)
            }
            _ => None,
        }
    }

    pub(crate) fn shows_user(&self, name: &str) -> bool {
        self.only().is_none_or(|own| own == name)
    }

    pub(crate) fn shows_role(&self, name: &str) -> bool {
        let holds = |own| user_named(self.view.access(), own).is_some_and(|user| user.roles().contains(name));
        self.only().is_none_or(holds)
    }

    pub(crate) fn users(&self) -> impl Iterator<Item = (&String, &User)> {
        self.view.access().users().iter().filter(|(name, _)| self.shows_user(name))
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = (&String, &Role)> {
        self.view.access().roles().iter().filter(|(name, _)| self.shows_role(name))
    }

    pub(crate) fn quotas(&self) -> impl Iterator<Item = TenantUsage<'_>> {
        self.view.tenant_usage().filter(|usage| {
            let keys = Keys::prefix(&usage.quota.prefix);
            let has = |right| self.view.authorize(&self.principal, Need::Keys(right, &keys)).is_ok();
            has(Right::Read) || has(Right::Write)
        })
    }
}

/// Lists and changes users, roles and tenant quotas.
pub struct UserOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) proposals: Arc<ProposalOps>,
    pub(super) access: Arc<AccessOps>,
}

impl UserOps {
    /// The hash to store for a new password.
    pub(crate) async fn hash_password(
        &self,
        password: &Password,
        deadline: Instant,
    ) -> Result<Bytes, RequestError> {
        if password.expose().len() > Password::BYTES_MAX {
            let detail = format!("a password can be at most {} bytes long", Password::BYTES_MAX);
            return Err(RequestError::new(ErrorCode::Invalid, detail));
        }
        Ok(self.access.auth.passwords.hash(password, deadline).await?)
    }

    /// Checks a hash that a client has made by itself.
    pub(crate) fn given_hash(hash: Option<Vec<u8>>) -> Result<Bytes, RequestError> {
        let invalid = || {
            RequestError::new(ErrorCode::Invalid, "the hashed password is not a base64-encoded bcrypt hash")
        };
        hash.filter(|hash| is_bcrypt(hash)).map(Bytes::from).ok_or_else(invalid)
    }

    /// Has a change replicated and applied. Returns the store's revision, which it does not change.
    pub(crate) async fn change(
        &self,
        permit: &Permit,
        change: AccessChange,
        deadline: Instant,
    ) -> Result<Revision, RequestError> {
        let (text, effects) = (change.to_string(), effects(self.local.handle()?.access().access(), &change));
        let line = self.audit.begin(permit, AuditLevel::Admin, Subject::Change(&text, &effects));
        let changed = self.proposals.propose_change(permit, change, deadline).await;
        line.end(changed.as_ref().map(|revision| Some(*revision)));
        changed
    }

    /// What `permit` may see of users, roles and quotas as of now.
    pub(crate) async fn visible(
        &self,
        permit: &Permit,
        deadline: Instant,
    ) -> Result<VisibleAccess, RequestError> {
        let view =
            self.access.readable(permit, Need::AnyUser, Consistency::Linearizable, deadline).await?.view();
        Ok(VisibleAccess { view, principal: permit.principal.clone() })
    }

    /// Whether `user`, or else the caller, has these rights on `keys`.
    pub(crate) async fn would_allow(
        &self,
        permit: &Permit,
        user: Option<&str>,
        (rights, keys): (&[Right], &Keys),
        deadline: Instant,
    ) -> Result<bool, RequestError> {
        let visible = self.visible(permit, deadline).await?;
        let view = &visible.view;
        let principal = match user {
            None => permit.principal.clone(),
            Some(name) if !visible.shows_user(name) => return Err(self.access.deny(permit)),
            Some(name) if user_named(view.access(), name).is_none() => {
                return Err(AccessError::UserNotFound.into());
            }
            Some(name) => Principal::User { name: name.into(), login: None },
        };
        Ok(rights.iter().all(|right| view.authorize(&principal, Need::Keys(*right, keys)).is_ok()))
    }

    /// Makes `desired` the declared access, with one entry if it differs. Returns what changed, for people.
    ///
    /// # Errors
    /// The declaration is refused or was not applied, or that is not known.
    pub async fn apply_declaration(&self, desired: &DesiredAccess) -> Result<Vec<String>, RequestError> {
        self.reconcile(&Permit::member(), desired, false).await
    }

    /// As [`UserOps::apply_declaration`], for a client. A dry run only says what would change.
    pub(crate) async fn declare(
        &self,
        permit: &Permit,
        desired: &DesiredAccess,
        is_dry_run: bool,
    ) -> Result<Vec<String>, RequestError> {
        if self.access.auth.settings.has_own_declaration {
            let detail =
                "this cluster's access control is declared in its Helm values, which would undo the change";
            return Err(RequestError::new(ErrorCode::Invalid, detail));
        }
        self.reconcile(permit, desired, is_dry_run).await
    }

    async fn reconcile(
        &self,
        permit: &Permit,
        DesiredAccess { declaration, passwords, rotating }: &DesiredAccess,
        is_dry_run: bool,
    ) -> Result<Vec<String>, RequestError> {
        let hashing = TIME_PER_PASSWORD.saturating_mul(u32::try_from(passwords.len()).unwrap_or(u32::MAX));
        let deadline = Instant::now() + self.local.settings.request_timeout + hashing;
        self.local.read_barrier(deadline).await?;
        let (view, mut declaration) = (self.local.handle()?.access(), declaration.clone());
        self.access.judge(&view, permit, Need::Root)?;
        for (name, user) in &mut declaration.users {
            let Some(password) = passwords.get(name) else { continue };
            // A new salt would void the user's tokens.
            let known = user_named(view.access(), name).and_then(User::password_hash);
            let is_same = known.is_some()
                && self
                    .access
                    .auth
                    .passwords
                    .verify((None, Payer::default()), (password, known), &false.into(), deadline)
                    .await?;
            user.password_hash =
                if is_same { known.cloned() } else { Some(self.hash_password(password, deadline).await?) };
        }
        let change = if rotating.is_empty() {
            AccessChange::Declare(Box::new(declaration))
        } else {
            AccessChange::DeclareRotating(Box::new(declaration), rotating.clone())
        };
        let next = view.access().changed(&change)?;
        if next.is_enabled()
            && !next.users().values().any(User::is_root)
            && self.access.auth.members_token().is_none()
        {
            let detail = "the cluster would have no administrator: declare a user with the role `root`, or give the \
                 members a secret with --peer-secret-file";
            return Err(RequestError::new(ErrorCode::Invalid, detail));
        }
        if next != *view.access() && !is_dry_run {
            self.change(permit, change, deadline).await?;
        }
        Ok(differences(view.access(), &next))
    }
}
