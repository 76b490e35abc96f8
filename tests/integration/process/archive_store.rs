//! The archive in an object store that is full, slow, busy or locked, and has no `DeleteObjects`. No real server can be told to be that.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use super::archive::start_archiver;
use super::archive_faults::{keys, start_node};
use crate::harness::{Cluster, Process, noise, program, runtime, said, until};

const URL: &str = "s3://bucket/kv";

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Bytes>,
    /// The backups here are small, so each has one part.
    parts: BTreeMap<String, Bytes>,
    quota_bytes: Option<usize>,
    latency: Duration,
    /// So many of the next requests get 503.
    refusals_due: usize,
    /// The next log object of at least this size is stored, and never acknowledged.
    swallows_bytes: Option<usize>,
    /// Nothing can be deleted or overwritten.
    is_locked: bool,
    refused_deletes: usize,
    /// The next part of an upload times out, as S3 reports it.
    times_out_part: bool,
    /// A proxy fails the next completion of an upload, which has taken effect.
    loses_completion: bool,
    /// The longest chain of requests so far, in which each began after the one before had ended.
    round_trips: usize,
}

type Shared = Arc<Mutex<Bucket>>;

impl Bucket {
    fn bytes(&self) -> usize {
        self.objects.values().map(Bytes::len).sum()
    }

    fn count(&self, suffix: &str) -> usize {
        self.objects.keys().filter(|name| name.ends_with(suffix)).count()
    }

    fn listing(&self, prefix: &str) -> Bytes {
        let mut text = String::new();
        for (name, content) in &self.objects {
            if name.strip_prefix(prefix).is_some_and(|rest| !rest.contains('/')) {
                let size = content.len();
                write!(text, "<Contents><Key>{name}</Key><Size>{size}</Size><LastModified>2020-02-02T00:00:00Z</LastModified></Contents>").unwrap();
            } else if name.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('/')) {
                write!(text, "<CommonPrefixes><Prefix>{prefix}/</Prefix></CommonPrefixes>").unwrap();
            }
        }
        format!("<Result>{text}</Result>").into()
    }

    fn serve(
        &mut self,
        method: &str,
        name: String,
        query: &BTreeMap<String, String>,
        body: Bytes,
    ) -> Result<Bytes, StatusCode> {
        if self.refusals_due > 0 {
            self.refusals_due -= 1;
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        }
        if self.is_locked && matches!(method, "PUT" | "DELETE") && self.objects.contains_key(&name) {
            self.refused_deletes += usize::from(method == "DELETE");
            return Err(StatusCode::FORBIDDEN);
        }
        let is_full = self.quota_bytes.is_some_and(|quota| self.bytes() + body.len() > quota);
        let files = if query.contains_key("uploadId") { &mut self.parts } else { &mut self.objects };
        match method {
            "GET" if query.contains_key("prefix") => return Ok(self.listing(&query["prefix"])),
            "GET" | "HEAD" => return files.get(&name).cloned().ok_or(StatusCode::NOT_FOUND),
            "PUT" if is_full => return Err(StatusCode::FORBIDDEN),
            "PUT" => drop(files.insert(name, body)),
            "DELETE" => drop(files.remove(&name)),
            _ if query.contains_key("delete") => return Err(StatusCode::METHOD_NOT_ALLOWED),
            _ if query.contains_key("uploads") => {}
            _ => {
                self.objects.extend([self.parts.remove_entry(&name).ok_or(StatusCode::NOT_FOUND)?]);
                if std::mem::take(&mut self.loses_completion) {
                    return Err(StatusCode::BAD_GATEWAY);
                }
            }
        }
        Ok("<Result><UploadId>u</UploadId><ETag>e</ETag></Result>".into())
    }
}

async fn respond(
    State(bucket): State<Shared>,
    method: Method,
    uri: Uri,
    Query(query): Query<BTreeMap<String, String>>,
    body: Bytes,
) -> Response {
    if query.contains_key("partNumber") && std::mem::take(&mut bucket.lock().unwrap().times_out_part) {
        return (StatusCode::BAD_REQUEST, "<Error><Code>RequestTimeout</Code></Error>").into_response();
    }
    let (latency, earlier) = bucket.lock().map(|bucket| (bucket.latency, bucket.round_trips)).unwrap();
    tokio::time::sleep(latency).await;
    let (served, is_swallowed) = {
        let mut bucket = bucket.lock().unwrap();
        bucket.round_trips = bucket.round_trips.max(earlier + 1);
        let is_swallowed =
            bucket.swallows_bytes.take_if(|bytes| query.is_empty() && body.len() >= *bytes).is_some();
        (bucket.serve(method.as_str(), uri.path().replace("/bucket/", ""), &query, body), is_swallowed)
    };
    if is_swallowed {
        std::future::pending::<()>().await;
    }
    ([("etag", "e")], served).into_response()
}

struct Setting {
    cluster: Cluster,
    bucket: Shared,
    endpoint: String,
}

impl Setting {
    fn start() -> Self {
        let bucket = Shared::default();
        let listener = runtime().block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let router = axum::Router::new().fallback(respond).with_state(Arc::clone(&bucket));
        runtime().spawn(async { axum::serve(listener, router).await });
        Self { cluster: start_node(), bucket, endpoint }
    }

    fn command(&self) -> Command {
        let mut command = program(&[], self.cluster.directory.path());
        command
            .env("AWS_ENDPOINT_URL", &self.endpoint)
            .env("AWS_ACCESS_KEY_ID", "a")
            .env("AWS_SECRET_ACCESS_KEY", "b");
        command
    }

    /// Archives writes until the bucket has so many objects with a suffix.
    fn fill(&self, count: usize, suffix: &str, flags: &[&str]) {
        let mut command = self.command();
        command.args([
            "archive",
            "--to",
            URL,
            "--interval=20ms",
            "--endpoints",
            &self.cluster.addresses()[0],
        ]);
        let mut process = Process::start(command.args(flags).stderr(std::process::Stdio::null()));
        until(format!("{count} objects"), || {
            self.cluster.nodes[0].put("old", "v").unwrap();
            (self.bucket.lock().unwrap().count(suffix) >= count).then_some(())
        });
        process.terminate();
    }

    fn restored(&self) -> String {
        keys(
            &String::from_utf8(self.command().args(["export", "--from", URL]).output().unwrap().stdout)
                .unwrap(),
        )
    }
}

#[test]
fn a_full_bucket_without_bulk_deletes_is_pruned_and_archiving_goes_on() {
    let setting = Setting::start();
    setting.fill(2, ".snapshot", &["--base-interval=1s"]);
    let bytes = setting.bucket.lock().unwrap().bytes();
    setting.bucket.lock().unwrap().quota_bytes = Some(bytes);
    setting.cluster.nodes[0].put("new", "v").unwrap();
    let _process = start_archiver(setting.command(), &setting.cluster, &["--to", URL, "--keep-for=1s"]);
    until("the new write is archived", || (setting.restored() == "new old").then_some(()));
}

#[test]
fn a_restore_fetches_many_objects_in_one_round_trip() {
    let setting = Setting::start();
    setting.fill(100, ".log", &[]);
    // So long that a busy machine sends what it means to send at once before the first response.
    setting.bucket.lock().unwrap().latency = Duration::from_millis(300);
    let before = setting.bucket.lock().unwrap().round_trips;
    assert_eq!(setting.restored(), "old");
    let round_trips = setting.bucket.lock().unwrap().round_trips - before;
    assert!(round_trips <= 25, "{round_trips} round trips, with the listings and the base");
}

#[test]
fn a_backup_that_the_store_refuses_does_not_end_the_advice() {
    let setting = Setting::start();
    let node = &setting.cluster.nodes[0];
    let is_advised = || node.fetch("/v1/status").1.contains("no_recent_backup");
    let save = |place: &[&str]| {
        let mut command = setting.command();
        command.args(["snapshot", "save", "--endpoints", &node.client.address()]).args(place);
        command.output().unwrap().status.success()
    };
    setting.bucket.lock().unwrap().quota_bytes = Some(0);
    assert!(!save(&["--to", URL]));
    assert!(save(&["-"]) && save(&["stale", "--consistency=stale"]));
    runtime().block_on(crate::etcd::migration::save(&node.client.address()));
    // A backup would count with the supervisor's next survey, and nothing shows that there was one.
    std::thread::sleep(Duration::from_secs(3));
    assert!(is_advised());

    setting.bucket.lock().unwrap().quota_bytes = None;
    assert!(save(&["--to", URL]));
    until("the advice ends", || (!is_advised()).then_some(()));
}

#[test]
fn a_backup_and_a_restore_wait_for_a_busy_store_and_ignore_a_foreign_key() {
    let setting = Setting::start();
    setting.cluster.nodes[0].put("key", "v").unwrap();
    setting.bucket.lock().unwrap().objects.insert("kv//notes.txt".into(), "x".into());
    setting.bucket.lock().unwrap().times_out_part = true;
    setting.bucket.lock().unwrap().loses_completion = true;
    // The library gives up after 11 by default.
    setting.bucket.lock().unwrap().refusals_due = 12;
    let save = ["snapshot", "save", "--to", URL, "--keep=1", "--endpoints", &setting.cluster.addresses()[0]];
    let (code, told) = said(&setting.command().args(save).output().unwrap());
    assert!(code == Some(0) && told.contains("503 Service Unavailable; retrying"), "{told}");
    setting.bucket.lock().unwrap().refusals_due = 12;
    assert_eq!(setting.restored(), "key");
}

#[test]
fn the_archive_goes_on_in_a_locked_bucket_that_has_lost_a_response() {
    const BYTES: usize = 100_000;
    let setting = Setting::start();
    let (node, bucket) = (&setting.cluster.nodes[0], || setting.bucket.lock().unwrap());
    bucket().is_locked = true;
    let mut command = setting.command();
    command.env("AWS_READ_TIMEOUT", "1s");
    let _process = start_archiver(command, &setting.cluster, &["--to", URL, "--keep-for=7d"]);
    let log = || std::fs::read_to_string(setting.cluster.directory.path().join("archiver.log")).unwrap();
    until("two clean-ups are refused", || {
        (bucket().refused_deletes > 1 && log().contains("heartbeat objects stay")).then_some(())
    });
    assert_eq!(log().matches("cannot remove").count(), 1, "{}", log());

    bucket().swallows_bytes = Some(BYTES);
    node.put("large", noise(1, BYTES)).unwrap();
    until("a response is lost", || bucket().swallows_bytes.is_none().then_some(()));
    node.put("later", "v").unwrap();
    until("the later write is archived", || (setting.restored() == "large later").then_some(()));
}
