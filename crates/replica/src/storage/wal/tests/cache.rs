//! What the log leaves in the page cache.

use super::*;

#[test]
fn the_previous_segment_is_evicted_as_the_active_one_fills() {
    let (files, options) = (MemoryFiles::default(), Options { segment_bytes: 4 << 20, ..SEGMENT });
    let first = append(1, None, vec![configuration(1, 1)]);
    let mut wal = Wal::create(files.clone(), &directory(), OWNER, options, Some(&first)).unwrap();
    // One record fits into the first segment, and six into each later one.
    for index in 2..=11 {
        flush_each(&mut wal, &[append(1, None, vec![command(1, index, 600 << 10)])]);
        wal.trim_cache();
    }
    let disk = files.0.lock();
    let place = |file| wal.segments.iter().position(|segment| Arc::ptr_eq(&disk.files[&segment.path], file));
    let evicted: Vec<_> =
        disk.evictions.iter().map(|(file, bytes)| (place(file).unwrap(), bytes >> 20)).collect();
    assert_eq!((wal.segments.len(), evicted), (3, vec![(0, 1), (0, 2), (0, 3), (1, 1)]));
}
