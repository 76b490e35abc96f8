//! One secret, shared by the members, from which each of them derives the same keys: an authority that signs the
//! members' certificates, another for administrators, and a token for administrators where there is no TLS.
//!
//! HKDF-SHA256 (RFC 5869) with a label for each purpose keeps the keys apart: none of them tells another one or the
//! secret. For the interface of administrators see [`Administrators`] and [`PeerSecrets::administrator`].

mod administrator;
mod authority;
mod file;

use std::path::Path;

pub use administrator::{AdministratorIdentity, Administrators, administrator_connector};
pub(super) use authority::{Authority, Leaf, certificate_name};
use file::SecretFile;
use kuberaft_client::tls::TlsError;
use kuberaft_client::tls::internal::certificates;
use ring::hkdf;

/// Fewest bytes of a secret that is not text.
pub const SECRET_BYTES_MIN: usize = 32;
/// Fewest characters of a secret that is text: as many as 32 bytes have in base64.
pub const SECRET_TEXT_MIN: usize = 43;
/// Separates these keys from others that someone derives of the same secret.
const SALT: &[u8] = b"kuberaft peer secret v1";

/// The secrets of a file: the first one signs, all are trusted. So a secret is replaced in three steps, without a gap.
pub struct PeerSecrets {
    secrets: Vec<Secret>,
    warning: Option<&'static str>,
}

/// One of them.
struct Secret(hkdf::Prk);

/// Never shows a secret.
impl std::fmt::Debug for PeerSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PeerSecrets({})", self.secrets.len())
    }
}

/// What is wrong with a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// Nothing in it.
    #[error(
        "it is empty, or contains only comments (lines that start with `#`): write 32 random bytes to it, \
         for example with `openssl rand -base64 32`"
    )]
    Empty,
    /// Could be guessed.
    #[error(
        "secret {number} has {found} {unit}, but needs at least {needed}: generate one with `openssl rand \
         -base64 32`"
    )]
    Short {
        /// Which, from 1.
        number: usize,
        /// What it has.
        found: usize,
        /// What it needs.
        needed: usize,
        /// Bytes or characters.
        unit: &'static str,
    },
    /// Could be guessed.
    #[error(
        "secret {0} has too few distinct characters to be random: generate one with `openssl rand -base64 \
         32`"
    )]
    NotRandom(usize),
    /// More than a replacement needs.
    #[error("it contains {0} secrets, one per line, but at most 4 can be in use at once")]
    TooMany(usize),
}

impl PeerSecrets {
    /// Reads a file's secrets: text has one in each line, at least 43 characters long; anything else is a single secret of
    /// at least 32 bytes. Comments, blank lines, space around a line and a byte order mark do not count.
    ///
    /// # Errors
    /// There is none, too many, or one that could be guessed.
    pub fn parse(bytes: &[u8]) -> Result<Self, SecretError> {
        let SecretFile { secrets, warning } = SecretFile::parse(bytes)?;
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT);
        let secrets = secrets.iter().map(|secret| Secret(salt.extract(secret))).collect();
        Ok(Self { secrets, warning })
    }

    /// Reads the file at `path`; a file that other users of the machine may read is reported in the log.
    ///
    /// # Errors
    /// It cannot be read, or holds no secret that can be used.
    pub fn read(path: &Path) -> Result<Self, TlsError> {
        let secrets = Self::of_file(path, &certificates::read(path)?)?;
        warn_if_open(path);
        Ok(secrets)
    }

    pub(super) fn of_file(path: &Path, bytes: &[u8]) -> Result<Self, TlsError> {
        let secrets = Self::parse(bytes)
            .map_err(|error| TlsError::Secret { path: path.to_owned(), error: error.into() })?;
        if let Some(warning) = secrets.warning {
            tracing::warn!("{} {warning}", path.display());
        }
        Ok(secrets)
    }

    /// The authorities of the members, the signing one first.
    pub(super) fn authorities(&self) -> Result<Vec<Authority>, TlsError> {
        self.secrets.iter().map(|secret| Authority::new("peers", secret)).collect()
    }
}

/// Reports a file with the secret that other users of the machine may read.
pub(super) fn warn_if_open(path: &Path) {
    use std::os::unix::fs::PermissionsExt;
    let mode = std::fs::metadata(path).map_or(0, |found| found.permissions().mode());
    if mode & 0o007 != 0 {
        let path = path.display();
        tracing::warn!(
            "the peer secret {path} is accessible to every user of this machine: run `chmod 600 {path}`"
        );
    }
}

impl Secret {
    /// 32 bytes for one purpose, the `attempt`th of them.
    fn derive(&self, label: &str, attempt: u8) -> Result<[u8; 32], ring::error::Unspecified> {
        let mut key = [0; 32];
        let info: [&[u8]; 3] = [label.as_bytes(), b"\0", &[attempt]];
        self.0.expand(&info, hkdf::HKDF_SHA256)?.fill(&mut key)?;
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, SystemTime};

    use tokio_rustls::rustls::RootCertStore;
    use tokio_rustls::rustls::pki_types::UnixTime;
    use tokio_rustls::rustls::server::WebPkiClientVerifier;

    use super::*;

    /// Whether a member with `own` accepts the certificate of one with `other`.
    fn accepts(own: &PeerSecrets, other: &PeerSecrets) -> bool {
        let mut roots = RootCertStore::empty();
        for authority in own.authorities().unwrap() {
            roots.add(authority.certificate().clone()).unwrap();
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), certificates::provider());
        let (now, lifetime) = (SystemTime::now(), Duration::from_hours(1));
        let leaf = Leaf { dns_name: "n1", common_name: "n1", usages: &[], now, lifetime };
        let chain = other.authorities().unwrap()[0].sign(&leaf).unwrap().cert;
        verifier.build().unwrap().verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).is_ok()
    }

    #[test]
    fn members_talk_however_their_secret_was_saved() {
        let secret = "MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=";
        let parsed = |text: &str| PeerSecrets::parse(text.as_bytes()).unwrap();
        for saved in [format!("\u{feff}{secret}\r\n"), format!("# f\u{fc}r uns\n{secret}\n")] {
            assert!(accepts(&parsed(&saved), &parsed(secret)) && accepts(&parsed(secret), &parsed(&saved)));
        }
        assert!(!accepts(&parsed(secret), &parsed(&secret.replace('M', "N"))));
    }

    #[test]
    fn a_secret_that_could_be_guessed_is_refused() {
        let parsed = |bytes: &[u8]| PeerSecrets::parse(bytes).map(|secrets| secrets.secrets.len());
        let good = "MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=";
        assert_eq!(parsed(good.as_bytes()), Ok(1));
        assert_eq!(parsed(format!("\n{good}\r\n\n  {good}\n").as_bytes()), Ok(2));
        let random: Vec<u8> = (100..132).collect();
        assert_eq!(parsed(&random), Ok(1));
        assert_eq!(parsed(b" \n"), Err(SecretError::Empty));
        let short = parsed(format!("{good}\nsesame").as_bytes()).unwrap_err();
        assert!(short.to_string().starts_with("secret 2 has 6 characters, but needs at least 43"), "{short}");
        assert_eq!(
            parsed(&random[1..]),
            Err(SecretError::Short { number: 1, found: 31, needed: 32, unit: "bytes" })
        );
        assert_eq!(parsed("ab".repeat(40).as_bytes()), Err(SecretError::NotRandom(1)));
        assert_eq!(parsed(format!("{good}\n").repeat(5).as_bytes()), Err(SecretError::TooMany(5)));
    }
}
