//! The HTTP API and etcd's JSON gateway, as a script uses them: over HTTP/1.1. It parses only what it needs for its next request.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::{BATCH, OBJECT_BYTES, Operation, Outcome, PAGE, SMALL_BYTES, Work, key, text};

const JSON: (&str, &str) = ("content-type", "application/json");
const LINES: (&str, &str) = ("accept", "application/x-ndjson");

pub(super) struct Connection(SendRequest<Full<Bytes>>);

#[derive(Deserialize)]
struct Page {
    cursor: Option<String>,
}

impl Connection {
    pub(super) async fn open(endpoint: &str) -> Outcome<Self> {
        let socket = TcpStream::connect(endpoint).await?;
        socket.set_nodelay(true)?;
        let (requests, connection) = handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        Ok(Self(requests))
    }

    async fn begin(&mut self, line: &str, extra: (&str, &str), body: String) -> Outcome<Response<Incoming>> {
        let (method, target) = line.split_once(' ').ok_or("a request has a method")?;
        let request = Request::builder().method(method).uri(target).header(header::HOST, "localhost");
        self.0.ready().await?;
        let response = self.0.send_request(request.header(extra.0, extra.1).body(body.into())?).await?;
        // Another task may have updated the key first.
        if response.status().is_success() || response.status() == StatusCode::PRECONDITION_FAILED {
            return Ok(response);
        }
        Err(format!("{line}: {:?}", response.collect().await?.to_bytes()).into())
    }

    /// Reads the whole response, and returns its `ETag`.
    async fn drain(&mut self, line: &str, extra: (&str, &str), body: String) -> Outcome<String> {
        let (head, mut body) = self.begin(line, extra, body).await?.into_parts();
        while body.frame().await.transpose()?.is_some() {}
        Ok(head.headers.get(header::ETAG).map_or(Ok(""), |tag| tag.to_str())?.to_owned())
    }

    async fn call(&mut self, line: &str) -> Outcome<String> {
        self.drain(line, JSON, String::new()).await
    }

    async fn post(&mut self, target: &str, body: Value) -> Outcome<String> {
        self.drain(&format!("POST {target}"), JSON, body.to_string()).await
    }

    async fn parse<T: for<'a> Deserialize<'a>>(&mut self, line: &str, body: String) -> Outcome<T> {
        Ok(serde_json::from_slice(&self.begin(line, JSON, body).await?.collect().await?.to_bytes())?)
    }

    /// Returns false if the API does not have the operation.
    pub(super) async fn run(&mut self, operation: Operation, work: &mut Work) -> Outcome<bool> {
        let (own, lease) = (work.own_prefix.clone(), work.filled.lease);
        match operation {
            Operation::Put => {
                self.drain(&format!("PUT /v1/kv/{own}"), JSON, text(&mut work.random, SMALL_BYTES)).await?
            }
            Operation::Get => self.call(&format!("GET /v1/kv/{}", work.any_object())).await?,
            Operation::GetLarge => self.call(&format!("GET /v1/kv/{}", key("large/", 0))).await?,
            Operation::Update => {
                let key = work.any_object();
                let tag = self.call(&format!("GET /v1/kv/{key}")).await?;
                self.drain(
                    &format!("PUT /v1/kv/{key}"),
                    ("if-match", &tag),
                    text(&mut work.random, OBJECT_BYTES),
                )
                .await?
            }
            Operation::PutBatch | Operation::DeleteBatch => {
                let puts =
                    work.batch().into_iter().map(|(key, value)| json!({"put": {"key": key, "value": value}}));
                let tag = self.post("/v1/txn", json!({"then": Value::from_iter(puts)})).await?;
                if operation == Operation::PutBatch {
                    tag
                } else {
                    self.call(&format!("DELETE /v1/kv?prefix={own}")).await?
                }
            }
            Operation::GetBatch => {
                let gets: Value = (0..BATCH).map(|_| json!({"get": {"key": work.any_object()}})).collect();
                self.post("/v1/txn", json!({"then": gets})).await?
            }
            Operation::ListSmall => self.drain("GET /v1/kv?prefix=small/", LINES, String::new()).await?,
            Operation::ListObjects => self.drain("GET /v1/kv?prefix=objects/", LINES, String::new()).await?,
            Operation::ListKeys => {
                self.drain("GET /v1/kv?prefix=objects/&keys_only", LINES, String::new()).await?
            }
            Operation::Count => self.call("GET /v1/kv?prefix=small/&count_only").await?,
            Operation::ListEarlier => return self.list_earlier(work).await.map(|()| true),
            Operation::GrantAndRevoke => {
                let granted: Value =
                    self.parse("POST /v1/leases", json!({"ttl_seconds": 60}).to_string()).await?;
                let lease = granted["lease"].as_str().ok_or("a grant names its lease")?;
                self.call(&format!("PUT /v1/kv/{own}leased?lease={lease}")).await?;
                self.call(&format!("DELETE /v1/leases/{lease}")).await?
            }
            Operation::Renew => self.call(&format!("POST /v1/leases/{lease}/keepalive")).await?,
            Operation::TimeToLive => self.call(&format!("GET /v1/leases/{lease}")).await?,
            Operation::NewWatch | Operation::Replay => return watch(operation, work).await.map(|()| true),
            Operation::Members => self.call("GET /v1/members").await?,
            Operation::Connect => Self::open(&work.endpoint).await?.call("GET /v1/kv/filled").await?,
            Operation::Lock => return Ok(false),
        };
        Ok(true)
    }

    async fn list_earlier(&mut self, work: &Work) -> Outcome {
        let mut position = Some(format!("revision={}", work.filled.earlier));
        while let Some(from) = position {
            let page: Page =
                self.parse(&format!("GET /v1/kv?prefix=small/&limit={PAGE}&{from}"), String::new()).await?;
            position = page.cursor.map(|cursor| format!("cursor={cursor}"));
        }
        Ok(())
    }

    /// Returns false for an operation that is not timed here. The others go through the same translation.
    pub(super) async fn run_in_gateway(&mut self, operation: Operation, work: &mut Work) -> Outcome<bool> {
        // In base64, these keys are "filled", "json", "small/" and "small0". Digits are base64 too.
        match operation {
            Operation::Get => self.post("/v3/kv/range", json!({"key": "ZmlsbGVk"})).await?,
            Operation::Put => {
                self.post(
                    "/v3/kv/put",
                    json!({"key": "anNvbg==", "value": text(&mut work.random, SMALL_BYTES)}),
                )
                .await?
            }
            Operation::ListSmall => {
                self.post("/v3/kv/range", json!({"key": "c21hbGwv", "range_end": "c21hbGww"})).await?
            }
            _ => return Ok(false),
        };
        Ok(true)
    }
}

/// A watch takes a connection of its own.
async fn watch(operation: Operation, work: &Work) -> Outcome {
    let mut connection = Connection::open(&work.endpoint).await?;
    if operation == Operation::NewWatch {
        return connection
            .begin(&format!("GET /v1/watch?prefix={}", work.own_prefix), JSON, String::new())
            .await
            .map(drop);
    }
    let line = format!("GET /v1/watch?prefix=small/&since={}", work.filled.earlier);
    let mut body = connection.begin(&line, JSON, String::new()).await?.into_body();
    // Each change is an object, and so is each revision. No key or value has a brace.
    let mut objects_left = work.small_keys() + work.small_keys().div_ceil(BATCH);
    while objects_left > 0 {
        let data = body.frame().await.ok_or("the watch has ended")??.into_data().unwrap_or_default();
        objects_left = objects_left.saturating_sub(data.split(|byte| *byte == b'}').count() - 1);
    }
    Ok(())
}
