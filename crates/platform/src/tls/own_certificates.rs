//! Describes and checks the certificates that a node presents.

use std::path::PathBuf;
use std::sync::Arc;

use kuberaft_client::tls::internal::authorities::{Authorities, UnusableIssuer};
use kuberaft_client::tls::internal::certificates::{CertificateAndKey, dns_names, server_name};
use kuberaft_client::tls::{IdentitySettings, TlsError};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{self, CertificateError};
use x509_parser::parse_x509_certificate;

use super::explain::sentence;

/// What a member shows to its peers, and the verifier that they have if their CA file is the same.
pub(super) struct ShownToPeers {
    pub(super) served: ShownChain,
    /// `None` if callers need no certificate.
    pub(super) dialled_with: Option<ShownChain>,
    pub(super) authorities: Arc<Authorities>,
}

#[derive(Clone)]
pub(super) struct ShownChain {
    path: PathBuf,
    key: Arc<CertifiedKey>,
}

impl ShownChain {
    pub(super) fn of(files: &IdentitySettings, identity: &CertificateAndKey) -> Self {
        Self { path: files.cert.clone(), key: Arc::clone(&identity.key) }
    }
}

impl ShownToPeers {
    /// Verifies the certificates as a peer does that dials this member by one of `hosts`.
    pub(super) fn verify(&self, hosts: &[String]) -> Result<(), TlsError> {
        let now = UnixTime::now();
        let [leaf, intermediates @ ..] = &self.served.key.cert[..] else { return Ok(()) };
        let as_server = hosts
            .iter()
            .filter_map(|host| server_name(host).ok())
            .map(|name| self.authorities.verify_server_cert(leaf, intermediates, &name, &[], now).map(drop));
        self.judge(&self.served, as_server.reduce(Result::or).unwrap_or(Ok(())))?;
        let Some(dialled_with) = &self.dialled_with else { return Ok(()) };
        let [leaf, intermediates @ ..] = &dialled_with.key.cert[..] else { return Ok(()) };
        self.judge(dialled_with, self.authorities.verify_client_cert(leaf, intermediates, now).map(drop))
    }

    fn judge(&self, shown: &ShownChain, verified: Result<(), rustls::Error>) -> Result<(), TlsError> {
        use CertificateError::{BadSignature, NotValidYetContext, UnknownIssuer};
        let Err(error) = verified else { return Ok(()) };
        let why = match &error {
            // A new certificate and a clock that is a little behind. That passes by itself.
            rustls::Error::InvalidCertificate(NotValidYetContext { .. }) => return Ok(()),
            _ if matches!(UnusableIssuer::of(&error), Some(UnusableIssuer::NotValidYet(_))) => return Ok(()),
            // A file of pinned certificates need only list those of the others.
            rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) if self.authorities.has_pinned() => return Ok(()),
            rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
                "its certificate does not lead to a CA in the members' CA file: add its CA to that file, and put any \
                 intermediates after the certificate. An RSA key of a CA needs at least 2048 bits"
                    .to_owned()
            }
            _ => sentence(&error),
        };
        Err(TlsError::Unusable { path: shown.path.clone(), why })
    }
}

/// A certificate that was made here.
pub(super) fn made(key: CertifiedKey) -> Result<CertificateAndKey, TlsError> {
    let broken = |why: String| TlsError::Derive(why);
    let first = key.cert.first().ok_or_else(|| broken("no certificate".into()))?;
    let (_, parsed) = parse_x509_certificate(first).map_err(|error| broken(error.to_string()))?;
    let until = parsed.validity().not_after;
    let (not_after, until) = (until.timestamp(), until.to_string());
    let described = format!(
        "derived from the peer secret, serial {}, valid until {until}",
        parsed.raw_serial_as_string()
    );
    let names = dns_names(&parsed);
    Ok(CertificateAndKey { key: Arc::new(key), not_after, names, described })
}

/// Whether members can use a certificate toward each other: each of them is both server and client, and none is an
/// authority. A certificate that names no usage may be used for all.
pub(super) fn check_peer(
    files: &IdentitySettings,
    identity: &CertificateAndKey,
    (serves, dials): (bool, bool),
) -> Result<(), TlsError> {
    let path = files.cert.clone();
    let Some(own) = identity.key.cert.first() else { return Ok(()) };
    let wrong = |why: String| TlsError::Certificate { path: path.clone(), why };
    let (_, parsed) = parse_x509_certificate(own).map_err(|error| wrong(error.to_string()))?;
    if parsed.is_ca() {
        return Err(TlsError::IsAuthority(path));
    }
    let usage = parsed.extended_key_usage().map_err(|error| wrong(error.to_string()))?;
    let Some(usage) = usage.map(|usage| usage.value).filter(|usage| !usage.any) else { return Ok(()) };
    let missing = match (usage.server_auth || !serves, usage.client_auth || !dials) {
        (true, true) => return Ok(()),
        (true, false) => "clientAuth",
        (false, true) => "serverAuth",
        (false, false) => "serverAuth and clientAuth",
    };
    Err(TlsError::Usage { path, missing })
}
