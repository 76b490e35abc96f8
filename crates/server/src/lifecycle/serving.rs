//! The third phase of a node's life: it is part of its cluster and serves, until it is told to stop or notices that it is no
//! longer a member.

use std::io;
use std::path::Path;
use std::time::Duration;

use kuberaft_core::kv::ApplyHold;
use kuberaft_core::supervisor::{DiskFault, Ending, ExitWait};
use kuberaft_replica::storage::data_dir::is_state_error;
use kuberaft_replica::storage::{Lock, StorageError};
use kuberaft_runtime::driver;
use kuberaft_runtime::driver::{Handle, ReplicaFailure, RunningReplica, replica_facts};
use kuberaft_runtime::supervision::{Spawned, Tasks};
use kuberaft_types::LogIndex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::ServerError;
use super::draining::{Departure, Draining, STOPPING};
use super::joining::Joining;
use super::listening::Listening;
use super::repair::RepairCause;
use super::signals::Signals;
use super::supervising::{Dismissal, Halted, Supervision};

/// A task that ends because of the replica does so this much before it, at most.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// Yields an error if the settings turn out not to fit this cluster.
    pub(super) refused: tokio::sync::mpsc::Receiver<ServerError>,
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
        self.handle.install_doorbell();
        let Listening { config, tasks, .. } = &self.joined.listening;
        let departure = tokio::select! {
            Some(error) = self.refused.recv() => return Err(error),
            signal = signals.next() => {
                tracing::info!(signal, "stopping");
                None
            }
            error = Self::failure(&mut running, tasks) => {
                let dismissal = self.supervision.judge(Halted::of(error, &config.data_dir)).await;
                Some(self.departure(dismissal).await?)
            }
            Some(dismissal) = self.supervision.dismissals.recv() => Some(self.departure(dismissal).await?),
        };
        Ok(Draining { serving: self, running, departure })
    }

    async fn departure(&self, dismissal: Dismissal) -> Result<Departure, ServerError> {
        let failed = |error: StorageError| ServerError::Replica(ReplicaFailure::Storage(error));
        let Dismissal { ending, cause } = dismissal;
        let unexplained = ServerError::Ended("the supervisor");
        Ok(match ending {
            Ending::Removed(index) => Departure::Removed(index),
            Ending::Exit => return Err(cause.unwrap_or(unexplained)),
            Ending::Examine => Departure::Repair(RepairCause::Damage(cause.unwrap_or(unexplained))),
            Ending::Overtaken(verdict) => Departure::Displaced(self.joined.accept(verdict).await?),
            Ending::MakeRoom => Departure::Repair(RepairCause::NoRoom),
            Ending::Reopen => {
                if let Some(error) = cause {
                    tracing::error!("starting again, because a snapshot could not be installed: {error}");
                } else {
                    tracing::info!("starting again, because the files of the state can be read again");
                }
                Departure::Reopen
            }
            Ending::DiskFailed(DiskFault { operation, path, what }) => {
                return Err(failed(StorageError::Disk { operation, path, source: io::Error::other(what) }));
            }
            Ending::Unrepairable(hold, guard) => {
                let error = match hold {
                    ApplyHold::Value(error) => failed(error.into()),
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

    /// Waits until the replica or a task has ended by itself.
    async fn failure(running: &mut RunningReplica, tasks: &Tasks) -> ServerError {
        tokio::select! {
            failure = running.failed() => failure.into(),
            // Tasks may end because the replica did.
            ended = tasks.ended() => timeout(CAUSE_TIMEOUT, running.failed()).await.map_or(ended.into(), Into::into),
        }
    }

    /// Waits until `until`, and for as long as this pod is one of too many: as a member it is needed until those that
    /// stay have removed it. Returns the entry that did so.
    pub(super) async fn removed_before(
        &mut self,
        running: &mut RunningReplica,
        until: Instant,
    ) -> Result<Option<LogIndex>, ServerError> {
        let Some(kubernetes) = &self.joined.kubernetes else {
            sleep_until(until).await;
            return Ok(None);
        };
        let Listening { config, service, .. } = &self.joined.listening;
        let delay = until.saturating_duration_since(Instant::now());
        let mut wait = ExitWait::new(driver::now(), delay, config.name.as_str(), config.raft.rules.into());
        let mut reported = false;
        loop {
            let fate = kubernetes.fate().await;
            let (now, replica, state) =
                (driver::now(), replica_facts(&self.handle.status()), service.oversight.state());
            wait.note(now, fate);
            let takes_clients = wait.takes_clients(now, &replica, &state);
            service.set_waiting((!takes_clients).then(|| STOPPING.to_owned()));
            if wait.may_exit(now, &replica, &state) {
                return Ok(None);
            }
            if (takes_clients || wait.is_surplus()) && !std::mem::replace(&mut reported, true) {
                if wait.is_surplus() {
                    tracing::info!("the StatefulSet was scaled down: waiting to be removed from the cluster");
                } else {
                    tracing::warn!(
                        "the quorum needs this member: waiting for the Kubernetes API to tell why its pod stops"
                    );
                }
            }
            tokio::select! {
                () = sleep(ExitWait::INTERVAL) => {}
                failure = running.failed() => match failure {
                    ReplicaFailure::Removed { index } => return Ok(Some(index)),
                    failure => return Err(failure.into()),
                },
                Some(dismissal) = self.supervision.dismissals.recv() => match dismissal.ending {
                    Ending::Removed(index) => return Ok(Some(index)),
                    Ending::Exit => return Ok(None),
                    // The next start finds it again.
                    _ => {}
                },
            }
        }
    }

    /// Ends the replica with its last flush, then the peer port. Nothing else uses the data directory then.
    pub(super) async fn stop(self, running: RunningReplica) -> Result<Lock, ServerError> {
        self.stop_despite(running, |_, _| false).await
    }

    /// The same before the state is opened anew or set aside, so that its errors no longer matter.
    pub(super) async fn abandon(self, running: RunningReplica) -> Result<Lock, ServerError> {
        self.stop_despite(running, is_state_error).await
    }

    async fn stop_despite(
        self,
        running: RunningReplica,
        is_harmless: fn(&Path, &StorageError) -> bool,
    ) -> Result<Lock, ServerError> {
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
            Err(ReplicaFailure::Storage(error))
                if is_harmless(&self.joined.listening.config.data_dir, &error) =>
            {
                Ok(self.lock)
            }
            Err(failure) => Err(failure.into()),
        }
    }
}
