//! The phase between two lives of a node whose replica cannot start. It serves only its clients' probes, and carries out the plan that
//! a [`Diagnosis`] gives.

mod replacing;

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use kuberaft_core::health::{RepairKind, RepairRecord};
use kuberaft_core::supervisor::{Diagnosis, DiskFault, EarlierStarts, Loss, RepairPlan};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::data_dir::{
    DamageSigns, Examination, examine, is_read_error, is_state_error, record_repairs, recorded_repairs,
    takes_new_files,
};
use kuberaft_replica::storage::wal::Options;
use kuberaft_runtime::driver::{ReplicaFailure, unix_ms};
use kuberaft_types::internal::Backoff;
use tokio::task::spawn_blocking;

use super::addresses::initial_cluster;
use super::listen::Listeners;
use super::listening::Listening;
use super::signals::Signals;
use super::{NodeExit, ProcessContext, ServerError, kubernetes};
use crate::config::NodeSettings;

/// The last life's peer port holds the directory until its connections have closed.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// A read error counts as damage once so many starts in a row have met one, with this pause between them.
pub(super) const UNREADABLE_STARTS: usize = 3;
const UNREADABLE_PAUSE: Duration = Duration::from_secs(2);

/// Why a life has ended in a repair.
pub(super) enum RepairCause {
    /// The process ends with this error if no repair is safe.
    Damage(ServerError),
    /// The same for a start that could not read a file, or write its state.
    Unreadable(StorageError),
    /// The leader's snapshot does not fit next to the state, and the leader has verified its own.
    NoRoom,
}

/// Why a life begins without a state.
#[derive(Clone)]
pub(super) struct Stateless {
    pub(super) fault: Option<DiskFault>,
}

/// What a life takes over from those before it.
pub(super) struct Restart {
    /// If not, it starts with a stand-in.
    pub(super) has_state: bool,
    pub(super) earlier: EarlierStarts,
}

impl RepairCause {
    /// Takes the error of a start in the directory `root`. Gives it back if no repair is meant for it.
    pub(super) fn of_start(error: ServerError, repairs: bool, root: &Path) -> Result<Self, ServerError> {
        match error {
            _ if !repairs => Err(error),
            ServerError::Storage(StorageError::Damaged(_))
            | ServerError::Replica(
                ReplicaFailure::Storage(StorageError::Damaged(_)) | ReplicaFailure::DataLost,
            ) => Ok(Self::Damage(error)),
            ServerError::Storage(error) if is_read_error(&error) || is_state_error(root, &error) => {
                Ok(Self::Unreadable(error))
            }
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
            Self::Unreadable(error) => {
                format!("a file cannot be read or written although the disk takes new ones ({error})")
            }
            Self::NoRoom => "the leader's snapshot does not fit next to this node's outdated state".into(),
        }
    }

    /// Returns how the node goes on without a repair.
    pub(super) fn unrepaired(self, why: Option<&str>) -> Result<(), ServerError> {
        let error = match self {
            Self::Damage(error) => error,
            Self::Unreadable(error) => error.into(),
            Self::NoRoom => return Ok(()),
        };
        Err(match why {
            Some(why) => explained(error, why),
            None => error,
        })
    }
}

/// Logs why a member cannot repair itself, and adds that to the error with which it exits.
pub(super) fn explained(mut error: ServerError, why: &str) -> ServerError {
    tracing::error!("this member cannot repair itself, because {why}");
    if let ServerError::Storage(StorageError::Damaged(damage))
    | ServerError::Replica(ReplicaFailure::Storage(StorageError::Damaged(damage))) = &mut error
    {
        damage.what = format!("{}. This member cannot repair itself, because {why}", damage.what);
    }
    error
}

/// Refuses a start under an ID whose removal may be under way, or which is another process's. The cause need not show a second time.
pub(super) fn check_not_replaced(config: &NodeSettings) -> Result<(), StorageError> {
    let what = match recorded_repairs(&config.data_dir) {
        _ if !config.repairs => return Ok(()),
        record if record.is_copy => "another process has run as this member",
        record if record.successor.is_some() => "the replacement of this member was interrupted",
        _ => return Ok(()),
    };
    Err(StorageError::damaged(&config.data_dir, what))
}

/// Runs the phase, for the `attempt`th time in a row.
pub(super) async fn run(
    config: NodeSettings,
    (listeners, cause): (Listeners, RepairCause),
    attempt: usize,
    process: &ProcessContext<'_>,
    signals: &mut Signals,
) -> Result<NodeExit, ServerError> {
    let (node, ports) = Listening::start(config, &listeners, process)?;
    let exit = tokio::select! {
        next = Box::pin(node.repair(cause, attempt)) => match next? {
            Some(stateless) => NodeExit::WithoutState(listeners, stateless),
            None => NodeExit::Again(listeners),
        },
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
    async fn repair(&self, cause: RepairCause, attempt: usize) -> Result<Option<Stateless>, ServerError> {
        let (config, what) = (&self.config, cause.describe());
        let again = |()| None;
        self.service.set_waiting(Some("repairing its data: examining the data directory".into()));
        if let RepairCause::Unreadable(error) = &cause {
            let root = config.data_dir.clone();
            if !blocking(move || Ok(takes_new_files(&root))).await? {
                return cause.unrepaired(None).map(again);
            }
            if attempt < UNREADABLE_STARTS {
                tracing::warn!(%error, "starting again, in case the error passes");
                tokio::time::sleep(UNREADABLE_PAUSE).await;
                return Ok(None);
            }
        }
        tracing::warn!("trying a repair, because {what}");
        let reason = if matches!(cause, RepairCause::NoRoom) { "StateOutdated" } else { "DataDamaged" };
        kubernetes::publish(config, reason, format!("trying a repair, because {what}")).await;
        let examination = self.examine(&cause).await?;
        let mut record = recorded_repairs(&config.data_dir);
        let data = match examination {
            Examination::Unrepairable => return cause.unrepaired(None).map(again),
            Examination::LogRestarted(_lock) => {
                record.add(RepairKind::Log, 1, unix_ms());
                if let Err(error) = store_record(config, &record).await {
                    tracing::warn!(%error, "cannot store the record of repairs");
                }
                announce(config, RepairKind::Log).await;
                return Ok(None);
            }
            Examination::Incomplete(data) => data,
        };
        let has_gone_back =
            matches!(cause, RepairCause::Damage(ServerError::Replica(ReplicaFailure::DataLost)));
        let diagnosis = Diagnosis {
            node_id: data.owner.node_id,
            loss: if has_gone_back { Loss::Promises } else { data.loss },
            configuration: data.configuration.as_deref(),
            record: &record,
            has_listed_peers: config.kubernetes.is_some() || initial_cluster(config)?.members().len() > 1,
            planted: config.raft.rules.into(),
        };
        let why = match diagnosis.plan() {
            RepairPlan::StartWithoutState => {
                if matches!(cause, RepairCause::NoRoom) {
                    blocking(move || data.discard_state()).await?;
                }
                let fault =
                    if let RepairCause::Unreadable(error) = &cause { error.disk_fault() } else { None };
                return Ok(Some(Stateless { fault }));
            }
            RepairPlan::GiveUp(guard) => Some(guard.to_string()),
            RepairPlan::Replace => replacing::run(self, data, record).await?,
        };
        why.map_or(Ok(()), |why| cause.unrepaired(Some(&why))).map(again)
    }

    async fn examine(&self, cause: &RepairCause) -> Result<Examination, ServerError> {
        let root = self.config.data_dir.clone();
        let options = Options { segment_bytes: self.config.log_segment_bytes, ..Options::default() };
        let signs = if matches!(cause, RepairCause::Unreadable(_)) {
            DamageSigns::ContentAndReadErrors
        } else {
            DamageSigns::Content
        };
        blocking(move || {
            let mut pauses = Backoff::LOCAL.within(LOCK_TIMEOUT).map(std::thread::sleep);
            examine(&root, (options, signs), &mut |_| {
                pauses.next().map_or(ControlFlow::Break(()), ControlFlow::Continue)
            })
        })
        .await
    }
}

async fn store_record(config: &NodeSettings, record: &RepairRecord) -> Result<(), ServerError> {
    let (root, record) = (config.data_dir.clone(), record.clone());
    blocking(move || record_repairs(&root, &record)).await
}

pub(super) async fn announce(config: &NodeSettings, kind: RepairKind) {
    let note = format!("{} {}; check its disk", config.name, kind.deed());
    tracing::warn!(kind = kind.as_str(), "repaired: node {note}");
    kubernetes::publish(config, "Repaired", note).await;
}
