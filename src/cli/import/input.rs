//! The bytes that `import` reads: once to check them, and again to write the keys.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tempfile::{SpooledData, SpooledTempFile};

use crate::cli::{CliError, file};

/// Up to this size, a pipe's content stays in memory. A member's pod has little of that, and no temporary directory.
const MEMORY_BYTES_MAX: usize = 32 << 20;

pub(super) fn open(path: &Path) -> Result<Box<dyn Read + Send>, CliError> {
    file::open(path).map_err(|error| file::failed("open", path, &error))
}

/// A regular file, or a copy of what a pipe has delivered. The copy is made before decryption, and has no name.
pub(super) enum RereadableInput {
    Memory(Bytes),
    /// It stays open, because a later export may take over its name.
    File(File, PathBuf),
}

impl RereadableInput {
    pub(super) fn open(path: &Path) -> Result<Self, CliError> {
        if path.as_os_str() != "-" && path.is_file() {
            let opened = File::open(path).map_err(|error| file::failed("open", path, &error))?;
            return Ok(Self::File(opened, path.to_owned()));
        }
        let folder = std::env::temp_dir();
        let mut copy = SpooledTempFile::new(MEMORY_BYTES_MAX);
        io::copy(&mut open(path)?, &mut copy).map_err(|error| {
            let mut message = format!("cannot read {}: {error}", file::input_name(path));
            if !path.is_dir() {
                message += "\nTo be checked, a large input is copied to a temporary file. Set TMPDIR to a directory with room \
                            for it, or pass --yes to import it unchecked";
            }
            CliError::Failed(message)
        })?;
        Ok(match copy.into_inner() {
            SpooledData::InMemory(bytes) => Self::Memory(bytes.into_inner().into()),
            SpooledData::OnDisk(copy) => Self::File(copy, folder),
        })
    }

    /// Returns a reader at the start. Readers share their position, so an earlier one must not be used any more.
    pub(super) fn reader(&self) -> Result<Box<dyn Read + Send>, CliError> {
        match self {
            Self::Memory(bytes) => Ok(Box::new(Cursor::new(bytes.clone()))),
            Self::File(opened, path) => {
                let rewound = opened.try_clone().and_then(|mut clone| clone.rewind().map(|()| clone));
                Ok(Box::new(rewound.map_err(|error| file::failed("read", path, &error))?))
            }
        }
    }
}
