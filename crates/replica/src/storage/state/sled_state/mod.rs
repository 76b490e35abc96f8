//! The state store on sled.

mod planning;
mod reclaim;
pub(super) mod repair;
mod stand_in;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kuberaft_core::kv::{StateRecord, StoredBytes, ValueCache, View};
use kuberaft_types::{LogPosition, RowRevision};

use self::reclaim::Reclaim;
use self::repair::SledPart;
use super::blocks::DecodeRecord;
use super::database::{Database, SEGMENT_BYTES};
use super::generation::{self, Generation};
use super::store::is_covered;
use super::value_files::{self, ValueFiles};
use super::values::BlockItem;
use super::{
    Checkpoint, CheckpointStore, Contents, CurrentGeneration, DiskPressure, LiveState, Recorded, StagingArea,
};
use crate::storage::StorageError;
use crate::storage::files::OsFiles;

const CURRENT: &str = "current";
/// Dead records in sled's blocks that are not worth a rewrite, in bytes.
const REWRITE_FLOOR_BYTES: u64 = 16 << 20;
/// A survey of fewer rows takes no longer than a piece of its round, and needs no thread.
const BACKGROUND_ROWS_MIN: u64 = 20_000;
/// A staged generation is flushed each time this much was written to it. Every log on the same disk waits for that flush.
const FLUSH_BYTES: u64 = 512 << 10;

/// What a staged generation takes in addition to its records: two of sled's segments.
const STAGING_FIXED_BYTES: u64 = 2 * SEGMENT_BYTES as u64;
/// What a checkpoint takes in addition to its records: sled fills its current segment before it begins the next one.
const CHECKPOINT_FIXED_BYTES: u64 = SEGMENT_BYTES as u64;

/// The state store on sled.
pub struct SledStore {
    /// The directory that holds the generations.
    data: PathBuf,
    meta: Database,
    generation: Generation,
    checkpoint: Checkpoint,
    /// Of what the newest checkpoint holds.
    committed: Contents,
    reclaim: Reclaim,
    pub(super) rewrite_floor_bytes: u64,
    pub(super) background_rows_min: u64,
    /// Of the large values that the start found in the current generation's blocks.
    inline_value_bytes: AtomicU64,
    /// Of those that it had to read, because their stubs have no digest.
    undigested_bytes: AtomicU64,
    /// Number of the next generation.
    next: AtomicU64,
    /// What is to be written anew, and whether the next round attempts that.
    damaged: BTreeSet<SledPart>,
    is_repair_due: bool,
    /// If this is a stand-in: the directory of the state whose place it holds.
    home: Option<PathBuf>,
}

/// A staged generation of [`SledStore`]. Dropping it removes it.
pub struct SledStagingArea {
    /// `None` once it is on its way to be current.
    generation: Option<Generation>,
    flushed_effort: u64,
}

impl SledStore {
    /// Makes the empty state of a new data directory. Durable once `data` is.
    pub(in crate::storage) fn create(meta: &Database, data: &Path) -> Result<(), StorageError> {
        let files = ValueFiles::open(OsFiles, &data.join(value_files::DIRECTORY), &[])?;
        let mut generation = Generation::create(data, 1, files)?;
        generation.seal()?;
        let since = Recorded::new(&Checkpoint::default(), Contents::default());
        meta.put(CURRENT, &CurrentGeneration { generation: generation.number, since })?;
        meta.flush()
    }

    /// Reads the newest checkpoint and removes what was written above it.
    pub(in crate::storage) fn open(meta: Database, data: &Path) -> Result<Self, StorageError> {
        Self::open_copy(meta, data, data, false)
    }

    /// As [`SledStore::open`], for a copy of the sled directories in `original`. The value files are read where they are.
    pub(in crate::storage) fn open_copy(
        meta: Database,
        data: &Path,
        original: &Path,
        repairs: bool,
    ) -> Result<Self, StorageError> {
        let current = Self::current(&meta)?;
        let places = (data, &*original.join(value_files::DIRECTORY));
        let (generation, newest) = Generation::open(places, current.generation, &current.since, repairs)?;
        Self::of(meta, data, generation, &newest)
    }

    fn of(
        meta: Database,
        data: &Path,
        generation: Generation,
        newest: &Recorded,
    ) -> Result<Self, StorageError> {
        let last = generation::list(data)?.last().copied().unwrap_or_default();
        Ok(Self {
            data: data.to_owned(),
            meta,
            generation,
            checkpoint: newest.checkpoint(),
            committed: newest.contents,
            reclaim: Reclaim::default(),
            rewrite_floor_bytes: REWRITE_FLOOR_BYTES,
            background_rows_min: BACKGROUND_ROWS_MIN,
            inline_value_bytes: AtomicU64::new(0),
            undigested_bytes: AtomicU64::new(0),
            next: AtomicU64::new(last + 1),
            damaged: BTreeSet::new(),
            is_repair_due: false,
            home: None,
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
        let values = &self.generation.values;
        values.files.remove_others()?;
        Self::remove_scratch(&self.data)?;
        values.trim_single(u64::MAX)?;
        generation::remove_others(&self.data, self.generation.number)
    }

    /// Makes `generation` current, with one durable record, and removes the old one; if it is large, only a part now. With
    /// `keeps_files`, the old one's value files pass to the new one.
    fn switch(
        &mut self,
        mut generation: Generation,
        checkpoint: Checkpoint,
        keeps_files: bool,
    ) -> Result<(), StorageError> {
        generation.seal()?;
        *self.undigested_bytes.get_mut() = 0;
        if keeps_files {
            std::mem::swap(&mut generation.values.files, &mut self.generation.values.files);
        }
        let since = Recorded {
            values: Some(generation.values.recorded()),
            ..Recorded::new(&checkpoint, generation.written)
        };
        generation.begin_behind(&since);
        self.committed = generation.written;
        self.meta.put(CURRENT, &CurrentGeneration { generation: generation.number, since })?;
        self.meta.flush()?;
        self.note_rewritten(SledPart::Generation);
        self.checkpoint = checkpoint;
        *self.inline_value_bytes.get_mut() = 0;
        let (remains, files) = std::mem::replace(&mut self.generation, generation).close();
        self.generation.values.files.discard(files);
        self.reclaim.remove(remains)
    }

    /// As [`CheckpointStore::restore`], for records that `decode` reads.
    pub(in crate::storage) fn restore_with(
        &self,
        decode: DecodeRecord,
        take: &mut dyn FnMut(StateRecord),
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
        // Nothing would tell the values of format 5 from those of a lost first file.
        if reader.inline_value_bytes > 0
            && self.generation.values.files.first_revision() == Some(RowRevision::default())
        {
            return Err(self.generation.damaged("the first value file is damaged"));
        }
        self.undigested_bytes.store(reader.undigested_bytes, Ordering::Relaxed);
        self.inline_value_bytes.store(reader.inline_value_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Has large values leave the memory. Call it before the state is loaded.
    pub fn cache_values(&self, cache_bytes: usize) {
        self.generation.values.files.set_cache(ValueCache::new(cache_bytes, super::values::VALUE_BYTES_MIN));
    }

    fn covers(&self, position: LogPosition) -> bool {
        position.index <= self.checkpoint.applied.index
    }
}

impl CheckpointStore for SledStore {
    type Staging = SledStagingArea;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.meta.size_bytes()? + self.generation.sled_bytes()? + self.generation.values.size_bytes())
    }

    fn restore(&self, take: &mut dyn FnMut(StateRecord)) -> Result<(), StorageError> {
        self.restore_with(StateRecord::decode, take)
    }

    fn make_room(&mut self, records: &[StateRecord]) -> Result<bool, StorageError> {
        let (mut bytes, mut values, mut value_bytes) = (0, 0, 0);
        for (in_block, in_file) in records.iter().map(Generation::sizes) {
            bytes += in_block as u64;
            values += u64::from(in_file > 0);
            value_bytes += in_file as u64;
        }
        Ok(self.generation.make_room(sled_bytes_max(bytes) + CHECKPOINT_FIXED_BYTES)?
            && self.generation.values.files.make_room(values, value_bytes)?)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for record in records {
            let in_order = is_covered(record, &self.checkpoint) || self.generation.push(record)?;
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
        self.checkpoint = checkpoint;
        Ok(())
    }

    fn stage(&self) -> Result<SledStagingArea, StorageError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.check_home(number)?;
        let values = &self.generation.values;
        let generation = Generation::create(&self.data, number, values.files.sibling())?;
        Ok(SledStagingArea { generation: Some(generation), flushed_effort: 0 })
    }

    fn install(&mut self, staging: SledStagingArea, checkpoint: Checkpoint) -> Result<(), StorageError> {
        let last = staging.generation().last;
        let is_covered =
            last.revision.main <= checkpoint.revision && last.outcome <= checkpoint.applied.index;
        if !is_covered || self.covers(checkpoint.applied) {
            let what = format!("{last:?} as {checkpoint:?} in place of {:?}", self.checkpoint);
            return Err(StorageError::Disorder { path: staging.generation().path().to_owned(), what });
        }
        let (generation, checkpoint) =
            (staging.into_generation(), Checkpoint { installed: true, ..checkpoint });
        if let Some(home) = self.home.clone() {
            return self.move_home(&home, generation, &checkpoint);
        }
        self.reclaim.cancel(&mut self.generation.values.files);
        self.switch(generation, checkpoint, false)
    }

    fn needs_rewrite(&self, StoredBytes(live_bytes): StoredBytes) -> Result<bool, StorageError> {
        // A rewrite would make the stand-in the current generation.
        Ok(!self.is_stand_in() && self.is_survey_due(live_bytes)?)
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveState) -> Result<(), StorageError> {
        let rows = live.size_hint().0 as u64;
        if self.may_begin_round(at) { self.begin_round(rows, || live, true) } else { Ok(()) }
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        self.continue_round()
    }

    fn piece_bytes(&self) -> u64 {
        self.reclaim.piece_bytes
    }

    fn begin_reclaim(&mut self, at: LogPosition, view: &View) -> Result<(), StorageError> {
        if self.may_begin_round(at) {
            let view = view.clone();
            self.begin_round(view.row_estimate(), move || Box::new(view.state_records()), false)
        } else {
            Ok(())
        }
    }

    fn set_disk_limits(&mut self, reserve_bytes: u64, file_bytes: u64) {
        self.reclaim.reserve_bytes = reserve_bytes;
        self.reclaim.file_bytes = file_bytes;
        self.generation.values.files.set_file_bytes(file_bytes);
    }

    fn value_cache(&self) -> Option<Arc<ValueCache>> {
        self.generation.values.files.cache()
    }

    fn is_stand_in(&self) -> bool {
        self.home.is_some()
    }

    fn as_sled(&mut self) -> Option<&mut Self> {
        Some(self)
    }

    fn tend_replaced_files(&mut self) -> bool {
        self.limit_held_files();
        self.generation.values.files.is_removing()
    }

    fn pressure(&self) -> DiskPressure {
        self.disk_pressure()
    }

    fn rewrite_room_bytes(&self, StoredBytes(live_bytes): StoredBytes) -> u64 {
        self.room_to_hold(live_bytes)
    }
}

/// What sled's log takes for so many bytes of records, whole segments aside. Measured, with values of 100 bytes to 1 MB:
/// up to 2.3 times as much.
fn sled_bytes_max(record_bytes: u64) -> u64 {
    record_bytes.saturating_mul(5) / 2
}

/// What to call a record in a message.
fn place(record: &StateRecord) -> String {
    match record {
        StateRecord::Row(row) => format!("row of revision {}", row.revision()),
        StateRecord::Deletions(rows) => format!("{} deletions", rows.len()),
        StateRecord::Compaction(revision) => format!("compaction to {revision}"),
        StateRecord::Time(mark) => format!("time of revision {}", mark.revision),
        StateRecord::Quota(quota) | StateRecord::MemoryQuota(quota) => {
            format!("quota of entry {}", quota.index)
        }
        StateRecord::Lease(lease) => format!("lease {}", lease.id),
        StateRecord::Owner(owner) => format!("owner of lease {}", owner.id),
        StateRecord::Eviction(index) => format!("eviction of the outcome of entry {index}"),
        StateRecord::Outcome(outcome) => format!("outcome of entry {}", outcome.index),
        StateRecord::Access(access) => format!("access control of entry {}", access.index()),
        StateRecord::AccessDelta(delta) => format!("change of access control of entry {}", delta.index),
    }
}

impl SledStagingArea {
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

    /// What was written so far, whole blocks only.
    pub(super) fn written(&self) -> Contents {
        self.generation().written
    }

    /// Adds an item whose value is stored already.
    pub(super) fn write_stored(&mut self, stored: &BlockItem) -> Result<(), StorageError> {
        self.push(stored.record(), |generation| generation.push_stored(stored))
    }

    fn push(
        &mut self,
        record: &StateRecord,
        push: impl FnOnce(&mut Generation) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let before = self.generation().last;
        if push(self.generation_mut())? {
            return Ok(());
        }
        let what = format!("{} after {before:?}", place(record));
        Err(StorageError::Disorder { path: self.generation().path().to_owned(), what })
    }

    /// Makes what was written durable, without the directory.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.flushed_effort = self.written().effort();
        self.generation_mut().flush()?;
        Ok(())
    }
}

impl StagingArea for SledStagingArea {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        sled_bytes_max(record_bytes).saturating_add(STAGING_FIXED_BYTES)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for record in records {
            self.push(record, |generation| generation.push(record))?;
        }
        if self.written().effort() - self.flushed_effort >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.generation_mut().seal()
    }
}

impl Drop for SledStagingArea {
    fn drop(&mut self) {
        // What cannot be removed now is removed at the next start.
        if let Some((remains, files)) = self.generation.take().map(Generation::close) {
            let _ = (remains.remove(), files.remove());
        }
    }
}
