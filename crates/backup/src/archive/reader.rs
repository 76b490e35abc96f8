//! Fills the catalog: lists the store, and reads and checks its files.

use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{FutureExt, StreamExt};
use kuberaft_replica::parts::archive::{ArchiveError, ArchivePage};
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, LogIndex};

use super::catalog::{Catalog, Item, ItemState, Soundness};
use super::entry_id::EntryId;
use super::object::{LogObject, ObjectError, claimed_end, entry_at};
use super::plan::route::Route;
use super::ports::{ArchiveStore, StoreFailure, StoreFailureKind, StoredFile};
use crate::names::Backup;

/// Requests at a time, other than those for the log.
pub(super) const PARALLEL_REQUESTS: usize = 8;
/// Log objects that are fetched ahead, and their bytes. A day of log has 17,280 objects, so latency decides how long it takes.
const AHEAD_OBJECTS: usize = 64;
const AHEAD_BYTES: u64 = 32 << 20;

#[derive(Debug, thiserror::Error)]
#[error("cannot replay {}: {error}", path.display())]
struct Unreplayable {
    path: PathBuf,
    error: ObjectError,
}

/// The archive of one cluster. Several tasks share it, so none holds the catalog across an `await`.
pub(super) struct ArchiveReader<'a> {
    pub(super) store: &'a dyn ArchiveStore,
    pub(super) cluster_id: ClusterId,
    catalog: RefCell<Catalog>,
    /// How many listings have begun.
    listings: Cell<u64>,
    /// A file that the store fails to serve this many times in a row counts as unusable.
    attempts: u32,
    /// Files that have turned out to be unusable, and were not reported yet.
    found: RefCell<Vec<(Item, StoreFailure)>>,
}

impl<'a> ArchiveReader<'a> {
    pub(super) fn new(store: &'a dyn ArchiveStore, cluster_id: ClusterId, attempts: u32) -> Self {
        Self {
            store,
            cluster_id,
            catalog: RefCell::default(),
            listings: Cell::new(0),
            attempts,
            found: RefCell::default(),
        }
    }

    pub(super) fn catalog(&self) -> Ref<'_, Catalog> {
        self.catalog.borrow()
    }

    pub(super) fn listings_begun(&self) -> u64 {
        self.listings.get()
    }

    pub(super) fn path(&self, item: &Item) -> String {
        match item {
            Item::Base(name) => name.clone(),
            Item::Log(object) => format!("{}/{}", LogObject::folder(self.cluster_id), object.name()),
        }
    }

    pub(super) fn found_count(&self) -> usize {
        self.found.borrow().len()
    }

    pub(super) fn take_found(&self) -> Vec<(Item, StoreFailure)> {
        self.found.take()
    }

    /// Lists the store, and reads the heads of new backups. Returns the files that have vanished, for [`Self::forget`].
    pub(super) async fn list(&self) -> Result<Vec<Item>, StoreFailure> {
        let listing = self.listings.get() + 1;
        self.listings.set(listing);
        let backups = self.store.list(String::new()).await?;
        let log = self.store.list(LogObject::folder(self.cluster_id)).await?;
        let is_own = |file: &StoredFile| {
            Backup::new(&file.name, 0).is_some_and(|backup| backup.is_of(self.cluster_id))
        };
        let backups = backups.into_iter().filter(is_own).map(|file| (Item::Base(file.name.clone()), file));
        self.catalog.borrow_mut().unknown = log.iter().filter_map(|file| self.unknown(&file.name)).collect();
        let log = log.into_iter().filter_map(|file| Some((Item::Log(LogObject::parse(&file.name)?), file)));
        let vanished = self.merge(backups.chain(log).collect(), listing);

        let is_unread = |name: &String| self.catalog().failure(&Item::Base(name.clone())).is_none();
        let unread: Vec<String> = self.catalog().headless().filter(|name| is_unread(name)).cloned().collect();
        let describe = |name: String| async move {
            match self.store.describe(name.clone()).await.and_then(|about| self.own(&name, about)) {
                Ok(about) => self.catalog.borrow_mut().set_head(&name, Some(about)),
                Err(failure) => self.note(&Item::Base(name), Some(&failure)),
            }
        };
        stream::iter(unread).for_each_concurrent(PARALLEL_REQUESTS, describe).await;
        Ok(vanished)
    }

    /// Describes a file in the log's folder, if it is a log object of an unknown format.
    fn unknown(&self, name: &str) -> Option<(LogIndex, StoreFailure)> {
        let last = claimed_end(name).filter(|_| LogObject::parse(name).is_none())?;
        let path = self.store.display(&format!("{}/{name}", LogObject::folder(self.cluster_id)));
        let cause = Arc::new(Unreplayable { path, error: ObjectError::UnknownName });
        Some((last, StoreFailure { kind: StoreFailureKind::Unreadable, cause }))
    }

    /// Refuses a backup of another cluster than its name says.
    fn own(&self, name: &str, about: About) -> Result<About, StoreFailure> {
        if about.cluster_id == self.cluster_id {
            Ok(about)
        } else {
            Err(self.unreplayable(&Item::Base(name.to_owned()), ArchiveError::Foreign(about.cluster_id)))
        }
    }

    fn merge(&self, listed: BTreeMap<Item, StoredFile>, listing: u64) -> Vec<Item> {
        let mut catalog = self.catalog.borrow_mut();
        // A file that was written while the listing ran need not be in it.
        let vanished = catalog
            .items
            .iter()
            .filter(|(item, state)| state.touched_in < listing && !listed.contains_key(item));
        let vanished = vanished.map(|(item, _)| item.clone()).collect();
        for (item, file) in listed {
            let state = catalog.items.entry(item.clone()).or_default();
            let is_changed = state.bytes != file.bytes
                || state.version.zip(file.version).is_some_and(|(known, listed)| known != listed);
            state.version = file.version;
            state.bytes = file.bytes;
            if is_changed {
                state.soundness = Soundness::Unread;
                if let Item::Base(name) = &item {
                    catalog.set_head(name, None);
                }
            }
        }
        catalog.reindex();
        vanished
    }

    /// Records a file that was just written.
    pub(super) fn add(&self, item: Item, file: &StoredFile) {
        let mut catalog = self.catalog.borrow_mut();
        catalog.items.insert(
            item,
            ItemState {
                bytes: file.bytes,
                version: file.version,
                touched_in: self.listings.get(),
                ..ItemState::default()
            },
        );
        catalog.reindex();
    }

    pub(super) fn forget(&self, items: &[Item]) {
        let mut catalog = self.catalog.borrow_mut();
        for item in items {
            catalog.items.remove(item);
        }
        catalog.reindex();
    }

    /// Records how reading a file has ended.
    fn note(&self, item: &Item, failure: Option<&StoreFailure>) {
        let mut catalog = self.catalog.borrow_mut();
        let Some(state) = catalog.items.get_mut(item).filter(|state| !state.is_condemned) else { return };
        state.failed_reads = failure.map_or(0, |_| state.failed_reads.saturating_add(1));
        state.soundness = match failure {
            None => Soundness::Sound,
            Some(failure)
                if failure.kind == StoreFailureKind::Unavailable && state.failed_reads < self.attempts =>
            {
                return;
            }
            Some(failure) => {
                if !matches!(state.soundness, Soundness::Unusable(_)) {
                    self.found.borrow_mut().push((item.clone(), failure.clone()));
                }
                Soundness::Unusable(failure.clone())
            }
        };
        state.touched_in = self.listings.get();
    }

    /// Keeps a file out of all further plans.
    pub(super) fn condemn(&self, item: &Item, failure: &StoreFailure) {
        self.note(item, Some(failure));
        if let Some(state) = self.catalog.borrow_mut().items.get_mut(item) {
            state.is_condemned = true;
        }
    }

    pub(super) fn unreplayable(&self, item: &Item, error: impl Into<ObjectError>) -> StoreFailure {
        let cause = Unreplayable { path: self.store.display(&self.path(item)), error: error.into() };
        StoreFailure { kind: StoreFailureKind::Unreadable, cause: Arc::new(cause) }
    }

    /// Reads and checks a log object.
    pub(super) async fn fetch(&self, object: LogObject) -> Result<Vec<ArchivePage>, StoreFailure> {
        let item = Item::Log(object);
        let fetched = self.store.get(self.path(&item)).await;
        let pages = fetched.and_then(|bytes| {
            object.decode(self.cluster_id, bytes).map_err(|error| self.unreplayable(&item, error))
        });
        self.note(&item, pages.as_ref().err());
        let pages = pages?;
        let mut catalog = self.catalog.borrow_mut();
        let at_bases: Vec<_> =
            catalog.bases().iter().filter_map(|base| entry_at(&pages, base.id.index)).collect();
        for id in at_bases {
            catalog.set_inner(object, id);
        }
        Ok(pages)
    }

    /// Reads a file to its end. It fails only if the store does; the catalog has the result.
    pub(super) async fn verify(&self, item: &Item) -> Result<(), StoreFailure> {
        unless_unavailable(match item {
            Item::Log(object) => self.fetch(*object).await.map(drop),
            Item::Base(name) => {
                let verified = self.store.verify(name.clone()).await.and_then(|about| self.own(name, about));
                self.note(item, verified.as_ref().err());
                verified.map(|about| self.catalog.borrow_mut().set_head(name, Some(about)))
            }
        })
    }

    /// Verifies several files. A failure of the store ends that.
    pub(super) async fn verify_all(&self, items: Vec<Item>) -> Result<(), StoreFailure> {
        let mut objects = Vec::new();
        for item in items {
            match item {
                Item::Log(object) => objects.push(object),
                Item::Base(_) => self.verify(&item).await?,
            }
        }
        let mut fetching = self.fetch_ahead(objects);
        while let Some(fetched) = fetching.next().await {
            unless_unavailable(fetched.map(drop))?;
        }
        Ok(())
    }

    /// Reads an object to learn whether it has the entry `id`, or that it is unusable.
    async fn look_up(&self, object: LogObject, id: EntryId) -> Result<(), StoreFailure> {
        unless_unavailable(self.fetch(object).await.map(|pages| {
            let found =
                entry_at(&pages, id.index).expect("a checked object has all entries that its name says");
            self.catalog.borrow_mut().set_inner(object, found);
        }))
    }

    /// Finds out which timelines have the entry `id`, for [`Catalog::has_entry`].
    pub(super) async fn attach(&self, id: EntryId) -> Result<(), StoreFailure> {
        let unknown: Vec<LogObject> = {
            let catalog = self.catalog();
            let numbers = catalog.timelines().map(|objects| objects[0].timeline.number);
            let open = numbers.filter(|number| catalog.has_entry(*number, id).is_none());
            let touching = open.flat_map(|number| catalog.touching(number, id.index)).copied();
            touching
                .filter(|object| {
                    catalog.passes(object, id).is_none() && catalog.failure(&Item::Log(*object)).is_none()
                })
                .collect()
        };
        for object in unknown {
            self.look_up(object, id).await?;
        }
        Ok(())
    }

    /// Plans a route, and checks the joints that names do not prove. If one fails, it plans again.
    pub(super) async fn confirmed(
        &self,
        plan: impl Fn(&Catalog) -> Option<Route>,
    ) -> Result<Option<Route>, StoreFailure> {
        loop {
            let Some(route) = plan(&self.catalog()) else { return Ok(None) };
            let Some((object, id)) = route.open_joint(&self.catalog()) else { return Ok(Some(route)) };
            self.look_up(object, id).await?;
        }
    }

    /// Fetches objects in their order, several at a time.
    pub(super) fn fetch_ahead(&self, objects: Vec<LogObject>) -> FetchAhead<'_> {
        FetchAhead {
            reader: self,
            waiting: objects.into(),
            running: FuturesOrdered::new(),
            sizes: VecDeque::new(),
            window: 4,
        }
    }
}

/// Passes on only a failure that says nothing about the object.
pub(super) fn unless_unavailable(result: Result<(), StoreFailure>) -> Result<(), StoreFailure> {
    result
        .or_else(|failure| if failure.kind == StoreFailureKind::Unavailable { Err(failure) } else { Ok(()) })
}

/// Log objects that are being fetched.
pub(super) struct FetchAhead<'a> {
    reader: &'a ArchiveReader<'a>,
    waiting: VecDeque<LogObject>,
    running: FuturesOrdered<LocalBoxFuture<'a, Result<Vec<ArchivePage>, StoreFailure>>>,
    /// Of those that are running.
    sizes: VecDeque<u64>,
    /// It grows with each object, so a reader that needs only a few wastes little, and the store gets no burst of connections.
    window: usize,
}

impl FetchAhead<'_> {
    pub(super) async fn next(&mut self) -> Option<Result<Vec<ArchivePage>, StoreFailure>> {
        while self.running.len() < self.window
            && self.sizes.iter().sum::<u64>() < AHEAD_BYTES
            && let Some(object) = self.waiting.pop_front()
        {
            self.sizes.push_back(self.reader.catalog().bytes(&Item::Log(object)).min(AHEAD_BYTES));
            self.running.push_back(self.reader.fetch(object).boxed_local());
        }
        self.window = (self.window + 1).min(AHEAD_OBJECTS);
        self.sizes.pop_front();
        self.running.next().await
    }
}
