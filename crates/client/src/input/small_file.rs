//! Reads what is needed in memory as a whole: passwords, tokens, keys, certificates and configuration.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Leaves room for the largest access document in UTF-16. More is a mistake, such as the path of a backup.
pub const SMALL_FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file of up to [`SMALL_FILE_BYTES_MAX`]. Decode it with [`text`](super::text()).
pub fn small_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    small_input(File::open(path)?)
}

/// Reads up to [`SMALL_FILE_BYTES_MAX`], and fails if there is more.
pub fn small_input(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Pipes and devices have no size to check beforehand.
    from.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > SMALL_FILE_BYTES_MAX {
        let message =
            format!("it is larger than {} MiB; check that it is the right file", SMALL_FILE_BYTES_MAX >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}
