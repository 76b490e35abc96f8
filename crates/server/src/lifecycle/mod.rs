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
mod error;
mod forming;
mod hand_over;
mod joining;
mod kubernetes;
mod listen;
mod listening;
mod memory;
mod overtaken;
mod process;
mod ready;
mod recovery;
mod repair;
mod seeding;
mod serving;
mod signals;
mod supervising;
mod tls;

use std::future::Future;

use descriptors::Connections;
use draining::Departure;
pub use error::ServerError;
use kuberaft_node::logging::Lines;
use kuberaft_runtime::supervision::ThreadMonitor;
pub use kubernetes::kept_secret;
use listen::Listeners;
use listening::Listening;
pub use process::{Program, hold_early_signals, run_node};
use repair::{RepairCause, Restart, Stateless};
use signals::Signals;
use tokio::runtime;
use tokio::sync::watch;

use crate::config::NodeSettings;

/// What all lives of a node in this process share.
struct ProcessContext<'a> {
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
    /// It starts again as the same node, after an error of its state.
    Reopen(Listeners),
    /// It starts again with its log and votes, and waits for the leader's state.
    WithoutState(Listeners, Stateless),
    /// It starts again if its data can be repaired.
    Repair(Listeners, RepairCause),
}

/// One life of a node. Each phase is made of the one before it: [`listening`], [`joining`], [`serving`], [`draining`].
async fn live(
    config: NodeSettings,
    (listeners, restart): (Listeners, Restart),
    process: &ProcessContext<'_>,
    signals: &mut Signals,
) -> Result<NodeExit, ServerError> {
    let NodeSettings { exits_when_removed, repairs, .. } = config;
    let root = config.data_dir.clone();
    let (listening, ports) = Listening::start(config, &listeners, process)?;
    let tasks = listening.tasks.clone();
    let joining = Box::pin(async { Box::pin(listening.open(&listeners, restart).await?.join()).await });
    let joined = tokio::select! {
        signal = signals.next() => {
            tracing::info!(signal, "stopping before this node was part of a cluster");
            drop(listeners);
            return tokio::select! {
                () = ports.close() => Ok(NodeExit::Stopped),
                signal = signals.next() => Ok(at_once(signal)),
            };
        }
        joined = joining => joined,
        ended = tasks.ended() => return Err(ended.into()),
    };
    let (serving, running) = match joined {
        Ok(Some(joined)) => joined,
        Ok(None) => {
            ports.close().await;
            return Ok(NodeExit::Again(listeners));
        }
        Err(error) => {
            let cause = RepairCause::of_start(error, repairs, &root)?;
            ports.close().await;
            return Ok(NodeExit::Repair(listeners, cause));
        }
    };
    // Large: it holds what is left of the node.
    let draining = Box::pin(serving.run(running, signals)).await?;
    let is_removed = matches!(draining.departure, Some(Departure::Removed(_)));
    match Box::pin(draining.finish(ports, listeners, signals)).await? {
        NodeExit::Again(_) if is_removed && exits_when_removed => Ok(NodeExit::Stopped),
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
