//! Verifies the projected tokens of Kubernetes service accounts against the issuer's public keys.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kuberaft_platform::input;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::jws::{Algorithm, Jws, VerifyKey, decode};
use super::{Login, TokenKind};

/// What the name of a service account's user begins with. `NAMESPACE:NAME` follows.
const SUBJECT_START: &str = "system:serviceaccount:";
/// A token is verified again after this many seconds, so that a withdrawn key or a failed review takes effect.
const RECHECK_SECONDS: u64 = 30;
/// How long a token that no known key has signed waits for new keys.
const REFRESH_WAIT: Duration = Duration::from_secs(2);

/// Asks the API server whether a token is still valid for the audience. An error says why it could not be asked.
pub type ReviewToken = Arc<dyn Fn(String) -> BoxFuture<'static, Result<bool, String>> + Send + Sync>;

/// An issuer of tokens and its public keys.
#[derive(Clone, PartialEq, Eq)]
pub struct IssuerKeys {
    issuer: String,
    keys: Vec<VerifyKey>,
}

/// An issuer whose keys are in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuerSettings {
    /// As in the claim `iss`.
    pub issuer: String,
    /// A JSON Web Key Set, or PEM.
    pub keys_file: PathBuf,
}

impl IssuerSettings {
    /// Reads the keys.
    ///
    /// # Errors
    /// A message that names the flag and the file.
    pub fn read(&self) -> Result<IssuerKeys, String> {
        let read = input::small_file(&self.keys_file).map_err(|error| error.to_string());
        read.and_then(|bytes| IssuerKeys::parse(&self.issuer, &bytes))
            .map_err(|error| format!("--service-account-keys {}: {error}", self.keys_file.display()))
    }
}

impl IssuerKeys {
    /// Reads a JSON Web Key Set (RFC 7517), or public keys in PEM.
    ///
    /// # Errors
    /// There is no RSA or ECDSA key in it.
    pub fn parse(issuer: &str, bytes: &[u8]) -> Result<Self, String> {
        let text = input::text(bytes).map_err(|error| format!("it {error}"))?;
        let keys = if text.trim_start().starts_with('{') {
            let set: Value =
                serde_json::from_str(&text).map_err(|error| format!("it is not JSON: {error}"))?;
            set["keys"].as_array().into_iter().flatten().filter_map(web_key).collect()
        } else {
            VerifyKey::all_of_pem(text.as_bytes())
        };
        if keys.is_empty() {
            return Err("it contains no public key: expected a JSON Web Key Set or PEM".into());
        }
        Ok(Self { issuer: issuer.to_owned(), keys })
    }

    fn have_signed(&self, token: &Jws<'_>) -> bool {
        let algorithm = Algorithm::named(token.algorithm_name());
        algorithm.is_some_and(|algorithm| self.keys.iter().any(|key| token.is_signed_by(algorithm, key)))
    }
}

fn web_key(key: &Value) -> Option<VerifyKey> {
    let part = |name: &str| decode(key[name].as_str()?);
    match key["kty"].as_str()? {
        "RSA" => Some(VerifyKey::Rsa { modulus: part("n")?, exponent: part("e")? }),
        // An uncompressed point (SEC 1, 2.3.3).
        "EC" => Some(VerifyKey::Public([vec![4], part("x")?, part("y")?].concat())),
        _ => None,
    }
}

/// Why a service account's token was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AccountRefusal {
    Invalid(String),
    /// That cannot be decided now.
    Unavailable(String),
}

/// What this node accepts of service accounts.
pub struct ServiceAccounts {
    audience: String,
    keys: watch::Sender<Option<Arc<IssuerKeys>>>,
    keys_wanted: Notify,
    review: Option<ReviewToken>,
}

impl ServiceAccounts {
    /// Accepts tokens for `audience`, once [`ServiceAccounts::set_keys`] was called.
    #[must_use]
    pub fn new(audience: String, review: Option<ReviewToken>) -> Self {
        Self { audience, keys: watch::Sender::new(None), keys_wanted: Notify::new(), review }
    }

    /// Replaces the keys.
    pub fn set_keys(&self, keys: IssuerKeys) {
        self.keys.send_replace(Some(Arc::new(keys)));
    }

    /// Completes when a token has come that no known key has signed. The issuer may have a new key.
    pub async fn keys_wanted(&self) {
        self.keys_wanted.notified().await;
    }

    pub(crate) async fn verify(
        &self,
        text: &str,
        token: &Jws<'_>,
        now: u64,
    ) -> Result<Login, AccountRefusal> {
        let login = self.claims(token, now).map_err(AccountRefusal::Invalid)?;
        if let Some(review) = &self.review {
            // The API server knows all of its issuers and keys, and need not publish them.
            let is_valid = review(text.to_owned()).await.map_err(AccountRefusal::Unavailable)?;
            let why = "the API server rejects it: its pod or service account no longer exists, or another cluster issued it";
            return if is_valid { Ok(login) } else { Err(AccountRefusal::Invalid(why.into())) };
        }
        let mut keys = self.keys.subscribe();
        let mut known = keys.borrow_and_update().clone();
        if !known.as_ref().is_some_and(|known| known.have_signed(token)) {
            self.keys_wanted.notify_one();
            let _ = timeout(REFRESH_WAIT, keys.changed()).await;
            known.clone_from(&keys.borrow());
            let unavailable = || {
                AccountRefusal::Unavailable(
                    "this node has not loaded the keys of the token's issuer yet".into(),
                )
            };
            if !known.as_ref().ok_or_else(unavailable)?.have_signed(token) {
                return Err(AccountRefusal::Invalid(
                    "it was not signed by a key of the Kubernetes cluster".into(),
                ));
            }
        }
        let issuer = known.as_ref().map_or("", |known| &known.issuer);
        // An API server may have several issuers, which share its keys, and discovery names only the first.
        let is_of_kubernetes = token.claim("kubernetes.io").is_some_and(Value::is_object);
        if token.claim("iss").and_then(Value::as_str) != Some(issuer) && !is_of_kubernetes {
            return Err(AccountRefusal::Invalid(format!("its issuer is not {issuer}")));
        }
        Ok(login)
    }

    /// Whether [`ServiceAccounts::verify`] would ask the API server about a token that no known key has signed.
    pub(crate) fn needs_blind_review(&self, token: &Jws<'_>) -> bool {
        self.review.is_some() && !self.keys.borrow().clone().is_some_and(|known| known.have_signed(token))
    }

    /// Checks what needs no key.
    pub(super) fn claims(&self, token: &Jws<'_>, now: u64) -> Result<Login, String> {
        let is_for_this = match token.claim("aud") {
            Some(Value::Array(audiences)) => audiences.iter().any(|audience| *audience == *self.audience),
            audience => audience.is_some_and(|audience| *audience == *self.audience),
        };
        if !is_for_this {
            return Err(format!(
                "it is not for the audience `{}`: project a token with that audience",
                self.audience
            ));
        }
        let expires = token.claim("exp").ok_or("it never expires").and_then(|_| token.valid_until(now))?;
        let subject =
            token.claim("sub").and_then(Value::as_str).filter(|name| name.starts_with(SUBJECT_START));
        let name = subject.ok_or("its subject is not a service account")?.into();
        let expires = expires.min(now.saturating_add(RECHECK_SECONDS));
        Ok(Login { name, kind: TokenKind::ServiceAccount, revision: None, id: None, expires })
    }
}
