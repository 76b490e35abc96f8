//! Why a backup cannot be used, or a data directory cannot be made of it.

use std::io;
use std::path::{Path, PathBuf};

use kuberaft_core::membership::WasRemoved;
use kuberaft_replica::parts::snapshot::file::FileError;
use kuberaft_replica::storage::StorageError;

/// Why nothing was restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The backup.
    #[error("snapshot {} {error}", path.display())]
    File {
        /// Its path.
        path: PathBuf,
        /// What is wrong with it.
        error: FileError,
    },
    /// A sound snapshot of etcd has values that kuberaft cannot hold.
    #[error(
        "{} cannot be imported: a key and its value may total at most {bytes_max} bytes, and these are larger:{keys}\n\
         Delete or shorten them in etcd, and save another snapshot",
        path.display()
    )]
    TooLarge {
        /// Its path.
        path: PathBuf,
        /// The first of their keys, each on a new line.
        keys: String,
        /// The limit.
        bytes_max: usize,
    },
    /// The node is no member.
    #[error(transparent)]
    WasRemoved(#[from] WasRemoved),
    /// The operating system refused something.
    #[error("{0}")]
    System(#[from] io::Error),
}

impl RestoreError {
    /// The error of the backup at `path`.
    #[must_use]
    pub fn file(path: &Path, error: FileError) -> Self {
        Self::File { path: path.to_owned(), error }
    }

    /// As of [`StorageError::exit_code`]; 5 for a node that was removed, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Storage(error) | Self::File { error: FileError::Storage(error), .. } => error.exit_code(),
            Self::WasRemoved(_) => 5,
            Self::File { .. } | Self::TooLarge { .. } | Self::System(_) => 1,
        }
    }
}
