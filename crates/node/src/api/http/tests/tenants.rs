//! What a refusal and the audit log say, and what clients without credentials can do to others.

use std::time::Duration;

use kuberaft_client::client::wire::{AccessRequest, QuotaLimits};
use kuberaft_platform::metrics::Metrics;
use serde_json::json;

use super::users::{SharedFile, declaration};
use super::*;
use crate::ledger::Resource;
use crate::service::AuditLevel;

const JSON: &str = "Content-Type: application/json";

struct AuditedServer {
    server: TestServer,
    file: SharedFile,
}

impl AuditedServer {
    async fn start() -> Self {
        let (file, dropped) = (SharedFile::default(), Metrics::new().audit_lines_dropped_total);
        let opened = file.clone();
        let log = AuditLog::start(AuditLevel::Writes, move || Ok(opened.clone()), dropped).unwrap();
        Self { server: TestServer::with_tenants(log).await, file }
    }

    /// The lines since the last call.
    fn lines(&self) -> Vec<Value> {
        self.server.service.audit_log().flush(Duration::from_mins(1));
        let text = String::from_utf8(std::mem::take(&mut self.file.0.lock())).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    async fn line_of(&self, target: &str, header: &str, body: &Value) -> Value {
        self.lines();
        self.server.call("POST", target, &[header, JSON], body.to_string().as_bytes()).await;
        let [line] = self.lines().try_into().unwrap();
        line
    }
}

#[tokio::test]
async fn the_gateway_checks_credentials_before_it_reserves_memory() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream
        .write_all(b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 4194304\r\n\r\n")
        .await
        .unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!((&status, server.service.request_memory.taken_bytes()), (b"HTTP/1.1 400", 0));
}

#[tokio::test]
async fn a_login_needs_nothing_that_clients_without_credentials_can_take() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let _all = Resource::ALL.map(|resource| {
        let (budget, strangers) = (server.service.budget(resource), crate::ledger::Holder::Strangers);
        budget.take_if_free(&strangers, budget.held_and_room(&strangers).1)
    });
    assert_eq!(
        server.call("PUT", "/v1/kv/a/k", &[&server.bearer("a").await], &vec![7; 1 << 20]).await.status,
        200
    );
    let reply =
        server.call("POST", "/v3/auth/authenticate", &[], br#"{"name": "b", "password": "b-sesame"}"#).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    let (_, detail) = server.get("/v1/events").await.problem(429);
    assert!(
        detail.ends_with("(event_streams): 250 of 250 are held by clients without credentials"),
        "{detail}"
    );
}

#[tokio::test]
async fn a_refusal_names_the_missing_permission_or_the_quota_and_its_usage() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let (tenant, limits) = (server.bearer("a").await, QuotaLimits::new("team", b"a/", Some(10), None));
    server.client_of("root").change_access(&AccessRequest::SetQuota(limits)).await.unwrap();
    assert_eq!(server.call("PUT", "/v1/kv/a/1", &[&tenant], b"1234").await.status, 200);
    for (method, target, body, expected) in [
        ("PUT", "/v1/kv/b/k", "v", r#"it needs write permission on key "b/k""#),
        ("GET", "/v1/kv?prefix=b/", "", r#"it needs read permission on prefix "b/""#),
        ("GET", "/v1/snapshot", "", "it needs the role root"),
        ("PUT", "/v1/kv/a/2", "1234", r#"quota "team" for prefix "a/" holds 7 of 10 bytes"#),
    ] {
        let (_, detail) = server.call(method, target, &[&tenant], body.as_bytes()).await.problem(403);
        assert!(detail.contains(expected), "{detail}");
    }
    let reply = server.call("POST", "/v3/kv/range", &[&tenant], br#"{"key": "Yg=="}"#).await;
    assert_eq!(reply.json()["message"], "etcdserver: permission denied");
    assert!(reply.header("kuberaft-detail").unwrap().ends_with(r#"read permission on key "b""#));
}

#[tokio::test]
async fn the_line_of_a_transaction_has_every_write_first_and_each_range_once() {
    let audited = AuditedServer::start().await;
    let delete = |key: String| json!({"delete": {"key": key}});
    let inner = |outer| json!({"txn": {"then": (0..20).map(|at| delete(format!("a/{outer}/{at}"))).collect::<Vec<_>>()}});
    let mut ops = vec![json!({"get": {"key": "a/read"}}); 50];
    ops.extend((0..10).map(inner).chain([delete(format!("a/{}", "é".repeat(1_000)))]));
    let line = audited.line_of("/v1/txn", &audited.server.bearer("a").await, &json!({"then": ops})).await;
    let ranges = line["ranges"].as_array().unwrap();
    assert_eq!((&line["outcome"], ranges.len()), (&json!("ok"), 202));
    assert_eq!(ranges[199], json!({"access": "write", "key": "a/9/19"}));
    assert_eq!(
        (ranges[200]["key"].as_str().unwrap().len(), ranges[200]["key_sha256"].is_string()),
        (512, true)
    );
    assert_eq!(ranges[201], json!({"access": "read", "key": "a/read"}));
}

#[tokio::test]
async fn each_line_names_its_subject() {
    let audited = AuditedServer::start().await;
    let effects = audited.lines()[0]["effects"].clone();
    assert!(
        effects.as_array().unwrap().contains(&json!(r#"user root added: roles ["root"], new password"#)),
        "{effects}"
    );
    let (server, wrong) = (&audited.server, "Authorization: Basic YTp3cm9uZw==");
    assert_eq!(audited.line_of("/v1/txn", wrong, &json!({})).await["login"], "a");
    assert_eq!(server.call("GET", "/metrics", &[wrong], &[]).await.status, 200);
    assert_eq!(audited.lines()[0]["login"], "a", "also where a wrong password is no error");
    let (root, member) =
        (server.bearer("root").await, json!({"peerURLs": ["http://127.0.0.1:9"], "isLearner": true}));
    assert_eq!(
        audited.line_of("/v3/cluster/member/add", &root, &member).await["change"],
        "add a learner at 127.0.0.1:9"
    );
    let tenant = server.bearer("b").await;
    let revoke = async {
        server.has_watchers(1).await;
        server.client_of("root").declare_access(&declaration(&["root"]), false).await.unwrap();
    };
    tokio::join!(async { server.call("GET", "/v1/watch?key=b/k", &[&tenant], &[]).await }, revoke);
    assert!(audited.lines().iter().any(|line| line["user"] == "b" && line["ranges"][0]["key"] == "b/k"));
}

#[tokio::test]
async fn a_guess_is_audited_although_its_client_leaves() {
    use futures_util::FutureExt;
    let audited = AuditedServer::start().await;
    audited.lines();
    // Without a quorum, nothing waits before the password is looked at.
    audited.server.replica.status.write().has_quorum = false;
    let (permit, password) = (crate::service::Permit::default(), kuberaft_types::Password::new("wrong"));
    let deadline = tokio::time::Instant::now() + Duration::from_hours(1);
    assert_eq!(audited.server.service.access.login(&permit, "a", &password, deadline).now_or_never(), None);
    let [line] = audited.lines().try_into().unwrap();
    assert_eq!([&line["login"], &line["outcome"]], ["a", "unknown"]);
}

#[tokio::test]
async fn required_authentication_can_be_enabled_from_the_members_own_machine_only() {
    let server =
        TestServer::start_guarded(|auth| auth.open_to = crate::service::OpenTo::Nobody, AuditLog::default())
            .await;
    let body = serde_json::to_vec(&declaration(&["root"])).unwrap();
    assert!(server.get("/v1/kv/k").await.problem(503).1.contains("--peer-secret-file"));
    assert_eq!(server.call("PUT", "/v1/auth/declared", &[JSON, "Via: proxy"], &body).await.status, 403);
    assert_eq!(
        server.call("POST", "/v1/compact", &[JSON], br#"{"revision": 1}"#).await.code(503),
        "auth_required"
    );
    server.anonymous().declare_access(&declaration(&["root"]), false).await.unwrap();
    assert_eq!(server.call("PUT", "/v1/auth/declared", &[JSON], &body).await.status, 401);
}

#[tokio::test]
async fn a_node_without_a_state_refuses_a_request_before_its_body_arrives() {
    let server = TestServer::start_without_replica(TestSettings::default()).await;
    for target in ["POST /v3/kv/compaction", "POST /v1/compact", "PUT /v1/kv/k"] {
        let mut stream = TcpStream::connect(server.addr).await.unwrap();
        let head = format!("{target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.readable().await.unwrap();
        stream.write_all(b"{}").await.unwrap();
        let mut reply = Vec::new();
        // The node may close the connection before it has read the body.
        let _ = stream.read_to_end(&mut reply).await;
        let reply = String::from_utf8(reply).unwrap();
        assert!(reply.starts_with("HTTP/1.1 503") && reply.contains("leader"), "{target}: {reply}");
    }
}

#[tokio::test]
async fn a_gateway_response_of_any_size_fits_the_reserve() {
    let server = TestServer::start_with(ServiceSettings {
        answer_memory_bytes: 1 << 20,
        ..ServiceSettings::default()
    })
    .await;
    server.call("PUT", "/v1/kv/a", &[], &vec![7; 1 << 20]).await;
    let _slow_reader = server
        .service
        .budget(Resource::Translations)
        .try_acquire(&crate::ledger::Holder::default(), 1 << 20)
        .unwrap();
    assert_eq!(server.call("POST", "/v3/kv/range", &[], br#"{"key": "YQ=="}"#).await.status, 200);
}
