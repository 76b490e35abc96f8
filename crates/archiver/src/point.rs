//! Reads a state from whatever a path names: a backup, a place with backups, or an archive.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kuberaft_backup::{
    FoundState, Keyring, PointError, ReplayedState, RestoreContext, RestoreError, RestoreNotice, RestorePoint,
};
use kuberaft_core::kv::{Row, View};
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::{Replay, ReplayGoal};

use crate::error::ReadError;
use crate::observer::{ArchiveNotice, ArchiveObserver};
use crate::runtime::wall_time;
use crate::shelf::{Shelf, place_of};
use crate::source;
use crate::store::ShelfStore;

/// What is to be restored.
pub enum Restorable {
    /// A backup as it is.
    File(PathBuf),
    /// The path of a base backup, and the state after the replay.
    Replayed(PathBuf, Box<ReplayedState>),
}

/// A backup or an archive, and the state of it that is wanted.
pub struct StoredState<'a> {
    /// A file, a directory or a URL.
    pub path: &'a Path,
    /// Anything but the default needs an archive.
    pub point: RestorePoint,
    /// Takes the large values of a state that is built.
    pub scratch: &'a Path,
    /// Decrypts.
    pub keyring: &'a Keyring,
    /// Receives progress and warnings.
    pub observer: &'a dyn ArchiveObserver,
}

impl StoredState<'_> {
    /// Finds the state, and replays the log if that is needed.
    ///
    /// # Errors
    /// The state is not there, or what leads to it cannot be read.
    pub async fn find(&self) -> Result<Restorable, ReadError> {
        let Some(place) = self.place()? else { return Ok(Restorable::File(self.path.to_owned())) };
        Ok(match self.in_archive(&place, async |context| context.restore(self.point).await).await? {
            FoundState::Backup(name) => Restorable::File(place.join(&name)),
            FoundState::Replayed(state) => {
                let view = &state.replayed.cut.view;
                let made = view.time_of_revision(view.revision());
                self.observer.notice(ArchiveNotice::Replayed {
                    revision: view.revision(),
                    made,
                    unix_ms: state.replayed.unix_ms,
                });
                Restorable::Replayed(place.join(&state.base_name), state)
            }
        })
    }

    /// Returns the state in memory.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub async fn view(&self) -> Result<View, ReadError> {
        Ok(match self.find().await? {
            Restorable::Replayed(_, state) => state.replayed.cut.view,
            Restorable::File(file) => {
                let loaded = self.load(&file);
                if loaded.is_err() && file != self.path {
                    self.observer.notice(ArchiveNotice::NewestUnreadable);
                }
                loaded?.finish().cut.view
            }
        })
    }

    /// Returns all changes of a key that are stored there, oldest first, and when each was made.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub async fn history(&self, key: Bytes) -> Result<Vec<(Row, Option<WallTime>)>, ReadError> {
        let Some(place) = self.place()? else {
            let mut loaded = self.load(self.path)?;
            loaded.trace(key);
            return Ok(loaded.take_trace());
        };
        let state = self.in_archive(&place, async |context| context.trace(self.point, key).await).await?;
        self.observer.notice(ArchiveNotice::TracedFrom(&state.base));
        Ok(state.trace)
    }

    fn place(&self) -> Result<Option<Shelf>, ReadError> {
        let place = place_of(self.path)?;
        // A single backup has no other end to accept.
        let needs_archive = RestorePoint { accepts_end: false, ..self.point } != RestorePoint::default();
        if place.is_none() && needs_archive {
            Err(ReadError::NotAnArchive(self.path.to_owned()))
        } else {
            Ok(place)
        }
    }

    fn load(&self, file: &Path) -> Result<Replay, ReadError> {
        let (mut from, _) = source::open_either(file, None, self.scratch, self.keyring, self.observer)?;
        Ok(Replay::begin_with(&mut from, ReplayGoal::End, Some(self.scratch))
            .map_err(|error| RestoreError::file(file, error))?)
    }

    async fn in_archive<T>(
        &self,
        place: &Shelf,
        work: impl AsyncFnOnce(RestoreContext<'_>) -> Result<T, PointError>,
    ) -> Result<T, ReadError> {
        let mut store = ShelfStore::open(place, self.keyring, self.observer)?;
        store.scratch = Some(self.scratch.to_owned());
        let progress = RefCell::new(None);
        let notify = |notice: RestoreNotice<'_>| {
            let RestoreNotice::Progress { done, objects, revision } = notice else {
                return self.observer.notice(ArchiveNotice::Restore(notice));
            };
            // A replay begins again if it has to go around damage.
            let mut bar =
                progress.take().filter(|_| done > 0).unwrap_or_else(|| self.observer.replay(objects));
            if done < objects {
                bar.reached(done, revision);
                progress.replace(Some(bar));
            } else {
                bar.finish();
            }
        };
        Ok(work(RestoreContext { store: &store, now: wall_time(), notify: &notify, bug: None }).await?)
    }
}
