//! Reads etcd's write-ahead log, to find out what its database lacks.
//!
//! A log file is a series of frames: 8 bytes, little-endian, whose lower 56 bits are the length of a record; the record; padding
//! to a multiple of 8 bytes. A length of zero ends the file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use crc32c::crc32c_append;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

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

#[derive(Message)]
struct WalState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

/// A request of the v2 API. Wrapped in one of the v3 API, it is that one's `method`.
#[derive(Message)]
struct V2Request {
    #[prost(bytes = "vec", tag = "2")]
    method: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    path: Vec<u8>,
}

/// What an entry may do to the data of the v3 API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LoggedChange {
    Put,
    DeleteOrTxn,
    LeaseEnd,
    LeaseCheckpoint,
    Other,
}

#[derive(Default)]
pub(super) struct LogScan {
    /// The last entry that the database has.
    applied: u64,
    /// The last entry that the log records as committed.
    pub(super) commit: u64,
    /// The changes after `applied`, and snapshots of a later state.
    pub(super) pending: BTreeMap<u64, LoggedChange>,
    pub(super) has_v2_writes: bool,
    crc: u32,
}

/// The number of the field that says what kind of request an entry holds.
fn request_field(mut data: &[u8]) -> Option<u32> {
    const ID_AND_HEADER: [u32; 2] = [1, 100];
    loop {
        let (field, kind) = decode_key(&mut data).ok()?;
        if !ID_AND_HEADER.contains(&field) {
            return Some(field);
        }
        skip_field(kind, field, &mut data, DecodeContext::default()).ok()?;
    }
}

/// Clients' keys are below `/1`. etcd keeps its members below `/0`.
fn writes_v2_key(data: &[u8]) -> bool {
    let is_write = |request: &V2Request| {
        matches!(&request.method[..], b"PUT" | b"POST") && request.path.starts_with(b"/1/")
    };
    V2Request::decode(data).is_ok_and(|outer| {
        is_write(&outer) || V2Request::decode(&outer.method[..]).is_ok_and(|inner| is_write(&inner))
    })
}

impl LogScan {
    pub(super) fn after(applied: u64) -> Self {
        Self { applied, ..Self::default() }
    }

    pub(super) fn read(&mut self, path: &Path) -> io::Result<()> {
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
        let change = match *kind {
            ENTRY => {
                let entry = WalEntry::decode(&data[..])?;
                // It replaces what an earlier leader wrote from here on.
                self.pending.split_off(&entry.index);
                self.change_of(&entry).map(|change| (entry.index, change))
            }
            STATE => {
                self.commit = self.commit.max(WalState::decode(&data[..])?.commit);
                None
            }
            SNAPSHOT => {
                let index = WalSnapshot::decode(&data[..])?.index;
                self.commit = self.commit.max(index);
                Some((index, LoggedChange::Other))
            }
            _ => None,
        };
        if let Some((index, change)) = change.filter(|(index, _)| *index > self.applied) {
            self.pending.entry(index).or_insert(change);
        }
        Ok(())
    }

    fn change_of(&mut self, entry: &WalEntry) -> Option<LoggedChange> {
        if entry.kind != 0 || entry.data.is_empty() {
            return None;
        }
        // The fields of etcd's `InternalRaftRequest`.
        match request_field(&entry.data) {
            Some(2) => {
                self.has_v2_writes |= writes_v2_key(&entry.data);
                None
            }
            Some(4) => Some(LoggedChange::Put),
            Some(5 | 6) => Some(LoggedChange::DeleteOrTxn),
            Some(9) => Some(LoggedChange::LeaseEnd),
            Some(11) => Some(LoggedChange::LeaseCheckpoint),
            // Reads, alarms, logins, and the members' attributes and versions. An import takes none of them.
            Some(3 | 10 | 1012 | 1013 | 1102 | 1106 | 1107 | 1202 | 1300..=1302) => None,
            _ => Some(LoggedChange::Other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_of_the_v2_api_is_found_in_both_of_its_encodings() {
        for (method, path, expected) in
            [("PUT", "/1/service", true), ("QGET", "/1/service", false), ("PUT", "/0/version", false)]
        {
            let plain = V2Request { method: method.into(), path: path.into() }.encode_to_vec();
            let wrapped = V2Request { method: plain.clone(), path: Vec::new() }.encode_to_vec();
            for data in [plain, wrapped] {
                let mut scan = LogScan::default();
                assert_eq!(
                    scan.change_of(&WalEntry { kind: 0, index: 1, data: [&[8, 7], &data[..]].concat() }),
                    None
                );
                assert_eq!(scan.has_v2_writes, expected, "{method} {path}");
            }
        }
    }
}
