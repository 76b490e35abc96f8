//! Restores a state of an archive: exactly the one that was asked for, or none.

mod replaying;
mod time;

use bytes::Bytes;
use kuberaft_core::kv::Row;
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::{ReplayGoal, Replayed};
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, Revision};

use super::bugs::ArchiveBug;
use super::catalog::{Base, Catalog, Item};
use super::entry_id::EntryId;
use super::error::PointError;
use super::inventory::backups_in;
use super::object::{LogObject, Timeline};
use super::plan::route::{Evidence, Router};
use super::plan::target::{
    behind_but_later, beyond_log, is_contradicted, is_shared, newest_backup, taken_after_log,
    timelines_of_revision, unreadable_newer,
};
use super::ports::{ArchiveStore, StoreFailure};
use super::reader::ArchiveReader;
use crate::names::newest;

/// Which state is wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreGoal {
    /// The newest.
    #[default]
    End,
    /// The last one whose revision is not above this.
    Revision(Revision),
    /// The one with all writes that were made by this time, and no later one.
    Time(WallTime),
}

/// A state of an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestorePoint {
    /// Where the replay stops.
    pub goal: RestoreGoal,
    /// The cluster to read, if the store has several.
    pub cluster: Option<ClusterId>,
    /// The timeline to read, instead of the one that the goal implies.
    pub timeline: Option<u32>,
    /// If the log ends or breaks before the goal, or a newer backup cannot be read, the last state before that will do.
    pub accepts_end: bool,
}

/// Something that the user of a restore should know.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the variants explain the fields")]
pub enum RestoreNotice<'a> {
    /// A file cannot be used, and the restore has done without it.
    Bypassed(&'a StoreFailure),
    /// One entry took the store past this revision, so no state has it.
    Skipped(Revision),
    /// The goal was not reached, which [`RestorePoint::accepts_end`] allows.
    StoppedShort,
    /// The state is of a history that the cluster has left.
    Abandoned { timeline: u32, current: u32 },
    /// The goal was found by a clock that another one disagreed with.
    DoubtfulClock,
    /// This backup is newer than the log.
    BeyondLog(&'a str),
    /// So many of the log objects are replayed.
    Progress { done: usize, objects: usize, revision: Revision },
}

/// A state that was replayed.
pub struct ReplayedState {
    /// The name of the backup that it started from.
    pub base_name: String,
    /// That backup's size as it is stored.
    pub base_bytes: u64,
    /// Its description.
    pub base: About,
    /// The result.
    pub replayed: Replayed,
    /// Each change of the traced key, and its time.
    pub trace: Vec<(Row, Option<WallTime>)>,
    /// Where the route ended.
    end: (u32, EntryId),
}

impl ReplayedState {
    /// Returns a time at which the cluster had this state or an earlier one.
    fn current_at(&self) -> WallTime {
        WallTime::from_ms(self.base.taken_unix_ms)
    }
}

/// The result of a restore.
pub enum FoundState {
    /// The backup of this name, as it is. Only its head was read.
    Backup(String),
    /// A state in memory.
    Replayed(Box<ReplayedState>),
}

/// What a restore works with.
#[derive(Clone, Copy)]
pub struct RestoreContext<'a> {
    /// Where the archive is.
    pub store: &'a dyn ArchiveStore,
    /// The time of day, by which times in the future are recognized.
    pub now: WallTime,
    /// Receives warnings and progress.
    pub notify: &'a dyn Fn(RestoreNotice<'_>),
    /// For the simulator.
    pub bug: Option<ArchiveBug>,
}

impl RestoreContext<'_> {
    /// Finds a state, and replays the log if that is needed.
    ///
    /// # Errors
    /// The archive does not have that state, or cannot show that it has.
    pub async fn restore(self, point: RestorePoint) -> Result<FoundState, PointError> {
        let restore = Restore::open(self, point, None).await?;
        let found = match point.goal {
            RestoreGoal::End => restore.end().await?,
            RestoreGoal::Revision(revision) => restore.revision(revision).await?,
            RestoreGoal::Time(time) => restore.time(time).await?,
        };
        restore.report_bypassed();
        Ok(found)
    }

    /// Replays the newest unbroken stretch of a timeline from its first base, and traces `key`. The goal of `point` is ignored.
    ///
    /// # Errors
    /// Nothing of that timeline can be restored, or something newer cannot be read.
    pub async fn trace(self, point: RestorePoint, key: Bytes) -> Result<Box<ReplayedState>, PointError> {
        let restore = Restore::open(self, point, Some(key)).await?;
        let last = restore.last_object();
        let timeline = last.map_or(Timeline::FIRST.number, |last| last.timeline.number);
        let longest = |catalog: &Catalog| {
            let router = || Router::new(catalog, Evidence::Listed);
            let newest = router().furthest(catalog.timeline(timeline)).map(|route| route.end());
            let end = newest.or(catalog
                .usable_bases()
                .next_back()
                .filter(|_| last.is_none())
                .map(|base| base.id))?;
            catalog
                .usable_bases()
                .find_map(|first| router().with_bases(|base| base.name == first.name).route(timeline, end))
        };
        let state =
            restore.replay(longest, ReplayGoal::End).await?.ok_or_else(|| restore.no_base(timeline))?;
        if last.is_some_and(|last| !last.last.matches(state.end.1)) {
            let broken = restore.break_after(timeline, state.end.1, state.replayed.cut.view.revision());
            restore.fall_short(broken.unwrap_or_else(|| restore.no_base(timeline)))?;
        }
        if let Some(base) = restore.base_beyond_log().await?.filter(|base| !base.id.matches(state.end.1)) {
            restore.fall_short(PointError::LogEndsBefore { name: base.name })?;
        }
        restore.check_is_newest(state.end.1, state.current_at())?;
        restore.report_bypassed();
        Ok(state)
    }
}

/// A restore in progress.
struct Restore<'a> {
    context: RestoreContext<'a>,
    point: RestorePoint,
    traced: Option<Bytes>,
    reader: ArchiveReader<'a>,
}

impl<'a> Restore<'a> {
    async fn open(
        context: RestoreContext<'a>,
        point: RestorePoint,
        traced: Option<Bytes>,
    ) -> Result<Self, PointError> {
        let mut backups = backups_in(context.store).await?;
        backups.retain(|backup| point.cluster.is_none_or(|cluster| backup.is_of(cluster)));
        let cluster_id = newest(&backups, &context.store.display(""))?.cluster_id();
        // The store's client has retried already.
        let reader = ArchiveReader::new(context.store, cluster_id, 1);
        reader.list().await?;
        if let Some(number) = point.timeline.filter(|number| reader.catalog().timeline(*number).is_empty()) {
            return Err(PointError::NoTimeline(number));
        }
        Ok(Self { context, point, traced, reader })
    }

    fn notify(&self, notice: RestoreNotice<'_>) {
        (self.context.notify)(notice);
    }

    fn report_bypassed(&self) {
        for (_, failure) in self.reader.take_found() {
            self.notify(RestoreNotice::Bypassed(&failure));
        }
    }

    /// Returns the objects of the chosen timeline, or all.
    fn objects<'c>(&self, catalog: &'c Catalog) -> &'c [LogObject] {
        self.point.timeline.map_or(catalog.objects(), |number| catalog.timeline(number))
    }

    fn last_object(&self) -> Option<LogObject> {
        self.objects(&self.reader.catalog()).last().copied()
    }

    /// Fails with `error`, unless the caller accepts an earlier state than the goal.
    fn fall_short(&self, error: PointError) -> Result<(), PointError> {
        if !self.point.accepts_end {
            return Err(error);
        }
        self.notify(RestoreNotice::StoppedShort);
        Ok(())
    }

    /// Fails if a file that could not be read may be newer than the state after the entry `end`.
    fn check_is_newest(&self, end: EntryId, current_at: WallTime) -> Result<(), PointError> {
        // Whoever names a timeline asks for the end of its log.
        if self.point.timeline.is_some() {
            return Ok(());
        }
        // A time in the future is wrong for certain, and would hide every later backup.
        let current_at = if current_at.is_well_after(self.context.now) { WallTime(0) } else { current_at };
        let unreadable = unreadable_newer(&self.reader.catalog(), end, current_at).cloned();
        unreadable.map_or(Ok(()), |failure| self.fall_short(PointError::NewerUnreadable(failure)))
    }

    async fn end(&self) -> Result<FoundState, PointError> {
        let Some(last) = self.last_object() else { return self.newest_backup().await };
        let found = self.newest_readable(last).await?;
        if let FoundState::Replayed(state) = &found {
            self.check_is_newest(state.end.1, state.current_at())?;
        }
        Ok(found)
    }

    /// Restores the end of the log, or a backup that is newer.
    async fn newest_readable(&self, last: LogObject) -> Result<FoundState, PointError> {
        while let Some(base) = self.base_beyond_log().await? {
            if is_contradicted(&self.reader.catalog(), &base, self.context.now) {
                return Err(PointError::StrayBackup { name: base.name, timeline: last.timeline.number });
            }
            if let Some(state) = self.load_only(&base).await? {
                self.notify(RestoreNotice::BeyondLog(&base.name));
                return Ok(state);
            }
        }
        self.refuse_later_backup(|base, _| base.about.revision < last.revision).await?;
        self.entry(last.timeline.number, last.last).await
    }

    /// Fails if a backup shows that the cluster may have gone back since the log ended. `matters` gets that backup, and whether
    /// the newest timeline has its entry.
    async fn refuse_later_backup(
        &self,
        matters: impl Fn(&Base, Option<bool>) -> bool,
    ) -> Result<(), PointError> {
        let later = behind_but_later(&self.reader.catalog(), self.context.now).cloned();
        let (Some(base), Some(last), None) = (later, self.last_object(), self.point.timeline) else {
            return Ok(());
        };
        self.reader.attach(base.id).await?;
        let timeline = last.timeline.number;
        if matters(&base, self.reader.catalog().has_entry(timeline, base.id)) {
            return Err(PointError::StrayBackup { name: base.name, timeline });
        }
        Ok(())
    }

    /// Chooses among backups without a log. They are not loaded, so that their restore needs little memory.
    async fn newest_backup(&self) -> Result<FoundState, PointError> {
        while let Some(base) = self.base_beyond_log().await? {
            // Damage behind the head would only show during the restore, too late to go on to an older backup.
            if self.point.accepts_end {
                let verified = self.context.store.verify(base.name.clone()).await;
                if let Err(failure) = verified {
                    self.reader.condemn(&base.item(), &failure);
                    continue;
                }
            }
            self.check_is_newest(base.id, base.taken())?;
            return Ok(FoundState::Backup(base.name));
        }
        let catalog = self.reader.catalog();
        let failure = catalog.items.keys().rev().find_map(|item| catalog.failure(item)).cloned();
        Err(failure
            .map_or_else(|| PointError::NoBackup { place: self.context.store.display("") }, Into::into))
    }

    async fn base_beyond_log(&self) -> Result<Option<Base>, PointError> {
        if self.point.timeline.is_some() {
            return Ok(None);
        }
        let latest = taken_after_log(&self.reader.catalog(), self.context.now).map(|base| base.id);
        if let Some(id) = latest {
            self.reader.attach(id).await?;
        }
        Ok(newest_backup(&beyond_log(&self.reader.catalog(), self.context.now), self.context.now)?.cloned())
    }

    /// Returns the state of a backup, unless that is damaged.
    async fn load_only(&self, base: &Base) -> Result<Option<FoundState>, PointError> {
        let only = |catalog: &Catalog| {
            Router::new(catalog, Evidence::Listed)
                .with_bases(|other| other == base)
                .route(Timeline::FIRST.number, base.id)
        };
        Ok(self.replay(only, ReplayGoal::End).await?.map(FoundState::Replayed))
    }

    /// Restores the state after the entry `id`.
    async fn entry(&self, timeline: u32, id: EntryId) -> Result<FoundState, PointError> {
        let exact = |catalog: &Catalog| Router::new(catalog, Evidence::Listed).route(timeline, id);
        if let Some(state) = self.replay(exact, ReplayGoal::End).await? {
            return Ok(FoundState::Replayed(state));
        }
        let earlier = |catalog: &Catalog| {
            let objects = catalog.timeline(timeline);
            let mut router = Router::new(catalog, Evidence::Listed);
            let in_log =
                router.furthest(&objects[..objects.partition_point(|object| object.last.index < id.index)]);
            // A base may be all that is left, if the object after it is damaged.
            let is_of_timeline = |base: &&Base| {
                catalog.has_entry(timeline, base.id).unwrap_or(catalog.timelines().count() == 1)
            };
            let base = catalog.usable_bases().filter(|base| base.id.index <= id.index).rfind(is_of_timeline);
            base.and_then(|base| router.route(timeline, base.id))
                .into_iter()
                .chain(in_log)
                .max_by_key(|route| route.end().index)
        };
        if self.point.accepts_end {
            let state = self.replay(earlier, ReplayGoal::End).await?.ok_or_else(|| self.no_base(timeline))?;
            self.notify(RestoreNotice::StoppedShort);
            return Ok(FoundState::Replayed(state));
        }
        let route = self.reader.confirmed(earlier).await?;
        let broken =
            route.and_then(|route| self.break_after(timeline, route.end(), route.base.about.revision));
        Err(broken.unwrap_or_else(|| self.no_base(timeline)))
    }

    async fn revision(&self, goal: Revision) -> Result<FoundState, PointError> {
        self.refuse_later_backup(|base, is_in_log| is_in_log != Some(true) && goal <= base.about.revision)
            .await?;
        let in_timeline = |number: u32| {
            move |catalog: &Catalog| {
                let mut router =
                    Router::new(catalog, Evidence::Listed).with_bases(|base| base.about.revision <= goal);
                let objects = catalog.timeline(number);
                // If the cluster goes back between the positions of two archivers, their timeline ends in two branches.
                let mut passing =
                    objects.iter().rev().filter(|object| object.revision >= goal || object.is_format_1());
                passing
                    .find_map(|object| router.route(number, object.last))
                    .or_else(|| router.furthest(objects))
            }
        };
        let mut numbers: Vec<u32> =
            self.objects(&self.reader.catalog()).iter().map(|object| object.timeline.number).collect();
        numbers.dedup();
        let current = numbers.last().copied().unwrap_or(Timeline::FIRST.number);
        if numbers.len() > 1 {
            let mut based = Vec::new();
            for number in numbers {
                based.extend(self.reader.confirmed(in_timeline(number)).await?.map(|_| number));
            }
            numbers = timelines_of_revision(&self.reader.catalog(), &based, goal)?;
        }
        let mut short = None;
        for timeline in numbers {
            let Some((state, reached)) =
                self.replay_far(in_timeline(timeline), ReplayGoal::Revision(goal)).await?
            else {
                continue;
            };
            if reached < goal {
                short = short.or(Some(state));
                continue;
            }
            if state.replayed.cut.view.revision() != goal {
                self.notify(RestoreNotice::Skipped(goal));
            }
            if !is_shared(&self.reader.catalog(), timeline, current, goal) {
                self.notify(RestoreNotice::Abandoned { timeline, current });
            }
            return Ok(FoundState::Replayed(state));
        }
        self.revision_outside_log(goal, current, short).await
    }

    /// Looks for a backup with the revision `goal`, which the log has not led to. `short` is how far that has led.
    async fn revision_outside_log(
        &self,
        goal: Revision,
        timeline: u32,
        short: Option<Box<ReplayedState>>,
    ) -> Result<FoundState, PointError> {
        let reached = short.as_ref().map(|state| state.replayed.cut.view.revision());
        let base = {
            let catalog = self.reader.catalog();
            // With several timelines, nothing says which of them such a backup is of.
            let is_only_history =
                catalog.objects().last().is_none_or(|last| last.timeline.number == Timeline::FIRST.number);
            let earlier = catalog.usable_bases().rfind(|base| base.about.revision <= goal);
            earlier.filter(|base| is_only_history && Some(base.about.revision) > reached).cloned()
        };
        let (end, revision) = match (&base, &short) {
            (Some(base), _) => ((timeline, base.id), base.about.revision),
            (None, Some(state)) => (state.end, state.replayed.cut.view.revision()),
            (None, None) => return Err(self.no_base(timeline)),
        };
        if revision != goal {
            if !self.point.accepts_end {
                return Err(self
                    .break_after(end.0, end.1, revision)
                    .unwrap_or(PointError::EndsEarlier { revision, goal }));
            }
            self.notify(RestoreNotice::StoppedShort);
        }
        let state = match base {
            Some(base) => self.load_only(&base).await?,
            None => short.map(FoundState::Replayed),
        };
        state.ok_or_else(|| self.no_base(timeline))
    }

    /// Says why the log does not go on after `end`, unless the timeline ends there. `revision` is a lower bound for that state.
    fn break_after(&self, timeline: u32, end: EntryId, revision: Revision) -> Option<PointError> {
        let catalog = self.reader.catalog();
        let mut next = catalog.touching(timeline, end.index).filter(|object| object.last.index > end.index);
        if let Some(failure) = next.find_map(|object| catalog.failure(&Item::Log(*object))) {
            return Some(PointError::Damaged(failure.clone()));
        }
        let later = catalog.timeline(timeline).iter().find(|object| object.last.index > end.index)?;
        Some(PointError::Gap {
            first: end.index.next(),
            later: self.context.store.display(&self.reader.path(&Item::Log(*later))),
            revision: revision.max(catalog.revision_at(timeline, end.index)),
        })
    }

    /// Says why no base leads to the goal.
    fn no_base(&self, timeline: u32) -> PointError {
        let catalog = self.reader.catalog();
        let is_beyond = |base: &&Base| match self.point.goal {
            RestoreGoal::End => false,
            RestoreGoal::Revision(revision) => base.about.revision > revision,
            RestoreGoal::Time(time) => base.taken() > time,
        };
        if let Some(oldest) =
            catalog.bases().first().filter(is_beyond).filter(|_| catalog.headless().next().is_none())
        {
            let place = self.context.store.display("");
            return PointError::BeginsLater {
                place,
                revision: oldest.about.revision,
                unix_ms: oldest.about.taken_unix_ms,
            };
        }
        let failure = catalog.items.keys().find_map(|item| catalog.failure(item));
        failure.map_or(PointError::NoBase(timeline), |failure| failure.clone().into())
    }
}
