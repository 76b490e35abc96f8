//! The phase between two lives of a node whose data is damaged. It serves only its clients' probes, and carries out what
//! [`RepairCase::judge`] decides.

mod consulting;
mod running;

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kuberaft_core::internal::{RepairKind, RepairRecord};
use kuberaft_types::internal::Backoff;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::consulting::{Patient, PeerCouncil};
pub(super) use self::running::RepairWatch;
use super::addresses::{PeerAddresses, initial_cluster};
use super::kubernetes::{self, Kubernetes, PodSecret};
use super::listen::Listeners;
use super::listening::Listening;
use super::signals::Signals;
use super::{NodeExit, ProcessContext, ServerError};
use crate::config::NodeSettings;
use crate::driver::{ReplicaFailure, unix_ms};
#[cfg(doc)]
use crate::membership::internal::RepairCase;
use crate::membership::internal::{Loss, RepairAction, RepairGuard};
use crate::replica::snapshot::ReceivedSnapshot;
use crate::storage::data_dir::internal::{
    DamagedData, Examination, examine, record_repairs, recorded_repairs,
};
use crate::storage::wal::Options;
use crate::storage::{Checkpoint, StorageError};
use crate::transport::Asker;
use crate::transport::internal::{ask_for_change, fetch_state};
use crate::types::NodeId;

/// How long the others get to elect a leader or to come back. Then the exit code tells the supervisor, which may try again.
const PATIENCE: Duration = Duration::from_secs(15);
/// The same while they are known to be starting, or to be busy with another member.
const PATIENCE_MAX: Duration = Duration::from_mins(10);
const ROUND_INTERVAL: Duration = Duration::from_millis(300);
const FAILURES_MAX: usize = 5;

/// Why a life has ended in a repair.
pub(super) enum RepairCause {
    /// The process ends with this error if no repair is safe.
    Damage(ServerError),
    /// The leader's snapshot does not fit next to the state.
    NoRoom,
}

impl RepairCause {
    /// Gives back an error that no repair is meant for.
    pub(super) fn of(error: ServerError, repairs: bool) -> Result<Self, ServerError> {
        match error {
            ServerError::Storage(StorageError::Damaged(_))
            | ServerError::Replica(
                ReplicaFailure::Storage(StorageError::Damaged(_)) | ReplicaFailure::DataLost,
            ) if repairs => Ok(Self::Damage(error)),
            error => Err(error),
        }
    }

    /// Unlike the error, it gives no advice.
    fn describe(&self) -> String {
        match self {
            Self::Damage(
                ServerError::Storage(StorageError::Damaged(damage))
                | ServerError::Replica(ReplicaFailure::Storage(StorageError::Damaged(damage))),
            ) => format!("the data directory is damaged: {damage}"),
            Self::Damage(_) => "the log is missing entries that this node acknowledged".into(),
            Self::NoRoom => "the leader's snapshot does not fit next to this node's outdated state".into(),
        }
    }

    /// Returns how the node goes on without a repair.
    pub(super) fn unrepaired(self, why: Option<&str>) -> Result<(), ServerError> {
        let Self::Damage(mut error) = self else { return Ok(()) };
        if let Some(why) = why {
            tracing::error!("this member cannot repair itself, because {why}");
            if let ServerError::Storage(StorageError::Damaged(damage))
            | ServerError::Replica(ReplicaFailure::Storage(StorageError::Damaged(damage))) = &mut error
            {
                damage.what = format!("{}. This member cannot repair itself, because {why}", damage.what);
            }
        }
        Err(error)
    }
}

/// Refuses a start under an ID whose removal may be under way. The damage need not show a second time.
pub(super) fn check_not_replaced(config: &NodeSettings) -> Result<(), StorageError> {
    if config.repairs && recorded_repairs(&config.data_dir).successor.is_some() {
        return Err(StorageError::damaged(
            &config.data_dir,
            "the replacement of this member was interrupted",
        ));
    }
    Ok(())
}

pub(super) async fn run(
    config: NodeSettings,
    (listeners, cause): (Listeners, RepairCause),
    process: &ProcessContext<'_>,
    signals: &mut Signals,
) -> Result<NodeExit, ServerError> {
    let (node, ports) = Listening::start(config, &listeners, process)?;
    let exit = tokio::select! {
        repaired = Box::pin(node.repair(cause)) => repaired.map(|()| NodeExit::Again(listeners))?,
        signal = signals.next() => {
            tracing::info!(signal, "stopping during a repair, which the next start takes up");
            NodeExit::Stopped
        }
    };
    ports.close().await;
    Ok(exit)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, ServerError> {
    Ok(spawn_blocking(work).await.map_err(io::Error::other)??)
}

impl Listening {
    async fn repair(&self, cause: RepairCause) -> Result<(), ServerError> {
        let (config, what) = (&self.config, cause.describe());
        tracing::warn!("trying a repair, because {what}");
        self.service.set_waiting(Some("repairing its data: examining the data directory".into()));
        let reason = if matches!(cause, RepairCause::NoRoom) { "StateOutdated" } else { "DataDamaged" };
        kubernetes::publish(config, reason, format!("trying a repair, because {what}")).await;
        let examination = self.examine().await?;
        let mut record = recorded_repairs(&config.data_dir);
        let mut data = match examination {
            Examination::Unrepairable => return cause.unrepaired(None),
            Examination::LogRestarted(_lock) => {
                self.finish(RepairKind::Log, &mut record).await;
                return Ok(());
            }
            Examination::Incomplete(data) => data,
        };
        if record.successor.is_some()
            || matches!(cause, RepairCause::Damage(ServerError::Replica(ReplicaFailure::DataLost)))
        {
            data.loss = Loss::Promises;
        }
        let kubernetes = match &config.kubernetes {
            Some(settings) => Some(Kubernetes::connect(settings, &self.tasks).await?),
            None => None,
        };
        let waits = |why| self.service.set_waiting(Some(why));
        let secret = PodSecret::wait(config, kubernetes.as_ref(), &self.metrics, &self.tasks, waits).await?;
        let (listed, pods) =
            (initial_cluster(config)?.and(&record.contacts), kubernetes.as_ref().map(Kubernetes::addresses));
        let addresses = PeerAddresses::new(listed, &config.extras.listed_urls, self.directory.clone(), pods);
        data.configuration.iter().for_each(|known| addresses.configure(known));
        let asker = Asker {
            local: &self.local(data.owner.node_id),
            cluster_id: data.owner.cluster_id,
            resolver: &addresses.known_resolver(),
            settings: &self.peer_settings(secret.as_ref()),
            pod_uid: None,
        };
        let council = PeerCouncil { config, asker, addresses: &addresses, kubernetes: kubernetes.as_ref() };
        let patient = Patient {
            loss: data.loss,
            committed: data.committed,
            discards_state: matches!(cause, RepairCause::NoRoom),
            is_running: false,
            record,
        };
        let mut treatment = Treatment { node: self, council, patient, data: data.into() };
        let Some(why) = treatment.run().await? else { return Ok(()) };
        // The others would blame the member of which this node is a copy.
        let is_copy = why == RepairGuard::Running.to_string();
        if !treatment.patient.discards_state && !is_copy {
            treatment.council.ask(&why).await;
        }
        cause.unrepaired(Some(&why))
    }

    async fn examine(&self) -> Result<Examination, ServerError> {
        let root = self.config.data_dir.clone();
        let options = Options { segment_bytes: self.config.log_segment_bytes, ..Options::default() };
        blocking(move || {
            // The last life's peer port holds the directory until its connections have closed.
            let mut pauses = Backoff::LOCAL.within(PATIENCE).map(std::thread::sleep);
            examine(&root, options, &mut |_| {
                pauses.next().map_or(ControlFlow::Break(()), ControlFlow::Continue)
            })
        })
        .await
    }

    async fn finish(&self, kind: RepairKind, record: &mut RepairRecord) {
        record.add(kind, 1, unix_ms());
        if let Err(error) = store_record(&self.config, record).await {
            tracing::warn!(%error, "cannot store the record of repairs");
        }
        announce(&self.config, kind).await;
    }
}

async fn store_record(config: &NodeSettings, record: &RepairRecord) -> Result<(), ServerError> {
    let (root, record) = (config.data_dir.clone(), record.clone());
    blocking(move || record_repairs(&root, &record)).await
}

async fn announce(config: &NodeSettings, kind: RepairKind) {
    let note = format!("{} {}; check its disk", config.name, kind.deed());
    tracing::warn!(kind = kind.as_str(), "repaired: node {note}");
    kubernetes::publish(config, "Repaired", note).await;
}

/// A repair that needs the other members.
struct Treatment<'a> {
    node: &'a Listening,
    council: PeerCouncil<'a>,
    patient: Patient,
    data: Arc<DamagedData>,
}

impl Treatment<'_> {
    /// Returns why it gives up, if it does.
    async fn run(&mut self) -> Result<Option<String>, ServerError> {
        let (begun, mut hopeful_at, mut failures) = (Instant::now(), Instant::now(), 0);
        loop {
            let (judgement, is_any_starting) = self.council.judge(&mut self.patient).await?;
            match judgement {
                Ok(action) => match self.take(action).await? {
                    ControlFlow::Break(()) => return Ok(None),
                    ControlFlow::Continue(Some(why)) if failures == FAILURES_MAX => return Ok(Some(why)),
                    ControlFlow::Continue(failure) => {
                        failures +=
                            usize::from(failure.inspect(|why| tracing::warn!("{why}; retrying")).is_some());
                        hopeful_at = Instant::now();
                    }
                },
                Err(guard) => {
                    let is_progressing = is_any_starting || guard.is_progressing();
                    if is_progressing && begun.elapsed() < PATIENCE_MAX {
                        hopeful_at = Instant::now();
                    }
                    if guard.is_final() || hopeful_at.elapsed() > PATIENCE {
                        return Ok(Some(guard.to_string()));
                    }
                    self.say(&format!("waiting, because {guard}"));
                }
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    fn say(&self, what: &str) {
        self.node.service.set_waiting(Some(format!("repairing its data: {what}")));
    }

    /// Breaks once the node can start, and otherwise returns what has failed, if anything.
    async fn take(&mut self, action: RepairAction) -> Result<ControlFlow<(), Option<String>>, ServerError> {
        let config = &self.node.config;
        match action {
            RepairAction::Fetch { leader, leader_id } => self.fetch(&leader, leader_id).await,
            RepairAction::Replace { leader, successor, change, expected } => {
                self.say("asking the leader to replace this member");
                self.patient.record.successor = Some(successor);
                store_record(config, &self.patient.record).await?;
                let refusal = ask_for_change(&self.council.asker, &leader, change, expected).await.err();
                Ok(ControlFlow::Continue(
                    refusal.map(|error| format!("the leader did not replace it: {error}")),
                ))
            }
            RepairAction::SetAside { removed_by, successor } => {
                let (data, name, mut record) =
                    (Arc::clone(&self.data), config.name.to_string(), self.patient.record.clone());
                record.successor = None;
                record.add(RepairKind::Replacement, 1, unix_ms());
                blocking(move || data.set_aside(&name, removed_by, successor, &record)).await?;
                announce(config, RepairKind::Replacement).await;
                Ok(ControlFlow::Break(()))
            }
        }
    }

    async fn fetch(
        &mut self,
        leader: &str,
        id: NodeId,
    ) -> Result<ControlFlow<(), Option<String>>, ServerError> {
        self.say(&format!("fetching the state of {leader}"));
        let (data, discards) = (Arc::clone(&self.data), self.patient.discards_state);
        let staging =
            blocking(move || discards.then(|| data.discard_state()).transpose().and_then(|_| data.stage()))
                .await?;
        let ReceivedSnapshot { snapshot, revision, staging } =
            match fetch_state(&self.council.asker, (leader, id), staging).await {
                Ok(received) => received,
                Err(error) => {
                    return Ok(ControlFlow::Continue(Some(format!(
                        "the state of {leader} could not be fetched: {error}"
                    ))));
                }
            };
        let checkpoint = Checkpoint {
            applied: snapshot.position,
            time: snapshot.time,
            revision,
            configuration: snapshot.configuration,
            configuration_index: snapshot.configuration_index,
            installed: true,
        };
        let data = Arc::clone(&self.data);
        blocking(move || data.install(staging, &checkpoint)).await?;
        self.node.finish(RepairKind::Snapshot, &mut self.patient.record).await;
        Ok(ControlFlow::Break(()))
    }
}
