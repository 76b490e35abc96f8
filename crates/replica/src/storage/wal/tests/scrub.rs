//! Old segments that a disk changed while the log runs.

use std::ops::ControlFlow;

use super::*;
use crate::storage::wal::scrub::SegmentCheck;

/// A log of several segments, the largest record above what is read at once.
fn long() -> (MemoryFiles, Wal<MemoryFiles>) {
    let files = MemoryFiles::default();
    let mut wal = create(&files);
    for index in 2..=10 {
        let bytes = if index == 5 { 700_000 } else { 9000 };
        flush_each(&mut wal, &[append(1, None, vec![command(1, index, bytes)])]);
    }
    assert!(wal.segments.len() > 4);
    (files, wal)
}

/// Returns the last entry and the damage of each damaged segment.
fn pass(wal: &Wal<MemoryFiles>) -> Vec<(Option<LogIndex>, String)> {
    let damage = |check: &SegmentCheck<_>| {
        let error = check.run(Some(&mut |_| ControlFlow::Continue(()))).err()?;
        Some((check.through, error.to_string()))
    };
    wal.segment_checks().iter().filter_map(damage).collect()
}

#[test]
fn a_sound_log_is_read_whole() {
    let (_, wal) = long();
    let mut read = 0;
    let mut count = |bytes| {
        read += bytes as u64;
        ControlFlow::Continue(())
    };
    wal.segment_checks().iter().for_each(|check| check.run(Some(&mut count)).unwrap());
    assert!(read >= 700_000 + 8 * 9000, "{read} bytes");
}

#[test]
fn a_flipped_bit_in_a_closed_segment_is_found_while_the_log_runs() {
    let (files, wal) = long();
    let closed: Vec<_> =
        wal.segments[..wal.segments.len() - 1].iter().map(|segment| segment.sequence).collect();
    let mut found = 0;
    for (at, sequence) in closed.iter().enumerate() {
        let name = segment::name(*sequence);
        let used = format::used_behind(&files.content(&name), 0).end;
        for offset in (0..used).step_by(997).filter(|offset| !(124..4096).contains(offset)) {
            files.change(&name, |content| content[offset] ^= 4);
            let damaged = pass(&wal);
            // What pads a record to the next multiple of eight belongs to none.
            if let [(through, damage)] = &damaged[..] {
                assert!(damage.contains(&name), "{damage}");
                assert_eq!(*through, Some(wal.segments[at + 1].before.index));
                found += 1;
            }
            files.change(&name, |content| content[offset] ^= 4);
        }
    }
    assert!(found > 50, "{found}");
    assert!(pass(&wal).is_empty());
}

#[test]
fn records_that_are_gone_are_found() {
    let (files, wal) = long();
    let name = segment::name(wal.segments[1].sequence);
    files.change(&name, |content| content[4096..].fill(0));
    let [(_, damage)] = &pass(&wal)[..] else { panic!("not found") };
    assert!(damage.contains("records are missing"), "{damage}");
}

#[test]
fn a_pass_ends_when_told() {
    let (_, wal) = long();
    let mut pieces = 0;
    let mut stop = |_| {
        pieces += 1;
        ControlFlow::Break(())
    };
    wal.segment_checks().iter().for_each(|check| check.run(Some(&mut stop)).unwrap());
    assert_eq!(pieces, wal.segments.len());
}
