//! Fetches the state of an archive at a revision or a time: the backup that it starts from, and the log after it.

use std::path::{Path, PathBuf};

use crate::backup::{
    Backup, Keyring, LogObject, PointError, RestoreError, chain, conclude, is_beyond, newest,
};
use crate::error::ReadError;
use crate::kv::View;
use crate::log_shelf::LogShelf;
use crate::observer::{ArchiveNotice, ArchiveObserver};
use crate::replica::archive::{Replay, ReplayGoal, Replayed};
use crate::replica::snapshot::file::About;
use crate::shelf::{Shelf, place_of};
use crate::source;
use crate::types::ClusterId;

/// A state of an archive.
#[derive(Clone, Copy, Debug)]
pub struct RestorePoint {
    /// Where the replay stops.
    pub goal: ReplayGoal,
    /// The cluster to read, if the place holds backups of several.
    pub cluster: Option<ClusterId>,
}

/// What is to be restored.
pub enum Restorable {
    /// A backup as it is.
    File(PathBuf),
    /// The backup at this path, with its size and description, and the state after the replay.
    Replayed(PathBuf, u64, Box<(About, Replayed)>),
}

impl Restorable {
    /// Returns the state in memory.
    ///
    /// # Errors
    /// The backup cannot be read.
    pub fn into_view(self, keyring: &Keyring, observer: &dyn ArchiveObserver) -> Result<View, ReadError> {
        Ok(match self {
            Self::Replayed(.., replayed) => replayed.1.cut.view,
            Self::File(file) => {
                let loaded = Replay::begin(
                    &mut source::open_either(&file, None, keyring, observer)?.0,
                    ReplayGoal::End,
                );
                loaded.map_err(|error| RestoreError::file(&file, error))?.finish().cut.view
            }
        })
    }
}

impl RestorePoint {
    /// Whether only an archive can satisfy it, and a single backup cannot.
    #[must_use]
    pub fn needs_archive(&self) -> bool {
        self.goal != ReplayGoal::End || self.cluster.is_some()
    }

    /// Finds this state in the backup or archive at `path`, and replays the log if that is needed.
    ///
    /// # Errors
    /// The state is not there, or what leads to it cannot be read.
    pub async fn find(
        &self,
        path: &Path,
        keyring: &Keyring,
        observer: &dyn ArchiveObserver,
    ) -> Result<Restorable, ReadError> {
        let Some(place) = place_of(path)? else {
            if self.needs_archive() {
                return Err(ReadError::NotAnArchive(path.to_owned()));
            }
            return Ok(Restorable::File(path.to_owned()));
        };
        let (base, about) = self.base(&place, path, keyring).await?;
        let log = LogShelf::open(&place, about.cluster_id, keyring)?;
        let objects = log.list().await?;
        if objects.is_empty() && self.goal == ReplayGoal::End {
            return Ok(Restorable::File(base));
        }
        let (mut from, bytes) = source::open_whole(&base, keyring, observer)?;
        let begun = Replay::begin(&mut from, self.goal);
        drop(from);
        let mut replay = begun.map_err(|error| RestoreError::file(&base, error))?;
        take_all(&mut replay, &log, &chain(&objects, about.position.index), observer).await?;
        let (replayed, shortfall) = conclude(replay, self.goal, &log.place, &objects)?;
        if let Some(shortfall) = shortfall {
            observer.notice(ArchiveNotice::Shortfall(shortfall));
        }
        observer.notice(ArchiveNotice::Replayed {
            revision: replayed.cut.view.revision(),
            unix_ms: replayed.unix_ms,
        });
        Ok(Restorable::Replayed(base, bytes.so_far(), Box::new((about, replayed))))
    }

    /// The newest backup that is not beyond the goal.
    async fn base(
        &self,
        place: &Shelf,
        path: &Path,
        keyring: &Keyring,
    ) -> Result<(PathBuf, About), ReadError> {
        let mut backups = place.backups().await?;
        backups.retain(|backup| self.cluster.is_none_or(|cluster| backup.is_of(cluster)));
        let mut oldest = source::about(&place.join(&newest(&backups, path)?.name), keyring)?;
        for file in backups.iter().map(|Backup { name, .. }| place.join(name)) {
            oldest = source::about(&file, keyring)?;
            if !is_beyond(&oldest, self.goal) {
                return Ok((file, oldest));
            }
        }
        let About { revision, taken_unix_ms: unix_ms, .. } = oldest;
        Err(PointError::BeginsLater { place: path.to_owned(), revision, unix_ms }.into())
    }
}

async fn take_all(
    replay: &mut Replay,
    log: &LogShelf,
    objects: &[LogObject],
    observer: &dyn ArchiveObserver,
) -> Result<(), ReadError> {
    let mut progress = observer.replay(objects.len());
    for (number, object) in objects.iter().enumerate() {
        progress.reached(number, replay.reached().1);
        let taken = replay.take(log.get(*object).await?);
        taken.map_err(|error| ReadError::Replay { object: log.path(*object), error })?;
        if replay.is_done() {
            break;
        }
        if replay.reached().0 != object.last {
            return Err(ReadError::WrongEnd { object: log.path(*object), last: replay.reached().0 });
        }
    }
    progress.finish();
    Ok(())
}
