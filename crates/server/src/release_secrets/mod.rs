//! What the members of a Helm release generate: a CA, the administrators' secret, and the applications' passwords.
//!
//! They are one document in one Secret, and each member keeps a copy next to its data. `helm uninstall` deletes the Secret and
//! keeps the volumes, so the copies bring the same CA and passwords back. They stay out of the replicated state, and so out of
//! every backup.

mod authority;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kuberaft_platform::tls::SecretError;
use serde::{Deserialize, Serialize};

pub(crate) use self::authority::{Authority, RENEW_AFTER};

/// The copy's name, next to the data directory.
const COPY: &str = "credentials";

/// Why the secrets cannot be made or read. No message quotes them.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum SecretsError {
    #[error("cannot generate random numbers: {0}")]
    Random(#[from] getrandom::Error),
    #[error("cannot make a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error("it was edited, and is not valid at line {line}, column {column}")]
    Edited { line: usize, column: usize },
    #[error("the administrators' secret cannot be used: {0}")]
    Administrator(#[from] SecretError),
    #[error("the release has no application {name} with a password; it has: {known}")]
    NoSuchApplication { name: String, known: String },
}

/// The secrets of one release at one time.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseSecrets {
    /// Tells the versions of these secrets from others that were generated anew.
    lineage: String,
    /// Rises with each change.
    generation: u64,
    /// It has the form of a peer secret, and likewise yields a token and a certificate. It opens nothing on the peer port.
    administrator: String,
    pub(crate) authority: Authority,
    /// By application.
    pub(crate) passwords: BTreeMap<String, ApplicationPassword>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApplicationPassword {
    pub(crate) text: String,
    /// Until this Unix time, the password that it has replaced stays valid.
    previous_until_s: Option<u64>,
}

impl ApplicationPassword {
    pub(crate) fn is_rotating(&self, now: SystemTime) -> bool {
        self.previous_until_s.is_some_and(|until_s| unix_s(now) < until_s)
    }
}

fn unix_s(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Returns 256 random bits as text that needs no quoting in a shell or a URL, and that no command takes for a flag.
fn random_text() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(format!("k{}", URL_SAFE_NO_PAD.encode(bytes)))
}

impl ReleaseSecrets {
    pub(crate) fn generate() -> Result<Self, SecretsError> {
        Ok(Self {
            lineage: random_text()?,
            generation: 1,
            administrator: random_text()?,
            authority: Authority::generate()?,
            passwords: BTreeMap::new(),
        })
    }

    pub(crate) fn parse(json: &[u8]) -> Result<Self, SecretsError> {
        serde_json::from_slice(json)
            .map_err(|error| SecretsError::Edited { line: error.line(), column: error.column() })
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    /// Returns where the member with this data directory keeps its copy.
    pub(crate) fn copy_beside(data_dir: &Path) -> PathBuf {
        data_dir.with_file_name(COPY)
    }

    /// Reads the copy of the member with this data directory, if it has one.
    #[must_use]
    pub fn kept_beside(data_dir: &Path) -> Option<Self> {
        Self::parse(&std::fs::read(Self::copy_beside(data_dir)).ok()?).ok()
    }

    /// Returns whether this is a later version of `other`. After a reinstall, a member that was away during a rotation may be
    /// the first to fill the Secret, and must not undo that.
    pub(crate) fn supersedes(&self, other: &Self) -> bool {
        self.lineage == other.lineage && self.generation > other.generation
    }

    /// Returns the number of this version.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the administrators' secret.
    #[must_use]
    pub fn administrator(&self) -> &str {
        &self.administrator
    }

    /// Returns the CA certificates that clients are to trust.
    #[must_use]
    pub fn ca_bundle(&self, now: SystemTime) -> String {
        self.authority.bundle(unix_s(now))
    }

    /// Returns the next version, in which exactly these applications have a password, or `None` if they have. One that is removed
    /// loses its password, because another team may take its name.
    pub(crate) fn with_applications(&self, names: &BTreeSet<&str>) -> Result<Option<Self>, SecretsError> {
        if self.passwords.keys().map(String::as_str).eq(names.iter().copied()) {
            return Ok(None);
        }
        let mut next = self.next();
        next.passwords.retain(|name, _| names.contains(name.as_str()));
        for name in names.iter().filter(|name| !self.passwords.contains_key(**name)) {
            let password = ApplicationPassword { text: random_text()?, previous_until_s: None };
            next.passwords.insert((*name).to_owned(), password);
        }
        Ok(Some(next))
    }

    /// Returns the next version, in which an application has a new password. The old one stays valid for `grace`.
    ///
    /// # Errors
    /// There is no such application.
    pub fn with_new_password(
        &self,
        name: &str,
        now: SystemTime,
        grace: Duration,
    ) -> Result<Self, SecretsError> {
        let mut next = self.next();
        let Some(password) = next.passwords.get_mut(name) else {
            let known: Vec<_> = self.passwords.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(SecretsError::NoSuchApplication { name: name.to_owned(), known });
        };
        // Without a grace period, no leader whose clock is behind may find one.
        let previous_until_s = (!grace.is_zero()).then(|| unix_s(now).saturating_add(grace.as_secs()));
        *password = ApplicationPassword { text: random_text()?, previous_until_s };
        Ok(next)
    }

    /// Returns the next version, with a new CA. Clients are told to trust the old one too, for `grace`.
    ///
    /// # Errors
    /// No key can be made.
    pub fn with_new_authority(&self, now: SystemTime, grace: Duration) -> Result<Self, SecretsError> {
        let authority = self.authority.successor(unix_s(now).saturating_add(grace.as_secs()))?;
        Ok(Self { authority, ..self.next() })
    }

    /// Returns the next version, with a new secret for administrators.
    ///
    /// # Errors
    /// There are no random numbers.
    pub fn with_new_administrator(&self) -> Result<Self, SecretsError> {
        Ok(Self { administrator: random_text()?, ..self.next() })
    }

    fn next(&self) -> Self {
        Self { generation: self.generation + 1, ..self.clone() }
    }
}
