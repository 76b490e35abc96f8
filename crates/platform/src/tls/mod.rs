//! TLS on a node's ports: certificates from files, read again when they change, or derived from the secret that members share.
//!
//! Peers show each other certificates of one authority ([`PeerTls`]). The client port shows one and may ask for one
//! ([`Acceptor`]). The connecting side is in [`kuberaft_client::tls`].

mod accept;
mod caller;
mod explain;
mod last_activity;
mod own_certificates;
mod peer;
mod policy;
mod port;
mod secret;
mod self_signed;
mod settings;
mod slots;
#[cfg(test)]
mod tests;

pub use accept::{Acceptor, HANDSHAKE_TIMEOUT};
pub use caller::CallerCertificate;
pub use explain::{explain, is_about_certificate};
pub use last_activity::{LastActivity, Observe, Watched};
pub use peer::{HostOf, PeerTls, Proof, member_hosts};
pub use policy::{CurrentAdministrators, PortSettings, TlsVersion};
pub use port::{HeldSecret, Port, ServedPem, client_port_of_pem, peer_port_without_ca, watch};
pub use secret::{
    AdministratorIdentity, Administrators, PeerSecrets, SECRET_BYTES_MIN, SECRET_TEXT_MIN, SecretError,
    administrator_connector,
};
pub use settings::{ClientPortSettings, PeerSettings, PeerSource, SecretSettings, SecretSource, TlsSettings};
pub use slots::{ConnectionSlot, Idle, Slots};

/// For the keys that a member makes itself. The library's default is P-384, whose handshakes take many times as long.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;
