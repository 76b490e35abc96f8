//! The supervisor's actions that wait for a disk, a peer or the store's lock. Each one runs as a task of its own.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::supervisor::{DiskBudget, Errand, News, RoomMeasure};
use kuberaft_node::service::Service;
use kuberaft_replica::storage::data_dir::{record_notes, record_repairs, state_bytes, works_again};
use kuberaft_replica::storage::files::OsFiles;
use kuberaft_replica::storage::space::free_bytes;
use kuberaft_replica::storage::{StorageError, closed_segment_bytes, kept_aside};
use kuberaft_runtime::driver::{Change, Handle, SupervisedReplica};
use kuberaft_types::NodeId;
use kuberaft_types::internal::Finding;
use tokio::runtime;
use tokio::task::spawn_blocking;

use super::Halted;
use super::place::PlaceWatch;
use crate::config::NodeSettings;
use crate::k8s::Announcer;
use crate::lifecycle::joining::Joining;
use crate::lifecycle::overtaken::WitnessCalls;
use crate::lifecycle::{kubernetes, repair};

/// Long, so that a learner that is always some seconds behind still gets to serve stale reads.
const PROBE_TIMEOUT: Duration = Duration::from_mins(1);
/// The core gives up a transfer after an election timeout. This only bounds the wait for its outcome, and for that of a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Errands {
    pub(super) replica: Handle,
    pub(super) service: Arc<Service>,
    pub(super) calls: WitnessCalls,
    config: NodeSettings,
    place: PlaceWatch,
    announcer: Option<Announcer>,
    client_io: runtime::Handle,
}

impl Errands {
    pub(super) fn new(node: &Joining, replica: Handle) -> Self {
        Self {
            place: PlaceWatch::new(node, replica.clone()),
            replica,
            service: Arc::clone(&node.listening.service),
            calls: node.inquiry.calls.clone(),
            config: node.listening.config.clone(),
            announcer: node.kubernetes.as_ref().map(kubernetes::Kubernetes::announcer),
            client_io: runtime::Handle::current(),
        }
    }

    /// Heartbeats must not wait for the store's lock, and a probe must not wait for clients: overload is not sickness.
    pub(super) fn runtime_for(&self, errand: &Errand) -> runtime::Handle {
        match errand {
            Errand::Probe | Errand::Transfer(_) => runtime::Handle::current(),
            _ => self.client_io.clone(),
        }
    }

    pub(super) async fn run(self: Arc<Self>, errand: Errand) -> Result<Option<News>, Halted> {
        let replica = &self.replica;
        Ok(Some(match errand {
            Errand::Probe => {
                News::Probed(replica.read_barrier(PROBE_TIMEOUT).await.ok().map(|()| replica.applied_index()))
            }
            Errand::Survey => News::Surveyed(self.service.health.survey_now()),
            Errand::Verify => News::Verified(
                self.blocking(|own| Ok(SupervisedReplica(&own.replica).verify())).await == Some(true),
            ),
            Errand::MeasureRoom => News::RoomMeasured(self.blocking(Self::measure_room).await),
            Errand::Reread(path) => {
                News::Reread(self.blocking(move |_| Ok(works_again(&path))).await == Some(true))
            }
            Errand::Ask { name, attempt } => {
                News::Answered { testimony: self.place.ask(&name, attempt).await.map(Box::new), name }
            }
            Errand::CheckPlace { known, rejoins } => {
                News::PlaceChecked { has_problem: self.place.check(&known, rejoins).await? }
            }
            Errand::ReadLatch => self.place.read_latch().await.map(|()| News::LatchRead)?,
            Errand::RaiseLevel { level, expected } => {
                let change = Change { feature_level: Some(level), ..Change::default() };
                match replica.change_members(change, Some(expected), CHANGE_TIMEOUT).await {
                    Ok(index) => {
                        tracing::info!(%level, index = index.0, "raised the cluster's feature level");
                    }
                    Err(error) => tracing::debug!(%error, "the feature level is not raised now"),
                }
                News::LevelRaised
            }
            Errand::Store { notes, record } => {
                let store = move |own: &Self| {
                    let root = &own.config.data_dir;
                    notes.map_or(Ok(()), |notes| record_notes(root, &notes))?;
                    record.map_or(Ok(()), |record| record_repairs(root, &record))
                };
                News::Stored(self.blocking(store).await.is_some())
            }
            Errand::Transfer(to) => return Ok(self.hand_over(to).await),
            Errand::Announce(kind) => {
                repair::announce(&self.config, kind).await;
                return Ok(None);
            }
        }))
    }

    async fn blocking<T: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    ) -> Option<T> {
        let result = spawn_blocking(move || work(&self)).await.ok()?;
        result
            .inspect_err(|error| tracing::debug!(%error, "a background task of the supervisor has failed"))
            .ok()
    }

    fn measure_room(&self) -> Result<RoomMeasure, StorageError> {
        let root = &self.config.data_dir;
        let wal = root.join("data/wal");
        // A log on a disk of its own stands in the way of a snapshot only once that disk is short.
        let is_log_in_the_way = !wal.is_symlink()
            || free_bytes(&wal)? < DiskBudget::new(self.config.driver.disk_reserve_bytes).background_floor()
            || device_of(&wal)? == device_of(root)?;
        Ok(RoomMeasure {
            free_bytes: free_bytes(root)?,
            reserve_bytes: self.config.driver.disk_reserve_bytes,
            state_bytes: state_bytes(root)?,
            log_bytes: if is_log_in_the_way { closed_segment_bytes(&OsFiles, &wal)? } else { 0 },
            // They only explain a finding, and somebody may be deleting them.
            set_aside: kept_aside(root).unwrap_or_default(),
        })
    }

    async fn hand_over(&self, to: NodeId) -> Option<News> {
        let successor = self.replica.status().configuration.member(to).map(|member| member.name.clone());
        tracing::warn!(successor, "this leader is slow, stalled or without a state: transferring leadership");
        if let Err(refusal) = self.replica.transfer_leadership(Some(to), CHANGE_TIMEOUT).await {
            tracing::info!("leadership was not handed over: {refusal}");
        }
        None
    }

    /// Logs the beginning and the end of findings that have lasted.
    pub(super) fn report(&self, begun: &[Finding], ended: &[Finding]) {
        for finding @ Finding { code, summary, advice, .. } in begun {
            tracing::warn!(code, "{summary} {advice}");
            if let Some(announcer) = &self.announcer {
                kubernetes::announce_finding(
                    announcer,
                    finding,
                    &self.replica.status(),
                    &self.service.node.name,
                );
            }
        }
        for Finding { code, summary, .. } in ended {
            tracing::info!(code, "resolved: {summary}");
        }
    }
}

fn device_of(path: &Path) -> Result<u64, StorageError> {
    let found = path.metadata();
    Ok(found.map_err(|source| StorageError::Disk { operation: "stat", path: path.to_owned(), source })?.dev())
}
