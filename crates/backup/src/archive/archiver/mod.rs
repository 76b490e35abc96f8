//! The archiver: copies a cluster's log to a store, and keeps what is there restorable.
//!
//! It has no state but the store, so it may be killed at any step, and two may run at once. Three tasks share one catalog, so
//! that a slow one never holds up another: [`follower`] uploads the log, [`auditor`] lists, reads back and prunes, and
//! [`bases`] takes the base backups. Only under a budget may the two that write have to wait for the auditor; see [`space`].

mod auditor;
mod bases;
mod follower;
mod report;
mod space;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, LocalBoxFuture, select};
use kuberaft_core::wall_time::WallTime;
use kuberaft_types::ClusterId;

use self::follower::Follower;
pub use self::report::{ArchiverError, ArchiverEvent, StopError};
use self::space::SpaceLedger;
use super::bugs::ArchiveBug;
use super::catalog::Item;
use super::entry_id::EntryId;
use super::plan::cutter::Moment;
use super::plan::route::{Evidence, Route, Router};
pub use super::plan::upkeep::RestorableWindow;
use super::plan::upkeep::window;
use super::ports::{ArchiveClock, ArchiveSource, ArchiveStore, StoreFailure, StoreFailureKind};
use super::reader::ArchiveReader;

/// How often a task checks for what it waits for from another.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A file that the store fails to serve so often in a row is replaced like a damaged one.
const READ_ATTEMPTS: u32 = 3;

/// How often an archiver acts, and what it keeps.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveSchedule {
    /// The longest time between two uploads.
    pub interval: Duration,
    /// The longest time between two base backups.
    pub base_interval: Duration,
    /// How far back the archive stays restorable; `None` keeps everything.
    pub keep_for: Option<Duration>,
    /// The oldest states go early, to keep the archive within this size and within the store's free space. With `None`, only
    /// their age counts.
    pub bytes_max: Option<u64>,
}

/// An archiver that has not contacted anything yet.
#[derive(Clone, Copy)]
pub struct Archiver<'a> {
    /// Where the archive is.
    pub store: &'a dyn ArchiveStore,
    /// What is archived.
    pub source: &'a dyn ArchiveSource,
    /// Its own clocks.
    pub clock: &'a dyn ArchiveClock,
    /// Its settings.
    pub schedule: ArchiveSchedule,
    /// Receives all that a log or a metric shows.
    pub report: &'a dyn Fn(ArchiverEvent<'_>),
    /// For the simulator.
    pub bug: Option<ArchiveBug>,
}

impl<'a> Archiver<'a> {
    /// Archives until `stop` completes, and then stores what the cluster has acknowledged by that time. Until then, failures are
    /// reported and retried.
    ///
    /// The future is boxed so that it is compiled in this crate, which a release build optimizes.
    pub fn run(self, stop: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, Result<(), StopError>> {
        async move {
            let current = CurrentArchive::default();
            let following = async {
                let mut follower = Follower::new(self, &current);
                unless(follower.run(), stop).await;
                follower.finish().await
            };
            let upkeep =
                first(auditor::run(self, &current).boxed_local(), bases::run(self, &current).boxed_local());
            first(following.boxed_local(), upkeep.map(|never: Infallible| match never {})).await
        }
        .boxed_local()
    }

    fn now(&self) -> Moment {
        Moment { wall: self.clock.wall(), elapsed: self.clock.elapsed() }
    }

    async fn until(&self, is_met: impl Fn() -> bool) {
        while !is_met() {
            self.clock.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the result of the future that completes first, and drops the other.
async fn first<T>(one: impl Future<Output = T>, other: impl Future<Output = T>) -> T {
    match select(pin!(one), pin!(other)).await {
        Either::Left((result, _)) | Either::Right((result, _)) => result,
    }
}

/// Runs `work`, unless `end` comes first.
async fn unless<T>(work: impl Future<Output = T>, end: impl Future<Output = ()>) -> Option<T> {
    first(end.map(|()| None), work.map(Some)).await
}

/// The archive of the cluster that the members belong to. A restore replaces that cluster.
type CurrentArchive<'a> = RefCell<Option<Rc<Archive<'a>>>>;

/// What the tasks share about one cluster.
struct Archive<'a> {
    archiver: Archiver<'a>,
    reader: ArchiveReader<'a>,
    /// The member that is followed, and its clock when it last responded.
    member: Cell<usize>,
    cluster_now: Cell<WallTime>,
    /// The timeline and the last entry that this process has stored.
    stored: Cell<Option<(u32, EntryId)>>,
    /// How often the follower has asked for the end of the log, and the last time after which it stored all of it.
    rounds_begun: Cell<u64>,
    round_done: Cell<u64>,
    /// The last listing that has succeeded, and the last one after which the newest state was read back.
    listing_done: Cell<u64>,
    audit_done: Cell<u64>,
    /// Requests to a task to act before its time.
    wants_round: Cell<bool>,
    wants_audit: Cell<bool>,
    wants_base: Cell<bool>,
    /// Whether this process has taken a base since retention last ran.
    has_new_base: Cell<bool>,
    space: SpaceLedger,
}

impl<'a> Archive<'a> {
    fn new(archiver: Archiver<'a>, cluster_id: ClusterId) -> Self {
        Self {
            archiver,
            reader: ArchiveReader::new(archiver.store, cluster_id, READ_ATTEMPTS),
            member: Cell::default(),
            cluster_now: Cell::default(),
            stored: Cell::default(),
            rounds_begun: Cell::default(),
            round_done: Cell::default(),
            listing_done: Cell::default(),
            audit_done: Cell::default(),
            wants_round: Cell::default(),
            wants_audit: Cell::default(),
            wants_base: Cell::default(),
            has_new_base: Cell::default(),
            space: SpaceLedger::default(),
        }
    }

    fn is_current(&self, current: &CurrentArchive<'a>) -> bool {
        current.borrow().as_deref().is_some_and(|archive| std::ptr::eq(archive, self))
    }

    /// Asks for an audit, and waits until `stage` is past a listing that began after this call.
    async fn audited(&self, stage: &Cell<u64>) {
        let begun = self.reader.listings_begun();
        self.wants_audit.set(true);
        self.archiver.until(|| stage.get() > begun).await;
    }

    /// Returns the route to the last entry that this process has stored.
    async fn route(&self) -> Result<Option<Route>, StoreFailure> {
        let Some((timeline, id)) = self.stored.get() else { return Ok(None) };
        self.reader.confirmed(|catalog| Router::new(catalog, Evidence::Listed).route(timeline, id)).await
    }

    /// Asks for a base backup if `item` was the newest. An older one may still do, but with an ever longer replay.
    fn replace_if_newest(&self, item: &Item) {
        if let Item::Base(name) = item
            && self.reader.catalog().usable_bases().all(|base| base.name <= *name)
        {
            self.wants_base.set(true);
        }
    }

    /// Reports new damage, and what can be restored.
    fn publish(&self) {
        for (item, failure) in self.reader.take_found() {
            // The next listing tells whether a missing file was lost, or had expired and was removed by another archiver.
            if failure.kind != StoreFailureKind::Missing {
                (self.archiver.report)(ArchiverEvent::Damaged(&failure));
                self.replace_if_newest(&item);
            }
        }
        let window = window(&self.reader.catalog(), self.archiver.clock.wall());
        let stored = self.stored.get().map(|(timeline, id)| (timeline, id.index));
        let is_current = window
            .is_some_and(|window| stored.is_none_or(|stored| (window.timeline, window.last_index) >= stored));
        (self.archiver.report)(ArchiverEvent::Assessed {
            cluster_id: self.reader.cluster_id,
            window,
            is_current,
        });
    }
}

/// Runs `task` for each cluster in turn, for as long as that is the current one.
async fn for_each_archive<'a>(
    archiver: Archiver<'a>,
    current: &CurrentArchive<'a>,
    task: impl AsyncFn(&Archive<'a>) -> Infallible,
) -> Infallible {
    loop {
        archiver.until(|| current.borrow().is_some()).await;
        let archive = current.borrow().clone().expect("it was waited for");
        unless(task(&archive), archiver.until(|| !archive.is_current(current))).await;
    }
}
