//! TLS that encrypts and authenticates nobody, as etcd's `--auto-tls` and `--peer-auto-tls`.

use std::time::{Duration, SystemTime};

use kuberaft_client::tls::TlsError;
use kuberaft_client::tls::internal::certificates::{CertificateAndKey, provider};
use rcgen::{CertificateParams, KeyPair};
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{self, DigitallySignedStruct, SignatureScheme};

use super::KEY_ALGORITHM;

/// A port makes another certificate at half of this.
pub(super) const LIFETIME: Duration = Duration::from_hours(24 * 365);

/// A new key, and a certificate for these hosts that it has signed itself.
pub(super) fn identity(hosts: &[String], now: SystemTime) -> Result<CertificateAndKey, TlsError> {
    let failed = |error: rcgen::Error| TlsError::Derive(error.to_string());
    let (key, mut params) = (
        KeyPair::generate_for(KEY_ALGORITHM).map_err(failed)?,
        CertificateParams::new(hosts).map_err(failed)?,
    );
    (params.not_before, params.not_after) = ((now - Duration::from_hours(1)).into(), (now + LIFETIME).into());
    let chain = vec![params.self_signed(&key).map_err(failed)?.der().clone()];
    let key =
        CertifiedKey::from_der(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into(), &provider())?;
    Ok(CertificateAndKey { described: "self-signed".into(), ..crate::tls::own_certificates::made(key)? })
}

/// Accepts every server that holds the key of the certificate that it shows.
#[derive(Debug)]
pub(super) struct AnyServer(WebPkiSupportedAlgorithms);

impl AnyServer {
    pub(super) fn new() -> Self {
        Self(provider().signature_verification_algorithms)
    }
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
