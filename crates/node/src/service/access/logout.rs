//! Ends a login at every member.

use std::time::Duration;

use kuberaft_core::kv::access::{AccessChange, LoginStamp, Logout, Principal};
use tokio::time::Instant;

use super::AccessOps;
use crate::credentials::unix_seconds;
use crate::service::audit::{AuditLevel, Subject};
use crate::service::permit::AuthMethod;
use crate::service::{ErrorCode, Permit, RequestError};

/// How long a logout is kept after its tokens should have expired. Members' clocks and token lifetimes can differ, and one that is
/// cut off goes on extending a token until it hears of the logout.
const KEEP_MARGIN: Duration = Duration::from_hours(24);

impl AccessOps {
    /// Ends the login of `token`, which has authenticated `permit`.
    pub(crate) async fn log_out(
        &self,
        permit: &Permit,
        token: Option<&str>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        if !self.latest(deadline).await?.access().is_enabled() {
            // Disabling it has ended every login.
            return Ok(());
        }
        let (Principal::User { name, login }, AuthMethod::Token | AuthMethod::Jwt) =
            (&permit.principal, permit.method)
        else {
            let detail = "only a token from a login can be logged out: send it as `Authorization: Bearer`";
            return Err(RequestError::new(ErrorCode::Invalid, detail));
        };
        let Some(LoginStamp { id: Some(id), .. }) = *login else {
            let detail = "a logout needs feature level 12: run `kuberaft member finalize-upgrade`, or change the password";
            return Err(RequestError::new(ErrorCode::ClusterVersion, detail));
        };
        let now = unix_seconds();
        // A JWT has its own lifetime. Without its expiry, it is safest to assume that it has none.
        let signed_expiry =
            token.and_then(|token| self.verified_login(token)).map_or(u64::MAX, |login| login.expires);
        let extended_expiry = now.saturating_add(self.auth.settings.token_ttl.as_secs());
        let keep_until = signed_expiry.max(extended_expiry).saturating_add(KEEP_MARGIN.as_secs());
        let change = AccessChange::LogOut(Logout { user: name.to_string(), id, now, keep_until });
        let text = change.to_string();
        let line = self.audit.begin(permit, AuditLevel::Admin, Subject::Change(&text, &[]));
        let ended = self.proposals.propose_change(permit, change, deadline).await;
        line.end(ended.as_ref().map(|_| None));
        ended.map(drop)
    }
}
