//! Marks a directory while a restore or a recovery works on it, so that no node starts on what a killed one leaves.
//!
//! ```text
//! <data-dir>/unfinished-restore    from the first moment of `snapshot restore` or `import-etcd` to the last
//! <data-dir>/unfinished-recovery   the same for `recover` and `--force-new-cluster`
//! ```
//!
//! The marker names the command and, once that is known, the cluster that it creates. If `data` belongs to that cluster, the
//! work was complete and a node removes the marker. Otherwise the node refuses to start. A marker that a crash has left
//! empty counts as incomplete, so it needs no atomic write.
//!
//! A command that fails has told its user so, and puts the marker back as it found it. A migration needs no marker: the
//! next start completes it.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kuberaft_types::ClusterId;
use serde::{Deserialize, Serialize};

use super::foreign::quoted;
use super::{Database, claim_empty, exists, read_identity, set_aside, sync, sync_with_parents};
use crate::storage::{Lock, StorageError};

pub(super) const RESTORE: &str = "unfinished-restore";
const RECOVERY: &str = "unfinished-recovery";

/// A command line, as it can be repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invocation {
    /// The working directory, to which paths in the command may be relative.
    directory: String,
    /// Quoted for a shell.
    command: String,
}

impl Invocation {
    /// The program and its arguments, run in `directory`.
    pub fn new(directory: &Path, words: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let words: Vec<_> = words.into_iter().map(|word| quoted(word.as_ref())).collect();
        Self { directory: directory.display().to_string(), command: words.join(" ") }
    }
}

/// The content of a marker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct MarkerContent {
    #[serde(flatten)]
    invocation: Invocation,
    creates: Option<ClusterId>,
}

/// The marker of a running command. Dropping it leaves the file, so that a panic counts as a kill.
#[derive(Debug)]
pub struct Marker {
    path: PathBuf,
    /// What an interrupted command had left.
    earlier: Option<MarkerContent>,
    /// The directories that were created for it, the innermost first.
    created: Vec<PathBuf>,
}

impl Marker {
    /// Takes the directory `root` for a restore, and creates it if it is not there.
    ///
    /// # Errors
    /// As [`claim_empty`], but what an interrupted restore has left does not count.
    pub fn for_restore(root: &Path, invocation: Invocation) -> Result<(Self, Lock), StorageError> {
        let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
        let created = root.ancestors().take_while(is_missing).map(Path::to_owned).collect();
        // With a marker, the directory was empty when the first attempt began. If that got as far as `data`, this one
        // sets it aside: a release that knows no markers may have written to it since.
        let lock = if root.join(RESTORE).is_file() { try_lock(root)? } else { claim_empty(root)? };
        set_aside::finish(root)?;
        let marker = Self::write(root.join(RESTORE), invocation, created)?;
        sync_with_parents(root)?;
        Ok((marker, lock))
    }

    /// Marks the directory `root` for a recovery. Returns `None` if it has no data, or its disk is full: the recovery will
    /// then fail by itself, unless it has nothing to do.
    ///
    /// # Errors
    /// [`StorageError::Locked`] while a node runs on it; [`StorageError::Identity`] after an interrupted restore.
    pub fn for_recovery(root: &Path, invocation: Invocation) -> Result<Option<Self>, StorageError> {
        if !root.join("data/sled").is_dir() && !root.join(RECOVERY).is_file() {
            return Ok(None);
        }
        // The recovery takes the lock again. Until then, the marker keeps nodes out.
        let lock = try_lock(root)?;
        set_aside::finish(root)?;
        settle(root, RESTORE)?;
        match Self::for_locked_recovery(root, &lock, invocation) {
            Err(error) if error.is_full() => Ok(None),
            marked => marked.map(Some),
        }
    }

    /// Marks the directory `root`, whose lock is held, for a recovery.
    ///
    /// # Errors
    /// As any write.
    pub fn for_locked_recovery(
        root: &Path,
        _lock: &Lock,
        invocation: Invocation,
    ) -> Result<Self, StorageError> {
        let marker = Self::write(root.join(RECOVERY), invocation, Vec::new())?;
        // This recovery replaces whatever a restore has left.
        remove(&root.join(RESTORE))?;
        sync(root)?;
        Ok(marker)
    }

    /// Returns the marker of a recovery by this same `invocation` that was interrupted after it had replaced the data.
    ///
    /// # Errors
    /// [`StorageError::Locked`] while another process uses the directory; [`StorageError::Disk`].
    pub fn of_completed_recovery(root: &Path, invocation: &Invocation) -> Result<Option<Self>, StorageError> {
        let path = root.join(RECOVERY);
        let Some(content) = read(&path).filter(|content| content.invocation == *invocation) else {
            return Ok(None);
        };
        let _lock = try_lock(root)?;
        set_aside::finish(root)?;
        Ok(is_complete(root, &content).then(|| Self { path, earlier: Some(content), created: Vec::new() }))
    }

    fn write(path: PathBuf, invocation: Invocation, created: Vec<PathBuf>) -> Result<Self, StorageError> {
        let marker = Self { earlier: read(&path), path, created };
        match write(&marker.path, &MarkerContent { invocation, creates: None }) {
            Ok(()) => Ok(marker),
            Err(error) => {
                marker.undo();
                Err(error)
            }
        }
    }

    /// The cluster that an interrupted attempt was creating.
    #[must_use]
    pub fn earlier_cluster(&self) -> Option<ClusterId> {
        self.earlier.as_ref()?.creates
    }

    /// Removes the marker, also one that an interrupted command had left: a node may start on the directory.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    pub fn remove(self) -> Result<(), StorageError> {
        // The next start makes this durable.
        remove(&self.path)
    }

    /// Leaves the directory as the command found it, after a failure. If that fails too, a node refuses to start and says
    /// how to proceed, so the error is not reported.
    pub fn undo(self) {
        if let Some(earlier) = &self.earlier {
            // Unless this attempt has replaced the data before it failed.
            let root = self.path.parent().unwrap_or(Path::new(""));
            if !read(&self.path).is_some_and(|own| is_complete(root, &own)) {
                let _ = write(&self.path, earlier);
            }
            return;
        }
        let _ = remove(&self.path);
        let Some(root) = self.created.first() else { return };
        // The lock file goes only with its directory. Otherwise two processes could each lock a file of that name.
        if fs::read_dir(root).is_ok_and(|entries| entries.count() == 1) {
            let _ = fs::remove_file(root.join("lock"));
            let _ = self.created.iter().try_for_each(fs::remove_dir);
        }
    }
}

/// Removes what an interrupted restore has left in `root`, which is no longer to be restored into.
///
/// # Errors
/// [`StorageError::Locked`] while a restore runs; [`StorageError::Disk`].
pub fn abandon_restore(root: &Path) -> Result<(), StorageError> {
    let new = root.join("data.new");
    if !root.join(RESTORE).is_file() && !new.is_dir() {
        return Ok(());
    }
    let _lock = try_lock(root)?;
    if exists(&new)? {
        fs::remove_dir_all(&new).map_err(StorageError::disk("remove", &new))?;
    }
    remove(&root.join(RESTORE))
}

/// Removes the marker of a recovery that has turned out not to be needed.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn abandon_recovery(root: &Path, _lock: &Lock) -> Result<(), StorageError> {
    remove(&root.join(RECOVERY))
}

/// Notes in the marker, if there is one, which cluster its command creates. Durable.
pub(super) fn note_cluster(root: &Path, cluster_id: ClusterId) -> Result<(), StorageError> {
    for path in [RESTORE, RECOVERY].map(|name| root.join(name)) {
        if let Some(content) = read(&path) {
            write(&path, &MarkerContent { creates: Some(cluster_id), ..content })?;
        }
    }
    Ok(())
}

/// Refuses the locked directory `root` if a command on it was interrupted before its work was complete.
pub(super) fn refuse_interrupted(root: &Path) -> Result<(), StorageError> {
    settle(root, RESTORE)?;
    settle(root, RECOVERY)?;
    // Earlier releases write no marker. A node's own first directory has no cluster when it is made, so this is a restore's.
    if !exists(&root.join("data"))? && cluster_in(&root.join("data.new")).is_some() {
        return Err(refusal(root, RESTORE, &Invocation::default()));
    }
    Ok(())
}

/// Removes the marker `name` if its work is complete, and refuses the directory if not.
fn settle(root: &Path, name: &str) -> Result<(), StorageError> {
    let path = root.join(name);
    match read(&path) {
        None => Ok(()),
        Some(content) if is_complete(root, &content) => remove(&path),
        Some(content) => Err(refusal(root, name, &content.invocation)),
    }
}

fn refusal(root: &Path, name: &str, Invocation { directory, command }: &Invocation) -> StorageError {
    let (what, commands, instead) = if name == RESTORE {
        ("a restore into it", "`kuberaft snapshot restore` or `kuberaft import-etcd`", "without the restore")
    } else {
        (
            "a recovery of it",
            "`kuberaft recover` or the start with --force-new-cluster",
            "as before the recovery",
        )
    };
    let repeat = if command.is_empty() {
        format!("Repeat {commands}.")
    } else {
        format!("Repeat the command, in {directory}:\n  {command}")
    };
    let [marker, new] = [name, "data.new"].map(|name| quoted(&root.join(name)));
    let what =
        format!("{what} was interrupted. {repeat}\nTo start {instead} instead:\n  rm -rf {marker} {new}");
    StorageError::Identity { path: root.to_owned(), what }
}

fn is_complete(root: &Path, content: &MarkerContent) -> bool {
    content.creates.is_some() && content.creates == cluster_in(&root.join("data"))
}

/// The cluster of a node's directory; `None` if it has none or cannot be read.
fn cluster_in(data: &Path) -> Option<ClusterId> {
    let database = Database::open_existing(&data.join("sled")).ok()?;
    read_identity(&database, data).ok()?.cluster_id
}

fn try_lock(root: &Path) -> Result<Lock, StorageError> {
    Lock::acquire(root, &mut |_| ControlFlow::Break(()))
}

/// A marker that cannot be read is still one.
fn read(path: &Path) -> Option<MarkerContent> {
    let content = || serde_json::from_slice(&fs::read(path).ok()?).ok();
    path.exists().then(|| content().unwrap_or_default())
}

fn write(path: &Path, content: &MarkerContent) -> Result<(), StorageError> {
    let write = || {
        let text = serde_json::to_vec(content)?;
        // Padded instead of truncated, so that a kill between two calls does not leave it empty.
        let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
        let length = usize::try_from(file.metadata()?.len()).unwrap_or_default();
        let padding = vec![b' '; length.saturating_sub(text.len())];
        file.write_all(&[text, padding].concat())?;
        file.sync_all()
    };
    write().map_err(StorageError::disk("write", path))
}

fn remove(path: &Path) -> Result<(), StorageError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::disk("remove", path)(error))
        }
        _ => Ok(()),
    }
}
