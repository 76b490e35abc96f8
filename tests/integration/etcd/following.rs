//! What the tests of following share: a real etcd, and commands at a follower.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::side::Side;
use super::{STEADY, etcd_or_skip, start_etcd_with};
use crate::harness::{Cluster, Folder, Port, Process, exchange, runtime, until};

pub(super) struct Etcd {
    pub(super) process: Process,
    server: String,
    flags: &'static [&'static str],
    pub(super) folder: Folder,
    pub(super) ports: [Port; 2],
}

impl Etcd {
    pub(super) fn start() -> Option<Self> {
        Some(Self::start_with(etcd_or_skip()?, &[]))
    }

    pub(super) fn start_with(server: String, flags: &'static [&'static str]) -> Self {
        let (folder, ports) = (Folder::new(), [Port::reserve(), Port::reserve()]);
        let process = start_etcd_with(&server, &folder, (&ports[0], &ports[1]), flags);
        let etcd = Self { process, server, flags, folder, ports };
        etcd.ready();
        etcd
    }

    /// Starts it again on its directory, after it has ended.
    pub(super) fn resume(&mut self) {
        self.resume_unchecked();
        self.ready();
    }

    /// The same without the wait, which has no credentials.
    pub(super) fn resume_unchecked(&mut self) {
        self.process =
            start_etcd_with(&self.server, &self.folder, (&self.ports[0], &self.ports[1]), self.flags);
    }

    pub(super) fn ready(&self) {
        drop(runtime().block_on(Side::connect(&self.ports[0].address(), None)));
    }

    /// The new one has the same cluster ID.
    pub(super) fn replace(&mut self) {
        self.process.kill();
        self.folder = Folder::new();
        self.resume();
    }

    pub(super) fn call(&self, path: &str, request: &Value) -> Value {
        call(&self.ports[0], path, request)
    }

    pub(super) fn put(&self, key: &str, value: &str) -> Value {
        self.call("kv/put", &json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)}))
    }

    pub(super) fn follower(&self, size: usize) -> Cluster {
        follower_of(&self.ports[0], size, &[])
    }
}

pub(super) fn call(port: &Port, path: &str, request: &Value) -> Value {
    let body = request.to_string();
    let request = format!(
        "POST /v3/{path} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = String::from_utf8(exchange(port, request.as_bytes())).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap_or_else(|_| panic!("{response}"))
}

pub(super) fn follower_of(source: &Port, size: usize, more: &[&str]) -> Cluster {
    Cluster::start_with(size, &[&[&format!("--follow={}", source.address()), STEADY], more].concat())
}

/// Returns all that a command prints.
#[track_caller]
pub(super) fn run(cluster: &Cluster, words: &str, code: i32) -> String {
    let output = cluster.command(&words.split(' ').collect::<Vec<_>>());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{words}: {text}");
    text
}

pub(super) fn status_shows(cluster: &Cluster, part: &str) {
    until(format!("the status shows {part}"), || {
        String::from_utf8_lossy(&cluster.command(&["follow", "status", "-o=json"]).stdout)
            .contains(part)
            .then_some(())
    });
}

pub(super) fn encoded(text: impl AsRef<[u8]>) -> String {
    STANDARD.encode(text)
}

/// Puts the keys `jobs/BATCH/…` with one transaction. Returns whether it has succeeded.
pub(super) fn add_jobs(port: &Port, batch: usize, keys: usize) -> bool {
    let put = |number| json!({"requestPut": {"key": encoded(format!("jobs/{batch:05}/{number:05}"))}});
    call(port, "kv/txn", &json!({"success": (0..keys).map(put).collect::<Vec<_>>()}))["header"].is_object()
}

/// Deletes them all, and returns the revision.
pub(super) fn delete_jobs(port: &Port) -> u64 {
    revision_of(&call(
        port,
        "kv/deleterange",
        &json!({"key": encoded("jobs/"), "range_end": encoded("jobs0")}),
    ))
}

#[track_caller]
pub(super) fn revision_of(response: &Value) -> u64 {
    response["header"]["revision"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .unwrap_or_else(|| panic!("{response}"))
}

/// Waits until a follower has a revision, and fails at once if it stops.
pub(super) fn reaches(follower: &Cluster, revision: u64) {
    until(format!("the follower has revision {revision}"), || {
        let node = &follower.nodes[0];
        assert_ne!(node.metric::<u8>("kuberaft_follow_phase{phase=\"stopped\"}"), Some(1), "{}", node.log());
        node.status().filter(|status| status.revision.0 >= revision)
    });
}

/// Returns how often etcd has been called with a method.
pub(super) fn calls_of(etcd: &Etcd, method: &str) -> u64 {
    let metrics = String::from_utf8(exchange(&etcd.ports[0], b"GET /metrics HTTP/1.0\r\n\r\n")).unwrap();
    let prefix = format!("grpc_server_started_total{{grpc_method=\"{method}\"");
    let line = metrics.lines().find(|line| line.starts_with(&prefix));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}
