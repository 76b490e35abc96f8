//! From credentials to a principal, and from a password to a token.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::kv::access::{
    AccessChange, AccessError, LOGOUT_LEVEL, LoginId, LoginStamp, Principal, ROOT, User,
};
use kuberaft_core::kv::user_named;
use kuberaft_types::Password;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::AccessOps;
use super::administrators::Caller;
use crate::credentials::{
    AccountRefusal, Busy, Jws, Login, PasswordMatch, SignedToken, TokenKind, unix_seconds,
};
use crate::ledger::{ConnectionAccount, Holder, Resource};
use crate::service::audit::{AuditLevel, Subject};
use crate::service::permit::AuthMethod;
use crate::service::random::random_id;
use crate::service::{ErrorCode, Permit, RequestError};

/// Longer tokens are refused unread.
const TOKEN_BYTES_MAX: usize = 16 << 10;
const SUCCESSOR_WAIT_MAX: Duration = Duration::from_millis(200);

/// All that a request says about its sender.
pub(crate) struct Credentials<'a> {
    pub(crate) caller: Caller<'a>,
    pub(crate) address: Option<SocketAddr>,
    /// Of a verified client certificate. It counts if there is no `secret`.
    pub(crate) common_name: Option<&'a Arc<str>>,
    pub(crate) secret: Option<Presented<'a>>,
    pub(crate) connection: Option<&'a Arc<ConnectionAccount>>,
    pub(crate) is_encrypted: bool,
    /// The call brings further requests, each of which needs a valid token.
    pub(crate) is_for_stream: bool,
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

impl AccessOps {
    /// Who sends a request, or why its credentials are not valid.
    pub(super) async fn authenticate(
        &self,
        permit: &Permit,
        credentials: &Credentials<'_>,
        deadline: Instant,
    ) -> Identified {
        let token = match &credentials.secret {
            None => {
                return credentials
                    .common_name
                    .map_or_else(|| Ok(Default::default()), |name| self.certified(name));
            }
            Some(Presented::Malformed(why)) => return Err(invalid_token(why)),
            Some(Presented::Password(name, password)) => {
                return Box::pin(self.authenticate_basic(permit, name, password, deadline)).await;
            }
            Some(Presented::Token(token)) => token,
        };
        self.authenticate_token(permit, token, deadline).await
    }

    /// Returns the user that a certificate names.
    ///
    /// Where certificates are optional, the operator has not said that their CA may vouch for everybody: other workloads may get
    /// theirs from the same issuer, with any name. So one counts only for a user that was added for it.
    fn certified(&self, name: &Arc<str>) -> Identified {
        if self.auth.settings.is_certificate_optional {
            let view = self.local.handle()?.access();
            let has_password =
                user_named(view.access(), name).is_some_and(|user| user.password_hash().is_some());
            if has_password || **name == *ROOT || name.starts_with("system:serviceaccount:") {
                let why = "while client certificates are optional, none stands for root, a service account or a user with a password";
                return Err(RequestError::refused(AccessError::NoCredentials, why));
            }
        }
        Ok((Principal::User { name: Arc::clone(name), login: None }, AuthMethod::Certificate))
    }

    /// Fails if the token with which a stream was opened has expired since.
    pub(in crate::service) async fn check_unexpired(
        &self,
        permit: &Permit,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        match &permit.token {
            Some(token) if self.local.is_auth_enabled() => {
                self.authenticate_token(permit, token, deadline).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    async fn authenticate_token(&self, permit: &Permit, token: &str, deadline: Instant) -> Identified {
        if let Some(login) = self.verified_login(token) {
            return self.identity_of(token, login);
        }
        if self.auth.members_token().is_some_and(|is_members| is_members(token)) {
            return Ok((Principal::Member, AuthMethod::MembersSecret));
        }
        let login = Box::pin(self.verify_token(permit, token, deadline)).await?;
        self.auth.tokens.add(token, &login, unix_seconds());
        self.identity_of(token, login)
    }

    /// Returns what a token says, if this member has verified it and it has not expired. That counts as a use.
    pub(super) fn verified_login(&self, token: &str) -> Option<Login> {
        self.auth.tokens.get(token, unix_seconds(), self.auth.settings.token_ttl.as_secs())
    }

    fn identity_of(&self, token: &str, Login { name, kind, revision, id, .. }: Login) -> Identified {
        let id = id.filter(|_| self.can_end_logins());
        if let Some(id) = id
            && self.local.handle()?.access().access().is_logged_out(id)
        {
            // Otherwise these attempts would extend the token until its logout is no longer kept.
            self.auth.tokens.remove(token);
            return Err(invalid_token("it was logged out"));
        }
        let method = match kind {
            TokenKind::Password => AuthMethod::Token,
            TokenKind::Jwt => AuthMethod::Jwt,
            TokenKind::ServiceAccount => AuthMethod::ServiceAccount,
        };
        Ok((Principal::User { name, login: revision.map(|revision| LoginStamp { revision, id }) }, method))
    }

    /// Whether all members understand the ID of a login, in tokens and in entries.
    pub(super) fn can_end_logins(&self) -> bool {
        self.local.handle().is_ok_and(|replica| replica.feature_level() >= LOGOUT_LEVEL)
    }

    async fn verify_token(
        &self,
        permit: &Permit,
        token: &str,
        deadline: Instant,
    ) -> Result<Login, RequestError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(invalid_token("it is longer than 16 KiB"));
        }
        if let Some(token) = SignedToken::parse(token) {
            let replica = self.local.handle()?;
            // Another member may have registered its key just now.
            if !replica.access().access().trusts(&token.signer) && self.local.has_quorum() {
                self.local.read_barrier(deadline).await?;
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
            let login = jwt.verify(&parsed, unix_seconds()).map_err(invalid_token)?;
            return self.check_issued_here(&login, parsed.is_from_member(), deadline).await.map(|()| login);
        }
        let accounts = self.auth.service_accounts.get();
        let accounts =
            accounts.ok_or_else(|| invalid_token("this node runs without --service-account-audience"))?;
        // Anyone can make up a token that costs the API server a review.
        let _place = if accounts.needs_blind_review(&parsed) {
            Some(
                self.local
                    .budget(Resource::PasswordChecks)
                    .acquire(&Holder::Address(permit.network()), 1, deadline)
                    .await?,
            )
        } else {
            None
        };
        accounts.verify(token, &parsed, unix_seconds()).await.map_err(|refusal| match refusal {
            AccountRefusal::Invalid(why) => invalid_token(why),
            AccountRefusal::Unavailable(why) => RequestError::new(ErrorCode::Timeout, why),
        })
    }

    /// Refuses a JWT of an auth revision that this cluster has not reached, if a member has issued it or the cluster was restored.
    /// Another member may be ahead of this one, so it catches up before a refusal.
    async fn check_issued_here(
        &self,
        login: &Login,
        is_from_member: bool,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let replica = self.local.handle()?;
        let is_ahead = || {
            let (view, revision) = (replica.access(), login.revision.unwrap_or(0));
            is_from_member && revision > view.access().revision()
                || view.access().is_ahead_of_restored(revision)
        };
        if is_ahead() {
            self.local.read_barrier(deadline).await?;
        }
        if is_ahead() { Err(invalid_token("it was issued by another cluster")) } else { Ok(()) }
    }

    /// A password comes with each request here, so the leader is asked only before a refusal.
    async fn authenticate_basic(
        &self,
        permit: &Permit,
        name: &str,
        password: &Password,
        deadline: Instant,
    ) -> Identified {
        let replica = self.local.handle()?;
        // The check takes long enough for the new password to be applied meanwhile.
        let before = replica.access().access_index();
        let mut verified = self.verify_password(permit, name, password, deadline).await;
        if verified.is_err()
            && self.local.has_quorum()
            && self.local.read_barrier(deadline).await.is_ok()
            && replica.access().access_index() != before
        {
            verified = self.verify_password(permit, name, password, deadline).await;
        }
        let login = Some(LoginStamp::of_password(verified?));
        Ok((Principal::User { name: name.into(), login }, AuthMethod::Password))
    }

    /// Returns the auth revision at which `password` is this user's.
    async fn verify_password(
        &self,
        permit: &Permit,
        name: &str,
        password: &Password,
        deadline: Instant,
    ) -> Result<u64, RequestError> {
        let view = self.local.handle()?.access();
        let access = view.access();
        let user = user_named(access, name);
        let hash = user.map(User::password_hash);
        // The watches and sessions of a client that is known by then outlast the closing of the cluster.
        let is_verified_early = self.prepares_closing() && hash.flatten().is_some();
        if !access.is_enabled() && !is_verified_early {
            return Err(AccessError::NotEnabled.into());
        }
        let mut attempt = self.audit.begin_attempt(permit, hash.and(Some(name)));
        let checking = async {
            let hash = hash.map(|hash| hash.ok_or(AccessError::NoPassword)).transpose()?;
            let hashes = (hash, user.and_then(User::previous_hash));
            let client =
                (permit.address().map(|address| address.ip().to_canonical()), self.meters.payer(permit));
            match self.auth.passwords.find(client, password, hashes, &attempt.has_missed, deadline).await {
                Ok(Some(PasswordMatch::Current)) => Ok(access.revision()),
                Ok(Some(PasswordMatch::Previous)) => {
                    Ok(user.map_or(0, |user| access.revision_of_previous(user)))
                }
                // An open cluster serves a client whatever its credentials are.
                Ok(None) if !access.is_enabled() => Err(AccessError::NotEnabled.into()),
                Ok(None) => Err(AccessError::WrongPassword.into()),
                Err(Busy) => {
                    self.local.budget(Resource::PasswordChecks).count_refusal();
                    let from = Holder::Address(permit.network());
                    let detail = format!(
                        "too many password checks are queued (password_checks): one runs at a time for {from}"
                    );
                    Err(RequestError::new(ErrorCode::Overloaded, detail))
                }
            }
        };
        let checked = checking.await;
        attempt.result = Some(checked.clone().map(drop));
        checked
    }

    /// Verifies a password, and returns a token for its user.
    pub(crate) async fn login(
        &self,
        permit: &Permit,
        name: &str,
        password: &Password,
        deadline: Instant,
    ) -> Result<String, RequestError> {
        // etcd's clients repeat a login by the rule for writes.
        self.local.oversight.check_fit_to_write()?;
        self.latest(deadline).await?;
        let revision = self.verify_password(permit, name, password, deadline).await?;
        let (mut permit, user) = (
            permit.clone(),
            Principal::User { name: name.into(), login: Some(LoginStamp::of_password(revision)) },
        );
        permit.holder = self.claim(&user, permit.connection.as_ref());
        self.audit.await_room(&permit, deadline).await?;
        let id = LoginId(random_id()?);
        let line = self.audit.begin(&permit, AuditLevel::All, Subject::Login(name));
        let issued = self.issue_token(name, revision, id, deadline).await;
        line.end(issued.as_ref().map(|_| None));
        issued
    }

    /// Returns the login of the member-issued `token` that has authenticated `permit`, once a tenth of its time has passed.
    ///
    /// Use extends a token only at the member that sees it. The others go by the expiry that was signed.
    pub(crate) fn ageing_login(&self, permit: &Permit, token: &str) -> Option<Login> {
        if permit.method != AuthMethod::Token || self.auth.settings.jwt.is_some() {
            return None;
        }
        let (now, ttl_seconds) = (unix_seconds(), self.auth.settings.token_ttl.as_secs());
        let login = self.auth.tokens.get(token, now, ttl_seconds)?;
        (login.expires.saturating_sub(now) < ttl_seconds - ttl_seconds / 10).then_some(login)
    }

    /// Returns a token with a new expiry. It keeps the auth revision and the ID, so a new password or a logout ends it too.
    pub(crate) async fn issue_successor(&self, login: &Login, deadline: Instant) -> Option<String> {
        // The first token of a process needs a write, for which a response that is ready must not wait long.
        let deadline = deadline.min(Instant::now() + SUCCESSOR_WAIT_MAX);
        timeout_at(deadline, self.issue_token(&login.name, login.revision?, login.id?, deadline))
            .await
            .ok()?
            .ok()
    }

    async fn issue_token(
        &self,
        name: &str,
        revision: u64,
        id: LoginId,
        deadline: Instant,
    ) -> Result<String, RequestError> {
        if let Some(jwt) = self.auth.settings.jwt.clone() {
            // An RSA signature takes a millisecond.
            let name = name.to_owned();
            let token =
                spawn_blocking(move || jwt.issue(&name, revision, id, unix_seconds())).await.ok().flatten();
            return Ok(token.ok_or(AccessError::VerifyOnly)?);
        }
        let (replica, key) = (self.local.handle()?, self.auth.signer.key());
        let is_registered = || replica.access().access().trusts(&key);
        if !is_registered() {
            let _alone = self.auth.registering.lock().await;
            if !is_registered() {
                self.proposals
                    .propose_change(&Permit::member(), AccessChange::TrustSigner(key), deadline)
                    .await?;
            }
        }
        // The clock counts whole seconds, of which the present one has begun.
        let expires = unix_seconds().saturating_add(self.auth.settings.token_ttl.as_secs()).saturating_add(1);
        let login = LoginStamp { revision, id: self.can_end_logins().then_some(id) };
        Ok(self.auth.signer.issue(replica.identity().0, name, login, expires))
    }
}
