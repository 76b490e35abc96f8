//! Who asks, and what they may do. Here is how a node authenticates clients, and the state that it keeps for that.

pub(super) mod administrators;
mod differences;
pub(super) mod explain;
pub(super) mod login;
pub(super) mod permit;
pub(super) mod users;

use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use super::{AccessOps, AuditLog, Service, VerifyToken};
use crate::credentials::{JwtSettings, Passwords, ServiceAccounts, TokenSigner, VerifiedTokens};
use crate::kv::access::{Need, Principal};
use crate::ledger::{ConnectionAccount, Holder, Ledger, Resource};

/// How a node authenticates clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuthSettings {
    /// Serve no key while authentication is disabled. Default false.
    pub is_required: bool,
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
        Self { is_required: false, has_own_declaration: false, token_ttl, jwt: None, bcrypt_cost: 10 }
    }
}

pub(super) struct Authenticator {
    settings: AuthSettings,
    passwords: Arc<Passwords>,
    signer: TokenSigner,
    /// Held while the signer's key is proposed.
    registering: tokio::sync::Mutex<()>,
    tokens: VerifiedTokens,
    service_accounts: OnceLock<Arc<ServiceAccounts>>,
    members_token: RwLock<Option<VerifyToken>>,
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
            service_accounts: OnceLock::new(),
            members_token: RwLock::default(),
            settings,
        }
    }

    /// Returns the test for a token that is derived from the members' secret.
    fn members_token(&self) -> Option<VerifyToken> {
        self.members_token.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl AccessOps<'_> {
    /// Whether keys are refused while authentication is disabled.
    pub(super) fn is_required(self) -> bool {
        self.0.auth.settings.is_required
    }

    fn needs_credentials(self) -> bool {
        self.0.auth.settings.is_required || self.is_enabled()
    }

    pub(crate) fn open_account(self) -> Arc<ConnectionAccount> {
        ConnectionAccount::open(&self.0.ledger, self.needs_credentials())
    }

    /// Returns who is charged for the requests of `principal`, and gives it their connection.
    fn claim(self, principal: &Principal, connection: Option<&Arc<ConnectionAccount>>) -> Holder {
        let view = self.0.running.get().map(|running| running.replica.access());
        let holder = match (principal, view.filter(|view| view.access().is_enabled())) {
            (Principal::Member, _) => Holder::Members,
            (Principal::User { name, .. }, Some(view))
                if view.authorize(principal, Need::AnyUser).is_ok() =>
            {
                let is_root = view.authorize(principal, Need::Root).is_ok();
                if is_root { Holder::Administrator(Arc::clone(name)) } else { Holder::User(Arc::clone(name)) }
            }
            (_, None) if !self.0.auth.settings.is_required => {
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
    pub(crate) fn awaits_auth(self) -> bool {
        let is_own = self.0.handle().is_ok_and(|replica| !replica.access().access().follow().is_passive());
        self.0.auth.settings.is_required && is_own && !self.is_enabled()
    }
}

impl Service {
    /// The same service with other settings than the defaults, and with an audit log.
    #[must_use]
    pub fn with_auth(self, settings: AuthSettings, audit: AuditLog) -> Self {
        let members_token = self.auth.members_token().into();
        Self {
            auth: Authenticator { members_token, ..Authenticator::new(settings, &self.ledger) },
            audit,
            ..self
        }
    }

    /// Has callers be administrators, too, who have a bearer token for which `verify` says yes.
    pub fn verify_tokens_by(&self, verify: VerifyToken) {
        *self.auth.members_token.write().unwrap_or_else(PoisonError::into_inner) = Some(verify);
    }

    /// Accepts the tokens of service accounts from now on. The first call counts.
    pub fn trust_service_accounts(&self, accounts: Arc<ServiceAccounts>) {
        self.auth.service_accounts.get_or_init(|| accounts);
    }

    /// The audit log.
    #[must_use]
    pub fn audit_log(&self) -> &AuditLog {
        &self.audit
    }
}
