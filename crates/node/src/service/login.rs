//! From credentials to a principal, and from a password to a token.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::audit::{AuditLevel, Subject};
use super::permit::{AuthMethod, Permit};
use super::{Caller, ErrorCode, RequestError, Service};
use crate::credentials::{AccountRefusal, Jws, Login, SignedToken, TokenKind, unix_seconds};
use crate::kv::access::{AccessChange, AccessError, Principal, User};
use crate::types::Password;

/// Longer tokens are refused unread.
const TOKEN_BYTES_MAX: usize = 16 << 10;

/// All that a request says about its sender.
pub(crate) struct Credentials<'a> {
    pub(crate) caller: Caller<'a>,
    pub(crate) address: Option<SocketAddr>,
    /// Of a verified client certificate. It counts if there is no `secret`.
    pub(crate) common_name: Option<&'a Arc<str>>,
    pub(crate) secret: Option<Presented<'a>>,
}

/// What a header holds.
pub(crate) enum Presented<'a> {
    Token(&'a str),
    Password(String, Password),
    /// With what is wrong.
    Malformed(&'static str),
}

type Identified = Result<(Principal, AuthMethod), RequestError>;

fn invalid_token(why: impl std::fmt::Display) -> RequestError {
    RequestError::refused(AccessError::InvalidToken, why)
}

fn identity_of(Login { name, kind, revision, .. }: Login) -> (Principal, AuthMethod) {
    let method = match kind {
        TokenKind::Password => AuthMethod::Token,
        TokenKind::Jwt => AuthMethod::Jwt,
        TokenKind::ServiceAccount => AuthMethod::ServiceAccount,
    };
    (Principal::User { name, login: revision }, method)
}

impl Service {
    /// Who sends a request, or why its credentials are not valid.
    pub(super) async fn authenticate(&self, credentials: &Credentials<'_>, deadline: Instant) -> Identified {
        let token = match &credentials.secret {
            None => {
                let certified = |name: &Arc<str>| Principal::User { name: Arc::clone(name), login: None };
                let certified =
                    credentials.common_name.map(|name| (certified(name), AuthMethod::Certificate));
                return Ok(certified.unwrap_or_default());
            }
            Some(Presented::Malformed(why)) => return Err(invalid_token(why)),
            Some(Presented::Password(name, password)) => {
                return Box::pin(self.authenticate_basic(name, password, credentials.address, deadline))
                    .await;
            }
            Some(Presented::Token(token)) => token,
        };
        if let Some(login) =
            self.auth.tokens.get(token, unix_seconds(), self.auth.settings.token_ttl.as_secs())
        {
            return Ok(identity_of(login));
        }
        if self.known().verify_token.as_ref().is_some_and(|is_members| is_members(token)) {
            return Ok((Principal::Member, AuthMethod::MembersSecret));
        }
        let login = Box::pin(self.verify_token(token, deadline)).await?;
        self.auth.tokens.add(token, &login, unix_seconds());
        Ok(identity_of(login))
    }

    async fn verify_token(&self, token: &str, deadline: Instant) -> Result<Login, RequestError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(invalid_token("it is longer than 16 KiB"));
        }
        if let Some(token) = SignedToken::parse(token) {
            let replica = self.handle()?;
            // Another member may have registered its key just now.
            if !replica.access().access().trusts(&token.signer) && self.has_quorum() {
                self.read_barrier(deadline).await?;
            }
            if !replica.access().access().trusts(&token.signer) {
                return Err(invalid_token("it was not signed by a member of this cluster"));
            }
            return token.verify(replica.identity().0, unix_seconds()).map_err(invalid_token);
        }
        let parsed = Jws::parse(token)
            .ok_or_else(|| invalid_token("it is neither a member-issued token nor a JWT"))?;
        if parsed.names_user() {
            let jwt = self.auth.settings.jwt.as_ref();
            let jwt = jwt.ok_or_else(|| invalid_token("this node runs without --auth-token jwt"))?;
            return jwt.verify(&parsed, unix_seconds()).map_err(invalid_token);
        }
        let accounts = self.auth.service_accounts.get();
        let accounts =
            accounts.ok_or_else(|| invalid_token("this node runs without --service-account-audience"))?;
        accounts.verify(token, &parsed, unix_seconds()).await.map_err(|refusal| match refusal {
            AccountRefusal::Invalid(why) => invalid_token(why),
            AccountRefusal::Unavailable(why) => RequestError::new(ErrorCode::Timeout, why),
        })
    }

    /// A password comes with each request here, so the leader is asked only before a refusal.
    async fn authenticate_basic(
        &self,
        name: &str,
        password: &Password,
        address: Option<SocketAddr>,
        deadline: Instant,
    ) -> Identified {
        let replica = self.handle()?;
        let mut verified = self.verify_password(name, password, address, deadline).await;
        if verified.is_err() && self.has_quorum() {
            let before = replica.access().access_index();
            if self.read_barrier(deadline).await.is_ok() && replica.access().access_index() != before {
                verified = self.verify_password(name, password, address, deadline).await;
            }
        }
        Ok((Principal::User { name: name.into(), login: Some(verified?) }, AuthMethod::Password))
    }

    /// Returns the auth revision at which `password` is this user's.
    async fn verify_password(
        &self,
        name: &str,
        password: &Password,
        address: Option<SocketAddr>,
        deadline: Instant,
    ) -> Result<u64, RequestError> {
        let view = self.handle()?.access();
        if !view.access().is_enabled() {
            return Err(AccessError::NotEnabled.into());
        }
        let hash = view.access().users().get(name).map(User::password_hash);
        let hash = hash.map(|hash| hash.ok_or(AccessError::NoPassword)).transpose()?;
        if self.auth.passwords.verify(address.map(|address| address.ip()), password, hash, deadline).await? {
            Ok(view.access().revision())
        } else {
            Err(AccessError::WrongPassword.into())
        }
    }

    /// Verifies a password, and returns a token for its user.
    pub(crate) async fn login(
        &self,
        permit: &Permit,
        name: &str,
        password: &Password,
        deadline: Instant,
    ) -> Result<String, RequestError> {
        let issuing = async {
            self.latest_access(deadline).await?;
            let revision = self.verify_password(name, password, permit.address(), deadline).await?;
            self.issue_token(name, revision, deadline).await
        };
        let issued = issuing.await;
        // An unknown name may be a password that was typed into the wrong field.
        let is_user = self.handle().is_ok_and(|replica| replica.access().access().users().contains_key(name));
        let subject = if is_user { Subject::Login(name) } else { Subject::None };
        self.note(permit, AuditLevel::All, subject, issued.as_ref().map(|_| None));
        issued
    }

    async fn issue_token(
        &self,
        name: &str,
        revision: u64,
        deadline: Instant,
    ) -> Result<String, RequestError> {
        if let Some(jwt) = self.auth.settings.jwt.clone() {
            // An RSA signature takes a millisecond.
            let name = name.to_owned();
            let token =
                spawn_blocking(move || jwt.issue(&name, revision, unix_seconds())).await.ok().flatten();
            return Ok(token.ok_or(AccessError::VerifyOnly)?);
        }
        let (replica, key) = (self.handle()?, self.auth.signer.key());
        let is_registered = || replica.access().access().trusts(&key);
        if !is_registered() {
            let _alone = self.auth.registering.lock().await;
            if !is_registered() {
                self.propose_change(&Permit::member(), AccessChange::TrustSigner(key), deadline).await?;
            }
        }
        // The clock counts whole seconds, of which the present one has begun.
        let expires = unix_seconds().saturating_add(self.auth.settings.token_ttl.as_secs()).saturating_add(1);
        Ok(self.auth.signer.issue(replica.identity().0, name, revision, expires))
    }
}
