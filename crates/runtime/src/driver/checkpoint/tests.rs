//! The queue to the checkpoint's thread, and that thread on a real store.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use crossbeam_channel::unbounded;
use kuberaft_core::kv::{Condition, Row, StateRecord, Store, Txn};
use kuberaft_replica::storage::data_dir::OpenedData;
use kuberaft_replica::storage::wal::Options;
use kuberaft_replica::storage::{Checkpoint, DataDir};
use kuberaft_types::{ClusterId, LogIndex, LogPosition, LogTime, Term};

use super::*;

/// Batches that a test sends before anything is taken, at most.
const CHANGES: usize = 1_000;

/// One write of the same key, as apply passes it on.
fn change(store: &mut Store) -> BatchChanges {
    let (key, value) = (Bytes::from_static(b"key"), Bytes::from_static(b"value"));
    let put = Txn::put(key, value, Condition::Always);
    let index = LogIndex(store.revision().next().0);
    let mut records = Vec::new();
    store.execute_command(index, LogTime(0), put.into(), &mut records).unwrap();
    let applied = LogPosition { index, term: Term(1) };
    let checkpoint = Checkpoint { applied, revision: store.revision(), ..Checkpoint::default() };
    BatchChanges { records, checkpoint, installed: false, live_bytes: store.stored_bytes(), view: None }
}

/// The change with a value of so many bytes.
fn with_value(mut change: BatchChanges, bytes: usize) -> BatchChanges {
    if let [StateRecord::Row(row)] = &mut change.records[..] {
        let (revision, created) = (row.revision(), row.create_revision());
        *row = Row::put(revision, row.key(), &vec![1; bytes], created, row.version(), row.lease());
    }
    change
}

#[test]
fn what_is_left_when_apply_ends_is_written_and_the_core_hears_of_it() {
    let root = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let mut directory = DataDir::open(root.path(), "one", options, &mut |_| ControlFlow::Break(())).unwrap();
    directory.join(ClusterId(7), None).unwrap();
    let state = Arc::new(Mutex::new(OpenedData::of(directory).unwrap().state));
    let (mut changes_in, changes) = queue(CHANGES);
    let (done_in, done) = unbounded();
    let mut store = Store::default();
    for _ in 0..CHANGES {
        assert!(changes_in.send(change(&mut store)));
    }
    drop(changes_in);
    let metrics = Metrics::new();
    // None is due by time.
    let checkpointer = Checkpointer::new(now(), Duration::from_hours(1), Arc::default());
    let outlets =
        CheckpointOutlets { done: done_in, report: Arc::default(), timer: Arc::new(StageTimer::new(now)) };
    run(checkpointer, &state, &changes, &outlets, |_| true, &metrics).unwrap();
    let Completion::Event(Event::SnapshotTaken { position }) = done.try_recv().unwrap() else {
        panic!("the core is told of the checkpoint only")
    };
    assert_eq!(position.index.0, store.revision().0);
    assert_eq!(state.lock().checkpoint().applied, position);
    assert_eq!(metrics.raft_snapshot_index.get(), i64::try_from(position.index.0).unwrap());
}

#[test]
fn the_thread_is_woken_early_only_for_much_or_for_what_cannot_wait() {
    let (mut changes_in, changes) = queue(2 * WAKE_BATCHES);
    let mut store = Store::default();
    let woken = || changes.woken.try_recv().is_ok();
    for _ in 1..WAKE_BATCHES {
        assert!(changes_in.send(change(&mut store)));
    }
    assert!(!woken());
    assert!(changes_in.send(change(&mut store)));
    assert!(woken(), "many batches");
    assert_eq!(changes.take().count(), WAKE_BATCHES);

    assert!(changes_in.send(BatchChanges { installed: true, ..change(&mut store) }));
    assert!(woken(), "a snapshot was installed");
    let view = Some(store.view());
    assert!(changes_in.send(BatchChanges { view, ..change(&mut store) }));
    assert!(woken(), "a view of the state");
    assert!(changes_in.send(with_value(change(&mut store), WAKE_BYTES)));
    assert!(woken(), "many bytes");
}

#[test]
fn bytes_that_wait_are_bounded_and_one_batch_always_fits() {
    let (mut changes_in, changes) = queue(CHANGES);
    let mut store = Store::default();
    let sent = std::thread::spawn(move || {
        for _ in 0..6 {
            assert!(changes_in.send(with_value(change(&mut store), QUEUE_BYTES_MAX / 2 - 100)));
        }
        assert!(changes_in.send(with_value(change(&mut store), 2 * QUEUE_BYTES_MAX)));
    });
    let mut taken = 0;
    while taken < 7 {
        changes.woken.recv().unwrap();
        let waiting = changes.len();
        assert!(waiting <= 2, "{waiting}");
        taken += changes.take().take(1).count();
    }
    sent.join().unwrap();
    assert_eq!(changes.waiting.load(Ordering::Relaxed), 0);
}

#[test]
fn the_thread_does_not_sleep_while_many_bytes_wait() {
    let (mut changes_in, changes) = queue(8);
    assert!(changes_in.send(with_value(change(&mut Store::default()), WAKE_BYTES)));
    changes.woken.try_recv().unwrap();
    // A wait for the signal would now report the end of the queue.
    drop(changes_in);
    assert!(!changes.wait(Instant(0)));
}

#[test]
fn apply_does_not_wait_for_room_while_the_thread_may_sleep() {
    let (mut changes_in, changes) = queue(8);
    let mut store = Store::default();
    // A wait for room would now fail.
    drop(changes.room);
    assert!(changes_in.send(change(&mut store)));
    assert!(changes_in.send(with_value(change(&mut store), QUEUE_BYTES_MAX)));
}
