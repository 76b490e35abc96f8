//! The trusted certificates, and the verification of a chain against those that count at the time of the handshake.
//!
//! rustls keeps only the name and the key of a trust anchor, so it would trust an expired CA for ever, and let any trusted
//! certificate sign others. This module applies the rules of Go's `crypto/x509`, which etcd's users rely on: an issuer must be
//! valid and a CA, and a trusted certificate that is no CA stands only for itself.
#![allow(
    clippy::missing_errors_doc,
    clippy::must_use_candidate,
    missing_docs,
    reason = "public only for the workspace"
)]

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    self, CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use super::TlsError;
use super::certificates::{self, now_s, provider};

/// Verifies servers and clients.
#[derive(Debug)]
pub struct Authorities {
    trusted: Vec<Trusted>,
    subjects: Vec<DistinguishedName>,
    /// Serial numbers.
    revoked: BTreeSet<Vec<u8>>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Trusted {
    certificate: CertificateDer<'static>,
    /// This certificate alone.
    anchor: RootCertStore,
    subject: String,
    not_before_s: i64,
    not_after_s: i64,
    may_sign: bool,
}

/// Why a chain that leads to a trusted certificate is refused all the same. Each case has that certificate's subject.
#[derive(Debug, thiserror::Error)]
pub enum UnusableIssuer {
    #[error(
        "its certificate is signed by the CA `{0}`, which has expired: renew the CA, or check the clocks"
    )]
    Expired(String),
    #[error("its certificate is signed by the CA `{0}`, which is not valid yet: check the clocks")]
    NotValidYet(String),
    #[error(
        "its certificate is signed by `{0}`, which is not a CA: issue it from a certificate with \
         basicConstraints CA:TRUE and the key usage keyCertSign"
    )]
    NoCa(String),
}

impl UnusableIssuer {
    /// Returns the cause of `error`, if it is one of these.
    pub fn of(error: &rustls::Error) -> Option<&Self> {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
            _ => None,
        }
    }
}

/// As in Go, `anyExtendedKeyUsage` includes every usage.
struct UsageOrAny(KeyUsage);

impl ExtendedKeyUsageValidator for UsageOrAny {
    fn validate(&self, listed: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const ANY: [usize; 5] = [2, 5, 29, 37, 0];
        let listed =
            listed.map(|usage| Ok(usage?.to_decoded_oid())).collect::<Result<Vec<_>, webpki::Error>>()?;
        let allows = |usage: &Vec<usize>| *usage == ANY || self.0.oid_values().eq(usage.iter().copied());
        if listed.is_empty() || listed.iter().any(allows) {
            Ok(())
        } else {
            Err(webpki::Error::UnknownIssuer)
        }
    }
}

impl Trusted {
    fn parse(certificate: &CertificateDer<'static>) -> Result<Self, String> {
        let mut anchor = RootCertStore::empty();
        anchor.add(certificate.clone()).map_err(|error| error.to_string())?;
        let (_, parsed) = parse_x509_certificate(certificate).map_err(|error| error.to_string())?;
        // Version 1 has no extensions by which an old root could say that it is a CA (RFC 5280, 4.2.1.9).
        let is_ca = parsed.is_ca() || parsed.version() == X509Version::V1;
        let allows_signing =
            parsed.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        Ok(Self {
            anchor,
            subject: parsed.subject().to_string(),
            not_before_s: parsed.validity().not_before.timestamp(),
            not_after_s: parsed.validity().not_after.timestamp(),
            may_sign: is_ca && allows_signing,
            certificate: certificate.clone(),
        })
    }

    /// Returns why this certificate cannot vouch for `leaf` at that time, if it cannot.
    fn flaw(&self, leaf: &CertificateDer<'_>, now_s: i64) -> Option<UnusableIssuer> {
        let is_pinned = self.certificate == *leaf;
        if is_pinned {
            // Its dates are checked as those of any leaf.
            None
        } else if !self.may_sign {
            Some(UnusableIssuer::NoCa(self.subject.clone()))
        } else if now_s > self.not_after_s {
            Some(UnusableIssuer::Expired(self.subject.clone()))
        } else if now_s < self.not_before_s {
            Some(UnusableIssuer::NotValidYet(self.subject.clone()))
        } else {
            None
        }
    }
}

impl Authorities {
    fn new(trusted: Vec<Trusted>) -> Self {
        Self {
            subjects: trusted.iter().flat_map(|trusted| trusted.anchor.subjects()).collect(),
            trusted,
            revoked: BTreeSet::new(),
            algorithms: provider().signature_verification_algorithms,
        }
    }

    /// Trusts `certificates`, which come from `path`.
    pub fn of(path: &Path, certificates: &[CertificateDer<'static>]) -> Result<Self, TlsError> {
        let trusted: Result<Vec<_>, _> = certificates.iter().map(Trusted::parse).collect();
        Ok(Self::new(trusted.map_err(|why| TlsError::Certificate { path: path.to_owned(), why })?))
    }

    /// Trusts the certificates of a PEM file. Some may have expired, as in a bundle after a rotation, but not all.
    pub fn of_file(path: &Path, pem: &[u8]) -> Result<Self, TlsError> {
        let authorities = Self::of(path, &certificates::chain(path, pem)?)?;
        if authorities.next_expiry_s().is_none() {
            let why = "all of them have expired: renew the CA, or check the clock".to_owned();
            return Err(TlsError::Authority { path: path.to_owned(), why });
        }
        Ok(authorities)
    }

    /// Trusts what this machine trusts.
    pub fn of_machine() -> Result<Self, TlsError> {
        let found = rustls_native_certs::load_native_certs().certs;
        let trusted: Vec<_> = found.iter().filter_map(|found| Trusted::parse(found).ok()).collect();
        if trusted.is_empty() { Err(TlsError::NoAuthority) } else { Ok(Self::new(trusted)) }
    }

    /// Refuses every chain with one of these serial numbers.
    #[must_use]
    pub fn revoking(self, revoked: BTreeSet<Vec<u8>>) -> Self {
        Self { revoked, ..self }
    }

    /// Returns the Unix time at which the next issuer stops counting. A CA that was renewed with the same name and key counts
    /// until its last certificate ends.
    pub fn next_expiry_s(&self) -> Option<i64> {
        let is_renewed = |old: &&Trusted| {
            self.trusted
                .iter()
                .any(|new| new.not_after_s > old.not_after_s && new.anchor.roots == old.anchor.roots)
        };
        let now_s = now_s();
        let ends =
            self.trusted.iter().filter(|trusted| !is_renewed(trusted)).map(|trusted| trusted.not_after_s);
        ends.filter(|end_s| *end_s >= now_s).min()
    }

    /// Returns whether a trusted certificate stands only for itself.
    pub fn has_pinned(&self) -> bool {
        self.trusted.iter().any(|trusted| !trusted.may_sign)
    }

    /// Runs `verify` with the anchors that count `now`.
    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
        verify: impl Fn(RootCertStore) -> Result<(), rustls::Error>,
    ) -> Result<(), rustls::Error> {
        // rustls has no setting for the usage, and only it can translate the errors of the library below it.
        let verify = |roots: RootCertStore| {
            verify(roots.clone()).or_else(|error| {
                let is_about_usage = matches!(
                    error,
                    rustls::Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })
                );
                let is_for_any = |leaf: EndEntityCert<'_>| {
                    let all = self.algorithms.all;
                    leaf.verify_for_usage(
                        all,
                        &roots.roots,
                        intermediates,
                        now,
                        UsageOrAny(usage),
                        None,
                        None,
                    )
                    .is_ok()
                };
                if is_about_usage && EndEntityCert::try_from(leaf).is_ok_and(is_for_any) {
                    Ok(())
                } else {
                    Err(error)
                }
            })
        };
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let usable = self.trusted.iter().filter(|trusted| trusted.flaw(leaf, now_s).is_none());
        let verified = verify(usable.flat_map(|trusted| trusted.anchor.roots.clone()).collect());
        // A pinned certificate needs no issuer. The library looks for one only after it has checked the dates and the usage.
        let needs_no_issuer = |error: &rustls::Error| {
            *error == CertificateError::UnknownIssuer.into()
                && self.trusted.iter().any(|trusted| trusted.certificate == *leaf)
        };
        if let Some(error) = verified.err().filter(|error| !needs_no_issuer(error)) {
            // "Unknown issuer" would send the operator looking for a certificate that is in the file.
            let flaw = self.trusted.iter().find_map(|trusted| {
                trusted.flaw(leaf, now_s).filter(|_| verify(trusted.anchor.clone()).is_ok())
            });
            return Err(flaw.map_or(error, |flaw| CertificateError::Other(OtherError(Arc::new(flaw))).into()));
        }
        if self.is_revoked(leaf) || intermediates.iter().any(|issuer| self.is_revoked(issuer)) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(())
    }

    fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        !self.revoked.is_empty()
            && parse_x509_certificate(certificate)
                .ok()
                .is_none_or(|(_, parsed)| self.revoked.contains(&parsed.serial.to_bytes_be()))
    }
}

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        self.verify_chain(leaf, intermediates, now, KeyUsage::server_auth(), |roots| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            )
        })?;
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Authorities {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify_chain(leaf, intermediates, now, KeyUsage::client_auth(), |roots| {
            // Building fails only if there are no roots.
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build();
            let verifier = verifier.map_err(|_| CertificateError::UnknownIssuer)?;
            verifier.verify_client_cert(leaf, intermediates, now).map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
