//! Status, health, metrics, the page, and paths that do not exist.

use std::time::Instant;

use kuberaft_runtime::driver::RoleName;
use kuberaft_types::{FeatureLevel, LogIndex, Term};

use super::*;
use crate::service::Permit;

#[tokio::test]
async fn status_has_the_documented_fields() {
    let server = TestServer::start().await;
    let metrics = &server.service.metrics;
    metrics.raft_snapshot_index.set(7);
    for (gauge, value) in
        [&metrics.kv_keys, &metrics.kv_bytes, &metrics.kv_history_bytes, &metrics.kv_quota_bytes]
            .into_iter()
            .zip(1..)
    {
        gauge.set(value);
    }
    let reply = server.get("/v1/status").await;
    let expected = serde_json::json!({
        "cluster_id": "00000000000000c1",
        "node_id": "0000000000000001",
        "name": "kuberaft-0",
        "version": env!("CARGO_PKG_VERSION"),
        "feature_level": 0,
        "cluster_feature_level": 0,
        "role": "leader",
        "term": 4,
        "leader": {"node_id": "0000000000000001", "name": "kuberaft-0", "client_addr": "one:80"},
        "commit_index": 10,
        "applied_index": 9,
        "last_log_index": 11,
        "snapshot_index": 7,
        "revision": 1,
        "state_hash": format!("{:016x}", kuberaft_core::kv::Store::default().hash()),
        "voters": [
            {"node_id": "0000000000000001", "name": "kuberaft-0", "client_addr": "one:80"},
            {"node_id": "0000000000000002", "name": "kuberaft-1", "client_addr": "two:80"},
            {"node_id": "0000000000000003", "name": "kuberaft-2", "client_addr": null},
        ],
        "learners": [],
        "healthy": true,
        "reasons": [],
        "usage": {"keys": 1, "bytes": 2, "history_bytes": 3, "quota_bytes": 4},
        "rollback": {"possible": true, "summary": "A rollback to a version with feature level 11 is possible.", "settled": true},
        "health": {
            "state": "healthy",
            "headline": "Healthy",
            "severity": null,
            "summary": "Node kuberaft-0 is the leader (term 4). 3 of 3 voters are responding; the cluster tolerates one failure.",
            "failure_tolerance": 1,
            "findings": reply.json()["health"]["findings"],
        },
    });
    let codes: Vec<_> =
        expected["health"]["findings"].as_array().unwrap().iter().map(|found| &found["code"]).collect();
    assert_eq!(codes, ["no_authentication", "no_client_tls", "no_recent_backup"]);
    assert_eq!(reply.json(), expected);
}

#[tokio::test]
async fn the_feature_level_and_the_rollback_agree_while_the_level_changes() {
    let server = TestServer::start().await;
    let (status, running) = (Arc::clone(&server.replica.status), Arc::new(()));
    let test = Arc::downgrade(&running);
    std::thread::spawn(move || {
        for level in [8, 1000].into_iter().cycle().take_while(|_| test.strong_count() > 0) {
            Arc::make_mut(&mut status.write().configuration).feature_level = FeatureLevel(level);
            std::thread::sleep(std::time::Duration::from_micros(10));
        }
    });
    for _ in 0..200 {
        let event = crate::api::http::reports::status_now(&server.service);
        for status in [server.get("/v1/status").await.json(), serde_json::from_str(&event).unwrap()] {
            assert_eq!(status["rollback"]["possible"], status["cluster_feature_level"] != 1000, "{status}");
        }
    }
}

#[tokio::test]
async fn programs_that_look_for_etcd_find_its_version_and_its_health() {
    let server = TestServer::start().await;
    assert_eq!(server.get("/version").await.json()["etcdserver"], "3.6.0");
    assert_eq!(server.get("/health").await.status, 200);
    server.replica.status.write().leader = None;
    let reply = server.get("/health").await;
    assert_eq!((reply.status, &reply.json()["reason"]), (503, &"RAFT NO LEADER".into()));
}

#[tokio::test]
async fn an_alarm_stands_while_the_quota_or_the_disk_keeps_clients_from_writing() {
    let server = TestServer::start().await;
    let alarms = async || server.get("/v1/alarms").await.json()["alarms"].clone();
    let write = async |method, key: &str, value: &[u8]| {
        server.call(method, &format!("/v1/kv/{key}"), &[], value).await
    };
    assert_eq!(alarms().await, serde_json::json!([]));
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(5);
    server
        .service
        .keys
        .write(&Permit::default(), kuberaft_core::kv::Action::SetQuota(1 << 20).into(), deadline)
        .await
        .unwrap();
    assert_eq!(write("PUT", "a", &vec![b'v'; 1 << 20]).await.status, 200);
    let refused = write("PUT", "b", b"1").await;
    let (code, detail) = refused.problem(503);
    assert!(code == "no_space" && detail.contains("--quota-bytes"), "{code}: {detail}");
    assert_eq!(refused.json()["outcome"], "not_applied");
    let bytes = server.service.handle().unwrap().summary().live_bytes;
    let quota =
        serde_json::json!({"name": "quota", "flag": "--quota-bytes", "bytes": bytes, "quota_bytes": 1 << 20});
    assert_eq!(server.get("/v1/status").await.json()["quota"], quota);

    let health = async |query: &str| {
        let reply = server.get(&format!("/health{query}")).await;
        (reply.status, reply.json())
    };
    let alarm = serde_json::json!({"health": "false", "reason": "ALARM NOSPACE"});
    assert_eq!(health("").await, (503, alarm));
    let healthy = serde_json::json!({"health": "true", "reason": ""});
    assert_eq!(health("?exclude=NOSPACE").await, (200, healthy));

    server.replica.status.write().is_space_low = true;
    let standing = alarms().await;
    assert_eq!((&standing[0]["name"], &standing[0]["member"]), (&"NOSPACE".into(), &Value::Null));
    assert_eq!((&standing[1]["name"], &standing[1]["member"]), (&"NOSPACE".into(), &"kuberaft-0".into()));
    let status = server.get("/v1/status").await.json();
    assert_eq!(status["reasons"], serde_json::json!([standing[0]["detail"], standing[1]["detail"]]));
    assert_eq!(status["healthy"], true);

    server.replica.status.write().is_space_low = false;
    assert_eq!(write("DELETE", "a", b"").await.status, 200);
    assert_eq!(alarms().await, serde_json::json!([]));
    assert_eq!(write("PUT", "b", b"1").await.status, 200);
}

#[tokio::test]
async fn a_thread_that_stands_still_or_ended_fails_the_liveness_probe_by_name() {
    let server = TestServer::start().await;
    let threads = server.service.watch_sample_threads();
    let (core, log) = (threads.thread("core"), threads.thread("log"));
    core.works(Instant::now());
    assert_eq!(server.get("/livez").await.status, 200);
    log.ends();
    let live = server.get("/livez").await;
    assert_eq!((live.status, live.text()), (503, "thread `log` has ended\n"));
    // Idle, or waiting for its disk.
    log.waits();
    assert_eq!(server.get("/livez").await.status, 200);
    assert_eq!(server.get("/readyz").await.status, 200);
}

#[tokio::test]
async fn before_a_replica_runs_the_node_says_what_it_waits_for() {
    let server = TestServer::start_without_replica(TestSettings::default()).await;
    server.service.set_waiting(Some("2 of 3 peers have not answered".into()));
    assert_eq!(server.get("/livez").await.status, 200);
    let ready = server.get("/readyz").await;
    assert_eq!((ready.status, ready.text()), (503, "2 of 3 peers have not answered\n"));
    let status = server.get("/v1/status").await.json();
    assert_eq!(status["cluster_id"], Value::Null);
    assert_eq!(status["node_id"], "0000000000000001");
    assert_eq!((&status["role"], &status["leader"]), (&"follower".into(), &Value::Null));
    assert_eq!(status["healthy"], false);
    assert_eq!(status["reasons"], serde_json::json!(["2 of 3 peers have not answered"]));
    for target in ["/get?key=a", "/set?key=a&value=b", "/v1/kv/a", "/v1/kv/a?consistency=stale"] {
        let reply = server.get(target).await;
        assert_eq!(reply.problem(503), ("no_leader".into(), "2 of 3 peers have not answered".into()));
        assert_eq!(reply.json()["outcome"], "not_applied");
    }
    server.service.start_on(&server.replica);
    assert_eq!(server.get("/readyz").await.text(), "ok\n");
    assert_eq!(server.get("/set?key=a&value=b").await.text(), "ok");
}

#[tokio::test]
async fn a_node_is_ready_when_it_follows_closely() {
    let server = TestServer::start().await;
    let ready = async || {
        let reply = server.get("/readyz").await;
        let status = server.get("/v1/status").await.json();
        assert_eq!(status["healthy"], reply.status == 200);
        (reply.status, reply.text().to_owned())
    };
    assert_eq!(ready().await, (200, "ok\n".into()));
    server.replica.status.write().commit_index = LogIndex(9 + 5_000);
    assert_eq!(ready().await, (200, "ok\n".into()));
    server.replica.status.write().commit_index = LogIndex(9 + 5_001);
    assert_eq!(ready().await, (503, "5001 committed entries are not applied yet\n".into()));
    server.replica.status.write().commit_index = LogIndex(9);
    server.replica.status.write().has_quorum = false;
    assert_eq!(ready().await, (503, "no majority of the voters is responding\n".into()));
    server.replica.status.write().role = RoleName::Follower;
    server.replica.status.write().leader = None;
    assert_eq!(ready().await, (503, "no leader is known\n".into()));
    assert_eq!(server.get("/livez").await.status, 200);
    server.service.advise(Some("scale back to 3".into()));
    assert_eq!(ready().await, (503, "no leader is known\nscale back to 3\n".into()));
    server.service.advise(None);
    server.service.set_waiting(Some("shutting down".into()));
    server.service.mention(Some("scaling down waits".into()));
    assert_eq!(ready().await, (503, "shutting down\nno leader is known\n".into()));
}

#[tokio::test]
async fn probes_name_their_checks_and_leave_out_what_is_excluded_as_with_etcd() {
    let server = TestServer::start().await;
    let all = "[+]serializable_read ok\n[+]linearizable_read ok\nok\n";
    assert_eq!(server.get("/readyz?verbose").await.text(), all);
    assert_eq!(server.get("/livez?verbose").await.text(), "[+]serializable_read ok\nok\n");
    server.replica.status.write().leader = None;
    let failed = server.get("/readyz?verbose").await;
    let expected = "[+]serializable_read ok\n[-]linearizable_read failed: no leader is known\n";
    assert_eq!((failed.status, failed.text()), (503, expected));
    assert_eq!(server.get("/readyz?exclude=linearizable_read").await.text(), "ok\n");
}

#[tokio::test]
async fn a_ready_leader_mentions_what_it_waits_for_in_its_status() {
    let server = TestServer::start().await;
    server.service.mention(Some("scaling down to 1 waits".into()));
    let status = server.get("/v1/status").await.json();
    assert_eq!(status["healthy"], true);
    assert_eq!(status["reasons"], serde_json::json!(["scaling down to 1 waits"]));
    let ready = server.get("/readyz").await;
    assert_eq!((ready.status, ready.text()), (200, "ok\n"));
    server.service.mention(None);
    assert_eq!(server.get("/v1/status").await.json()["reasons"], serde_json::json!([]));
}

#[tokio::test]
async fn unknown_paths_and_methods_are_problems_too() {
    let server = TestServer::start().await;
    for target in ["/", "/sett", "/v1/kvs", "/v1/", "/get/"] {
        assert_eq!(server.get(target).await.code(404), "not_found", "{target}");
    }
    let reply = server.call("POST", "/v1/kv/a", &[], b"x").await;
    assert_eq!(reply.code(405), "method_not_allowed");
    let mut allowed: Vec<_> = reply.header("allow").unwrap().split(',').collect();
    allowed.sort_unstable();
    assert_eq!(allowed, ["DELETE", "GET", "HEAD", "PUT"]);
    let reply = server.call("DELETE", "/set?key=a&value=b", &[], &[]).await;
    assert_eq!((reply.code(405), reply.header("allow")), ("method_not_allowed".into(), Some("GET,POST")));
    assert_eq!(server.call("BREW", "/livez", &[], &[]).await.code(405), "method_not_allowed");
}

#[tokio::test]
async fn head_is_get_without_the_body() {
    let server = TestServer::start().await;
    server.call("PUT", "/v1/kv/a", &[], b"value").await;
    let reply = server.call("HEAD", "/v1/kv/a", &[], &[]).await;
    assert_eq!((reply.status, &reply.body[..]), (200, &b""[..]));
    assert_eq!((reply.header("content-length"), reply.header("etag")), (Some("5"), Some("\"2\"")));
    let reply = server.call("HEAD", "/v1/kv/b", &[], &[]).await;
    assert_eq!((reply.status, &reply.body[..]), (404, &b""[..]));
    assert_eq!(server.call("HEAD", "/v1/status", &[], &[]).await.status, 200);
    assert_eq!(server.call("HEAD", "/get?key=a", &[], &[]).await.header("content-length"), Some("5"));
}

#[tokio::test]
async fn head_writes_nothing() {
    let server = TestServer::start().await;
    let reply = server.call("HEAD", "/set?key=a&value=b", &[], &[]).await;
    assert_eq!((reply.status, reply.header("allow"), &reply.body[..]), (405, Some("GET,POST"), &b""[..]));
    assert_eq!(server.get("/get?key=a").await.status, 404);
}

#[tokio::test]
async fn requests_are_counted_by_route_and_code() {
    let server = TestServer::start().await;
    server.get("/set?key=a&value=b").await;
    server.get("/get?key=a").await;
    server.get("/get?key=b").await;
    server.get("/v1/kv/a").await;
    server.get("/nothing").await;
    server.call("PATCH", "/get?key=a", &[], &[]).await;
    for value in ["1", "2"] {
        server.call("PUT", "/v1/kv/b", &["Idempotency-Key: one"], value.as_bytes()).await;
    }
    let reply = server.get("/metrics").await;
    assert_eq!(reply.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    for line in [
        "kuberaft_http_requests_total{code=\"200\",route=\"/set\"} 1",
        "kuberaft_http_requests_total{code=\"200\",route=\"/get\"} 1",
        "kuberaft_http_requests_total{code=\"404\",route=\"/get\"} 1",
        "kuberaft_http_requests_total{code=\"200\",route=\"/v1/kv/{key}\"} 2",
        "kuberaft_http_requests_total{code=\"422\",route=\"/v1/kv/{key}\"} 1",
        "kuberaft_http_requests_total{code=\"404\",route=\"other\"} 1",
        "kuberaft_http_requests_total{code=\"405\",route=\"other\"} 1",
        "kuberaft_http_request_duration_seconds_count{route=\"/get\"} 2",
    ] {
        assert!(reply.text().contains(line), "{line} in\n{}", reply.text());
    }
}

#[tokio::test]
async fn a_scrape_between_two_updates_of_the_gauges_does_not_pair_the_new_term_with_the_old_role() {
    let server = TestServer::start().await;
    let metrics = &server.service.metrics;
    metrics.raft_election_timeout_seconds.set(0.3);
    // The leader of term 4 has just heard of term 5.
    metrics.raft_term.set(5);
    metrics.raft_is_leader.set(1);
    metrics.raft_role.with_label_values(&["leader"]).set(1);
    metrics.raft_role.with_label_values(&["follower"]).set(0);
    metrics.raft_peer_lag_entries.with_label_values(&["kuberaft-1"]).set(0);
    let scrape = async || {
        let reply = server.get("/metrics").await;
        [
            "kuberaft_raft_term ",
            "kuberaft_raft_is_leader ",
            "etcd_server_is_leader ",
            "kuberaft_raft_role{role=\"leader\"} ",
            "kuberaft_raft_role{role=\"follower\"} ",
            "kuberaft_raft_failure_tolerance ",
            "kuberaft_raft_peer_lag_entries{peer=\"kuberaft-1\"} ",
        ]
        .map(|name| reply.text().lines().find_map(|line| line.strip_prefix(name)).unwrap_or("-"))
        .join(" ")
    };
    assert_eq!(scrape().await, "4 1 1 1 0 1 0");
    {
        let mut status = server.replica.status.write();
        status.term = Term(5);
        status.role = RoleName::Follower;
        status.leader = Some(NodeId(2));
    }
    assert_eq!(scrape().await, "5 0 0 0 1 0 -");
}

#[tokio::test]
async fn a_node_without_a_cluster_has_an_empty_record_of_elections_that_is_pending() {
    let server = TestServer::start_without_replica(TestSettings::default()).await;
    let totals = serde_json::json!({"crash": 0, "hand_over": 0, "health": 0, "start": 0, "timeout": 0});
    let expected =
        serde_json::json!({"cluster_id": null, "elections": [], "totals": totals, "pending": true});
    assert_eq!(server.get("/v1/elections").await.json(), expected);
}

#[tokio::test]
async fn the_ops_port_reports_on_the_node_and_on_no_key() {
    let server = TestServer::start_as(TestSettings::default(), PortAccess::OPERATIONS).await;
    server.service.start_on(&server.replica);
    for path in
        ["/livez", "/readyz", "/metrics", "/ui", "/v1/status", "/v1/alarms", "/v1/members", "/v1/elections"]
    {
        assert_eq!(server.get(path).await.status, 200, "{path}");
    }
    for path in ["/get?key=a", "/v1/kv/a", "/v1/snapshot"] {
        assert_eq!(server.get(path).await.json()["detail"], "no such path", "{path}");
    }
    assert_eq!(server.call("POST", "/v1/members", &[], b"{}").await.status, 405);
}
