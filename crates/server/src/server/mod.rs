//! Wires a node together: what starts in which order, and what stops in which.
//!
//! Start: listeners (so that an address in use is known at once), HTTP (which says "not ready" and why), the data
//! directory's lock, peers, the way into a cluster, recovery, the replica. Stop: readiness, leadership, HTTP with what
//! is in flight, the replica with its last flush, peers.
//!
//! A node that learns that it was removed from its cluster stops, sets its data aside and starts again in the same
//! process, as another node. So does one that ran alone while its cluster went on without it (`overtaken`).

mod access;
mod addresses;
mod bootstrap_store;
mod clients;
mod data;
mod descriptors;
mod disks;
mod draining;
mod elsewhere;
mod error;
mod hand_over;
mod joining;
mod kubernetes;
mod listen;
mod listening;
mod memory;
mod options;
mod overtaken;
mod ready;
mod recovery;
mod serving;
mod signals;
mod tls;
mod versions;

use std::future::Future;

use tokio::runtime;
use tokio::sync::watch;

use crate::config::Config;
use crate::logging::Lines;
use crate::supervision::ThreadMonitor;
use crate::time_slice;

use descriptors::Connections;
use draining::Departure;
pub use error::ServerError;
pub use kubernetes::kept_secret;
use listen::Listeners;
use listening::Listening;
pub use options::{ClientListener, ListenPlace, PortOptions, RunOptions};
use signals::Signals;

/// Runs one node until SIGTERM or SIGINT. A second signal ends it at once: like a crash, which loses nothing that was
/// acknowledged.
///
/// # Errors
/// Why it could not start or continue.
pub fn run(config: &Config, log: &Lines) -> Result<(), ServerError> {
    run_with(config, &RunOptions::default(), log)
}

/// As [`run`], with other options than the defaults.
///
/// # Errors
/// Why it could not start or continue.
pub fn run_with(config: &Config, options: &RunOptions, log: &Lines) -> Result<(), ServerError> {
    let connections = descriptors::raise_limit();
    // With few threads, one arena has little contention and wastes the least memory.
    let own_arena = OWN_ARENA.get().copied().filter(|_| config.worker_threads > 2).unwrap_or(|| {});
    let runtime = io_threads(config.worker_threads, "io").on_thread_start(own_arena).build()?;
    // Peers have threads of their own: no load of clients holds up a heartbeat.
    let peer_threads = config.worker_threads.min(PEER_THREADS_MAX).min(crate::config::cores().div_ceil(2));
    let peers = io_threads(peer_threads, "peers")
        .on_thread_start(move || {
            own_arena();
            time_slice::shorten();
        })
        .build()?;
    let ended = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let threads = ThreadMonitor::default();
        let _ticking = threads.ticking("io", &runtime::Handle::current());
        let _ticking = threads.ticking("peers", peers.handle());
        let mut listeners = Listeners::bind(config, &options.ports).await?;
        loop {
            let process = ProcessContext {
                options,
                log,
                connections,
                threads: &threads,
                peer_io: peers.handle().clone(),
            };
            match Box::pin(live(config.clone(), listeners, &process, &mut signals)).await {
                Ok(NodeExit::Again(again)) => listeners = again,
                Ok(ended) => return Ok(ended),
                Err(error) => {
                    if let Some(settings) = &config.kubernetes {
                        kubernetes::announce_end(settings, &error).await;
                    }
                    return Err(error);
                }
            }
        }
    });
    if matches!(ended, Ok(NodeExit::AtOnce) | Err(_)) {
        // What still runs is not waited for: it may stand still.
        runtime.shutdown_background();
        peers.shutdown_background();
    }
    ended.map(|_| ())
}

/// Each peer has one stream in each direction, so more threads would find no work.
const PEER_THREADS_MAX: usize = 4;

/// Moves the calling thread to another arena of the allocator. Only the program knows which allocator it links.
#[doc(hidden)]
pub static OWN_ARENA: std::sync::OnceLock<fn()> = std::sync::OnceLock::new();

fn io_threads(threads: usize, name: &'static str) -> runtime::Builder {
    let mut builder = runtime::Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name(name).enable_all();
    builder
}

/// What all lives of a node in this process share.
struct ProcessContext<'a> {
    options: &'a RunOptions,
    log: &'a Lines,
    connections: Connections,
    threads: &'a ThreadMonitor,
    peer_io: runtime::Handle,
}

/// How a node's life ended.
enum NodeExit {
    /// It was told to, and has stopped in order.
    Stopped,
    /// It was told to twice.
    AtOnce,
    /// It starts again as another node: its cluster has removed it, has gone on without it, or has given it a reserved id.
    Again(Listeners),
}

/// One life of a node. Each phase is made of the one before it: [`listening`], [`joining`], [`serving`], [`draining`].
async fn live(
    config: Config,
    listeners: Listeners,
    process: &ProcessContext<'_>,
    signals: &mut Signals,
) -> Result<NodeExit, ServerError> {
    let (listening, ports) = Listening::start(config, &listeners, process)?;
    let tasks = listening.tasks.clone();
    let joining = Box::pin(async { Box::pin(listening.open(&listeners).await?.join()).await });
    let joined = tokio::select! {
        signal = signals.next() => {
            tracing::info!(signal, "stopping before this node was part of a cluster");
            drop(listeners);
            return tokio::select! {
                () = ports.close() => Ok(NodeExit::Stopped),
                signal = signals.next() => Ok(at_once(signal)),
            };
        }
        joined = joining => joined?,
        ended = tasks.ended() => return Err(ended.into()),
    };
    let Some((serving, running)) = joined else {
        ports.close().await;
        return Ok(NodeExit::Again(listeners));
    };
    // Large: it holds what is left of the node.
    let draining = Box::pin(serving.run(running, signals)).await?;
    let is_removed = matches!(draining.departure, Some(Departure::Removed(_)));
    match Box::pin(draining.finish(ports, listeners, signals)).await? {
        NodeExit::Again(_) if is_removed && process.options.exits_when_removed => Ok(NodeExit::Stopped),
        ended => Ok(ended),
    }
}

/// Completes when `stop` says true, or is gone.
fn told(stop: &watch::Sender<bool>) -> impl Future<Output = ()> + Send + use<> {
    let mut stop = stop.subscribe();
    async move {
        let _ = stop.wait_for(|stop| *stop).await;
    }
}

fn at_once(signal: &'static str) -> NodeExit {
    tracing::warn!(signal, "received a second stop signal: exiting immediately");
    NodeExit::AtOnce
}
