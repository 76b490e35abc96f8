//! An object store in memory.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kuberaft_backup::StoreFailureKind::{Missing, Unavailable, Unreadable};
use kuberaft_backup::{
    ArchiveStore, StoreFailure, StoreFailureKind, StoreRequest, StoredFile, describe, verify_chunks,
};
use kuberaft_replica::parts::archive::{Replay, ReplayGoal};
use kuberaft_replica::parts::snapshot::file::{About, FileError};
use kuberaft_types::Instant;

use super::world::World;

#[derive(Clone)]
pub(super) struct SimFile {
    pub(super) content: Bytes,
    pub(super) version: u64,
    /// The key that it is encrypted with.
    key: u64,
}

#[derive(Default)]
pub(super) struct StoreState {
    pub(super) files: BTreeMap<String, SimFile>,
    /// An earlier state of them.
    pub(super) copy: BTreeMap<String, SimFile>,
    /// What each backup held when it was written.
    pub(super) saved: BTreeMap<String, About>,
    /// The only key that is left.
    pub(super) key: u64,
    pub(super) capacity: Option<usize>,
    pub(super) away_until: Instant,
    pub(super) slow_until: Instant,
    /// How often something that was stored has been destroyed.
    pub(super) harms: u64,
    /// Some damage does not show in a listing.
    pub(super) has_rot: bool,
}

impl StoreState {
    pub(super) fn bytes(&self) -> usize {
        self.files.iter().map(|(name, file)| name.len() + file.content.len()).sum()
    }

    fn read(&self, path: &str) -> Result<Bytes, StoreFailure> {
        let file = self.files.get(path).ok_or_else(|| failure(Missing, path, "not found"))?;
        if file.key == self.key {
            Ok(file.content.clone())
        } else {
            Err(failure(Unreadable, path, "wrong key"))
        }
    }
}

fn failure(kind: StoreFailureKind, path: &str, what: impl Display) -> StoreFailure {
    StoreFailure { kind, cause: Arc::new(io::Error::other(format!("{path}: {what}"))) }
}

/// One client of the store.
pub(super) struct SimStore {
    world: Rc<World>,
    /// It responds at once and always, as the checks need it.
    is_direct: bool,
    /// The number of harms, and how many listings this client has made since the last one without any request failing.
    listed: Cell<(u64, usize)>,
}

impl SimStore {
    pub(super) fn new(world: &Rc<World>, is_direct: bool) -> Self {
        let harms = world.store.borrow().harms;
        // A new client has read nothing that a harm could have outdated.
        Self { world: Rc::clone(world), is_direct, listed: Cell::new((harms, usize::MAX)) }
    }

    /// Whether this client has had the time to notice every harm: one whole audit, or enough of them to read all files again.
    pub(super) fn could_notice(&self) -> bool {
        let store = self.world.store.borrow();
        let (harms, listings) = self.listed.get();
        harms == store.harms && listings >= 2 + if store.has_rot { 2 + store.files.len() / 8 } else { 0 }
    }

    fn request<'a, T: 'a>(
        &'a self,
        path: String,
        serve: impl FnOnce(&mut StoreState, &str) -> Result<T, StoreFailure> + 'a,
    ) -> StoreRequest<'a, T> {
        async move {
            self.travel(&path).await?;
            let result = serve(&mut self.world.store.borrow_mut(), &path);
            // A request may take effect and still fail.
            self.travel(&path).await?;
            result
        }
        .boxed_local()
    }

    async fn travel(&self, path: &str) -> Result<(), StoreFailure> {
        if self.is_direct {
            return Ok(());
        }
        let is_slow = self.world.now() < self.world.store.borrow().slow_until;
        self.world.latency(if is_slow { 1_500_000 } else { 10_000 }).await;
        if self.world.now() >= self.world.store.borrow().away_until {
            return Ok(());
        }
        if !self.could_notice() {
            self.listed.update(|(harms, _)| (harms, 0));
        }
        Err(failure(Unavailable, path, "no response"))
    }

    fn backup<'a, T: 'a>(
        &'a self,
        name: String,
        read: impl FnOnce(&[u8]) -> Result<T, FileError> + 'a,
    ) -> StoreRequest<'a, T> {
        self.request(name, |store, name| {
            read(&store.read(name)?).map_err(|error| failure(Unreadable, name, error))
        })
    }
}

fn stored(name: &str, file: &SimFile) -> StoredFile {
    StoredFile { name: name.to_owned(), bytes: file.content.len() as u64, version: Some(file.version) }
}

impl ArchiveStore for SimStore {
    fn display(&self, path: &str) -> PathBuf {
        format!("archive/{path}").into()
    }

    fn list(&self, folder: String) -> StoreRequest<'_, Vec<StoredFile>> {
        self.request(folder, |store, folder| {
            if folder.is_empty() {
                self.listed.update(|(harms, listings)| {
                    (store.harms, if harms == store.harms { listings.saturating_add(1) } else { 1 })
                });
            }
            let files =
                store.files.iter().map(|(path, file)| (path.rsplit_once('/').unwrap_or(("", path)), file));
            Ok(files
                .filter(|((parent, _), _)| *parent == folder)
                .map(|((_, name), file)| stored(name, file))
                .collect())
        })
    }

    fn folders(&self, folder: String) -> StoreRequest<'_, Vec<String>> {
        self.request(folder, |store, folder| {
            let below = store.files.keys().filter_map(|path| path.strip_prefix(folder)?.strip_prefix('/'));
            let mut names: Vec<String> =
                below.filter_map(|path| Some(path.split_once('/')?.0.to_owned())).collect();
            names.dedup();
            Ok(names)
        })
    }

    fn free_bytes(&self) -> StoreRequest<'_, Option<u64>> {
        self.request(String::new(), |store, _| {
            Ok(store.capacity.map(|capacity| capacity.saturating_sub(store.bytes()) as u64))
        })
    }

    fn get(&self, path: String) -> StoreRequest<'_, Bytes> {
        self.request(path, |store, path| store.read(path))
    }

    fn put(&self, path: String, content: Bytes) -> StoreRequest<'_, StoredFile> {
        self.request(path, move |store, path| {
            if store.capacity.is_some_and(|capacity| store.bytes() + path.len() + content.len() > capacity) {
                return Err(failure(Unavailable, path, "the store is full"));
            }
            self.world.note(|| format!("put {path}"));
            let file = SimFile { content, version: self.world.now().0, key: store.key };
            store.saved.extend(describe(Box::new(&file.content[..])).map(|about| (path.to_owned(), about)));
            // Two backups of the same second have the same name.
            let state = |file: &SimFile| {
                describe(Box::new(&file.content[..])).ok().map(|about| (about.position, about.time))
            };
            if store
                .files
                .insert(path.to_owned(), file.clone())
                .is_some_and(|earlier| state(&earlier) != state(&file))
            {
                store.harms += 1;
            }
            Ok(stored(path, &file))
        })
    }

    fn remove(&self, path: String) -> StoreRequest<'_, ()> {
        self.request(path, |store, path| {
            self.world.note(|| format!("remove {path}"));
            store.files.remove(path);
            Ok(())
        })
    }

    fn describe(&self, name: String) -> StoreRequest<'_, About> {
        self.backup(name, |bytes| describe(Box::new(bytes)))
    }

    fn verify(&self, name: String) -> StoreRequest<'_, About> {
        self.backup(name, |bytes| Ok(verify_chunks(Box::new(bytes))?.0))
    }

    fn load(&self, name: String, goal: ReplayGoal) -> StoreRequest<'_, Replay> {
        self.backup(name, move |mut bytes| Replay::begin(&mut bytes, goal))
    }
}
