//! Requests as curl and Patroni send them, on a connection of their own.

use std::sync::Arc;

use kuberaft_core::kv::{Action, FOOTPRINT_LEVEL, Op, Txn};
use kuberaft_types::{FeatureLevel, LeaseId};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::api::http::tests::{Reply, TestServer};
use crate::service::Permit;

/// As curl sends it, with the type of a form.
async fn call(server: &TestServer, path: &str, message: &Value) -> Reply {
    let headers = ["Content-Type: application/x-www-form-urlencoded"];
    server.call("POST", &format!("/v3/{path}"), &headers, message.to_string().as_bytes()).await
}

/// The answer without its header, whose revision is returned.
async fn ask(server: &TestServer, path: &str, message: &Value) -> (Value, String) {
    let reply = call(server, path, message).await;
    assert_eq!((reply.status, reply.header("content-type")), (200, Some("application/json")));
    let mut answer = reply.json();
    let header = answer.as_object_mut().unwrap().remove("header").unwrap();
    (answer, header["revision"].as_str().unwrap().to_owned())
}

/// A large response comes in parts. With HTTP/1.0, they are not chunked.
async fn ask_for_much(server: &TestServer, path: &str, message: &Value) -> Value {
    let (mut connection, body) = (TcpStream::connect(server.addr).await.unwrap(), message.to_string());
    let request = format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[tokio::test]
async fn keys_are_written_and_read_as_etcds_gateway_has_it() {
    let server = TestServer::start().await;
    let put = json!({"key": "Zm9v", "value": "YmFy", "lease": 0, "unknown": [1]});
    assert_eq!(ask(&server, "kv/put", &put).await, (json!({}), "2".into()));
    let row = json!({
        "key": "Zm9v", "value": "YmFy", "create_revision": "2", "mod_revision": "2", "version": "1"
    });
    let all = json!({"key": "AA==", "range_end": "AA==", "limit": "1", "sort_order": "ASCEND"});
    assert_eq!(ask(&server, "kv/range", &all).await, (json!({"kvs": [row], "count": "1"}), "2".into()));
    let txn = json!({
        "compare": [{"key": "Zm9v", "target": "MOD", "modRevision": "1"}],
        "failure": [{"requestDeleteRange": {"key": "Zm9v", "prevKv": true}}],
    });
    let deleted = json!({"header": {"revision": "3"}, "deleted": "1", "prev_kvs": [row]});
    let answer = json!({"responses": [{"response_delete_range": deleted}]});
    assert_eq!(ask(&server, "kv/txn", &txn).await, (answer, "3".into()));
    let reply = server.call("POST", "/v3beta/cluster/member/list", &[], &[]).await;
    assert_eq!(reply.json()["members"].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn errors_have_etcds_words_and_the_status_of_their_code() {
    let server = TestServer::start().await;
    let refused = async |path, message: Value| {
        let reply = call(&server, path, &message).await;
        let error = reply.json();
        assert_eq!(error["error"], error["message"]);
        (reply.status, error["code"].as_i64().unwrap(), error["message"].as_str().unwrap().to_owned())
    };
    let unknown = (404, 5, "etcdserver: requested lease not found".to_owned());
    assert_eq!(refused("lease/revoke", json!({"ID": "7"})).await, unknown);
    let empty = (400, 3, "etcdserver: key is not provided".to_owned());
    assert_eq!(refused("kv/put", json!({})).await, empty);
    assert_eq!(refused("kv/nothing", json!({})).await, (404, 5, "Not Found".to_owned()));
    let (status, code, _) = refused("kv/put", json!({"key": "not base64!"})).await;
    assert_eq!((status, code), (400, 3));
    let mut nested = json!({});
    for _ in 0..200 {
        nested = json!({"success": [{"request_txn": nested}]});
    }
    assert_eq!(refused("kv/txn", nested).await.0, 400);
}

#[tokio::test]
async fn a_watch_is_a_line_for_each_answer() {
    let server = TestServer::start().await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    let create = json!({"create_request": {"key": "Zm9v", "start_revision": 1}}).to_string();
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n", create.len());
    stream.write_all((head + &create).as_bytes()).await.unwrap();
    let mut received = String::new();
    let mut until = async |wanted: &str| {
        while !received.contains(wanted) {
            let byte = stream.read_u8().await.unwrap();
            received.push(char::from(byte));
        }
        received.clear();
    };
    until("\"created\":true}}\n").await;
    ask(&server, "kv/put", &json!({"key": "Zm9v", "value": "YmFy"})).await;
    until("\"events\":[{\"kv\":{\"key\":\"Zm9v\"").await;
}

#[tokio::test]
async fn a_renewal_is_one_line() {
    let server = TestServer::start().await;
    ask(&server, "lease/grant", &json!({"ID": 7, "TTL": "60"})).await;
    let reply = call(&server, "lease/keepalive", &json!({"ID": 7})).await;
    let result = &reply.text()[reply.text().find('{').unwrap()..=reply.text().rfind('}').unwrap()];
    let result: Value = serde_json::from_str(result).unwrap();
    assert_eq!((&result["result"]["ID"], &result["result"]["TTL"]), (&json!("7"), &json!("60")));
}

#[tokio::test]
async fn wrapped_base64_and_enums_in_lower_case_mean_what_they_say() {
    let server = TestServer::start().await;
    ask(&server, "kv/put", &json!({"key": "Zm9v\n", "value": "YmFy\r\nYmFy\n"})).await;
    let txn = json!({
        "compare": [{"key": "Zm9v", "target": "mod", "result": "greater", "mod_revision": 1}],
        "success": [{"request_range": {"key": "Zm9v"}}],
    });
    let (answer, _) = ask(&server, "kv/txn", &txn).await;
    assert_eq!(answer["responses"][0]["response_range"]["kvs"][0]["value"], "YmFyYmFy");
}

#[tokio::test]
async fn a_range_above_the_limit_for_a_message_is_served_whole() {
    use base64::prelude::{BASE64_STANDARD, Engine};

    let server = TestServer::start().await;
    let key = |number: usize| BASE64_STANDARD.encode(format!("route/{number:03}"));
    // Runs of one key, and of several.
    let value = |number: usize| "QUJD".repeat(if number.is_multiple_of(4) { 400_000 } else { 100 });
    for number in 0..120 {
        ask(&server, "kv/put", &json!({"key": key(number), "value": value(number)})).await;
    }
    let range = json!({"key": "AA==", "range_end": "AA==", "limit": 119});
    let answer = ask_for_much(&server, "kv/range", &range).await;
    assert_eq!(
        (&answer["header"]["revision"], &answer["count"], &answer["more"]),
        (&json!("121"), &json!("120"), &json!(true))
    );
    let rows = answer["kvs"].as_array().unwrap();
    assert_eq!(rows.len(), 119);
    assert!(
        rows.iter()
            .enumerate()
            .all(|(number, row)| row["key"] == key(number) && row["value"] == value(number))
    );
}

#[tokio::test]
async fn what_would_change_the_meaning_of_a_request_is_refused() {
    let server = TestServer::start().await;
    let misspelt = r#"{"unknown": 1, "success": [{"requestTxn": {"compare": [{"key": "YQ==", "target": "modified"}]}}]}"#;
    for (path, body, cause) in [
        ("/v3/kv/txn", misspelt, "CompareTarget \"modified\""),
        ("/v3/kv/put", r#"{"key": "YQ=="} {"key": "Yg=="}"#, "only one"),
    ] {
        let reply = server.call("POST", path, &[], body.as_bytes()).await;
        assert_eq!(reply.status, 400);
        assert!(reply.json()["message"].as_str().unwrap().contains(cause), "{}", reply.text());
    }
    let reply = call(&server, "watch", &json!({"create_request": {"key": "YQ==", "filters": [7]}})).await;
    assert!(reply.text().contains("unknown watch filter 7"), "{}", reply.text());
}

#[tokio::test]
async fn a_call_ends_at_the_deadline_of_its_client() {
    let server = TestServer::start().await;
    let within = async |timeout: &str, path: &str, message: Value| {
        let header = format!("Grpc-Timeout: {timeout}");
        server.call("POST", &format!("/v3/{path}"), &[&header], message.to_string().as_bytes()).await
    };
    ask(&server, "lock/lock", &json!({"name": "bA=="})).await;
    assert_eq!(within("50m", "lock/lock", json!({"name": "bA=="})).await.json()["code"], 4);
    let watch = within("50m", "watch", json!({"create_request": {"key": "YQ=="}})).await;
    assert!(watch.text().contains("deadline exceeded"), "{}", watch.text());
    server.replica.close_gate();
    assert_eq!(within("50m", "kv/put", json!({"key": "YQ=="})).await.json()["code"], 4);
    assert_eq!(within("soon", "kv/put", json!({"key": "YQ=="})).await.status, 400);
}

#[tokio::test]
async fn a_large_response_is_translated_whole() {
    let server = TestServer::start().await;
    let value = "AAAA".repeat(100_000);
    ask(&server, "kv/put", &json!({"key": "YQ==", "value": value})).await;
    assert!(ask(&server, "kv/range", &json!({"key": "YQ=="})).await.0["kvs"][0]["value"] == value);
}

/// Apply keeps the rows of so large a delete only if its entry says that they are shown.
#[tokio::test]
async fn a_large_delete_of_an_anonymous_client_returns_the_previous_values() {
    const KEYS: u32 = 1 << 16;
    for level in [FeatureLevel(0), FOOTPRINT_LEVEL] {
        let server = TestServer::start().await;
        Arc::make_mut(&mut server.replica.status.write().configuration).feature_level = level;
        for first in (0..KEYS).step_by(128) {
            let put = |number| Op::Put {
                key: format!("a{number}").into(),
                value: Some("".into()),
                lease: Some(LeaseId::NONE),
            };
            let txn =
                Action::from(Txn { success: (first..first + 128).map(put).collect(), ..Txn::default() });
            let deadline = server.service.time(tokio::time::Instant::now(), None).deadline();
            server.service.keys.write(&Permit::default(), txn.into(), deadline).await.unwrap();
        }
        let delete = json!({"key": "YQ==", "range_end": "Yg==", "prev_kv": true});
        let response = ask_for_much(&server, "kv/deleterange", &delete).await;
        assert_eq!(response["prev_kvs"].as_array().map(Vec::len), Some(KEYS as usize));
    }
}

#[tokio::test]
async fn a_body_may_have_a_byte_order_mark_and_be_utf_16() {
    let server = TestServer::start().await;
    let text = "\u{feff}{\"key\": \"YQ==\"}\r\n";
    for body in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        assert_eq!(server.call("POST", "/v3/kv/put", &[], &body).await.status, 200);
    }
}
