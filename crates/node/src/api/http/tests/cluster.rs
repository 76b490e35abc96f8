//! The cluster through one node, its log, and the scenarios.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, stream};
use kuberaft_core::membership::{MemberSilence, SilenceCause};
use serde_json::json;

use super::*;
use crate::api::http::Scenarios;
use crate::service::{Administration, ListenToMember};

/// Node 2 says this of itself; nobody else says anything.
fn node_2_says(report: &'static str) -> ListenToMember {
    Arc::new(move |id| match id {
        NodeId(2) => stream::iter([Ok(report.to_owned())]).chain(stream::pending()).boxed(),
        _ => stream::iter([Err(MemberSilence {
            cause: Some(SilenceCause::Refused),
            why: "connection refused".to_owned(),
        })])
        .boxed(),
    })
}

async fn among(others: ListenToMember, access: PortAccess) -> TestServer {
    let server = TestServer::start_as(TestSettings::default(), access).await;
    let administration = Arc::new(Administration::alone(&server.replica));
    server.service.serve_from(server.replica.handle.clone(), administration, others);
    server
}

#[tokio::test]
async fn each_member_tells_its_status_or_it_is_said_why_it_does_not() {
    // Whose report it is, is not for the report to say.
    let says = node_2_says(r#"{"kind":"status","name":"kuberaft-0","node_id":"0000000000000001","term":4}"#);
    let server = among(says, PortAccess::CLIENTS).await;
    let answer = server.get("/v1/cluster").await.json();
    assert_eq!(answer["through"], "kuberaft-0");
    assert_eq!(answer["allows"], json!({"keys": true, "administration": true}));
    let members = answer["members"].as_array().unwrap();
    let ids: Vec<_> = members.iter().map(|member| member["node_id"].as_str().unwrap()).collect();
    assert_eq!(ids, ["0000000000000001", "0000000000000002", "0000000000000003"]);
    assert_eq!(members[0]["status"]["role"], "leader");
    assert_eq!((&members[1]["name"], &members[1]["status"]["term"]), (&"kuberaft-1".into(), &4.into()));
    assert_eq!(members[2]["silent"], "connection refused");
}

#[tokio::test]
async fn the_port_for_operations_allows_nothing() {
    let server = among(node_2_says("{}"), PortAccess::OPERATIONS).await;
    let answer = server.get("/v1/cluster").await.json();
    assert_eq!(answer["allows"], json!({"keys": false, "administration": false}));
    assert_eq!(answer["members"][1]["silent"], "it sent an invalid report");
    assert_eq!(server.get("/v1/log").await.status, 404);
}

#[tokio::test]
async fn the_reports_of_all_members_come_in_one_stream() {
    let server = among(node_2_says(r#"{"kind":"sent","name":"x"}"#), PortAccess::CLIENTS).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(b"GET /v1/cluster/events HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let (mut text, mut buffer) = (String::new(), vec![0; 64 << 10]);
    let wanted = [
        r#""kind":"status""#,
        r#"{"kind":"sent","name":"kuberaft-1","node_id":"0000000000000002"}"#,
        r#"{"cause":"refused","kind":"silent","name":"kuberaft-2","node_id":"0000000000000003""#,
    ];
    while !wanted.iter().all(|part| text.contains(part)) {
        let count = stream.read(&mut buffer).await.unwrap();
        assert_ne!(count, 0, "the stream has ended: {text}");
        text.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
}

#[tokio::test]
async fn each_reason_of_a_status_report_has_its_code() {
    let server = TestServer::start().await;
    server.replica.status.write().leader = None;
    server.service.advise(Some("start the others".into()));
    let report = crate::api::http::own_reports(Arc::clone(&server.service)).next().await.unwrap();
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["reasons"], json!(["no leader is known", "start the others"]));
    assert_eq!(report["reason_codes"], json!(["no_leader", null]));
}

#[tokio::test]
async fn key_requests_of_each_protocol_count_once_in_the_load() {
    let server = TestServer::start().await;
    let mut reports = crate::api::http::own_reports(Arc::clone(&server.service));
    server.call("PUT", "/v1/kv/a", &[], b"1").await;
    for target in ["/v1/kv/a", "/v1/kv/missing", "/v1/status", "/v1/folders", "/set?key=b&value=2"] {
        server.get(target).await;
    }
    server.call("POST", "/v3/kv/range", &[], br#"{"key":"YQ=="}"#).await;
    server.call("POST", "/v3/kv/txn", &[], b"{}").await;
    let mut counts = [0; 3];
    while counts[2] == 0 {
        let report: Value = serde_json::from_str(&reports.next().await.unwrap()).unwrap();
        if report["kind"] == "load" {
            assert_eq!(report["failed"], 0);
            for (count, class) in counts.iter_mut().zip(["reads", "writes", "txns"]) {
                *count += report[class]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|pair| pair[1].as_u64().unwrap())
                    .sum::<u64>();
            }
        }
    }
    assert_eq!(counts, [3, 2, 1]);
}

#[tokio::test]
async fn only_an_administrator_reports_on_the_archive_of_this_cluster() {
    let server = among(node_2_says("{}"), PortAccess::CLIENTS).await;
    let own = async || server.get("/v1/cluster").await.json()["members"][0]["status"].clone();
    let report = async |cluster_id: &Value, from: &[&str]| {
        let body =
            json!({"cluster_id": cluster_id, "last_index": 7, "base_time_ms": null, "interval_ms": 5_000});
        let headers = [&["Content-Type: application/json"], from].concat();
        server.call("PUT", "/v1/archive/progress", &headers, body.to_string().as_bytes()).await.status
    };
    let cluster_id = own().await["cluster_id"].clone();
    assert_eq!(report(&cluster_id, &["X-Forwarded-For: 192.0.2.7"]).await, 403);
    assert_eq!(report(&json!("00000000deadbeef"), &[]).await, 400);
    assert!(own().await.get("archive").is_none());
    assert_eq!(report(&cluster_id, &[]).await, 200);
    let archive = own().await["archive"].clone();
    assert!(
        archive["last_index"] == 7 && archive["base_time_ms"].is_null() && archive["age_ms"].is_u64(),
        "{archive}"
    );
}

#[tokio::test]
async fn the_log_is_shown_without_values() {
    let server = TestServer::start().await;
    let answer = server.get("/v1/log?from=1&limit=5").await.json();
    assert_eq!(answer["entries"], json!([{"index": 1, "term": 4, "type": "noop"}]));
    assert_eq!((&answer["last_index"], &answer["commit_index"]), (&11.into(), &10.into()));
    assert_eq!(server.get("/v1/log?from=0").await.code(400), "bad_request");
}

#[tokio::test]
async fn scenarios_are_played_one_at_a_time_also_if_their_clients_are_gone() {
    let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (finish, finished) = std::sync::mpsc::channel::<()>();
    let (now, highest, finished) = (running.clone(), most.clone(), parking_lot::Mutex::new(finished));
    let scenarios = Scenarios::new(String::new(), None, move |_, _| {
        highest.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        finished.lock().recv().unwrap();
        now.fetch_sub(1, Ordering::SeqCst);
        Some("{}".to_owned())
    });
    let server = TestServer::start_with(HttpSettings { scenarios, ..HttpSettings::default() }).await;
    let mut gone = TcpStream::connect(server.addr).await.unwrap();
    gone.write_all(b"GET /v1/scenarios/one?seed=1 HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    while running.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    drop(gone);
    let (reply, ()) = tokio::join!(server.get("/v1/scenarios/one?seed=2"), async {
        // Whatever could begin meanwhile has had its chance.
        for _ in 0..1_000 {
            tokio::task::yield_now().await;
        }
        finish.send(()).unwrap();
        finish.send(()).unwrap();
    });
    assert_eq!((reply.status, most.load(Ordering::SeqCst)), (200, 1));
}

#[tokio::test]
async fn a_scenario_is_played_once_for_each_seed() {
    let played = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&played);
    let scenarios =
        Scenarios::new(r#"{"scenarios":[{"name":"one"}]}"#.to_owned(), None, move |name, seed| {
            count.fetch_add(1, Ordering::SeqCst);
            (name == "one").then(|| format!(r#"{{"seed":{seed}}}"#))
        });
    let server = TestServer::start_with(HttpSettings { scenarios, ..HttpSettings::default() }).await;
    assert_eq!(server.get("/v1/scenarios").await.json()["scenarios"][0]["name"], "one");
    for _ in 0..3 {
        assert_eq!(server.get("/v1/scenarios/one?seed=7").await.json()["seed"], 7);
    }
    assert_eq!(played.load(Ordering::SeqCst), 1);
    assert_eq!(server.get("/v1/scenarios/one").await.json()["seed"], 1);
    assert_eq!(server.get("/v1/scenarios/two").await.status, 404);
}
