//! The data of one test. Tests share no files and no ports, so they run side by side.

use std::path::Path;

use tempfile::TempDir;

/// A folder on the real disk.
pub(crate) struct Folder(TempDir);

impl Folder {
    /// An empty one, which is deleted with this.
    pub(crate) fn new() -> Self {
        // Below `/proc/PID/root`, a link in this path would lead out of a small disk, and the test would fill the real one.
        let parent = std::fs::canonicalize(env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self(tempfile::Builder::new().prefix("process-").tempdir_in(parent).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}
