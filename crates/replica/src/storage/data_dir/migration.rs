//! Converts a data directory of an earlier format to the current one.
//!
//! ```text
//! <data-dir>/data.new/               the converted directory, being written
//! <data-dir>/data.migrated/          the same, complete and durable
//! <data-dir>/data.before-migration/  what was `data`, until an operator removes it
//! ```
//!
//! The rename of `data` commits the migration. After a crash before it, the old data is in force and the next start begins
//! again; after a crash behind it, the next start finishes the exchange. Identity, term, vote and the uncommitted tail of the
//! log all carry over, so to Raft a migration is a restart.

use std::fs;
use std::path::{Path, PathBuf};

use kuberaft_core::consensus::entry_bytes;
use kuberaft_raft::AppendEntries;
use kuberaft_types::{IoId, LogIndex};

use super::set_aside::{finish, rename};
use super::{BootstrapIntent, FORMAT, INTENT, Identity, audit, exists, prepare, sync};
use crate::storage::StorageError;
use crate::storage::files::OsFiles;
use crate::storage::legacy::{LegacyMember, read_member};
use crate::storage::state::{CheckpointStore, Database, SledStore, StagingArea};
use crate::storage::wal::{Options, Owner, Wal};

pub(super) const WHOLE: &str = "data.migrated";
pub(super) const BEFORE: &str = "data.before-migration";

/// Entries are written to the new log in records of about this size.
const RECORD_BYTES: usize = 4 << 20;

/// Removes the result of a migration that was not committed: the old release may have run on `data` since.
pub(super) fn discard_uncommitted(root: &Path) -> Result<(), StorageError> {
    let whole = root.join(WHOLE);
    if exists(&whole)? && exists(&root.join("data"))? {
        fs::remove_dir_all(&whole).map_err(StorageError::disk("remove", &whole))?;
        sync(root)?;
    }
    Ok(())
}

/// Replaces `data` in the locked directory `root`, of which `old` and `identity` are, by its converted form.
pub(super) fn migrate(
    root: &Path,
    old: Database,
    identity: &Identity,
    options: Options,
) -> Result<(), StorageError> {
    let data = root.join("data");
    tracing::info!(path = %data.display(), from = identity.format, to = FORMAT, "migrating the data directory");
    let new = convert(root, old, identity, options).inspect_err(|_| {
        // It may fill the disk. What cannot be removed now is removed by the next attempt.
        let _ = fs::remove_dir_all(root.join("data.new"));
    })?;
    rename(&new, &root.join(WHOLE))?;
    sync(root)?;
    finish(root)?;
    tracing::info!(old_data = %root.join(BEFORE).display(), "migrated the data directory");
    Ok(())
}

/// Writes the converted directory, durable but for its name, which is returned.
fn convert(
    root: &Path,
    old: Database,
    identity: &Identity,
    options: Options,
) -> Result<PathBuf, StorageError> {
    let (data, node_id) = (root.join("data"), identity.node_id);
    let (audit, intent) = (audit::read(&old)?, old.get::<BootstrapIntent>(INTENT)?);
    let wal = data.join("wal");
    let owner = identity.cluster_id.map(|cluster_id| Owner { node_id, cluster_id });
    // A crash while the node joined leaves a log whose cluster is not recorded yet.
    let member = match (owner, Wal::exists(&OsFiles, &wal)?) {
        (None, false) => None,
        (Some(owner), false) => {
            return Err(StorageError::damaged(&wal, format!("the log of {owner} is missing")));
        }
        (_, true) => Some(read_member(&SledStore::open(old, &data)?, &wal, owner)?),
    };
    let new = prepare(root, &Identity { format: FORMAT, ..identity.clone() }, &audit)?;
    let database = Database::open_existing(&new.join("sled"))?;
    if let Some(intent) = intent {
        database.put(INTENT, &intent)?;
        database.flush()?;
    }
    if let Some(member) = member {
        write_state(SledStore::open(database, &new)?, &member)?;
        write_log(&new.join("wal"), member, options)?;
    }
    sync(&new)?;
    Ok(new)
}

fn write_state(mut state: SledStore, member: &LegacyMember) -> Result<(), StorageError> {
    // A member that has received nothing keeps the empty state, and gets a snapshot.
    if member.checkpoint.applied.index == LogIndex(0) {
        return Ok(());
    }
    let mut staging = state.stage()?;
    for record in member.store.state_records() {
        staging.write(&[record])?;
    }
    state.install(staging, member.checkpoint.clone())
}

fn write_log(path: &Path, member: LegacyMember, options: Options) -> Result<(), StorageError> {
    let LegacyMember { owner, hard_state, commit_index, checkpoint, entries, .. } = member;
    let mut wal = Wal::create(OsFiles, path, owner, options, None)?;
    wal.reset(checkpoint.applied, hard_state)?;
    let mut pending_bytes = 0;
    for entry in entries {
        pending_bytes += entry_bytes(&entry);
        let (commit_index, entries) = (commit_index.min(entry.index), vec![entry]);
        wal.append(&AppendEntries { io: IoId(0), truncate_from: None, hard_state, commit_index, entries });
        if pending_bytes >= RECORD_BYTES {
            wal.flush()?;
            pending_bytes = 0;
        }
    }
    wal.flush().map(drop)
}
