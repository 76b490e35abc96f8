//! A replica and a client of the source, as the follower's tasks see them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_backup::etcd_hash;
use kuberaft_backup::follow::ports::{FollowEvent, FollowHost};
use kuberaft_backup::follow::{FollowError, FollowTask};
use kuberaft_core::kv::access::{AccessChange, AccessError, Principal};
use kuberaft_core::kv::follow::{FollowChange, FollowState, FollowStep};
use kuberaft_core::kv::{ABRIDGED_LEVEL, AbridgedRevision, Submission, SubmitError, View, Work};
use kuberaft_runtime::driver::{Handle, Refusal, WriteSource};
use kuberaft_types::{ClusterId, Revision};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use crate::service::RequestError;
use crate::service::proposals::compression::{compressed, may_compress};
use crate::source::{SourceClient, SourceConnection};

const TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::service) struct Follower {
    pub(super) replica: Handle,
    pub(in crate::service) source: Arc<SourceClient>,
    is_interval_set: bool,
    compresses: bool,
    /// The ID of somebody else's fence at the source.
    pub(super) source_fence: Mutex<Option<u64>>,
    /// The origin of [`FollowHost::now`].
    pub(super) started: Instant,
    progress: Mutex<FollowProgress>,
    /// How many revisions came from this member's clients, by the Unix second that the log gives them.
    pub(super) forwarded: Mutex<BTreeMap<u64, u64>>,
}

/// What this member has seen since it became the leader.
#[derive(Default)]
pub(super) struct FollowProgress {
    pub(super) since: Duration,
    pub(super) source_revision: Option<Revision>,
    pub(super) current_as_of: Option<Duration>,
    pub(super) problems: BTreeMap<FollowTask, FollowError>,
}

impl Follower {
    pub(super) fn new(
        replica: Handle,
        source: Arc<SourceClient>,
        is_interval_set: bool,
        compresses: bool,
    ) -> Self {
        Self {
            replica,
            source,
            is_interval_set,
            compresses,
            source_fence: Mutex::default(),
            started: Instant::now(),
            progress: Mutex::default(),
            forwarded: Mutex::default(),
        }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, FollowProgress> {
        self.progress.lock()
    }

    pub(super) fn forget_progress(&self) {
        *self.progress() = FollowProgress { since: self.now(), ..FollowProgress::default() };
    }

    /// Returns whether `holds` has become true in time. It is checked after each change of the revision or of the phase.
    async fn until(&self, time: Duration, holds: impl Fn() -> bool) -> bool {
        let mut changes = self.replica.revision();
        let waiting = async {
            while !holds() {
                if changes.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        timeout(time, waiting).await.is_ok()
    }

    async fn submit(&self, change: AccessChange) -> Result<(), FollowError> {
        let mut entry =
            Submission { principal: Some(Principal::Member), shown: Vec::new(), work: Work::Access(change) }
                .encode();
        if may_compress(self.compresses, &self.replica, &entry) {
            entry = compressed(entry).await;
        }
        match self.replica.submit(WriteSource::System, entry, TIMEOUT).await.map_err(delayed)? {
            Err(SubmitError::Denied { refusal: AccessError::WrongPhase, .. }) => Err(FollowError::Superseded),
            Err(error) => Err(FollowError::Blocked(error.to_string())),
            Ok(_) => Ok(()),
        }
    }
}

fn delayed(refusal: Refusal) -> FollowError {
    FollowError::Delayed(RequestError::from(refusal).to_string())
}

impl FollowHost for Follower {
    type Source = SourceConnection;

    fn stretches_verification(&self) -> bool {
        !self.is_interval_set
    }

    async fn is_login_refused(&self) -> bool {
        self.source.is_login_refused().await
    }

    async fn propose_abridged(&self, revision: AbridgedRevision) -> Result<(), FollowError> {
        if self.replica.feature_level() < ABRIDGED_LEVEL {
            return Err(FollowError::Blocked(format!(
                "following has paused, because revision {} of the source needs feature level {ABRIDGED_LEVEL}: upgrade all members, \
                 and run `kuberaft member finalize-upgrade`",
                revision.revision()
            )));
        }
        self.submit(AccessChange::FollowAbridged(revision.into())).await
    }

    async fn connect(&self, expected: Option<ClusterId>) -> Result<SourceConnection, FollowError> {
        let source = self.source.connect(expected).await?;
        if !source.is_continuous() {
            let view = self.view().await?;
            // A stopped follower must still be able to lift its fence.
            if view.access().follow().following().is_some_and(|link| link.fault.is_none()) {
                source.check_continuity(&view).await?;
            }
        }
        Ok(source)
    }

    fn cluster_id(&self) -> ClusterId {
        self.replica.identity().0
    }

    async fn view(&self) -> Result<View, FollowError> {
        self.replica
            .store()
            .map(|store| store.view())
            .ok_or_else(|| FollowError::Delayed(kuberaft_core::supervisor::LOADING.into()))
    }

    fn state(&self) -> FollowState {
        self.replica.access().access().follow().clone()
    }

    fn revision(&self) -> Revision {
        self.replica.summary().revision
    }

    async fn barrier(&self) -> Result<(), FollowError> {
        self.replica.read_barrier(TIMEOUT).await.map_err(delayed)
    }

    async fn reach(&self, revision: Revision) -> Result<(), FollowError> {
        if self.until(TIMEOUT, || self.revision() >= revision).await {
            Ok(())
        } else {
            Err(FollowError::Delayed(format!("this cluster is more than {TIMEOUT:?} behind its source")))
        }
    }

    async fn propose(&self, change: FollowChange) -> Result<(), FollowError> {
        let is_routine = matches!(
            change,
            FollowChange::Mirror(_) | FollowChange::Compact(_) | FollowChange::Step(_, FollowStep::Leases(_))
        );
        let line = (!is_routine).then(|| change.to_string());
        self.submit(AccessChange::Follow(change.into())).await?;
        if let Some(step) = line {
            tracing::info!(step, "the follower has taken a step");
        }
        Ok(())
    }

    async fn hash(&self, view: View, at: Revision) -> Result<u32, FollowError> {
        let hashed = spawn_blocking(move || etcd_hash(&view, at)).await;
        hashed
            .ok()
            .and_then(Result::ok)
            .ok_or_else(|| FollowError::Delayed(format!("cannot hash revision {at}")))
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn pause_within(&self, epoch: Option<u64>, time: Duration) {
        self.until(time, || {
            self.replica.access().access().follow().following().map(|link| link.epoch) != epoch
        })
        .await;
    }

    fn observe(&self, event: FollowEvent) {
        let mut progress = self.progress();
        match event {
            FollowEvent::SourceAt(revision) => progress.source_revision = Some(revision),
            FollowEvent::CurrentAsOf(time) => progress.current_as_of = progress.current_as_of.max(Some(time)),
            // Apply finds some faults itself, and they last.
            FollowEvent::Outcome(task, error) => {
                match self.state().following().and_then(|link| link.fault).map(FollowError::Fault).or(error) {
                    Some(error) => {
                        let kind = std::mem::discriminant(&error);
                        if !progress.problems.values().any(|known| std::mem::discriminant(known) == kind) {
                            tracing::warn!("{error}");
                        }
                        progress.problems.insert(task, error);
                    }
                    None => drop(progress.problems.remove(&task)),
                }
            }
        }
    }
}
