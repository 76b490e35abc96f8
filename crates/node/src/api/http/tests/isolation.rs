//! Walks every route of the router, without credentials and as a tenant. None may show or change another tenant's keys.

use std::collections::BTreeSet;

use kuberaft_client::client::wire::{AccessRequest, QuotaLimits};
use kuberaft_core::kv::{Keys, RangeRequest};
use kuberaft_runtime::driver::{Refusal, RefusalReason};
use kuberaft_types::{Condition, IdempotencyKey, LeaseId};
use serde_json::json;

use super::*;
use crate::api::http::routes::{FOR_CLIENTS, REPORTS};
use crate::service::AuditLog;

/// Part of the other tenant's key, value and quota.
pub(in crate::api) const HIDDEN: &str = "hidden";

/// Whether a response shows something of the other tenant. A refusal may repeat the key that its request has named.
pub(in crate::api) fn shows_hidden(request: &str, response: &str) -> bool {
    let mut response = response.replace('\\', "");
    for (named, echo) in [
        ("b/hidden/key", "key \"b/hidden/key\""),
        ("b/hidden/key", "the keys from \"b/hidden/key\""),
        ("b/hidden", "prefix \"b/hidden/\""),
    ] {
        if request.contains(named) {
            response = response.replace(&format!("permission on {echo}"), "");
        }
    }
    response.contains(HIDDEN)
}

impl TestServer {
    /// With tenants, of whom `b` has a key on the lease that is returned.
    pub(in crate::api) async fn with_secrets() -> (Self, LeaseId) {
        let server = Self::with_tenants(AuditLog::default()).await;
        let (mut tenant, once) = (server.client_of("b"), IdempotencyKey::new("once").unwrap());
        let lease = tenant.grant_lease(3_600).await.unwrap().lease;
        tenant
            .put_leased_once(b"b/hidden/key", "hidden value".into(), Condition::Always, lease, &once)
            .await
            .unwrap();
        let quota = QuotaLimits::new("b", b"b/hidden", None, Some(100));
        server.client_of("root").change_access(&AccessRequest::SetQuota(quota)).await.unwrap();
        (server, lease)
    }

    /// Has not caught up, and reaches no leader.
    pub(in crate::api) async fn joining() -> Self {
        let server = Self::start_without_replica(TestSettings::default()).await;
        server.replica.refuse(Some(Refusal::not_applied(RefusalReason::NoLeader)));
        server.service.join_on(&server.replica);
        server
    }

    /// All that a tenant must not be able to change.
    pub(in crate::api) fn protected(&self, lease: LeaseId) -> String {
        let store = self.replica.handle.store().unwrap();
        let rows = store.range(&RangeRequest::new(Keys::prefix(b""))).unwrap().rows;
        format!(
            "{rows:?} {:?} {:?} {}",
            store.lease(lease).unwrap().record(),
            store.access(),
            store.compact_revision()
        )
    }

    /// The status, and the response up to the end of its first event if it is a stream.
    async fn attempt(&self, line: &str, authorization: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        let head = format!("{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{authorization}");
        let request =
            format!("{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut bytes = Vec::new();
        while stream.read_buf(&mut bytes).await.unwrap() > 0
            && !bytes.escape_ascii().to_string().contains("event-stream")
        {}
        let text = String::from_utf8_lossy(&bytes).into_owned();
        (text[9..12].parse().unwrap(), text)
    }
}

fn paths() -> BTreeSet<&'static str> {
    REPORTS.iter().chain(FOR_CLIENTS).map(|route| route.path).chain(["/v1/kv/"]).collect()
}

/// The routes that served any of the attempts on the other tenant's keys.
async fn served(server: &TestServer, lease: LeaseId, authorization: &str) -> Vec<String> {
    let (before, mut allowed) = (server.protected(lease), BTreeSet::new());
    let txn = |op| json!({"then": [{"txn": {"else": [op], "compare": [{"key": "a/k", "target": "version", "relation": ">", "operand": 0}]}}]});
    let bodies = [
        String::new(),
        txn(json!({"get": {"prefix": "b/"}})).to_string(),
        txn(json!({"delete": {"prefix": "b/"}})).to_string(),
        json!({"revision": 2}).to_string(),
        json!({"ttl_seconds": 3_600}).to_string(),
        json!({"add_role": {"name": "mine"}}).to_string(),
        json!({"permission": {"access": "read", "prefix": "b/"}, "user": "b"}).to_string(),
        json!({"key": "Yi8=", "range_end": "YjA="}).to_string(),
    ];
    // A logout would end the token that the other routes are tried with.
    for path in paths().into_iter().filter(|path| *path != "/v1/auth/logout" || authorization.is_empty()) {
        let target = path
            .replace("{*key}", "b/hidden/key")
            .replace("{*call}", "kv/range")
            .replace("{name}", "election-1");
        let target = target.replace("{id}", &lease.to_string());
        for method in ["GET", "PUT", "POST", "DELETE"] {
            let queries = ["?key=b/hidden/key", "?key=b/hidden/key&value=v", "?prefix=b/", "?prefix="]
                .map(|query| (query, ""));
            for (query, body) in queries.into_iter().chain(bodies.iter().map(|body| ("", body.as_str()))) {
                let (status, text) =
                    server.attempt(&format!("{method} {target}{query}"), authorization, body).await;
                // The web UI's files are constant, and have the word in their styles.
                let leaks = shows_hidden(&format!("{target}{query}"), &text)
                    && !(status == 200 && path.starts_with("/ui"));
                assert!(!leaks && status < 500, "{method} {target}{query} {body}: {text}");
                allowed.extend((status < 300).then(|| format!("{method} {path}")));
            }
        }
        assert_eq!(server.protected(lease), before, "{path}");
    }
    allowed.into_iter().collect()
}

#[tokio::test]
async fn no_route_shows_or_changes_another_tenants_keys() {
    let (server, lease) = TestServer::with_secrets().await;
    let token = format!("Authorization: Bearer {}\r\n", server.token_of("a").await);
    assert!(paths().len() > 35 && paths().contains("/v3beta/{*call}"), "{:?}", paths());
    let open = "/health /livez /metrics /readyz /ui /ui/page.css /ui/page.js /ui/worker.js /v1/alarms /v1/auth /v1/cluster \
                /v1/cluster/events /v1/elections /v1/events /v1/members /v1/openapi.json /v1/scenarios /v1/status /version";
    let open: Vec<_> = open.split_whitespace().map(|path| format!("GET {path}")).collect();
    assert_eq!(served(&server, lease, "").await, open);
    // The other tenant has used this key. Some routes refuse the header, so it gets a pass of its own.
    let repeated = served(&server, lease, &format!("{token}Idempotency-Key: once\r\n")).await;
    assert!(repeated.iter().all(|route| route.starts_with("GET ") && !route.contains("/kv")), "{repeated:?}");
    let mut further = served(&server, lease, &token).await;
    further.retain(|route| !open.contains(route));
    assert_eq!(
        further,
        [
            "GET /v1/auth/quotas",
            "GET /v1/auth/roles",
            "GET /v1/auth/users",
            "GET /v1/leases/{id}",
            "POST /v1/leases"
        ]
    );
    let as_root = format!("Authorization: Bearer {}\r\n", server.token_of("root").await);
    assert!(
        server.attempt("GET /v1/kv?prefix=", &as_root, "").await.1.contains(HIDDEN),
        "a leak would be seen"
    );
}

/// A member that joins has an empty state, in which authentication is disabled.
#[tokio::test]
async fn no_row_serves_a_client_without_permission_at_a_member_that_joins() {
    let server = TestServer::joining().await;
    for route in FOR_CLIENTS {
        let target = route
            .path
            .replace("{*key}", "k")
            .replace("{*call}", "cluster/member/list")
            .replace("{id}", "0000000000000002");
        for method in route.methods.split(',') {
            let login =
                if target.ends_with("login") { r#"{"name": "root", "password": "guess"}"# } else { "" };
            let (status, text) =
                server.attempt(&format!("{method} {target}"), "Via: elsewhere\r\n", login).await;
            let is_gateway_read = status == 405 && target.starts_with("/v3");
            assert!(matches!(status, 403 | 503) || is_gateway_read, "{method} {target}: {text}");
        }
    }
    assert_eq!(server.replica.proposals.load(std::sync::atomic::Ordering::SeqCst), 0);
}
