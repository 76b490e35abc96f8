//! TLS for connections to a cluster. A [`Connector`] verifies the node's certificate, and can present one of its own.
//!
//! It uses rustls, with ring for the cryptography.

mod authorities;
mod certificates;
mod connect;
mod error;
mod reloaded;
mod settings;
#[cfg(feature = "ecdsa-sha512")]
mod signatures;
mod unsupported;
mod wire;

pub use certificates::use_ring;
pub use connect::{Connector, is_misunderstanding, refusal};
pub use error::TlsError;
pub use settings::{ConnectorSettings, IdentitySettings};
pub use wire::{PeerCertificate, Wire};

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use super::connect::connector_with;
    #[cfg(feature = "fuzzing")]
    pub use super::connect::{client_config, reading_once};
    pub use super::reloaded::DerivedIdentity;
    pub use super::unsupported::unsupported;

    /// The trusted certificates.
    pub mod authorities {
        pub use crate::tls::authorities::{Authorities, UnusableIssuer};
    }

    /// From PEM files to what rustls works with.
    pub mod certificates {
        pub use crate::tls::certificates::*;
    }
}
