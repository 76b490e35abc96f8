//! A node's applied state on disk: what a checkpoint made durable, and a prefix of what was on its way.
//!
//! A list of records stands in for sled. Values go to the real value files and through the real collection, on a simulated disk
//! that loses power at each crash.

mod damage;
mod volume;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{io, mem};

use kuberaft_core::health::RepairKind;
use kuberaft_core::kv::{Row, StateRecord, StoredBytes, ValueCache, View};
use kuberaft_plant::Planted;
use kuberaft_replica::storage::state::{
    BlockItem, CheckpointStore, Collection, CollectionPlan, DiskPressure, Garbage, LiveState, Located,
    RecordedFile, RowStub, StagingArea, StateBytes, StateRules, Survey, ValueFiles, is_covered,
};
use kuberaft_replica::storage::{Checkpoint, StorageError};
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, LogPosition, RowRevision};
use parking_lot::{Mutex, MutexGuard};

use self::volume::Volume;
pub(super) use self::volume::{Failing, is_state_error};
use crate::disk::{Crash, DiskTraits, SimDisk};
use crate::files::SimFiles;
use crate::snapshots::RESERVE_BYTES;

/// Dead bytes that are not worth any work: few, so that collections and rewrites happen often.
const FLOOR: StateBytes = StateBytes { values: 200, blocks: 1_000 };
/// A value file is closed at this size, so that there are many.
const FILE_BYTES: u64 = 1_000;
/// One of so many checkpoints that come with a view finds no room, as if another program had filled the disk for a moment.
const CROWDED_EVERY: u64 = 3;
/// Records in a piece of a rewrite: few, so that it has several.
const PIECE_RECORDS: usize = 8;
/// A survey lasts for so many pieces, so that checkpoints are written meanwhile, as in a large store.
const SURVEY_PIECES: usize = 2;

/// Values of this size go to value files: little, so that many do.
const VALUE_BYTES_MIN: usize = 32;

/// What sled holds.
#[derive(Clone, Default)]
struct Committed {
    checkpoint: Checkpoint,
    files: Vec<RecordedFile>,
    value_bytes: u64,
}

/// What is kept of a node's state when its process ends.
pub(super) struct StateDisk {
    files: SimFiles,
    records: Vec<BlockItem>,
    current: Committed,
    /// A checkpoint under way: its records are behind those of `current`.
    pending: Option<PendingCheckpoint>,
    /// Nothing more can be staged.
    is_full: bool,
    /// No start can read `records`.
    is_damaged: bool,
    /// The earlier checkpoints of this generation, each with its count of records. Only runs with damage keep them.
    earlier: Vec<(usize, Committed)>,
    volume: Volume,
}

impl Default for StateDisk {
    fn default() -> Self {
        Self {
            files: SimFiles::new(SimDisk::new(Random::from_seed(0), DiskTraits::default())),
            records: Vec::new(),
            current: Committed::default(),
            pending: None,
            is_full: false,
            is_damaged: false,
            earlier: Vec::new(),
            volume: Volume::default(),
        }
    }
}

fn full() -> StorageError {
    StorageError::disk("write", Path::new("values"))(io::ErrorKind::StorageFull.into())
}

fn large(record: &StateRecord) -> Option<&Row> {
    match record {
        StateRecord::Row(row) if row.value_len() >= VALUE_BYTES_MIN => Some(row),
        _ => None,
    }
}

fn store(values: &mut ValueFiles<SimFiles>, record: &StateRecord) -> Result<BlockItem, StorageError> {
    large(record)
        .map_or_else(|| Ok(BlockItem::Whole(record.clone())), |row| values.push(row).map(BlockItem::Stub))
}

/// What is there again if the checkpoint under way is lost.
struct PendingCheckpoint {
    records: Before,
    committed: Committed,
    begun: Instant,
    done_at: Instant,
}

enum Before {
    /// The first ones of the records that are there now.
    First(usize),
    /// Those of another generation.
    Generation(Vec<BlockItem>),
}

/// The state store of one process.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct SimState {
    disk: Arc<Mutex<StateDisk>>,
    rules: StateRules,
    /// The newest checkpoint, as the process sees it.
    checkpoint: Checkpoint,
    values: ValueFiles<SimFiles>,
    /// A survey, with the pieces that it still takes.
    planned: Option<(CollectionPlan, usize)>,
    collection: Option<Collection<SimFiles>>,
    /// It follows the collection.
    rewrite: Option<SimRewrite>,
    surveyed_blocks: u64,
    /// Checkpoints that were asked for while a round was due.
    due_checkpoints: u64,
    is_due: std::cell::Cell<bool>,
    /// The latest checkpoint would have had room, but for [`CROWDED_EVERY`].
    pub(super) was_crowded: bool,
    tolerates_damage: bool,
    has_bad_records: bool,
    is_repair_due: bool,
    /// If this is a stand-in: the state whose place it holds.
    home: Option<SharedStateDisk>,
}

/// A rewrite under way.
struct SimRewrite {
    live: LiveState,
    written: Vec<BlockItem>,
    /// The first of the current generation's records that was committed since and is not written yet.
    next: usize,
}

/// A generation next to the current one; a crash leaves nothing of it.
pub(super) struct SimStaging {
    place: SharedStateDisk,
    bytes: Arc<AtomicU64>,
    records: Vec<BlockItem>,
    values: ValueFiles<SimFiles>,
}

/// Shared by a machine and the process on it.
#[derive(Clone, Default)]
pub(super) struct SharedStateDisk(Arc<Mutex<StateDisk>>);

impl SharedStateDisk {
    fn disk(&self) -> MutexGuard<'_, StateDisk> {
        self.0.lock()
    }

    /// Opens it for a process.
    #[must_use]
    pub(super) fn open(&self) -> SimState {
        self.open_tolerant(false).expect("the values of a durable checkpoint are durable")
    }

    fn open_tolerant(&self, tolerates_damage: bool) -> Result<SimState, StorageError> {
        self.check(Failing::StateReads)?;
        let disk = self.disk();
        if disk.is_damaged {
            return Err(StorageError::damaged(Path::new("sled"), "a bad checksum"));
        }
        let mut values = disk.value_files(tolerates_damage)?;
        values.set_file_bytes(FILE_BYTES);
        Ok(SimState {
            disk: Arc::clone(&self.0),
            rules: StateRules::default(),
            checkpoint: disk.current.checkpoint.clone(),
            values,
            planned: None,
            collection: None,
            rewrite: None,
            surveyed_blocks: 0,
            due_checkpoints: 0,
            is_due: false.into(),
            was_crowded: false,
            tolerates_damage,
            has_bad_records: false,
            is_repair_due: false,
            home: None,
        })
    }

    /// As [`SimFiles::set_unreadable`], for the value files.
    pub(super) fn set_unreadable(&self, files: usize) -> usize {
        self.disk().files.set_unreadable(files)
    }

    /// Whether there is room for nothing more.
    pub(super) fn set_full(&self, is_full: bool) {
        self.disk().is_full = is_full;
    }

    /// What the process is about to write is on its way from `begun` on, and durable only at `done_at`.
    pub(super) fn begin(&self, begun: Instant, done_at: Instant) {
        let mut disk = self.disk();
        let end = disk.files.disk().end();
        disk.files.disk().begin(end);
        let (records, committed) = (Before::First(disk.records.len()), disk.current.clone());
        disk.pending = Some(PendingCheckpoint { records, committed, begun, done_at });
    }

    /// The process ended at `now`: a checkpoint that was not done may be there or not; one not begun is not.
    pub(super) fn crash(&self, now: Instant, random: &mut Random) {
        let mut disk = self.disk();
        let end = disk.files.disk().end();
        disk.files.disk().crash(end, Crash::PowerLost);
        let is_lost = |pending: &PendingCheckpoint| {
            pending.begun > now || (pending.done_at > now && random.chance(500))
        };
        let lost = disk.pending.take().filter(is_lost);
        if let Some(PendingCheckpoint { records, committed, .. }) = lost {
            match records {
                Before::First(count) => disk.records.truncate(count),
                Before::Generation(records) => disk.records = records,
            }
            disk.current = committed;
            disk.earlier.clear();
        }
    }
}

impl StateDisk {
    fn value_files(&self, tolerates_damage: bool) -> Result<ValueFiles<SimFiles>, StorageError> {
        ValueFiles::open_tolerant(
            self.files.clone(),
            Path::new("values"),
            &self.current.files,
            tolerates_damage,
        )
    }

    /// Looks up each value of the durable checkpoint in the recorded files, as a start does.
    fn find_values(&self, tolerates_damage: bool) -> Result<(), StorageError> {
        let files = self.value_files(tolerates_damage)?;
        if tolerates_damage {
            files.set_cache(ValueCache::new(0, VALUE_BYTES_MIN));
        }
        let mut reader = files.reader();
        for stored in &self.records {
            reader.locate(stored.clone())?;
        }
        reader.finish()
    }

    /// The records of another generation take the place of the current ones.
    fn switch(&mut self, records: Vec<BlockItem>) {
        self.is_damaged = false;
        self.earlier.clear();
        let old = mem::replace(&mut self.records, records);
        if let Some(pending) = &mut self.pending
            && let Before::First(count) = pending.records
        {
            pending.records = Before::Generation(old[..count].to_vec());
        }
    }
}

impl SimState {
    /// Prepares it for a process that starts: gives it its rules, and removes the files that a crash has left.
    pub(super) fn started(self, planted: Planted) -> Result<Self, StorageError> {
        self.values.remove_others().map(|()| Self { rules: planted.into(), ..self })
    }

    /// Gives the state stubs, and a cache of so many bytes.
    pub(super) fn cache_values(&self, bytes: usize) {
        self.values.set_cache(ValueCache::new(bytes, VALUE_BYTES_MIN));
    }

    fn record(&self) {
        let committed = Committed {
            checkpoint: self.checkpoint.clone(),
            files: self.values.recorded(),
            value_bytes: self.values.size_bytes(),
        };
        let disk = &mut *self.disk();
        disk.earlier.extend(self.tolerates_damage.then(|| (disk.records.len(), committed.clone())));
        disk.current = committed;
    }

    /// Panics if a crash now would leave a checkpoint without one of its values. The next checkpoint hides such a loss within
    /// moments, so a random crash would hardly ever find it.
    fn assert_restorable(&self) {
        let disk = self.disk();
        let unreadable = disk.files.set_unreadable(0);
        let found = disk.find_values(self.tolerates_damage);
        disk.files.set_unreadable(unreadable);
        found.expect("a collection keeps the values of the durable checkpoint");
    }

    fn garbage(&self, live: impl FnOnce(StateBytes) -> StateBytes) -> Garbage {
        let blocks = self.disk().records.iter().map(|stored| stored.record().size_bytes() as u64).sum();
        let stored = StateBytes { values: self.values.size_bytes(), blocks };
        Garbage { stored, live: live(stored), floor: FLOOR, is_short: false }
    }

    fn begin_round(&mut self, at: LogPosition, live: LiveState, always_rewrites: bool) {
        if !self.rules.may_collect(at, self.checkpoint.applied) {
            return;
        }
        self.is_repair_due = false;
        let survey = Survey::new(live);
        let large = self.rules.kept(survey.large_rows(VALUE_BYTES_MIN, RowRevision::default()));
        let live = survey.bytes(&large);
        self.surveyed_blocks = live.blocks;
        let garbage = self.garbage(|_| live);
        let plan = self.values.begin_survey().plan(&large, garbage.goal(FILE_BYTES));
        self.planned = Some((plan, SURVEY_PIECES));
        // A view that is ahead of the checkpoint only gets here by a planted bug, which is one of the collection.
        if at == self.checkpoint.applied
            && (always_rewrites || self.has_bad_records || garbage.needs_rewrite())
        {
            let next = self.disk().records.len();
            self.rewrite = Some(SimRewrite { live: survey.into_records(), written: Vec::new(), next });
        }
    }

    fn rewrite_piece(&mut self, mut rewrite: SimRewrite) {
        let stub = |record: StateRecord| {
            large(&record).map(RowStub::by_revision).map_or(BlockItem::Whole(record), BlockItem::Stub)
        };
        // A repair has a deadline, so its pieces are nearer to the real size.
        let piece = if self.tolerates_damage { 32 * PIECE_RECORDS } else { PIECE_RECORDS };
        let count = rewrite.written.len();
        rewrite.written.extend(rewrite.live.by_ref().take(piece).map(stub));
        if rewrite.written.len() == count {
            let mut disk = self.disk();
            let end = disk.records.len().min(rewrite.next + piece);
            rewrite.written.extend_from_slice(&disk.records[rewrite.next..end]);
            rewrite.next = end;
            if end == disk.records.len() {
                if let Some(cache) = self.values.cache().filter(|_| disk.is_damaged && self.has_bad_records) {
                    cache.repairs.count(RepairKind::State, 1);
                }
                return disk.switch(rewrite.written);
            }
        }
        self.rewrite = Some(rewrite);
    }

    fn disk(&self) -> MutexGuard<'_, StateDisk> {
        self.disk.lock()
    }

    fn fits(&self, records: &[StateRecord]) -> bool {
        self.place().fits(records.iter().map(StateRecord::stored_bytes).sum())
    }

    fn covers(&self, position: LogPosition) -> bool {
        position.index <= self.checkpoint.applied.index
    }
}

impl CheckpointStore for SimState {
    type Staging = SimStaging;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        let stored = self.garbage(|stored| stored).stored;
        Ok(stored.values + stored.blocks)
    }

    fn restore(&self, take: &mut dyn FnMut(StateRecord)) -> Result<(), StorageError> {
        let (stored, mut reader) = (self.disk().records.clone(), self.values.reader());
        let located = stored.into_iter().filter_map(|stored| reader.locate(stored).transpose());
        let located: Vec<_> = located.collect::<Result<_, _>>()?;
        reader.finish()?;
        Located::load(&located, &mut Vec::new())?.into_iter().for_each(take);
        Ok(())
    }

    fn make_room(&mut self, records: &[StateRecord]) -> Result<bool, StorageError> {
        let is_due = self.is_due.take();
        self.due_checkpoints += u64::from(is_due);
        let is_crowded = is_due && self.due_checkpoints.is_multiple_of(CROWDED_EVERY);
        let is_full = self.disk().is_full;
        let has_room = !is_full && self.fits(records);
        self.was_crowded = is_crowded && has_room;
        Ok(has_room && !is_crowded)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        self.place().check(Failing::StateWrites)?;
        if !self.fits(records) {
            return Err(full());
        }
        for record in records.iter().filter(|record| !is_covered(record, &self.checkpoint)) {
            let stored = store(&mut self.values, record)?;
            self.disk().records.push(stored);
        }
        Ok(())
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        if !self.covers(checkpoint.applied) {
            self.values.flush()?;
            self.checkpoint = checkpoint;
            self.record();
        }
        Ok(())
    }

    fn stage(&self) -> Result<SimStaging, StorageError> {
        let place = self.place();
        Ok(SimStaging {
            bytes: place.begin_staging(),
            place,
            records: Vec::new(),
            values: self.values.sibling(),
        })
    }

    /// Durable at once, with any checkpoint that was under way: nothing may be lost that an acknowledgement depends on.
    fn install(&mut self, mut staging: SimStaging, checkpoint: Checkpoint) -> Result<(), StorageError> {
        assert!(!self.covers(checkpoint.applied), "{checkpoint:?} in place of {:?}", self.checkpoint);
        if let Some(mut collection) = self.collection.take() {
            collection.skip(&mut self.values);
        }
        (self.planned, self.rewrite) = (None, None);
        staging.values.flush()?;
        let mut disk = self.disk();
        disk.pending = None;
        disk.switch(staging.records);
        drop(disk);
        let replaced = mem::replace(&mut self.values, staging.values);
        self.values.discard(replaced);
        self.checkpoint = Checkpoint { installed: true, ..checkpoint };
        if let Some(home) = self.home.take() {
            let is_full = home.disk().is_full;
            let mut volume = home.volume(mem::take);
            volume.copies += 1;
            *home.disk() = StateDisk { is_full, volume, ..mem::take(&mut self.disk()) };
            self.disk = home.0;
        }
        self.record();
        self.place().check(Failing::StateReads)
    }

    fn pressure(&self) -> DiskPressure {
        let is_exhausted = self.place().free_bytes().is_some_and(|free_bytes| free_bytes < RESERVE_BYTES / 4);
        if is_exhausted { DiskPressure::Exhausted } else { DiskPressure::None }
    }

    fn needs_rewrite(&self, StoredBytes(live_bytes): StoredBytes) -> Result<bool, StorageError> {
        let garbage = self.garbage(|stored| Garbage::estimate_live(stored, live_bytes, self.surveyed_blocks));
        self.is_due.set(self.is_repair_due || garbage.needs_collection() || garbage.needs_rewrite());
        Ok(self.is_due.get() && !self.is_stand_in())
    }

    fn is_stand_in(&self) -> bool {
        self.home.is_some()
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveState) -> Result<(), StorageError> {
        self.begin_round(at, live, true);
        Ok(())
    }

    fn begin_reclaim(&mut self, at: LogPosition, view: &View) -> Result<(), StorageError> {
        self.begin_round(at, Box::new(view.state_records()), false);
        Ok(())
    }

    fn value_cache(&self) -> Option<Arc<ValueCache>> {
        self.values.cache()
    }

    fn tend_replaced_files(&mut self) -> bool {
        self.values.is_removing()
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        // The piece before has ended, so the list without these files is durable.
        if self.values.is_removing() {
            self.values.remove_part(true)?;
        } else if let Some((plan, pieces)) = self.planned.take() {
            match pieces.checked_sub(1) {
                Some(pieces) => self.planned = Some((plan, pieces)),
                None => self.collection = Some(self.values.begin_collection(plan)),
            }
        } else if let Some(mut collection) = self.collection.take().filter(|collection| !collection.is_done())
        {
            if collection.write_piece(&mut self.values)?.has_switched {
                self.record();
                self.assert_restorable();
            }
            self.collection = Some(collection);
        } else if let Some(rewrite) = self.rewrite.take() {
            self.rewrite_piece(rewrite);
        }
        let has_round = self.planned.is_some() || self.collection.is_some() || self.rewrite.is_some();
        Ok(self.values.is_removing() || has_round)
    }
}

impl StagingArea for SimStaging {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        record_bytes
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        let bytes = records.iter().map(StateRecord::stored_bytes).sum();
        if !self.place.fits(bytes) {
            return Err(full());
        }
        self.bytes.fetch_add(bytes.0, Ordering::Relaxed);
        for record in records {
            self.records.push(store(&mut self.values, record)?);
        }
        self.values.flush()?;
        self.seal()
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.place.check(Failing::StateWrites).and(self.place.check(Failing::SnapshotWrites))?;
        if self.place.disk().is_full { Err(full()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_core::kv::Row;
    use kuberaft_types::{LeaseId, LogIndex, Revision, RowRevision, Term};

    use super::*;

    /// A row that stays out of the value files.
    fn row(revision: u64) -> StateRecord {
        let at = RowRevision { main: Revision(revision + 1), sub: 0 };
        StateRecord::Row(Row::put(at, b"key", &[7; VALUE_BYTES_MIN - 1], Revision(1), revision, LeaseId(0)))
    }

    fn checkpoint(index: u64) -> Checkpoint {
        let applied = LogPosition { index: LogIndex(index), term: Term(1) };
        Checkpoint { applied, revision: Revision(index + 1), ..Checkpoint::default() }
    }

    fn found(disk: &SharedStateDisk) -> (u64, usize) {
        let state = disk.open();
        let mut records = 0;
        state.restore(&mut |_| records += 1).unwrap();
        (state.checkpoint().applied.index.0, records)
    }

    /// A checkpoint of entry 40, behind which a rewrite that began at entry 30 ends.
    fn rewritten() -> SharedStateDisk {
        let disk = SharedStateDisk::default();
        let mut state = disk.open();
        disk.begin(Instant(5), Instant(10));
        state.write(&(1..=30).map(row).collect::<Vec<_>>()).unwrap();
        state.commit(checkpoint(30)).unwrap();
        assert!(state.needs_rewrite(StoredBytes(60)).unwrap());
        state.begin_rewrite(checkpoint(30).applied, Box::new([row(30)].into_iter())).unwrap();
        disk.begin(Instant(15), Instant(20));
        state.write(&(31..=40).map(row).collect::<Vec<_>>()).unwrap();
        state.commit(checkpoint(40)).unwrap();
        while state.continue_rewrite().unwrap() {}
        disk
    }

    #[test]
    fn a_rewrite_is_lost_with_the_checkpoint_under_way_or_not_at_all() {
        let mut random = Random::new(1, 1);
        let after_a_crash = |at, random: &mut Random| {
            let disk = rewritten();
            disk.crash(Instant(at), random);
            found(&disk)
        };
        assert_eq!(after_a_crash(20, &mut random), (40, 11));
        let outcomes: Vec<_> = (0..50).map(|_| after_a_crash(19, &mut random)).collect();
        assert!(outcomes.contains(&(40, 11)) && outcomes.contains(&(30, 30)), "{outcomes:?}");
        assert!(outcomes.iter().all(|found| [(40, 11), (30, 30)].contains(found)), "{outcomes:?}");
    }

    #[test]
    fn what_was_installed_outlives_a_crash_and_what_was_staged_does_not() {
        let disk = rewritten();
        let mut state = disk.open();
        let mut staging = state.stage().unwrap();
        staging.write(&[row(50)]).unwrap();
        drop(staging);
        let mut staging = state.stage().unwrap();
        staging.write(&[row(50), row(60)]).unwrap();
        staging.seal().unwrap();
        disk.begin(Instant(0), Instant(30));
        state.install(staging, checkpoint(60)).unwrap();
        state.write(&[row(41)]).unwrap();
        state.commit(checkpoint(41)).unwrap();
        assert_eq!(state.checkpoint(), &Checkpoint { installed: true, ..checkpoint(60) });
        disk.crash(Instant(0), &mut Random::new(1, 1));
        assert_eq!(found(&disk), (60, 2));
    }
}
