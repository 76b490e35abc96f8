//! Remembers tokens whose signatures were verified, so that a request costs one hash and one lookup.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kuberaft_core::kv::access::LoginId;
use parking_lot::RwLock;
use ring::digest::{SHA256, digest};

const TOKENS_MAX: usize = 100_000;

/// Who has issued a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// A member, for a password.
    Password,
    /// A holder of the key of `--auth-token jwt`.
    Jwt,
    /// Kubernetes.
    ServiceAccount,
}

/// What a verified token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) name: Arc<str>,
    pub(crate) kind: TokenKind,
    /// The auth revision at which the password was verified.
    pub(crate) revision: Option<u64>,
    /// What a logout ends. `None` for a service account, whose tokens only Kubernetes ends.
    pub(crate) id: Option<LoginId>,
    /// In seconds of Unix time.
    pub(crate) expires: u64,
}

/// By the SHA-256 of the token, each with its present expiry.
#[derive(Default)]
pub(crate) struct VerifiedTokens(RwLock<HashMap<[u8; 32], (Login, AtomicU64)>>);

fn key_of(token: &str) -> [u8; 32] {
    digest(&SHA256, token.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Returns the ID of a login whose token does not name one. It leaves out the signature, which may have several valid forms.
pub(super) fn login_id_of(signed: &[u8]) -> LoginId {
    let hash = digest(&SHA256, signed);
    LoginId(u64::from_le_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")))
}

impl VerifiedTokens {
    /// As in etcd, each use of a password's token keeps it valid on this member for `ttl_seconds` more. Many clients log in
    /// only once.
    pub(crate) fn get(&self, token: &str, now: u64, ttl_seconds: u64) -> Option<Login> {
        let (key, tokens) = (key_of(token), self.0.read());
        let (login, expires) = tokens.get(&key)?;
        let (known, extended) = (expires.load(Ordering::Relaxed), now.saturating_add(ttl_seconds));
        if known <= now {
            return None;
        }
        if login.kind == TokenKind::Password && extended > known {
            expires.store(extended, Ordering::Relaxed);
        }
        Some(login.clone())
    }

    pub(crate) fn remove(&self, token: &str) {
        self.0.write().remove(&key_of(token));
    }

    pub(crate) fn add(&self, token: &str, login: &Login, now: u64) {
        let mut tokens = self.0.write();
        if tokens.len() >= TOKENS_MAX {
            // Those that their signatures still prove can be verified again. Those that only their use keeps alive cannot.
            tokens.retain(|_, (login, expires)| login.expires <= now && *expires.get_mut() > now);
            if tokens.len() >= TOKENS_MAX / 2 {
                tokens.clear();
            }
        }
        tokens.insert(key_of(token), (login.clone(), login.expires.into()));
    }
}
