//! Tokens that are forged, expired or meant for others, and the turns of passwords.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kuberaft_core::kv::access::{LoginId, LoginStamp};
use kuberaft_types::{ClusterId, Password};
use parking_lot::Mutex;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::jws::encode;
use super::*;
use crate::ledger::{Budget, Resource};
use crate::traffic::Payer;

const NOW: u64 = 1_000_000;
const MINUTE: Duration = Duration::from_mins(1);

fn signer(method: &str, key: &KeyPair) -> JwtSettings {
    JwtSettings::new(method, Some(key.serialize_pem().into()), Some(key.public_key_pem().as_bytes()), MINUTE)
        .unwrap()
}

#[test]
fn a_members_token_is_for_one_cluster_and_a_limited_time() {
    let token =
        TokenSigner::from_seed(&[1; 32]).issue(ClusterId(7), "alice", LoginStamp::of_password(3), NOW + 1);
    let verify = |cluster, now| SignedToken::parse(&token).unwrap().verify(ClusterId(cluster), now);
    let login = verify(7, NOW).unwrap();
    assert_eq!((&*login.name, login.revision), ("alice", Some(3)));
    assert_eq!(
        [verify(8, NOW), verify(7, NOW + 1)],
        [Err("its signature is invalid"), Err("it has expired")]
    );
}

#[test]
fn the_id_of_a_login_can_be_neither_changed_nor_left_out() {
    let signer = TokenSigner::from_seed(&[1; 32]);
    let issue =
        |id| signer.issue(ClusterId(7), "alice", LoginStamp { revision: 3, id: Some(LoginId(id)) }, NOW + 1);
    let id_of =
        |token: &str| SignedToken::parse(token).unwrap().verify(ClusterId(7), NOW).map(|login| login.id);
    let (own, other) = (issue(1), issue(2));
    assert_eq!(id_of(&own), Ok(Some(LoginId(1))));
    let [payload, _, signature] = own.split('.').collect::<Vec<_>>()[..] else { panic!("{own}") };
    let other_id = other.split('.').nth(1).unwrap();
    for forged in [format!("{payload}.{signature}"), format!("{payload}.{other_id}.{signature}")] {
        assert_eq!(id_of(&forged), Err("its signature is invalid"));
    }
}

#[test]
fn only_a_passwords_token_lives_on_while_it_is_used() {
    let tokens = VerifiedTokens::default();
    for (token, kind) in [("own", TokenKind::Password), ("jwt", TokenKind::Jwt)] {
        tokens.add(
            token,
            &Login { name: "a".into(), kind, revision: None, id: None, expires: NOW + 10 },
            NOW,
        );
    }
    let is_valid = |token, after| tokens.get(token, NOW + after, 10).is_some();
    assert_eq!([9, 18, 27, 37].map(|after| is_valid("own", after)), [true, true, true, false]);
    assert_eq!([9, 10].map(|after| is_valid("jwt", after)), [true, false]);
}

#[test]
fn a_jwt_verifies_with_its_own_key_and_method_only() {
    for (method, kind) in
        [("ES256", &PKCS_ECDSA_P256_SHA256), ("ES384", &PKCS_ECDSA_P384_SHA384), ("EdDSA", &PKCS_ED25519)]
    {
        let (key, other) = (KeyPair::generate_for(kind).unwrap(), KeyPair::generate_for(kind).unwrap());
        let verifier = JwtSettings::new(method, None, Some(key.public_key_pem().as_bytes()), MINUTE).unwrap();
        assert_eq!(verifier.issue("alice", 3, LoginId(1), NOW), None);
        let verify = |token: Option<String>, now| verifier.verify(&Jws::parse(&token.unwrap()).unwrap(), now);
        // Some of so many signatures have a number with a leading zero, and half have one with its highest bit set.
        for revision in 0..100 {
            assert_eq!(
                verify(signer(method, &key).issue("alice", revision, LoginId(1), NOW), NOW).unwrap().revision,
                Some(revision)
            );
        }
        assert_eq!(
            verify(signer(method, &key).issue("alice", 3, LoginId(1), NOW), NOW + 60),
            Err("it has expired")
        );
        let by_public_key =
            JwtSettings::new("HS256", Some(key.public_key_pem().into()), None, MINUTE).unwrap();
        let unsigned =
            format!("{}.{}.", encode(r#"{"alg":"none"}"#), encode(r#"{"username":"root","revision":1}"#));
        for forged in [
            signer(method, &other).issue("root", 3, LoginId(1), NOW),
            by_public_key.issue("root", 3, LoginId(1), NOW),
            Some(unsigned),
        ] {
            assert_eq!(verify(forged, NOW), Err("its signature is invalid"));
        }
        let mixed = JwtSettings::new(
            method,
            Some(key.serialize_pem().into()),
            Some(other.public_key_pem().as_bytes()),
            MINUTE,
        );
        assert_eq!(mixed.unwrap_err().to_string(), "`pub-key` does not match `priv-key`");
    }
}

#[test]
fn a_wrong_option_for_tokens_is_named() {
    assert_eq!(JwtSettings::parse("simple"), Ok(None));
    for (text, expected) in [
        ("", "expected `simple`"),
        ("jwt", "`sign-method` must be"),
        ("jwt,sign-method=ES256K", "`sign-method` must be"),
        ("jwt,sign-method=RS256", "set `priv-key`"),
        ("jwt,sign-method=HS256", "needs the shared secret"),
        ("jwt,sign-method=RS256,pubkey=a", "unknown option `pubkey=a`"),
        ("jwt,sign-method=RS256,ttl=soon", "`ttl` must be"),
        ("jwt,sign-method=RS256,pub-key=/nonexistent", "cannot read /nonexistent"),
        ("jwt,sign-method=RS256,pub-key=/dev/null", "contains no unencrypted PEM key for RS256"),
    ] {
        let error = JwtSettings::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

async fn verify_account(
    accounts: &ServiceAccounts,
    key: &KeyPair,
    change: Value,
) -> Result<String, AccountRefusal> {
    let mut claims = json!({"iss": "k8s", "aud": ["kuberaft"], "sub": "system:serviceaccount:a:app", "nbf": NOW, "exp": NOW + 600});
    claims.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
    let token = signer("ES256", key).sign(&claims).unwrap();
    accounts.verify(&token, &Jws::parse(&token).unwrap(), NOW).await.map(|login| login.name.to_string())
}

fn keys_of(key: &KeyPair) -> IssuerKeys {
    let (x, y) = key.public_key_raw()[1..].split_at(32);
    let set = json!({"keys": [{"kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)}]});
    IssuerKeys::parse("k8s", set.to_string().as_bytes()).unwrap()
}

#[tokio::test]
async fn a_service_accounts_token_needs_the_issuer_the_audience_and_its_time() {
    let (key, accounts) = (
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
        ServiceAccounts::new("kuberaft".into(), None),
    );
    accounts.set_keys(keys_of(&key));
    assert_eq!(verify_account(&accounts, &key, json!({})).await.unwrap(), "system:serviceaccount:a:app");
    for (change, expected) in [
        (json!({"aud": "https://kubernetes.default.svc"}), "not for the audience `kuberaft`"),
        (json!({"iss": "another cluster"}), "its issuer is not k8s"),
        (json!({"exp": NOW}), "expired"),
        (json!({"exp": "never"}), "not a number"),
        (json!({"nbf": NOW + 61}), "not valid yet"),
        (json!({"sub": "root"}), "not a service account"),
    ] {
        let refusal = verify_account(&accounts, &key, change).await.unwrap_err();
        assert!(matches!(&refusal, AccountRefusal::Invalid(why) if why.contains(expected)), "{refusal:?}");
    }
}

#[tokio::test]
async fn a_token_of_an_unknown_key_asks_for_the_issuers_keys_once() {
    let ([old, new], accounts) = (
        [(); 2].map(|()| KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()),
        ServiceAccounts::new("kuberaft".into(), None),
    );
    let rotate = async || {
        accounts.keys_wanted().await;
        accounts.set_keys(IssuerKeys::parse("k8s", new.public_key_pem().as_bytes()).unwrap());
    };
    accounts.set_keys(keys_of(&old));
    assert!(tokio::join!(verify_account(&accounts, &new, json!({})), rotate()).0.is_ok());
    let (withdrawn, ()) = tokio::join!(verify_account(&accounts, &old, json!({})), rotate());
    assert!(matches!(withdrawn, Err(AccountRefusal::Invalid(_))), "{withdrawn:?}");
}

#[tokio::test]
async fn a_review_that_fails_is_no_verdict() {
    let (key, verdicts) = (
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
        Mutex::new(vec![Err("away".to_owned()), Ok(false), Ok(true)]),
    );
    let review: ReviewToken = Arc::new(move |_| Box::pin(std::future::ready(verdicts.lock().pop().unwrap())));
    let accounts = ServiceAccounts::new("kuberaft".into(), Some(review));
    accounts.set_keys(keys_of(&key));
    assert!(verify_account(&accounts, &key, json!({})).await.is_ok());
    assert!(matches!(verify_account(&accounts, &key, json!({})).await, Err(AccountRefusal::Invalid(_))));
    assert_eq!(
        verify_account(&accounts, &key, json!({})).await,
        Err(AccountRefusal::Unavailable("away".into()))
    );
}

#[tokio::test]
async fn one_address_with_many_wrong_passwords_does_not_keep_another_waiting() {
    let (passwords, right) = (hasher(b"seed"), Password::new("right"));
    let deadline = Instant::now() + Duration::from_hours(1);
    let hash = hasher(b"another process").hash(&right, deadline).await.unwrap();
    assert!(hash.starts_with(b"$2a$04$") && is_bcrypt(&hash));
    let order = Mutex::new(Vec::new());
    let attempt = async |last: u8, password: Password| {
        let verified = passwords
            .verify(
                (Some([10, 0, 0, last].into()), Payer::default()),
                (&password, Some(&hash)),
                &false.into(),
                deadline,
            )
            .await;
        order.lock().push(verified.unwrap());
    };
    let flood = futures_util::future::join_all((0..10).map(|_| attempt(1, Password::new("wrong"))));
    tokio::join!(biased; flood, attempt(2, right.clone()));
    assert_eq!(order.into_inner().iter().position(|verified| *verified), Some(1));
    assert_eq!(
        passwords
            .verify((None, Payer::default()), (&right, Some(&hash)), &false.into(), Instant::now())
            .await,
        Ok(true),
        "it is remembered"
    );
    assert_eq!(
        passwords.verify((None, Payer::default()), (&right, None), &false.into(), deadline).await,
        Ok(false)
    );
}

fn hasher(seed: &[u8]) -> Arc<Passwords> {
    Passwords::new(4, seed, Budget::new(Resource::PasswordChecks, 64, None))
}

#[tokio::test]
async fn a_guesser_that_does_not_wait_cannot_tell_the_right_password() {
    let (passwords, deadline) = (hasher(b"seed"), Instant::now() + Duration::from_hours(1));
    let [right, wrong] = ["right", "wrong"].map(Password::new);
    let (alice, bob) =
        (passwords.hash(&right, deadline).await.unwrap(), passwords.hash(&right, deadline).await.unwrap());
    let attempt = async |from: &str, password, hash| {
        passwords
            .verify((from.parse().ok(), Payer::default()), (password, Some(hash)), &false.into(), deadline)
            .await
            .unwrap()
    };
    assert_eq!(attempt("fd00::1", &right, &alice).now_or_never(), Some(true));
    assert_eq!(attempt("fd00::1", &wrong, &alice).now_or_never(), None);
    assert_eq!(attempt("fd00::1", &right, &alice).now_or_never(), None, "the same address");
    assert_eq!(attempt("fd00::2", &right, &alice).now_or_never(), Some(true), "another pod of the node");
    assert_eq!(attempt("fd00::1", &right, &bob).now_or_never(), Some(true), "another user");
    assert_eq!(attempt("fd01::1", &right, &alice).now_or_never(), Some(true), "another host");
    let has_missed = false.into();
    let source = "fd00::1".parse().ok();
    assert_eq!(
        passwords.verify((source, Payer::default()), (&right, Some(&alice)), &has_missed, deadline).await,
        Ok(true)
    );
    assert!(has_missed.into_inner(), "after a wrong password, the right one goes through bcrypt, too");
    assert_eq!(attempt("fd00::1", &right, &alice).now_or_never(), Some(true));
}

#[tokio::test]
async fn a_guesser_gains_nothing_from_the_addresses_of_its_network() {
    let (passwords, deadline) = (hasher(b"seed"), Instant::now() + Duration::from_hours(1));
    let [right, wrong] = ["right", "wrong"].map(Password::new);
    let hash = passwords.hash(&right, deadline).await.unwrap();
    let attempt = async |from: String, password| {
        let client = (from.parse().ok(), Payer::default());
        passwords.verify(client, (password, Some(&hash)), &false.into(), deadline).await.unwrap()
    };
    for host in 1..100 {
        assert_eq!(attempt(format!("fd00::{host}"), &wrong).now_or_never(), None);
    }
    assert_eq!(attempt("fd00::100".into(), &right).now_or_never(), None);
    assert_eq!(attempt("fd01::1".into(), &right).now_or_never(), Some(true), "another network");
}

#[tokio::test]
async fn a_token_of_the_api_servers_second_issuer_is_accepted_and_a_review_needs_no_keys() {
    let (key, accounts) = (
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
        ServiceAccounts::new("kuberaft".into(), None),
    );
    accounts.set_keys(keys_of(&key));
    let second = json!({"iss": "earlier", "kubernetes.io": {"namespace": "a"}});
    verify_account(&accounts, &key, second.clone()).await.unwrap();
    let accounts = ServiceAccounts::new("kuberaft".into(), Some(Arc::new(|_| Box::pin(async { Ok(true) }))));
    verify_account(&accounts, &key, second).await.unwrap();
}

#[tokio::test]
async fn es512_signs_and_verifies() {
    use base64::Engine;
    let key = p521::SecretKey::from_slice(&[1; 66]).unwrap();
    let der = base64::prelude::BASE64_STANDARD.encode(key.to_sec1_der().unwrap());
    let pem = format!("-----BEGIN {0}-----\n{der}\n-----END {0}-----\n", "EC PRIVATE KEY");
    let jwt = JwtSettings::new("ES512", Some(pem.into()), None, MINUTE).unwrap();
    let [alice, root] = ["alice", "root"].map(|name| jwt.issue(name, 3, LoginId(1), NOW).unwrap());
    assert_eq!(&*jwt.verify(&Jws::parse(&alice).unwrap(), NOW).unwrap().name, "alice");
    let forged = format!("{}.{}", root.rsplit_once('.').unwrap().0, alice.rsplit_once('.').unwrap().1);
    assert_eq!(jwt.verify(&Jws::parse(&forged).unwrap(), NOW), Err("its signature is invalid"));

    let point = key.public_key().to_sec1_bytes();
    let set = json!({"keys": [{"kty": "EC", "crv": "P-521", "x": encode(&point[1..67]), "y": encode(&point[67..])}]});
    let accounts = ServiceAccounts::new("kuberaft".into(), None);
    accounts.set_keys(IssuerKeys::parse("k8s", set.to_string().as_bytes()).unwrap());
    let token = jwt
        .sign(&json!({"iss": "k8s", "aud": "kuberaft", "sub": "system:serviceaccount:a:b", "exp": NOW + 9}))
        .unwrap();
    accounts.verify(&token, &Jws::parse(&token).unwrap(), NOW).await.unwrap();
}
