//! What a client attaches to a write or a read.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Revision;

/// What must hold of a key for a write to take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
    Always,
    /// The key is not there (`If-None-Match: *`).
    Absent,
    /// The key is there (`If-Match: *`).
    Present,
    /// The key's `mod_revision` is this one (`If-Match: "<rev>"`).
    ModRevision(Revision),
}

/// Whether a write that did not succeed may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteOutcome {
    /// It did not, and will not.
    NotApplied,
    /// It may have, or may still.
    Unknown,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Sees every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// What this node has applied, however old; answered even without a leader.
    Stale,
}

impl Consistency {
    /// As it is written.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Stale => "stale",
        }
    }
}

/// A name that a client gives to one request, so that repeating the request does nothing more. Opaque.
#[derive(Clone, PartialEq, Eq)]
pub struct IdempotencyKey(Bytes);

/// Bytes that cannot be an idempotency key.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("an idempotency key must be 1 to {max} bytes long, not {0}", max = IdempotencyKey::BYTES_MAX)]
pub struct IdempotencyKeyError(pub usize);

impl IdempotencyKey {
    /// Longest key, in bytes.
    pub const BYTES_MAX: usize = 64;

    /// Takes 1 to 64 bytes.
    ///
    /// # Errors
    /// None, or more.
    pub fn new(bytes: impl Into<Bytes>) -> Result<Self, IdempotencyKeyError> {
        let bytes = bytes.into();
        if (1..=Self::BYTES_MAX).contains(&bytes.len()) {
            Ok(Self(bytes))
        } else {
            Err(IdempotencyKeyError(bytes.len()))
        }
    }

    /// Its bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.escape_ascii().fmt(f)
    }
}

impl fmt::Debug for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}
