//! The third phase of a node's life: it is part of its cluster and serves, until it is told to stop or notices that it is no
//! longer a member.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kuberaft_core::internal::Ending;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::ServerError;
use super::draining::{Departure, Draining};
use super::joining::Joining;
use super::listening::Listening;
use super::repair::RepairCause;
use super::signals::Signals;
use super::supervising::{Dismissal, Supervision};
use crate::driver::{Handle, ReplicaFailure, RunningReplica};
use crate::kv::internal::{ApplyHold, ValueError};
use crate::storage::{Lock, StorageError};
use crate::supervision::{Spawned, Tasks};
use crate::types::LogIndex;

/// A task that ends because of the replica does so this much before it, at most.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two looks, while a pod stops, whether it was scaled down.
const SCALE_INTERVAL: Duration = Duration::from_secs(1);

/// A node that is part of its cluster. Its threads are apart from it, as [`RunningReplica`].
pub(super) struct Serving {
    pub(super) joined: Joining,
    /// Keeps other processes out of the data directory.
    pub(super) lock: Lock,
    pub(super) handle: Handle,
    pub(super) supervision: Supervision,
    /// Says once that clients are served.
    pub(super) announcing: Spawned,
    /// Follows the source while this node leads.
    pub(super) following: Spawned,
    /// Becomes true if `--follow` does not fit this cluster.
    pub(super) refused: tokio::sync::watch::Receiver<bool>,
}

impl Serving {
    /// Runs until this node is told to end, or must give up its data.
    ///
    /// # Errors
    /// Something failed, or the data is of another cluster.
    pub(super) async fn run(
        mut self,
        mut running: RunningReplica,
        signals: &mut Signals,
    ) -> Result<Draining, ServerError> {
        let Listening { config, tasks, .. } = &self.joined.listening;
        let departure = tokio::select! {
            Ok(()) = self.refused.changed() => return Err(super::seeding::has_own_data(config)),
            signal = signals.next() => {
                tracing::info!(signal, "stopping");
                None
            }
            index = Self::removed(&mut running, tasks) => Some(match index {
                Ok(index) => Departure::Removed(index),
                Err(error) => Departure::Repair(RepairCause::of(error, config.repairs)?),
            }),
            Some(dismissal) = self.supervision.dismissals.recv() => Some(self.departure(dismissal).await?),
        };
        Ok(Draining { serving: self, running, departure })
    }

    async fn departure(&self, dismissal: Dismissal) -> Result<Departure, ServerError> {
        let failed = |error: ValueError| ServerError::Replica(ReplicaFailure::Storage(error.into()));
        Ok(match dismissal {
            Dismissal::Removed(index) => Departure::Removed(index),
            Dismissal::Foreign(error) => return Err(error),
            Dismissal::Decided(Ending::Overtaken(verdict)) => {
                Departure::Displaced(self.joined.accept(verdict).await?)
            }
            Dismissal::Decided(Ending::MakeRoom) => Departure::Repair(RepairCause::NoRoom),
            Dismissal::Decided(Ending::Reopen) => Departure::Reopen,
            Dismissal::Decided(Ending::DiskFailed(error)) => return Err(failed(error)),
            Dismissal::Decided(Ending::Unrepairable(hold, guard)) => {
                let error = match hold {
                    ApplyHold::Value(error) => failed(error),
                    ApplyHold::NoState => StorageError::damaged(
                        &self.joined.listening.config.data_dir,
                        "its state cannot be read",
                    )
                    .into(),
                };
                return Err(super::repair::explained(error, &guard.to_string()));
            }
        })
    }

    /// Waits until the cluster has removed this node, by the entry that is returned, or until something failed.
    async fn removed(running: &mut RunningReplica, tasks: &Tasks) -> Result<LogIndex, ServerError> {
        let failure = tokio::select! {
            failure = running.failed() => failure,
            // Tasks may end because the replica did.
            ended = tasks.ended() => match timeout(CAUSE_TIMEOUT, running.failed()).await {
                Ok(failure) => failure,
                Err(_) => return Err(ended.into()),
            },
        };
        match failure {
            ReplicaFailure::Removed { index } => Ok(index),
            failure => Err(failure.into()),
        }
    }

    /// Waits until `until`, and for as long as this pod is one of too many: as a member it is needed until those that
    /// stay have removed it. Returns the entry that did so. Meanwhile, `is_surplus` says whether it is such a pod.
    pub(super) async fn removed_before(
        &mut self,
        running: &mut RunningReplica,
        until: Instant,
        is_surplus: &AtomicBool,
    ) -> Result<Option<LogIndex>, ServerError> {
        let Some(kubernetes) = &self.joined.kubernetes else {
            sleep_until(until).await;
            return Ok(None);
        };
        let mut reported = false;
        loop {
            let is_leaving = kubernetes.is_scaled_below().await;
            is_surplus.store(is_leaving, Ordering::Relaxed);
            if !is_leaving && Instant::now() >= until {
                return Ok(None);
            }
            if is_leaving && !std::mem::replace(&mut reported, true) {
                tracing::info!("the StatefulSet was scaled down: waiting to be removed from the cluster");
            }
            tokio::select! {
                () = sleep(SCALE_INTERVAL) => {}
                failure = running.failed() => match failure {
                    ReplicaFailure::Removed { index } => return Ok(Some(index)),
                    failure => return Err(failure.into()),
                },
                Some(dismissal) = self.supervision.dismissals.recv() => match dismissal {
                    Dismissal::Removed(index) => return Ok(Some(index)),
                    Dismissal::Foreign(_) => return Ok(None),
                    // The next start finds it again.
                    Dismissal::Decided(_) => {}
                },
            }
        }
    }

    /// Ends the replica with its last flush, then the peer port. Nothing else uses the data directory then.
    pub(super) async fn stop(self, running: RunningReplica) -> Result<Lock, ServerError> {
        drop((self.announcing, self.following));
        // Blocks until the threads have flushed.
        let stopped = spawn_blocking(|| running.stop()).await;
        self.supervision.finish().await;
        self.joined.listening.peers_stop.send_replace(true);
        if let Err(error) = self.joined.peer_port.await {
            tracing::error!(%error, "the peer port failed");
        }
        match stopped.map_err(io::Error::other)? {
            Ok(()) | Err(ReplicaFailure::Removed { .. }) => Ok(self.lock),
            Err(failure) => Err(failure.into()),
        }
    }
}
