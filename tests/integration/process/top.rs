//! `kuberaft top` names the causes that are planted in a cluster, to administrators only.

use std::io::{Read, Write};
use std::net::TcpStream;

use futures_util::stream;
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use serde_json::{Value, json};
use tonic::transport::{Channel, Endpoint};

use crate::harness::{Cluster, Node, runtime, until};

const KEYS: u64 = 2_000;

fn run(cluster: &Cluster, line: &str) -> String {
    let output = cluster.command(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A client of one member, in one of the two protocols.
struct Culprit<'a> {
    node: &'a Node,
    agent: &'a str,
    token: String,
    grpc: Option<Channel>,
}

impl<'a> Culprit<'a> {
    fn new(node: &'a Node, agent: &'a str, user: &str, is_grpc: bool) -> Self {
        let (_, login) = node.call_etcd("auth/authenticate", &json!({ "name": user, "password": "secret" }));
        let token = serde_json::from_str::<Value>(&login).unwrap()["token"].as_str().unwrap().to_owned();
        let endpoint = Endpoint::from_shared(format!("http://{}", node.client.address()))
            .unwrap()
            .user_agent(agent)
            .unwrap();
        Self { node, agent, token, grpc: is_grpc.then(|| runtime().block_on(endpoint.connect()).unwrap()) }
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("token", self.token.parse().unwrap());
        request
    }

    /// Returns once the response has begun.
    fn http(&self, line: &str, body: &str) -> TcpStream {
        let Self { agent, token, .. } = self;
        let login =
            if token.is_empty() { String::new() } else { format!("Authorization: Bearer {token}\r\n") };
        let head = format!("Host: x\r\nUser-Agent: {agent}\r\n{login}Content-Length: {}", body.len());
        let mut stream = TcpStream::connect(self.node.client.address()).unwrap();
        stream.write_all(format!("{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    }

    fn put(&self, key: &str, value: &str) {
        let Some(channel) = self.grpc.clone() else {
            return drop(self.http(&format!("PUT /v1/kv/{key}"), value));
        };
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        drop(runtime().block_on(KvClient::new(channel).put(self.request(put))));
    }

    fn scan(&self) {
        let Some(channel) = self.grpc.clone() else {
            return drop(self.http("GET /v1/kv?prefix=/registry/pods/&limit=5000", ""));
        };
        let sorted = RangeRequest {
            key: "/registry/pods/".into(),
            range_end: "/registry/pods0".into(),
            limit: 1,
            sort_order: 2,
            sort_target: 3,
            ..RangeRequest::default()
        };
        runtime().block_on(KvClient::new(channel).range(self.request(sorted))).unwrap();
    }

    fn watch(&self) -> Box<dyn Send> {
        let Some(channel) = self.grpc.clone() else {
            return Box::new(self.http("GET /v1/watch?key=hot/a", ""));
        };
        let create = WatchCreateRequest { key: "hot/a".into(), ..WatchCreateRequest::default() };
        let requests =
            stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }]);
        let mut responses =
            runtime().block_on(WatchClient::new(channel).watch(self.request(requests))).unwrap().into_inner();
        assert!(runtime().block_on(responses.message()).unwrap().unwrap().created);
        Box::new(responses)
    }
}

fn with_pods_and_users() -> Cluster {
    let cluster = Cluster::start_with(3, &["--bcrypt-cost=4", "--election-timeout=2s"]);
    let pods: Vec<_> =
        (0..KEYS).map(|at| json!({ "key": format!("/registry/pods/{at}/a"), "value": "" })).collect();
    let access = "{enabled: true, users: [{name: root, passwordFile: word, roles: [root]}, {name: tenant, passwordFile: word}]}";
    for (name, text) in [("pods", json!(pods).to_string().as_str()), ("word", "secret"), ("access", access)] {
        std::fs::write(cluster.directory.path().join(name), text).unwrap();
    }
    run(&cluster, "import pods");
    cluster.insist(&["auth", "apply", "access"], &[]);
    cluster
}

fn each_cause_leads_its_table(is_grpc: bool) {
    let cluster = with_pods_and_users();
    let client = |node: usize, agent, user| Culprit::new(&cluster.nodes[node], agent, user, is_grpc);
    let background = client(0, "background", "root");
    // More distinct keys than a sketch holds.
    for at in 0..500 {
        background.http(&format!("GET /v1/kv/idle/{at}?consistency=stale"), "");
    }
    let watcher_leak = client(1, "leaker", "root");
    let watches: Vec<_> = (0..8).map(|_| watcher_leak.watch()).collect();
    for node in 0..3 {
        let hammer = client(node, "hammer", "root");
        let denied = client(node, "denied", "tenant");
        for at in 0..5 {
            hammer.put("hot/a", "private");
            denied.put(&format!("forbidden/{at}"), "private");
        }
    }
    client(2, "uploader", "root").put("blob:1", &"private".repeat(150_000));
    client(0, "scanner", "root").scan();

    let top = |node: &Node| {
        let text =
            run(&cluster, &format!("top -o json --user root:secret --endpoints {}", node.client.address()));
        assert!(!text.contains("private") && !text.contains("secret"), "{text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    for node in &cluster.nodes {
        let report = until("all members have counted all", || {
            Some(top(node)).filter(|top| {
                top["clients"]["total"]["watch_events"] == 8 * 15
                    && !top["members"].to_string().contains("silent")
            })
        });
        let leader = |table: &str, measure: &str| {
            report[table]["rows"].as_array().unwrap().iter().max_by_key(|row| row[measure].as_u64()).unwrap()
        };
        for (measure, agent, prefix, least) in [
            ("scanned_rows", "scanner", "/registry/pods/", KEYS),
            ("bytes", "uploader", "blob:", 1_050_000),
            ("watchers", "leaker", "hot/", 8),
            ("watch_events", "leaker", "hot/", 120),
            ("errors", "denied", "forbidden/", 15),
        ] {
            let client = leader("clients", measure);
            assert!(client["user_agent"].as_str().unwrap().starts_with(agent), "{measure}: {report}");
            assert!(
                (least..=least + least / 100).contains(&client[measure].as_u64().unwrap()),
                "{measure}: {client}"
            );
            assert_eq!(
                (&client["address"], &leader("prefixes", measure)["prefix"]),
                (&json!("127.0.0.1"), &json!(prefix))
            );
        }
        assert_eq!(leader("clients", "errors")["user"], "tenant");
        assert_eq!(leader("keys", "requests")["key"], "hot/a");
        assert_eq!(node.fetch("/v1/top").0, 401);
        for open in ["/metrics", "/v1/cluster"] {
            assert!(["hot/a", "hammer"].iter().all(|text| !node.fetch(open).1.contains(text)));
        }
    }
    assert!(run(&cluster, "top --user root:secret").contains("tenant@127.0.0.1 denied"));
    let refused = cluster.command(&["top", "--user", "tenant:secret"]);
    assert!(!refused.status.success() && refused.stdout.is_empty());
    drop(watches);
    until("closed watches are not counted", || {
        (top(&cluster.nodes[0])["clients"]["total"]["watchers"] == 0).then_some(())
    });
}

#[test]
fn each_cause_leads_its_table_over_http() {
    each_cause_leads_its_table(false);
}

#[test]
fn each_cause_leads_its_table_over_grpc() {
    each_cause_leads_its_table(true);
}

#[test]
fn a_malformed_call_of_the_json_gateway_counts_as_an_error_of_its_client() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(node.call_etcd("kv/put", &json!({ "key": "not base64!" })).0, 400);
    let top: Value = serde_json::from_str(&run(&cluster, "top -o json")).unwrap();
    assert_eq!(top["clients"]["total"]["errors"], 1, "{top}");
    let metrics = node.fetch("/metrics").1;
    let is_counted = |line: &str| {
        line.contains(r#"grpc_code="InvalidArgument",grpc_method="Put""#) && line.ends_with(" 1")
    };
    assert!(metrics.lines().any(is_counted), "{metrics}");
}

#[test]
fn a_write_that_waits_for_a_stalled_member_is_named_in_top_and_in_the_log_but_not_in_a_report() {
    for format in ["--log-format=text", "--log-format=json"] {
        let mut cluster = Cluster::start_with(2, &["--check-quorum=false", "--slow-request=500ms", format]);
        let leader = cluster.leader();
        cluster.nodes[1 - leader].pause();
        let node = &cluster.nodes[leader];
        let at = format!("--endpoints {}", node.client.address());
        assert!(node.fetch("/set?key=culprit&value=private&timeout=1s").0 >= 500);
        let top = run(&cluster, &format!("top {at}"));
        let slow = top.lines().rfind(|line| line.contains("GET /set")).unwrap_or_else(|| panic!("{top}"));
        assert!(
            slow.contains(" commit ") && slow.contains("key \"culprit\"") && top.contains("is not included"),
            "{top}"
        );

        let line = until("it is logged", || {
            node.log().lines().find(|line| line.contains("culprit")).map(str::to_owned)
        });
        assert!(
            ["127.0.0.1:", "commit", "request_bytes"].iter().all(|part| line.contains(part))
                && !line.contains("private"),
            "{line}"
        );
        let rotated = std::fs::File::create(cluster.directory.path().join("log.gz")).unwrap();
        flate2::write::GzEncoder::new(rotated, flate2::Compression::fast())
            .write_all(line.as_bytes())
            .unwrap();
        std::fs::write(cluster.directory.path().join("log"), line).unwrap();
        cluster.nodes[1 - leader].go_on();
        run(&cluster, &format!("report report.tgz --log log --log log.gz {at}"));
        let files = super::report::read(&std::fs::read(cluster.directory.path().join("report.tgz")).unwrap());
        assert!(files["logs/1-log"].contains("commit") && !files["logs/1-log"].contains("127.0.0.1"));
        assert_eq!(files["logs/1-log"], files["logs/2-log"]);
        assert!(files.values().all(|text| !text.contains("culprit")));
    }
}

fn report_of(cluster: &Cluster) -> Value {
    serde_json::from_str(&run(cluster, "top --limit 20 -o json")).unwrap()
}

fn row_of<'a>(rows: &'a Value, agent: &str) -> &'a Value {
    let found = rows.as_array().unwrap().iter().find(|row| row["user_agent"] == agent);
    found.unwrap_or_else(|| panic!("{agent}: {rows}"))
}

/// Sends a request, and reads its response to the end.
fn ask_as(node: &Node, agent: &str, line: &str, body: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(node.client.address()).unwrap();
    let head =
        format!("Host: x\r\nUser-Agent: {agent}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    response
}

#[test]
fn hashes_backups_and_scrapes_are_work_of_their_clients() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let rows: Vec<_> =
        (0..KEYS).map(|at| json!({ "key": format!("row/{at}"), "value": "x".repeat(300) })).collect();
    std::fs::write(cluster.directory.path().join("rows"), json!(rows).to_string()).unwrap();
    run(&cluster, "import rows");
    let jobs = [
        ("hash", "POST /v3/maintenance/hashkv", "{}", "/etcdserverpb.Maintenance/HashKV"),
        ("backup", "GET /v1/snapshot", "", "GET /v1/snapshot"),
        ("scrape", "GET /metrics", "", "GET /metrics"),
        ("read", "GET /v1/kv/row/1", "", "GET /v1/kv/{key}"),
    ];
    for (agent, line, body, _) in jobs.iter().cycle().take(3 * jobs.len()) {
        assert!(ask_as(node, agent, line, body).starts_with(b"HTTP/1.1 200"), "{line}");
    }
    let report = report_of(&cluster);
    for (agent, _, _, method) in jobs {
        assert!(row_of(&report["clients"]["rows"], agent)["work_us"].as_u64() > Some(0), "{report}");
        assert_eq!(row_of(&report["causes"], agent)["request"], method);
    }
    assert_eq!(row_of(&report["causes"], "read")["prefix"], "row/");
    assert_eq!(row_of(&report["clients"]["rows"], "hash")["scanned_rows"], 3 * KEYS);
    assert!(row_of(&report["clients"]["rows"], "backup")["bytes"].as_u64() > Some(3 * KEYS * 300));
}

#[test]
fn leaked_connections_and_streams_are_shown_with_their_client() {
    let cluster = Cluster::start(1);
    let leak = |agent, line, count| {
        let client = Culprit { node: &cluster.nodes[0], agent, token: String::new(), grpc: None };
        (0..count).map(|_| client.http(line, "")).collect::<Vec<_>>()
    };
    let leaked = (leak("pool", "GET /healthz", 90), leak("events", "GET /v1/events", 7));
    let report = report_of(&cluster);
    assert_eq!(report["holdings"][0]["user_agent"], "pool", "{report}");
    for (agent, connections, streams) in [("pool", 90, 0), ("events", 7, 7)] {
        let held = row_of(&report["holdings"], agent);
        assert_eq!((&held["connections"], &held["streams"]), (&json!(connections), &json!(streams)));
    }
    assert!(
        run(&cluster, "top").lines().any(|line| line.contains(" 90 ") && line.ends_with("127.0.0.1 pool"))
    );
    drop(leaked);
    until("nothing is held", || {
        (!report_of(&cluster)["holdings"].to_string().contains("pool")).then_some(())
    });
}
