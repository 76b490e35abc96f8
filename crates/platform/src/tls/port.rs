//! What one port shows and demands: made of files, or of the members' secret, and made again when those change or the
//! certificate has reached half of its time.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use kuberaft_client::tls::internal::authorities::Authorities;
use kuberaft_client::tls::internal::certificates;
use kuberaft_client::tls::internal::certificates::{CertificateAndKey, provider};
use kuberaft_client::tls::{IdentitySettings, TlsError};
use parking_lot::RwLock;
use prometheus::IntGaugeVec;
use rcgen::ExtendedKeyUsagePurpose;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

use super::caller::OwnCall;
use super::own_certificates::{ShownChain, ShownToPeers};
use super::policy::{AdministratorCheck, CurrentAdministrators};
use super::secret::{Leaf, certificate_name, warn_if_open};
use super::self_signed::{self, AnyServer};
use super::{
    Administrators, ClientPortSettings, PeerSecrets, PeerSettings, PeerSource, PortSettings, SecretSettings,
    SecretSource, TlsVersion,
};
use crate::metrics::Metrics;

/// What peers speak inside.
const ALPN_PEER: &[&[u8]] = &[b"h2"];
/// What the client port speaks inside, the preferred one first.
const ALPN_CLIENT: &[&[u8]] = &[b"h2", b"http/1.1"];

/// What a port shows and demands now.
pub(super) struct Material {
    pub(super) server: Arc<ServerConfig>,
    /// For the other direction, where the same certificate is shown by the one that dials.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// DNS names of the certificate.
    pub(super) names: Vec<String>,
    /// Verifies those that connect, if they need a certificate.
    pub(super) callers: Option<Arc<dyn ClientCertVerifier>>,
    /// Set if the handshake alone does not show that a caller is a member.
    pub(super) own_call: Option<OwnCall>,
    /// Set for a peer port whose certificates come from files.
    shown: Option<ShownToPeers>,
    not_after: i64,
    /// When the next certificate of the CA file expires.
    ca_not_after: Option<i64>,
    described: String,
    /// Of the members' secret, who administers.
    administrators: Option<Arc<Administrators>>,
    /// When to make another certificate, and when this one was made; `None`: once the files change.
    renewal: Option<(SystemTime, Duration)>,
}

#[derive(Clone, Debug)]
enum CertificateSource {
    Peer(IdentitySettings, PeerTrust, PortSettings),
    Client(ClientPortSettings, PortSettings),
    SelfSignedPeer,
    SelfSignedClient(Vec<String>, PortSettings),
    Secret { source: SecretText, member: String, lifetime: Duration },
}

/// Whose certificates a peer port accepts.
#[derive(Clone, Debug)]
enum PeerTrust {
    File(PathBuf),
    Machine { is_mutual: bool },
}

/// Where the text of the secret comes from.
#[derive(Clone, Debug)]
enum SecretText {
    File(PathBuf),
    Held(HeldSecret),
}

/// The text of a secret that comes from elsewhere than a file, and may change. Clones share it.
#[derive(Clone)]
pub struct HeldSecret(Arc<RwLock<Vec<u8>>>);

/// Never shows the secret.
impl std::fmt::Debug for HeldSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HeldSecret")
    }
}

impl HeldSecret {
    /// With this text, as a file would have it.
    #[must_use]
    pub fn new(text: Vec<u8>) -> Self {
        Self(Arc::new(RwLock::new(text)))
    }

    /// Replaces the text; ports use it from their next look on.
    pub fn set(&self, text: Vec<u8>) {
        *self.0.write() = text;
    }

    fn text(&self) -> Vec<u8> {
        self.0.read().clone()
    }
}

/// The certificates of one port. New connections use the latest that could be read; open ones keep theirs.
pub struct Port {
    files: CertificateSource,
    current: RwLock<LoadedMaterial>,
    expiry: IntGaugeVec,
    administrators: AdministratorCheck,
    /// By which peers dial this member, once its certificate was found to be good for that.
    own_hosts: OnceLock<Vec<String>>,
}

/// What a client port would otherwise read from its three files.
pub struct ServedPem {
    /// The certificate, followed by its chain.
    pub certificate: String,
    /// Its private key.
    pub key: String,
    /// The CAs that verify clients.
    pub client_ca: String,
}

impl ServedPem {
    fn contents(self) -> Vec<Vec<u8>> {
        vec![self.certificate.into(), self.key.into(), self.client_ca.into()]
    }
}

struct LoadedMaterial {
    /// Of the files, in the order of [`CertificateSource::paths`].
    contents: Vec<Vec<u8>>,
    material: Arc<Material>,
}

impl Port {
    /// The peer port's, of the member called `member`, by files.
    ///
    /// # Errors
    /// A file that cannot be used, or a secret that is in no file: see [`Port::peer_by_secret`].
    pub fn peer(source: PeerSource, member: &str, metrics: &Metrics) -> Result<Self, TlsError> {
        match source {
            PeerSource::Files(settings) => Self::restricted_peer(settings, PortSettings::default(), metrics),
            PeerSource::Secret(SecretSettings { source: SecretSource::File(path), lifetime }) => {
                warn_if_open(&path);
                let (source, member) = (SecretText::File(path), member.to_owned());
                Self::load(CertificateSource::Secret { source, member, lifetime }, metrics)
            }
            PeerSource::Secret(SecretSettings { source: SecretSource::Kubernetes(name), .. }) => {
                let error = std::io::Error::other("it is read through the API server");
                Err(TlsError::Read { path: name.into(), error })
            }
        }
    }

    /// The peer port's, of the member called `member`, by a secret from elsewhere than a file. Its certificates are valid
    /// for `lifetime`.
    ///
    /// # Errors
    /// A secret that cannot be used.
    pub fn peer_by_secret(
        secret: HeldSecret,
        member: String,
        lifetime: Duration,
        metrics: &Metrics,
    ) -> Result<Self, TlsError> {
        Self::load(CertificateSource::Secret { source: SecretText::Held(secret), member, lifetime }, metrics)
    }

    /// The client port's, with restrictions.
    ///
    /// # Errors
    /// A file that cannot be used.
    pub fn client(
        settings: ClientPortSettings,
        restrictions: PortSettings,
        metrics: &Metrics,
    ) -> Result<Self, TlsError> {
        Self::load(CertificateSource::Client(settings, restrictions), metrics)
    }

    /// The peer port's, by certificates in files, with restrictions.
    ///
    /// # Errors
    /// A file that cannot be used.
    pub fn restricted_peer(
        settings: PeerSettings,
        mut restrictions: PortSettings,
        metrics: &Metrics,
    ) -> Result<Self, TlsError> {
        restrictions.allowed_names.extend(settings.allowed_name.clone());
        Self::load(
            CertificateSource::Peer(settings.identity, PeerTrust::File(settings.ca), restrictions),
            metrics,
        )
    }

    /// The client port's, with a certificate for `hosts` that no client can verify.
    ///
    /// # Errors
    /// A host that no certificate can name.
    pub fn self_signed_client(
        hosts: Vec<String>,
        restrictions: PortSettings,
        metrics: &Metrics,
    ) -> Result<Self, TlsError> {
        Self::load(CertificateSource::SelfSignedClient(hosts, restrictions), metrics)
    }

    /// A peer port's that encrypts, and neither verifies others nor can be verified.
    ///
    /// # Errors
    /// No key can be made.
    pub fn self_signed_peer(metrics: &Metrics) -> Result<Self, TlsError> {
        Self::load(CertificateSource::SelfSignedPeer, metrics)
    }

    fn load(files: CertificateSource, metrics: &Metrics) -> Result<Self, TlsError> {
        let contents = files.read()?;
        Self::of_contents(files, contents, metrics)
    }

    fn of_contents(
        files: CertificateSource,
        contents: Vec<Vec<u8>>,
        metrics: &Metrics,
    ) -> Result<Self, TlsError> {
        let administrators = AdministratorCheck::default();
        let material = Arc::new(files.make(&contents, &administrators)?);
        tracing::info!(port = files.port(), certificate = material.described, "TLS is on");
        let expiry = metrics.tls_certificate_expiry_seconds.clone();
        let port = Self {
            files,
            current: RwLock::new(LoadedMaterial { contents, material }),
            expiry,
            administrators,
            own_hosts: OnceLock::new(),
        };
        port.report_expiries();
        Ok(port)
    }

    fn report_expiries(&self) {
        for (purpose, not_after) in self.certificate_expiries() {
            self.expiry.with_label_values(&[purpose]).set(not_after);
        }
    }

    /// `peer` or `client`.
    pub(super) fn name(&self) -> &'static str {
        self.files.port()
    }

    /// Whether certificates are made of the members' secret, so that each has its member's name.
    pub(super) fn is_by_secret(&self) -> bool {
        matches!(self.files, CertificateSource::Secret { .. })
    }

    /// Who administers by the members' secret as it is now; `None`: there is none.
    #[must_use]
    pub fn administrators(&self) -> Option<Arc<Administrators>> {
        self.material().administrators.clone()
    }

    pub(super) fn material(&self) -> Arc<Material> {
        Arc::clone(&self.current.read().material)
    }

    /// Takes over what the files hold now. May block on them.
    ///
    /// # Errors
    /// They cannot be used; what was there before stays.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.take_over(self.files.read()?)
    }

    fn take_over(&self, contents: Vec<Vec<u8>>) -> Result<(), TlsError> {
        let is_current =
            |current: &LoadedMaterial| current.contents == contents && !current.material.is_due();
        if is_current(&self.current.read()) {
            return Ok(());
        }
        let material = Arc::new(self.files.make(&contents, &self.administrators)?);
        if let Some((shown, hosts)) = material.shown.as_ref().zip(self.own_hosts.get()) {
            shown.verify(hosts)?;
        }
        tracing::info!(port = self.name(), certificate = material.described, "took over new certificates");
        *self.current.write() = LoadedMaterial { contents, material };
        self.report_expiries();
        Ok(())
    }

    /// Verifies this member's certificates as its peers will, which dial it by one of `hosts`. From then on, that is also a
    /// condition for new files.
    ///
    /// # Errors
    /// The peers would refuse them.
    pub fn verify_as_peers(&self, hosts: Vec<String>) -> Result<(), TlsError> {
        self.material().shown.as_ref().map_or(Ok(()), |shown| shown.verify(&hosts))?;
        self.own_hosts.get_or_init(|| hosts);
        Ok(())
    }

    /// Has the new connections of a [`client_port_of_pem`] use `pem`.
    ///
    /// # Errors
    /// It cannot be used; what was there before stays.
    pub fn serve_pem(&self, pem: ServedPem) -> Result<(), TlsError> {
        self.take_over(pem.contents())
    }

    /// Has a client port accept the certificates of these administrators, too. The first call counts.
    pub fn admit_administrators(&self, current: CurrentAdministrators) {
        self.administrators.0.get_or_init(|| current);
    }

    /// Returns what the certificate and the CA file of it are used for, each with the Unix time of its expiry in seconds.
    #[must_use]
    pub fn certificate_expiries(&self) -> Vec<(&'static str, i64)> {
        let material = self.material();
        let ca_use =
            if matches!(self.files, CertificateSource::Client(..)) { "client_ca" } else { "peer_ca" };
        let mut expiries = vec![(self.files.expiry_use(), material.not_after)];
        expiries.extend(material.ca_not_after.map(|not_after| (ca_use, not_after)));
        expiries
    }
}

/// Returns a client port whose certificate is in no file. [`serve_pem`] renews it, and [`watch`] must not get it.
///
/// # Errors
/// The certificate cannot be used.
pub fn client_port_of_pem(
    pem: ServedPem,
    restrictions: PortSettings,
    metrics: &Metrics,
) -> Result<Port, TlsError> {
    // Only messages show these.
    let identity = IdentitySettings { cert: "the issued certificate".into(), key: "the issued key".into() };
    let settings = ClientPortSettings { identity, client_ca: Some("the release's CA".into()) };
    Port::of_contents(CertificateSource::Client(settings, restrictions), pem.contents(), metrics)
}

/// A peer port that verifies those it dials with the system's CAs, and if it `is_mutual`, also those that connect.
///
/// # Errors
/// A file that cannot be used.
pub fn peer_port_without_ca(
    identity: IdentitySettings,
    is_mutual: bool,
    restrictions: PortSettings,
    metrics: &Metrics,
) -> Result<Port, TlsError> {
    Port::load(CertificateSource::Peer(identity, PeerTrust::Machine { is_mutual }, restrictions), metrics)
}

/// Looks at the files of `ports` each `interval` and at each SIGHUP, until it is dropped.
pub async fn watch(ports: Vec<Arc<Port>>, interval: Duration) {
    let mut hangup = match signal(SignalKind::hangup()) {
        Ok(hangup) => Some(hangup),
        Err(error) => {
            tracing::warn!(%error, "cannot install the SIGHUP handler");
            None
        }
    };
    loop {
        let told = async {
            match &mut hangup {
                Some(hangup) => drop(hangup.recv().await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            () = told => tracing::info!("SIGHUP: checking for new certificates"),
        }
        for port in &ports {
            let (port, name) = (Arc::clone(port), port.name());
            match spawn_blocking(move || port.reload()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::error!(
                        port = name,
                        "the new certificates are not used, the ones before stay: {error}"
                    );
                }
                Err(error) => tracing::error!(port = name, %error, "failed to check for new certificates"),
            }
        }
    }
}

impl Material {
    /// Whether it is time for another certificate. A clock that was set back makes it so, too.
    fn is_due(&self) -> bool {
        self.renewal.is_some_and(|(made, pause)| made.elapsed().map_or(true, |age| age >= pause))
    }
}

impl CertificateSource {
    fn port(&self) -> &'static str {
        match self {
            Self::Peer(..) | Self::SelfSignedPeer | Self::Secret { .. } => "peer",
            Self::Client(..) | Self::SelfSignedClient(..) => "client",
        }
    }

    /// Who renews the certificate, as the metric of its end says it: those made of the secret last for hours and renew
    /// themselves, so that an alert needs another bound for them.
    fn expiry_use(&self) -> &'static str {
        match self {
            Self::Secret { .. } => "peer_secret",
            _ => self.port(),
        }
    }

    fn paths(&self) -> Vec<&PathBuf> {
        let (identity, authorities, restrictions) = match self {
            Self::Peer(identity, PeerTrust::File(ca), restrictions) => (identity, Some(ca), restrictions),
            Self::Peer(identity, PeerTrust::Machine { .. }, restrictions) => (identity, None, restrictions),
            Self::Client(ClientPortSettings { identity, client_ca }, restrictions) => {
                (identity, client_ca.as_ref(), restrictions)
            }
            Self::Secret { source: SecretText::File(path), .. } => return vec![path],
            Self::Secret { source: SecretText::Held(_), .. }
            | Self::SelfSignedPeer
            | Self::SelfSignedClient(..) => return Vec::new(),
        };
        let crl = authorities.and(restrictions.crl.as_ref());
        let dialling = restrictions.dialling.iter().flat_map(|files| [&files.cert, &files.key]);
        [&identity.cert, &identity.key].into_iter().chain(authorities).chain(crl).chain(dialling).collect()
    }

    fn read(&self) -> Result<Vec<Vec<u8>>, TlsError> {
        if let Self::Secret { source: SecretText::Held(held), .. } = self {
            return Ok(vec![held.text()]);
        }
        self.paths().into_iter().map(|path| certificates::read(path)).collect()
    }

    /// `contents`: of [`CertificateSource::paths`], in that order.
    fn make(&self, contents: &[Vec<u8>], administrators: &AdministratorCheck) -> Result<Material, TlsError> {
        match (self, contents) {
            (Self::Peer(own, trust, restrictions), [cert, key, more @ ..]) => {
                file_material(own, trust, restrictions, (cert, key), more)
            }
            (Self::Secret { source, member, lifetime }, [text]) => {
                let nowhere = Path::new("the Secret");
                let path = match source {
                    SecretText::File(path) => path.as_path(),
                    SecretText::Held(_) => nowhere,
                };
                secret_material(&PeerSecrets::of_file(path, text)?, path, member, *lifetime)
            }
            (Self::Client(settings, restrictions), [cert, key, authorities @ ..]) => {
                let identity = certificates::identity(&settings.identity, cert, key)?;
                let (Some(path), [pem, crl @ ..]) = (&settings.client_ca, authorities) else {
                    return client_material(identity, None, restrictions);
                };
                let authorities =
                    Authorities::of_file(path, pem)?.revoking(restrictions.revoked(crl.first())?);
                let ca_not_after = authorities.next_expiry_s();
                let callers = restrictions.restrict(Arc::new(authorities), administrators.clone())?;
                Ok(Material { ca_not_after, ..client_material(identity, Some(callers), restrictions)? })
            }
            (Self::SelfSignedPeer | Self::SelfSignedClient(..), []) => {
                let now = SystemTime::now();
                let material = match self {
                    Self::SelfSignedClient(hosts, restrictions) => {
                        client_material(self_signed::identity(hosts, now)?, None, restrictions)
                    }
                    _ => peer_material(self_signed::identity(&[], now)?, None, None, None),
                };
                Ok(Material { renewal: Some((now, self_signed::LIFETIME / 2)), ..material? })
            }
            _ => unreachable!("as many contents as paths"),
        }
    }
}

/// The peer port's, by files. `more` has the contents of those after the certificate and its key.
fn file_material(
    own: &IdentitySettings,
    trust: &PeerTrust,
    restrictions: &PortSettings,
    (cert, key): (&[u8], &[u8]),
    more: &[Vec<u8>],
) -> Result<Material, TlsError> {
    let identity = certificates::identity(own, cert, key)?;
    let (authorities, more) = match (trust, more) {
        (PeerTrust::File(path), [pem, more @ ..]) => (Authorities::of_file(path, pem)?, more),
        _ => (Authorities::of_machine()?, more),
    };
    let is_mutual = !matches!(trust, PeerTrust::Machine { is_mutual: false });
    let (dialling, crl) = match (&restrictions.dialling, more) {
        (Some(files), [crl @ .., cert, key]) => {
            let dialling = certificates::identity(files, cert, key)?;
            crate::tls::own_certificates::check_peer(files, &dialling, (false, true))?;
            (Some(dialling), crl)
        }
        _ => (None, more),
    };
    crate::tls::own_certificates::check_peer(own, &identity, (true, is_mutual && dialling.is_none()))?;
    // Among the system's CAs, some always expire soon, and are none of this cluster's.
    let ca_not_after = authorities.next_expiry_s().filter(|_| matches!(trust, PeerTrust::File(_)));
    let authorities = Arc::new(authorities.revoking(restrictions.revoked(crl.first())?));
    // An administrator is no member.
    let restrict = || restrictions.restrict(authorities.clone(), AdministratorCheck::default());
    let callers = is_mutual.then(restrict).transpose()?;
    let own_call = (!restrictions.has_allowed_names()).then(|| {
        let certificate = dialling.as_ref().unwrap_or(&identity).key.cert[0].clone();
        OwnCall { is_also_served: certificate == identity.key.cert[0], certificate }
    });
    let served = ShownChain::of(own, &identity);
    let separate = restrictions.dialling.as_ref().zip(dialling.as_ref());
    let dialled_with =
        separate.map_or_else(|| served.clone(), |(files, dialling)| ShownChain::of(files, dialling));
    let shown = ShownToPeers {
        served,
        dialled_with: is_mutual.then_some(dialled_with),
        authorities: Arc::clone(&authorities),
    };
    let material = peer_material(identity, dialling.as_ref(), callers, Some(authorities))?;
    Ok(Material { own_call, shown: Some(shown), ca_not_after, ..material })
}

/// A certificate of its own for `member`; trusts those of every secret.
fn secret_material(
    secrets: &PeerSecrets,
    path: &Path,
    member: &str,
    lifetime: Duration,
) -> Result<Material, TlsError> {
    let authorities = secrets.authorities()?;
    let roots: Vec<_> = authorities.iter().map(|authority| authority.certificate().clone()).collect();
    let roots = Arc::new(Authorities::of(path, &roots)?);
    let made = SystemTime::now();
    let leaf = Leaf {
        dns_name: &certificate_name(member),
        common_name: member,
        usages: &[ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        now: made,
        lifetime,
    };
    let identity = crate::tls::own_certificates::made(authorities[0].sign(&leaf)?)?;
    let mut material = peer_material(identity, None, Some(roots.clone()), Some(roots))?;
    material.administrators = Some(Arc::new(secrets.administrators()?));
    material.renewal = Some((made, lifetime / 2));
    Ok(material)
}

fn client_material(
    identity: CertificateAndKey,
    callers: Option<Arc<dyn ClientCertVerifier>>,
    restrictions: &PortSettings,
) -> Result<Material, TlsError> {
    serving_material(identity, callers, restrictions, ALPN_CLIENT)
}

/// `callers` verifies those that connect, and `authorities` those that are dialled. Without one, that side is not verified.
fn peer_material(
    identity: CertificateAndKey,
    dialling: Option<&CertificateAndKey>,
    callers: Option<Arc<dyn ClientCertVerifier>>,
    authorities: Option<Arc<Authorities>>,
) -> Result<Material, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    let builder = match authorities {
        Some(authorities) => builder.dangerous().with_custom_certificate_verifier(authorities),
        None => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer::new())),
    };
    let dialling = dialling.unwrap_or(&identity);
    let not_after = identity.not_after.min(dialling.not_after);
    let mut client =
        builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&dialling.key))));
    client.alpn_protocols = owned(ALPN_PEER);
    client.resumption = Resumption::disabled();
    // Both ends are this program, so nothing older need be understood.
    let newest = PortSettings { version_min: Some(TlsVersion::Tls13), ..PortSettings::default() };
    let serving = serving_material(identity, callers, &newest, ALPN_PEER)?;
    Ok(Material { client: Some(Arc::new(client)), not_after, ..serving })
}

fn serving_material(
    identity: CertificateAndKey,
    callers: Option<Arc<dyn ClientCertVerifier>>,
    restrictions: &PortSettings,
    alpn: &[&[u8]],
) -> Result<Material, TlsError> {
    let CertificateAndKey { key, not_after, names, described } = identity;
    let (provider, versions) = restrictions.protocol();
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = match callers.clone() {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = owned(alpn);
    // A resumed session shows no certificate, and yields the ticket for the next one, so it would outlive every expiry.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Material {
        server: Arc::new(config),
        client: None,
        names,
        callers,
        own_call: None,
        shown: None,
        not_after,
        ca_not_after: None,
        described,
        administrators: None,
        renewal: None,
    })
}

fn owned(alpn: &[&[u8]]) -> Vec<Vec<u8>> {
    alpn.iter().map(|protocol| protocol.to_vec()).collect()
}
