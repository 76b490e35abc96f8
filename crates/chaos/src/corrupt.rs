//! The fault `corrupt`: damage to the data of a stopped node, in turn of the kinds that need each repair at a start.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// In a log segment: a byte of its header, and one of its first record's entries.
const IN_HEADER: u64 = 40;
const IN_FIRST_RECORD: u64 = 4096 + 90;

fn named(directory: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        paths.extend(entry.file_name().to_string_lossy().starts_with(prefix).then(|| entry.path()));
    }
    paths.sort();
    Ok(paths)
}

fn flip(path: Option<&PathBuf>, offset: u64) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path.ok_or(io::ErrorKind::NotFound)?)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ 1], offset)
}

/// Damages the data directory `root` in the way of the `turn`th strike.
pub(super) fn corrupt(root: &Path, turn: usize) -> io::Result<()> {
    let data = root.join("data");
    // A run stands for many days, so the daily limit on repairs is reset.
    named(&data, "repairs")?.iter().try_for_each(fs::remove_file)?;
    let segments = named(&data.join("wal"), "0")?;
    match turn % 3 {
        0 => flip(segments.last(), IN_HEADER),
        1 => named(&data, "state-")?.iter().try_for_each(fs::remove_dir_all),
        _ => flip(segments.first(), IN_FIRST_RECORD),
    }
}
