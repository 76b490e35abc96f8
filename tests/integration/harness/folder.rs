//! The data of one test. Tests share no files and no ports, so they run side by side.

use std::path::Path;

use tempfile::TempDir;

/// A folder on the real disk.
pub(crate) struct Folder(TempDir);

impl Folder {
    /// An empty one, which is deleted with this.
    pub(crate) fn new() -> Self {
        Self(tempfile::Builder::new().prefix("process-").tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}
