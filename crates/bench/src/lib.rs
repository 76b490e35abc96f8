//! The load generator behind `kuberaft bench`, in a crate of its own so that it is optimized and the command line is not.
//!
//! It puts load on a cluster and measures it. Each thread runs a share of the clients on a runtime of
//! its own and keeps its own results; what they share are a few atomics.

mod clients;
mod etcd;
mod grpc;
mod http;
mod http2;
mod key;
mod kubernetes;
mod multiplexed;
mod report;
mod schedule;
mod tally;
mod watchers;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::ValueEnum;
use kuberaft_client::client::{Consistency, Endpoint};
use kuberaft_client::internal::resolver::connect;
use kuberaft_client::tls::{Connector, Wire};
use tokio::runtime;
use tokio::task::LocalSet;

use self::clients::{BenchThread, random_value};
use self::etcd::Etcd;
use self::http::Http;
use self::kubernetes::ObjectWriter;
use self::multiplexed::Multiplexed;
pub use self::report::BenchReport;
use self::schedule::Schedule;
use self::tally::{OperationKind, RunCounters, Tally};
use self::watchers::WriteTimes;
pub use self::watchers::{WatchSettings, WatchedKeys};

/// How long a client rests after a failure, so that a cluster without a leader is not flooded.
const REST: Duration = Duration::from_millis(5);
/// How often progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// What to run.
#[derive(Clone, Debug)]
pub struct BenchSettings {
    /// Where the nodes are; asked one after the other.
    pub endpoints: Vec<Endpoint>,
    /// By what those that speak TLS are verified.
    pub tls: Option<Connector>,
    /// What the servers speak.
    pub protocol: Protocol,
    /// What to do.
    pub op: BenchOperation,
    /// Share of reads in a mixed load, in percent.
    pub read_percent: u8,
    /// How reads are done.
    pub consistency: Consistency,
    /// Clients, each with one operation at a time; at least one.
    pub clients: u16,
    /// HTTP/2 connections that the clients share; `None`: one for ten clients, at least one for each endpoint.
    pub connections: Option<u16>,
    /// How long to run; zero: until `requests` are done, which must be given then.
    pub duration: Duration,
    /// How many operations to do at most, in all.
    pub requests: Option<u64>,
    /// Operations a second to begin (open loop), above zero; `None`: a closed loop.
    pub rate: Option<f64>,
    /// Run this long before measuring.
    pub warmup: Duration,
    /// Size of the values.
    pub value_bytes: usize,
    /// Different keys, at least one; drawn at random.
    pub keys: u64,
    /// Do not write the keys before reading them.
    pub no_fill: bool,
    /// Longest time for one operation.
    pub timeout: Duration,
    /// Threads of the load generator, at least one.
    pub threads: u16,
    /// Watchers during the run.
    pub watch: WatchSettings,
}

/// Why there are no results.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BenchError(String);

/// How far a run is, once a second.
#[derive(Clone, Copy, Debug)]
pub struct BenchProgress {
    /// Time since the start, in seconds.
    pub seconds: u64,
    /// Operations done since the last report.
    pub done: u64,
    /// Operations that failed so far.
    pub failed: u64,
}

/// What the servers speak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Protocol {
    /// The HTTP API over HTTP/1.1, with a connection for each client.
    #[default]
    Http,
    /// The HTTP API over HTTP/2.
    Http2,
    /// The etcd v3 API over gRPC.
    Etcd,
}

/// What to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum BenchOperation {
    /// Writes.
    #[default]
    Put,
    /// Reads.
    Get,
    /// Both.
    Mixed,
    /// Transactions that compare and put; only with [`Protocol::Etcd`].
    Txn,
    /// Renewals of one lease for each client; only with [`Protocol::Etcd`].
    Renew,
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Http2 => "http2",
            Self::Etcd => "etcd",
        }
    }
}

impl BenchOperation {
    /// As it is written.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Mixed => "mixed",
            Self::Txn => "txn",
            Self::Renew => "renew",
        }
    }

    fn writes(self) -> bool {
        self != Self::Get
    }

    fn reads(self) -> bool {
        matches!(self, Self::Get | Self::Mixed)
    }
}

/// An operation that failed.
#[derive(Debug)]
struct CallError {
    /// What is counted: a problem's code, a gRPC code, or what befell the connection.
    code: String,
    /// More, for a message.
    detail: String,
}

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(format!("{} {}", self.code, self.detail).trim_end())
    }
}

impl CallError {
    const CONNECT: &str = "connect";
    const CONNECTION_LOST: &str = "connection_lost";

    /// Whether another node may be able to answer.
    fn is_unavailable(&self) -> bool {
        matches!(
            &*self.code,
            Self::CONNECT | Self::CONNECTION_LOST | "unavailable" | "no_leader" | "no_quorum"
        )
    }

    fn new(code: &str) -> Self {
        Self { code: code.to_owned(), detail: String::new() }
    }

    fn because(mut self, detail: &dyn std::fmt::Display) -> Self {
        self.detail = detail.to_string();
        self
    }
}

/// Connects, under TLS if the endpoint asks for it.
async fn dial(endpoint: &Endpoint, tls: Option<&Connector>) -> std::io::Result<Wire> {
    let host = &endpoint.address.host;
    let tcp = Box::pin(connect(&endpoint.address.to_string())).await?;
    match tls.filter(|_| endpoint.is_tls) {
        // The state of a handshake would make the future of every call large.
        Some(tls) => Box::pin(tls.connect(host, tcp)).await,
        None => Ok(Wire::Plain(tcp)),
    }
}

/// A client's way to the servers.
enum Connection {
    Http(Box<Http>),
    Http2(Box<Multiplexed>),
    Etcd(Box<Etcd>),
    Kubernetes(Box<ObjectWriter>),
}

impl Connection {
    /// Does one operation within `timeout`.
    async fn call(&mut self, op: OperationKind, key: u64, timeout: Duration) -> Result<(), CallError> {
        let done = match self {
            Self::Http(http) => tokio::time::timeout(timeout, http.call(op, key)).await,
            Self::Http2(http) => tokio::time::timeout(timeout, http.call(op, key)).await,
            Self::Etcd(etcd) => tokio::time::timeout(timeout, etcd.call(op, key)).await,
            Self::Kubernetes(writer) => tokio::time::timeout(timeout, writer.update(key)).await,
        };
        done.unwrap_or_else(|_| {
            match self {
                Self::Http(http) => http.fail_over(),
                Self::Http2(http) => http.fail_over(),
                Self::Etcd(etcd) => etcd.fail_over(),
                Self::Kubernetes(writer) => writer.fail_over(),
            }
            Err(CallError::new("client_timeout"))
        })
    }
}

/// When to run and from when to measure; made once all clients are connected and all keys written.
#[derive(Clone, Copy)]
struct Run {
    schedule: Schedule,
    measured_from: Instant,
}

/// Returns the store's current revision, over etcd's API.
///
/// # Errors
/// The first endpoint does not tell it in time.
pub async fn store_revision(
    settings: &BenchSettings,
    authorization: Option<&str>,
) -> Result<i64, BenchError> {
    // A connection has a task that is not `Send`.
    let read = LocalSet::new().run_until(kubernetes::store_revision(settings, authorization)).await;
    read.map_err(BenchError)
}

/// Runs the load, with `authorization` as that header of each request. The clients write `values`, or random bytes if there
/// are none. Ctrl-C ends the run early, with its results so far.
///
/// # Errors
/// No node is reached, a node and this client do not understand each other, or the keys cannot be written.
pub fn run(
    settings: &BenchSettings,
    values: &[Bytes],
    authorization: Option<&str>,
    show: &mut dyn FnMut(BenchProgress),
) -> Result<BenchReport, BenchError> {
    if authorization.is_some() && settings.protocol == Protocol::Http2 {
        return Err(BenchError("--protocol http2 cannot send credentials: use http or etcd".into()));
    }
    if values.is_empty() {
        return run_threads(settings, (false, &[random_value(settings.value_bytes)]), authorization, show);
    }
    let clients = usize::from(settings.clients).max(1);
    let value_bytes = values.iter().cycle().take(clients).map(Bytes::len).sum::<usize>() / clients;
    run_threads(&BenchSettings { value_bytes, ..settings.clone() }, (false, values), authorization, show)
}

/// As [`run`], with a load like that of a Kubernetes API server. It compacts the store's history.
///
/// The load has its own operations, sizes and watchers, and speaks etcd's API. Those fields of `settings` do not apply.
///
/// # Errors
/// As [`run`].
pub fn run_kubernetes(
    settings: &BenchSettings,
    authorization: Option<&str>,
    mut show: impl FnMut(BenchProgress),
) -> Result<BenchReport, BenchError> {
    let settings = BenchSettings {
        protocol: Protocol::Etcd,
        op: BenchOperation::Txn,
        consistency: Consistency::Linearizable,
        value_bytes: kubernetes::MEAN_OBJECT_BYTES,
        watch: WatchSettings::default(),
        ..settings.clone()
    };
    let values = [random_value(kubernetes::OBJECT_BYTES_MAX)];
    run_threads(&settings, (true, &values), authorization, &mut show).map(|report| report.named("kubernetes"))
}

/// Not generic, so that the load is compiled in this crate, which is optimized.
#[inline(never)]
fn run_threads(
    settings: &BenchSettings,
    (is_kubernetes, values): (bool, &[Bytes]),
    authorization: Option<&str>,
    show: &mut dyn FnMut(BenchProgress),
) -> Result<BenchReport, BenchError> {
    let shared = Arc::new(RunCounters::new());
    let fill = Arc::new(RunCounters::new());
    let watched =
        WatchSettings { streams: settings.watch.streams.max(is_kubernetes.into()), ..settings.watch };
    let times = Arc::new(WriteTimes::new(settings.keys, watched));
    let (ready_tx, ready_rx) = std::sync::mpsc::channel();
    let threads = usize::from(settings.threads.min(settings.clients));
    let mut handles = Vec::with_capacity(threads);
    let mut starts = Vec::with_capacity(threads);
    for thread in 0..threads {
        let (start_tx, start_rx) = tokio::sync::oneshot::channel();
        let (settings, shared, fill, ready_tx) =
            (settings.clone(), Arc::clone(&shared), Arc::clone(&fill), ready_tx.clone());
        let (times, values, authorization) =
            (Arc::clone(&times), values.to_vec(), authorization.map(str::to_owned));
        let work = move || {
            let (settings, shared, fill, times) = (&settings, &shared, &fill, &times);
            let worker = BenchThread {
                settings,
                is_kubernetes,
                values: &values,
                authorization: authorization.as_deref(),
                thread,
                threads,
                shared,
                fill,
                times,
            };
            worker.run(&ready_tx, start_rx)
        };
        handles.push(thread::spawn(work));
        starts.push(start_tx);
    }
    drop(ready_tx);
    // Every thread says once that it is ready, or why it never will be.
    ready_rx.iter().take(threads).collect::<Result<Vec<()>, BenchError>>()?;
    let run = plan(settings);
    for start in starts {
        // A thread that is gone is noticed when it is joined.
        let _ = start.send(run);
    }
    watch(&shared, run.schedule.start, show, || handles.iter().all(thread::JoinHandle::is_finished));

    let mut tally = Tally::new();
    let mut end = run.measured_from;
    for handle in handles {
        let died = |_| BenchError("a thread of the load generator died".to_owned());
        let (results, ended) = handle.join().map_err(died)?;
        tally.add(&results);
        end = end.max(ended);
    }
    let elapsed = end - run.measured_from;
    let gap = tally.gap.max(shared.last_gap(elapsed));
    Ok(BenchReport::new(settings, &tally, elapsed, gap))
}

fn plan(settings: &BenchSettings) -> Run {
    let start = Instant::now();
    let measured_from = start + settings.warmup;
    let deadline = (!settings.duration.is_zero()).then(|| measured_from + settings.duration);
    let schedule = Schedule { start, deadline, requests: settings.requests, rate: settings.rate };
    Run { schedule, measured_from }
}

/// Reports progress until `finished`; Ctrl-C ends the run early.
fn watch(
    shared: &RunCounters,
    start: Instant,
    mut show: impl FnMut(BenchProgress),
    finished: impl Fn() -> bool,
) {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return };
    runtime.block_on(async {
        let mut before = 0;
        let mut shown = Instant::now();
        while !finished() {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => shared.stop.store(true, Ordering::Relaxed),
                () = tokio::time::sleep(Duration::from_millis(50)) => {}
            }
            if shown.elapsed() >= PROGRESS_INTERVAL {
                let done = shared.done.load(Ordering::Relaxed);
                let failed = shared.failed.load(Ordering::Relaxed);
                show(BenchProgress { seconds: start.elapsed().as_secs(), done: done - before, failed });
                (before, shown) = (done, Instant::now());
            }
        }
    });
}
