//! A member of the follower and a connection to the source, in the simulated world.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kuberaft_backup::etcd_hash;
use kuberaft_backup::follow::ports::{FollowEvent, FollowHost, FollowSource, SourceChanges, SourceHash};
use kuberaft_backup::follow::{FollowBug, FollowError};
use kuberaft_core::kv::access::Access;
use kuberaft_core::kv::follow::{FollowChange, FollowFault, FollowState, MirroredChange, MirroredRevision};
use kuberaft_core::kv::{AbridgedRevision, Keys, Row, RowChange, View};
use kuberaft_types::{ClusterId, LeaseId, Revision};

use super::world::{SOURCE_ID, SharedWorld, World};

const POLL: Duration = Duration::from_millis(25);

pub(super) struct SimMember {
    pub(super) world: SharedWorld,
    number: usize,
}

pub(super) struct SimSource(pub(super) SharedWorld);

impl SimMember {
    pub(super) fn any(shared: &SharedWorld) -> Self {
        let world = &mut *shared.lock();
        Self { world: shared.clone(), number: world.random.index(world.members.len()) }
    }

    async fn until(&self, time: Duration, holds: impl Fn() -> bool) -> Result<(), FollowError> {
        let end = self.now() + time;
        while !holds() {
            if self.now() >= end {
                return Err(FollowError::Delayed("the member lags".into()));
            }
            self.world.sleep(POLL).await;
        }
        Ok(())
    }
}

impl FollowHost for SimMember {
    type Source = SimSource;

    fn stretches_verification(&self) -> bool {
        false
    }

    async fn is_login_refused(&self) -> bool {
        false
    }

    async fn propose_abridged(&self, revision: AbridgedRevision) -> Result<(), FollowError> {
        Err(FollowFault::TooLarge(revision.revision()).into())
    }

    async fn connect(&self, _: Option<ClusterId>) -> Result<SimSource, FollowError> {
        if self.world.lock().fails() {
            Err(FollowError::Unreachable("a fault".into()))
        } else {
            Ok(SimSource(self.world.clone()))
        }
    }

    fn cluster_id(&self) -> ClusterId {
        ClusterId(2 << 40)
    }

    async fn view(&self) -> Result<View, FollowError> {
        Ok(self.world.lock().view_of(self.number).clone())
    }

    fn state(&self) -> FollowState {
        self.world.lock().view_of(self.number).access().follow().clone()
    }

    fn revision(&self) -> Revision {
        self.world.lock().view_of(self.number).revision()
    }

    async fn barrier(&self) -> Result<(), FollowError> {
        self.until(Duration::from_secs(1), || self.now() >= self.world.lock().members[self.number].0).await?;
        self.world.sleep(self.world.millis(1, 5)).await;
        Ok(())
    }

    async fn reach(&self, revision: Revision) -> Result<(), FollowError> {
        self.until(Duration::from_secs(2), || self.revision() >= revision).await
    }

    async fn propose(&self, change: FollowChange) -> Result<(), FollowError> {
        self.world.call(move |world| world.command(change)).await?;
        self.barrier().await
    }

    async fn hash(&self, view: View, at: Revision) -> Result<u32, FollowError> {
        Ok(etcd_hash(&view, at).expect("the member has reached it"))
    }

    fn now(&self) -> Duration {
        self.world.now()
    }

    async fn pause_within(&self, epoch: Option<u64>, time: Duration) {
        let _ = self.until(time, || self.state().following().map(|link| link.epoch) != epoch).await;
    }

    fn observe(&self, event: FollowEvent) {
        if let FollowEvent::Outcome(task, Some(error)) = event {
            self.world.lock().note(|| format!("member {}, {task:?}: {error}", self.number));
        }
    }

    fn bug(&self) -> Option<FollowBug> {
        self.world.lock().bug
    }
}

impl FollowSource for SimSource {
    async fn hash_of_large(&self) -> Result<SourceHash, FollowError> {
        self.hash().await
    }

    // A simulated source always honours its fence.
    async fn refuses_writes(&self) -> Result<bool, FollowError> {
        Ok(true)
    }

    async fn guards_users_when_fenced(&self) -> Result<bool, FollowError> {
        Ok(true)
    }

    fn cluster_id(&self) -> ClusterId {
        SOURCE_ID
    }

    async fn revision(&self) -> Result<Revision, FollowError> {
        self.0.call(|world| Ok(world.source.revision())).await
    }

    async fn compacted_beyond(&self, known: Revision) -> Result<Option<Revision>, FollowError> {
        self.0
            .call(move |world| {
                Ok(Some(world.source.compact_revision()).filter(|compacted| *compacted > known))
            })
            .await
    }

    async fn watch(&self, from: Revision) -> Result<SourceChanges, FollowError> {
        let next = |(shared, from): (SharedWorld, Revision)| async move {
            shared.sleep(shared.millis(1, 150)).await;
            while shared.lock().source.revision() < from {
                shared.sleep(POLL).await;
            }
            let (revisions, next) =
                shared.call(move |world| Ok((events(world, from)?, world.source.revision().next()))).await?;
            Ok(Some((revisions, (shared, next))))
        };
        Ok(stream::try_unfold((self.0.clone(), from), next).boxed())
    }

    async fn hash(&self) -> Result<SourceHash, FollowError> {
        let view = self.0.call(|world| Ok(world.source.view())).await?;
        let revision = view.revision();
        Ok(SourceHash {
            revision,
            compacted: view.compact_revision(),
            hash: etcd_hash(&view, revision).expect("it is the present"),
        })
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, FollowError> {
        self.0.call(|world| Ok(world.source.leases().map(|lease| lease.record().id).collect())).await
    }

    async fn granted_ttl(&self, id: LeaseId) -> Result<Option<u64>, FollowError> {
        self.0.call(move |world| Ok(world.source.lease(id).map(|lease| lease.record().ttl_seconds))).await
    }

    async fn users(&self, _: &Access) -> Result<Option<Access>, FollowError> {
        self.0.call(|world| Ok(Some(world.source.access().clone()))).await
    }

    async fn state(&self) -> Result<FollowState, FollowError> {
        Ok(FollowState::default())
    }

    async fn fences(&self) -> Result<Vec<u64>, FollowError> {
        self.0.call(|world| Ok(world.fences.iter().copied().collect())).await
    }

    async fn set_fence(&self, id: u64, is_raised: bool) -> Result<(), FollowError> {
        self.0
            .call(move |world| {
                world.note(|| format!("source: fence {id:x} is raised: {is_raised}"));
                world.fences.remove(&id);
                world.fences.extend(is_raised.then_some(id));
                Ok(())
            })
            .await
    }
}

fn events(world: &mut World, from: Revision) -> Result<Vec<MirroredRevision>, FollowError> {
    let view = world.source.view();
    let changes = view.changes(from).map_err(|_| FollowFault::Compacted(view.compact_revision()))?;
    let mut rows: Vec<&Row> = changes.map(RowChange::row).collect();
    let is_damaged = world.may_damage && rows.len() > 1 && world.fails();
    world.is_damaged |= is_damaged;
    let garbles = is_damaged && world.random.chance(500);
    if is_damaged && !garbles {
        rows.remove(world.random.index(rows.len() - 1));
    }
    let event = |row: &&Row| {
        if row.is_deletion() {
            return MirroredChange::Delete(Keys::One(row.shared_key()));
        }
        let value = if garbles { Bytes::new() } else { Bytes::copy_from_slice(row.value()) };
        MirroredChange::Put {
            key: row.shared_key(),
            value,
            lease: row.lease(),
            create_revision: row.create_revision(),
            version: row.version(),
        }
    };
    let revisions = rows.chunk_by(|a, b| a.mod_revision() == b.mod_revision());
    Ok(revisions
        .map(|rows| MirroredRevision {
            revision: rows[0].mod_revision(),
            changes: rows.iter().map(event).collect(),
        })
        .collect())
}
