//! Bytes of a client, on a connection that ends in the real routes.

use std::sync::OnceLock;
use std::time::Duration;

use kuberaft_runtime::driver::MemoryReplica;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::api::connection::serve::MemoryPort;
use crate::service::{Service, ServiceSettings};

/// Streams of events do not end by themselves.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(20);

fn runtime() -> &'static Runtime {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    RUNTIME.get_or_init(|| {
        Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap_or_else(|error| panic!("no runtime: {error}"))
    })
}

/// Whatever a client sends, it gets no answer that says that the server is wrong.
///
/// # Panics
/// If it does.
pub fn http(data: &[u8]) {
    static TURN: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _turn = TURN.lock();
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    let answer = runtime().block_on(async {
        service.start_on(&replica);
        let (mut client, other_end) = tokio::io::duplex(1 << 20);
        let served = tokio::spawn(MemoryPort::new(&service).serve(other_end));
        let mut answer = Vec::new();
        let _ = timeout(ANSWER_TIMEOUT, async {
            client.write_all(data).await?;
            client.shutdown().await?;
            client.read_to_end(&mut answer).await
        })
        .await;
        served.abort();
        match served.await {
            Err(error) if error.is_panic() => panic!("a connection's task panicked"),
            _ => answer,
        }
    });
    let is_wrong = answer.starts_with(b"HTTP/1.1 500") || answer.starts_with(b"HTTP/1.0 500");
    assert!(!is_wrong, "{}", answer.escape_ascii());
}

/// Inputs to begin with.
pub fn samples() -> Vec<Vec<u8>> {
    let head = "Host: localhost\r\nContent-Type: application/json\r\n";
    let with_body = |line: &str, more: &str, body: &str| {
        format!("{line} HTTP/1.1\r\n{head}{more}Content-Length: {}\r\n\r\n{body}", body.len())
    };
    let mut samples: Vec<String> = [
        "/get?key=a",
        "/set?key=a&value=b",
        "/v1/kv/a?consistency=stale",
        "/v1/kv?prefix=a&limit=2&cursor=AAAAAAAAAAFh&keys_only",
        "/v1/watch?prefix=a&since=1",
        "/v1/status",
        "/v1/members",
        "/v1/elections",
        "/metrics",
        "/readyz",
        "/livez",
        "/ui",
        "/v1/snapshot",
        "/v1/kv/",
        "/nothing",
        "/v1/events",
        "/v1/kv/a#b",
    ]
    .iter()
    .map(|target| format!("GET {target} HTTP/1.1\r\n{head}Connection: close\r\n\r\n"))
    .collect();
    samples.push(with_body("PUT /v1/kv/a%2Fb", "If-None-Match: *\r\nIdempotency-Key: \"x\"\r\n", "value"));
    samples.push(with_body("PUT /v1/kv/a", "If-Match: \"1\"\r\n", "value"));
    samples.push(with_body("DELETE /v1/kv/a", "If-Match: *\r\n", ""));
    samples.push(with_body("DELETE /v1/kv?prefix=a", "", ""));
    samples.push(with_body("GET /v1/kv?prefix=a&limit=2", "Accept: application/x-ndjson\r\n", ""));
    samples.push(with_body("PUT /v1/kv/a?ttl=30s", "", "value"));
    samples.push(with_body("POST /v1/compact", "", r#"{"revision":1}"#));
    samples.push(with_body(
        "POST /v1/txn",
        "",
        r#"{"compare":[{"key":"a","target":"value","relation":"<","operand":{"base64":"/w=="}}],"then":[{"put":{"key":"a","value":"1"}},{"get":{"prefix":""}}],"else":[{"txn":{"then":[{"delete":{"prefix":"a"}}]}}]}"#,
    ));
    samples.push(with_body("POST /v1/members", "", r#"{"node_id":"0000000000000002","name":"two"}"#));
    samples.push(with_body("POST /v1/leader/transfer", "", r#"{"to":"two"}"#));
    samples.push(format!(
        "PUT /v1/kv/a HTTP/1.1\r\n{head}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
    ));
    let mut bytes: Vec<Vec<u8>> = samples.into_iter().map(String::into_bytes).collect();
    bytes.push(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec());
    bytes
}
