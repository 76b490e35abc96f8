//! The last phase of a node's life: clients are sent elsewhere, another node leads, what is under way is finished.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;

use kuberaft_core::supervisor::News;
use kuberaft_replica::storage::set_aside;
use kuberaft_runtime::driver::RunningReplica;
use kuberaft_types::LogIndex;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::hand_over::{hand_over, keep_handing_over};
use super::listen::Listeners;
use super::listening::{ClientPorts, Listening};
use super::repair::RepairCause;
use super::serving::Serving;
use super::signals::Signals;
use super::{NodeExit, ServerError, at_once, overtaken};

/// Why a node that stops is not ready.
pub(super) const STOPPING: &str = "this node is stopping";

/// A node that stops.
pub(super) struct Draining {
    pub(super) serving: Serving,
    pub(super) running: RunningReplica,
    /// `None` if it was told to stop.
    pub(super) departure: Option<Departure>,
}

/// Why a node starts again in the same process.
pub(super) enum Departure {
    /// This entry removed it from its cluster.
    Removed(LogIndex),
    /// It ran alone, while the members with these peer addresses went on without it.
    Displaced(BTreeMap<String, String>),
    /// Its replica cannot go on with its data.
    Repair(RepairCause),
    /// It tries its stored state anew.
    Reopen,
}

impl Draining {
    /// Ends in order, or at once if the process is told so again.
    pub(super) async fn finish(
        mut self,
        ports: ClientPorts,
        listeners: Listeners,
        signals: &mut Signals,
    ) -> Result<NodeExit, ServerError> {
        let Some(departure) = self.departure.take() else {
            return tokio::select! {
                done = self.stop(ports, listeners) => done.map(|()| NodeExit::Stopped),
                signal = signals.next() => Ok(at_once(signal)),
            };
        };
        let mut leaving = pin!(async {
            match departure {
                Departure::Removed(index) => Box::pin(self.leave(ports, index)).await?,
                Departure::Displaced(contacts) => Box::pin(self.make_way(ports, contacts)).await?,
                Departure::Reopen => {
                    tokio::join!(ports.close(), Box::pin(self.serving.abandon(self.running))).1?;
                    return Ok(NodeExit::Reopen(listeners));
                }
                Departure::Repair(cause) => {
                    // Other threads may have failed on the same damage, which the repair examines anew.
                    let _ = tokio::join!(ports.close(), Box::pin(self.serving.stop(self.running)));
                    return Ok(NodeExit::Repair(listeners, cause));
                }
            }
            Ok(NodeExit::Again(listeners))
        });
        tokio::select! {
            done = &mut leaving => done,
            signal = signals.next() => {
                tracing::info!(signal, "stopping once the data is set aside");
                tokio::select! {
                    done = &mut leaving => done.map(|_| NodeExit::Stopped),
                    signal = signals.next() => Ok(at_once(signal)),
                }
            }
        }
    }

    /// Unless the cluster removes this node meanwhile, its data stays.
    async fn stop(mut self, ports: ClientPorts, listeners: Listeners) -> Result<(), ServerError> {
        let Listening { service, config, .. } = &self.serving.joined.listening;
        let service = Arc::clone(service);
        service.oversight.tell(News::Stopping);
        service.set_waiting(Some(STOPPING.into()));
        let (handle, config) = (self.serving.handle.clone(), config.clone());
        let until = Instant::now() + config.shutdown_delay;
        hand_over(&handle, &config, &service).await;
        let mut handing_over = pin!(keep_handing_over(&handle, &config, &service));
        let removed = tokio::select! {
            removed = self.serving.removed_before(&mut self.running, until) => removed?,
            () = &mut handing_over => None,
        };
        drop(listeners);
        self.serving.joined.listening.service.set_waiting(Some(STOPPING.into()));
        if let Some(index) = removed {
            return Box::pin(self.leave(ports, index)).await;
        }
        tokio::select! {
            () = ports.close() => {}
            () = handing_over => {}
        }
        hand_over(&handle, &config, &service).await;
        self.serving.stop(self.running).await?;
        tracing::info!("stopped");
        Ok(())
    }

    /// The replica stops without waiting for clients: it must acknowledge no more of their requests.
    async fn make_way(
        self,
        ports: ClientPorts,
        contacts: BTreeMap<String, String>,
    ) -> Result<(), ServerError> {
        let config = self.serving.joined.listening.config.clone();
        let ((), lock) = tokio::join!(ports.close(), self.serving.abandon(self.running));
        overtaken::set_aside(&config, lock?, contacts).await
    }

    /// The cluster removed this node by entry `index`: its data is set aside.
    async fn leave(self, ports: ClientPorts, index: LogIndex) -> Result<(), ServerError> {
        let cluster_id = self.serving.handle.status().cluster_id;
        tracing::warn!(%cluster_id, index = index.0, "removed from the cluster; setting the data aside");
        let root = self.serving.joined.listening.config.data_dir.clone();
        ports.close().await;
        let lock = self.serving.abandon(self.running).await?;
        let aside =
            spawn_blocking(move || set_aside(&root, &lock, index)).await.map_err(io::Error::other)??;
        tracing::warn!(path = %aside.display(), "this node's data was set aside; its next start is as another node");
        Ok(())
    }
}
