//! The settings of authentication and of the audit log.

use std::path::PathBuf;

use kuberaft_node::credentials::{IssuerSettings, JwtSettings};
use kuberaft_node::service::{AuditLevel, AuthSettings, OpenTo};

use super::error::{SettingError, SettingProblem};
use super::ports::ListenPlace;
use super::tls::is_loopback;
use super::{NodeSettings, Setting};

/// How a node authenticates clients, and where it records their requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessSettings {
    /// Passwords and tokens.
    pub auth: AuthSettings,
    /// The ConfigMap that declares users, roles and quotas.
    pub config_map: Option<String>,
    /// Accept the tokens of service accounts that are for this audience.
    pub audience: Option<String>,
    /// Their issuer, and the file with its keys; `None`: ask the API server.
    pub issuer: Option<IssuerSettings>,
    /// Also have the API server review each token.
    pub reviews_tokens: bool,
    /// The audit log's file; `-` is standard output.
    pub audit_log: Option<PathBuf>,
    /// What it records.
    pub audit_level: AuditLevel,
}

/// The parts of [`AccessSettings`] that depend on others, or name files that must be readable.
#[derive(Clone, Debug, Default)]
pub(super) struct GivenAccess {
    pub(super) is_required: Option<bool>,
    pub(super) token: Option<String>,
    pub(super) issuer: Option<String>,
    pub(super) issuer_keys: Option<PathBuf>,
    pub(super) audit_level: Option<AuditLevel>,
}

impl GivenAccess {
    /// Checks `settings`, and adds these parts to them.
    pub(super) fn complete(&self, settings: &mut AccessSettings, is_pod: bool) -> Result<(), SettingError> {
        self.check(settings, is_pod)?;
        if let Some(token) = &self.token {
            settings.auth.jwt = JwtSettings::parse(token)
                .map_err(|error| SettingProblem::Jwt(error).of(Setting::AuthToken))?;
        }
        settings.auth.has_own_declaration = settings.config_map.is_some();
        settings.audit_level = self.audit_level.unwrap_or_default();
        if let Some((issuer, keys_file)) = self.issuer.clone().zip(self.issuer_keys.clone()) {
            let issuer = settings.issuer.insert(IssuerSettings { issuer, keys_file });
            issuer.read().map_err(|why| SettingProblem::IssuerKeys(why).of(Setting::ServiceAccountKeys))?;
        }
        Ok(())
    }

    /// Decides who gets keys while authentication is disabled. `is_etcd`: the node runs as `kuberaft etcd`.
    pub(super) fn open_to(&self, node: &NodeSettings, is_etcd: bool) -> Result<OpenTo, SettingError> {
        if node.release.secret.is_some() && node.access.config_map.is_none() {
            return Err(SettingProblem::Needs(Setting::AuthConfigmap).of(Setting::KubeCredentials));
        }
        let listeners = node.ports.listeners.iter().filter_map(|listener| match &listener.place {
            ListenPlace::Tcp(address) => Some(address),
            ListenPlace::Unix(_) => None,
        });
        let first = (!node.ports.skips_client_addr).then_some(&node.client_addr);
        let is_reachable = !first.into_iter().chain(&node.etcd_addr).chain(listeners).all(is_loopback);
        // A secondary would otherwise lend its certificate to every client.
        let has_guarded_source = node.source.as_ref().is_some_and(|source| source.tls.identity.is_some());
        Ok(match self.is_required {
            Some(true) => OpenTo::Nobody,
            None if node.release.secret.is_some() => OpenTo::AsDeclared,
            None if is_reachable && (!is_etcd || has_guarded_source) => OpenTo::Trusted,
            Some(false) | None => OpenTo::Everyone,
        })
    }

    fn check(&self, settings: &AccessSettings, is_pod: bool) -> Result<(), SettingError> {
        use Setting::{
            AuditLevel, AuditLog, AuthConfigmap, AuthTokenTtl, ServiceAccountAudience as Audience,
            ServiceAccountIssuer as Issuer, ServiceAccountKeys as Keys, TokenReview,
        };
        use SettingProblem::{BelowASecond, Empty, Needs, NeedsPod, NeedsPodOr, OnlyWith};

        let has_audience = settings.audience.is_some();
        let has_keys = self.issuer_keys.is_some();
        let rules = [
            (settings.config_map.is_some() && !is_pod, NeedsPod.of(AuthConfigmap)),
            (settings.reviews_tokens && !is_pod, NeedsPod.of(TokenReview)),
            (settings.reviews_tokens && !has_audience, Needs(Audience).of(TokenReview)),
            (has_keys && !has_audience, Needs(Audience).of(Keys)),
            (has_audience && !has_keys && !is_pod, NeedsPodOr(Keys).of(Audience)),
            (has_keys != self.issuer.is_some(), OnlyWith(Issuer).of(Keys)),
            (settings.audience.as_deref() == Some(""), Empty.of(Audience)),
            (self.audit_level.is_some() && settings.audit_log.is_none(), Needs(AuditLog).of(AuditLevel)),
            (settings.auth.token_ttl.as_secs() == 0, BelowASecond.of(AuthTokenTtl)),
        ];
        rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, error)| Err(error))
    }
}
