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
