//! Who asks, and what they may do. Here is how a node authenticates clients, and the state that it keeps for that.

pub(super) mod administrators;
mod authorize;
mod exposure;
pub(super) mod login;
mod logout;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_client::client::internal::ExposedClient;
use kuberaft_core::kv::View;
use kuberaft_core::kv::access::{AccessError, Need, Principal};
use parking_lot::RwLock;
use tokio::time::Instant;

use self::administrators::VerifyToken;
use self::exposure::ExposedClients;
use super::audit::AuditOps;
use super::follow::FollowOps;
use super::local::LocalReplica;
use super::meters::MeterOps;
use super::proposals::ProposalOps;
use super::{OpenTo, Permit, RequestError};
use crate::credentials::{JwtSettings, Passwords, ServiceAccounts, TokenSigner, VerifiedTokens};
use crate::ledger::{ConnectionAccount, Holder, Ledger, Resource};

/// How a node authenticates clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuthSettings {
    /// Who gets keys while authentication is disabled. Default: everyone.
    pub open_to: OpenTo,
    /// Clients may leave out their certificates, so one proves less: its CA may also sign for other services. Default false.
    pub is_certificate_optional: bool,
    /// This node's own configuration holds the declaration, so the API takes none. Default false.
    pub has_own_declaration: bool,
    /// How long a password's token is valid after its last use. Default five minutes.
    pub token_ttl: Duration,
    /// Issue and accept JWTs. Default: the members' own tokens.
    pub jwt: Option<JwtSettings>,
    /// The cost of new password hashes. Default 10.
    pub bcrypt_cost: u32,
}

impl Default for AuthSettings {
    fn default() -> Self {
        let token_ttl = Duration::from_mins(5);
        Self {
            open_to: OpenTo::Everyone,
            is_certificate_optional: false,
            has_own_declaration: false,
            token_ttl,
            jwt: None,
            bcrypt_cost: 10,
        }
    }
}

pub(super) struct Authenticator {
    pub(super) settings: AuthSettings,
    pub(super) passwords: Arc<Passwords>,
    signer: TokenSigner,
    /// Held while the signer's key is proposed.
    registering: tokio::sync::Mutex<()>,
    tokens: VerifiedTokens,
    exposed: ExposedClients,
    pub(super) service_accounts: OnceLock<Arc<ServiceAccounts>>,
    pub(super) members_token: RwLock<Option<VerifyToken>>,
}

impl Authenticator {
    pub(super) fn new(settings: AuthSettings, ledger: &Ledger) -> Self {
        let [for_passwords, for_tokens] = [(); 2].map(|()| {
            let mut seed = [0; 32];
            getrandom::fill(&mut seed).expect("the system has random numbers");
            seed
        });
        Self {
            passwords: Passwords::new(
                settings.bcrypt_cost,
                &for_passwords,
                ledger.of(Resource::PasswordChecks).shared(),
            ),
            signer: TokenSigner::from_seed(&for_tokens),
            registering: tokio::sync::Mutex::default(),
            tokens: VerifiedTokens::default(),
            exposed: ExposedClients::default(),
            service_accounts: OnceLock::new(),
            members_token: RwLock::default(),
            settings,
        }
    }

    /// Returns the test for a token that is derived from the members' secret.
    pub(super) fn members_token(&self) -> Option<VerifyToken> {
        self.members_token.read().clone()
    }
}

/// Finds out who asks, and what they may do.
pub(crate) struct AccessOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) proposals: Arc<ProposalOps>,
    pub(super) following: Arc<FollowOps>,
    pub(super) auth: Arc<Authenticator>,
}

impl AccessOps {
    pub(super) fn open_to(&self) -> OpenTo {
        self.auth.settings.open_to
    }

    /// Whether all clients are refused while authentication is disabled.
    pub(super) fn is_required(&self) -> bool {
        match self.local.handle() {
            Ok(replica) if self.open_to() == OpenTo::AsDeclared => {
                self.open_to().admits_nobody(&replica.access())
            }
            _ => matches!(self.open_to(), OpenTo::AsDeclared | OpenTo::Nobody),
        }
    }

    fn needs_credentials(&self) -> bool {
        self.local.is_auth_enabled() || self.is_required()
    }

    /// Whether this node belongs to a release, which is meant to be closed without a failed request. Such a node verifies
    /// passwords while it is open, and notes the clients that would be locked out.
    pub(crate) fn prepares_closing(&self) -> bool {
        self.auth.settings.has_own_declaration
    }

    /// Returns the recent clients of this member that were anonymous or unencrypted.
    pub(super) fn exposed_clients(&self) -> Vec<ExposedClient> {
        self.auth.exposed.report(Instant::now(), self.local.is_auth_enabled())
    }

    pub(crate) fn open_account(&self) -> Arc<ConnectionAccount> {
        ConnectionAccount::open(&self.local.ledger, self.needs_credentials())
    }

    /// Returns who is charged for the requests of `principal`, and gives it their connection.
    fn claim(&self, principal: &Principal, connection: Option<&Arc<ConnectionAccount>>) -> Holder {
        let view = self.local.state.running.get().map(|running| running.replica.access());
        let holder = match (principal, view.filter(|view| view.access().is_enabled())) {
            (Principal::Member, _) => Holder::Members,
            (Principal::User { name, .. }, Some(view))
                if view.authorize(principal, Need::AnyUser).is_ok() =>
            {
                let is_root = view.authorize(principal, Need::Root).is_ok();
                if is_root { Holder::Administrator(Arc::clone(name)) } else { Holder::User(Arc::clone(name)) }
            }
            (_, None) if !self.is_required() => {
                connection.map_or_else(Holder::default, |connection| Holder::Connection(connection.id()))
            }
            _ => Holder::Strangers,
        };
        if let Some(connection) = connection {
            connection.claim(&holder);
        }
        holder
    }

    /// Whether keys are refused until authentication is enabled here. A follower cannot enable it: it has its source's users.
    pub(crate) fn awaits_auth(&self) -> bool {
        let is_own =
            self.local.handle().is_ok_and(|replica| !replica.access().access().follow().is_passive());
        self.is_required() && is_own && !self.local.is_auth_enabled()
    }

    /// Returns a test of whether `permit` may learn that a lease is a certain user's.
    pub(crate) fn shows_lease_user(&self, permit: &Permit) -> impl Fn(&str) -> bool + use<> {
        let (is_root, principal) = (self.is_root(permit), permit.principal().clone());
        move |user| is_root || matches!(&principal, Principal::User { name, .. } if **name == *user)
    }

    /// Users and roles as of now or, without a quorum, as this node has them. Clients must be able to log in and see a
    /// node's status during an outage.
    pub(crate) async fn latest(&self, deadline: Instant) -> Result<Arc<View>, RequestError> {
        let replica = self.local.handle()?;
        self.local.await_state(deadline).await?;
        if self.local.has_quorum() {
            self.local.read_barrier(deadline).await?;
        }
        Ok(replica.access())
    }

    /// Refuses a request that its handler found to be outside of what `permit` may see.
    pub(crate) fn deny(&self, permit: &Permit) -> RequestError {
        self.refuse(
            permit,
            permit.explain(AccessError::PermissionDenied).naming_permission(|| Some("the role root".into())),
        )
    }

    /// Refuses `permit` unless it holds the role `root`.
    pub(crate) async fn require_root(&self, permit: &Permit, deadline: Instant) -> Result<(), RequestError> {
        self.check(permit, Need::Root, deadline).await.map_err(|refusal| self.refuse(permit, refusal))
    }
}
