//! From PEM files to what rustls works with, each step with a message that names the file.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::{IdentitySettings, TlsError};
use crate::input;

/// What does the cryptography, for all of them.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring_provider())
}

// Not `expect`: a program that depends on this crate may have an earlier rustls.
#[allow(deprecated, reason = "the alternative, aws-lc, would make every build need more tools and time")]
pub(super) fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Has HTTP clients of libraries, which make their own TLS settings, use the same cryptography.
pub fn use_ring() {
    // Fails only if it is set already.
    let _ = ring_provider().install_default();
}

/// A certificate with its key, and when it ends.
pub(super) struct CertificateAndKey {
    pub(super) key: Arc<CertifiedKey>,
    /// When the first certificate of the chain expires, in seconds since the epoch.
    pub(super) not_after: i64,
    /// The DNS names that it is valid for.
    pub(super) names: Vec<String>,
    /// Its end and the serial number, for people.
    pub(super) described: String,
}

/// A file's content.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    input::small_file(path).map_err(|error| TlsError::Read { path: path.to_owned(), error })
}

/// The text of a PEM file without byte order marks. A chain that was joined from several files has one before each
/// certificate, where it would hide the `BEGIN` line.
pub(super) fn pem_text(path: &Path, bytes: &[u8]) -> Result<Vec<u8>, TlsError> {
    let text = input::to_utf8(bytes).map_err(|error| TlsError::Read {
        path: path.to_owned(),
        error: io::Error::new(io::ErrorKind::InvalidData, format!("it {error}")),
    })?;
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    Ok(lines.flat_map(|line| line.strip_prefix(input::BOM).unwrap_or(line)).copied().collect())
}

/// The certificates of a file, at least one.
pub(super) fn chain(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    use tokio_rustls::rustls::pki_types::pem::Error;
    let wrong = |error| TlsError::Pem { path: path.to_owned(), what: "certificate", error };
    let pem = pem_text(path, pem)?;
    let chain = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>().map_err(wrong)?;
    if chain.is_empty() { Err(wrong(Error::NoItemsFound)) } else { Ok(chain) }
}

/// A certificate and its key, checked against each other and against the clock.
pub(super) fn identity(
    files: &IdentitySettings,
    cert: &[u8],
    key: &[u8],
) -> Result<CertificateAndKey, TlsError> {
    let IdentitySettings { cert: cert_path, key: key_path } = files;
    let chain = chain(cert_path, cert)?;
    let (_, parsed) = parse_x509_certificate(&chain[0])
        .map_err(|error| TlsError::Certificate { path: cert_path.clone(), why: error.to_string() })?;
    let until = parsed.validity().not_after;
    let (not_after, until) = (until.timestamp(), until.to_string());
    if not_after < now_s() {
        return Err(TlsError::Expired { path: cert_path.clone(), until });
    }
    // Nobody accepts the certificate once an intermediate CA has expired.
    let intermediates = chain[1..].iter().filter_map(|issuer| parse_x509_certificate(issuer).ok());
    let not_after =
        intermediates.map(|(_, issuer)| issuer.validity().not_after.timestamp()).fold(not_after, i64::min);
    let names = dns_names(&parsed);
    let described = format!("serial {}, valid until {until}", parsed.raw_serial_as_string());
    let key = pem_text(key_path, key)?;
    if is_encrypted(&key) {
        return Err(TlsError::KeyEncrypted(key_path.clone()));
    }
    let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| TlsError::Pem {
        path: key_path.clone(),
        what: "private key",
        error,
    })?;
    let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| TlsError::Key {
        cert: cert_path.clone(),
        key: key_path.clone(),
        error,
    })?;
    Ok(CertificateAndKey { key: Arc::new(key), not_after, names, described })
}

pub(super) fn dns_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let names = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    names.collect()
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

/// Whether a key's PEM says that it needs a password, in either of the two forms (RFC 5958; RFC 1421).
fn is_encrypted(pem: &[u8]) -> bool {
    let has = |part: &[u8]| pem.windows(part.len()).any(|window| window == part);
    has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED")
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

/// A host as certificates name it.
pub(super) fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.to_owned()).map_err(|_| TlsError::Name(host.to_owned()))
}

pub(super) fn now_s() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_files_are_read_as_windows_saves_them() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let windows = |pem: String| format!("\u{feff}{}", pem.replace('\n', "\r\n"));
        let (cert, key) = (windows(made.cert.pem()), windows(made.signing_key.serialize_pem()));
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let files = IdentitySettings { cert: "cert".into(), key: "key".into() };
        identity(&files, cert.as_bytes(), key.as_bytes()).unwrap();
        identity(&files, &utf16(&cert), &utf16(&key)).unwrap();
        let joined = [cert.as_bytes(), b"subject=M\xfcller\n", cert.as_bytes()].concat();
        assert_eq!(chain(&files.cert, &joined).unwrap().len(), 2);
    }
}
