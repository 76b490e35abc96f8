//! Decides which value files a collection replaces.

use std::ops::Range;

/// What a collection is to achieve, and within which limits.
#[derive(Clone, Copy, Debug)]
pub struct CollectionGoal {
    /// Dead bytes that may stay.
    pub dead_bytes_max: u64,
    /// Neighbours are merged into a file of up to this size. The disk has room for one.
    pub file_bytes_max: u64,
}

/// The length of a file, and what a copy of its live values would take.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileUse {
    pub(super) bytes: u64,
    pub(super) live_bytes: u64,
}

impl FileUse {
    fn dead_bytes(self) -> u64 {
        self.bytes.saturating_sub(self.live_bytes)
    }
}

/// A file below this fraction of the full size is merged with its neighbours. That bounds the number of files.
const SMALL_FRACTION: u64 = 4;

/// Returns runs of `files` that are each to be replaced by one file, or by none. The cheapest come first, because each one makes
/// room for the next.
pub(super) fn plan(files: &[FileUse], goal: CollectionGoal) -> Vec<Range<usize>> {
    let mut emptiest: Vec<usize> = (0..files.len()).collect();
    emptiest.sort_by_key(|at| u128::from(files[*at].live_bytes) * 1024 / u128::from(files[*at].bytes.max(1)));
    let mut dead_bytes: u64 = files.iter().map(|file| file.dead_bytes()).sum();
    let mut is_chosen = vec![false; files.len()];
    for at in emptiest {
        is_chosen[at] = files[at].live_bytes == 0 || dead_bytes > goal.dead_bytes_max;
        if is_chosen[at] {
            dead_bytes -= files[at].dead_bytes();
        }
    }

    // Files without a live value need no room, so they do not wait for a copy of their neighbours.
    let mut runs: Vec<Range<usize>> =
        (0..files.len()).filter(|at| files[*at].live_bytes == 0).map(|at| at..at + 1).collect();
    let live_bytes = |run: &Range<usize>| files[run.clone()].iter().map(|file| file.live_bytes).sum::<u64>();
    let mut copies: Vec<Range<usize>> = Vec::new();
    let mut may_extend = false;
    for (at, file) in files.iter().enumerate().filter(|(_, file)| file.live_bytes > 0) {
        let is_candidate = is_chosen[at] || file.bytes < goal.file_bytes_max / SMALL_FRACTION;
        match copies.last_mut() {
            _ if !is_candidate => {}
            Some(run) if may_extend && live_bytes(run) + file.live_bytes <= goal.file_bytes_max => {
                run.end = at + 1;
            }
            _ => copies.push(at..at + 1),
        }
        may_extend = is_candidate;
    }
    // A small file that found no neighbour gains nothing from a copy.
    copies.retain(|run| run.len() > 1 || is_chosen[run.start]);
    copies.sort_by_key(live_bytes);
    runs.extend(copies);
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(files: &[(u64, u64)], dead_bytes_max: u64) -> Vec<(usize, usize)> {
        let files: Vec<_> = files.iter().map(|&(bytes, live_bytes)| FileUse { bytes, live_bytes }).collect();
        let runs = plan(&files, CollectionGoal { dead_bytes_max, file_bytes_max: 64 });
        runs.into_iter().map(|run| (run.start, run.end)).collect()
    }

    #[test]
    fn empty_files_go_first_and_the_emptiest_others_until_the_goal_is_met() {
        let files = [(64, 60), (64, 20), (64, 64), (64, 0), (64, 64), (64, 10), (64, 40)];
        assert_eq!(planned(&files, 1000), [(3, 4)]);
        assert_eq!(planned(&files, 80), [(3, 4), (5, 6)]);
        assert_eq!(planned(&files, 30), [(3, 4), (5, 6), (1, 2)]);
    }

    #[test]
    fn neighbours_are_merged_across_empty_files_up_to_the_size_of_one() {
        assert_eq!(planned(&[(64, 30), (64, 0), (64, 30), (64, 30)], 0), [(1, 2), (3, 4), (0, 3)]);
    }

    #[test]
    fn small_files_are_merged_but_not_copied_alone() {
        assert_eq!(planned(&[(9, 9), (64, 64), (9, 9), (9, 9), (64, 64), (9, 9)], 1000), [(2, 4)]);
    }
}
