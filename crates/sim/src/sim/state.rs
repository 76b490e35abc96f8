//! A node's applied state on disk: what a checkpoint made durable, and a prefix of what was on its way.
//!
//! A list of records stands in for sled. Values go to the real value file, on a simulated disk that loses power at each crash.

use std::io;
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::disk::{Crash, DiskTraits, SimDisk};
use super::files::SimFiles;
use crate::kv::Record;
use crate::random::Random;
use crate::storage::state::{LiveRecords, Stored, ValueFile};
use crate::storage::{Checkpoint, Staging, StateStore, StorageError};
use crate::types::{Instant, LogPosition};

/// A state is rewritten when it holds this much more than twice the live records: soon, so that it happens often.
const REWRITE_FLOOR_BYTES: u64 = 1_000;
/// Records in a piece of a rewrite: few, so that it has several.
const PIECE_RECORDS: usize = 8;

/// Values of this size go to the value file: little, so that many do.
const VALUE_BYTES_MIN: usize = 32;

/// What is kept of a node's state when its process ends.
pub(super) struct StateDisk {
    files: SimFiles,
    /// The number of the current generation, and the highest one so far.
    generation: u64,
    generations: u64,
    records: Vec<Stored>,
    current: Checkpoint,
    /// A checkpoint under way: its records are behind those of `current`.
    pending: Option<PendingCheckpoint>,
    /// Nothing more can be staged.
    is_full: bool,
}

impl Default for StateDisk {
    fn default() -> Self {
        Self {
            files: SimFiles::new(SimDisk::new(Random::from_seed(0), DiskTraits::default())),
            generation: 0,
            generations: 0,
            records: Vec::new(),
            current: Checkpoint::default(),
            pending: None,
            is_full: false,
        }
    }
}

/// A generation next to the current one.
struct NextGeneration {
    number: u64,
    records: Vec<Stored>,
    values: ValueFile<SimFiles>,
}

impl NextGeneration {
    fn push(&mut self, record: &Record) -> Result<(), StorageError> {
        store(&mut self.values, record).map(|stored| self.records.push(stored))
    }
}

fn directory(generation: u64) -> PathBuf {
    format!("state-{generation}").into()
}

fn store(values: &mut ValueFile<SimFiles>, record: &Record) -> Result<Stored, StorageError> {
    match record {
        Record::Row(row) if row.value().len() >= VALUE_BYTES_MIN => values.push(row).map(Stored::Stub),
        _ => Ok(Stored::Whole(record.clone())),
    }
}

/// What is there again if the checkpoint under way is lost.
struct PendingCheckpoint {
    records: Before,
    checkpoint: Checkpoint,
    begun: Instant,
    done_at: Instant,
}

enum Before {
    /// The first ones of the records that are there now.
    First(usize),
    /// Those of another generation.
    Generation(u64, Vec<Stored>),
}

/// The state store of one process.
pub(super) struct SimState {
    disk: Arc<Mutex<StateDisk>>,
    /// The newest checkpoint, as the process sees it.
    checkpoint: Checkpoint,
    values: ValueFile<SimFiles>,
    rewrite: Option<SimRewrite>,
}

/// A rewrite under way.
struct SimRewrite {
    live: LiveRecords,
    written: NextGeneration,
    /// The first of the current generation's records that was committed since and is not written yet.
    next: usize,
}

/// A generation next to the current one; a crash leaves nothing of it.
pub(super) struct SimStaging {
    disk: Arc<Mutex<StateDisk>>,
    written: NextGeneration,
}

/// Shared by a machine and the process on it.
#[derive(Clone, Default)]
pub(super) struct SharedStateDisk(Arc<Mutex<StateDisk>>);

impl SharedStateDisk {
    fn disk(&self) -> MutexGuard<'_, StateDisk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens it for a process.
    #[must_use]
    pub(super) fn open(&self) -> SimState {
        let disk = self.disk();
        let bytes = disk.records.iter().map(Stored::value_bytes).sum();
        let values = ValueFile::open(disk.files.clone(), &directory(disk.generation), bytes);
        let values = values.expect("the values of a durable checkpoint are durable");
        SimState { disk: Arc::clone(&self.0), checkpoint: disk.current.clone(), values, rewrite: None }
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
        let (records, checkpoint) = (Before::First(disk.records.len()), disk.current.clone());
        disk.pending = Some(PendingCheckpoint { records, checkpoint, begun, done_at });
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
        if let Some(PendingCheckpoint { records, checkpoint, .. }) = lost {
            match records {
                Before::First(count) => disk.records.truncate(count),
                Before::Generation(number, records) => (disk.generation, disk.records) = (number, records),
            }
            disk.current = checkpoint;
        }
    }
}

impl StateDisk {
    fn next_generation(&mut self) -> NextGeneration {
        self.generations += 1;
        let values = ValueFile::empty(self.files.clone(), &directory(self.generations));
        NextGeneration { number: self.generations, records: Vec::new(), values }
    }

    /// Another generation takes the place of the current one. Returns its value file.
    fn switch(&mut self, mut next: NextGeneration) -> Result<ValueFile<SimFiles>, StorageError> {
        next.values.flush()?;
        let (number, old) =
            (mem::replace(&mut self.generation, next.number), mem::replace(&mut self.records, next.records));
        if let Some(pending) = &mut self.pending
            && let Before::First(count) = pending.records
        {
            pending.records = Before::Generation(number, old[..count].to_vec());
        }
        Ok(next.values)
    }
}

impl SimState {
    fn disk(&self) -> MutexGuard<'_, StateDisk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn covers(&self, position: LogPosition) -> bool {
        position.index <= self.checkpoint.applied.index
    }
}

impl StateStore for SimState {
    type Staging = SimStaging;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        let bytes = |stored: &Stored| stored.record().size_bytes() as u64 + stored.value_bytes();
        Ok(self.disk().records.iter().map(bytes).sum())
    }

    fn restore(&self, take: &mut dyn FnMut(Record)) -> Result<(), StorageError> {
        let stored = self.disk().records.clone();
        self.values.resolve(stored, &mut Vec::new())?.into_iter().for_each(take);
        Ok(())
    }

    fn make_room(&mut self, _: &[Record]) -> Result<bool, StorageError> {
        Ok(!self.disk().is_full)
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        let Checkpoint { revision, applied, .. } = self.checkpoint;
        let is_late = |record: &&Record| match record {
            Record::Row(row) => row.revision().main <= revision,
            Record::Compaction(_) => false,
            Record::Quota(quota) => quota.index <= applied.index,
            Record::Lease(lease) => lease.index <= applied.index,
            Record::Outcome(outcome) => outcome.index <= applied.index,
        };
        for record in records.iter().filter(|record| !is_late(record)) {
            let stored = store(&mut self.values, record)?;
            self.disk().records.push(stored);
        }
        Ok(())
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        if !self.covers(checkpoint.applied) {
            self.values.flush()?;
            self.disk().current = checkpoint.clone();
            self.checkpoint = checkpoint;
        }
        Ok(())
    }

    fn stage(&self) -> Result<SimStaging, StorageError> {
        Ok(SimStaging { disk: Arc::clone(&self.disk), written: self.disk().next_generation() })
    }

    /// Durable at once, with any checkpoint that was under way: nothing may be lost that an acknowledgement depends on.
    fn install(&mut self, staging: SimStaging, checkpoint: Checkpoint) -> Result<(), StorageError> {
        assert!(!self.covers(checkpoint.applied), "{checkpoint:?} in place of {:?}", self.checkpoint);
        let checkpoint = Checkpoint { installed: true, ..checkpoint };
        self.rewrite = None;
        let mut disk = self.disk();
        disk.pending = None;
        let values = disk.switch(staging.written)?;
        disk.current = checkpoint.clone();
        drop(disk);
        self.values = values;
        self.checkpoint = checkpoint;
        Ok(())
    }

    fn needs_rewrite(&self, live_bytes: u64) -> Result<bool, StorageError> {
        Ok(self.size_bytes()? > 2 * live_bytes + REWRITE_FLOOR_BYTES)
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveRecords) -> Result<(), StorageError> {
        if at == self.checkpoint.applied {
            let next = self.disk().records.len();
            let written = self.disk().next_generation();
            self.rewrite = Some(SimRewrite { live, written, next });
        }
        Ok(())
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        let Some(mut rewrite) = self.rewrite.take() else { return Ok(false) };
        let mut piece: Vec<_> = rewrite.live.by_ref().take(PIECE_RECORDS).collect();
        let mut is_last = false;
        if piece.is_empty() {
            let disk = self.disk();
            let end = disk.records.len().min(rewrite.next + PIECE_RECORDS);
            piece = self.values.resolve(disk.records[rewrite.next..end].to_vec(), &mut Vec::new())?;
            (rewrite.next, is_last) = (end, end == disk.records.len());
        }
        piece.iter().try_for_each(|record| rewrite.written.push(record))?;
        if is_last {
            let values = self.disk().switch(rewrite.written)?;
            self.values = values;
            return Ok(false);
        }
        self.rewrite = Some(rewrite);
        Ok(true)
    }
}

impl Staging for SimStaging {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        record_bytes
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        records.iter().try_for_each(|record| self.written.push(record))?;
        self.seal()
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        let is_full = self.disk.lock().unwrap_or_else(PoisonError::into_inner).is_full;
        let full = || StorageError::disk("write", Path::new("staging"))(io::ErrorKind::StorageFull.into());
        if is_full { Err(full()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Row;
    use crate::types::{LeaseId, LogIndex, Revision, RowRevision, Term};

    fn row(revision: u64) -> Record {
        let at = RowRevision { main: Revision(revision + 1), sub: 0 };
        Record::Row(Row::put(at, b"key", &[7; VALUE_BYTES_MIN], Revision(1), revision, LeaseId(0)))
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
        assert!(state.needs_rewrite(60).unwrap());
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
