//! Old segments free their space in parts, on a real file system.

use std::cell::RefCell;
use std::fs;

use tempfile::TempDir;

use super::*;
use crate::storage::files::{FREED_BYTES, OsFiles};

const LAST: LogIndex = LogIndex(4);

/// A log, and the path of a closed segment of three parts.
fn log_with_large_segment() -> (TempDir, Wal<OsFiles>, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: (3 * FREED_BYTES).try_into().unwrap(), ..SEGMENT };
    let first = append(1, None, vec![configuration(1, 1)]);
    let mut wal = Wal::create(OsFiles, &root.path().join("wal"), OWNER, options, Some(&first)).unwrap();
    for index in 2..=LAST.0 {
        wal.append(&append(1, None, vec![command(1, index, FREED_BYTES.try_into().unwrap())]));
        wal.flush().unwrap();
    }
    wal.compact(LogIndex(1)).unwrap();
    assert_eq!(wal.segments.len(), 2);
    let path = wal.segments[0].path.clone();
    (root, wal, path)
}

#[test]
fn a_segment_shrinks_in_parts_after_it_has_lost_its_name() {
    let (_root, mut wal, path) = log_with_large_segment();
    let file = fs::File::open(&path).unwrap();
    let seen = RefCell::new(Vec::new());
    wal.compact_deferred(LAST).unwrap();
    let pause = || seen.borrow_mut().push((path.exists(), file.size_bytes().unwrap()));
    wal.take_removal().unwrap().run_paced(&pause).unwrap();
    assert_eq!(seen.into_inner(), [(false, 2 * FREED_BYTES), (false, FREED_BYTES)]);
}

#[test]
fn a_hard_link_to_a_removed_segment_keeps_its_content() {
    let (root, mut wal, path) = log_with_large_segment();
    let (link, content) = (root.path().join("link"), fs::read(&path).unwrap());
    fs::hard_link(&path, &link).unwrap();
    wal.compact(LAST).unwrap();
    assert!(!path.exists() && fs::read(link).unwrap() == content);
}
