//! CAs that have expired or are none, and sessions that would outlive a certificate.

use kuberaft_client::tls::internal::authorities::Authorities;
use rcgen::KeyUsagePurpose;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{ClientConfig, HandshakeKind, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

/// Unix time of 1 January 2050.
const YEAR_2050_S: u64 = 2_524_608_000;

fn authority(change: impl FnOnce(&mut CertificateParams)) -> TestAuthority {
    let folder = TempDir::new().unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, folder.path().display().to_string());
    change(&mut params);
    fs::write(folder.path().join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(folder.path().join("ca.key"), key.serialize_pem()).unwrap();
    TestAuthority { issuer: Issuer::new(params, key), folder }
}

/// Adds the certificate of `other` to the CA file of `trusting`.
fn also_trust(trusting: &TestAuthority, other: &TestAuthority) {
    fs::write(trusting.ca(), [trusting.ca(), other.ca()].map(|path| fs::read(path).unwrap()).concat())
        .unwrap();
}

async fn serve(settings: ClientPortSettings) -> String {
    let metrics = Metrics::new();
    greet(Acceptor::new(
        Arc::new(Port::client(settings, PortSettings::default(), &metrics).unwrap()),
        &metrics,
    ))
    .await
}

#[tokio::test]
async fn an_issuer_that_has_expired_or_is_no_ca_vouches_for_nobody() {
    for (flawed, why) in [
        (authority(|ca| ca.not_after = date_time_ymd(2001, 1, 1)), "which has expired"),
        (authority(|ca| ca.not_before = date_time_ymd(3000, 1, 1)), "not valid yet"),
        (authority(|ca| ca.is_ca = IsCa::ExplicitNoCa), "not a CA"),
        (authority(|ca| ca.is_ca = IsCa::NoCa), "not a CA"),
        (authority(|ca| ca.key_usages = vec![KeyUsagePurpose::DigitalSignature]), "not a CA"),
    ] {
        let good = TestAuthority::new();
        also_trust(&good, &flawed);

        let address = serve(good.client_port(true)).await;
        for (issuer, is_admitted) in [(&good, true), (&flawed, false)] {
            let identity = Some(issuer.sign("app", &["app"], 2100));
            let connector = Connector::new(&ConnectorSettings { identity, ..good.trusting() }).unwrap();
            assert_eq!(asked(&connector, &address).await.is_ok(), is_admitted, "{why}");
        }

        let address = serve(flawed.client_port(false)).await;
        let error = asked(&Connector::new(&good.trusting()).unwrap(), &address).await.unwrap_err();
        assert!(error.contains(why), "{error}");

        let member = peer_tls(good.peer(&["127.0.0.1"]), &Metrics::new());
        let other = peer_tls(PeerSettings { ca: good.ca(), ..flawed.peer(&["127.0.0.1"]) }, &Metrics::new());
        assert!(dialled(&member, &greet(other.acceptor().clone()).await).await.is_err(), "{why}");
        assert!(dialled(&other, &greet(member.acceptor().clone()).await).await.is_err(), "{why}");
    }
}

#[test]
fn a_ca_ends_while_it_is_loaded_and_the_metric_says_when() {
    let ending = authority(|ca| ca.not_after = date_time_ymd(2050, 1, 1));
    also_trust(&ending, &TestAuthority::new());
    let authorities = Authorities::of_file(&ending.ca(), &fs::read(ending.ca()).unwrap()).unwrap();
    let cert = ending.sign("app", &["app"], 2100).cert;
    let leaf = certificates::chain(&cert, &fs::read(&cert).unwrap()).unwrap().remove(0);
    let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    assert!(authorities.verify_client_cert(&leaf, &[], at(YEAR_2050_S)).is_ok());
    assert!(authorities.verify_client_cert(&leaf, &[], at(YEAR_2050_S + 1)).is_err());

    let metrics = Metrics::new();
    Port::client(ending.client_port(true), PortSettings::default(), &metrics).unwrap();
    peer_tls(ending.peer(&["a"]), &metrics);
    // A chain ends with its first certificate.
    let chained = ending.client_port(false);
    let chain = [&chained.identity.cert, &ending.ca()].map(|path| fs::read(path).unwrap()).concat();
    fs::write(&chained.identity.cert, chain).unwrap();
    Port::client(chained, PortSettings::default(), &metrics).unwrap();
    for purpose in ["client_ca", "peer_ca", "client"] {
        let expiry = metrics.tls_certificate_expiry_seconds.with_label_values(&[purpose]).get();
        assert_eq!(u64::try_from(expiry), Ok(YEAR_2050_S), "{purpose}");
    }
}

#[test]
fn a_file_with_only_expired_cas_stops_the_start() {
    let expired = authority(|ca| ca.not_after = date_time_ymd(2001, 1, 1));
    let error = Port::client(expired.client_port(true), PortSettings::default(), &Metrics::new())
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("all of them have expired"), "{error}");
}

#[tokio::test]
async fn a_trusted_self_signed_certificate_stands_for_itself() {
    let pinned = authority(|own| own.is_ca = IsCa::ExplicitNoCa);
    let identity = IdentitySettings { cert: pinned.ca(), key: pinned.folder.path().join("ca.key") };
    let address =
        serve(ClientPortSettings { identity: identity.clone(), client_ca: Some(pinned.ca()) }).await;
    let connector = Connector::new(&ConnectorSettings { identity: Some(identity), ..pinned.trusting() });
    assert_eq!(asked(&connector.unwrap(), &address).await.unwrap(), "hello");
}

/// Connects twice, and returns whether the second handshake skipped the certificates.
async fn resumes(client: ClientConfig, server: Arc<ServerConfig>) -> bool {
    let connector = TlsConnector::from(Arc::new(client));
    let acceptor = TlsAcceptor::from(server);
    let mut kind = None;
    for _ in 0..2 {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (client, server) =
            tokio::join!(connector.connect("localhost".try_into().unwrap(), near), acceptor.accept(far));
        let (mut client, mut server) = (client.unwrap(), server.unwrap());
        // In TLS 1.3, the tickets arrive with the first data.
        server.write_all(b"x").await.unwrap();
        client.read_u8().await.unwrap();
        kind = client.get_ref().1.handshake_kind();
    }
    kind == Some(HandshakeKind::Resumed)
}

#[tokio::test]
async fn neither_a_port_nor_a_connector_resumes_a_session() {
    let authority = TestAuthority::new();
    let settings = authority.client_port(false);
    let read = |path: &PathBuf| fs::read(path).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates::chain(&authority.ca(), &read(&authority.ca())).unwrap());
    let usual_client = || {
        let builder = ClientConfig::builder_with_provider(certificates::provider());
        builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth()
    };
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        let only = PortSettings {
            version_min: Some(version),
            version_max: Some(version),
            ..PortSettings::default()
        };
        let port = Port::client(settings.clone(), only.clone(), &Metrics::new()).unwrap();
        let own_server = Arc::clone(&port.material().server);
        let (provider, versions) = only.protocol();
        let builder =
            ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions).unwrap();
        let usual_server =
            Arc::new(builder.with_no_client_auth().with_cert_resolver(Arc::clone(&own_server.cert_resolver)));
        let own_client =
            kuberaft_client::tls::internal::client_config(&Connector::new(&authority.trusting()).unwrap())
                .await;

        assert!(resumes(usual_client(), Arc::clone(&usual_server)).await, "{version:?}: the control");
        assert!(!resumes(usual_client(), own_server).await, "{version:?}");
        assert!(!resumes(own_client, usual_server).await, "{version:?}");
    }
}
