//! Puts another member's state in the place of one that cannot be opened. No replica runs meanwhile.
//!
//! The new state is staged in `data/fetched`, so nothing is moved before it is whole and verified. A crash during the exchange leaves
//! no current generation, which is damage, and the next start fetches again.

use std::fs;
use std::path::{Path, PathBuf};

use super::{CURRENT, SledStagingArea, SledStore};
use crate::storage::StorageError;
use crate::storage::data_dir::{exists, sync, value_layout};
use crate::storage::files::OsFiles;
use crate::storage::state::generation::{self, Generation};
use crate::storage::state::value_files::{DIRECTORY, ValueFiles};
use crate::storage::state::{Checkpoint, CurrentGeneration, Database, Recorded};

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

    /// Deletes the state in `data`.
    pub(in crate::storage) fn discard(data: &Path) -> Result<(), StorageError> {
        // Moved first, so that a crash leaves nothing that would be kept as damaged, and take the room.
        move_state(data, &data.join(FETCHED))?;
        Self::remove_scratch(data)
    }

    pub(in crate::storage) fn stage_fetched(
        meta: &Database,
        data: &Path,
    ) -> Result<SledStagingArea, StorageError> {
        Self::remove_scratch(data)?;
        let place = data.join(FETCHED);
        let files = ValueFiles::open(OsFiles, &place.join(DIRECTORY), &[])?;
        let generation =
            Generation::create(&place, Self::current_generation(meta)? + 1, value_layout(meta)?, files)?;
        Ok(SledStagingArea { generation: Some(generation), flushed_effort: 0 })
    }

    /// Moves the state in `data` to `aside`, and makes a sealed `staging` current.
    pub(in crate::storage) fn install_fetched(
        meta: &Database,
        (data, aside): (&Path, &Path),
        staging: SledStagingArea,
        checkpoint: &Checkpoint,
    ) -> Result<(), StorageError> {
        let new = staging.into_generation();
        let since = Recorded { values: new.values.recorded(), ..Recorded::new(checkpoint, new.written) };
        let current = CurrentGeneration { generation: new.number, since };
        drop(new.close());
        move_state(data, aside)?;
        move_state(&data.join(FETCHED), data)?;
        meta.put(CURRENT, &current)?;
        meta.flush()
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
