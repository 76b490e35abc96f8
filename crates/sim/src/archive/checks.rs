//! Restores from the store as it is, and compares the result with what the cluster had.

use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use kuberaft_backup::{
    ArchiveStore, FoundState, PointError, RestoreContext, RestoreGoal, RestorePoint, backups_in,
};
use kuberaft_core::wall_time::WallTime;
use kuberaft_raft::Payload;
use kuberaft_replica::parts::archive::ReplayGoal;
use kuberaft_replica::parts::snapshot::Cut;
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, Revision};

use super::faults::ArchiveFault;
use super::history::{History, RecordedState};
use super::process::ArchiverStatus;
use super::store::SimStore;
use super::world::{World, true_time, wall_at};
use crate::invariants::{Broken, CheckResult};
use crate::stream::Stream;

pub(super) struct Checker {
    world: Rc<World>,
    store: SimStore,
    random: Random,
    /// Points that were in a window: when each state was made, and how many harms the store had suffered.
    promised: Vec<(RestorePoint, Instant, u64)>,
    /// How many restores have succeeded and were compared.
    pub(super) restores: usize,
}

/// Runs a future that waits for no timer.
fn at_once<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}

/// Returns the state of `history` that `cut` is, if there is one.
fn state_in<'a>(history: &'a History, cut: &Cut) -> Option<&'a RecordedState> {
    history
        .state(cut.snapshot.position.index)
        .filter(|state| state.cut.snapshot == cut.snapshot && state.cut.view.hash() == cut.view.hash())
}

impl Checker {
    pub(super) fn new(world: Rc<World>, seed: u64) -> Self {
        Self {
            store: SimStore::new(&world, true),
            world,
            random: Stream::ArchiveChecks.of(seed),
            promised: Vec::new(),
            restores: 0,
        }
    }

    fn restore(&self, point: RestorePoint) -> Result<Cut, PointError> {
        let context = RestoreContext {
            store: &self.store,
            now: wall_at(self.world.now(), 0),
            notify: &|_| {},
            bug: self.world.setup.bug,
        };
        Ok(match at_once(context.restore(point))? {
            FoundState::Replayed(state) => state.replayed.cut,
            FoundState::Backup(name) => at_once(self.store.load(name, ReplayGoal::End))?.finish().cut,
        })
    }

    /// Checks that `cut` is what `point` asks for, and returns when that state was made.
    fn compare(&mut self, point: RestorePoint, cut: &Cut) -> Result<Instant, Broken> {
        self.restores += 1;
        let fits = |history: &History| {
            let state = state_in(history, cut)?;
            let mut later = history.states.iter().skip_while(|later| later.entry.index <= state.entry.index);
            let is_exact = match point.goal {
                RestoreGoal::End => true,
                RestoreGoal::Revision(goal) => {
                    let revision = cut.view.revision();
                    revision == goal
                        || (revision < goal
                            && later.next().is_some_and(|next| next.cut.view.revision() > goal))
                }
                RestoreGoal::Time(time) => {
                    let time = true_time(time);
                    let next = later.find(|later| matches!(later.entry.payload, Payload::Command(_)));
                    // Stamps promise only that nothing later is included.
                    let is_complete =
                        !self.world.setup.logs_times || next.is_none_or(|next| next.committed >= time);
                    // A later history counts too: writes that a rollback took before any archiver saw them leave no trace.
                    state.made <= time && is_complete && time <= history.ends
                }
            };
            is_exact.then_some(state.made)
        };
        let begun = self.world.histories.iter().filter(|history| history.begins <= self.world.now());
        begun.filter(|history| Some(history.cluster_id) == point.cluster).find_map(fits).ok_or_else(|| {
            Broken {
                rule: "a restore is exact",
                what: format!(
                    "{point:?} gives entry {}, revision {}",
                    cut.snapshot.position,
                    cut.view.revision()
                ),
            }
        })
    }

    fn must_restore(&mut self, rule: &'static str, point: RestorePoint) -> Result<(Cut, Instant), Broken> {
        let cut = self
            .restore(point)
            .map_err(|error| Broken { rule, what: format!("{point:?} fails: {error}") })?;
        let made = self.compare(point, &cut)?;
        Ok((cut, made))
    }

    /// Any target gives the exact state or an error.
    pub(super) fn any_target(&mut self) -> CheckResult {
        let now = self.world.now();
        let history = self.world.history();
        let last = history.state(history.committed_by(now)).map_or(1, |state| state.cut.view.revision().0);
        let ago = self.random.pick(&[now.0, now.0.min(3_000_000)]);
        let time = RestoreGoal::Time(wall_at(Instant(now.0 - self.random.below(ago)), 0));
        let revision = RestoreGoal::Revision(Revision(self.random.between(1, last + 5)));
        let goal = self.random.pick(&[time, time, time, revision, RestoreGoal::End]);
        let any = self.world.histories[self.random.index(self.world.histories.len())].cluster_id;
        let point = RestorePoint {
            goal,
            cluster: Some(self.random.pick(&[any, history.cluster_id])),
            ..RestorePoint::default()
        };
        let Ok(cut) = self.restore(point) else { return Ok(()) };
        self.compare(point, &cut)?;
        if goal == RestoreGoal::End { self.no_newer_backup(point, &cut) } else { Ok(()) }
    }

    /// A restore without a target is no older than any backup in the store, whether or not that can be read.
    fn no_newer_backup(&self, point: RestorePoint, cut: &Cut) -> CheckResult {
        use ArchiveFault::{ArchiverClock, MemberClock, ObjectReplaced, Rollback, StorePutBack};
        let setup = &self.world.setup;
        // An unreadable backup is known only by the time in its name, and these faults make that meaningless.
        let misleading = [ArchiverClock, MemberClock, ObjectReplaced, Rollback, StorePutBack];
        if !setup.logs_times || misleading.into_iter().any(|fault| setup.has(fault)) {
            return Ok(());
        }
        let store = self.world.store.borrow();
        let newer = store.saved.iter().find(|(name, about)| {
            store.files.contains_key(*name)
                && Some(about.cluster_id) == point.cluster
                && about.revision > cut.view.revision()
        });
        newer.map_or(Ok(()), |(name, _)| {
            let what = format!("it has revision {}, but {name} is newer", cut.view.revision());
            Err(Broken { rule: "a restore passes over no newer backup", what })
        })
    }

    /// Any target in the window that an archiver reports can be restored, once that archiver could know of the last damage.
    pub(super) fn window(&mut self, status: &ArchiverStatus) -> CheckResult {
        let Some((cluster_id, window)) = status.window.get().filter(|_| status.store.could_notice()) else {
            return Ok(());
        };
        let setup = &self.world.setup;
        let has_right_times = setup.logs_times
            && !setup.has(ArchiveFault::MemberClock)
            && !setup.has(ArchiveFault::ArchiverClock);
        let mut revisions = window.first_revision.0..=window.last_revision.0;
        let mut times = window.from.0 + 1_000..=window.until.0;
        // The other archiver may have pruned since this one's last audit.
        if let Some(keep_for) = setup.schedule.keep_for.filter(|_| setup.archivers > 1) {
            let kept = wall_at(self.world.now(), 0).before(keep_for);
            if wall_at(true_time(window.until), 0) <= kept {
                return Ok(());
            }
            revisions = window.last_revision.0..=window.last_revision.0;
            times = kept.0.max(*times.start())..=window.until.0;
        }
        let goal = if has_right_times && !times.is_empty() && self.random.chance(500) {
            let any = self.random.between(*times.start(), *times.end());
            RestoreGoal::Time(WallTime(self.random.pick(&[any, any, *times.end()])))
        } else {
            RestoreGoal::Revision(Revision(self.random.between(*revisions.start(), *revisions.end())))
        };
        let point = RestorePoint {
            goal,
            cluster: Some(cluster_id),
            timeline: Some(window.timeline),
            accepts_end: false,
        };
        if matches!(goal, RestoreGoal::Time(time) if self.may_be_forked(true_time(time))) {
            return self.restore(point).map_or(Ok(()), |cut| self.compare(point, &cut).map(drop));
        }
        let (_, made) = self.must_restore("the window can be restored", point)?;
        let kept_from = if let RestoreGoal::Time(time) = goal { true_time(time) } else { made };
        self.promised.push((point, kept_from, self.world.store.borrow().harms));
        Ok(())
    }

    /// Whether `time` lies between the writes on the two sides of a rollback that only one of two archivers may have seen. The
    /// store then shows two histories for it and no moment of the change, so an error is the right result.
    fn may_be_forked(&self, time: Instant) -> bool {
        let is_around = |pair: &[History]| {
            let [earlier, history] = pair else { return false };
            let (kept, later) =
                history.states.split_at(history.states.partition_point(|state| state.made < history.begins));
            earlier.cluster_id == history.cluster_id
                && kept.last().is_none_or(|last| last.made <= time)
                && later.first().is_none_or(|next| time <= next.made)
        };
        self.world.setup.archivers > 1 && self.world.histories.windows(2).any(is_around)
    }

    /// What could be restored stays so for as long as it is to be kept, also in an abandoned timeline.
    pub(super) fn retention(&mut self) -> CheckResult {
        let keep_for = self.world.setup.schedule.keep_for;
        let harms = self.world.store.borrow().harms;
        let now = self.world.now();
        self.promised.retain(|(_, from, then)| {
            *then == harms && keep_for.is_none_or(|keep_for| from.after(keep_for) > now)
        });
        if self.promised.is_empty() {
            return Ok(());
        }
        let (point, ..) = self.random.pick(&self.promised);
        self.must_restore("retention keeps its period", point).map(drop)
    }

    /// An archiver that stops without an error has stored all that was committed when it got the signal.
    pub(super) fn stopped(&mut self, status: &ArchiverStatus) -> CheckResult {
        let at = status.stopped_at.get().expect("only a signal ends an archiver");
        if self.world.history().begins <= at && status.store.could_notice() {
            self.newest(status, at)
        } else {
            Ok(())
        }
    }

    /// A restore without a target gives the current history, with all that was committed by `at`.
    pub(super) fn newest(&mut self, status: &ArchiverStatus, at: Instant) -> CheckResult {
        const RULE: &str = "the end is the newest state";
        let world = Rc::clone(&self.world);
        let history = world.history();
        if history.states.is_empty() {
            return Ok(());
        }
        let mut point = RestorePoint { cluster: Some(history.cluster_id), ..RestorePoint::default() };
        // The other archiver may just have gone on after a gap or in a new timeline, and its base is still to come.
        if world.setup.archivers > 1
            && matches!(self.restore(point), Err(PointError::Gap { .. } | PointError::NoBase(_)))
        {
            point.timeline = status.window.get().map(|(_, window)| window.timeline);
            point.accepts_end = true;
        }
        // A damaged backup may have been newer. Without it, the result must still be the newest state.
        point.accepts_end |= world.store.borrow().harms > 0
            && matches!(self.restore(point), Err(PointError::NewerUnreadable(_)));
        let (cut, _) = self.must_restore(RULE, point)?;
        let wanted = history.committed_by(at);
        if state_in(history, &cut).is_some_and(|state| state.entry.index >= wanted) {
            return Ok(());
        }
        Err(Broken {
            rule: RULE,
            what: format!(
                "it is entry {}, and not entry {wanted} of the current history",
                cut.snapshot.position
            ),
        })
    }

    /// Whether an archiver reports that the current cluster can be restored up to a time after `since`.
    pub(super) fn is_up_to_date(&self, status: &ArchiverStatus, since: Instant) -> bool {
        let history = self.world.history();
        let is_reported = status.window.get().is_some_and(|(cluster_id, window)| {
            cluster_id == history.cluster_id && window.until > wall_at(Instant(since.0 + 100_000), 0)
        });
        // A cluster that has never committed an entry has nothing to archive.
        history.states.is_empty() || (is_reported && status.store.could_notice())
    }

    /// After an idle time longer than the retention, one base of the current history is all that is needed.
    pub(super) fn pruned(&self) -> CheckResult {
        let history = self.world.history();
        let backups = at_once(backups_in(&self.store))
            .unwrap_or_default()
            .into_iter()
            .filter(|backup| backup.is_of(history.cluster_id));
        let loaded = backups.filter_map(|backup| at_once(self.store.load(backup.name, ReplayGoal::End)).ok());
        let count =
            loaded.map(|replay| replay.finish().cut).filter(|cut| state_in(history, cut).is_some()).count();
        if count <= 1 {
            Ok(())
        } else {
            Err(Broken { rule: "a full store is pruned", what: format!("{count} bases are left") })
        }
    }
}
