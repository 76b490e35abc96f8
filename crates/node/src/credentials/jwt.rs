//! etcd's JWTs: `--auth-token jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::tls::internal::certificates::pem_text;
use kuberaft_core::kv::access::LoginId;
use kuberaft_platform::input;
use p521::pkcs8::DecodePrivateKey;
use ring::hmac;
use serde_json::{Value, json};
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::sign::Signer;

use super::jws::{Algorithm, Jws, MEMBER_CLAIM, VerifyKey, encode};
use super::verified::login_id_of;
use super::{Login, TokenKind};

const DEFAULT_TTL: Duration = Duration::from_mins(5);
const OPTIONS: [&str; 4] = ["sign-method", "priv-key", "pub-key", "ttl"];

/// How JWTs are signed and verified.
#[derive(Clone)]
pub struct JwtSettings {
    method: String,
    algorithm: Algorithm,
    key: VerifyKey,
    /// `None` for a shared secret, and on a member that only verifies.
    signer: Option<Arc<dyn Signer>>,
    ttl: Duration,
}

/// What is wrong with the value of `--auth-token`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JwtError(String);

fn wrong<T>(what: impl Into<String>) -> Result<T, JwtError> {
    Err(JwtError(what.into()))
}

impl JwtSettings {
    /// Parses the value of `--auth-token`, and reads the keys that it names. `simple` gives `None`.
    ///
    /// # Errors
    /// An option or a key cannot be used.
    pub fn parse(text: &str) -> Result<Option<Self>, JwtError> {
        let mut parts = text.split(',').map(str::trim);
        match parts.next() {
            Some("simple") if parts.next().is_none() => return Ok(None),
            Some("jwt") => {}
            _ => return wrong("expected `simple`, or `jwt,sign-method=METHOD,priv-key=FILE`"),
        }
        let mut options = BTreeMap::new();
        for part in parts {
            let Some((name, value)) = part.split_once('=').filter(|(name, _)| OPTIONS.contains(name)) else {
                return wrong(format!("unknown option `{part}`: expected {}", OPTIONS.join("=, ") + "="));
            };
            if options.insert(name, value).is_some() {
                return wrong(format!("duplicate option `{name}`"));
            }
        }
        let ttl = options.get("ttl").map_or(Some(DEFAULT_TTL), |ttl| input::duration(ttl));
        let Some(ttl) = ttl.filter(|ttl| ttl.as_secs() > 0) else {
            return wrong("`ttl` must be a duration of at least a second, such as 5m");
        };
        let read = |name| {
            let path = options.get(name).filter(|path| !path.is_empty());
            path.map(|path| {
                input::small_file(path).or_else(|error| wrong(format!("cannot read {path}: {error}")))
            })
        };
        let (private, public) = (read("priv-key").transpose()?, read("pub-key").transpose()?);
        Self::new(options.get("sign-method").unwrap_or(&""), private, public.as_deref(), ttl).map(Some)
    }

    pub(super) fn new(
        method: &str,
        private: Option<Vec<u8>>,
        public: Option<&[u8]>,
        ttl: Duration,
    ) -> Result<Self, JwtError> {
        let Some(algorithm) = Algorithm::named(method) else {
            return wrong(format!("`sign-method` must be {}", Algorithm::NAMES));
        };
        let scheme = match algorithm {
            Algorithm::Rsa(_, scheme) | Algorithm::Ecdsa(_, scheme, _) => scheme,
            Algorithm::P521 => SignatureScheme::ECDSA_NISTP521_SHA512,
            Algorithm::Ed25519 => SignatureScheme::ED25519,
            Algorithm::Hmac(_) => {
                let Some(secret) = private.filter(|secret| !secret.is_empty()) else {
                    return wrong(format!("{method} needs the shared secret in `priv-key`"));
                };
                return Ok(Self {
                    method: method.into(),
                    algorithm,
                    key: VerifyKey::Secret(secret),
                    signer: None,
                    ttl,
                });
            }
        };
        let unsuitable =
            |option| JwtError(format!("`{option}` contains no unencrypted PEM key for {method}"));
        let public = public.map(|pem| {
            let first = VerifyKey::all_of_pem(&pem_text(pem)).into_iter().next();
            first.filter(|key| key.suits(algorithm)).ok_or_else(|| unsuitable("pub-key"))
        });
        let private = private.map(|pem| private_key(&pem, scheme).ok_or_else(|| unsuitable("priv-key")));
        let (key, signer) = match (private.transpose()?, public.transpose()?) {
            (Some((own, _)), Some(given)) if own != given => {
                return wrong("`pub-key` does not match `priv-key`");
            }
            (Some((key, signer)), _) => (key, Some(signer)),
            (None, Some(key)) => (key, None),
            (None, None) => return wrong("set `priv-key`, or `pub-key` to only verify tokens"),
        };
        Ok(Self { method: method.into(), algorithm, key, signer, ttl })
    }

    /// A token for `name`, whose password was verified at the auth revision `revision`. `None` without a private key.
    pub(crate) fn issue(&self, name: &str, revision: u64, id: LoginId, now: u64) -> Option<String> {
        let expires = now.saturating_add(self.ttl.as_secs());
        // Without `jti`, two logins in the same second would have the same token, and one logout would end both.
        let unique = format!("{:016x}", id.0);
        let claims = json!({"username": name, "revision": revision, MEMBER_CLAIM: true, "exp": expires, "jti": unique});
        self.sign(&claims)
    }

    pub(super) fn sign(&self, claims: &Value) -> Option<String> {
        let header = json!({"alg": self.method, "typ": "JWT"});
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let signature = match (self.algorithm, &self.key) {
            (Algorithm::Hmac(how), VerifyKey::Secret(secret)) => {
                hmac::sign(&hmac::Key::new(how, secret), signed.as_bytes()).as_ref().to_vec()
            }
            (Algorithm::Ecdsa(_, _, half), _) => {
                fixed(&self.signer.as_ref()?.sign(signed.as_bytes()).ok()?, half)?
            }
            _ => self.signer.as_ref()?.sign(signed.as_bytes()).ok()?,
        };
        Some(format!("{signed}.{}", encode(signature)))
    }

    pub(crate) fn verify(&self, token: &Jws<'_>, now: u64) -> Result<Login, &'static str> {
        if token.algorithm_name() != self.method || !token.is_signed_by(self.algorithm, &self.key) {
            return Err("its signature is invalid");
        }
        let expires = token.valid_until(now)?;
        let name = token.claim("username").and_then(Value::as_str);
        let (name, revision) =
            name.zip(token.number("revision")).ok_or("it lacks `username` or `revision`")?;
        let id = Some(login_id_of(token.signed.as_bytes()));
        Ok(Login { name: name.into(), kind: TokenKind::Jwt, revision: Some(revision), id, expires })
    }
}

fn private_key(pem: &[u8], scheme: SignatureScheme) -> Option<(VerifyKey, Arc<dyn Signer>)> {
    let der = PrivateKeyDer::from_pem_slice(&pem_text(pem)).ok()?;
    if scheme == SignatureScheme::ECDSA_NISTP521_SHA512 {
        let der = der.secret_der();
        let key =
            p521::SecretKey::from_pkcs8_der(der).ok().or_else(|| p521::SecretKey::from_sec1_der(der).ok())?;
        return Some((
            VerifyKey::Public(key.public_key().to_sec1_bytes().into()),
            Arc::new(P521Signer(key.into())),
        ));
    }
    let key = any_supported_type(&der).ok()?;
    Some((VerifyKey::of_spki(&key.public_key()?)?, key.choose_scheme(&[scheme])?.into()))
}

/// Unlike the signers of TLS, it returns the form that a JWT needs.
#[derive(Debug)]
struct P521Signer(p521::ecdsa::SigningKey);

impl Signer for P521Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, tokio_rustls::rustls::Error> {
        let signature: p521::ecdsa::Signature = p521::ecdsa::signature::Signer::sign(&self.0, message);
        Ok(signature.to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// An ECDSA signature as two numbers of `half` bytes each. TLS has them as a DER sequence, here of less than 128 bytes.
fn fixed(der: &[u8], half: usize) -> Option<Vec<u8>> {
    let (mut rest, mut both) = (der.get(2..)?, Vec::with_capacity(2 * half));
    while let [_integer, length, tail @ ..] = rest {
        let number = tail.get(..usize::from(*length))?;
        let digits = &number[number.len().saturating_sub(half)..];
        both.extend(std::iter::repeat_n(0, half - digits.len()).chain(digits.iter().copied()));
        rest = &tail[number.len()..];
    }
    Some(both)
}

/// Never shows a key.
impl fmt::Debug for JwtSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JwtSettings({}, {:?})", self.method, self.ttl)
    }
}

impl PartialEq for JwtSettings {
    fn eq(&self, other: &Self) -> bool {
        (&self.method, &self.key, self.signer.is_some(), self.ttl)
            == (&other.method, &other.key, other.signer.is_some(), other.ttl)
    }
}

impl Eq for JwtSettings {}
