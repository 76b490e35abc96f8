//! The signatures that Go's `crypto/x509` verifies and ring does not: ECDSA with SHA-512, and ECDSA on P-521.

use std::sync::LazyLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, Algorithm};
use tokio_rustls::rustls::SignatureScheme::{
    self, ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512,
};
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use super::certificates::ring_provider;

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: &'static Algorithm,
    id: AlgorithmIdentifier,
}

/// Each with the scheme of a handshake that has its hash. TLS 1.2 allows any curve with it, and TLS 1.3 only the scheme's first.
static ADDED: [(SignatureScheme, Ecdsa); 5] = [
    (ECDSA_NISTP521_SHA512, Ecdsa { curve: Curve::P521, hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 }),
    (ECDSA_NISTP521_SHA512, Ecdsa { curve: Curve::P256, hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 }),
    (ECDSA_NISTP521_SHA512, Ecdsa { curve: Curve::P384, hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 }),
    (ECDSA_NISTP256_SHA256, Ecdsa { curve: Curve::P521, hash: &digest::SHA256, id: alg_id::ECDSA_SHA256 }),
    (ECDSA_NISTP384_SHA384, Ecdsa { curve: Curve::P521, hash: &digest::SHA384, id: alg_id::ECDSA_SHA384 }),
];

/// Those of ring, followed by these.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let WebPkiSupportedAlgorithms { all, mapping } = ring_provider().signature_verification_algorithms;
    let extended = |own: &[&'static dyn SignatureVerificationAlgorithm], scheme: Option<SignatureScheme>| {
        let added = ADDED.iter().filter(|(of, _)| scheme.is_none_or(|scheme| scheme == *of));
        &*own.iter().copied().chain(added.map(|(_, ecdsa)| ecdsa as _)).collect::<Vec<_>>().leak()
    };
    let schemes = mapping.iter().copied().chain([(ECDSA_NISTP521_SHA512, &[][..])]);
    WebPkiSupportedAlgorithms {
        all: extended(all, None),
        mapping: schemes
            .map(|(scheme, own)| (scheme, extended(own, Some(scheme))))
            .collect::<Vec<_>>()
            .leak(),
    }
});

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        // The library refuses a hash that is much shorter than the curve. Leading zeros leave its value as it is.
        let mut padded = [0; digest::SHA512_OUTPUT_LEN];
        padded[digest::SHA512_OUTPUT_LEN - hash.as_ref().len()..].copy_from_slice(hash.as_ref());
        macro_rules! verify_on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&padded, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.curve {
            Curve::P256 => verify_on!(p256),
            Curve::P384 => verify_on!(p384),
            Curve::P521 => verify_on!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}
