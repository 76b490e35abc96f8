//! The check that every request passes, and the permit that it yields.
//!
//! [`AccessOps::authorize`] authenticates a request and checks what its route needs. The methods that touch keys take the
//! [`Permit`], and check it against the very state that they read. Apply checks each write once more.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use kuberaft_types::internal::{Backoff, shown_name};
use tokio::time::{Instant, sleep};

use super::explain::missing;
use super::login::{Credentials, Presented};
use crate::credentials::source_of;
use crate::driver::{RoleName, StoreGuard, WriteSource};
use crate::kv::View;
use crate::kv::access::{AccessError, Need, Principal};
use crate::ledger::{ConnectionAccount, Holder};
use crate::membership::{AdminError, AdminReason};
use crate::service::audit::{AuditLevel, Subject};
use crate::service::{AccessOps, Caller, ErrorCode, RequestError, RequestFailure};
use crate::traffic::{RequestStage, RequestTrace};
use crate::types::Consistency;

/// Characters of a path that the audit log shows.
const CALL_CHARS_MAX: usize = 256;

/// Who may use a route or a gRPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteNeed {
    /// Everyone. Credentials are not looked at.
    Nothing,
    /// Everyone, at any time. Valid credentials decide who is charged, and may show more.
    Open,
    /// Everyone, but credentials that come must be valid while authentication is enabled.
    Optional,
    /// Everyone reaches the handler, which refuses each part of the request in its own way.
    Deferred,
    /// A user. What it may do with keys is checked by the method that it calls.
    User,
    /// The role `root`; everyone while authentication is disabled.
    Root,
    /// The role `root`; an [administrator](crate::service::Service::check_administrator) while authentication is disabled. This node serves
    /// it by itself, also without a quorum.
    Administrator,
    /// The same, for a periodic report that changes no stored state. It would flood the audit log, so only refusals go there.
    Report,
    /// The same, for a change of members or leaders. The leader trusts this node's check, which must see the latest state.
    Membership,
    /// The same, for a change that apply checks again and that writes its own line to the audit log.
    Change,
}

impl RouteNeed {
    /// Whether a request waits until this node knows the access state. The log level must work on a node that cannot join, and
    /// the other routes that do not wait here check again behind a read barrier.
    fn needs_state(self) -> bool {
        matches!(self, Self::Optional | Self::User | Self::Root | Self::Report | Self::Change)
    }

    /// The level at which the route itself is audited.
    pub(crate) fn audit_level(self) -> Option<AuditLevel> {
        match self {
            Self::Administrator | Self::Membership => Some(AuditLevel::Admin),
            Self::Root => Some(AuditLevel::All),
            Self::Nothing
            | Self::Open
            | Self::Optional
            | Self::Deferred
            | Self::User
            | Self::Report
            | Self::Change => None,
        }
    }
}

/// How a request was authenticated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    #[default]
    None,
    Password,
    Token,
    Jwt,
    ServiceAccount,
    Certificate,
    MembersSecret,
    /// The node acts by itself.
    Node,
}

impl AuthMethod {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Password => "password",
            Self::Token => "token",
            Self::Jwt => "jwt",
            Self::ServiceAccount => "service_account",
            Self::Certificate => "certificate",
            Self::MembersSecret => "members_secret",
            Self::Node => "node",
        }
    }
}

/// Proof that a request passed [`AccessOps::authorize`]. The default is that of a request without credentials, so code that loses
/// its permit is refused.
#[derive(Clone, Default)]
pub(crate) struct Permit {
    pub(in crate::service) principal: Principal,
    pub(in crate::service) method: AuthMethod,
    /// Why the credentials are not valid. It counts only once a check needs a user.
    failure: Option<Arc<RequestError>>,
    address: Option<SocketAddr>,
    /// `None` without an audit log.
    pub(in crate::service) call: Option<Arc<AuditedCall>>,
    pub(super) holder: Holder,
    pub(super) connection: Option<Arc<ConnectionAccount>>,
    /// The token of a stream, which may expire before the stream's next request.
    pub(super) token: Option<Arc<str>>,
    /// It may set up authentication on a node that requires it.
    may_set_up: bool,
    /// Its write is proposed again if a change of leaders has dropped it. etcd's clients never repeat a write themselves.
    pub(crate) waits_for_leader: bool,
    pub(crate) trace: RequestTrace,
}

/// What the audit log says of a request.
pub(in crate::service) struct AuditedCall {
    /// The method and path.
    pub(in crate::service) name: String,
    /// Set by a handler whose route writes the line.
    pub(in crate::service) change: OnceLock<String>,
}

impl Permit {
    /// For what the node does by itself.
    pub(in crate::service) fn member() -> Self {
        Self {
            principal: Principal::Member,
            holder: Holder::Members,
            method: AuthMethod::Node,
            ..Self::default()
        }
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.principal
    }

    pub(crate) fn method(&self) -> AuthMethod {
        self.method
    }

    pub(in crate::service) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Its address, as far as a client cannot choose it.
    pub(in crate::service) fn network(&self) -> Option<IpAddr> {
        self.address.map(|address| source_of(address.ip()))
    }

    /// Who is charged for what the request holds.
    pub(crate) fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Tells the audit log what an administrator's request changes. Call it first, since the client may hang up.
    pub(crate) fn describe_change(&self, change: impl FnOnce() -> String) {
        if let Some(call) = &self.call {
            call.change.get_or_init(change);
        }
    }

    /// Whose share its writes count against: the user's or, without one, the connection's.
    pub(in crate::service) fn source(&self) -> WriteSource {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        match &self.principal {
            _ if self.method == AuthMethod::Node => WriteSource::System,
            Principal::User { name, .. } => WriteSource::Client(hasher.hash_one(name)),
            Principal::Anonymous | Principal::Member => {
                WriteSource::Connection(hasher.hash_one(self.address))
            }
        }
    }

    /// Why the credentials that came are not valid.
    pub(crate) fn failure(&self) -> Option<&RequestError> {
        self.failure.as_deref()
    }

    /// Puts a refusal of this permit into the words that help its client most.
    pub(crate) fn explain(&self, refusal: AccessError) -> RequestError {
        match (refusal, &self.principal, self.failure()) {
            (AccessError::NoCredentials, _, Some(failure))
                if failure.failure == RequestFailure::Denied(AccessError::NotEnabled) =>
            {
                let detail = "authentication was enabled while the request was under way: send it again";
                RequestError::new(ErrorCode::NoLeader, detail)
            }
            (AccessError::NoCredentials, _, Some(failure)) => failure.clone(),
            (AccessError::InvalidToken, ..) if self.method == AuthMethod::Jwt => AccessError::OldToken.into(),
            (AccessError::InvalidToken, ..) => {
                RequestError::refused(refusal, "its user has changed since the login: log in again")
            }
            (AccessError::PermissionDenied, Principal::User { name, .. }, _) => {
                let name = shown_name(name);
                RequestError::refused(refusal, format_args!("the roles of user \"{name}\" do not allow this"))
            }
            _ => refusal.into(),
        }
    }

    /// Runs `check` on `view` for this principal. With `is_required`, a state without authentication serves only members.
    pub(in crate::service) fn judge(
        &self,
        view: &View,
        is_required: bool,
        check: impl FnOnce(&Principal) -> Result<(), AccessError>,
    ) -> Result<(), RequestError> {
        if is_required && !view.access().is_enabled() && self.principal != Principal::Member {
            let how = "enable it from a member's own machine, or with --peer-secret-file";
            return Err(RequestError::refused(AccessError::NotEnabledYet, how));
        }
        check(&self.principal).map_err(|refusal| self.explain(refusal))
    }
}

impl<'a> AccessOps<'a> {
    /// Authenticates a request for `call`, which is its method and path, and checks what the route needs.
    pub(crate) async fn authorize(
        self,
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
        let (call, connection) = (self.0.audit.is_on().then(named), credentials.connection);
        let mut permit =
            Permit { address: credentials.address, call, trace: trace.clone(), ..Permit::default() };
        if route == RouteNeed::Nothing {
            // A login claims the connection for its user.
            (permit.holder, permit.connection) =
                (self.claim(&Principal::Anonymous, connection), connection.cloned());
            return Ok(permit);
        }
        // In an empty state, authentication is disabled and no user is known.
        if route.needs_state() && !self.knows_access() {
            self.0.running()?;
            self.0.lifecycle().await_state(deadline).await?;
        }
        if let (Some(Presented::Token(token)), true) = (&credentials.secret, credentials.is_for_stream) {
            permit.token = Some((*token).into());
        }
        permit.may_set_up = route == RouteNeed::Change
            && credentials.caller.is_local
            && !self.0.auth.settings.has_own_declaration;
        let had_state = self.knows_access();
        let mut identified = self.authenticate(&permit, &credentials, deadline).await;
        // That failure would be returned after the real state has arrived.
        if identified.is_err() && !had_state && route != RouteNeed::Open {
            self.0.lifecycle().await_state(deadline).await?;
            identified = Box::pin(self.authenticate(&permit, &credentials, deadline)).await;
        }
        match identified {
            Ok(identified) => (permit.principal, permit.method) = identified,
            Err(failure) => permit.failure = Some(Arc::new(failure)),
        }
        if let Principal::User { name, .. } = &permit.principal {
            trace.set_user(name);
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
        self.0.audit().await_room(&permit, deadline).await?;
        checked.map_err(|refusal| self.refuse(&permit, refusal)).map(|()| permit)
    }

    /// Records a refusal, and returns it.
    pub(crate) fn refuse(self, permit: &Permit, refusal: RequestError) -> RequestError {
        self.0.audit().note(permit, AuditLevel::All, Subject::None, Err(&refusal));
        refusal
    }

    /// A certificate or a service account that names no user passes, so that it can learn who it is taken for.
    async fn check_credentials(self, permit: &Permit, deadline: Instant) -> Result<(), RequestError> {
        if permit.failure.is_none() && !matches!(permit.principal, Principal::User { login: Some(_), .. }) {
            return Ok(());
        }
        let view = self.latest(deadline).await?;
        view.authorize(&permit.principal, Need::AnyUser).map_err(|refusal| permit.explain(refusal))
    }

    async fn check_root(
        self,
        permit: &Permit,
        caller: Caller<'_>,
        route: RouteNeed,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_member = permit.principal == Principal::Member;
        if self.is_enabled() {
            if !is_member && self.0.has_quorum() && route != RouteNeed::Change {
                self.0.keys().read_barrier(deadline).await?;
            }
        } else if route != RouteNeed::Root
            && let Err(refusal) = self.require_administrator(caller)
        {
            // A user's credentials may be ahead of this member's state.
            let may_be_ahead = matches!(permit.principal, Principal::User { .. }) && self.0.has_quorum();
            if !may_be_ahead || self.0.keys().read_barrier(deadline).await.is_err() || !self.is_enabled() {
                return Err(refusal);
            }
        }
        if route == RouteNeed::Membership && !is_member {
            self.catch_up_as_follower(deadline).await?;
        }
        self.check(permit, Need::Root, deadline).await
    }

    /// A member that has just joined has an empty state, in which authentication is disabled. Waits through an election.
    async fn catch_up_as_follower(self, deadline: Instant) -> Result<(), RequestError> {
        let replica = self.0.handle()?;
        let mut backoff = Backoff::LEADER;
        while replica.status().role != RoleName::Leader || !self.knows_access() {
            let pause = backoff.pause();
            match self.0.keys().read_barrier(deadline).await {
                Ok(()) => break,
                Err(_) if Instant::now() + pause < deadline => sleep(pause).await,
                Err(error) => return Err(AdminError::new(AdminReason::NoLeader, error.detail).into()),
            }
        }
        Ok(())
    }

    /// Whether this node's state tells who may do what. It does not while the node joins, and may not after a crash.
    pub(crate) fn knows_access(self) -> bool {
        self.0.running.get().is_some() && self.0.oversight.is_complete()
    }

    /// Whether `permit` may see the names and usage of all tenants.
    pub(crate) fn may_see_tenants(self, permit: &Permit) -> bool {
        self.knows_access() && self.is_root(permit)
    }

    /// Whether `permit` may do what root may, as far as this node has applied.
    pub(in crate::service) fn is_root(self, permit: &Permit) -> bool {
        self.0.handle().is_ok_and(|replica| self.judge(&replica.access(), permit, Need::Root).is_ok())
    }

    /// Whether requests need a user, as far as this node has applied.
    pub(crate) fn is_enabled(self) -> bool {
        self.0.handle().is_ok_and(|replica| replica.access().access().is_enabled())
    }

    /// Whether the sender of a request may change members and leaders, as far as this node knows.
    pub(crate) fn may_administer(self, permit: &Permit, caller: Caller<'_>) -> bool {
        let is_root = |view: Arc<View>| self.judge(&view, permit, Need::Root).is_ok();
        (self.is_enabled() || self.require_administrator(caller).is_ok())
            && self.0.handle().ok().is_none_or(|replica| is_root(replica.access()))
    }

    /// Checks a permit against `view`.
    pub(in crate::service) fn judge(
        self,
        view: &View,
        permit: &Permit,
        need: Need<'_>,
    ) -> Result<(), RequestError> {
        let is_required = self.is_required() && !(permit.may_set_up && matches!(need, Need::Root));
        let judged = permit.judge(view, is_required, |principal| view.authorize(principal, need));
        judged.map_err(|refusal| refusal.naming_permission(|| missing(view, &permit.principal, need)))
    }

    /// Checks a need that is not about leases, without waiting for apply.
    pub(in crate::service) async fn check(
        self,
        permit: &Permit,
        need: Need<'_>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // Without a replica, there is only the log level to protect. Whatever else has passed is checked again.
        let Some(running) = self.0.running.get() else { return Ok(()) };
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
        self,
        refusal: RequestError,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // A password that was not checked in time has used up the deadline, and the barrier would hide that.
        if self.0.has_quorum() && refusal.code() != ErrorCode::Overloaded {
            self.0.keys().read_barrier(deadline).await
        } else {
            Err(refusal)
        }
    }

    /// The state, once it is as fresh as `consistency` asks, if the permit meets `need` in that very state.
    pub(in crate::service) async fn readable(
        self,
        permit: &Permit,
        need: Need<'_>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<StoreGuard<'a>, RequestError> {
        permit.trace.enter(RequestStage::ReadIndex);
        let checked = |store| {
            permit.trace.enter(RequestStage::Response);
            self.judge(&store as &StoreGuard<'_>, permit, need).map(|()| store)
        };
        if consistency == Consistency::Linearizable {
            return checked(self.0.keys().current(deadline).await?);
        }
        let refusal = match checked(self.0.keys().fresh(consistency, deadline).await?) {
            Err(refusal) => refusal,
            decided => return decided,
        };
        Box::pin(self.catch_up_before(refusal, deadline)).await?;
        checked(self.0.keys().loaded_store(deadline).await?)
    }
}
