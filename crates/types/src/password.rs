//! A password in the clear.

use serde::{Deserialize, Serialize};

/// A password in the clear. It has neither `Debug` nor `Display`, so it cannot reach a log by accident.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Password(String);

impl Password {
    /// The longest one that can be set, in bytes. bcrypt ignores all further bytes.
    pub const BYTES_MAX: usize = 72;

    /// Takes the text as it is.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}
