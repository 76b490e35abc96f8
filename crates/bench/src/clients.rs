//! One thread of the load generator, and the loop of each of its clients.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use kuberaft_client::tls::is_misunderstanding;
use kuberaft_types::internal::Random;
use tokio::runtime;
use tokio::task::{JoinSet, LocalSet};

use crate::etcd::Etcd;
use crate::http::Http;
use crate::http2::{Dialect, Http2Link};
use crate::kubernetes::{Controllers, ObjectWriter};
use crate::multiplexed::Multiplexed;
use crate::schedule::Turn;
use crate::tally::{OperationKind, RunCounters, Tally};
use crate::watchers::{BenchStream, WriteTimes};
use crate::{
    BenchError, BenchOperation, BenchSettings, CallError, Connection, Protocol, REST, Run, watchers,
};

/// One thread and its share of the clients.
pub(super) struct BenchThread<'a> {
    pub(super) settings: &'a BenchSettings,
    pub(super) is_kubernetes: bool,
    /// Each client writes one of them, in turn.
    pub(super) values: &'a [Bytes],
    pub(super) authorization: Option<&'a str>,
    pub(super) thread: usize,
    pub(super) threads: usize,
    pub(super) shared: &'a Arc<RunCounters>,
    pub(super) fill: &'a Arc<RunCounters>,
    pub(super) times: &'a Arc<WriteTimes>,
}

impl BenchThread<'_> {
    /// Returns the results and when the last client was done.
    pub(super) fn run(
        &self,
        ready: &std::sync::mpsc::Sender<Result<(), BenchError>>,
        start: tokio::sync::oneshot::Receiver<Run>,
    ) -> (Tally, Instant) {
        let tally = Rc::new(RefCell::new(Tally::new()));
        let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                let _ = ready.send(Err(BenchError(format!("cannot start a runtime: {error}"))));
                return (Tally::new(), Instant::now());
            }
        };
        LocalSet::new().block_on(&runtime, async {
            let (connections, watchers, controllers) = match self.prepare().await {
                Ok(prepared) => prepared,
                Err(error) => return drop(ready.send(Err(error))),
            };
            let _ = ready.send(Ok(()));
            // The sender is dropped if another thread failed.
            let Ok(run) = start.await else { return };
            for stream in watchers {
                stream.follow(Arc::clone(self.times), Rc::clone(&tally), run.measured_from);
            }
            if let Some(controllers) = controllers {
                controllers.follow(self.shared, self.times, &tally, run.measured_from);
            }
            let mut clients = JoinSet::new();
            for (number, connection) in connections.into_iter().enumerate() {
                let seed = (number * self.threads + self.thread + 1) as u64;
                let client = BenchClient {
                    connection,
                    settings: self.settings.clone(),
                    run,
                    shared: Arc::clone(self.shared),
                    times: Arc::clone(self.times),
                    tally: Rc::clone(&tally),
                    random: Random::from_seed(seed),
                };
                clients.spawn_local(client.drive());
            }
            clients.join_all().await;
        });
        (tally.replace(Tally::new()), Instant::now())
    }

    /// Connects this thread's clients, writes the keys that are to be read, and opens the watchers, if they are this
    /// thread's.
    async fn prepare(&self) -> Result<(Vec<Connection>, Vec<BenchStream>, Option<Controllers>), BenchError> {
        let connections = self.fill(self.connect().await?).await?;
        let BenchSettings { endpoints, tls, timeout, watch, .. } = self.settings;
        let watchers = match self.thread {
            0 => watchers::open(watch, endpoints, (tls.as_ref(), self.authorization), *timeout)
                .await
                .map_err(BenchError)?,
            _ => Vec::new(),
        };
        let controllers = match self.thread {
            0 if self.is_kubernetes => {
                Some(Controllers::open(self.settings, self.authorization).await.map_err(BenchError)?)
            }
            _ => None,
        };
        Ok((connections, watchers, controllers))
    }

    /// Connects this thread's clients.
    async fn connect(&self) -> Result<Vec<Connection>, BenchError> {
        let numbers = || (self.thread..usize::from(self.settings.clients)).step_by(self.threads);
        let endpoints: Arc<[_]> = self.settings.endpoints.clone().into();
        let value = |number: usize| &self.values[number % self.values.len()];
        let consistency = self.settings.consistency;
        let tls = self.settings.tls.clone();
        if self.settings.protocol != Protocol::Http {
            let clients = usize::from(self.settings.clients);
            let wanted =
                self.settings.connections.map_or(clients.div_ceil(10).max(endpoints.len()), usize::from);
            let mine = wanted.min(clients).div_ceil(self.threads);
            let dialect =
                if self.settings.protocol == Protocol::Etcd { Dialect::Grpc } else { Dialect::Http };
            let connecting = Http2Link::connect(
                &endpoints,
                (tls.as_ref(), self.authorization),
                dialect,
                mine,
                self.settings.timeout,
            );
            let links = connecting.await.map_err(BenchError)?;
            let revisions = Rc::default();
            let client = |number| {
                let (links, at, load) =
                    (Rc::clone(&links), number / self.threads, (value(number).clone(), consistency));
                match dialect {
                    Dialect::Grpc if self.is_kubernetes => Connection::Kubernetes(Box::new(
                        ObjectWriter::new(links, at, load.0, Rc::clone(&revisions)),
                    )),
                    Dialect::Grpc => Connection::Etcd(Box::new(Etcd::new(links, at, self.settings.op, load))),
                    Dialect::Http => Connection::Http2(Box::new(Multiplexed::new(links, at, load))),
                }
            };
            return Ok(numbers().map(client).collect());
        }
        let mut connections = Vec::new();
        for number in numbers() {
            let mut http = Http::new(
                Arc::clone(&endpoints),
                (tls.clone(), self.authorization),
                number,
                (value(number), consistency),
            );
            let mut failures = Vec::new();
            while let Err(error) = http.connect().await {
                failures.push(format!("cannot connect to {}: {error}", http.endpoint()));
                if failures.len() == endpoints.len() {
                    return Err(BenchError(failures.join("; ")));
                }
                http.fail_over();
            }
            // One tells for all of them.
            if connections.is_empty() {
                self.greet(&mut http).await?;
            }
            connections.push(Connection::Http(Box::new(http)));
        }
        Ok(connections)
    }

    /// Finds out whether the node and this client understand each other. Any other trouble is the load's own to see.
    async fn greet(&self, http: &mut Http) -> Result<(), BenchError> {
        let endpoint = http.endpoint().clone();
        match tokio::time::timeout(self.settings.timeout, http.greet()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if is_misunderstanding(&error) => {
                return Err(BenchError(format!("{endpoint}: {error}")));
            }
            Ok(Err(_)) | Err(_) => http.fail_over(),
        }
        Ok(())
    }

    /// Writes all keys, if the load reads, together with the other threads.
    async fn fill(&self, connections: Vec<Connection>) -> Result<Vec<Connection>, BenchError> {
        if !(self.settings.op.reads() || self.is_kubernetes) || self.settings.no_fill {
            return Ok(connections);
        }
        let mut clients = JoinSet::new();
        for mut connection in connections {
            let (fill, keys, timeout) = (Arc::clone(self.fill), self.settings.keys, self.settings.timeout);
            clients.spawn_local(async move {
                loop {
                    let key = fill.next.fetch_add(1, Ordering::Relaxed);
                    if key >= keys {
                        return Ok(connection);
                    }
                    connection.call(OperationKind::Put, key, timeout).await?;
                }
            });
        }
        let done: Result<Vec<_>, CallError> = clients.join_all().await.into_iter().collect();
        done.map_err(|error| BenchError(format!("writing the keys failed: {error}")))
    }
}

/// One client.
struct BenchClient {
    connection: Connection,
    settings: BenchSettings,
    run: Run,
    shared: Arc<RunCounters>,
    times: Arc<WriteTimes>,
    tally: Rc<RefCell<Tally>>,
    random: Random,
}

impl BenchClient {
    /// Draws operations until there are no more.
    async fn drive(mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            let number = self.shared.next.fetch_add(1, Ordering::Relaxed);
            let begin = match self.run.schedule.turn(number, Instant::now()) {
                Turn::Begin(begin) => begin,
                Turn::Wait(until) => {
                    tokio::time::sleep_until(until.into()).await;
                    Instant::now()
                }
                Turn::Over => return,
            };
            let (op, key) = (self.draw_operation(), self.random.below(self.settings.keys));
            if op == OperationKind::Put {
                self.times.note(key, begin);
            }
            let done = self.connection.call(op, key, self.settings.timeout).await;
            let is_measured = begin >= self.run.measured_from;
            match done {
                Ok(()) => {
                    self.shared.done.fetch_add(1, Ordering::Relaxed);
                    if is_measured {
                        let (end, from) = (Instant::now(), self.run.measured_from);
                        self.tally.borrow_mut().on_done(&self.shared, op, begin, end, from);
                    }
                }
                Err(error) => {
                    self.shared.failed.fetch_add(1, Ordering::Relaxed);
                    if is_measured {
                        self.tally.borrow_mut().on_failed(&error.code);
                    }
                    tokio::time::sleep(REST).await;
                }
            }
        }
    }

    fn draw_operation(&mut self) -> OperationKind {
        match self.settings.op {
            BenchOperation::Get => OperationKind::Get,
            BenchOperation::Mixed if self.random.below(100) < u64::from(self.settings.read_percent) => {
                OperationKind::Get
            }
            _ => OperationKind::Put,
        }
    }
}

/// Random bytes, so that neither compression nor any other layer can save work on them.
pub(super) fn random_value(bytes: usize) -> Bytes {
    let mut random = Random::from_seed(1);
    (0..bytes).map(|_| u8::try_from(random.below(256)).expect("it is below 256")).collect()
}
