//! The tokens that members issue for a password.
//!
//! Each process signs with an Ed25519 key that exists only in its memory, and replicates the public half. So every member
//! verifies every token without a shared secret, and no backup holds anything with which a token could be forged.
//!
//! A token is [`START`], the payload, a dot and the signature, both in base64url. The payload is the public key, the auth
//! revision and the expiry in 8 little-endian bytes each, and the user's name. The signature also covers the cluster id.

use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use super::jws::{decode, encode};
use super::{Login, TokenKind};
use crate::kv::access::SignerKey;
use crate::types::ClusterId;

/// Lets scanners for leaked credentials find a token.
const START: &str = "kuberaft-token-";

/// This process's key.
pub(crate) struct TokenSigner(Ed25519KeyPair);

impl TokenSigner {
    pub(crate) fn from_seed(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    pub(crate) fn key(&self) -> SignerKey {
        self.0.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes")
    }

    pub(crate) fn issue(&self, cluster: ClusterId, name: &str, revision: u64, expires: u64) -> String {
        let payload =
            [&self.key()[..], &revision.to_le_bytes(), &expires.to_le_bytes(), name.as_bytes()].concat();
        format!("{START}{}.{}", encode(&payload), encode(self.0.sign(&message(cluster, &payload))))
    }
}

fn message(cluster: ClusterId, payload: &[u8]) -> Vec<u8> {
    [START.as_bytes(), &cluster.0.to_le_bytes(), payload].concat()
}

/// A token that was parsed, and is not verified yet.
pub(crate) struct SignedToken {
    /// The key that it claims to be signed with. The caller must check that the cluster trusts it.
    pub(crate) signer: SignerKey,
    login: Login,
    payload: Vec<u8>,
    signature: Vec<u8>,
}

impl SignedToken {
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let (payload, signature) = token.strip_prefix(START)?.split_once('.')?;
        let (payload, signature) = (decode(payload)?, decode(signature)?);
        let (signer, rest) = payload.split_first_chunk()?;
        let (revision, rest) = rest.split_first_chunk()?;
        let (expires, name) = rest.split_first_chunk()?;
        let login = Login {
            name: std::str::from_utf8(name).ok()?.into(),
            kind: TokenKind::Password,
            revision: Some(u64::from_le_bytes(*revision)),
            expires: u64::from_le_bytes(*expires),
        };
        Some(Self { signer: *signer, login, payload, signature })
    }

    pub(crate) fn verify(self, cluster: ClusterId, now: u64) -> Result<Login, &'static str> {
        let key = UnparsedPublicKey::new(&ED25519, self.signer);
        key.verify(&message(cluster, &self.payload), &self.signature)
            .map_err(|_| "its signature is invalid")?;
        if self.login.expires > now { Ok(self.login) } else { Err("it has expired") }
    }
}
