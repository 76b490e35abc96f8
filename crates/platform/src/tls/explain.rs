//! Failures of handshakes in sentences that say what to do.

use std::error::Error;
use std::io;

use kuberaft_client::tls::internal::unsupported;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError};

/// What the innermost cause of a failed connection between members says and what to do about it; `None` if it is not of
/// TLS.
#[must_use]
pub fn explain(cause: &(dyn Error + 'static)) -> Option<String> {
    tls_error(cause).map(sentence)
}

/// Returns whether a connection has failed because one side rejects the other's certificate, or misses it.
#[must_use]
pub fn is_about_certificate(cause: &(dyn Error + 'static)) -> bool {
    use AlertDescription as Alert;
    matches!(
        tls_error(cause),
        Some(
            rustls::Error::InvalidCertificate(_)
                | rustls::Error::NoCertificatesPresented
                | rustls::Error::AlertReceived(
                    Alert::UnknownCA
                        | Alert::CertificateRequired
                        | Alert::CertificateExpired
                        | Alert::BadCertificate
                        | Alert::UnsupportedCertificate
                        | Alert::CertificateUnknown
                        | Alert::AccessDenied
                )
        )
    )
}

fn tls_error<'a>(cause: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => inner.downcast_ref(),
        None => cause.downcast_ref(),
    }
}

pub(super) fn sentence(error: &rustls::Error) -> String {
    if let Some(why) = unsupported(error) {
        return why;
    }
    match error {
        rustls::Error::InvalidCertificate(error) => certificate(error),
        rustls::Error::AlertReceived(alert) => refused(*alert),
        rustls::Error::InvalidMessage(_) => {
            "it does not use TLS: it has no --peer-tls-cert, or this is its client port".to_owned()
        }
        other => format!("the TLS handshake failed: {other}"),
    }
}

fn certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::NotValidForNameContext { expected, presented } => {
            let expected = expected.to_str();
            if presented.is_empty() {
                format!(
                    "its certificate has no names, so it is not valid for {expected}: issue one with \
                     {expected} as a subject alternative name"
                )
            } else {
                format!(
                    "its certificate is for {}, not {expected}: correct the address in the member list, or \
                     issue a certificate with {expected} as a subject alternative name",
                    presented.join(", ")
                )
            }
        }
        CertificateError::NotValidForName => {
            "its certificate is for another name: issue one with the member's host as a subject alternative \
             name"
                .to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is signed by a CA that this node does not trust: give all members the same \
             --peer-secret-file, or certificates from the same CA (--peer-tls-ca)"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired: renew it, or check the clocks".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet: check the clocks".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate is not valid for server authentication: issue one with the extended key usages \
             serverAuth and clientAuth"
                .to_owned()
        }
        other => format!("its certificate cannot be verified: {other}"),
    }
}

fn refused(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::UnknownCA => {
            "it rejects this node's certificate: its --peer-tls-ca does not include the issuing CA".to_owned()
        }
        AlertDescription::CertificateRequired => {
            "it requires a certificate, but this node has none: start this node with --peer-tls-cert"
                .to_owned()
        }
        AlertDescription::CertificateExpired => {
            "it rejects this node's certificate, which has expired: renew it, or check the clocks".to_owned()
        }
        AlertDescription::NoApplicationProtocol => {
            "it uses TLS, but not the peer protocol: it may be a client port; use the peer port".to_owned()
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::AccessDenied => {
            format!("it rejects this node's certificate ({alert:?}): see its log for the reason")
        }
        other => format!("it aborted the TLS handshake: {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_found_inside_of_an_error_of_input() {
        let inner = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let error = io::Error::new(io::ErrorKind::InvalidData, inner);
        assert!(explain(&error).unwrap().contains("--peer-tls-ca"));
        assert!(is_about_certificate(&error) && !is_about_certificate(&rustls::Error::DecryptError));
        assert_eq!(explain(&io::Error::other("else")), None);
    }
}
