//! Says in words why the TLS library refuses a certificate that other programs accept.

use tokio_rustls::rustls::{self, CertificateError};

use super::authorities::UnusableIssuer;

/// Returns a sentence about "its certificate" with the remedy, if the cause is the kind of a certificate or of its issuer.
#[must_use]
pub fn unsupported(error: &rustls::Error) -> Option<String> {
    if let Some(issuer) = UnusableIssuer::of(error) {
        return Some(issuer.to_string());
    }
    let rustls::Error::InvalidCertificate(error) = error else { return None };
    let sentence = match error {
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its certificate is signed with an algorithm that is not supported, such as SHA-1, or RSA-PSS with a salt \
             that is not as long as the hash: sign it with SHA-256 and the default padding"
        }
        CertificateError::Other(other) => match other.0.downcast_ref()? {
            webpki::Error::UnsupportedCriticalExtension => {
                "its certificate or an intermediate has a critical extension that is not supported, such as \
                 certificatePolicies: issue it without marking that extension as critical"
            }
            webpki::Error::UnsupportedCertVersion => {
                "its certificate is X.509 version 1, but only version 3 is accepted: reissue it with an extension, \
                 for example with `openssl x509 -req -extfile <(echo basicConstraints=CA:FALSE)`"
            }
            webpki::Error::CaUsedAsEndEntity => {
                "its certificate is a CA certificate: use a certificate signed by that CA"
            }
            webpki::Error::NameConstraintViolation => {
                "its certificate has a name that the name constraints of its CA do not allow, or they are of a kind that is not \
                 supported: only DNS names and IP addresses can be constrained"
            }
            _ => return None,
        },
        _ => return None,
    };
    Some(sentence.to_owned())
}
