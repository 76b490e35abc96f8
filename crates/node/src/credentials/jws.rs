//! Signed JSON in compact form (RFC 7515), with the algorithms of RFC 7518 and RFC 8037.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use p521::ecdsa::signature::Verifier;
use ring::{hmac, signature};
use serde_json::{Map, Value};
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};

/// Clocks of an issuer and of this node may differ by this many seconds.
pub(super) const LEEWAY_SECONDS: u64 = 60;

/// Marks a JWT that a member has issued. etcd ignores it.
pub(super) const MEMBER_CLAIM: &str = "kuberaft";

/// How a token is signed.
#[derive(Clone, Copy)]
pub(super) enum Algorithm {
    Hmac(hmac::Algorithm),
    Rsa(&'static signature::RsaParameters, SignatureScheme),
    /// With the bytes of each half of a signature.
    Ecdsa(&'static signature::EcdsaVerificationAlgorithm, SignatureScheme, usize),
    /// ECDSA with the one curve that ring lacks.
    P521,
    Ed25519,
}

impl Algorithm {
    pub(super) const NAMES: &str =
        "HS256, HS384, HS512, RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512 or EdDSA";

    pub(super) fn named(name: &str) -> Option<Self> {
        use SignatureScheme as Scheme;
        Some(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256, Scheme::RSA_PKCS1_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384, Scheme::RSA_PKCS1_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512, Scheme::RSA_PKCS1_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256, Scheme::RSA_PSS_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384, Scheme::RSA_PSS_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512, Scheme::RSA_PSS_SHA512),
            "ES256" => Self::Ecdsa(&signature::ECDSA_P256_SHA256_FIXED, Scheme::ECDSA_NISTP256_SHA256, 32),
            "ES384" => Self::Ecdsa(&signature::ECDSA_P384_SHA384_FIXED, Scheme::ECDSA_NISTP384_SHA384, 48),
            "ES512" => Self::P521,
            "EdDSA" => Self::Ed25519,
            _ => return None,
        })
    }
}

/// What verifies a signature. A public key is never taken for a shared secret, whatever a token says.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum VerifyKey {
    Secret(Vec<u8>),
    /// The content of a `subjectPublicKey`.
    Public(Vec<u8>),
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
}

impl VerifyKey {
    /// The keys of all public keys and certificates in PEM text.
    pub(super) fn all_of_pem(pem: &[u8]) -> Vec<Self> {
        let keys = SubjectPublicKeyInfoDer::pem_slice_iter(pem).map_while(Result::ok);
        let of_certificate = |der: CertificateDer<'_>| {
            Self::of_spki(X509Certificate::from_der(&der).ok()?.1.tbs_certificate.subject_pki.raw)
        };
        let certified = CertificateDer::pem_slice_iter(pem).map_while(Result::ok).filter_map(of_certificate);
        keys.filter_map(|der| Self::of_spki(&der)).chain(certified).collect()
    }

    pub(super) fn of_spki(der: &[u8]) -> Option<Self> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        Some(Self::Public(info.subject_public_key.data.to_vec()))
    }

    /// Whether it has the size of a key for this algorithm.
    pub(super) fn suits(&self, algorithm: Algorithm) -> bool {
        match (self, algorithm) {
            (Self::Secret(_), Algorithm::Hmac(_)) | (Self::Rsa { .. }, Algorithm::Rsa(..)) => true,
            (Self::Public(key), Algorithm::Rsa(..)) => key.len() > 256,
            (Self::Public(key), Algorithm::Ecdsa(_, _, half)) => key.len() == 1 + 2 * half,
            (Self::Public(key), Algorithm::P521) => p521::ecdsa::VerifyingKey::from_sec1_bytes(key).is_ok(),
            (Self::Public(key), Algorithm::Ed25519) => key.len() == signature::ED25519_PUBLIC_KEY_LEN,
            _ => false,
        }
    }
}

/// A token that was parsed, and is not verified yet.
pub(crate) struct Jws<'a> {
    header: Map<String, Value>,
    claims: Map<String, Value>,
    pub(super) signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jws<'a> {
    /// `None` if it has another form, or needs an extension.
    pub(crate) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part| serde_json::from_slice::<Map<String, Value>>(&decode(part)?).ok();
        let header = object(header).filter(|header| !header.contains_key("crit"))?;
        Some(Self { header, claims: object(claims)?, signed, signature: decode(signature)? })
    }

    /// Whether it claims to be one of etcd's tokens, and not a service account's.
    pub(crate) fn names_user(&self) -> bool {
        self.claims.contains_key("username")
    }

    /// Whether a member of some cluster has issued it, so that its revision is one that its cluster had.
    pub(crate) fn is_from_member(&self) -> bool {
        self.claims.contains_key(MEMBER_CLAIM)
    }

    pub(super) fn algorithm_name(&self) -> &str {
        self.header.get("alg").and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn claim(&self, name: &str) -> Option<&Value> {
        self.claims.get(name)
    }

    /// A claim that is a number, rounded down. Issuers write large integers with an exponent.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        let number = self.claim(name)?;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // it saturates
        number.as_u64().or_else(|| number.as_f64().map(|number| number as u64))
    }

    /// The second at which it expires, if it is valid at `now`; `u64::MAX` if it has no expiry.
    pub(super) fn valid_until(&self, now: u64) -> Result<u64, &'static str> {
        let time = |name, absent| self.claim(name).map_or(Some(absent), |_| self.number(name));
        match (time("nbf", 0), time("exp", u64::MAX)) {
            (Some(begins), _) if begins > now.saturating_add(LEEWAY_SECONDS) => Err("it is not valid yet"),
            (Some(_), Some(expires)) if expires > now => Ok(expires),
            (Some(_), Some(_)) => Err("it has expired"),
            _ => Err("`exp` or `nbf` is not a number"),
        }
    }

    pub(super) fn is_signed_by(&self, algorithm: Algorithm, key: &VerifyKey) -> bool {
        let (message, given) = (self.signed.as_bytes(), &self.signature[..]);
        let public = |how, key| signature::UnparsedPublicKey::new(how, key).verify(message, given);
        match (algorithm, key) {
            (Algorithm::Hmac(how), VerifyKey::Secret(key)) => {
                hmac::verify(&hmac::Key::new(how, key), message, given)
            }
            (Algorithm::Rsa(how, _), VerifyKey::Rsa { modulus, exponent }) => {
                signature::RsaPublicKeyComponents { n: modulus, e: exponent }.verify(how, message, given)
            }
            (Algorithm::Rsa(how, _), VerifyKey::Public(key)) => {
                public(how as &dyn signature::VerificationAlgorithm, key)
            }
            (Algorithm::Ecdsa(how, ..), VerifyKey::Public(key)) => public(how, key),
            (Algorithm::P521, VerifyKey::Public(key)) => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(key);
                return key
                    .and_then(|key| key.verify(message, &p521::ecdsa::Signature::from_slice(given)?))
                    .is_ok();
            }
            (Algorithm::Ed25519, VerifyKey::Public(key)) => public(&signature::ED25519, key),
            _ => return false,
        }
        .is_ok()
    }
}

pub(super) fn decode(part: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(part).ok()
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}
