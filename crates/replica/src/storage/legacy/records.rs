//! The records of an old checkpoint or backup. Integers are little-endian.
//!
//! | record | bytes |
//! | --- | --- |
//! | row | 1 kind (1), 8 revision, 8 `create_revision`, 8 version, 4 length of the key, 4 length of the value, key, value |
//! | outcome | 1 kind (2), 8 index, 8 time, 8 digest of the request, 4 length of the key; in a checkpoint answer and key, in a backup key and answer |
//! | answer | 1 kind; put (1): 8 revision, 8 `create_revision`, 8 version; deleted (2), key not found (3): 8 revision; failed condition |
//! | failed condition | in a checkpoint (4), or (5): 8 `mod_revision`; in a backup (4): 8 `mod_revision`, 0 for none |
//!
//! The value of a row that deletes has length 2^32 - 1.

use bytes::{Buf, Bytes};
use kuberaft_core::kv::{OpResult, Remembered, Row, StateRecord, TxnResult};
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, RowRevision};

pub(super) const CUT_SHORT: &str = "cut short";
pub(super) const UNKNOWN_KIND: &str = "unknown kind";

#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordSource {
    Checkpoint,
    Backup,
}

/// Takes the first record off a block of a checkpoint.
pub(in crate::storage) fn decode_stored(bytes: &mut Bytes) -> Result<StateRecord, &'static str> {
    decode(bytes, RecordSource::Checkpoint)
}

/// Decodes a chunk of a backup.
pub(super) fn decode_chunk(mut bytes: Bytes) -> Result<Vec<StateRecord>, &'static str> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        records.push(decode(&mut bytes, RecordSource::Backup)?);
    }
    Ok(records)
}

fn decode(bytes: &mut Bytes, source: RecordSource) -> Result<StateRecord, &'static str> {
    match take_u8(bytes)? {
        1 => decode_row(bytes).map(StateRecord::Row),
        2 => decode_outcome(bytes, source).map(|outcome| StateRecord::Outcome(outcome.into())),
        _ => Err(UNKNOWN_KIND),
    }
}

fn decode_row(bytes: &mut Bytes) -> Result<Row, &'static str> {
    let at = RowRevision { main: take_revision(bytes)?, sub: 0 };
    let (created, version) = (take_revision(bytes)?, take_u64(bytes)?);
    let (key_bytes, value_bytes) = (take_u32(bytes)?, take_u32(bytes)?);
    let key = take_bytes(bytes, key_bytes)?;
    if value_bytes == u32::MAX {
        return Ok(Row::deletion(at, &key));
    }
    Ok(Row::put(at, &key, &take_bytes(bytes, value_bytes)?, created, version, LeaseId::NONE))
}

fn decode_outcome(bytes: &mut Bytes, source: RecordSource) -> Result<Remembered, &'static str> {
    let (index, time) = (LogIndex(take_u64(bytes)?), LogTime(take_u64(bytes)?));
    let (request_hash, key_bytes) = (take_u64(bytes)?, take_u32(bytes)?);
    let (key, result) = if source == RecordSource::Backup {
        (take_bytes(bytes, key_bytes)?, decode_answer(bytes, source)?)
    } else {
        let result = decode_answer(bytes, source)?;
        (take_bytes(bytes, key_bytes)?, result)
    };
    Ok(Remembered { index, time, key: Bytes::copy_from_slice(&key), request_hash, result })
}

fn decode_answer(bytes: &mut Bytes, source: RecordSource) -> Result<TxnResult, &'static str> {
    let did = |revision, result| TxnResult { revision, unmet: None, results: [result].into_iter().collect() };
    let unmet = |found| TxnResult { unmet: Some(found), ..TxnResult::default() };
    Ok(match (take_u8(bytes)?, source) {
        (1, _) => {
            let (revision, create_revision) = (take_revision(bytes)?, take_revision(bytes)?);
            did(revision, OpResult::Put { create_revision, version: take_u64(bytes)?, previous: None })
        }
        (2, _) => did(take_revision(bytes)?, OpResult::Delete { deleted: 1, previous: Vec::new() }),
        (3, _) => did(take_revision(bytes)?, OpResult::Delete { deleted: 0, previous: Vec::new() }),
        (4, RecordSource::Checkpoint) => unmet(Revision(0)),
        (5, RecordSource::Checkpoint) | (4, RecordSource::Backup) => unmet(take_revision(bytes)?),
        // The kind for a conflict of idempotency keys existed, but such an answer was never remembered.
        _ => return Err(UNKNOWN_KIND),
    })
}

pub(super) fn take_u8(bytes: &mut Bytes) -> Result<u8, &'static str> {
    bytes.try_get_u8().map_err(|_| CUT_SHORT)
}

pub(super) fn take_u32(bytes: &mut Bytes) -> Result<u32, &'static str> {
    bytes.try_get_u32_le().map_err(|_| CUT_SHORT)
}

pub(super) fn take_u64(bytes: &mut Bytes) -> Result<u64, &'static str> {
    bytes.try_get_u64_le().map_err(|_| CUT_SHORT)
}

fn take_revision(bytes: &mut Bytes) -> Result<Revision, &'static str> {
    take_u64(bytes).map(Revision)
}

pub(super) fn take_bytes(bytes: &mut Bytes, count: u32) -> Result<Bytes, &'static str> {
    let count = usize::try_from(count).ok().filter(|count| *count <= bytes.len()).ok_or(CUT_SHORT)?;
    Ok(bytes.split_to(count))
}
