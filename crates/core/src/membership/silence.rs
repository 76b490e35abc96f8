//! Why nothing is heard of another member.

use serde::Serialize;

/// Why a member's reports do not come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSilence {
    /// For programs; `None` if it is not known.
    pub cause: Option<SilenceCause>,
    /// For people.
    pub why: String,
}

/// The likely cause of a member's silence. The serialized names are part of the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SilenceCause {
    /// Nothing listens at its address.
    Refused,
    /// One side rejects the other's certificate.
    Certificate,
    /// It has no address, or its host does not resolve.
    Unresolved,
    /// It does not respond in time.
    Timeout,
    /// Another node or another program responds at its address.
    Stranger,
}

impl MemberSilence {
    /// Returns a silence whose cause is not known.
    #[must_use]
    pub fn unexplained(why: impl Into<String>) -> Self {
        Self { cause: None, why: why.into() }
    }
}
