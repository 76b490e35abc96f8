//! Keys by prefix, transactions and compaction.

use serde_json::json;

use super::snapshot::unchunked;
use super::*;

const JSON: [&str; 1] = ["Content-Type: application/json"];

impl TestServer {
    async fn put(&self, key: &str, value: &str) {
        let reply = self.call("PUT", &format!("/v1/kv/{key}"), &[], value.as_bytes()).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
    }

    async fn txn(&self, txn: &Value) -> Reply {
        self.call("POST", "/v1/txn", &JSON, txn.to_string().as_bytes()).await
    }
}

fn keys(page: &Value) -> Vec<&str> {
    page["keys"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_listing_shows_the_keys_of_one_revision_page_by_page() {
    let server = TestServer::start().await;
    for key in ["b", "a/1", "a/2", "a/3", "a"] {
        server.put(key, "old").await;
    }
    let first = server.get("/v1/kv?prefix=a/&limit=2").await.json();
    assert_eq!(
        (keys(&first), &first["count"], &first["revision"]),
        (vec!["a/1", "a/2"], &json!(3), &json!(6))
    );
    assert_eq!(
        first["keys"][0],
        json!({"key": "a/1", "value": "old", "create_revision": 3, "mod_revision": 3, "version": 1})
    );
    server.put("a/3", "new").await;
    server.put("a/4", "new").await;
    let cursor = first["cursor"].as_str().unwrap();
    let second = server.get(&format!("/v1/kv?prefix=a/&limit=2&cursor={cursor}")).await.json();
    assert_eq!((keys(&second), &second["revision"]), (vec!["a/3"], &json!(6)));
    assert_eq!((&second["keys"][0]["value"], &second["cursor"]), (&json!("old"), &Value::Null));
    // The same revision can be named.
    let then = server.get("/v1/kv?prefix=a/&revision=6").await.json();
    assert_eq!(keys(&then), ["a/1", "a/2", "a/3"]);
    assert_eq!(server.get("/v1/kv/a/3?revision=6").await.text(), "old");
    assert_eq!(server.get("/v1/kv/a/4?revision=6").await.code(404), "key_not_found");
}

#[tokio::test]
async fn a_listing_can_be_without_values_or_a_count_alone() {
    let server = TestServer::start().await;
    server.put("a", "1").await;
    server.put("%ff", "%ff").await;
    let page = server.get("/v1/kv?keys_only").await.json();
    assert_eq!(page["keys"][0].get("value"), None);
    assert_eq!(page["keys"][1]["key"], json!({"base64": "/w=="}));
    let page = server.get("/v1/kv?count_only=true").await.json();
    assert_eq!((&page["count"], &page["keys"]), (&json!(2), &json!([])));
}

#[tokio::test]
async fn a_listing_in_lines_shows_one_revision_however_long_it_is() {
    let server = TestServer::start().await;
    let long = "x".repeat(1 << 20);
    for key in 10..26 {
        server.put(&format!("a/{key}"), &long).await;
    }
    let accept = "Accept: application/x-ndjson";
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let head = format!("GET /v1/kv?prefix=a/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{accept}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    // The answer has begun, and is longer than the buffers of the connection.
    stream.peek(&mut [0]).await.unwrap();
    for key in ["a/25", "a/26"] {
        server.put(key, "new").await;
    }
    let reply = read_reply(&mut stream).await;
    assert_eq!(reply.header("content-type"), Some("application/x-ndjson"));
    assert_eq!(reply.header("x-kuberaft-revision"), Some("17"));
    let body = String::from_utf8(unchunked(&reply.body)).unwrap();
    let lines: Vec<Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 16);
    for (line, key) in lines.iter().zip(10..) {
        assert!(line["key"] == format!("a/{key}") && line["value"] == long, "{}", line["key"]);
    }
    let reply = server.call("GET", "/v1/kv?prefix=a/&keys_only&limit=2", &[accept], &[]).await;
    let line = |key, revision: u64| {
        json!({"key": key, "create_revision": revision, "mod_revision": revision, "version": 1}).to_string()
    };
    let body = String::from_utf8(unchunked(&reply.body)).unwrap();
    let lines: Vec<Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.iter().map(Value::to_string).collect::<Vec<_>>(), [line("a/10", 2), line("a/11", 3)]);
    let reply = server.call("GET", "/v1/kv?count_only", &[accept], &[]).await;
    assert_eq!(reply.code(400), "bad_request");
}

#[tokio::test]
async fn a_cursor_belongs_to_its_prefix_and_revision() {
    let server = TestServer::start().await;
    for key in ["a/1", "a/2"] {
        server.put(key, "").await;
    }
    let page = server.get("/v1/kv?prefix=a/&limit=1").await.json();
    let cursor = page["cursor"].as_str().unwrap();
    for query in [
        format!("prefix=b/&cursor={cursor}"),
        format!("prefix=a/&revision=2&cursor={cursor}"),
        "prefix=a/&cursor=%2F".to_owned(),
        "cursor=".to_owned(),
        "revision=0".to_owned(),
        "limit=0".to_owned(),
        "revision=100".to_owned(),
    ] {
        assert_eq!(server.get(&format!("/v1/kv?{query}")).await.code(400), "bad_request", "{query}");
    }
    server.put("a/3", "").await;
    let compacted = server.call("POST", "/v1/compact", &JSON, br#"{"revision": 4}"#).await;
    assert_eq!(compacted.json(), json!({"compact_revision": 4}));
    assert_eq!(server.get(&format!("/v1/kv?prefix=a/&cursor={cursor}")).await.code(410), "compacted");
    assert_eq!(server.get("/v1/kv/a/1?revision=3").await.code(410), "compacted");
    let future = server.call("POST", "/v1/compact", &JSON, br#"{"revision": 40}"#).await;
    assert_eq!(future.code(400), "bad_request");
}

#[tokio::test]
async fn keys_with_a_prefix_are_deleted_at_one_revision() {
    let server = TestServer::start().await;
    for key in ["a/1", "a/2", "b"] {
        server.put(key, "").await;
    }
    let reply = server.call("DELETE", "/v1/kv?prefix=a/", &[], &[]).await;
    assert_eq!(reply.json(), json!({"revision": 5, "deleted": 2}));
    let reply = server.call("DELETE", "/v1/kv?prefix=a/", &[], &[]).await;
    assert_eq!(reply.json(), json!({"revision": 5, "deleted": 0}));
    assert_eq!(server.call("DELETE", "/v1/kv", &[], &[]).await.code(400), "bad_request");
    assert_eq!(keys(&server.get("/v1/kv").await.json()), ["b"]);
}

#[tokio::test]
async fn a_transaction_takes_effect_as_a_whole_or_not_at_all() {
    let server = TestServer::start().await;
    let txn = json!({
        "compare": [{"key": "a", "target": "version", "operand": 0}],
        "then": [{"put": {"key": "a", "value": "1"}}, {"put": {"key": "b", "value": "2"}}, {"get": {"prefix": ""}}],
        "else": [{"get": {"key": "a", "keys_only": true}}, {"delete": {"prefix": "b"}}],
    });
    let a = json!({"key": "a", "value": "1", "create_revision": 2, "mod_revision": 2, "version": 1});
    let b = json!({"key": "b", "value": "2", "create_revision": 2, "mod_revision": 2, "version": 1});
    let put = json!({"put": {"create_revision": 2, "version": 1}});
    let first = json!({"revision": 2, "succeeded": true, "results": [put, put, {"get": {"count": 2, "keys": [a, b]}}]});
    assert_eq!(server.txn(&txn).await.json(), first);
    let a = json!({"key": "a", "create_revision": 2, "mod_revision": 2, "version": 1});
    let second = json!({"revision": 3, "succeeded": false,
        "results": [{"get": {"count": 1, "keys": [a]}}, {"delete": {"deleted": 1}}]});
    assert_eq!(server.txn(&txn).await.json(), second);
}

#[tokio::test]
async fn a_transaction_shows_no_more_than_a_page() {
    let server = TestServer::start().await;
    for key in ["a", "b", "c"] {
        server.put(key, &"x".repeat(1 << 20)).await;
    }
    let get = json!({"get": {"prefix": ""}});
    let answer = server.txn(&json!({"then": [get, get]})).await.json();
    let shown = |at: usize| {
        (answer["results"][at]["get"]["count"].clone(), keys(&answer["results"][at]["get"]).len())
    };
    assert_eq!((shown(0), shown(1)), ((json!(3), 1), (json!(3), 0)));
}

#[tokio::test]
async fn a_malformed_transaction_is_refused_and_changes_nothing() {
    let server = TestServer::start().await;
    let put = json!({"put": {"key": "a", "value": ""}});
    let mut nested = json!({"then": [put]});
    for _ in 0..20 {
        nested = json!({"then": [{"txn": nested}]});
    }
    for txn in [
        json!({"then": [put, put]}),
        json!({"then": [{"put": {"key": "", "value": ""}}]}),
        json!({"then": [{"delete": {}}]}),
        json!({"then": [{"delete": {"key": "a", "prefix": "a"}}]}),
        json!({"then": [{"move": {}}]}),
        json!({"when": []}),
        json!({"compare": [{"key": "a", "target": "value", "operand": 0}]}),
        json!({"compare": [{"key": "a", "target": "version", "operand": "0"}]}),
        nested,
    ] {
        assert_eq!(server.txn(&txn).await.code(400), "bad_request", "{txn}");
    }
    let long = json!({"then": [{"put": {"key": "a".repeat(5_000), "value": ""}}]});
    assert_eq!(server.txn(&long).await.code(413), "too_large");
    let reply = server.call("POST", "/v1/txn", &[], b"{}").await;
    assert_eq!(reply.code(415), "unsupported_media_type");
    assert_eq!(server.get("/v1/kv").await.json()["revision"], 1);
}
