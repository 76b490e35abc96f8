//! Requests that wait for long: how they end when their client, or the node's leader, is gone.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::snapshot::unchunked;
use super::*;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const END_STREAM_AND_HEADERS: u8 = 5;
const ENHANCE_YOUR_CALM: u8 = 11;
const WATCH: &str = r#"{"create_request": {"key": "YQ=="}}"#;

/// Waits until a condition holds; fails only after far longer than that takes on a busy machine.
pub(in crate::api) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let held = timeout(Duration::from_secs(30), async {
        while !holds().await {
            sleep(Duration::from_millis(5)).await;
        }
    });
    held.await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

impl TestServer {
    pub(in crate::api) async fn has_watchers(&self, count: i64) {
        let what = format!("there are {count} watchers");
        eventually(&what, async || self.service.metrics.kv_watchers.get() == count).await;
    }

    pub(in crate::api) fn lose_leader(&self) {
        self.service.establish();
        self.replica.status.write().leader = None;
    }

    fn regain_leader(&self) {
        self.replica.status.write().leader = Some(NodeId(1));
    }

    /// Sends a request. `line` may be followed by headers.
    async fn open(&self, line: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        let head =
            format!("{line}\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
        stream.write_all((head + body).as_bytes()).await.unwrap();
        stream
    }

    async fn queue_length(&self) -> u64 {
        self.get("/v1/kv?prefix=l/&count_only").await.json()["count"].as_u64().unwrap()
    }
}

async fn read_until(stream: &mut TcpStream, end: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end.as_bytes()) {
        bytes.push(stream.read_u8().await.unwrap());
    }
    bytes
}

#[tokio::test]
async fn a_quiet_stream_ends_when_its_client_closes_the_connection() {
    let server = TestServer::start().await;
    for (line, body, first_end) in [
        ("POST /v3/watch HTTP/1.1", WATCH, "}}\n\r\n"),
        ("POST /v3/watch HTTP/1.0", WATCH, "}}\n"),
        // Nobody leads, so not even the head of the response has come.
        ("POST /v3/election/observe HTTP/1.1", r#"{"name": "ZQ=="}"#, ""),
        ("POST /v3/election/observe HTTP/1.0", r#"{"name": "ZQ=="}"#, ""),
        ("GET /v1/watch?key=a HTTP/1.1", "", "\n\n\r\n"),
        ("GET /v1/watch?key=a HTTP/1.0", "", "\n\n"),
    ] {
        let mut stream = server.open(line, body).await;
        // With nothing left unread, closing sends a FIN and no reset.
        read_until(&mut stream, first_end).await;
        server.has_watchers(1).await;
        drop(stream);
        server.has_watchers(0).await;
    }
}

#[tokio::test]
async fn a_client_that_closes_its_connection_leaves_the_queue_of_a_lock_or_an_election() {
    let server = TestServer::start().await;
    let name = r#"{"name": "bA=="}"#;
    assert_eq!(server.call("POST", "/v3/lock/lock", &[], name.as_bytes()).await.status, 200);
    for line in ["POST /v3/lock/lock HTTP/1.1", "POST /v3/election/campaign HTTP/1.1"] {
        let waiting = server.open(line, name).await;
        server.has_watchers(1).await;
        assert_eq!(server.queue_length().await, 2);
        assert_eq!(server.service.request_memory.taken_bytes(), 0, "waiting takes no memory for requests");
        drop(waiting);
        eventually("the client has left", async || server.queue_length().await == 1).await;
        server.has_watchers(0).await;
    }
}

#[tokio::test]
async fn a_half_closed_request_gets_its_response_however_long_it_waits() {
    let server = TestServer::start().await;
    let name = r#"{"name": "bA=="}"#;
    let held = server.call("POST", "/v3/lock/lock", &[], name.as_bytes()).await.json();
    let mut lock = server.open("POST /v3/lock/lock HTTP/1.1", name).await;
    let mut watch = server.open("POST /v3/watch HTTP/1.1", WATCH).await;
    lock.shutdown().await.unwrap();
    watch.shutdown().await.unwrap();
    // The node has probed both as often as it will.
    read_until(&mut watch, "\r\n\r\n").await;
    let mut chunks = read_until(&mut watch, "\r\n0000").await;
    while lock.peek(&mut [0; 4]).await.unwrap() < 4 {
        sleep(Duration::from_millis(5)).await;
    }

    let mut put = server.open("PUT /v1/kv/a HTTP/1.1", "1").await;
    put.shutdown().await.unwrap();
    assert_eq!(read_reply(&mut put).await.status, 200);
    server.call("POST", "/v3/lock/unlock", &[], held.to_string().as_bytes()).await;
    let locked = read_reply(&mut lock).await;
    assert!(locked.head.starts_with("HTTP/1.1 200 OK\r\n") && locked.json()["key"].is_string(), "{locked:?}");
    chunks.extend(read_until(&mut watch, "}}\n\r\n").await);
    server.stop.send(()).unwrap();
    watch.read_to_end(&mut chunks).await.unwrap();
    let text = String::from_utf8(unchunked(&chunks)).unwrap();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[1]["result"]["events"][0]["kv"]["key"], "YQ==");
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u64).to_be_bytes()[5..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A complete `GET`, by the static table of RFC 7541.
fn get_frame(stream: u32, path: &str) -> Vec<u8> {
    let fields = [0x82, 0x86, 1, 1, b'x', 4, u8::try_from(path.len()).unwrap()];
    frame(HEADERS, END_STREAM_AND_HEADERS, stream, &[&fields, path.as_bytes()].concat())
}

/// Returns kind and payload of the next frame of one of these kinds.
async fn next_frame(stream: &mut TcpStream, kinds: &[u8]) -> (u8, Vec<u8>) {
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
        stream.read_exact(&mut payload).await.unwrap();
        if kinds.contains(&head[3]) {
            return (head[3], payload);
        }
    }
}

#[tokio::test]
async fn an_empty_frame_in_each_request_does_not_end_the_connection() {
    const DATA: u8 = 0;
    const END_STREAM: u8 = 1;
    let server = TestServer::start().await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(PREFACE).await.unwrap();
    for id in (1..300).step_by(2) {
        let mut head = get_frame(id, "/livez");
        head[4] &= !END_STREAM;
        stream
            .write_all(&[head, frame(DATA, 0, id, &[]), frame(DATA, END_STREAM, id, &[])].concat())
            .await
            .unwrap();
        assert_eq!(next_frame(&mut stream, &[HEADERS, GOAWAY]).await.0, HEADERS, "stream {id}");
    }
}

#[tokio::test]
async fn calls_that_timed_out_during_a_pause_leave_the_connection_open_and_a_reset_storm_does_not() {
    let server = TestServer::start().await;
    for (resets, expected) in [(40, PING), (1_000, PING), (1_500, GOAWAY)] {
        let mut stream = TcpStream::connect(server.addr).await.unwrap();
        stream.write_all(&[PREFACE, &get_frame(1, "/v1/watch")].concat()).await.unwrap();
        next_frame(&mut stream, &[HEADERS]).await;
        let reset = |id| [get_frame(id, "/get?key=a"), frame(RST_STREAM, 0, id, &[0, 0, 0, 8])].concat();
        let mut frames: Vec<u8> = (1..=resets).flat_map(|number| reset(2 * number + 1)).collect();
        frames.extend(frame(PING, 0, 0, &[0; 8]));
        // The server shares this thread, so it is paused until all are written.
        stream.write_all(&frames).await.unwrap();
        let (kind, payload) = next_frame(&mut stream, &[PING, GOAWAY]).await;
        assert_eq!(kind, expected, "{resets}");
        assert_eq!(payload[7], if kind == GOAWAY { ENHANCE_YOUR_CALM } else { 0 });
        server.has_watchers((kind == PING).into()).await;
        drop(stream);
        server.has_watchers(0).await;
    }
}

#[tokio::test]
async fn a_reset_storm_in_small_bursts_is_refused() {
    let server = TestServer::start().await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(PREFACE).await.unwrap();
    for burst in 0..1_000 {
        let reset = |id| [get_frame(id, "/livez"), frame(RST_STREAM, 0, id, &[0, 0, 0, 8])].concat();
        let mut frames: Vec<u8> = (0..200).flat_map(|number| reset(400 * burst + 2 * number + 1)).collect();
        frames.extend(frame(PING, 0, 0, &[0; 8]));
        stream.write_all(&frames).await.unwrap();
        if let (GOAWAY, payload) = next_frame(&mut stream, &[PING, GOAWAY]).await {
            return assert_eq!(payload[7], ENHANCE_YOUR_CALM);
        }
    }
    panic!("200,000 resets were served");
}

#[tokio::test]
async fn a_watch_ends_when_its_client_does_not_respond_to_pings() {
    let [keepalive_interval, keepalive_timeout] = [20, 500].map(Duration::from_millis);
    let settings =
        ConnectionSettings { keepalive_interval, keepalive_timeout, ..ConnectionSettings::default() };
    let server = TestServer::start_with(settings).await;
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(&[PREFACE, &get_frame(1, "/v1/watch")].concat()).await.unwrap();
    server.has_watchers(1).await;
    for _ in 0..3 {
        let (_, ping) = next_frame(&mut stream, &[PING]).await;
        stream.write_all(&frame(PING, 1, 0, &ping)).await.unwrap();
    }
    // The socket stays open, as behind a proxy that has lost its client.
    server.has_watchers(0).await;
}

#[tokio::test]
async fn every_request_that_requires_a_leader_fails_without_one() {
    let server = TestServer::start().await;
    let mut events = server.open("GET /v1/watch HTTP/1.1\r\nhasleader: true", "").await;
    let mut lines = server.open("POST /v3/watch HTTP/1.1\r\nGrpc-Metadata-Hasleader: true", WATCH).await;
    server.has_watchers(2).await;
    server.lose_leader();
    for header in ["hasleader: true", "Grpc-Metadata-Hasleader: true"] {
        for (method, target) in [
            ("GET", "/v1/kv/a?consistency=stale"),
            ("PUT", "/v1/kv/a"),
            ("GET", "/v1/watch"),
            ("GET", "/v1/events"),
        ] {
            assert_eq!(server.call(method, target, &[header], &[]).await.code(503), "no_leader", "{target}");
        }
        for call in ["kv/range", "kv/put", "watch", "lease/keepalive", "lock/lock", "maintenance/status"] {
            let reply = server.call("POST", &format!("/v3/{call}"), &[header], br#"{"key": "YQ=="}"#).await;
            assert_eq!(
                (reply.status, &reply.json()["message"]),
                (503, &"etcdserver: no leader".into()),
                "{call}"
            );
        }
    }
    let stale = "/v1/kv/a?consistency=stale";
    assert_eq!(server.call("GET", stale, &["hasleader: false"], &[]).await.status, 404);
    assert_eq!(server.call("GET", stale, &["hasleader: yes"], &[]).await.code(400), "bad_request");
    assert!(read_reply(&mut events).await.text().contains("event: no_leader\n"));
    assert!(read_reply(&mut lines).await.text().contains("etcdserver: no leader"));
}

#[tokio::test]
async fn a_plain_watch_ends_without_a_leader_and_one_that_accepts_that_stays() {
    let server = TestServer::start().await;
    server.call("PUT", "/v1/kv/a", &[], b"old").await;
    let mut staying = server.open("GET /v1/watch HTTP/1.0\r\nhasleader: false", "").await;
    let mut of_etcd = server.open("POST /v3/watch HTTP/1.0", WATCH).await;
    let mut early = server.open("GET /v1/watch HTTP/1.0", "").await;
    server.has_watchers(3).await;
    server.lose_leader();
    let mut late = server.open("GET /v1/watch?since=1 HTTP/1.0\r\nX-Kuberaft-Progress-Interval: 1", "").await;
    assert!(read_reply(&mut early).await.text().contains("event: no_leader\n"));
    // It gets the history and where to resume, but nothing that suggests that it is up to date.
    let late = read_reply(&mut late).await;
    let events: Vec<_> = late.text().lines().filter_map(|line| line.strip_prefix("event: ")).collect();
    assert_eq!(events, ["changes", "no_leader"]);
    assert!(late.text().starts_with("id: 1\n\n"), "{}", late.text());

    server.regain_leader();
    server.call("PUT", "/v1/kv/a", &[], b"new").await;
    read_until(&mut staying, "\"new\"").await;
    read_until(&mut of_etcd, "\"bmV3\"").await;
}

#[tokio::test]
async fn a_plain_watch_may_begin_during_an_election() {
    let server = TestServer::start().await;
    server.lose_leader();
    let mut watch = server.open("GET /v1/watch HTTP/1.0", "").await;
    read_until(&mut watch, "id: 1\n\n").await;
    server.regain_leader();
    server.call("PUT", "/v1/kv/a", &[], b"new").await;
    read_until(&mut watch, "\"new\"").await;
}

#[tokio::test]
async fn a_node_without_a_leader_passes_the_liveness_probe_of_etcd() {
    let server = TestServer::start().await;
    server.lose_leader();
    let reply = server.get("/health?exclude=NOSPACE&serializable=true").await;
    assert_eq!((reply.status, &reply.json()["health"]), (200, &"true".into()));
    let reply = server.get("/health?serializable=false").await;
    assert_eq!((reply.status, &reply.json()["reason"]), (503, &"RAFT NO LEADER".into()));
}

#[tokio::test]
async fn a_guarantee_that_a_request_cannot_give_is_refused() {
    let server = TestServer::start().await;
    for (method, target, header) in [
        ("DELETE", "/v1/kv?prefix=", "If-Match: \"1\""),
        ("POST", "/v1/txn", "If-None-Match: *"),
        ("POST", "/v3/kv/put", "If-Match: \"1\""),
        ("GET", "/v1/kv?prefix=", "If-Match: \"1\""),
        ("PUT", "/v1/kv/a", "If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT"),
        ("POST", "/v1/leases", "Idempotency-Key: once"),
        ("POST", "/v3/kv/txn", "Idempotency-Key: once"),
        ("PUT", "/v1/kv/a", "Content-Digest: sha-256=:AA==:"),
    ] {
        let (_, detail) = server.call(method, target, &[header], &[]).await.problem(400);
        let name = header.split(':').next().unwrap().to_lowercase();
        assert!(detail.contains(&name), "{target}: {detail}");
    }
    let (_, detail) = server.call("DELETE", "/v1/kv/a", &[], b"prevValue=1").await.problem(400);
    assert!(detail.contains("no body"), "{detail}");
    assert_eq!(server.replica.proposals.load(std::sync::atomic::Ordering::SeqCst), 0);
}
