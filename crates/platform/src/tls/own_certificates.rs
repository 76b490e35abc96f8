//! Describes and checks the certificates that a node presents.

use std::sync::Arc;

use kuberaft_client::tls::internal::certificates::{CertificateAndKey, dns_names};
use kuberaft_client::tls::{IdentitySettings, TlsError};
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_parser::parse_x509_certificate;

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
