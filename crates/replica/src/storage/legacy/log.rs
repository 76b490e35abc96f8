//! The segment headers and the commands of log format 2. Integers are little-endian.
//!
//! | part | bytes |
//! | --- | --- |
//! | header | `kuberaft`, 4 format (2), 4 flags; 8 each: node, cluster, sequence, first record, index and term before it, time, term, vote, commit index, previous checksum; 4 CRC32C |
//! | command | 1 version (1), 1 kind: put (1) or delete (2), plus 128 with an idempotency key; condition; if there is one, 1 length and the idempotency key; 4 length and the key; the value |
//! | condition | 1 kind: always (0), absent (1), present (2), or (3): 8 `mod_revision` |

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use crc32c::crc32c;
use kuberaft_core::kv::{Command, Condition, IdempotencyKey, Txn};
use kuberaft_raft::{EntryKind, HardState, Payload};
use kuberaft_types::{ClusterId, LogIndex, LogPosition, LogTime, NodeId, Revision, Term};

use super::at_migrated_level;
use super::records::{UNKNOWN_KIND, take_bytes, take_u8, take_u32, take_u64};
use crate::storage::StorageError;
use crate::storage::files::{Files, OsFiles};
use crate::storage::wal::{HeaderError, Inspected, LogRecord, Owner, SegmentHeader, inspect_with};

const LOG_FORMAT: u32 = 2;
/// Without the checksum.
pub(super) const HEADER_BYTES: usize = 104;
const HAS_VOTE: u32 = 1;
const BEGINS_ANEW: u32 = 2;
const WITH_IDEMPOTENCY_KEY: u8 = 0x80;

/// Decodes a segment header, and returns it with its checksum.
pub(super) fn decode_header(bytes: &[u8]) -> Result<(SegmentHeader, u32), HeaderError> {
    let too_short = || HeaderError::Damaged("too short for a segment header");
    let (covered, rest) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or_else(too_short)?;
    let crc = u32::from_le_bytes(*rest.first_chunk().ok_or_else(too_short)?);
    if !covered.starts_with(b"kuberaft") || crc != crc32c(covered) {
        return Err(HeaderError::Damaged("bad checksum in the segment header"));
    }
    let [format, flags] = [2, 3].map(|at| u32::from_le_bytes(covered.as_chunks().0[at]));
    if format != LOG_FORMAT {
        return Err(HeaderError::Format(format));
    }
    let [node, cluster, sequence, record, index, index_term, time, term, vote, commit, previous] =
        std::array::from_fn(|at| u64::from_le_bytes(covered.as_chunks().0[2 + at]));
    let impossible = || HeaderError::Damaged("a number in the segment header is out of range");
    let header = SegmentHeader {
        owner: Owner { node_id: NodeId(node), cluster_id: ClusterId(cluster) },
        sequence,
        record,
        begins_anew: flags & BEGINS_ANEW != 0,
        before: LogPosition { index: LogIndex(index), term: Term(index_term) },
        time: LogTime(time),
        hard_state: HardState {
            term: Term(term),
            voted_for: (flags & HAS_VOTE != 0).then_some(NodeId(vote)),
        },
        commit_index: LogIndex(commit),
        previous: u32::try_from(previous).map_err(|_| impossible())?,
    };
    if header.is_possible() { Ok((header, crc)) } else { Err(impossible()) }
}

/// Decodes a command.
pub(super) fn decode_command(mut bytes: Bytes) -> Result<Command, &'static str> {
    let rest = &mut bytes;
    if take_u8(rest)? != 1 {
        return Err("unknown version");
    }
    let kind = take_u8(rest)?;
    let condition = match take_u8(rest)? {
        0 => Condition::Always,
        1 => Condition::Absent,
        2 => Condition::Present,
        3 => Condition::ModRevision(Revision(take_u64(rest)?)),
        _ => return Err("unknown condition"),
    };
    let mut idempotency_key = None;
    if kind & WITH_IDEMPOTENCY_KEY != 0 {
        let length = take_u8(rest)?;
        let key = IdempotencyKey::new(take_bytes(rest, length.into())?);
        idempotency_key = Some(key.map_err(|_| "an idempotency key of an invalid length")?);
    }
    let length = take_u32(rest)?;
    let key = Some(take_bytes(rest, length)?).filter(|key| !key.is_empty()).ok_or("an empty key")?;
    let txn = match kind & !WITH_IDEMPOTENCY_KEY {
        1 => Txn::put(key, bytes, condition),
        2 if bytes.is_empty() => Txn::delete(key, condition),
        _ => return Err(UNKNOWN_KIND),
    };
    Ok(Command { action: txn.into(), idempotency_key })
}

/// Converts the payload of an entry. Every member gets the same bytes from the same entry.
pub(super) fn convert(payload: &Payload) -> Result<Payload, &'static str> {
    Ok(match payload {
        Payload::Noop => Payload::Noop,
        Payload::Command(data) => Payload::Command(decode_command(data.clone())?.encode_migrated()),
        Payload::Configuration(configuration) => Payload::Configuration(at_migrated_level(configuration)),
    })
}

/// Returns whether a file in `directory` has an old segment header. Errors are left to whoever reads the log next.
pub(in crate::storage) fn is_legacy_log(directory: &Path) -> bool {
    OsFiles.list(directory).unwrap_or_default().iter().any(|name| {
        let mut header = [0; HEADER_BYTES + 4];
        let read = File::open(directory.join(name)).and_then(|mut file| file.read_exact(&mut header));
        read.is_ok() && decode_header(&header).is_ok()
    })
}

/// Inspects an old log as [`inspect`](crate::storage::wal::inspect) does a current one, and shows its commands converted.
pub(in crate::storage) fn inspect_log(
    directory: &Path,
    owner: Option<Owner>,
    see: &mut dyn FnMut(&LogRecord),
) -> Result<Inspected, StorageError> {
    inspect_with(&OsFiles, directory, owner, decode_header, &mut |record| {
        let mut record = record.clone();
        for entry in record.entries.iter_mut().filter(|entry| entry.kind == EntryKind::Command as u8) {
            if let Ok(command) = decode_command(entry.data.clone()) {
                entry.data = command.encode_migrated();
            }
        }
        see(&record);
    })
}
