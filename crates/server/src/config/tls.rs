//! The settings of TLS. Peers have one secret, or certificates; a port's certificate, key and authority are given together
//! or not at all.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use kuberaft_client::tls::IdentitySettings;
use kuberaft_platform::tls::{
    ClientPortSettings, PeerSettings, PeerSource, SecretSettings, SecretSource, TlsSettings,
};
use kuberaft_types::Address;

use super::error::{SettingError, SettingProblem};
use super::limits::refuse_zero;
use super::{NodeSettings, Setting};

/// For how long a certificate is valid that a member makes for itself.
const CERTIFICATE_LIFETIME: Duration = Duration::from_hours(24);

/// What the client port demands of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TlsRequirement {
    Nothing,
    Tls,
    Certificate,
}

/// How peers authenticate each other, as it was given to `serve` or to `recover`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GivenPeerTls {
    pub(super) secret_file: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) ca: Option<PathBuf>,
    pub(super) allowed_name: Option<String>,
}

/// The parts of [`TlsSettings`] that only make sense together.
#[derive(Clone, Debug, Default)]
pub(super) struct GivenTls {
    pub(super) peer: GivenPeerTls,
    pub(super) kube_peer_secret: Option<String>,
    pub(super) peer_certificate_lifetime: Option<Duration>,
    pub(super) client_cert: Option<PathBuf>,
    pub(super) client_key: Option<PathBuf>,
    pub(super) client_ca: Option<PathBuf>,
    pub(super) required: Option<TlsRequirement>,
}

impl GivenPeerTls {
    /// Returns whether a secret or a certificate is named.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.secret_file.is_some() || self.cert.is_some() || self.ca.is_some()
    }

    /// Returns where peers' certificates come from; `None`: no TLS among peers.
    ///
    /// # Errors
    /// Only a part of what belongs together is given, or two things of which one is enough.
    pub fn source(&self) -> Result<Option<PeerSource>, SettingError> {
        let files = self.files()?;
        let Some(path) = self.secret_file.clone() else { return Ok(files.map(PeerSource::Files)) };
        if files.is_some() {
            return Err(SettingProblem::PeersTwice(Setting::PeerTlsCert).of(Setting::PeerSecretFile));
        }
        let source = SecretSource::File(path);
        Ok(Some(PeerSource::Secret(SecretSettings { source, lifetime: CERTIFICATE_LIFETIME })))
    }

    fn files(&self) -> Result<Option<PeerSettings>, SettingError> {
        let identity = together([
            (Setting::PeerTlsCert, self.cert.as_ref()),
            (Setting::PeerTlsKey, self.key.as_ref()),
            (Setting::PeerTlsCa, self.ca.as_ref()),
        ])?;
        let allowed_name = self.allowed_name.clone();
        match identity {
            Some([cert, key, ca]) => {
                Ok(Some(PeerSettings { identity: IdentitySettings { cert, key }, ca, allowed_name }))
            }
            None if allowed_name.is_some() => {
                Err(SettingProblem::TlsPart(Setting::PeerTlsCert).of(Setting::PeerTlsAllowedName))
            }
            None => Ok(None),
        }
    }
}

impl GivenTls {
    fn kube_peer_secret(&self) -> Option<String> {
        self.kube_peer_secret.clone().filter(|name| !name.is_empty())
    }

    fn peers(&self) -> Result<Option<PeerSource>, SettingError> {
        let mut peer = self.peer.source()?;
        if let Some(name) = self.kube_peer_secret() {
            let other = match peer {
                Some(PeerSource::Secret(_)) => Some(Setting::PeerSecretFile),
                Some(PeerSource::Files(_)) => Some(Setting::PeerTlsCert),
                None => None,
            };
            if let Some(other) = other {
                return Err(SettingProblem::PeersTwice(other).of(Setting::KubePeerSecret));
            }
            let source = SecretSource::Kubernetes(name);
            peer = Some(PeerSource::Secret(SecretSettings { source, lifetime: CERTIFICATE_LIFETIME }));
        }
        if let (Some(PeerSource::Secret(secret)), Some(lifetime)) =
            (&mut peer, self.peer_certificate_lifetime)
        {
            refuse_zero(Setting::PeerCertificateLifetime, lifetime.is_zero())?;
            secret.lifetime = lifetime;
        }
        Ok(peer)
    }

    /// Refuses a Secret of Kubernetes outside of it, and a peer port without TLS that other machines can reach.
    pub(super) fn check_reach(
        &self,
        peer_addr: &Address,
        is_pod: bool,
        allows_insecure_peers: bool,
    ) -> Result<(), SettingError> {
        if self.kube_peer_secret().is_some() && !is_pod {
            return Err(SettingProblem::SecretOutsidePod.of(Setting::KubePeerSecret));
        }
        if is_loopback(peer_addr) || allows_insecure_peers || self.peers()?.is_some() {
            return Ok(());
        }
        Err(SettingProblem::InsecurePeers(peer_addr.clone()).of(Setting::PeerAddr))
    }

    /// Checks `settings`, and adds the TLS of both ports to them.
    pub(super) fn complete(&self, settings: &mut TlsSettings) -> Result<(), SettingError> {
        settings.peer = self.peers()?;
        let identity = together([
            (Setting::ClientTlsCert, self.client_cert.as_ref()),
            (Setting::ClientTlsKey, self.client_key.as_ref()),
        ])?;
        let client_ca = self.client_ca.clone();
        settings.client = match identity {
            Some([cert, key]) => {
                Some(ClientPortSettings { identity: IdentitySettings { cert, key }, client_ca })
            }
            None if client_ca.is_some() => {
                return Err(SettingProblem::TlsPart(Setting::ClientTlsCert).of(Setting::ClientTlsClientCa));
            }
            None => None,
        };
        refuse_zero(Setting::TlsReloadInterval, settings.reload_interval.is_zero())
    }

    /// Decides what the client port demands. Call it after [`GivenTls::complete`].
    pub(super) fn require(&self, node: &mut NodeSettings) -> Result<(), SettingError> {
        let has_file = node.tls.client.is_some();
        let issues_own = !node.release.tls_names.is_empty();
        if issues_own && node.release.secret.is_none() {
            return Err(SettingProblem::Needs(Setting::KubeCredentials).of(Setting::KubeTlsNames));
        }
        if issues_own && has_file {
            return Err(SettingProblem::Excludes(Setting::ClientTlsCert).of(Setting::KubeTlsNames));
        }
        let implied = match (has_file, &self.client_ca) {
            (true, Some(_)) => TlsRequirement::Certificate,
            (true, None) => TlsRequirement::Tls,
            (false, _) => TlsRequirement::Nothing,
        };
        let required = self.required.unwrap_or(implied);
        let verifies_clients = self.client_ca.is_some() || issues_own;
        let missing = match required {
            TlsRequirement::Tls if !has_file && !issues_own => Some(Setting::ClientTlsCert),
            TlsRequirement::Certificate if !verifies_clients => Some(Setting::ClientTlsClientCa),
            _ => None,
        };
        if let Some(missing) = missing {
            return Err(SettingProblem::TlsPart(missing).of(Setting::ClientTlsRequire));
        }
        let is_optional = verifies_clients && required != TlsRequirement::Certificate;
        node.ports.client_tls.is_certificate_optional = is_optional;
        node.access.auth.is_certificate_optional = is_optional;
        // The TLS that `kuberaft etcd` makes for itself is none of these, and stays required.
        node.serves_plain_text = required == TlsRequirement::Nothing && (has_file || issues_own);
        Ok(())
    }
}

pub(super) fn is_loopback(address: &Address) -> bool {
    address.host == "localhost"
        || address.host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// All or none.
fn together<const N: usize>(
    files: [(Setting, Option<&PathBuf>); N],
) -> Result<Option<[PathBuf; N]>, SettingError> {
    let given = files.iter().find(|(_, file)| file.is_some());
    let missing = files.iter().find(|(_, file)| file.is_none());
    match (given, missing) {
        (Some((given, _)), Some((missing, _))) => Err(SettingProblem::TlsPart(*missing).of(*given)),
        (None, _) => Ok(None),
        (Some(_), None) => Ok(Some(files.map(|(_, file)| file.cloned().unwrap_or_default()))),
    }
}
