//! The data directory of an etcd. Its database lags behind its write-ahead log unless etcd was shut down cleanly, so the log is
//! read to see that nothing is lost. Nothing here is written.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use kuberaft_replica::parts::snapshot::file::FileError;

use super::bolt::Bolt;
use super::schema;
use super::wal::{LogScan, LoggedChange};

const V2_WARNING: &str = "this etcd has held keys of the v2 API. They are left out, and kuberaft does not serve that API: move their clients to v3 first";
const ADVICE: &str = "Start etcd on it, with enough members for a quorum, stop it with SIGTERM once it has caught up, and import it again";

fn refusal(why: String) -> FileError {
    FileError::Io(io::Error::other(why))
}

/// The folder `member`, if `path` is a data directory, that folder, or the database within it.
pub(super) fn folder_of(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let above = path.ancestors().nth(2).filter(|_| path.ends_with("snap/db")).map(Path::to_owned);
    above
        .into_iter()
        .chain([path.join("member"), path.clone()])
        .find(|member| member.join("snap/db").is_file())
}

/// Takes bbolt's own lock, so that etcd neither runs nor starts while the file is open.
pub(super) fn lock(database: &File) -> Result<(), FileError> {
    match database.try_lock_shared() {
        Err(TryLockError::WouldBlock) => {
            Err(refusal("it is locked, so etcd is running: stop it, or save a snapshot".into()))
        }
        // A file system without locks cannot have a running etcd either.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(()),
    }
}

/// Refuses a member whose log may have acknowledged writes that its database lacks. Returns warnings about all else
/// that the import leaves out.
pub(super) fn check_log(
    member: &Path,
    database: &Bolt,
    was_stopped_cleanly: bool,
) -> Result<Vec<String>, FileError> {
    let applied = database
        .value(schema::META_BUCKET, schema::CONSISTENT_INDEX)?
        .and_then(|index| index.try_into().ok());
    let mut log = LogScan::after(applied.map_or(0, u64::from_be_bytes));
    let files = files_in(&member.join("wal"), "wal")?;
    if files.is_empty() {
        return Err(refusal(format!(
            "it has no write-ahead log in member/wal, so its database may be missing writes. If etcd used \
             --wal-dir, link that directory there. To import only the database, pass {} with \
             --skip-hash-check",
            member.join("snap/db").display()
        )));
    }
    for file in files {
        log.read(&file).map_err(|error| {
            refusal(format!("{} is damaged or incomplete: {error}. {ADVICE}", file.display()))
        })?;
    }
    let facts = StoppedMember {
        // A running etcd keeps its next log file ready under this name, and deletes it when it closes the log.
        is_clean: files_in(&member.join("wal"), "tmp")?.is_empty(),
        is_before_3_5: database.value(schema::META_BUCKET, schema::TERM)?.is_none(),
        has_peers: count_members(database)? > 1,
    };
    let mut warnings = facts.judge(log.pending.clone(), log.commit).map_err(refusal)?;
    // A copy may lack that file, and nothing else tells a crash from a clean stop. So its absence alone excuses no entry.
    let crashed = StoppedMember { is_clean: false, ..facts };
    if !was_stopped_cleanly && crashed.judge(log.pending.clone(), log.commit).is_err() {
        return Err(refusal(format!(
            "its database lacks {} of its write-ahead log. If etcd has crashed or this is a partial copy, they may have been \
             acknowledged. {ADVICE}. If you know that etcd was shut down cleanly, pass --stopped-cleanly",
            describe(&log.pending)
        )));
    }
    if log.has_v2_writes || has_v2_snapshot(member)? {
        warnings.push(V2_WARNING.into());
    }
    Ok(warnings)
}

/// Sorted by name; none if the folder cannot be opened.
fn files_in(folder: &Path, ending: &str) -> Result<Vec<PathBuf>, FileError> {
    let found = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.map(|entry| entry.path()));
    let mut files = found.collect::<io::Result<Vec<_>>>().map_err(FileError::Io)?;
    files.retain(|file| file.extension().is_some_and(|found| found == ending));
    files.sort();
    Ok(files)
}

pub(super) fn count_members(database: &Bolt) -> Result<usize, FileError> {
    let mut count = 0;
    if let Some(members) = database.bucket(schema::MEMBERS_BUCKET)? {
        database.each(&members, &mut |_, _| {
            count += 1;
            Ok(())
        })?;
    }
    Ok(count)
}

/// The newest snapshot holds the v2 store as JSON, also the keys whose entries have left the log.
fn has_v2_snapshot(member: &Path) -> Result<bool, FileError> {
    const KEY: &[u8] = b"\"Path\":\"/1/";
    let Some(newest) = files_in(&member.join("snap"), "snap")?.pop() else { return Ok(false) };
    Ok(fs::read(newest).map_err(FileError::Io)?.windows(KEY.len()).any(|bytes| bytes == KEY))
}

#[derive(Clone, Copy)]
struct StoppedMember {
    is_clean: bool,
    /// Those versions store the applied index only with a change of keys.
    is_before_3_5: bool,
    has_peers: bool,
}

impl StoppedMember {
    /// Decides about the entries after the database's index. Returns warnings, or why the import would lose writes.
    fn judge(self, mut pending: BTreeMap<u64, LoggedChange>, commit: u64) -> Result<Vec<String>, String> {
        use LoggedChange::{DeleteOrTxn, LeaseCheckpoint, LeaseEnd, Put};
        let (all, uncommitted) = (describe(&pending), pending.split_off(&commit.saturating_add(1)));
        let has_committed = |kind| pending.values().any(|change| *change == kind);
        // After a crash the recorded commit index may be too low. A lease that has not ended will just expire again.
        let may_drop = |change: &LoggedChange| {
            self.has_peers && (self.is_clean || matches!(change, LeaseEnd | LeaseCheckpoint))
        };
        let is_old_and_clean = self.is_before_3_5 && self.is_clean;
        if !uncommitted.values().all(may_drop) || !pending.is_empty() && !is_old_and_clean {
            let cause = if self.is_clean {
                "etcd was stopped in the middle of writes"
            } else {
                "etcd was not shut down cleanly"
            };
            return Err(format!("{cause}: its database lacks {all} of its write-ahead log. {ADVICE}"));
        }
        if has_committed(Put) {
            return Err(format!(
                "etcd 3.4 and earlier do not record whether {all} of the write-ahead log took effect. Start etcd on it, and import the file from `etcdctl snapshot save`"
            ));
        }
        let assumed = has_committed(DeleteOrTxn).then(|| format!("etcd 3.4 and earlier do not record entries that change no key, so {} count as applied. If etcd has crashed, import a snapshot instead", describe(&pending)));
        let dropped = (!uncommitted.is_empty()).then(|| {
            format!(
                "left out uncommitted {}. If this member was not the last leader, import that one instead",
                describe(&uncommitted)
            )
        });
        Ok(assumed.into_iter().chain(dropped).collect())
    }
}

fn describe(entries: &BTreeMap<u64, LoggedChange>) -> String {
    let kinds = [
        (LoggedChange::Put, "puts"),
        (LoggedChange::DeleteOrTxn, "deletes or transactions"),
        (LoggedChange::LeaseEnd, "lease expiries or revocations"),
        (LoggedChange::LeaseCheckpoint, "lease checkpoints"),
        (LoggedChange::Other, "other changes"),
    ];
    let counts = kinds.map(|(kind, name)| (name, entries.values().filter(|change| **change == kind).count()));
    let counts: Vec<_> = counts
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| format!("{name}: {count}"))
        .collect();
    let [first, last] = [entries.keys().next(), entries.keys().next_back()].map(|index| index.unwrap_or(&0));
    format!("entries {first} to {last} ({})", counts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::LoggedChange::{DeleteOrTxn, LeaseEnd, Other, Put};
    use super::*;

    #[test]
    fn only_entries_that_cannot_be_acknowledged_writes_are_left_out() {
        let clean = StoppedMember { is_clean: true, is_before_3_5: false, has_peers: true };
        let (crashed, old) =
            (StoppedMember { is_clean: false, ..clean }, StoppedMember { is_before_3_5: true, ..clean });
        for (member, change, commit, expected) in [
            (
                clean,
                LeaseEnd,
                8,
                "Ok([\"left out uncommitted entries 9 to 9 (lease expiries or revocations: 1)",
            ),
            (clean, Put, 8, "Ok([\"left out"),
            (crashed, LeaseEnd, 8, "Ok([\"left out"),
            (crashed, Put, 8, "Err(\"etcd was not shut down cleanly"),
            (StoppedMember { has_peers: false, ..crashed }, LeaseEnd, 8, "Err("),
            (clean, LeaseEnd, 9, "Err(\"etcd was stopped in the middle"),
            (old, Other, 9, "Ok([])"),
            (old, DeleteOrTxn, 9, "Ok([\"etcd 3.4"),
            (old, Put, 9, "Err(\"etcd 3.4"),
            (StoppedMember { is_clean: false, ..old }, Other, 9, "Err(\"etcd was not shut down cleanly"),
        ] {
            let judged = format!("{:?}", member.judge([(9, change)].into(), commit));
            assert!(judged.starts_with(expected), "{change:?} with commit {commit}: {judged}");
        }
    }
}
