//! The scrub of sled objects to what a start would object to, and to nothing else.

use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;

use parking_lot::Mutex;

use super::*;
use crate::storage::state::{SledPart, scrub_sled};

#[test]
fn checkpoints_during_a_scrub_are_no_damage() {
    let directory = temporary();
    let state = Mutex::new(open(directory.path()));
    state.lock().set_disk_limits(0, 1 << 20);
    commit(&mut state.lock(), 1..=30_000);
    let mut next = 30_001;
    let mut write = |_| {
        // Each write gives the scrub more to copy, so large ones without end would take minutes.
        let last = next + if next < 60_000 { 2_999 } else { 9 };
        commit(&mut state.lock(), next..=last);
        next = last + 1;
        ControlFlow::Continue(())
    };
    scrub_sled(&state, SledPart::Generation, &mut write).unwrap();
    assert!(next > 60_000);
    assert_eq!(state.lock().damage(), (false, 0));
}

#[test]
fn both_directories_are_written_again_from_memory() {
    for (part, name) in [(SledPart::Identity, "sled/db"), (SledPart::Generation, "state-1/db")] {
        let directory = temporary();
        let mut state = open(directory.path());
        state.set_disk_limits(0, 1 << 20);
        commit(&mut state, 1..=100);
        let file = File::options().write(true).open(directory.path().join(name)).unwrap();
        file.write_all_at(&[7; 4000], 20).unwrap();

        let state = Mutex::new(state);
        scrub_sled(&state, part, &mut |_| ControlFlow::Continue(())).unwrap();
        let mut state = state.into_inner();
        assert_eq!(state.damage(), (true, 0), "{name}");
        state.repair().unwrap();
        if state.needs_rewrite(StoredBytes(u64::MAX / 1024)).unwrap() {
            state.begin_rewrite(checkpoint(100).applied, Box::new(applied(1..=100).into_iter())).unwrap();
        }
        while state.continue_rewrite().unwrap() {}
        assert_eq!(state.damage(), (false, 0), "{name}");
        check(state, directory.path(), &checkpoint(100), &applied(1..=100));
    }
}
