//! The flags of authentication and of the audit log.

use std::path::PathBuf;

use clap::{ArgAction, Args, value_parser};

use super::ConfigError;
use super::units::Span;
use crate::credentials::{IssuerSettings, JwtSettings};
use crate::service::{AuditLevel, AuthSettings};

const HEADING: &str = "Access control";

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

#[derive(Clone, Debug, Args)]
pub(super) struct AccessControlFlags {
    /// Reject all key requests while authentication is disabled (true or false)
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = false,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = HEADING
    )]
    auth_required: bool,

    /// Type of token issued for password logins: simple or jwt
    ///
    /// As in etcd, jwt takes options: jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=5m]. With only
    /// pub-key, this member verifies tokens but does not issue them.
    #[arg(long, value_name = "KIND", default_value = "simple", help_heading = HEADING)]
    auth_token: String,

    /// How long a simple token stays valid after its last use
    #[arg(long, value_name = "DURATION", default_value_t = Span(AuthSettings::default().token_ttl), help_heading = HEADING)]
    auth_token_ttl: Span,

    /// Cost factor for new password hashes; each increment doubles the time of a first login
    #[arg(
        long,
        value_name = "COST",
        default_value_t = AuthSettings::default().bcrypt_cost,
        value_parser = value_parser!(u32).range(4..=31),
        help_heading = HEADING
    )]
    bcrypt_cost: u32,

    /// ConfigMap whose access.yaml key declares users, roles and quotas
    ///
    /// The leader applies it. Requires --discovery kube.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    auth_configmap: Option<String>,

    /// Accept Kubernetes service account tokens projected for this audience
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    service_account_audience: Option<String>,

    /// Public keys of the token issuer, as a JSON Web Key Set or PEM [default: from the API server]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    service_account_keys: Option<PathBuf>,

    /// Issuer that --service-account-keys belongs to
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    service_account_issuer: Option<String>,

    /// Also validate each token with the API server, every 30 s (true or false)
    ///
    /// This detects deleted pods, but service accounts cannot authenticate while the API server is
    /// unavailable.
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = false,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = HEADING
    )]
    token_review: bool,

    /// Append an audit log to this file (- for standard output), one JSON object per line
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    audit_log: Option<PathBuf>,

    /// What to audit: admin (administration and denied requests), writes (also writes) or all [default:
    /// admin]
    #[arg(long, value_enum, value_name = "LEVEL", hide_possible_values = true, help_heading = HEADING)]
    audit_level: Option<AuditLevel>,
}

fn wrong(what: &str) -> ConfigError {
    clap::Error::raw(clap::error::ErrorKind::ValueValidation, format!("{what}\n")).into()
}

impl AccessControlFlags {
    pub(super) fn settings(&self, is_pod: bool) -> Result<AccessSettings, ConfigError> {
        let (has_audience, has_keys) =
            (self.service_account_audience.is_some(), self.service_account_keys.is_some());
        let unmet = [
            (self.auth_configmap.is_some() && !is_pod, "--auth-configmap needs --discovery kube"),
            (self.token_review && !is_pod, "--token-review needs --discovery kube"),
            (self.token_review && !has_audience, "--token-review needs --service-account-audience"),
            (has_keys && !has_audience, "--service-account-keys needs --service-account-audience"),
            (
                has_audience && !has_keys && !is_pod,
                "--service-account-audience needs --service-account-keys or --discovery kube",
            ),
            (
                has_keys != self.service_account_issuer.is_some(),
                "--service-account-keys and --service-account-issuer must be used together",
            ),
            (self.service_account_audience.as_deref() == Some(""), "--service-account-audience is empty"),
            (self.audit_level.is_some() && self.audit_log.is_none(), "--audit-level needs --audit-log"),
            (self.auth_token_ttl.0.as_secs() == 0, "--auth-token-ttl must be at least a second"),
        ];
        if let Some((_, what)) = unmet.iter().find(|(is_unmet, _)| *is_unmet) {
            return Err(wrong(what));
        }
        let mut auth = AuthSettings::default();
        auth.jwt =
            JwtSettings::parse(&self.auth_token).map_err(|error| wrong(&format!("--auth-token: {error}")))?;
        (auth.is_required, auth.has_own_declaration) = (self.auth_required, self.auth_configmap.is_some());
        (auth.token_ttl, auth.bcrypt_cost) = (self.auth_token_ttl.0, self.bcrypt_cost);
        let issuer = self.service_account_issuer.clone().zip(self.service_account_keys.clone());
        let settings = AccessSettings {
            auth,
            config_map: self.auth_configmap.clone(),
            audience: self.service_account_audience.clone(),
            issuer: issuer.map(|(issuer, keys_file)| IssuerSettings { issuer, keys_file }),
            reviews_tokens: self.token_review,
            audit_log: self.audit_log.clone(),
            audit_level: self.audit_level.unwrap_or_default(),
        };
        settings.issuer.as_ref().map(IssuerSettings::read).transpose().map_err(|error| wrong(&error))?;
        Ok(settings)
    }
}
