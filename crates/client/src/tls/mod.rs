//! TLS on the two ports, and for those that connect to them: certificates from files, read again when they change, or made
//! of the secret that members share.
//!
//! Peers show each other certificates of one authority ([`PeerTls`]); the client port shows one and may ask for one
//! ([`Acceptor`]); the command line verifies it ([`Connector`]). One implementation (rustls) with one provider of
//! cryptography (ring) serves all.

mod accept;
mod authorities;
mod caller;
mod certificates;
mod connect;
mod error;
mod explain;
mod last_activity;
mod peer;
mod policy;
mod port;
mod reloaded;
mod secret;
mod self_signed;
mod settings;
mod slots;
mod wire;

pub use accept::{Acceptor, HANDSHAKE_TIMEOUT};
pub use certificates::use_ring;
pub use connect::{Connector, is_misunderstanding, refusal};
pub use error::TlsError;
pub use explain::explain;
pub use last_activity::{LastActivity, Observe, Watched};
pub use peer::{HostOf, PeerTls, Proof};
pub use policy::{PortSettings, TlsVersion};
pub use port::{HeldSecret, Port, watch};
pub use secret::{
    AdministratorIdentity, Administrators, PeerSecrets, SECRET_BYTES_MIN, SECRET_TEXT_MIN, SecretError,
};
pub use settings::{
    ClientPortSettings, ConnectorSettings, IdentitySettings, PeerSettings, PeerSource, SecretSettings,
    SecretSource, TlsSettings,
};
pub use slots::{ConnectionSlot, Idle, Slots};
pub use wire::{PeerCertificate, Wire};

/// For the keys that a member makes itself. The library's default is P-384, whose handshakes take many times as long.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use super::accept::{accepted_port, count_refusal};
    pub use super::caller::CallerCertificate;
    pub use super::connect::connector_with;
    #[cfg(feature = "fuzzing")]
    pub use super::connect::reading_once;
    pub use super::explain::is_about_certificate;
    pub use super::peer::{dialled_port, member_hosts};
    pub use super::policy::{CurrentAdministrators, dial_with};
    pub use super::port::{
        ServedPem, admit_administrators, certificate_expiries, client_port_of_pem, peer_port_without_ca,
        serve_pem,
    };
}

#[cfg(test)]
mod tests;
