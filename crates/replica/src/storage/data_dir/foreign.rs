//! Recognises a directory that holds other data, so that a node never starts empty on top of it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use kuberaft_core::kv::access::AccessChange;
use kuberaft_core::kv::{Action, Command, Submission, Work};
use kuberaft_raft::EntryKind;
use kuberaft_types::Revision;

use super::{DataDir, nearby};
use crate::storage::StorageError;
use crate::storage::files::OsFiles;
use crate::storage::state::{CheckpointStore, SledStore};
use crate::storage::wal::{StoredEntry, inspect};

/// What bbolt's first page has behind its 16-byte header, little-endian. That is all that this crate knows of the format:
/// `kuberaft-backup` reads and writes it.
pub const BOLT_MAGIC: u32 = 0xed0c_daed;
/// Entries of one directory that are examined. Any data directory has far fewer.
const ENTRIES_MAX: usize = 1_000;

/// Data that is not this node's.
enum Foreign {
    /// The folder that has a member's `snap` and `wal`.
    EtcdMember(PathBuf),
    /// A folder of etcd's log files.
    EtcdWal(PathBuf),
    /// A snapshot of etcd, or a copy of its database.
    EtcdFile(PathBuf),
    /// The folder `data` inside of a kuberaft data directory.
    InnerFolder,
}

/// Refuses `root` if it has no node's data, but holds etcd's or is the inside of a node's directory. Changes nothing.
///
/// # Errors
/// [`StorageError::Identity`], with the commands that import the data.
pub fn refuse_foreign(root: &Path) -> Result<(), StorageError> {
    if has_own_data(root) {
        return Ok(());
    }
    let is_inner = root.join("sled/conf").is_file() && root.join("sled/db").is_file();
    // Packages and images keep etcd's directory one level down: `default.etcd`, `data`.
    let nested = || entries(root).iter().find_map(|entry| etcd_member(&entry.join("member")));
    let file = || entries(root).into_iter().find(|entry| is_bolt(entry)).map(Foreign::EtcdFile);
    let found =
        is_inner.then_some(Foreign::InnerFolder).or_else(|| etcd_in(root)).or_else(nested).or_else(file);
    found.map_or(Ok(()), |found| Err(found.refusal(root)))
}

impl DataDir {
    /// Handles a node that once started empty on top of etcd's files, or above another node's: refuses it until a client has written to it, and
    /// warns from then on, since its own data must stay available.
    pub(super) fn check_shadowed(&self, root: &Path) -> Result<(), StorageError> {
        let of_etcd = etcd_in(root).map(|found| found.advice(root));
        let of_node = || nearby::node_below(root).map(|found| nearby::advice(&found));
        let Some(advice) = of_etcd.or_else(of_node) else { return Ok(()) };
        if !self.was_written_to()? {
            return Err(StorageError::Identity { path: root.to_owned(), what: advice });
        }
        tracing::warn!(
            "data directory {} also holds data that this node does not serve: {advice}\nIf it is obsolete, move it away.",
            root.display()
        );
        Ok(())
    }

    fn was_written_to(&self) -> Result<bool, StorageError> {
        if self.identity.cluster_id.is_none() {
            return Ok(false);
        }
        if SledStore::open(self.database.clone(), &self.data)?.checkpoint().revision != Revision::EMPTY_STORE
        {
            return Ok(true);
        }
        // A leader proposes the quotas by itself.
        let is_write = |entry: &StoredEntry| {
            entry.kind == EntryKind::Command as u8
                && !matches!(
                    Submission::decode(&entry.data).map(|submission| submission.work),
                    Ok(Work::Command(Command { action: Action::SetQuota(_), .. })
                        | Work::Access(AccessChange::SetMemoryQuota(_)))
                )
        };
        let mut has_write = false;
        inspect(&OsFiles, &self.wal_path(), None, &mut |record| {
            has_write |= record.entries.iter().any(is_write);
        })?;
        Ok(has_write)
    }
}

impl Foreign {
    fn refusal(&self, root: &Path) -> StorageError {
        StorageError::Identity { path: root.to_owned(), what: self.advice(root) }
    }

    fn advice(&self, root: &Path) -> String {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        let mut new = root.components().as_path().as_os_str().to_owned();
        new.push("-kuberaft");
        let new = quoted(Path::new(&new));
        let import = |file: &str| format!("\n  kuberaft import-etcd {file} --name NAME --data-dir {new}");
        let save = format!(
            "Save a snapshot of the running etcd and import it:\n  etcdctl snapshot save etcd.db{}",
            import("etcd.db")
        );
        let start = format!("Then start kuberaft with --name NAME --data-dir {new}");
        match self {
            Self::EtcdMember(member) => format!(
                "{} holds etcd's data, which must be imported first. {save}\nOr, if etcd was shut down cleanly, import its \
                 data directory:{}\n{start}",
                member.display(),
                import(&quoted(member))
            ),
            Self::EtcdWal(wal) => format!("{} holds etcd's write-ahead log. {save}\n{start}", wal.display()),
            Self::EtcdFile(file) => {
                // Only a saved snapshot has a checksum behind its whole pages.
                let has_checksum = fs::metadata(file).is_ok_and(|found| found.len() % 512 != 0);
                let flag = if has_checksum { "" } else { " --skip-hash-check" };
                let import = import(&format!("{}{flag}", quoted(file)));
                format!(
                    "{} is etcd's database, which must be imported first:{import}\n{start}",
                    file.display()
                )
            }
            Self::InnerFolder => {
                let parent = quoted(root.parent().unwrap_or(&root));
                format!("it is a subdirectory of a node's data directory; use --data-dir {parent}")
            }
        }
    }
}

/// Quotes a path for a shell, if it needs that.
#[must_use]
pub fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "/._-+:@,=".contains(c)) && !text.is_empty();
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

pub(super) fn has_own_data(root: &Path) -> bool {
    super::set_aside::REPLACEMENTS.iter().any(|(next, _)| root.join(next).exists())
        || root.join("data/sled").exists()
}

/// Finds etcd's data directory, its `member` folder, or one of the two folders in that.
fn etcd_in(root: &Path) -> Option<Foreign> {
    let database = || Some(root.join("db")).filter(|file| is_bolt(file)).map(Foreign::EtcdFile);
    let wal = || has_wal(root).then(|| Foreign::EtcdWal(root.to_owned()));
    let member = root.join("member");
    // etcd's folders have mode 0700, so another user sees only that name.
    let is_closed = || member.is_dir() && fs::read_dir(&member).is_err();
    let closed = || is_closed().then(|| Foreign::EtcdMember(member.clone()));
    etcd_member(&member).or_else(closed).or_else(|| etcd_member(root)).or_else(wal).or_else(database)
}

fn etcd_member(folder: &Path) -> Option<Foreign> {
    let is_member = folder.join("snap/db").is_file() || has_wal(&folder.join("wal"));
    is_member.then(|| Foreign::EtcdMember(folder.to_owned()))
}

/// etcd names a log file `<sequence>-<index>.wal`, with 16 hex digits each.
fn has_wal(folder: &Path) -> bool {
    let is_number = |part: &str| part.len() == 16 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    entries(folder).iter().any(|path| {
        let numbers = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".wal")?.split_once('-'));
        numbers.is_some_and(|(sequence, index)| is_number(sequence) && is_number(index))
    })
}

fn is_bolt(path: &Path) -> bool {
    has_bytes_at(path, 16, &BOLT_MAGIC.to_le_bytes())
}

pub(super) fn has_bytes_at(path: &Path, offset: u64, magic: &[u8]) -> bool {
    let mut found = vec![0; magic.len()];
    // Opening a pipe would block.
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut found, offset)).is_ok()
        && found == magic
}

/// Lists a directory in order. One that cannot be listed counts as empty: opening it reports why.
pub(super) fn entries(directory: &Path) -> Vec<PathBuf> {
    let listed = fs::read_dir(directory).into_iter().flatten().flatten().take(ENTRIES_MAX);
    let mut paths: Vec<_> = listed.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
