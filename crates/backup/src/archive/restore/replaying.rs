//! Follows a route, and plans another when a file of it turns out to be unusable.

use kuberaft_replica::parts::archive::{ArchiveError, ArchivePage, Replay, ReplayGoal, Replayed};
use kuberaft_types::{LogIndex, Revision};

use super::{ReplayedState, Restore, RestoreNotice};
use crate::archive::bugs::ArchiveBug;
use crate::archive::catalog::{Catalog, Item};
use crate::archive::error::PointError;
use crate::archive::plan::cutter::split_front;
use crate::archive::plan::route::Route;
use crate::archive::ports::{StoreFailure, StoreFailureKind};

impl Restore<'_> {
    /// Replays what `plan` gives. Returns `None` once that finds no route.
    pub(super) async fn replay(
        &self,
        plan: impl Fn(&Catalog) -> Option<Route>,
        goal: ReplayGoal,
    ) -> Result<Option<Box<ReplayedState>>, PointError> {
        Ok(self.replay_far(plan, goal).await?.map(|(state, _)| state))
    }

    /// Also returns the highest revision that the replay has seen.
    pub(super) async fn replay_far(
        &self,
        plan: impl Fn(&Catalog) -> Option<Route>,
        goal: ReplayGoal,
    ) -> Result<Option<(Box<ReplayedState>, Revision)>, PointError> {
        while let Some(route) = self.reader.confirmed(&plan).await? {
            let (item, failure) = match self.follow(&route, goal).await {
                Ok(reached) => return Ok(Some(reached)),
                Err(failed) => *failed,
            };
            // A store that is away would fail each of thousands of objects, slowly. There are few bases, and a single one may
            // be out of reach, for example in cold storage.
            let gives_up = match item {
                Item::Log(_) => failure.kind == StoreFailureKind::Unavailable,
                Item::Base(_) => ArchiveBug::NeedsNewestBase.is(self.context.bug),
            };
            if gives_up {
                return Err(PointError::Unavailable(failure));
            }
            self.reader.condemn(&item, &failure);
        }
        Ok(None)
    }

    async fn follow(
        &self,
        route: &Route,
        goal: ReplayGoal,
    ) -> Result<(Box<ReplayedState>, Revision), Box<(Item, StoreFailure)>> {
        let base = route.base.item();
        let mut replay = self
            .context
            .store
            .load(route.base.name.clone(), goal)
            .await
            .map_err(|failure| (base.clone(), failure))?;
        let loaded = replay.state().cut.snapshot;
        if (loaded.position, loaded.time) != (route.base.about.position, route.base.about.time) {
            let failure =
                self.reader.unreplayable(&base, ArchiveError::Damaged("it was replaced while it was read"));
            return Err((base, failure).into());
        }
        if let Some(key) = &self.traced {
            replay.trace(key.clone());
        }
        let objects = route.steps.len();
        let mut fetching = self.reader.fetch_ahead(route.steps.iter().map(|(object, _)| *object).collect());
        let mut early = None;
        for (done, (object, through)) in route.steps.iter().enumerate() {
            self.notify(RestoreNotice::Progress { done, objects, revision: replay.reached().1 });
            let item = Item::Log(*object);
            let pages = fetching
                .next()
                .await
                .expect("each step is fetched")
                .map_err(|failure| (item.clone(), failure))?;
            let taken = take_through(
                &mut replay,
                pages,
                through.index,
                done + 1 == objects && goal == ReplayGoal::End,
            );
            early = taken.map_err(|error| (item.clone(), self.reader.unreplayable(&item, error)))?;
            if replay.is_done() {
                break;
            }
        }
        let revision = replay.reached().1;
        self.notify(RestoreNotice::Progress { done: objects, objects, revision });
        let state = ReplayedState {
            base_name: route.base.name.clone(),
            base_bytes: self.reader.catalog().bytes(&base),
            base: (*route.base.about).clone(),
            trace: replay.take_trace(),
            replayed: early.unwrap_or_else(|| replay.finish()),
            end: (route.timeline, route.end()),
        };
        Ok((state.into(), revision))
    }
}

/// Applies the entries up to `through`. If that `is_goal`, it returns the state there, and goes on to the next stamp, whose
/// digest verifies it.
fn take_through(
    replay: &mut Replay,
    pages: Vec<ArchivePage>,
    through: LogIndex,
    is_goal: bool,
) -> Result<Option<Replayed>, ArchiveError> {
    let mut early = None;
    for mut page in pages {
        let wanted = page.entries.partition_point(|entry| entry.index <= through);
        if wanted > 0 {
            replay.take_page(split_front(&mut page, wanted))?;
        }
        if is_goal && !page.entries.is_empty() {
            early.get_or_insert_with(|| replay.state());
            let has_stamp = !page.stamps.is_empty();
            replay.take_page(page)?;
            if has_stamp {
                break;
            }
        }
    }
    Ok(early)
}
