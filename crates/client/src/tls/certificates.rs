//! From PEM files to what rustls works with, each step with a message that names the file.
#![allow(
    clippy::missing_errors_doc,
    clippy::must_use_candidate,
    missing_docs,
    reason = "public only for the workspace"
)]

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

use super::unsupported::unsupported;
use super::{IdentitySettings, TlsError};

/// What does the cryptography, for all of them.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        #[cfg(feature = "ecdsa-sha512")]
        signature_verification_algorithms: *super::signatures::ALGORITHMS,
        ..ring_provider()
    })
}

// Not `expect`: a program that depends on this crate may have an earlier rustls.
#[allow(deprecated, reason = "the alternative, aws-lc, would make every build need more tools and time")]
pub fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Has HTTP clients of libraries, which make their own TLS settings, use the same cryptography.
pub fn use_ring() {
    // Fails only if it is set already.
    let _ = ring_provider().install_default();
}

/// A certificate with its key, and when it ends.
pub struct CertificateAndKey {
    pub key: Arc<CertifiedKey>,
    /// When the first certificate of the chain expires, in seconds since the epoch.
    pub not_after: i64,
    /// The DNS names that it is valid for.
    pub names: Vec<String>,
    /// Its end and the serial number, for people.
    pub described: String,
}

/// A file's content.
pub fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    crate::text::small_file(path).map_err(|error| TlsError::Read { path: path.to_owned(), error })
}

/// The text of a PEM file without byte order marks. A chain that was joined from several files has one before each
/// certificate, where it would hide the `BEGIN` line.
pub fn pem_text(bytes: &[u8]) -> Vec<u8> {
    // Bytes that are no UTF-8 can stand only in comments. In a certificate, their replacement is no base64 either.
    encoding_rs::UTF_8.decode(bytes).0.replace('\u{feff}', "").into_bytes()
}

/// The certificates of a file, at least one.
pub fn chain(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    use tokio_rustls::rustls::pki_types::pem::Error;
    let wrong = |error| TlsError::Pem { path: path.to_owned(), what: "certificate", error };
    let pem = pem_text(pem);
    let chain = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>().map_err(wrong)?;
    if chain.is_empty() { Err(wrong(Error::NoItemsFound)) } else { Ok(chain) }
}

/// A certificate and its key, checked against each other and against the clock.
pub fn identity(files: &IdentitySettings, cert: &[u8], key: &[u8]) -> Result<CertificateAndKey, TlsError> {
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
    let key = pem_text(key);
    if is_encrypted(&key) {
        return Err(TlsError::KeyEncrypted(key_path.clone()));
    }
    let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| TlsError::Pem {
        path: key_path.clone(),
        what: "private key",
        error,
    })?;
    let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match unsupported(&error) {
        Some(why) => TlsError::Unusable { path: cert_path.clone(), why },
        None => TlsError::Key { cert: cert_path.clone(), key: key_path.clone(), error },
    })?;
    Ok(CertificateAndKey { key: Arc::new(key), not_after, names, described })
}

pub fn dns_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let names = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    names.collect()
}

/// Whether a key's PEM says that it needs a password, in either of the two forms (RFC 5958; RFC 1421).
fn is_encrypted(pem: &[u8]) -> bool {
    let has = |part: &[u8]| pem.windows(part.len()).any(|window| window == part);
    has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED")
}

/// A host as certificates name it.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.to_owned()).map_err(|_| TlsError::Name(host.to_owned()))
}

pub fn now_s() -> i64 {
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
