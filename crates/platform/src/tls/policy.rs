//! What a port demands beyond a certificate of its authority: names, no revocation, versions and cipher suites.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use kuberaft_client::tls::internal::certificates;
use kuberaft_client::tls::{IdentitySettings, PeerCertificate, TlsError};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    self, DigitallySignedStruct, DistinguishedName, SignatureScheme, SupportedCipherSuite,
    SupportedProtocolVersion,
};
use x509_parser::parse_x509_crl;

use super::Administrators;

/// A version of TLS that the client port can speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

impl FromStr for TlsVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "TLS1.2" => Ok(Self::Tls12),
            "TLS1.3" => Ok(Self::Tls13),
            _ => Err("expected TLS1.2 or TLS1.3"),
        }
    }
}

/// Restrictions of one port. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PortSettings {
    /// A list of revoked certificates, in PEM or DER. It is read again when it changes.
    pub crl: Option<PathBuf>,
    /// A connecting certificate must be valid for one of these DNS names or addresses, unless there are none.
    pub allowed_names: Vec<String>,
    /// It must have one of these common names, unless there are none.
    pub allowed_common_names: Vec<String>,
    /// The oldest version that the client port speaks. Members speak only TLS 1.3 with each other.
    pub version_min: Option<TlsVersion>,
    /// The newest one.
    pub version_max: Option<TlsVersion>,
    /// The client port's suites for TLS 1.2, by their IANA names; empty: all that [`PortSettings::has_suite`].
    pub cipher_suites: Vec<String>,
    /// The client port verifies a certificate that is offered, and also takes clients without one.
    pub is_certificate_optional: bool,
    /// What a member presents when it connects to another, if not its port's certificate.
    pub(super) dialling: Option<IdentitySettings>,
}

/// Go also accepts the names of the suites with `ChaCha20` without their ending.
fn is_named(suite: SupportedCipherSuite, name: &str) -> bool {
    let own = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    own == name || (name.ends_with("POLY1305") && own == format!("{name}_SHA256"))
}

impl PortSettings {
    /// Whether this program has the cipher suite of this name.
    #[must_use]
    pub fn has_suite(name: &str) -> bool {
        ring::ALL_CIPHER_SUITES.iter().any(|suite| is_named(*suite, name))
    }

    /// The client port's cryptography and versions. As in Go, the suites of TLS 1.3 cannot be chosen.
    pub(super) fn protocol(&self) -> (Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>) {
        let mut provider = kuberaft_client::tls::internal::certificates::ring_provider();
        let is_listed = |suite| self.cipher_suites.iter().any(|name| is_named(suite, name));
        provider
            .cipher_suites
            .retain(|suite| suite.tls13().is_some() || self.cipher_suites.is_empty() || is_listed(*suite));
        let has_tls12 = provider.cipher_suites.iter().any(|suite| suite.tls13().is_none());
        let versions = [
            (&TLS13, self.version_max != Some(TlsVersion::Tls12)),
            (&TLS12, self.version_min != Some(TlsVersion::Tls13) && has_tls12),
        ];
        (
            Arc::new(provider),
            versions.into_iter().filter(|(_, is_on)| *is_on).map(|(version, _)| version).collect(),
        )
    }

    /// Returns the revoked serial numbers. `crl` is the content of [`PortSettings::crl`].
    pub(super) fn revoked(&self, crl: Option<&Vec<u8>>) -> Result<BTreeSet<Vec<u8>>, TlsError> {
        let revoked = self.crl.as_deref().zip(crl).map(|(path, content)| revoked_serials(path, content));
        Ok(revoked.transpose()?.unwrap_or_default())
    }

    /// Returns whether only certificates with certain names are accepted.
    pub(super) fn has_allowed_names(&self) -> bool {
        !self.allowed_names.is_empty() || !self.allowed_common_names.is_empty()
    }

    /// Adds the allowed names to `inner`. The certificates of `administrators` pass in any case.
    pub(super) fn restrict(
        &self,
        inner: Arc<dyn ClientCertVerifier>,
        administrators: AdministratorCheck,
    ) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let names = self.allowed_names.iter().map(|name| certificates::server_name(name));
        Ok(Arc::new(RestrictedVerifier {
            names: names.collect::<Result<_, _>>()?,
            common_names: self.allowed_common_names.clone(),
            is_optional: self.is_certificate_optional,
            administrators,
            inner,
        }))
    }

    /// Has a member present `identity` when it connects to another.
    pub fn dial_with(&mut self, identity: IdentitySettings) {
        self.dialling = Some(identity);
    }
}

/// As in etcd, the file is trusted like the authority's own: its signature and its dates are not checked.
fn revoked_serials(path: &Path, content: &[u8]) -> Result<BTreeSet<Vec<u8>>, TlsError> {
    let wrong = |why: String| TlsError::Authority {
        path: path.to_owned(),
        why: format!("it is not a revocation list: {why}"),
    };
    let lists = if content.first() == Some(&0x30) {
        vec![CertificateRevocationListDer::from(content)]
    } else {
        let pem = certificates::pem_text(content);
        let lists = CertificateRevocationListDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
        lists.map_err(|error| wrong(error.to_string()))?
    };
    if lists.is_empty() {
        return Err(wrong("expected DER, or PEM with `BEGIN X509 CRL`".into()));
    }
    let mut serials = BTreeSet::new();
    for list in &lists {
        let (_, list) = parse_x509_crl(list).map_err(|error| wrong(error.to_string()))?;
        serials.extend(list.iter_revoked_certificates().map(|revoked| revoked.serial().to_bytes_be()));
    }
    Ok(serials)
}

/// Returns the administrators as of now, by each secret that a member has.
pub type CurrentAdministrators = Arc<dyn Fn() -> Vec<Arc<Administrators>> + Send + Sync>;

/// Recognizes the certificates of administrators. A pod learns its secrets after its ports are open, so clones share them.
#[derive(Clone, Default)]
pub(super) struct AdministratorCheck(pub(super) Arc<OnceLock<CurrentAdministrators>>);

impl AdministratorCheck {
    fn accepts(&self, certificate: &CertificateDer<'_>) -> bool {
        self.0.get().is_some_and(|current| current().iter().any(|known| known.has_certificate(certificate)))
    }
}

impl std::fmt::Debug for AdministratorCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AdministratorCheck")
    }
}

#[derive(Debug)]
struct RestrictedVerifier {
    names: Vec<ServerName<'static>>,
    common_names: Vec<String>,
    is_optional: bool,
    administrators: AdministratorCheck,
    inner: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for RestrictedVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.administrators.accepts(end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now)?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        self.names
            .iter()
            .map(|name| verify_server_name(&parsed, name))
            .reduce(Result::or)
            .unwrap_or(Ok(()))?;
        if !self.common_names.is_empty() {
            let name =
                PeerCertificate(Arc::new(end_entity.clone().into_owned())).common_name().unwrap_or_default();
            if !self.common_names.contains(&name) {
                return Err(rustls::Error::General(format!(
                    "the certificate's common name {name:?} is not allowed"
                )));
            }
        }
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
