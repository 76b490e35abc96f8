//! What can be wrong with certificates and keys.

use std::io;
use std::path::PathBuf;

use tokio_rustls::rustls;

/// Files that cannot be used. None of it is worth a retry before a file changes.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Not there, not readable, or too large.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// Not PEM, or without what is looked for.
    #[error("{} contains no {what} in PEM format: {}", path.display(), pem_problem(error))]
    Pem {
        /// Which.
        path: PathBuf,
        /// What is looked for.
        what: &'static str,
        /// Why not.
        error: rustls::pki_types::pem::Error,
    },
    /// No certificate of X.509.
    #[error("{} contains a certificate that cannot be parsed: {why}", path.display())]
    Certificate {
        /// Which.
        path: PathBuf,
        /// Why not.
        why: String,
    },
    /// A key of a kind that is not supported, or of another certificate.
    #[error("the key in {} cannot be used with the certificate in {}: {error}{}", key.display(), cert.display(), key_hint(error))]
    Key {
        /// The certificate.
        cert: PathBuf,
        /// The key.
        key: PathBuf,
        /// Why not.
        error: rustls::Error,
    },
    /// A certificate that the other side is certain to refuse.
    #[error("whoever presents {} is refused, because {why}", path.display())]
    Unusable {
        /// Which.
        path: PathBuf,
        /// As the other side would put it.
        why: String,
    },
    /// Nobody types a password at a server's start.
    #[error(
        "the key in {} is encrypted: decrypt it, for example with `openssl pkey -in {} -out plain.key`",
        .0.display(), .0.display()
    )]
    KeyEncrypted(PathBuf),
    /// A member shows its certificate to those that it dials and to those that dial it.
    #[error(
        "the certificate in {} lacks the extended key usage {missing}: members act as both servers and \
         clients, so issue one with serverAuth and clientAuth",
        path.display()
    )]
    Usage {
        /// Which.
        path: PathBuf,
        /// What it is not for.
        missing: &'static str,
    },
    /// An authority's own certificate.
    #[error(
        "the certificate in {} is a CA certificate: give the member a certificate signed by that CA",
        .0.display()
    )]
    IsAuthority(PathBuf),
    /// Nobody would accept it.
    #[error("the certificate in {} has expired: it was valid until {until}", path.display())]
    Expired {
        /// Which.
        path: PathBuf,
        /// Its end.
        until: String,
    },
    /// This machine has no list of authorities.
    #[error("this machine has no trusted CA certificates: pass one with --tls-ca")]
    NoAuthority,
    /// Authorities that cannot be used to verify others.
    #[error("the certificates in {} cannot be used as CA certificates: {why}", path.display())]
    Authority {
        /// Which.
        path: PathBuf,
        /// Why not.
        why: String,
    },
    /// A name that no certificate can have.
    #[error("invalid TLS server name `{0}`: expected a DNS name or an IP address")]
    Name(String),
    /// Not a secret that could be used.
    #[error("{} cannot be used as the peer secret: {error}", path.display())]
    Secret {
        /// Which.
        path: PathBuf,
        /// Why not.
        error: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Keys or certificates could not be made of the peers' secret.
    #[error("cannot derive a key or certificate from the peer secret: {0}")]
    Derive(String),
    /// See [`rustls::Error`].
    #[error("cannot set up TLS: {0}")]
    Rustls(#[from] rustls::Error),
}

fn pem_problem(error: &rustls::pki_types::pem::Error) -> String {
    if matches!(error, rustls::pki_types::pem::Error::NoItemsFound) {
        "it has no `-----BEGIN` line for one; convert a DER, PKCS#12 or OpenSSH file to PEM first, and save a PEM file as UTF-8".to_owned()
    } else {
        error.to_string()
    }
}

/// rustls reports a key that it cannot load as `General`, and one of another certificate as `InconsistentKeys`.
fn key_hint(error: &rustls::Error) -> &'static str {
    if matches!(error, rustls::Error::General(_)) {
        "; use RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, or Ed25519"
    } else {
        ""
    }
}
