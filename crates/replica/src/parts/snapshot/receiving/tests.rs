//! What comes in, from whom, and instead of what.

use std::ops::ControlFlow;

use kuberaft_types::{ClusterId, LogIndex, LogPosition, Session};
use tempfile::TempDir;

use super::*;
use crate::parts::snapshot::Cut;
use crate::storage::DataDir;
use crate::storage::data_dir::OpenedData;
use crate::storage::state::{CheckpointStore, SledStagingArea, SledStore};
use crate::storage::wal::Options;

const ONE: NodeId = NodeId(1);
/// What is kept free.
const RESERVE: u64 = 100 << 20;

struct SnapshotReceiver {
    receiving: Receiving<SledStagingArea>,
    state: SledStore,
    shelf: Shelf<SledStagingArea>,
    now: Instant,
    term: Term,
    free_bytes: u64,
    root: TempDir,
}

fn node() -> SnapshotReceiver {
    let root = tempfile::tempdir().unwrap();
    let mut wait = |_: &str| ControlFlow::Break(());
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let mut directory = DataDir::open(root.path(), "two", options, &mut wait).unwrap();
    directory.join(ClusterId(7), None).unwrap();
    let state = OpenedData::of(directory).unwrap().state;
    let shelf = Shelf::default();
    // It counts with the worst case.
    let receiving = Receiving { has_misjudged: true, ..Receiving::new(shelf.clone(), RESERVE) };
    SnapshotReceiver {
        receiving,
        state,
        shelf,
        now: Instant(1_000_000_000),
        term: Term(5),
        free_bytes: u64::MAX,
        root,
    }
}

/// A state of several chunks at this entry.
fn cut(term: u64, index: u64) -> Cut {
    Cut::sample(20, Term(term), LogPosition { index: LogIndex(index), term: Term(term) })
}

impl SnapshotReceiver {
    fn chunk(&mut self, id: u64, chunk: &Chunk) -> Result<Option<Event>, SnapshotRefused> {
        self.receiving.chunk(self.now, self.free_bytes, ONE, id, chunk)
    }

    /// Sends chunks `from..until` of a cut; says what the core is told if the last one was among them.
    fn send(&mut self, cut: &Cut, id: u64, from: u64, until: u64) -> Result<Option<Event>, SnapshotRefused> {
        let mut result = Ok(None);
        cut.chunks(id, from, |chunk| {
            if chunk.number >= until {
                return ControlFlow::Break(());
            }
            result = self.chunk(id, &chunk);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        result
    }

    /// Generations of the state that are on the disk.
    fn generations(&self) -> usize {
        let entries = std::fs::read_dir(self.root.path().join("data")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with("state-")).count()
    }

    fn offer_as(&mut self, header: Header) -> Result<Option<u64>, SnapshotRefused> {
        let Self { receiving, state, now, term, free_bytes, .. } = self;
        receiving.offer(*now, *term, *free_bytes, ONE, header, || state.stage())
    }

    fn offer(&mut self, cut: &Cut, id: u64) -> Result<Option<u64>, SnapshotRefused> {
        self.offer_as(cut.header(id))
    }
}

#[test]
fn a_snapshot_that_is_whole_is_for_the_core_and_the_next_one_waits_until_it_is_decided_on() {
    let mut node = node();
    let cut = cut(5, 500);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
    assert!(node.send(&cut, 7, 0, 3).unwrap().is_none());
    // The connection broke; the same one is continued.
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(3));
    let Ok(Some(Event::SnapshotReceived { from, term, session, snapshot, staged })) =
        node.send(&cut, 7, 3, u64::MAX)
    else {
        panic!("the core is not told")
    };
    assert_eq!((from, term, session, snapshot), (ONE, Term(5), Session(1), cut.snapshot.clone()));
    // Its sender has not heard of it.
    assert_eq!(node.offer(&cut, 7).unwrap(), None);
    assert!(matches!(node.offer(&cut, 8), Err(SnapshotRefused::NotNow(_))));
    node.shelf.remove(staged);
    assert_eq!(node.offer(&cut, 8).unwrap(), Some(0));
}

#[test]
fn a_newer_snapshot_replaces_one_on_its_way_and_an_older_one_does_not() {
    let mut node = node();
    let (old, new) = (cut(5, 500), cut(6, 600));
    node.offer(&old, 7).unwrap();
    node.send(&old, 7, 0, 2).unwrap();
    assert_eq!(node.offer(&new, 8).unwrap(), Some(0));
    assert!(matches!(node.send(&old, 7, 2, 3), Err(SnapshotRefused::Outdated(_))));
    assert!(matches!(node.offer(&old, 7), Err(SnapshotRefused::Outdated(_))));
    assert!(matches!(node.offer(&cut(6, 400), 9), Err(SnapshotRefused::Outdated(_))));
    assert!(node.send(&new, 8, 0, u64::MAX).unwrap().is_some());
}

#[test]
fn a_leader_of_an_earlier_term_is_told_so() {
    let mut node = node();
    node.term = Term(9);
    assert!(matches!(node.offer(&cut(5, 500), 7), Err(SnapshotRefused::Outdated(_))));
}

#[test]
fn a_malformed_snapshot_is_discarded_and_can_be_sent_again() {
    let mut node = node();
    let cut = cut(5, 500);
    let bad = Header { hash: 1, ..cut.header(7) };
    node.offer_as(bad).unwrap();
    let error = node.send(&cut, 7, 0, u64::MAX).unwrap_err();
    assert!(matches!(error, SnapshotRefused::Malformed(_)), "{error}");
    assert!(node.shelf.is_empty());
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
    assert!(node.send(&cut, 7, 0, u64::MAX).unwrap().is_some());
}

#[test]
fn a_snapshot_that_nobody_continues_is_discarded() {
    let mut node = node();
    let cut = cut(5, 500);
    node.offer(&cut, 7).unwrap();
    node.send(&cut, 7, 0, 2).unwrap();
    node.now = node.now.after(ABANDONED);
    node.receiving.expire(node.now);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(2), "its sender may come back");
    node.now = node.now.after(ABANDONED * 2);
    node.receiving.expire(node.now);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
}

/// What a snapshot of this cut takes on the disk.
fn needed(cut: &Cut) -> u64 {
    SledStagingArea::disk_bytes_max(cut.header(7).bytes_max)
}

#[track_caller]
fn refused_for_room(result: Result<impl std::fmt::Debug, SnapshotRefused>) -> String {
    match result {
        Err(SnapshotRefused::NoRoom(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_snapshot_that_would_use_up_the_reserve_is_refused_until_there_is_room() {
    let mut node = node();
    let cut = cut(5, 500);
    node.free_bytes = RESERVE + needed(&cut) - 1;
    let why = refused_for_room(node.offer(&cut, 7));
    let told = "11 MiB of disk space are needed and 100 MiB are reserved, but only 110 MiB are free";
    assert!(why.ends_with(told), "{why}");
    refused_for_room(node.offer(&cut, 7));
    assert_eq!(node.generations(), 1, "nothing was staged");
    node.free_bytes = RESERVE + needed(&cut);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
    assert!(node.send(&cut, 7, 0, u64::MAX).unwrap().is_some());
}

#[test]
fn a_snapshot_is_discarded_when_space_runs_out_and_starts_again_when_there_is_room() {
    let mut node = node();
    let cut = cut(5, 500);
    node.free_bytes = RESERVE + needed(&cut);
    node.offer(&cut, 7).unwrap();
    node.send(&cut, 7, 0, 2).unwrap();
    assert_eq!(node.generations(), 2);
    node.free_bytes = RESERVE;
    refused_for_room(node.send(&cut, 7, 2, u64::MAX));
    assert_eq!(node.generations(), 1, "its space is free again");
    assert!(matches!(node.send(&cut, 7, 0, 1), Err(SnapshotRefused::Outdated(_))));
    refused_for_room(node.offer(&cut, 7));
    node.free_bytes = RESERVE + needed(&cut);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
    assert!(node.send(&cut, 7, 0, u64::MAX).unwrap().is_some());
}

#[test]
fn only_what_is_still_to_come_must_fit() {
    let mut node = node();
    let cut = cut(5, 500);
    for is_enough in [false, true] {
        node.free_bytes = u64::MAX;
        assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
        node.send(&cut, 7, 0, 2).unwrap();
        let mut bytes = 0;
        cut.chunks(7, 0, |chunk| {
            bytes += chunk.records.len() as u64;
            if chunk.number < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        let needed = SledStagingArea::disk_bytes_max;
        let left = needed(cut.header(7).bytes_max - bytes) - needed(0);
        node.free_bytes = RESERVE + left - u64::from(!is_enough);
        assert_eq!(node.send(&cut, 7, 2, 3).is_ok(), is_enough);
    }
}

#[test]
fn large_values_need_little_more_than_their_size_until_that_was_wrong_once() {
    let mut node = node();
    node.receiving.has_misjudged = false;
    let cut = cut(5, 500);
    node.free_bytes = RESERVE + SledStagingArea::disk_bytes_max(0) + cut.header(7).bytes_max * 9 / 8;
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
    let free_bytes = std::mem::replace(&mut node.free_bytes, RESERVE);
    refused_for_room(node.send(&cut, 7, 0, u64::MAX));
    node.free_bytes = free_bytes;
    refused_for_room(node.offer(&cut, 7));
}

#[test]
fn a_snapshot_that_is_smaller_than_the_state_may_use_the_reserve() {
    let mut node = node();
    let cut = cut(5, 500);
    node.free_bytes = RESERVE / 2;
    node.receiving.set_replaced_bytes(Some(needed(&cut)));
    refused_for_room(node.offer(&cut, 7));
    node.receiving.set_replaced_bytes(Some(needed(&cut) + 1));
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(0));
}

#[test]
fn a_whole_snapshot_waits_at_the_gate_and_is_not_sent_again() {
    let (mut node, cut) = (node(), cut(5, 500));
    node.receiving.set_gate(SnapshotGate::StageOnly);
    node.offer(&cut, 7).unwrap();
    assert!(matches!(node.send(&cut, 7, 0, u64::MAX), Err(SnapshotRefused::NotNow(_))));
    let SnapshotIntake { is_whole, chunks, .. } = node.receiving.intake();
    assert!(is_whole && node.shelf.is_empty());
    node.receiving.set_gate(SnapshotGate::Open);
    assert_eq!(node.offer(&cut, 7).unwrap(), Some(chunks - 1));
    assert!(node.send(&cut, 7, chunks - 1, u64::MAX).unwrap().is_some());
}
