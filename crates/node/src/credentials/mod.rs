//! Verifies what clients present, and issues tokens. It knows nothing of users: [`service`](crate::service) asks the state.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod jws;
mod jwt;
mod passwords;
mod service_accounts;
#[cfg(test)]
mod tests;
mod token;
mod verified;

use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use jws::Jws;
pub use jwt::{JwtError, JwtSettings};
pub use passwords::BCRYPT_COSTS;
pub(crate) use passwords::{Busy, PasswordMatch, Passwords, is_bcrypt, network_of};
pub(crate) use service_accounts::AccountRefusal;
pub use service_accounts::{IssuerKeys, IssuerSettings, ReviewToken, ServiceAccounts};
pub(crate) use token::{SignedToken, TokenSigner};
pub(crate) use verified::{Login, TokenKind, VerifiedTokens};

/// Seconds of Unix time, by which tokens expire.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
