//! What the checkpointer asks of the state store, and in which order.

use std::iter;

use bytes::Bytes;
use kuberaft_core::kv::{Condition, Store, Txn};
use kuberaft_types::{LogIndex, LogTime, Term};

use super::*;
use crate::storage::state::{LiveState, StagingArea};

/// Says what it was asked for.
#[derive(Default)]
struct RecordingStore {
    checkpoint: Checkpoint,
    records: usize,
    /// Wants a rewrite from this many records on, and no second one.
    records_max: usize,
    /// There is no room for a checkpoint.
    is_full: bool,
    /// How often there was none.
    refusals: usize,
    /// Entry and records of a rewrite.
    begun: Vec<(u64, Vec<StateRecord>)>,
    /// Pieces of a rewrite, beyond the first three.
    more_pieces: usize,
    pieces_left: usize,
    /// The entry up to which was committed, at each piece.
    pieces: Vec<u64>,
}

struct Nothing;

impl StagingArea for Nothing {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        record_bytes
    }

    fn write(&mut self, _: &[StateRecord]) -> Result<(), StorageError> {
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Ok(())
    }
}

impl CheckpointStore for RecordingStore {
    type Staging = Nothing;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.records as u64)
    }

    fn restore(&self, _: &mut dyn FnMut(StateRecord)) -> Result<(), StorageError> {
        Ok(())
    }

    fn make_room(&mut self, _: &[StateRecord]) -> Result<bool, StorageError> {
        self.refusals += usize::from(self.is_full);
        Ok(!self.is_full)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        self.records += records.len();
        Ok(())
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        self.checkpoint = checkpoint;
        Ok(())
    }

    fn stage(&self) -> Result<Nothing, StorageError> {
        Ok(Nothing)
    }

    fn install(&mut self, _: Nothing, checkpoint: Checkpoint) -> Result<(), StorageError> {
        self.commit(checkpoint)
    }

    fn needs_rewrite(&self, _: StoredBytes) -> Result<bool, StorageError> {
        Ok(self.records >= self.records_max)
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveState) -> Result<(), StorageError> {
        assert_eq!(at, self.checkpoint.applied, "what the view shows is committed");
        assert!(self.begun.is_empty(), "one is under way");
        self.begun.push((at.index.0, live.collect()));
        self.records_max = usize::MAX;
        self.pieces_left = 3 + self.more_pieces;
        Ok(())
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        if self.pieces_left == 0 {
            return Ok(false);
        }
        self.pieces.push(self.checkpoint.applied.index.0);
        self.pieces_left -= 1;
        Ok(self.pieces_left > 0)
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// The changes of a node that writes the same key again and again.
#[derive(Default)]
struct Writes {
    store: Store,
    view_wanted: Arc<AtomicBool>,
    value_bytes: usize,
}

impl Iterator for Writes {
    type Item = BatchChanges;

    /// One write, as apply passes it on.
    fn next(&mut self) -> Option<BatchChanges> {
        let (key, value) = (Bytes::from_static(b"key"), Bytes::from(vec![1; self.value_bytes]));
        let put = Txn::put(key, value, Condition::Always);
        let index = LogIndex(self.store.revision().0);
        let mut records = Vec::new();
        self.store.execute_command(index, LogTime(0), put.into(), &mut records).unwrap();
        let applied = LogPosition { index, term: Term(1) };
        let checkpoint = Checkpoint { applied, revision: self.store.revision(), ..Checkpoint::default() };
        let view = self.view_wanted.swap(false, Ordering::Relaxed).then(|| self.store.view());
        Some(BatchChanges {
            records,
            checkpoint,
            installed: false,
            live_bytes: self.store.stored_bytes(),
            view,
        })
    }
}

impl Writes {
    fn checkpointer(&self, interval: Duration) -> Checkpointer {
        Checkpointer::new(Instant(0), interval, Arc::clone(&self.view_wanted))
    }
}

#[test]
fn a_state_of_mostly_history_is_rewritten_between_checkpoints() {
    let (mut state, mut writes) =
        (RecordingStore { records_max: 10, ..RecordingStore::default() }, Writes::default());
    let mut checkpointer = writes.checkpointer(SECOND);
    let mut now = Instant(0);
    while state.begun.is_empty() {
        now = now.after(SECOND);
        let written = checkpointer.work_on(now, writes.by_ref().take(1), &mut state).unwrap();
        assert_eq!(written, Some(state.checkpoint.applied), "a checkpoint is due");
    }
    let [(at, live)] = &state.begun[..] else { panic!("{:?}", state.begun) };
    let Some(StateRecord::Row(row)) = live.last() else { panic!("a row, not {live:?}") };
    assert_eq!((row.revision().main.0, *at), (12, 11), "the batch behind the checkpoint that wanted a view");

    // Another view was on its way.
    writes.view_wanted.store(true, Ordering::Relaxed);
    assert_eq!(checkpointer.next_at(), Instant(0), "the first piece need not wait");
    for _ in 0..2 {
        // However late it is: a piece comes first, then the checkpoint.
        now = now.after(SECOND);
        assert_eq!(checkpointer.work_on(now, writes.by_ref().take(1), &mut state).unwrap(), None);
        assert!(checkpointer.work_on(now, writes.by_ref().take(1), &mut state).unwrap().is_some());
    }
    let next = checkpointer.next_at();
    assert_eq!(next, now.after(PIECE_EVERY));
    assert_eq!(checkpointer.work_on(next, iter::empty(), &mut state).unwrap(), None);
    assert_eq!((&state.pieces[..], state.begun.len()), (&[11, 13, 15][..], 1));
    assert_eq!(checkpointer.next_at(), now.after(SECOND), "it is complete");
}

#[test]
fn the_pieces_of_a_rewrite_are_spread_over_the_time_between_checkpoints() {
    let mut state = RecordingStore { records_max: 1, more_pieces: 1000, ..RecordingStore::default() };
    for (value_bytes, pieces_min) in [(1, 20), (5 << 20, 5 * 16 + 1)] {
        let mut writes = Writes { value_bytes, ..Writes::default() };
        let mut checkpointer = writes.checkpointer(SECOND);
        (state.begun, state.records_max) = (Vec::new(), 1);
        while state.begun.is_empty() {
            checkpointer.work_on(checkpointer.next_at(), writes.by_ref().take(1), &mut state).unwrap();
        }
        let before = state.pieces.len();
        let begun = Instant(3 * 1_000_000);
        checkpointer.work_on(begun, iter::empty(), &mut state).unwrap();
        let mut last = begun;
        while checkpointer.next_at() < begun.after(SECOND) {
            let now = checkpointer.next_at();
            assert!(now.since(last) <= PIECE_EVERY, "{now:?} after {last:?}");
            checkpointer.work_on(now, iter::empty(), &mut state).unwrap();
            last = now;
        }
        let pieces = state.pieces.len() - before;
        assert!(pieces >= pieces_min, "{pieces} pieces behind a checkpoint of {value_bytes} bytes");
    }
}

#[test]
fn a_rewrite_keeps_up_with_writes_that_come_without_a_pause() {
    let mut state = RecordingStore { records_max: 1, more_pieces: 150, ..RecordingStore::default() };
    let mut writes = Writes { value_bytes: 1 << 20, ..Writes::default() };
    // No checkpoint is due by time.
    let mut checkpointer = writes.checkpointer(Duration::from_hours(1));
    while state.pieces.len() < 153 {
        checkpointer.work_on(Instant(0), writes.by_ref(), &mut state).unwrap();
    }
    let (begun, last) = (state.begun[0].0, state.checkpoint.applied.index.0);
    assert!(last - begun <= 64, "150 MiB were rewritten while {} MiB were written", last - begun);
}

#[test]
fn a_write_waits_only_for_its_share_of_a_rewrite() {
    let mut state = RecordingStore { records_max: 1, more_pieces: 1500, ..RecordingStore::default() };
    let mut writes =
        Writes { value_bytes: 4 * usize::try_from(BYTES_PER_PIECE).unwrap(), ..Writes::default() };
    let mut checkpointer = writes.checkpointer(Duration::from_hours(1));
    let mut waited = 0;
    while state.pieces.len() < 1500 {
        waited += 1;
        checkpointer.work_on(Instant(0), writes.by_ref().inspect(|_| waited = 0), &mut state).unwrap();
        assert!(waited <= 10, "no write was taken during {waited} steps");
    }
}

#[test]
fn what_changed_before_a_snapshot_took_its_place_is_not_written() {
    let (mut state, mut writes) =
        (RecordingStore { records_max: usize::MAX, ..RecordingStore::default() }, Writes::default());
    let mut checkpointer = writes.checkpointer(SECOND);
    let mut changes: Vec<_> = writes.by_ref().take(4).collect();
    changes[3].installed = true;
    assert_eq!(checkpointer.work_on(Instant(0), changes.into_iter(), &mut state).unwrap(), None);
    assert!(checkpointer.write(&mut state).unwrap().is_some());
    assert_eq!(state.records, 1);
    assert_eq!(checkpointer.write(&mut state).unwrap(), None, "nothing came since");
}

#[test]
fn a_checkpoint_waits_for_room_and_holds_all_that_came_meanwhile() {
    let mut state = RecordingStore { records_max: usize::MAX, is_full: true, ..RecordingStore::default() };
    let mut writes =
        Writes { value_bytes: usize::try_from(RECORDS_BYTES_MAX.0).unwrap(), ..Writes::default() };
    let mut checkpointer = writes.checkpointer(SECOND);
    assert_eq!(checkpointer.work_on(Instant(0), writes.by_ref(), &mut state).unwrap(), None);
    assert_eq!((state.refusals, writes.store.revision().0), (1, 2));
    // Apply must not wait for room.
    let due_at = checkpointer.next_at();
    assert_eq!(
        checkpointer.work_on(Instant(due_at.0 - 1), writes.by_ref().take(2), &mut state).unwrap(),
        None
    );
    assert_eq!((state.refusals, writes.store.revision().0), (1, 4));
    assert_eq!(checkpointer.work_on(due_at, iter::empty(), &mut state).unwrap(), None);
    assert_eq!((state.refusals, state.records), (2, 0));
    state.is_full = false;
    // Without another change, once the interval has passed.
    let written = checkpointer.work_on(checkpointer.next_at(), iter::empty(), &mut state).unwrap();
    assert_eq!((written.unwrap().index.0, state.records), (3, 3));
}

#[test]
fn a_checkpoint_comes_early_so_that_it_stays_small() {
    let mut state = RecordingStore { records_max: usize::MAX, ..RecordingStore::default() };
    let mut writes = Writes { value_bytes: Checkpointer::DUE_BYTES / 2, ..Writes::default() };
    let mut checkpointer = writes.checkpointer(SECOND);
    for records in [0, 2, 2, 4] {
        checkpointer.work_on(Instant(0), writes.by_ref().take(1), &mut state).unwrap();
        assert_eq!(state.records, records);
    }
}

#[test]
fn renewals_of_a_lease_take_one_record_and_restore_to_the_same_state() {
    use kuberaft_core::kv::Action;

    let (lease, mut store, mut records) = (LeaseId(7), Store::default(), Vec::new());
    let put =
        |key: &'static str| Txn::put(key.into(), Bytes::new(), Condition::Always).with_lease(lease).into();
    let renew = || Action::Renew(vec![lease]);
    let grant = |ttl_seconds| Action::Grant { lease, ttl_seconds };
    let actions =
        [grant(5), put("a"), renew(), renew(), Action::Revoke(lease), grant(9), renew(), put("b"), renew()];
    for (index, action) in (1..).zip(actions) {
        store.execute_command(LogIndex(index), LogTime(index), action.into(), &mut records).unwrap();
    }
    let mut checkpointer = Checkpointer::default();
    for record in records {
        checkpointer.push(record);
    }
    let leases = checkpointer.records.iter().filter(|record| matches!(record, StateRecord::Lease(_)));
    assert_eq!(leases.count(), 3, "two grants, and the end between them");
    let mut restored = Store::at(store.revision());
    checkpointer.records.into_iter().for_each(|record| restored.load(record));
    assert_eq!((restored.hash(), restored.lease(lease).unwrap().key_count()), (store.hash(), 1));
}

/// Returns a checkpointer that waits for the log, and the log's progress.
fn gated(writes: &Writes) -> (Checkpointer, Arc<AtomicU64>) {
    let settled = Arc::<AtomicU64>::default();
    let mut checkpointer = writes.checkpointer(SECOND);
    checkpointer.stay_behind(Arc::clone(&settled));
    (checkpointer, settled)
}

#[test]
fn a_checkpoint_covers_only_what_the_log_has_flushed() {
    let mut state = RecordingStore { records_max: usize::MAX, ..RecordingStore::default() };
    let mut writes = Writes::default();
    let (mut checkpointer, settled) = gated(&writes);
    let due = checkpointer.next_at();
    assert_eq!(checkpointer.work_on(due, writes.by_ref().take(5), &mut state).unwrap(), None);
    assert_eq!(state.records, 0);

    settled.store(2, Ordering::Release);
    checkpointer.work_on(due.after(SECOND), iter::empty(), &mut state).unwrap();
    assert_eq!((state.checkpoint.applied.index, state.records), (LogIndex(2), 2));

    // The last checkpoint of a process that stops is no exception.
    settled.store(4, Ordering::Release);
    checkpointer.write(&mut state).unwrap();
    assert_eq!((state.checkpoint.applied.index, state.records), (LogIndex(4), 4));
}

#[test]
fn a_rewrite_begins_as_soon_as_the_log_has_reached_its_view() {
    let mut state = RecordingStore::default();
    let mut writes = Writes::default();
    let (mut checkpointer, settled) = gated(&writes);
    writes.view_wanted.store(true, Ordering::Relaxed);
    checkpointer.work_on(Instant(0), writes.by_ref().take(3), &mut state).unwrap();
    assert!(state.begun.is_empty());
    let poll_at = checkpointer.next_at();
    assert_eq!(poll_at, Instant(0).after(LOG_POLL_INTERVAL));

    settled.store(3, Ordering::Release);
    checkpointer.work_on(poll_at, iter::empty(), &mut state).unwrap();
    assert!(matches!(state.begun[..], [(1, _)]), "{:?}", state.begun);
}

#[test]
fn idle_ticks_do_not_pile_up_while_the_log_hangs() {
    let mut writes = Writes::default();
    let (mut checkpointer, _) = gated(&writes);
    let write = writes.next().unwrap();
    let ticks = iter::repeat_n(write.checkpoint.clone(), 100).map(|checkpoint| BatchChanges {
        records: Vec::new(),
        checkpoint,
        installed: false,
        live_bytes: StoredBytes(0),
        view: None,
    });
    checkpointer.work_on(Instant(0), iter::once(write).chain(ticks), &mut RecordingStore::default()).unwrap();
    assert_eq!(checkpointer.unsettled.len(), 2);
}

#[test]
fn a_piece_that_took_long_is_followed_by_a_longer_pause() {
    let pause_after_ms = |took_ms: u64| {
        let mut state = RecordingStore { records_max: 1, more_pieces: 10, ..RecordingStore::default() };
        let mut writes = Writes::default();
        let mut checkpointer = writes.checkpointer(10 * SECOND);
        let mut now = Instant(0);
        while state.pieces.is_empty() {
            now = now.max(checkpointer.next_at());
            checkpointer.work_on(now, writes.by_ref().take(1), &mut state).unwrap();
        }
        let done = now.after(Duration::from_millis(took_ms));
        checkpointer.note_finished(done);
        checkpointer.next_at().since(done).as_millis()
    };
    assert_eq!([1, 40, 2000].map(pause_after_ms), [49, 120, 500]);
}
