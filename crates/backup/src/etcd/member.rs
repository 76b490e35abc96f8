//! The data directory of an etcd. Its database lags behind its write-ahead log unless etcd was shut down cleanly, so the log is
//! read to see that nothing is lost. Nothing here is written.
//!
//! A log file is a series of frames: 8 bytes, little-endian, whose lower 56 bits are the length of a record; the record; padding
//! to a multiple of 8 bytes. A length of zero ends the file.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use crc32c::crc32c_append;
use prost::Message;

use super::bolt::Bolt;
use super::schema;
use crate::replica::snapshot::file::FileError;

const ENTRY: i64 = 2;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
const ADVICE: &str = "Start etcd on it, stop it with SIGTERM once it has caught up, and import it again";

#[derive(Message)]
struct WalRecord {
    #[prost(int64, tag = "1")]
    kind: i64,
    /// Of the data of all records so far.
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

#[derive(Message)]
struct WalEntry {
    /// Other kinds than 0 change the members.
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Message)]
struct WalSnapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
}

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

/// Refuses a member whose log has requests that its database lacks.
pub(super) fn check_log(member: &Path, database: &Bolt) -> Result<(), FileError> {
    let applied = database
        .value(schema::META_BUCKET, schema::CONSISTENT_INDEX)?
        .and_then(|index| index.try_into().ok());
    let mut log = LogScan { applied: applied.map_or(0, u64::from_be_bytes), ..LogScan::default() };
    let found =
        fs::read_dir(member.join("wal")).into_iter().flatten().map(|entry| entry.map(|entry| entry.path()));
    let mut files = found.collect::<io::Result<Vec<_>>>().map_err(FileError::Io)?;
    files.retain(|file| file.extension().is_some_and(|ending| ending == "wal"));
    files.sort();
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
    match log.pending.len() {
        0 => Ok(()),
        count => Err(refusal(format!(
            "etcd was not shut down cleanly: its write-ahead log has {count} entries that its database lacks. {ADVICE}"
        ))),
    }
}

#[derive(Default)]
struct LogScan {
    /// The last entry that the database has.
    applied: u64,
    /// Later entries that may change keys, and snapshots of a later state.
    pending: BTreeSet<u64>,
    crc: u32,
}

impl LogScan {
    fn read(&mut self, path: &Path) -> io::Result<()> {
        let mut file = BufReader::new(File::open(path)?);
        loop {
            let mut head = Vec::new();
            file.by_ref().take(8).read_to_end(&mut head)?;
            if head.iter().all(|byte| *byte == 0) {
                return Ok(());
            }
            let cut_off = || io::Error::other("it ends in the middle of a record");
            let length = u64::from_le_bytes(head.try_into().map_err(|_| cut_off())?) & (u64::MAX >> 8);
            let mut frame = Vec::new();
            file.by_ref().take(length.next_multiple_of(8)).read_to_end(&mut frame)?;
            let record = frame.get(..usize::try_from(length).unwrap_or(usize::MAX)).ok_or_else(cut_off)?;
            self.take(&WalRecord::decode(record)?)?;
        }
    }

    fn take(&mut self, WalRecord { kind, crc, data }: &WalRecord) -> io::Result<()> {
        self.crc = if *kind == CHECKSUM { *crc } else { crc32c_append(self.crc, data) };
        if self.crc != *crc {
            return Err(io::Error::other("checksum mismatch"));
        }
        let index = match *kind {
            ENTRY => {
                let entry = WalEntry::decode(&data[..])?;
                // It replaces what an earlier leader wrote from here on.
                self.pending.split_off(&entry.index);
                (entry.kind == 0 && !entry.data.is_empty()).then_some(entry.index)
            }
            SNAPSHOT => Some(WalSnapshot::decode(&data[..])?.index),
            _ => None,
        };
        self.pending.extend(index.filter(|index| *index > self.applied));
        Ok(())
    }
}
