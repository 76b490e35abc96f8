//! Revocation lists, allowed names, versions and cipher suites, and self-signed peers.

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams};
use tokio_rustls::rustls::{CipherSuite, ProtocolVersion};

use super::*;

impl TestAuthority {
    /// Revokes the certificate that was signed as `file`.
    fn revoke(&self, file: &str, is_der: bool) -> PathBuf {
        let (serial_number, revocation_time) = (file.as_bytes().to_vec().into(), date_time_ymd(2020, 1, 1));
        let list = CertificateRevocationListParams {
            this_update: revocation_time,
            next_update: date_time_ymd(2021, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number,
                revocation_time,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let (list, path) = (list.signed_by(&self.issuer).unwrap(), self.folder.path().join("crl"));
        fs::write(&path, if is_der { list.der().to_vec() } else { list.pem().unwrap().into() }).unwrap();
        path
    }

    /// Which of three clients the port admits.
    async fn admitted(&self, port: Arc<Port>) -> Vec<&'static str> {
        let (address, mut admitted) = (greet(Acceptor::new(port, &Metrics::new())).await, Vec::new());
        for name in ["ann", "bob", "eve"] {
            let identity = Some(self.sign(name, &[&format!("{name}.example")], 2100));
            let connector = Connector::new(&ConnectorSettings { identity, ..self.trusting() }).unwrap();
            admitted.extend(asked(&connector, &address).await.ok().map(|_| name));
        }
        admitted
    }

    fn restricted(&self, restrictions: PortSettings) -> Result<Arc<Port>, TlsError> {
        Port::client(self.client_port(true), restrictions, &Metrics::new()).map(Arc::new)
    }
}

#[tokio::test]
async fn a_port_admits_only_allowed_names_and_no_revoked_certificate() {
    let (authority, none) = (TestAuthority::new(), PortSettings::default());
    let names =
        PortSettings { allowed_names: vec!["ann.example".into(), "eve.example".into()], ..none.clone() };
    assert_eq!(authority.admitted(authority.restricted(names).unwrap()).await, ["ann", "eve"]);
    let common = PortSettings { allowed_common_names: vec!["bob".into()], ..none.clone() };
    assert_eq!(authority.admitted(authority.restricted(common).unwrap()).await, ["bob"]);

    let port = authority
        .restricted(PortSettings { crl: Some(authority.revoke("eve", true)), ..none.clone() })
        .unwrap();
    assert_eq!(authority.admitted(Arc::clone(&port)).await, ["ann", "bob"]);
    authority.revoke("ann", false);
    port.reload().unwrap();
    assert_eq!(authority.admitted(port).await, ["bob", "eve"]);
    let error = authority.restricted(PortSettings { crl: Some(authority.ca()), ..none }).err().unwrap();
    assert!(error.to_string().contains("not a revocation list"), "{error}");
}

#[tokio::test]
async fn a_port_speaks_only_the_chosen_version_and_suite() {
    let authority = TestAuthority::new();
    let cipher_suites = vec!["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305".into()];
    let restrictions =
        PortSettings { version_max: Some(TlsVersion::Tls12), cipher_suites, ..PortSettings::default() };
    let port = Port::client(authority.client_port(false), restrictions, &Metrics::new()).unwrap();
    let tcp = TcpStream::connect(greet(Acceptor::new(Arc::new(port), &Metrics::new())).await).await.unwrap();
    let wire = Connector::new(&authority.trusting()).unwrap().connect("localhost", tcp).await.unwrap();
    let Wire::Tls(tls) = wire else { panic!("no TLS") };
    let session = tls.get_ref().1;
    assert_eq!(session.protocol_version(), Some(ProtocolVersion::TLSv1_2));
    assert_eq!(
        session.negotiated_cipher_suite().unwrap().suite(),
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256
    );
    let (_, versions) =
        PortSettings { version_min: Some(TlsVersion::Tls13), ..PortSettings::default() }.protocol();
    assert_eq!(
        versions.iter().map(|version| version.version).collect::<Vec<_>>(),
        [ProtocolVersion::TLSv1_3]
    );
}

#[tokio::test]
async fn self_signed_peers_accept_each_other_and_a_verifying_one_accepts_neither_way() {
    let (metrics, authority) = (Metrics::new(), TestAuthority::new());
    let self_signed = || PeerTls::new(Arc::new(Port::self_signed_peer(&metrics).unwrap()), None, &metrics);
    let verifying = peer_tls(authority.peer(&["127.0.0.1"]), &metrics);
    let (open, strict) =
        (greet(self_signed().acceptor().clone()).await, greet(verifying.acceptor().clone()).await);
    assert_eq!(dialled(&self_signed(), &open).await.as_deref(), Ok("hello"));
    assert!(dialled(&verifying, &open).await.is_err() && dialled(&self_signed(), &strict).await.is_err());
}
