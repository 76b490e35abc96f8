//! Clients of both clusters. Once one of them has seen a revision, no later request may see an earlier one.

use std::time::Duration;

use kuberaft_backup::follow::ports::FollowHost;
use kuberaft_backup::follow::{RequestKind, catch_up, route};
use kuberaft_core::kv::{Action, Condition, Keys, Op, Txn, Work};
use kuberaft_types::{LeaseId, Revision};

use super::ports::{SimMember, SimSource};
use super::world::{SharedWorld, World};

pub(super) async fn run(shared: SharedWorld) {
    loop {
        shared.sleep(shared.millis(1, 100)).await;
        let before = shared.lock().acknowledged;
        let Some(revision) = request(&shared).await else { continue };
        let mut world = shared.lock();
        world.check(revision >= before, "linearizable", || {
            format!("a client sees revision {revision} after {before}")
        });
        world.acknowledged = world.acknowledged.max(revision);
        world.operations += 1;
    }
}

async fn request(shared: &SharedWorld) -> Option<Revision> {
    let member = SimMember::any(shared);
    let deadline = shared.now() + Duration::from_secs(1);
    let work = Work::Command(action(&mut shared.lock()).into());
    let write = |SimSource(source)| {
        let work = work.clone();
        async move { source.call(move |world| world.write_source(work)).await }
    };
    let choice = shared.lock().random.below(3);
    match choice {
        0 => catch_up(&member, deadline).await.ok().map(|()| member.revision()),
        1 => write(SimSource(shared.clone())).await.ok(),
        _ => {
            let forwarded = route(&member, RequestKind::Write, deadline, write).await.ok()?;
            forwarded.or_else(|| shared.lock().commit(work).ok().map(|result| result.revision))
        }
    }
}

fn action(world: &mut World) -> Action {
    let key = format!("{}/{}", world.random.below(3), world.random.below(4));
    // Few IDs, so that they are granted again.
    let lease = LeaseId(world.random.between(1, 5));
    let put = Txn::put(key.clone().into(), world.random.next_u64().to_string().into(), Condition::Always);
    match world.random.below(10) {
        0 | 1 => Action::Grant { lease, ttl_seconds: world.random.between(1, 100) },
        2 => Action::Revoke(lease),
        3 => Txn {
            success: [Op::Delete(Keys::prefix(&key.as_bytes()[..1]))].into_iter().collect(),
            ..Txn::default()
        }
        .into(),
        4..=6 => put.with_lease(lease).into(),
        _ => put.into(),
    }
}
