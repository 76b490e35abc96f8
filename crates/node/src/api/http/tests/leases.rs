//! Leases over HTTP.

use serde_json::json;

use super::*;

const JSON: [&str; 1] = ["Content-Type: application/json"];

async fn grant(server: &TestServer, seconds: u64) -> Reply {
    let body = json!({ "ttl_seconds": seconds }).to_string();
    server.call("POST", "/v1/leases", &JSON, body.as_bytes()).await
}

#[tokio::test]
async fn keys_end_with_their_lease() {
    let server = TestServer::start().await;
    let granted = grant(&server, 60).await.json();
    let lease = granted["lease"].as_str().unwrap();
    assert_eq!((lease.len(), &granted["ttl_seconds"]), (16, &json!(60)));
    for (key, query) in
        [("a", format!("?lease={lease}")), ("b", format!("?lease={lease}")), ("c", String::new())]
    {
        assert_eq!(server.call("PUT", &format!("/v1/kv/{key}{query}"), &[], b"x").await.status, 200);
    }
    assert_eq!(server.get("/v1/kv?prefix=a").await.json()["keys"][0]["lease"], lease);
    let listed = server.get("/v1/leases").await.json();
    let left = listed["leases"][0]["remaining_seconds"].as_u64().filter(|left| *left <= 60).unwrap();
    assert_eq!(
        listed,
        json!({"leases": [{"lease": lease, "ttl_seconds": 60, "keys": 2, "remaining_seconds": left}]})
    );
    let renewed = server.call("POST", &format!("/v1/leases/{lease}/keepalive"), &[], &[]).await;
    assert_eq!(renewed.json(), granted);
    let revoked = server.call("DELETE", &format!("/v1/leases/{lease}"), &[], &[]).await;
    assert_eq!(revoked.json(), json!({"revision": 5, "deleted": 2}));
    assert_eq!(server.get("/v1/kv").await.json()["count"], 1);
    for (method, path) in [("POST", format!("{lease}/keepalive")), ("DELETE", lease.to_owned())] {
        let reply = server.call(method, &format!("/v1/leases/{path}"), &[], &[]).await;
        assert_eq!(reply.code(404), "lease_not_found");
    }
    let late = server.call("PUT", &format!("/v1/kv/a?lease={lease}"), &[], b"x").await;
    assert_eq!(late.code(404), "lease_not_found");
}

#[tokio::test]
async fn a_put_with_a_time_to_live_has_a_lease_of_its_own() {
    let server = TestServer::start().await;
    assert_eq!(server.call("PUT", "/v1/kv/a?ttl=30s", &[], b"x").await.status, 200);
    assert_eq!(server.get("/v1/leases").await.json()["leases"][0]["ttl_seconds"], 30);
    for query in
        ["ttl=30s&lease=0000000000000001", "ttl=1.5s", "ttl=0s", "ttl=0", "ttl=1000000000s", "lease=1"]
    {
        let reply = server.call("PUT", &format!("/v1/kv/a?{query}"), &[], b"x").await;
        assert_eq!(reply.code(400), "bad_request", "{query}");
    }
    // A put that does nothing leaves no lease, and one that is sent again has no second one.
    let refused = server.call("PUT", "/v1/kv/a?ttl=30s", &["If-None-Match: *"], b"x").await;
    assert_eq!(refused.code(412), "precondition_failed");
    for _ in 0..2 {
        let put = server.call("PUT", "/v1/kv/b?ttl=30s", &["Idempotency-Key: x"], b"x").await;
        assert_eq!(put.json(), json!({"revision": 3, "create_revision": 3, "version": 1}));
    }
    assert_eq!(server.get("/v1/leases").await.json()["leases"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_time_out_of_range_is_refused() {
    let server = TestServer::start().await;
    for seconds in [0, 1_000_000_000, u64::MAX] {
        assert_eq!(grant(&server, seconds).await.code(400), "bad_request", "{seconds}");
    }
}

#[tokio::test]
async fn a_time_to_live_is_taken_with_and_without_a_unit() {
    let server = TestServer::start().await;
    for ttl in ["90", "90s", "1m30s"] {
        assert_eq!(server.call("PUT", &format!("/v1/kv/a?ttl={ttl}"), &[], b"x").await.status, 200, "{ttl}");
        let body = json!({ "ttl_seconds": ttl }).to_string();
        assert_eq!(server.call("POST", "/v1/leases", &JSON, body.as_bytes()).await.status, 200, "{ttl}");
    }
    let listed = server.get("/v1/leases").await.json();
    let seconds: Vec<_> =
        listed["leases"].as_array().unwrap().iter().map(|lease| &lease["ttl_seconds"]).collect();
    assert_eq!(seconds, [&json!(90); 6]);
}
