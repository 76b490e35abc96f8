//! `kuberaft etcd` as real processes: what operators of etcd rely on besides its API.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixDatagram, UnixStream};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::harness::{Folder, PATIENCE, Port, Process, program, until};

pub(super) struct EtcdNode {
    pub(super) name: String,
    pub(super) folder: Folder,
    pub(super) client: Port,
    pub(super) peer: Port,
    pub(super) process: Process,
}

impl EtcdNode {
    pub(super) fn new(name: &str) -> Self {
        let (client, peer) = (Port::reserve(), Port::reserve());
        Self { name: name.into(), folder: Folder::new(), client, peer, process: Process::default() }
    }

    pub(super) fn spawn(&mut self, flags: &[String]) {
        let mut command = program(&[], self.folder.path());
        command.arg("etcd").args(flags).env("NOTIFY_SOCKET", self.folder.path().join("notify"));
        command.env("SSL_CERT_FILE", "system.crt");
        self.process = Process::start(command.stderr(File::create(self.folder.path().join("log")).unwrap()));
    }

    fn start(&mut self, members: &str, more: &[&str]) {
        let mut flags = vec![
            format!("--name={}", self.name),
            format!("--initial-cluster={members}"),
            format!("--listen-client-urls=http://{}", self.client.address()),
            format!("--listen-peer-urls=https://{}", self.peer.address()),
            "--peer-auto-tls".into(),
            "--election-timeout=3000".into(),
        ];
        flags.extend(more.iter().map(|flag| (*flag).to_owned()));
        self.spawn(&flags);
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    pub(super) fn ready(&mut self) {
        until("the node is ready", || {
            assert!(self.process.has_ended().is_none(), "{}", self.log());
            self.log().contains("ready to serve client requests").then_some(())
        });
    }

    fn request(&self, line: &str, body: &str) -> String {
        exchange(TcpStream::connect(self.client.address()).unwrap(), line, body)
    }

    fn call(&self, path: &str, request: &Value) -> Value {
        let response = self.request(&format!("POST /v3/{path}"), &request.to_string());
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    pub(super) fn insist(&self, path: &str, request: &Value) -> Value {
        until(path, || Some(self.call(path, request)).filter(|response| response.get("code").is_none()))
    }

    fn id(&self) -> Value {
        self.call("maintenance/status", &json!({}))["header"]["member_id"].clone()
    }
}

pub(super) fn exchange(mut stream: impl Read + Write, line: &str, body: &str) -> String {
    let head = format!("{line} HTTP/1.0\r\nHost: any.example\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all([&head, body].concat().as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn members(nodes: &[EtcdNode]) -> String {
    nodes
        .iter()
        .map(|node| format!("{}=https://{}", node.name, node.peer.address()))
        .collect::<Vec<_>>()
        .join(",")
}

fn start<const N: usize>(names: [&str; N], flags: &[&str]) -> [EtcdNode; N] {
    let mut nodes = names.map(EtcdNode::new);
    let members = members(&nodes);
    for node in &mut nodes {
        node.start(&members, flags);
    }
    nodes.iter_mut().for_each(EtcdNode::ready);
    nodes
}

#[test]
fn a_configuration_file_starts_a_node_on_a_unix_socket_that_tells_systemd() {
    let mut node = EtcdNode::new("a");
    let folder = node.folder.path().to_owned();
    let settings = format!(
        "name: a\nlisten-client-urls: unix://client.sock\nlisten-peer-urls: http://{}\nmax-txn-ops: 200\nproxy: off\nwal-dir:\n\
         log-outputs: [stderr]\ngrpc-keepalive-timeout: 20000000000\nclient-transport-security:\n  auto-tls: false\nsnapshotcount: 1\n",
        node.peer.address()
    );
    fs::write(folder.join("etcd.yml"), settings).unwrap();
    let systemd = UnixDatagram::bind(folder.join("notify")).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    // The second start finds the first one's socket.
    for _ in 0..2 {
        node.process.kill();
        node.spawn(&["--config-file=etcd.yml".into(), "--name=other".into()]);
        node.ready();
        let mut message = [0; 7];
        systemd.recv(&mut message).unwrap();
        assert_eq!(&message, b"READY=1");
    }
    let txn = |count: usize| {
        let put = |number: usize| json!({"request_put": {"key": BASE64_STANDARD.encode(number.to_string())}});
        let body = json!({"success": (0..count).map(put).collect::<Vec<_>>()}).to_string();
        exchange(UnixStream::connect(folder.join("client.sock")).unwrap(), "POST /v3/kv/txn", &body)
    };
    assert!(txn(200).contains(r#""succeeded":true"#) && txn(201).contains("too many operations"));
    let log = node.log();
    assert!(log.lines().all(|line| serde_json::from_str::<Value>(line).is_ok()), "{log}");
    assert!(log.contains("--name has no effect") && log.contains("did you mean `snapshot-count`"), "{log}");
    assert!(folder.join("a.etcd").is_dir());
}

#[test]
fn a_request_of_ten_mebibytes_with_a_long_key_reaches_every_member_and_survives_a_restart() {
    let flags = ["--max-request-bytes=10485760", "--snapshot-catchup-entries=0"];
    let mut nodes = start(["a", "b", "c"], &flags);
    let [key, value] = [100_000, 10_000_000].map(|bytes| BASE64_STANDARD.encode(vec![b'x'; bytes]));
    // One of the two is a follower, which forwards it.
    for node in &nodes[..2] {
        node.insist("kv/put", &json!({"key": key, "value": value}));
    }
    let members = members(&nodes);
    nodes[2].process.terminate();
    nodes[2].start(&members, &flags);
    nodes[2].ready();
    assert!(nodes[2].insist("kv/range", &json!({"key": key}))["kvs"][0]["value"] == value);
}

#[test]
fn a_member_is_not_added_while_another_one_is_down() {
    let mut nodes = start(["a", "b", "c"], &[]);
    nodes[2].process.kill();
    until("the change is refused", || {
        let refusal = nodes[1].call("cluster/member/add", &json!({"peerURLs": ["https://127.0.0.1:1"]}));
        (refusal["message"] == "etcdserver: unhealthy cluster").then_some(())
    });
}

#[test]
fn a_removed_member_exits_and_a_survivor_can_be_forced_on() {
    let flags = ["--strict-reconfig-check=false"];
    let mut nodes = start(["a", "b", "c"], &flags);
    nodes[0].insist("kv/put", &json!({"key": "YQ=="}));
    nodes[0].insist("cluster/member/remove", &json!({"ID": nodes[2].id()}));
    assert!(until("the removed member exits", || nodes[2].process.has_ended()).success());

    let members = members(&nodes[..2]);
    nodes[0].process.kill();
    nodes[0].start(&members, &["--force-new-cluster"]);
    assert_eq!(until("it is refused", || nodes[0].process.has_ended()).code(), Some(5));
    assert!(nodes[0].log().contains("other members may be running: b"), "{}", nodes[0].log());
    nodes[1].process.kill();
    let mut clusters = Vec::new();
    for _ in 0..2 {
        nodes[0].process.kill();
        nodes[0].start(&members, &["--force-new-cluster"]);
        nodes[0].ready();
        let found = nodes[0].insist("kv/range", &json!({"key": "YQ=="}));
        assert_eq!(found["count"], "1");
        clusters.push(found["header"]["cluster_id"].clone());
    }
    assert_eq!(clusters[0], clusters[1], "the flag changes nothing once the member is alone");
}

#[test]
fn probes_status_and_metrics_have_etcds_names() {
    let [node] = start(["a"], &["--quota-backend-bytes=1000000"]);
    for check in [
        "readyz/data_corruption",
        "readyz/linearizable_read",
        "readyz/non_learner",
        "livez/serializable_read",
    ] {
        assert!(node.request(&format!("GET /{check}"), "").ends_with("\r\n\r\nok\n"), "{check}");
    }
    assert!(node.request("GET /livez/non_learner", "").starts_with("HTTP/1.0 404"));
    until("the quota is set", || {
        (node.call("maintenance/status", &json!({}))["dbSizeQuota"] == "1000000").then_some(())
    });
    node.call("kv/put", &json!({"key": "YQ=="}));
    node.call("kv/put", &json!({}));
    let metrics = node.request("GET /metrics", "");
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
    for line in [
        format!("grpc_server_started_total{{{put} 2"),
        format!("grpc_server_handled_total{{grpc_code=\"OK\",{put} 1"),
        format!("grpc_server_handled_total{{grpc_code=\"InvalidArgument\",{put} 1"),
        "etcd_server_quota_backend_bytes 1000000".into(),
        "etcd_server_proposals_failed_total 0".into(),
        "# TYPE etcd_disk_wal_fsync_duration_seconds histogram".into(),
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}\n{metrics}");
    }
}

#[test]
fn a_websocket_carries_a_watch_both_ways_but_not_for_another_site() {
    let [node] = start(["a"], &[]);
    let open = |headers: &str| {
        let mut stream = TcpStream::connect(node.client.address()).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
        stream
            .write_all(
                format!("GET /v3/watch HTTP/1.1\r\nHost: localhost\r\n{headers}{upgrade}\r\n\r\n").as_bytes(),
            )
            .unwrap();
        let mut stream = BufReader::new(stream);
        let head: Vec<_> =
            stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        (head[0][9..12].to_owned(), stream)
    };
    assert_eq!(open("Origin: https://other.example\r\n").0, "403");
    let (status, mut stream) = open("");
    assert_eq!(status, "101");
    let mut talk = |request: &str| {
        if !request.is_empty() {
            // A final text frame, with a mask of zeros.
            let head = [0x81, 0x80 | u8::try_from(request.len()).unwrap(), 0, 0, 0, 0];
            stream.get_mut().write_all(&[&head, request.as_bytes()].concat()).unwrap();
        }
        let mut head = [0; 2];
        stream.read_exact(&mut head).unwrap();
        let mut length = [0, head[1]];
        if head[1] == 126 {
            stream.read_exact(&mut length).unwrap();
        }
        serde_json::from_reader::<_, Value>(stream.by_ref().take(u16::from_be_bytes(length).into())).unwrap()
    };
    assert_eq!(talk(r#"{"create_request":{"key":"YQ=="}}"#)["result"]["created"], true);
    node.call("kv/put", &json!({"key": "YQ==", "value": "Yg=="}));
    assert_eq!(talk("")["result"]["events"][0]["kv"]["value"], "Yg==");
    // Above 16 KiB, the gateway frames a message itself.
    let large = "YmJi".repeat(10_000);
    node.call("kv/put", &json!({"key": "YQ==", "value": large}));
    assert_eq!(talk("")["result"]["events"][0]["kv"]["value"], large);
    assert_eq!(talk(r#"{"cancel_request":{"watch_id":"0"}}"#)["result"]["canceled"], true);
    assert_eq!(talk("not JSON")["error"]["code"], 3);
}

#[test]
fn a_forced_cluster_takes_a_new_name() {
    let mut nodes = start(["a"], &[]);
    nodes[0].insist("kv/put", &json!({"key": "YQ=="}));
    nodes[0].process.terminate();
    nodes[0].name = "default".into();
    let members = members(&nodes);
    nodes[0].start(&members, &["--force-new-cluster", "--data-dir=a.etcd"]);
    nodes[0].ready();
    assert_eq!(nodes[0].insist("kv/range", &json!({"key": "YQ=="}))["count"], "1");
    assert_eq!(nodes[0].insist("cluster/member/list", &json!({}))["members"][0]["name"], "default");
}

#[test]
fn operations_are_counted_under_etcds_names() {
    let [node] = start(["a"], &[]);
    let put = |key| json!({"request_put": {"key": key}});
    node.insist("kv/txn", &json!({"success": [put("YQ=="), put("Yg==")]}));
    node.insist("kv/deleterange", &json!({"key": "YQ=="}));
    node.insist("kv/range", &json!({"key": "Yg=="}));
    let metrics = node.request("GET /metrics", "");
    for series in [
        "mvcc_put_total 2",
        "mvcc_delete_total 1",
        "mvcc_txn_total 1",
        "mvcc_range_total 1",
        "server_is_learner 0",
    ] {
        assert!(metrics.contains(&format!("\netcd_{series}\n")), "{series}");
    }
    let id: u64 = node.id().as_str().unwrap().parse().unwrap();
    assert!(metrics.contains(&format!("etcd_server_id{{server_id=\"{id:x}\"}} 1")));
}
