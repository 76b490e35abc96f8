//! The tokens that members issue for a password.
//!
//! Each process signs with an Ed25519 key that exists only in its memory, and replicates the public half. So every member
//! verifies every token without a shared secret, and no backup holds anything with which a token could be forged.
//!
//! A token is [`START`], the payload, a dot and the signature, both in base64url. The payload is the public key, the auth
//! revision and the expiry in 8 little-endian bytes each, and the user's name. The signature also covers the cluster id.
//! From feature level 12 on, a dot and the ID of the login follow the payload. Successors have the same ID, so a logout ends them all.

use kuberaft_core::kv::access::{LoginId, LoginStamp, SignerKey};
use kuberaft_types::ClusterId;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use super::jws::{decode, encode};
use super::verified::login_id_of;
use super::{Login, TokenKind};

/// Lets scanners for leaked credentials find a token.
const START: &str = "kuberaft-token-";
/// Begins what is signed if there is an ID. It differs from [`START`], so that the ID cannot pass for a part of the payload.
const START_WITH_ID: &str = "kuberaft-login-";

/// This process's key.
pub(crate) struct TokenSigner(Ed25519KeyPair);

impl TokenSigner {
    pub(crate) fn from_seed(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    pub(crate) fn key(&self) -> SignerKey {
        self.0.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes")
    }

    pub(crate) fn issue(&self, cluster: ClusterId, name: &str, login: LoginStamp, expires: u64) -> String {
        let payload =
            [&self.key()[..], &login.revision.to_le_bytes(), &expires.to_le_bytes(), name.as_bytes()]
                .concat();
        let signature = self.0.sign(&message(cluster, login.id, &payload));
        let id = login.id.map_or_default(|id| format!(".{}", encode(id.0.to_le_bytes())));
        format!("{START}{}{id}.{}", encode(&payload), encode(signature))
    }
}

fn message(cluster: ClusterId, id: Option<LoginId>, payload: &[u8]) -> Vec<u8> {
    let cluster = cluster.0.to_le_bytes();
    match id {
        Some(id) => [START_WITH_ID.as_bytes(), &cluster, &id.0.to_le_bytes(), payload].concat(),
        None => [START.as_bytes(), &cluster, payload].concat(),
    }
}

/// A token that was parsed, and is not verified yet.
pub(crate) struct SignedToken {
    /// The key that it claims to be signed with. The caller must check that the cluster trusts it.
    pub(crate) signer: SignerKey,
    login: Login,
    named_id: Option<LoginId>,
    payload: Vec<u8>,
    signature: Vec<u8>,
}

impl SignedToken {
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let (content, signature) = token.strip_prefix(START)?.rsplit_once('.')?;
        let (payload, named_id) = match content.split_once('.') {
            Some((payload, id)) => (payload, Some(LoginId(u64::from_le_bytes(decode(id)?.try_into().ok()?)))),
            None => (content, None),
        };
        let (payload, signature) = (decode(payload)?, decode(signature)?);
        let (signer, rest) = payload.split_first_chunk()?;
        let (revision, rest) = rest.split_first_chunk()?;
        let (expires, name) = rest.split_first_chunk()?;
        let login = Login {
            name: std::str::from_utf8(name).ok()?.into(),
            kind: TokenKind::Password,
            revision: Some(u64::from_le_bytes(*revision)),
            id: Some(named_id.unwrap_or_else(|| login_id_of(&payload))),
            expires: u64::from_le_bytes(*expires),
        };
        Some(Self { signer: *signer, login, named_id, payload, signature })
    }

    pub(crate) fn verify(self, cluster: ClusterId, now: u64) -> Result<Login, &'static str> {
        let key = UnparsedPublicKey::new(&ED25519, self.signer);
        key.verify(&message(cluster, self.named_id, &self.payload), &self.signature)
            .map_err(|_| "its signature is invalid")?;
        if self.login.expires > now { Ok(self.login) } else { Err("it has expired") }
    }
}
