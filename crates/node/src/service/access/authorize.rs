//! The check that every request passes, and the permit that it yields.
//!
//! [`AccessOps::authorize`] authenticates a request and checks what its route needs. The methods that touch keys take the
//! [`Permit`], and check it against the very state that they read. Apply checks each write once more.

use std::sync::{Arc, OnceLock};

use kuberaft_client::client::internal::Exposure;
use kuberaft_core::kv::View;
use kuberaft_core::kv::access::{AccessError, Need, Principal};
use kuberaft_core::membership::{AdminError, AdminReason};
use kuberaft_runtime::driver::{RoleName, StoreGuard};
use kuberaft_types::Consistency;
use kuberaft_types::internal::Backoff;
use tokio::time::{Instant, sleep};

use super::AccessOps;
use super::administrators::Caller;
use super::login::{Credentials, Presented};
use crate::credentials::SignedToken;
use crate::ledger::Holder;
use crate::service::audit::{AuditLevel, Subject};
use crate::service::explain::missing;
use crate::service::permit::{AuditedCall, RouteNeed};
use crate::service::{ErrorCode, OpenTo, Permit, RequestError};
use crate::traffic::{RequestStage, RequestTrace};

/// Characters of a path that the audit log shows.
const CALL_CHARS_MAX: usize = 256;

impl AccessOps {
    /// Authenticates a request for `call`, which is its method and path, and checks what the route needs.
    pub(crate) async fn authorize(
        &self,
        credentials: Credentials<'_>,
        call: (&str, &str),
        route: RouteNeed,
        trace: &RequestTrace,
        deadline: Instant,
    ) -> Result<Permit, RequestError> {
        let named = || {
            let name = format!("{} {:.CALL_CHARS_MAX$}", call.0, call.1).trim_start().into();
            Arc::new(AuditedCall { name, change: OnceLock::new() })
        };
        let (call, connection) = (self.audit.log.is_on().then(named), credentials.connection);
        let mut permit =
            Permit { address: credentials.address, call, trace: trace.clone(), ..Permit::default() };
        permit.is_trusted = credentials.caller.is_local || self.is_certified(credentials.caller);
        if route == RouteNeed::Nothing {
            // A login claims the connection for its user.
            (permit.holder, permit.connection) =
                (self.claim(&Principal::Anonymous, connection), connection.cloned());
            return Ok(permit);
        }
        // In an empty state, authentication is disabled and no user is known.
        if route.needs_state() && !self.local.knows_access() {
            self.local.handle()?;
            self.local.await_state(deadline).await?;
        }
        if let (Some(Presented::Token(token)), true) = (&credentials.secret, credentials.is_for_stream) {
            permit.token = Some((*token).into());
        }
        permit.may_set_up = route == RouteNeed::Change
            && credentials.caller.is_local
            && !self.auth.settings.has_own_declaration;
        let had_state = self.local.knows_access();
        let mut identified = self.authenticate(&permit, &credentials, deadline).await;
        // That failure would be returned after the real state has arrived.
        if identified.is_err() && !had_state && route != RouteNeed::Open {
            self.local.await_state(deadline).await?;
            identified = Box::pin(self.authenticate(&permit, &credentials, deadline)).await;
        }
        match identified {
            Ok(identified) => (permit.principal, permit.method) = identified,
            Err(failure) => permit.failure = Some(Arc::new(failure)),
        }
        if let Principal::User { name, .. } = &permit.principal {
            trace.set_user(name);
        }
        let is_for_keys = matches!(route, RouteNeed::User | RouteNeed::Deferred);
        if is_for_keys && self.prepares_closing() {
            self.prepare_closing(&permit, &credentials, route)?;
        }
        let checked = match route {
            RouteNeed::Nothing | RouteNeed::Open | RouteNeed::Deferred => Ok(()),
            RouteNeed::Optional => Box::pin(self.check_credentials(&permit, deadline)).await,
            RouteNeed::User => self.check(&permit, Need::AnyUser, deadline).await,
            _ => Box::pin(self.check_root(&permit, credentials.caller, route, deadline)).await,
        };
        permit.holder = self.claim(&permit.principal, connection);
        if checked.is_ok() && permit.may_set_up && permit.holder == Holder::Strangers {
            permit.holder = Holder::Members;
        }
        self.audit.await_room(&permit, deadline).await?;
        checked.map_err(|refusal| self.refuse(&permit, refusal)).map(|()| permit)
    }

    /// Notes a client that would be locked out if authentication or TLS were required.
    fn prepare_closing(
        &self,
        permit: &Permit,
        credentials: &Credentials<'_>,
        route: RouteNeed,
    ) -> Result<(), RequestError> {
        let is_open = permit.principal == Principal::Anonymous && !self.needs_credentials();
        // A client that has logged in must do so again when its token expires. It would go on as an anonymous one otherwise.
        if is_open
            && route == RouteNeed::User
            && matches!(credentials.secret, Some(Presented::Token(token)) if SignedToken::parse(token).is_some())
            && let Some(failure) = permit.failure()
            && failure.code == ErrorCode::Denied(AccessError::InvalidToken)
        {
            return Err(failure.clone());
        }
        if let Some((address, connection)) = credentials.address.zip(credentials.connection) {
            if is_open {
                self.auth.exposed.note(Exposure::Anonymous, address.ip(), connection);
            }
            let is_served = is_open || permit.principal != Principal::Anonymous;
            // `kubectl exec` and `--kube` come over loopback, and switch to TLS by themselves.
            if is_served && !credentials.is_encrypted && !credentials.caller.is_local {
                self.auth.exposed.note(Exposure::Unencrypted, address.ip(), connection);
            }
        }
        Ok(())
    }

    /// Records a refusal, and returns it.
    pub(crate) fn refuse(&self, permit: &Permit, refusal: RequestError) -> RequestError {
        self.audit.note(permit, AuditLevel::All, Subject::None, Err(&refusal));
        refusal
    }

    /// A certificate or a service account that names no user passes, so that it can learn who it is taken for.
    async fn check_credentials(&self, permit: &Permit, deadline: Instant) -> Result<(), RequestError> {
        if permit.failure.is_none() && !matches!(permit.principal, Principal::User { login: Some(_), .. }) {
            return Ok(());
        }
        let view = self.latest(deadline).await?;
        view.authorize(&permit.principal, Need::AnyUser).map_err(|refusal| permit.explain(refusal))
    }

    async fn check_root(
        &self,
        permit: &Permit,
        caller: Caller<'_>,
        route: RouteNeed,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_member = permit.principal == Principal::Member;
        if self.local.is_auth_enabled() {
            if !is_member && self.local.has_quorum() && route != RouteNeed::Change {
                self.local.read_barrier(deadline).await?;
            }
        } else if route != RouteNeed::Root
            && let Err(refusal) = self.require_administrator(caller)
        {
            // A user's credentials may be ahead of this member's state.
            let may_be_ahead = matches!(permit.principal, Principal::User { .. }) && self.local.has_quorum();
            if !may_be_ahead
                || self.local.read_barrier(deadline).await.is_err()
                || !self.local.is_auth_enabled()
            {
                return Err(refusal);
            }
        }
        if route == RouteNeed::Membership && !is_member {
            self.catch_up_as_follower(deadline).await?;
        }
        self.check(permit, Need::Root, deadline).await
    }

    /// A member that has just joined has an empty state, in which authentication is disabled. Waits through an election.
    async fn catch_up_as_follower(&self, deadline: Instant) -> Result<(), RequestError> {
        let replica = self.local.handle()?;
        let mut backoff = Backoff::LEADER;
        while replica.status().role != RoleName::Leader || !self.local.knows_access() {
            let pause = backoff.pause();
            match self.local.read_barrier(deadline).await {
                Ok(()) => break,
                Err(_) if Instant::now() + pause < deadline => sleep(pause).await,
                Err(error) => return Err(AdminError::new(AdminReason::NoLeader, error.detail).into()),
            }
        }
        Ok(())
    }

    /// Whether `permit` may see the names and usage of all tenants.
    pub(crate) fn may_see_tenants(&self, permit: &Permit) -> bool {
        self.local.knows_access() && self.is_root(permit)
    }

    /// Whether `permit` may do what root may, as far as this node has applied.
    pub(in crate::service) fn is_root(&self, permit: &Permit) -> bool {
        self.local.handle().is_ok_and(|replica| self.judge(&replica.access(), permit, Need::Root).is_ok())
    }

    /// Whether the sender of a request may change members and leaders, as far as this node knows.
    pub(crate) fn may_administer(&self, permit: &Permit, caller: Caller<'_>) -> bool {
        let is_root = |view: Arc<View>| self.judge(&view, permit, Need::Root).is_ok();
        (self.local.is_auth_enabled() || self.require_administrator(caller).is_ok())
            && self.local.handle().ok().is_none_or(|replica| is_root(replica.access()))
    }

    /// Checks a permit against `view`.
    pub(in crate::service) fn judge(
        &self,
        view: &View,
        permit: &Permit,
        need: Need<'_>,
    ) -> Result<(), RequestError> {
        let open_to =
            if permit.may_set_up && matches!(need, Need::Root) { OpenTo::Everyone } else { self.open_to() };
        let judged = permit.judge(view, open_to, |principal| view.authorize(principal, need));
        judged.map_err(|refusal| refusal.naming_permission(|| missing(view, &permit.principal, need)))
    }

    /// Checks a need that is not about leases, without waiting for apply.
    pub(in crate::service) async fn check(
        &self,
        permit: &Permit,
        need: Need<'_>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // Without a replica, there is only the log level to protect. Whatever else has passed is checked again.
        let Some(running) = self.local.state.running.get() else { return Ok(()) };
        match self.judge(&running.replica.access(), permit, need) {
            Ok(()) => Ok(()),
            Err(refusal) => {
                Box::pin(self.catch_up_before(refusal, deadline)).await?;
                self.judge(&running.replica.access(), permit, need)
            }
        }
    }

    /// This node may not have applied a grant yet that its client already knows of. Without a quorum, its own state decides.
    pub(in crate::service) async fn catch_up_before(
        &self,
        refusal: RequestError,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // A password that was not checked in time has used up the deadline, and the barrier would hide that.
        if self.local.has_quorum() && refusal.code.general() != ErrorCode::Overloaded {
            self.local.read_barrier(deadline).await
        } else {
            Err(refusal)
        }
    }

    /// The state, once it is as fresh as `consistency` asks, if the permit meets `need` in that very state.
    pub(in crate::service) async fn readable(
        &self,
        permit: &Permit,
        need: Need<'_>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<StoreGuard<'_>, RequestError> {
        permit.trace.enter(RequestStage::ReadIndex);
        let checked = |store| {
            permit.trace.enter(RequestStage::Response);
            self.judge(&store as &StoreGuard<'_>, permit, need).map(|()| store)
        };
        if consistency == Consistency::Linearizable {
            return checked(self.following.current(deadline).await?);
        }
        let refusal = match checked(self.local.fresh(consistency, deadline).await?) {
            Err(refusal) => refusal,
            decided => return decided,
        };
        Box::pin(self.catch_up_before(refusal, deadline)).await?;
        checked(self.local.loaded_store(deadline).await?)
    }
}
