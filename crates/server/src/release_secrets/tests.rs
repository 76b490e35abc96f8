//! How the secrets of a release are generated, rotated and read.

use std::sync::Arc;

use kuberaft_client::tls::ConnectorSettings;
use kuberaft_client::tls::internal::connector_with;
use kuberaft_platform::metrics::Metrics;
use kuberaft_platform::tls::{Acceptor, PeerSecrets, PortSettings, client_port_of_pem};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const DAY: Duration = Duration::from_hours(24);

/// Returns whether a client that trusts `bundle` accepts a member with `secrets` under this name.
async fn connects(bundle: &str, secrets: &ReleaseSecrets, host: &str) -> bool {
    let hosts = ["kv.shop.svc".to_owned(), "*.kv-peers.shop.svc".to_owned()];
    let pem = secrets.authority.issue(&hosts, SystemTime::now()).unwrap();
    let metrics = Metrics::new();
    let mut settings = PortSettings::default();
    settings.is_certificate_optional = true;
    let acceptor = Acceptor::new(Arc::new(client_port_of_pem(pem, settings, &metrics).unwrap()), &metrics);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, from) = listener.accept().await.unwrap();
    let connector = connector_with(&ConnectorSettings::default(), Some(bundle.as_bytes()), None).unwrap();
    let (client, _) = tokio::join!(connector.connect(host, tcp), acceptor.accept(accepted, from));
    client.is_ok()
}

#[tokio::test]
async fn the_bundle_verifies_the_listed_names_of_its_own_release_only() {
    let secrets = ReleaseSecrets::generate().unwrap();
    let bundle = secrets.ca_bundle(SystemTime::now());
    assert!(!bundle.contains("PRIVATE"));
    assert!(connects(&bundle, &secrets, "kv.shop.svc").await);
    assert!(connects(&bundle, &secrets, "kv-2.kv-peers.shop.svc").await);
    assert!(!connects(&bundle, &secrets, "kv.other.svc").await);
    assert!(!connects(&bundle, &ReleaseSecrets::generate().unwrap(), "kv.shop.svc").await);
}

#[tokio::test]
async fn a_rotation_of_the_ca_cuts_off_no_client_and_ends_the_trust_in_the_old_key() {
    let now = SystemTime::now();
    let first = ReleaseSecrets::generate().unwrap();
    let second = first.with_new_authority(now, DAY).unwrap();
    let third = second.with_new_authority(now, DAY).unwrap();
    for member in [&second, &third] {
        assert!(
            connects(&first.ca_bundle(now), member, "kv.shop.svc").await,
            "a client that has not read it again"
        );
    }
    assert!(
        connects(&second.ca_bundle(now), &first, "kv.shop.svc").await,
        "a member that has not switched yet"
    );
    let later = second.ca_bundle(now + DAY);
    assert!(connects(&later, &second, "kv.shop.svc").await);
    assert!(!connects(&later, &first, "kv.shop.svc").await);
}

#[test]
fn an_application_keeps_its_password_until_it_is_rotated_or_removed() {
    let with = |secrets: &ReleaseSecrets, names: &[&str]| {
        secrets.with_applications(&names.iter().copied().collect()).unwrap()
    };
    let password = |secrets: &ReleaseSecrets| secrets.passwords["shop"].text.clone();
    let first = with(&ReleaseSecrets::generate().unwrap(), &["shop"]).unwrap();
    assert!(with(&first, &["shop"]).is_none());
    let both = with(&first, &["shop", "billing"]).unwrap();
    assert_eq!(password(&both), password(&first));
    assert_ne!(password(&both), both.passwords["billing"].text);
    let again = with(&with(&both, &[]).unwrap(), &["shop"]).unwrap();
    assert_ne!(password(&again), password(&first));

    let now = SystemTime::now();
    let rotated = first.with_new_password("shop", now, DAY).unwrap();
    assert_ne!(password(&rotated), password(&first));
    assert!(rotated.passwords["shop"].is_rotating(now) && !rotated.passwords["shop"].is_rotating(now + DAY));
    let revoked = first.with_new_password("shop", now, Duration::ZERO).unwrap();
    assert!(!revoked.passwords["shop"].is_rotating(now - DAY));
    let error = first.with_new_password("shpo", now, DAY).err().unwrap();
    assert!(error.to_string().ends_with("it has: shop"), "{error}");
}

#[test]
fn only_a_later_version_of_the_same_secrets_supersedes_them() {
    let first = ReleaseSecrets::generate().unwrap();
    let second = first.with_new_administrator().unwrap();
    assert!(PeerSecrets::parse(second.administrator().as_bytes()).is_ok());
    assert!(second.supersedes(&first) && !first.supersedes(&second) && !first.supersedes(&first));
    assert!(!second.supersedes(&ReleaseSecrets::generate().unwrap()));
    assert!(ReleaseSecrets::parse(&second.to_json()).unwrap() == second);
}

#[test]
fn the_error_for_an_edited_secret_quotes_nothing() {
    let error = ReleaseSecrets::parse(br#"{"generation": "hunter2"}"#).err().unwrap();
    assert!(!error.to_string().contains("hunter2"), "{error}");
}
