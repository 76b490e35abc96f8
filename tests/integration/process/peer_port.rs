//! Who gets as far as HTTP/2 at the peer port of a running node.

use std::fs;

use kuberaft_client::tls::{Connector, ConnectorSettings, IdentitySettings};
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::{Cluster, Folder, Node, Port, until};

/// The start of an HTTP/2 connection, to which a server responds with its settings (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// One CA for members and clients.
struct SharedCa {
    issuer: Issuer<'static, KeyPair>,
    folder: Folder,
}

impl SharedCa {
    fn new() -> Self {
        let folder = Folder::new();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(folder.path().join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        Self { issuer: Issuer::new(params, key), folder }
    }

    fn issue(&self, name: &str, hosts: &[&str], usages: &[ExtendedKeyUsagePurpose]) -> IdentitySettings {
        let key = KeyPair::generate().unwrap();
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = usages.to_vec();
        let path = |ending: &str| self.folder.path().join(format!("{name}.{ending}"));
        fs::write(path("crt"), params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(path("key"), key.serialize_pem()).unwrap();
        IdentitySettings { cert: path("crt"), key: path("key") }
    }

    fn connector(&self, identity: IdentitySettings) -> Connector {
        let ca = Some(self.folder.path().join("ca.crt"));
        Connector::new(&ConnectorSettings { ca, identity: Some(identity), ..ConnectorSettings::default() })
            .unwrap()
    }

    /// Gives a member a certificate of its own.
    fn equip(&self, node: &mut Node, wants_client_certificates: bool) {
        let ca = self.folder.path().join("ca.crt").display().to_string();
        let own = self.issue(&format!("member-{}", node.name), &["127.0.0.1"], &[ServerAuth, ClientAuth]);
        for port in ["peer", "client"] {
            node.flags.push(format!("--{port}-tls-cert={}", own.cert.display()));
            node.flags.push(format!("--{port}-tls-key={}", own.key.display()));
        }
        node.flags.push(format!("--peer-tls-ca={ca}"));
        node.flags.extend(wants_client_certificates.then(|| format!("--client-tls-client-ca={ca}")));
        node.tls = Some(self.connector(self.issue("client", &[], &[ClientAuth])));
    }

    fn start(&self, size: usize, wants_client_certificates: bool) -> Cluster {
        let mut cluster = Cluster::prepare(size, &[]);
        for node in &mut cluster.nodes {
            self.equip(node, wants_client_certificates);
        }
        cluster.start_all();
        cluster
    }

    fn is_admitted(&self, node: &Node, hosts: &[&str], usages: &[ExtendedKeyUsagePurpose]) -> bool {
        let connector = self.connector(self.issue("caller", hosts, usages)).with_http2();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let tcp = tokio::net::TcpStream::connect(node.peer.address()).await.unwrap();
            let mut wire = connector.connect("127.0.0.1", tcp).await.unwrap();
            wire.write_all(PREFACE).await.is_ok() && wire.read_u8().await.is_ok()
        })
    }
}

#[test]
fn a_certificate_that_is_for_no_member_does_not_pass() {
    for wants_client_certificates in [true, false] {
        let ca = SharedCa::new();
        let cluster = ca.start(2, wants_client_certificates);
        let node = &cluster.nodes[0];
        assert!(ca.is_admitted(node, &["127.0.0.1"], &[]));
        assert!(!ca.is_admitted(node, &["127.0.0.1"], &[ClientAuth]));
        assert!(!ca.is_admitted(node, &[], &[ClientAuth]), "as kube-apiserver's under kubeadm");
        assert!(!ca.is_admitted(node, &[], &[]));
        assert!(!ca.is_admitted(node, &["127.0.0.9"], &[ServerAuth, ClientAuth]));
        // A certificate for the caller's own host is that of a new member, unless it may be a client's.
        assert_eq!(ca.is_admitted(node, &["localhost"], &[]), !wants_client_certificates);
        node.put("k", "v").unwrap();
    }
}

#[test]
fn a_member_that_only_the_others_know_passes() {
    let ca = SharedCa::new();
    let mut cluster = ca.start(1, true);
    // This node has no configuration, and knows only the first member.
    let late = cluster.prepare_later(&[0], &["--join=wait"]);
    ca.equip(&mut cluster.nodes[late], true);
    cluster.nodes[late].start();
    until("the late node responds", || cluster.nodes[late].status());
    assert!(!ca.is_admitted(&cluster.nodes[late], &["127.0.0.9"], &[]));

    let port = Port::reserve();
    let address = format!("--peer-addr=127.0.0.9:{}", port.number);
    let file = |name: &str| ca.folder.path().join(name).display().to_string();
    let (ca_file, cert, key) = (file("ca.crt"), file("client.crt"), file("client.key"));
    let add = ["member", "add", "3", "--id=00000000000000aa", "--learner", &address];
    let tls = ["--tls-ca", &ca_file, "--tls-cert", &cert, "--tls-key", &key];
    cluster.insist(&[add, tls].concat(), &["already"]);
    until("the late node admits the third", || {
        ca.is_admitted(&cluster.nodes[late], &["127.0.0.9"], &[]).then_some(())
    });
}

#[test]
fn with_authentication_a_cluster_of_one_refuses_calls_at_its_plain_peer_port() {
    let mut cluster = Cluster::start(1);
    cluster.insist(&["user", "add", "root", "--no-password"], &["exists"]);
    cluster.insist(&["user", "grant", "root", "root"], &[]);
    cluster.insist(&["auth", "enable"], &[]);
    let late = cluster.prepare_later(&[0], &["--join=auto"]);
    let late = &mut cluster.nodes[late];
    late.start();
    until("the log names the way out", || {
        late.log().contains("no other member and no peer TLS. To add a member").then_some(())
    });
    assert_eq!(late.status().unwrap().cluster_id, None);
}
