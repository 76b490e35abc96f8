//! A release's own CA, and the certificates that its members issue to themselves.

use std::time::{Duration, SystemTime};

use kuberaft_platform::tls::ServedPem;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use serde::{Deserialize, Serialize};

use super::{SecretsError, random_text};

const LIFETIME: Duration = Duration::from_hours(90 * 24);
/// A member issues itself a new certificate after this time, long before the alert on its expiry.
pub(crate) const RENEW_AFTER: Duration = Duration::from_hours(30 * 24);
/// How far a client's clock may be behind.
const BACKDATING: Duration = Duration::from_hours(24);
/// A client that read its CA file this many rotations ago can still connect. Each one adds a certificate to every handshake.
const CROSS_SIGNED_MAX: usize = 3;

/// The CA in use. Keys and certificates are PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authority {
    /// Its common name, which differs from that of its predecessors.
    name: String,
    key: String,
    certificate: String,
    /// Its key as signed by the CA before it, that one's as signed by its own predecessor, and so on. Members send these along,
    /// because most clients read their CA file only once.
    cross_signed: Vec<String>,
    previous: Option<RetiringAuthority>,
}

/// Members switch to a new CA seconds apart, so clients trust both for a while.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RetiringAuthority {
    certificate: String,
    until_s: u64,
}

fn subject(common_name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, common_name);
    subject
}

fn ca_parameters(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = subject(name);
    // A limit on the path's length would refuse the chain through its successors.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // Python's default verification demands it.
    parameters.use_authority_key_identifier_extension = true;
    // It has no end (RFC 5280, 4.1.2.5): an expiry would cut off every client that never reads the file again.
    parameters.not_before = date_time_ymd(2000, 1, 1);
    parameters.not_after = date_time_ymd(9999, 12, 31);
    parameters
}

impl Authority {
    pub(crate) fn generate() -> Result<Self, SecretsError> {
        let name = format!("kuberaft CA {:.12}", random_text()?);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = ca_parameters(&name).self_signed(&key)?.pem();
        Ok(Self { name, key: key.serialize_pem(), certificate, cross_signed: Vec::new(), previous: None })
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, SecretsError> {
        Ok(Issuer::new(ca_parameters(&self.name), KeyPair::from_pem(&self.key)?))
    }

    /// Returns a new CA that this one vouches for. This one stays in the bundle until `until_s`, and its key is dropped.
    pub(super) fn successor(&self, until_s: u64) -> Result<Self, SecretsError> {
        let mut next = Self::generate()?;
        let signed = ca_parameters(&next.name).signed_by(&KeyPair::from_pem(&next.key)?, &self.issuer()?)?;
        let chain = [signed.pem()].into_iter().chain(self.cross_signed.iter().cloned());
        next.cross_signed = chain.take(CROSS_SIGNED_MAX).collect();
        next.previous = Some(RetiringAuthority { certificate: self.certificate.clone(), until_s });
        Ok(next)
    }

    pub(super) fn bundle(&self, now_s: u64) -> String {
        let previous = self.previous.as_ref().filter(|previous| now_s < previous.until_s);
        self.certificate.clone() + previous.map_or("", |previous| &previous.certificate)
    }

    /// Returns a server certificate for `hosts`, which are DNS names or addresses, with a key of its own.
    pub(crate) fn issue(&self, hosts: &[String], now: SystemTime) -> Result<ServedPem, SecretsError> {
        let mut parameters = CertificateParams::new(hosts)?;
        parameters.distinguished_name = subject("kuberaft member");
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        parameters.use_authority_key_identifier_extension = true;
        parameters.not_before = (now - BACKDATING).into();
        parameters.not_after = (now + LIFETIME).into();
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = parameters.signed_by(&key, &self.issuer()?)?.pem() + &self.cross_signed.concat();
        Ok(ServedPem { certificate, key: key.serialize_pem(), client_ca: self.bundle(super::unix_s(now)) })
    }
}
