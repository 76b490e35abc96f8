//! A damaged log restarts behind its checkpoint with all that it has promised, or stays as it is.

use super::*;
use crate::storage::Checkpoint;
use crate::storage::wal::salvage::salvage_log;

/// Returns whether the damage was repaired. `None` if a start does not mind it.
fn salvaged(files: &MemoryFiles, entries: &[Entry], covered: usize) -> Option<bool> {
    open(&files.fork()).err()?;
    let checkpoint = Checkpoint { applied: entries[covered - 1].position(), ..Checkpoint::default() };
    if !salvage_log(files, &directory(), (OWNER, SEGMENT), &checkpoint).unwrap() {
        assert_eq!(files.counts(), (0, 0));
        return Some(false);
    }
    let (wal, found) = open(files).unwrap();
    assert_eq!((found.before, &all(&wal)[..]), (checkpoint.applied, &entries[covered..]));
    assert_eq!(found.hard_state, append(5, None, Vec::new()).hard_state);
    Some(true)
}

#[test]
fn no_flip_and_no_truncation_costs_a_vote_or_an_entry_after_the_checkpoint() {
    let (whole, entries) = mixed();
    let mut outcomes = BTreeSet::new();
    for name in open(&whole).unwrap().0.segments.iter().map(|segment| segment::name(segment.sequence)) {
        let used = format::used_behind(&whole.content(&name), 0).end;
        for (offset, covered) in (0..used).step_by(37).zip([4, 7, 9].into_iter().cycle()) {
            let (flipped, cut) = (whole.fork(), whole.fork());
            flipped.change(&name, |content| content[offset] ^= 1);
            cut.change(&name, |content| content.truncate(offset));
            for files in [flipped, cut] {
                outcomes.extend(salvaged(&files, &entries, covered).map(|outcome| (covered, outcome)));
            }
        }
    }
    assert_eq!(outcomes.len(), 6, "{outcomes:?}");
}

#[test]
fn a_running_log_finds_damage_in_its_open_segment_and_leaves_it_behind() {
    let (files, _) = mixed();
    let mut wal = open(&files).unwrap().0;
    let failures = |wal: &Wal<_>| {
        let mut pace = |_| std::ops::ControlFlow::Continue(());
        wal.segment_checks().iter().filter(|check| check.run(Some(&mut pace)).is_err()).count()
    };
    assert_eq!(failures(&wal), 0);
    files.change(&segment::name(wal.active().sequence), |content| content[4200] ^= 1);
    assert_eq!(failures(&wal), 1);

    let damaged = wal.active().path.clone();
    assert_eq!(wal.continue_behind(&damaged).unwrap(), LogIndex(9));
    // A truncation that reaches back into the damage needs yet another beginning.
    flush_each(&mut wal, &[append(6, Some(8), vec![command(6, 8, 10)])]);
    assert_eq!(wal.continue_behind(&damaged).unwrap(), LogIndex(8));
    wal.compact(LogIndex(8)).unwrap();
    assert_eq!(failures(&wal), 0);
    assert_eq!(open(&files).unwrap().1.hard_state.voted_for, Some(NodeId(60)));
}

#[test]
fn a_segment_that_is_cut_anywhere_in_its_records_is_damaged() {
    let (whole, _) = mixed();
    let name = segment::name(open(&whole).unwrap().0.active().sequence);
    for length in 4096..format::used_behind(&whole.content(&name), 0).end {
        let cut = whole.fork();
        cut.change(&name, |content| content.truncate(length));
        assert!(matches!(open(&cut), Err(StorageError::Damaged(_))), "{length}");
    }
}
