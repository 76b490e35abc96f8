//! A member's part in the [`ReleaseSecrets`]: it follows their Secret, keeps a copy, and issues its own certificate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kuberaft_client::tls::TlsError;
use kuberaft_platform::metrics::Metrics;
use kuberaft_platform::tls::{Administrators, PeerSecrets, Port, client_port_of_pem};
use kuberaft_types::internal::Backoff;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;

use super::write_private;
use crate::config::NodeSettings;
use crate::k8s::Kube;
use crate::release_secrets::{Authority, RENEW_AFTER, ReleaseSecrets, SecretsError};

/// Between two reads of the Secret.
const READ_INTERVAL: Duration = Duration::from_secs(5);

/// The secrets as this member has last seen them.
pub(in crate::lifecycle) struct HeldSecrets {
    /// The name of their Secret.
    name: String,
    copy: PathBuf,
    hosts: Vec<String>,
    /// The client port, if this member issues its certificate.
    port: Option<Arc<Port>>,
    /// Otherwise, the file with the CA of its certificate.
    ca_file: Option<PathBuf>,
    held: Mutex<Option<Held>>,
}

struct Held {
    secrets: ReleaseSecrets,
    administrators: Arc<Administrators>,
    issued_at: SystemTime,
}

impl Held {
    /// A clock that was set back calls for a new certificate too.
    fn is_due(&self, now: SystemTime) -> bool {
        now.duration_since(self.issued_at).map_or(true, |age| age >= RENEW_AFTER)
    }
}

fn unusable(error: impl Into<SecretsError>) -> TlsError {
    TlsError::Derive(error.into().to_string())
}

impl HeldSecrets {
    /// Begins with the copy, so that a member starts while the API server is away. `None` unless the release generates secrets.
    pub(in crate::lifecycle) fn load(
        config: &NodeSettings,
        metrics: &Metrics,
    ) -> Result<Option<Self>, TlsError> {
        let Some(name) = config.release.secret.clone() else { return Ok(None) };
        let hosts = config.release.tls_names.clone();
        let mut port = None;
        if !hosts.is_empty() {
            // The port opens before a new member has the CA. It is not ready until then, so no client needs to trust this one.
            let pem = Authority::generate().and_then(|authority| authority.issue(&hosts, SystemTime::now()));
            port = Some(Arc::new(client_port_of_pem(
                pem.map_err(unusable)?,
                config.ports.client_tls.clone(),
                metrics,
            )?));
        }
        let held = Self {
            name,
            copy: ReleaseSecrets::copy_beside(&config.data_dir),
            hosts,
            port,
            ca_file: config.tls.client.as_ref().and_then(|client| client.client_ca.clone()),
            held: Mutex::default(),
        };
        if let Some(Err(error)) =
            ReleaseSecrets::kept_beside(&config.data_dir).map(|kept| held.adopt(kept, SystemTime::now()))
        {
            tracing::warn!(%error, "ignoring the copy of the release's secrets in {}", held.copy.display());
        }
        Ok(Some(held))
    }

    pub(in crate::lifecycle) fn port(&self) -> Option<Arc<Port>> {
        self.port.clone()
    }

    pub(in crate::lifecycle) fn administrators(&self) -> Option<Arc<Administrators>> {
        self.held().as_ref().map(|held| Arc::clone(&held.administrators))
    }

    pub(super) fn current(&self) -> Option<ReleaseSecrets> {
        self.held().as_ref().map(|held| held.secrets.clone())
    }

    /// Returns the CAs that verify the client port, or `None` if it has no TLS.
    pub(super) fn ca(&self, secrets: &ReleaseSecrets) -> Result<Option<Vec<u8>>, String> {
        if self.port.is_some() {
            return Ok(Some(secrets.ca_bundle(SystemTime::now()).into()));
        }
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        self.ca_file.as_ref().map(read).transpose()
    }

    fn held(&self) -> MutexGuard<'_, Option<Held>> {
        self.held.lock()
    }

    /// Uses `secrets` from now on, and renews the certificate if that is due. Returns whether they are new to this member.
    fn adopt(&self, secrets: ReleaseSecrets, now: SystemTime) -> Result<bool, TlsError> {
        let mut held = self.held();
        let is_new = held.as_ref().is_none_or(|held| held.secrets != secrets);
        // Two tasks read the Secret, and the slower one must not bring back an earlier version.
        let is_outdated = held.as_ref().is_some_and(|held| held.secrets.supersedes(&secrets));
        if is_outdated || (!is_new && held.as_ref().is_some_and(|held| !held.is_due(now))) {
            return Ok(false);
        }
        let administrators =
            PeerSecrets::parse(secrets.administrator().as_bytes()).map_err(unusable)?.administrators()?;
        if let Some(port) = &self.port {
            port.serve_pem(secrets.authority.issue(&self.hosts, now).map_err(unusable)?)?;
        }
        *held = Some(Held { secrets, administrators: Arc::new(administrators), issued_at: now });
        Ok(is_new)
    }

    /// Brings the Secret and this member to the later of their versions, and then applies `change` to both.
    pub(super) async fn update(
        &self,
        kube: &Kube,
        change: impl Fn(Option<&ReleaseSecrets>) -> Result<Option<ReleaseSecrets>, SecretsError>,
    ) -> Result<Option<ReleaseSecrets>, String> {
        let own = self.current();
        let object = kube.secrets_object(&self.name);
        let updating = object.update(|found| {
            let restored = own.as_ref().filter(|own| found.is_none_or(|found| own.supersedes(found)));
            Ok(change(restored.or(found))?.or_else(|| restored.cloned()))
        });
        let Some(secrets) = updating.await? else { return Ok(None) };
        self.adopt(secrets.clone(), SystemTime::now())
            .map_err(|error| format!("Secret {}: {error}", self.name))?;
        // It writes nothing while the copy is current, and so repeats a write that a full disk has refused.
        if let Some(Err(error)) = self.current().map(|current| write_private(&self.copy, &current.to_json()))
        {
            tracing::debug!(%error, "cannot keep a copy of the release's secrets in {}", self.copy.display());
        }
        Ok(Some(secrets))
    }

    /// Runs until it is dropped.
    pub(super) async fn follow(self: Arc<Self>, kube: Kube) {
        loop {
            // The renewal needs no API server.
            if let Some(Err(error)) = self.current().map(|current| self.adopt(current, SystemTime::now())) {
                tracing::error!(%error, "cannot renew the client port's certificate");
            }
            if let Err(why) = self.update(&kube, |_| Ok(None)).await {
                tracing::debug!("{why}");
            }
            sleep(READ_INTERVAL).await;
        }
    }

    /// Waits until this member has secrets, and generates them if the release has none. Tells `waits` what it waits for.
    ///
    /// Call it only once the node belongs to a cluster. After a reinstall, a pod with an empty volume would otherwise generate new
    /// secrets before the members have restored theirs.
    pub(super) async fn await_any(&self, kube: &Kube, waits: impl Fn(String)) {
        let mut backoff = Backoff::OUTAGE;
        while self.current().is_none() {
            match self.update(kube, |found| found.is_none().then(ReleaseSecrets::generate).transpose()).await
            {
                Ok(secrets) => {
                    // The leader does this too, but during an upgrade it may be of the version before, and the archiver needs it.
                    if let Some(secrets) = secrets
                        && let Ok(ca) = self.ca(&secrets)
                    {
                        let _ = kube.fill_administrator_secret(&secrets, ca.as_deref()).await;
                    }
                }
                Err(why) => {
                    waits(why);
                    sleep(backoff.pause()).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_member_starts_with_its_copy_and_renews_its_certificate_without_the_api_server() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = NodeSettings { data_dir: folder.path().join("data"), ..NodeSettings::default() };
        config.release.secret = Some("kv-credentials".into());
        config.release.tls_names = vec!["kv".into()];
        let secrets = ReleaseSecrets::generate().unwrap();
        write_private(&ReleaseSecrets::copy_beside(&config.data_dir), &secrets.to_json()).unwrap();
        let held = HeldSecrets::load(&config, &Metrics::new()).unwrap().unwrap();
        assert!(held.current() == Some(secrets.clone()) && held.administrators().is_some());

        let expiry = || held.port().unwrap().certificate_expiries()[0].1;
        let first = expiry();
        let start = SystemTime::now();
        held.adopt(secrets.clone(), start + RENEW_AFTER / 2).unwrap();
        assert_eq!(expiry(), first);
        held.adopt(secrets, start + 10 * RENEW_AFTER).unwrap();
        assert!(expiry() >= first + (10 * RENEW_AFTER).as_secs().cast_signed());
    }
}
