//! What the fuzz target `tokens` runs: any text as a token, and as a set of keys.

use std::time::Duration;

use kuberaft_core::kv::access::{LoginId, LoginStamp};
use kuberaft_types::ClusterId;
use serde_json::json;

use super::{IssuerKeys, Jws, JwtSettings, ServiceAccounts, SignedToken, TokenSigner};

const NOW: u64 = 1_000;

fn jwt() -> JwtSettings {
    JwtSettings::new("HS256", Some(b"secret".into()), None, Duration::from_mins(1)).expect("it needs no more")
}

/// No parser panics, and nothing is accepted that was not signed.
///
/// # Panics
/// Otherwise.
pub fn tokens(data: &[u8]) {
    let _ = IssuerKeys::parse("issuer", data);
    let Ok(text) = std::str::from_utf8(data) else { return };
    let mut is_accepted = SignedToken::parse(text).is_some_and(|token| {
        token.signer == TokenSigner::from_seed(&[1; 32]).key() && token.verify(ClusterId(1), NOW).is_ok()
    });
    if let Some(token) = Jws::parse(text) {
        is_accepted |= jwt().verify(&token, NOW).is_ok();
        let _ = ServiceAccounts::new("kuberaft".into(), None).claims(&token, NOW);
    }
    assert!(!is_accepted || samples().iter().any(|sample| sample == data));
}

/// Inputs to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let account = json!({"aud": ["kuberaft"], "sub": "system:serviceaccount:a:b", "exp": 2e3, "nbf": 1, "iss": "issuer"});
    let keys =
        json!({"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kty": "EC", "x": "AQ", "y": "Ag"}]});
    let own = |id| {
        TokenSigner::from_seed(&[1; 32]).issue(ClusterId(1), "alice", LoginStamp { revision: 3, id }, NOW + 1)
    };
    let pem = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n-----END PUBLIC KEY-----\n";
    let all = [
        Some(own(None)),
        Some(own(Some(LoginId(9)))),
        jwt().issue("alice", 3, LoginId(9), NOW),
        jwt().sign(&account),
        Some(keys.to_string()),
        Some(pem.into()),
    ];
    all.into_iter().flatten().map(String::into_bytes).collect()
}
