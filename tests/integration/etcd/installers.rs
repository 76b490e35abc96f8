//! Configurations with several listeners and certificates, as installers write them.

use std::fs;
use std::net::TcpStream;

use serde_json::json;

use super::command::{EtcdNode, exchange};
use crate::harness::{Authority, Port, runtime, until};

/// The same port at another address of loopback.
fn elsewhere(port: &Port) -> String {
    port.address().replace("127.0.0.1", "127.0.0.2")
}

#[test]
fn three_members_form_a_cluster_through_their_second_listeners() {
    let authority = Authority::new();
    for file in ["server", "peer", "dialler"] {
        authority.sign(file, 2100);
    }
    let (mut nodes, probes) = (["a", "b", "c"].map(EtcdNode::new), [(); 3].map(|()| Port::reserve()));
    let members =
        nodes.each_ref().map(|node| format!("{}=https://{}", node.name, node.peer.address())).join(",");
    let file = |name| authority.path(name);
    for (node, probe) in nodes.iter_mut().zip(&probes) {
        let settings = json!({
            "name": node.name,
            "initial-cluster": members,
            "election-timeout": 3000,
            "listen-client-urls": format!("http://{0},https://{0}", node.client.address()),
            "listen-peer-urls": format!("https://{},https://{}", elsewhere(&node.peer), node.peer.address()),
            "listen-metrics-urls": format!("http://{},http://{}", elsewhere(probe), probe.address()),
            "socket-options": {"reuse-address": true, "reuse-port": true},
            "log-outputs": ["stderr", "etcd.log"],
            "client-transport-security": {"cert-file": file("server.crt"), "key-file": file("server.key")},
            "peer-transport-security": {
                "cert-file": file("peer.crt"), "key-file": file("peer.key"), "trusted-ca-file": file("ca.crt"),
                "client-cert-file": file("dialler.crt"), "client-key-file": file("dialler.key"), "allowed-cn": ["dialler"],
            },
        });
        fs::write(node.folder.path().join("config"), settings.to_string()).unwrap();
        node.spawn(&["--config-file=config".into()]);
    }
    nodes.iter_mut().for_each(EtcdNode::ready);
    nodes[0].insist("kv/put", &json!({"key": "YQ=="}));
    assert_eq!(nodes[2].insist("kv/range", &json!({"key": "YQ=="}))["count"], "1");
    for address in [probes[1].address(), elsewhere(&probes[1])] {
        assert!(exchange(TcpStream::connect(address).unwrap(), "GET /livez", "").contains(" 200 "));
    }
    runtime().block_on(async {
        let tcp = tokio::net::TcpStream::connect(nodes[1].client.address()).await.unwrap();
        authority.connector(None).connect("localhost", tcp).await.expect("the same port speaks TLS");
        let sharing = tokio::net::TcpSocket::new_v4().unwrap();
        sharing.set_reuseport(true).unwrap();
        sharing.bind(elsewhere(&nodes[1].peer).parse().unwrap()).expect("the port can be shared");
    });
    nodes[2].process.kill();
    until("the log file reports a lost connection", || {
        fs::read_to_string(nodes[0].folder.path().join("etcd.log"))
            .unwrap()
            .contains("the connection was lost")
            .then_some(())
    });
    assert!(!nodes[0].log().contains("h2 protocol error"), "{}", nodes[0].log());
}

fn start(node: &mut EtcdNode, flags: &str) {
    let own = format!(
        "--name={} --listen-client-urls=http://{} --election-timeout=3000 {flags}",
        node.name,
        node.client.address()
    );
    node.spawn(&own.split(' ').map(str::to_owned).collect::<Vec<_>>());
}

fn replicates(nodes: &mut [EtcdNode; 2]) {
    nodes.iter_mut().for_each(EtcdNode::ready);
    nodes[0].insist("kv/put", &json!({"key": "YQ=="}));
    assert_eq!(nodes[1].insist("kv/range", &json!({"key": "YQ=="}))["count"], "1");
}

#[test]
fn peers_meet_at_a_second_url_and_on_unix_sockets() {
    for is_unix in [false, true] {
        let mut nodes = ["a", "b"].map(EtcdNode::new);
        let urls = nodes.each_ref().map(|node| {
            if is_unix {
                vec![format!("unix://{}/peers", node.folder.path().display())]
            } else {
                vec![format!("http://{}", elsewhere(&node.peer)), format!("http://{}", node.peer.address())]
            }
        });
        let members = format!("a={},b={}", urls[0].join(",a="), urls[1].join(",b="));
        for (node, urls) in nodes.iter_mut().zip(&urls) {
            let (told, open) = (urls.join(","), urls.last().unwrap());
            start(
                node,
                &format!(
                    "--initial-cluster={members} --initial-advertise-peer-urls={told} --listen-peer-urls={open}"
                ),
            );
        }
        replicates(&mut nodes);
        for member in nodes[0].insist("cluster/member/list", &json!({}))["members"].as_array().unwrap() {
            assert_eq!(member["peerURLs"], json!(urls[usize::from(member["name"] == "b")]));
        }
        nodes[1].process.kill();
        let flags = format!(
            "--initial-cluster={members} --listen-peer-urls={} --force-new-cluster",
            urls[1].last().unwrap()
        );
        start(&mut nodes[1], &flags);
        assert!(!until("it ends", || nodes[1].process.has_ended()).success());
        assert!(nodes[1].log().contains("would split the cluster"), "{}", nodes[1].log());
    }
}

#[test]
fn peers_without_a_ca_file_trust_the_cas_of_the_system() {
    let (authority, mut nodes) = (Authority::new(), ["a", "b"].map(EtcdNode::new));
    authority.sign("peer", 2100);
    let members =
        nodes.each_ref().map(|node| format!("{}=https://{}", node.name, node.peer.address())).join(",");
    for node in &mut nodes {
        for (from, to) in [("ca.crt", "system.crt"), ("peer.crt", "c"), ("peer.key", "k")] {
            fs::copy(authority.path(from), node.folder.path().join(to)).unwrap();
        }
        let flags = format!(
            "--initial-cluster={members} --listen-peer-urls=https://{} --peer-client-cert-auth={}",
            node.peer.address(),
            node.name == "a"
        );
        start(node, &format!("{flags} --peer-cert-file=c --peer-key-file=k"));
    }
    replicates(&mut nodes);
}

#[test]
fn the_log_moves_to_its_own_directory_and_is_never_taken_for_empty() {
    let mut node = EtcdNode::new("a");
    let (root, peers) =
        (node.folder.path().to_owned(), format!("--listen-peer-urls=http://{}", node.peer.address()));
    for (round, place) in ["", "first", "second", "moved", ""].into_iter().enumerate() {
        if place == "moved" {
            fs::rename(root.join("second"), root.join(place)).unwrap();
            start(&mut node, &format!("{peers} --wal-dir=second"));
            assert_eq!(until("it ends", || node.process.has_ended()).code(), Some(3));
            assert!(node.log().contains("name its new place"), "{}", node.log());
        }
        start(&mut node, &format!("{peers} --wal-dir={place}"));
        node.ready();
        assert_eq!(
            node.insist("kv/put", &json!({"key": "YQ=="}))["header"]["revision"],
            (round + 2).to_string()
        );
        let log = root.join("a.etcd/data/wal").canonicalize().unwrap();
        assert!(
            log.starts_with(
                root.join(if place.is_empty() { "a.etcd" } else { place }).canonicalize().unwrap()
            )
        );
        node.process.kill();
    }
    fs::remove_dir_all(root.join("a.etcd")).unwrap();
    start(&mut node, &format!("{peers} --wal-dir=moved"));
    assert!(!until("it ends", || node.process.has_ended()).success());
    assert!(node.log().contains("it is empty, but --wal-dir has the log"), "{}", node.log());
}

#[test]
fn an_added_member_is_reached_at_its_second_url() {
    let mut nodes = ["a", "b"].map(EtcdNode::new);
    let [first, closed, open] = [nodes[0].peer.address(), elsewhere(&nodes[1].peer), nodes[1].peer.address()]
        .map(|address| format!("http://{address}"));
    start(&mut nodes[0], &format!("--listen-peer-urls={first}"));
    nodes[0].ready();
    nodes[0].insist("cluster/member/add", &json!({"peerURLs": [closed, open]}));
    let members = format!("--initial-cluster=a={first},b={closed},b={open} --initial-cluster-state=existing");
    start(
        &mut nodes[1],
        &format!("{members} --listen-peer-urls={open} --initial-advertise-peer-urls={closed},{open}"),
    );
    replicates(&mut nodes);
}

#[test]
fn an_installer_finds_the_folder_of_a_member_and_etcd_does_not_start_there() {
    let Some(server) = super::etcd_or_skip() else { return };
    let mut node = EtcdNode::new("default");
    let flags = format!(
        "--data-dir=etcd --listen-peer-urls=http://{0} --initial-advertise-peer-urls=http://{0}",
        node.peer.address()
    );
    start(&mut node, &flags);
    node.ready();
    node.insist("kv/put", &json!({"key": "YQ=="}));
    node.process.terminate();
    assert!(node.folder.path().join("etcd/member/wal").is_dir());
    let mut etcd = super::start_etcd(&server, &node.folder, &node.client, &node.peer);
    assert!(!until("etcd ends", || etcd.has_ended()).success());
    start(&mut node, &flags);
    node.ready();
    assert_eq!(node.insist("kv/range", &json!({"key": "YQ=="}))["count"], "1");
    assert!(!node.log().contains("does not serve"), "{}", node.log());
}
