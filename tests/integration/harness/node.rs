//! A node as a child process on loopback, with data on the real disk.

use std::fs::{self, OpenOptions};
use std::future::Future;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_client::client::{Client, ClientError, Consistency, GetResult, PutResult, StatusReport};
use kuberaft_client::tls::Connector;
use kuberaft_types::Condition;
use rustix::process::Signal;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Folder, Process, program, runtime, until};

/// Longest wait for an answer to a question about state; a paused node gives none.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for an answer to a request; longer than a server takes at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A port that nobody else is given: bound, but never listened on, which leaves it to the one process that is
/// told of it, again and again.
#[derive(Clone)]
pub(crate) struct Port {
    pub(crate) number: u16,
    _held: std::sync::Arc<Socket>,
}

impl Port {
    pub(crate) fn reserve() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let number = socket.local_addr().unwrap().as_socket().unwrap().port();
        Self { number, _held: socket.into() }
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.number)
    }
}

/// One node.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) client: Port,
    pub(crate) peer: Port,
    /// `kuberaft-data` is made in here.
    directory: PathBuf,
    /// What follows `serve`.
    pub(crate) flags: Vec<String>,
    /// By what it is verified, if it speaks TLS to clients.
    pub(crate) tls: Option<Connector>,
    /// The program and its arguments that the node is run by, if any.
    pub(crate) wrapper: Vec<String>,
    process: Process,
    is_paused: bool,
}

impl Node {
    pub(crate) fn new(
        folder: &Folder,
        name: &str,
        ports: (Port, Port),
        members: &str,
        flags: &[&str],
    ) -> Self {
        let (client, peer) = ports;
        let own = [
            format!("--http_addr={}", client.address()),
            format!("--raft_addr={}", peer.address()),
            format!("--raft_id={name}"),
            format!("--raft_cluster={members}"),
        ];
        Self {
            name: name.to_owned(),
            directory: folder.path().to_owned(),
            flags: own.into_iter().chain(flags.iter().map(|flag| (*flag).to_owned())).collect(),
            tls: None,
            wrapper: Vec::new(),
            client,
            peer,
            process: Process::default(),
            is_paused: false,
        }
    }

    /// Waits until one of the reasons why it is not ready has this in it; returns that.
    pub(crate) fn gives_reason(&self, part: &str) -> String {
        until(format!("node {} is not ready: {part}", self.name), || {
            self.status()?.reasons.into_iter().find(|reason| reason.contains(part))
        })
    }

    /// Where its data is: the default, below the directory in which it runs.
    pub(crate) fn data(&self) -> PathBuf {
        self.directory.join("kuberaft-data").join(&self.name)
    }

    /// The directory in which it runs.
    pub(crate) fn home(&self) -> &Path {
        &self.directory
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join(format!("{}.log", self.name))
    }

    /// All that it printed, in all of its lives.
    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path()).unwrap_or_default()).into_owned()
    }

    pub(crate) fn start(&mut self) {
        let log = OpenOptions::new().create(true).append(true).open(self.log_path()).unwrap();
        self.start_logging_to(log);
    }

    /// Starts it with its log going there.
    pub(crate) fn start_logging_to(&mut self, log: impl Into<Stdio>) {
        assert!(!self.is_running(), "node {} is running", self.name);
        let mut command = program(&self.wrapper, &self.directory);
        command.arg("serve").args(&self.flags).stdout(Stdio::null()).stderr(log);
        self.process = Process::start(&mut command);
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        self.process.kill();
        self.is_paused = false;
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    pub(crate) fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.is_paused = true;
    }

    pub(crate) fn go_on(&mut self) {
        self.signal(Signal::CONT);
        self.is_paused = false;
    }

    /// `kill -9`, and starts it again.
    pub(crate) fn restart(&mut self) {
        self.kill();
        self.start();
    }

    /// Tells it to end and waits until it has, in order.
    pub(crate) fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.ended().code(), Some(0), "node {}", self.name);
    }

    /// `kill -9`, and its disk is empty.
    pub(crate) fn kill_and_empty(&mut self) {
        self.kill();
        fs::remove_dir_all(self.data()).unwrap();
    }

    /// What the test should have noticed and did not: it panicked, or ended by itself.
    pub(crate) fn trouble(&mut self) -> Option<String> {
        if let Some(status) = self.has_ended() {
            return Some(format!("node {} has ended by itself: {status}", self.name));
        }
        let log = self.log();
        let panicked = log.lines().find(|line| line.contains("panicked"))?;
        Some(format!("node {}: {panicked}", self.name))
    }

    /// Waits until it has ended by itself.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        let name = self.name.clone();
        until(format!("node {name} ends"), || self.has_ended())
    }

    /// How it ended, if it has by itself.
    pub(crate) fn has_ended(&mut self) -> Option<ExitStatus> {
        self.process.has_ended()
    }

    /// The id of its process.
    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Memory that its process holds now, in MiB.
    pub(crate) fn resident_mib(&self) -> u64 {
        self.memory_mib("VmRSS:")
    }

    /// The most memory that its process has held, in MiB.
    pub(crate) fn peak_mib(&self) -> u64 {
        self.memory_mib("VmHWM:")
    }

    fn memory_mib(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process_id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_running()
    }

    /// Asks something of it on a connection of its own.
    pub(crate) fn ask<T, F>(&self, question: impl FnOnce(Client) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        self.ask_within(REQUEST_TIMEOUT, question)
    }

    fn ask_within<T, F>(
        &self,
        timeout: Duration,
        question: impl FnOnce(Client) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let asked =
            async { question(Client::connect_with(&self.client.address(), self.tls.as_ref()).await?).await };
        runtime().block_on(async {
            let late = |_elapsed| ClientError::Timeout { sent: true };
            tokio::time::timeout(timeout, asked).await.map_err(late)?
        })
    }

    pub(crate) fn get(&self, key: &str, consistency: Consistency) -> Result<Option<GetResult>, ClientError> {
        self.ask(async |mut client| client.get(key.as_bytes(), consistency).await)
    }

    pub(crate) fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<PutResult, ClientError> {
        self.ask(async |mut client| client.put(key.as_bytes(), value.into(), Condition::Always).await)
    }

    /// Nothing while it is down, paused or starting.
    pub(crate) fn status(&self) -> Option<StatusReport> {
        if !self.is_running() || self.is_paused {
            return None;
        }
        self.ask_within(ASK_TIMEOUT, async |mut client| client.status().await).ok()
    }

    /// Waits until it says that it is ready to serve.
    pub(crate) fn ready(&mut self) {
        let name = self.name.clone();
        until(format!("node {name} is ready"), || {
            let ended = self.process.has_ended();
            assert!(ended.is_none(), "node {name} ended while it was waited for: {ended:?}");
            self.status().filter(|status| status.healthy)
        });
    }

    /// Its answer to `GET path`: status and body, whatever they are.
    pub(crate) fn fetch(&self, path: &str) -> (u16, String) {
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let answer = match &self.tls {
            None => exchange(&self.client, request.as_bytes()),
            Some(tls) => runtime().block_on(exchange_under(tls, &self.client, request.as_bytes())),
        };
        let answer = String::from_utf8_lossy(&answer).into_owned();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        (status.unwrap_or_else(|| panic!("no answer to {path}: {answer:?}")), body.to_owned())
    }

    /// Makes a call of etcd's JSON API that is not a stream, and returns the status and the body of the response.
    pub(crate) fn call_etcd(&self, path: &str, request: &serde_json::Value) -> (u16, String) {
        let (body, mut response) = (request.to_string(), String::new());
        let mut stream = TcpStream::connect(self.client.address()).unwrap();
        stream.set_read_timeout(Some(super::PATIENCE)).unwrap();
        let head = format!("POST /v3/{path} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }

    /// A metric by its name and labels, as its page writes them; none if it is not there.
    pub(crate) fn metric<T: FromStr>(&self, name: &str) -> Option<T> {
        let (status, page) = self.fetch("/metrics");
        assert_eq!(status, 200, "{page}");
        page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}

/// What is answered to these bytes until the other side closes; nothing if it does not answer.
pub(crate) fn exchange(port: &Port, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(port.address()).unwrap();
    stream.set_read_timeout(Some(REQUEST_TIMEOUT)).unwrap();
    let mut answer = Vec::new();
    // The other side may close at any moment; what it said until then counts.
    let _ = stream.write_all(bytes).and_then(|()| stream.read_to_end(&mut answer));
    answer
}

/// The same under TLS.
async fn exchange_under(tls: &Connector, port: &Port, bytes: &[u8]) -> Vec<u8> {
    let tcp = tokio::net::TcpStream::connect(port.address()).await.unwrap();
    let mut wire = tls.connect("127.0.0.1", tcp).await.unwrap();
    wire.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    wire.read_to_end(&mut answer).await.unwrap();
    answer
}
