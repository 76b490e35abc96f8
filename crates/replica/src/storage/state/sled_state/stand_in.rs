//! An empty state that holds the place of one that cannot be used, so that the replica can run and vote until a snapshot comes.
//!
//! It lives in `data/fetched`, where the snapshot is staged too, so nothing is moved before that is whole and verified. A crash during
//! the exchange leaves no current generation, which is damage, and the next start has a stand-in again.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::{CURRENT, SledStore};
use crate::storage::StorageError;
use crate::storage::data_dir::{exists, place_for_damaged_state, sync};
use crate::storage::files::OsFiles;
use crate::storage::state::generation::{self, Generation};
use crate::storage::state::value_files::{DIRECTORY, ValueFiles};
use crate::storage::state::{Checkpoint, CheckpointStore, Contents, CurrentGeneration, Database, Recorded};

pub(super) const FETCHED: &str = "fetched";

impl SledStore {
    /// Removes what an interrupted scrub or repair has left in `data`.
    pub(in crate::storage) fn remove_scratch(data: &Path) -> Result<(), StorageError> {
        for path in [FETCHED, super::repair::SCRUBBED, "sled.new"].map(|name| data.join(name)) {
            if exists(&path)? {
                generation::remove(&path)?;
            }
        }
        Ok(())
    }

    /// Returns the directories of the state in `data`. The generations come first: none may ever meet another one's values.
    pub(in crate::storage) fn directories(data: &Path) -> Result<Vec<PathBuf>, StorageError> {
        let values = data.join(DIRECTORY);
        let generations = generation::list(data)?.into_iter().map(|number| generation::path(data, number));
        Ok(generations.chain(exists(&values)?.then_some(values)).collect())
    }

    /// Returns whether `path` is part of the state in `data`, or of one that is to replace it.
    pub(in crate::storage) fn owns(data: &Path, path: &Path) -> bool {
        let name = path.strip_prefix(data).ok().and_then(|below| below.iter().next()?.to_str());
        name.is_some_and(|name| [DIRECTORY, FETCHED].contains(&name) || name.starts_with("state-"))
    }

    /// Deletes the state in `data`.
    pub(in crate::storage) fn discard(data: &Path) -> Result<(), StorageError> {
        // Moved first, so that a crash leaves nothing that would be kept as damaged, and take the room.
        move_state(data, &data.join(FETCHED))?;
        Self::remove_scratch(data)
    }

    /// Returns a stand-in for the state in `data`, which stays as it is.
    pub(in crate::storage) fn stand_in(meta: Database, data: &Path) -> Result<Self, StorageError> {
        Self::remove_scratch(data)?;
        let place = data.join(FETCHED);
        let files = ValueFiles::open(OsFiles, &place.join(DIRECTORY), &[])?;
        let mut generation = Generation::create(&place, Self::current_generation(&meta)? + 1, files)?;
        generation.seal()?;
        let empty = Recorded::new(&Checkpoint::default(), Contents::default());
        Ok(Self { home: Some(data.to_owned()), ..Self::of(meta, &place, generation, &empty)? })
    }

    /// Returns the number of its generation, if this is a stand-in. That follows the number of the state whose place it holds.
    #[must_use]
    pub fn stand_in_number(&self) -> Option<u64> {
        self.home.as_ref().map(|_| self.generation.number)
    }

    /// Fails if this is a stand-in, and the place that the generation `number` would move to takes no writes. The old state may be
    /// intact then, and setting it aside would only use up room and a repair.
    pub(super) fn check_home(&self, number: u64) -> Result<(), StorageError> {
        let Some(home) = &self.home else { return Ok(()) };
        let place = generation::path(home, number);
        let path = place.join("disk-check");
        let written = fs::create_dir_all(&place)
            .and_then(|()| fs::File::create(&path))
            .and_then(|file| file.write_all_at(&[0], 0).and_then(|()| file.sync_all()));
        // What a crash leaves of it goes as an unfinished generation does.
        let _ = (fs::remove_file(&path), fs::remove_dir(&place));
        written.map_err(StorageError::disk("write", &path))
    }

    /// Sets the state in `home` aside, and makes `new` current there.
    pub(super) fn move_home(
        &mut self,
        home: &Path,
        mut new: Generation,
        checkpoint: &Checkpoint,
    ) -> Result<(), StorageError> {
        new.seal()?;
        let since =
            Recorded { values: Some(new.values.recorded()), ..Recorded::new(checkpoint, new.written) };
        let current = CurrentGeneration { generation: new.number, since };
        drop(new.close());
        move_state(home, &place_for_damaged_state(home)?)?;
        // The stand-in's own generation comes along, and goes with the other leftovers.
        move_state(&self.data, home)?;
        self.meta.put(CURRENT, &current)?;
        self.meta.flush()?;
        let mut moved = Self::open_copy(self.meta.clone(), home, home, true)?;
        if let Some(cache) = self.value_cache() {
            moved.generation.values.files.set_cache(cache);
        }
        moved.set_disk_limits(self.reclaim.reserve_bytes, self.reclaim.file_bytes);
        drop(std::mem::replace(self, moved));
        self.remove_others()
    }
}

fn move_state(from: &Path, to: &Path) -> Result<(), StorageError> {
    for path in SledStore::directories(from)? {
        if !exists(to)? {
            let made = std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700).create(to);
            made.map_err(StorageError::disk("create", to))?;
            sync(&to.join(".."))?;
        }
        fs::rename(&path, to.join(path.file_name().unwrap_or_default()))
            .map_err(StorageError::disk("rename", &path))?;
        sync(to)?;
        sync(from)?;
    }
    Ok(())
}
