//! Random numbers for IDs.

use super::{ErrorCode, RequestError};

/// Bits for an id that nobody can guess.
pub(super) fn random_id() -> Result<u64, RequestError> {
    getrandom::u64().map_err(|error| {
        RequestError::new(ErrorCode::Overloaded, format!("cannot generate a random id: {error}"))
    })
}
