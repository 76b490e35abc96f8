//! Starts the audit log, keeps the keys of the service accounts' issuer current, and tells the peer port whom to admit.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_node::credentials::{IssuerKeys, IssuerSettings, ReviewToken, ServiceAccounts};
use kuberaft_node::service::{AuditLog, OpenTo};
use kuberaft_platform::metrics::Metrics;
use kuberaft_platform::tls::{CurrentAdministrators, PeerTls};
use kuberaft_runtime::transport::AdmissionSettings;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::kubernetes::write_private;
use super::listening::Listening;
use crate::config::{AccessSettings, Admit};
use crate::k8s::Kube;

/// The keys are read again after this time, so that a withdrawn key stops counting.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// Shortest time between two reads, however many unknown tokens come.
const REFRESH_PAUSE: Duration = Duration::from_secs(1);
/// The name of the copy next to the data directory, with which a member starts while the API server is away.
pub(super) const KEYS_COPY: &str = "service-account-keys";

pub(super) fn peer_admission(node: &Listening) -> AdmissionSettings {
    let is_required = node.config.access.auth.open_to == OpenTo::Nobody;
    // The service holds the transport, so a strong reference would keep both alive after a restart in this process.
    let service = Arc::downgrade(&node.service);
    let is_enabled = move || service.upgrade().is_some_and(|service| service.local.is_auth_enabled());
    AdmissionSettings {
        client_port: node.tls.client.clone(),
        admits_anyone: node.config.admit == Admit::Anyone,
        user_id: (!node.config.ports.has_open_peer_port).then(|| rustix::process::geteuid().as_raw()),
        has_authentication: Some(Arc::new(move || is_required || is_enabled())),
    }
}

/// Lets the holders of the peer secret and of the release's own one administer, by a token or a certificate.
pub(super) fn admit_administrators(node: &Listening, peers: Option<PeerTls>) {
    let release = node.tls.release.clone();
    if peers.is_none() && release.is_none() {
        return;
    }
    let current: CurrentAdministrators = Arc::new(move || {
        let of_peers = peers.as_ref().and_then(PeerTls::administrators);
        of_peers.into_iter().chain(release.as_ref().and_then(|held| held.administrators())).collect()
    });
    if let Some(client) = &node.tls.client {
        client.accepted_port().admit_administrators(Arc::clone(&current));
    }
    node.service
        .verify_tokens_by(Arc::new(move |token| current().iter().any(|known| known.has_token(token))));
}

pub(super) fn audit_log(settings: &AccessSettings, metrics: &Metrics) -> io::Result<AuditLog> {
    let Some(path) = settings.audit_log.clone() else { return Ok(AuditLog::default()) };
    let failed = format!("cannot open the audit log {}", path.display());
    let open = move || -> io::Result<Box<dyn Write>> {
        if path.as_os_str() == "-" {
            #[expect(clippy::disallowed_methods, reason = "the setting asks for it")]
            return Ok(Box::new(io::stdout()));
        }
        Ok(Box::new(OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?))
    };
    AuditLog::start(settings.audit_level, open, metrics.audit_lines_dropped_total.clone())
        .map_err(|error| io::Error::new(error.kind(), format!("{failed}: {error}")))
}

/// What verifies service accounts, and the task that gives it keys. `None` if this node accepts none.
pub(super) fn service_accounts(
    settings: &AccessSettings,
    kube: Option<Kube>,
    copy: PathBuf,
) -> Option<(Arc<ServiceAccounts>, impl Future<Output = ()> + use<>)> {
    let audience = settings.audience.clone()?;
    let review =
        kube.clone().filter(|_| settings.reviews_tokens).map(|kube| reviewer(kube, audience.clone()));
    let accounts = Arc::new(ServiceAccounts::new(audience, review));
    let kept = || parse_set(&serde_json::from_slice(&fs::read(&copy).ok()?).ok()?).ok();
    if let Some(keys) = settings.issuer.as_ref().map(IssuerSettings::read).map_or_else(kept, Result::ok) {
        accounts.set_keys(keys);
    }
    Some((Arc::clone(&accounts), follow_keys(accounts, settings.clone(), kube, copy)))
}

fn reviewer(kube: Kube, audience: String) -> ReviewToken {
    Arc::new(move |token| {
        let (kube, audience) = (kube.clone(), audience.clone());
        Box::pin(async move {
            kube.review_token(token, audience)
                .await
                .map_err(|error| format!("the token cannot be reviewed: {error}"))
        })
    })
}

fn parse_set(set: &Value) -> Result<IssuerKeys, String> {
    let issuer = set["issuer"].as_str().ok_or("the API server reports no issuer")?;
    IssuerKeys::parse(issuer, set.to_string().as_bytes())
}

async fn follow_keys(
    accounts: Arc<ServiceAccounts>,
    settings: AccessSettings,
    kube: Option<Kube>,
    copy: PathBuf,
) {
    let mut last_error = None;
    loop {
        let keys = match (settings.issuer.as_ref().map(IssuerSettings::read), &kube) {
            (Some(keys), _) => keys,
            (None, Some(kube)) => kube.issuer_keys().await.map_err(|error| error.to_string()).and_then(|set| {
                let keys = parse_set(&set)?;
                if let Err(error) = write_private(&copy, set.to_string().as_bytes()) {
                    tracing::warn!(%error, "cannot keep a copy of the service accounts' keys in {}", copy.display());
                }
                Ok(keys)
            }),
            (None, None) => Err("neither a key file nor an API server is configured".into()),
        };
        let error = keys.map(|keys| accounts.set_keys(keys)).err();
        if let Some(error) = error.as_ref().filter(|_| last_error.is_none()) {
            tracing::warn!("cannot read the service account keys; keeping the known ones: {error}");
        }
        last_error = error;
        sleep(REFRESH_PAUSE).await;
        let _ = timeout(REFRESH_INTERVAL, accounts.keys_wanted()).await;
    }
}
