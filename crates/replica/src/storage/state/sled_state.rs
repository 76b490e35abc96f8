//! The state store on sled.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::blocks::{DecodeRecord, Last};
use super::database::{Database, SEGMENT_BYTES};
use super::generation::{self, Generation, Remains};
use super::rewrite::Rewrite;
use super::{Checkpoint, Contents, CurrentGeneration, LiveRecords, Recorded, Staging, StateStore};
use crate::kv::Record;
use crate::storage::StorageError;
use crate::storage::data_dir::{allow_value_files, allows_value_files};
use crate::storage::files::FREED_BYTES;
use crate::storage::space::free_bytes;
use crate::types::{FeatureLevel, LogPosition};

const CURRENT: &str = "current";
/// A generation is rewritten when it holds this much more than the state, in bytes of records, and twice as much.
const REWRITE_FLOOR_BYTES: u64 = 64 << 20;
/// Every program of this feature level reads value files. Below it, a member can still go back to one that does not.
const VALUE_FILES_LEVEL: FeatureLevel = FeatureLevel(3);
/// What must stay free during a rewrite.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// A staged generation is flushed each time this much was written to it. Every log on the same disk waits for that flush.
const FLUSH_BYTES: u64 = 512 << 10;

/// What a staged generation takes in addition to its records: two of sled's segments.
const STAGING_FIXED_BYTES: u64 = 2 * SEGMENT_BYTES as u64;
/// What a checkpoint takes in addition to its records: sled fills its current segment before it begins the next one.
const CHECKPOINT_FIXED_BYTES: u64 = SEGMENT_BYTES as u64;

/// The state store on sled.
pub struct SledState {
    /// The directory that holds the generations.
    data: PathBuf,
    meta: Database,
    generation: Generation,
    checkpoint: Checkpoint,
    /// Of what the newest checkpoint holds.
    committed: Contents,
    rewrite: Option<Rewrite>,
    /// The generation before this one.
    remains: Option<Remains>,
    piece_bytes: u64,
    pub(super) rewrite_floor_bytes: u64,
    /// Of the large values that the start found in the current generation's blocks.
    inline_value_bytes: AtomicU64,
    /// Number of the next generation.
    next: AtomicU64,
}

/// A staged generation of [`SledState`]. Dropping it removes it.
pub struct SledStaging {
    /// `None` once it is on its way to be current.
    generation: Option<Generation>,
    flushed_effort: u64,
}

impl SledState {
    /// Makes the empty state of a new data directory. Durable once `data` is.
    pub(in crate::storage) fn create(meta: &Database, data: &Path) -> Result<(), StorageError> {
        let mut generation = Generation::create(data, 1)?;
        generation.seal()?;
        let since = Recorded::new(&Checkpoint::default(), Contents::default());
        meta.put(CURRENT, &CurrentGeneration { generation: generation.number, since })?;
        meta.flush()
    }

    /// Reads the newest checkpoint and removes what was written above it.
    pub(in crate::storage) fn open(meta: Database, data: &Path) -> Result<Self, StorageError> {
        let current = Self::current(&meta)?;
        let (mut generation, newest) = Generation::open(data, current.generation, &current.since)?;
        generation.separates_values = allows_value_files(&meta)?;
        let last = generation::list(data)?.last().copied().unwrap_or_default();
        Ok(Self {
            data: data.to_owned(),
            meta,
            generation,
            checkpoint: newest.checkpoint(),
            committed: newest.contents,
            rewrite: None,
            remains: None,
            piece_bytes: 0,
            rewrite_floor_bytes: REWRITE_FLOOR_BYTES,
            inline_value_bytes: AtomicU64::new(0),
            next: AtomicU64::new(last + 1),
        })
    }

    fn current(meta: &Database) -> Result<CurrentGeneration, StorageError> {
        let missing = || StorageError::damaged(meta.path(), "the record of the current state is missing");
        meta.get(CURRENT)?.ok_or_else(missing)
    }

    /// The number of the generation that counts.
    pub(in crate::storage) fn current_generation(meta: &Database) -> Result<u64, StorageError> {
        Self::current(meta).map(|current| current.generation)
    }

    /// Removes generations that a crash left unfinished, or not yet removed. Called once log and state are known to
    /// fit together, so that nothing is removed of a directory that is damaged.
    pub(in crate::storage) fn remove_others(&self) -> Result<(), StorageError> {
        generation::remove_others(&self.data, self.generation.number)
    }

    /// Makes `generation` current, with one durable record, and removes the old one; if it is large, only a part now.
    fn switch(&mut self, mut generation: Generation, checkpoint: Checkpoint) -> Result<(), StorageError> {
        generation.seal()?;
        let since = Recorded::new(&checkpoint, generation.written);
        generation.begin_behind(&since);
        self.committed = generation.written;
        self.meta.put(CURRENT, &CurrentGeneration { generation: generation.number, since })?;
        self.meta.flush()?;
        self.checkpoint = checkpoint;
        generation.separates_values = self.generation.separates_values;
        *self.inline_value_bytes.get_mut() = 0;
        if let Some(remains) = self.remains.take() {
            remains.remove()?;
        }
        let mut remains = std::mem::replace(&mut self.generation, generation).close();
        self.remains = remains.shrink()?.then_some(remains);
        Ok(())
    }

    /// As [`StateStore::restore`], for records that `decode` reads.
    pub(in crate::storage) fn restore_with(
        &self,
        decode: DecodeRecord,
        take: &mut dyn FnMut(Record),
    ) -> Result<(), StorageError> {
        let reader = self.generation.read_all(decode, take)?;
        let (last, checkpoint) = (reader.last, &self.checkpoint);
        if last.revision.main > checkpoint.revision || last.outcome > checkpoint.applied.index {
            return Err(self.generation.damaged("a record above the checkpoint"));
        }
        if reader.contents != self.committed {
            let what = format!(
                "{:?} instead of {:?} in the state of revision {}",
                reader.contents, self.committed, checkpoint.revision
            );
            return Err(self.generation.damaged(&what));
        }
        self.inline_value_bytes.store(reader.inline_value_bytes, Ordering::Relaxed);
        Ok(())
    }

    fn covers(&self, position: LogPosition) -> bool {
        position.index <= self.checkpoint.applied.index
    }
}

impl StateStore for SledState {
    type Staging = SledStaging;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.meta.size_bytes()? + self.generation.size_bytes()?)
    }

    fn restore(&self, take: &mut dyn FnMut(Record)) -> Result<(), StorageError> {
        self.restore_with(Record::decode, take)
    }

    fn make_room(&mut self, records: &[Record]) -> Result<bool, StorageError> {
        let sizes = records.iter().map(|record| self.generation.sizes(record));
        let (bytes, values) = sizes.fold((0, 0), |sum, size| (sum.0 + size.0 as u64, sum.1 + size.1 as u64));
        self.generation.make_room(sled_bytes_max(bytes) + CHECKPOINT_FIXED_BYTES, values)
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        let Checkpoint { revision, applied, .. } = self.checkpoint;
        for record in records {
            let is_late = match record {
                Record::Row(_) => Last::of_checkpoint(revision, applied.index).covers(record),
                // One that comes again does nothing.
                Record::Compaction(_) => false,
                Record::Quota(quota) => quota.index <= applied.index,
                Record::Lease(lease) => lease.index <= applied.index,
                Record::Outcome(outcome) => outcome.index <= applied.index,
            };
            let in_order = is_late || self.generation.push(record)?;
            assert!(in_order, "{} after {:?}", place(record), self.generation.last);
        }
        Ok(())
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        let last = self.generation.last;
        if self.covers(checkpoint.applied) {
            assert!(last.revision.main <= self.checkpoint.revision, "{last:?} is beyond {checkpoint:?}");
            return Ok(());
        }
        assert!(last.revision.main <= checkpoint.revision, "{last:?} is beyond {checkpoint:?}");
        let recorded = self.generation.commit(Recorded::new(&checkpoint, self.committed))?;
        self.committed = recorded.contents;
        // A rewrite reads back what is committed while it runs.
        if self.rewrite.is_none() {
            self.generation.forget_cached_values();
        }
        if !self.generation.separates_values && checkpoint.configuration.feature_level >= VALUE_FILES_LEVEL {
            self.generation.separates_values = allow_value_files(&self.meta)?;
        }
        self.checkpoint = checkpoint;
        Ok(())
    }

    fn stage(&self) -> Result<SledStaging, StorageError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut generation = Generation::create(&self.data, number)?;
        generation.separates_values = self.generation.separates_values;
        Ok(SledStaging { generation: Some(generation), flushed_effort: 0 })
    }

    fn install(&mut self, staging: SledStaging, checkpoint: Checkpoint) -> Result<(), StorageError> {
        let last = staging.generation().last;
        let is_covered =
            last.revision.main <= checkpoint.revision && last.outcome <= checkpoint.applied.index;
        if !is_covered || self.covers(checkpoint.applied) {
            let what = format!("{last:?} as {checkpoint:?} in place of {:?}", self.checkpoint);
            return Err(StorageError::Disorder { path: staging.generation().path().to_owned(), what });
        }
        self.rewrite = None;
        self.switch(staging.into_generation(), Checkpoint { installed: true, ..checkpoint })
    }

    fn needs_rewrite(&self, live_bytes: u64) -> Result<bool, StorageError> {
        let (Contents { bytes, value_bytes, .. }, floor) = (self.committed, self.rewrite_floor_bytes);
        let is_at_work = self.rewrite.is_some() || self.remains.is_some();
        let has_garbage = bytes + value_bytes > live_bytes + live_bytes.max(floor);
        let is_unconverted =
            self.generation.separates_values && self.inline_value_bytes.load(Ordering::Relaxed) > floor;
        if is_at_work || !(has_garbage || is_unconverted) {
            return Ok(false);
        }
        // At most as much again is written, and sled takes up to twice that.
        Ok(free_bytes(&self.data)? > 2 * bytes + value_bytes + FREE_BYTES_MIN)
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveRecords) -> Result<(), StorageError> {
        if self.rewrite.is_none() && at == self.checkpoint.applied {
            let staging = self.stage().map(Some).or_else(unless_full)?;
            self.rewrite = staging.map(|staging| Rewrite::new(staging, live, self.committed.blocks));
        }
        Ok(())
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        if let Some(remains) = &mut self.remains {
            self.piece_bytes = FREED_BYTES;
            if !remains.shrink()? {
                self.remains = None;
            }
            return Ok(self.remains.is_some() || self.rewrite.is_some());
        }
        let Some(mut rewrite) = self.rewrite.take() else { return Ok(false) };
        let before = rewrite.staging.size_bytes();
        let written = rewrite.write_piece(&self.generation, self.committed.blocks);
        self.piece_bytes = rewrite.staging.size_bytes() - before;
        match written.map(Some).or_else(unless_full)? {
            Some(true) => self.rewrite = Some(rewrite),
            Some(false) => self.switch(rewrite.staging.into_generation(), self.checkpoint.clone())?,
            None => {}
        }
        Ok(self.rewrite.is_some() || self.remains.is_some())
    }

    fn piece_bytes(&self) -> u64 {
        self.piece_bytes
    }
}

/// What sled's log takes for so many bytes of records, whole segments aside. Measured, with values of 100 bytes to 1 MB:
/// up to 2.3 times as much.
fn sled_bytes_max(record_bytes: u64) -> u64 {
    record_bytes.saturating_mul(5) / 2
}

/// A rewrite that fills the disk is cancelled, and its space is free again: nothing depends on it.
fn unless_full<T>(error: StorageError) -> Result<Option<T>, StorageError> {
    if error.is_full() { Ok(None) } else { Err(error) }
}

/// What to call a record in a message.
fn place(record: &Record) -> String {
    match record {
        Record::Row(row) => format!("row of revision {}", row.revision()),
        Record::Compaction(revision) => format!("compaction to {revision}"),
        Record::Quota(quota) => format!("quota of entry {}", quota.index),
        Record::Lease(lease) => format!("lease {}", lease.id),
        Record::Outcome(outcome) => format!("outcome of entry {}", outcome.index),
    }
}

impl SledStaging {
    fn generation(&self) -> &Generation {
        self.generation.as_ref().expect("it is there until it is taken out")
    }

    fn generation_mut(&mut self) -> &mut Generation {
        self.generation.as_mut().expect("it is there until it is taken out")
    }

    /// From here on it stays, whatever happens: a record that makes it current may be on the disk.
    fn into_generation(mut self) -> Generation {
        self.generation.take().expect("it is there until it is taken out")
    }

    /// [`Contents::effort`] of what was written so far, whole blocks only.
    pub(super) fn effort(&self) -> u64 {
        self.generation().written.effort()
    }

    fn size_bytes(&self) -> u64 {
        self.generation().written.bytes + self.generation().written.value_bytes
    }

    /// Makes what was written durable, without the directory.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.flushed_effort = self.effort();
        self.generation_mut().flush()?;
        self.generation().forget_cached_values();
        Ok(())
    }
}

impl Staging for SledStaging {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        sled_bytes_max(record_bytes).saturating_add(STAGING_FIXED_BYTES)
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        for record in records {
            let before = self.generation().last;
            if !self.generation_mut().push(record)? {
                let what = format!("{} after {before:?}", place(record));
                return Err(StorageError::Disorder { path: self.generation().path().to_owned(), what });
            }
        }
        if self.effort() - self.flushed_effort >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.generation_mut().seal()
    }
}

impl Drop for SledStaging {
    fn drop(&mut self) {
        // What cannot be removed now is removed at the next start.
        let _ = self.generation.take().map(|generation| generation.close().remove());
    }
}
