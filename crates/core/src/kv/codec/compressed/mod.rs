//! The bytes of an entry with compressed values, which needs feature level 9.
//!
//! | part | bytes |
//! | --- | --- |
//! | entry | 1 version (5), 4 length of the entry if nothing were compressed, 4 length of the outline, outline, values |
//! | outline | that entry, in which the compressed values are empty |
//! | value | 4 its place among the values of puts, 4 length, 4 CRC32C, 4 length of the frame, frame |
//!
//! Whoever only checks or classifies an entry reads its outline, so each member expands a value once, in apply.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
#[cfg(test)]
mod tests;

use std::mem;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use crc32c::crc32c;

use super::access::{Decoded, decode_submission};
use super::{CommandError, Malformed, Undecodable, length, take, take_bytes, take_u32};
use crate::kv::access::AccessChange;
use crate::kv::follow::{FollowChange, MirroredChange};
use crate::kv::forgotten::{prefix_bytes, without_prefixes};
use crate::kv::framing::COMPRESSED;
pub use crate::kv::framing::command_bytes;
use crate::kv::values::compression::{EXPANDED_BYTES_MAX, compress, expand};
use crate::kv::{Action, Op, Store, Submission, Txn, Work};

const HEAD_BYTES: usize = 1 + 2 * 4;
const VALUE_HEAD_BYTES: usize = 4 * 4;

/// Why an entry cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryError {
    /// No replica takes such an entry into its log.
    Undecodable(CommandError),
    /// A value does not expand to its checksum. It was damaged before the log's own checksum covered it, so every replica has
    /// the same bytes, and refuses the write.
    Garbled,
}

impl From<Undecodable> for EntryError {
    fn from(error: Undecodable) -> Self {
        Self::Undecodable(CommandError(error.text()))
    }
}

impl From<EntryError> for CommandError {
    fn from(error: EntryError) -> Self {
        match error {
            EntryError::Undecodable(error) => error,
            EntryError::Garbled => Self("a compressed value is damaged"),
        }
    }
}

pub(super) struct CompressedValue {
    length: usize,
    crc: u32,
    frame: Bytes,
}

/// The compressed values of an entry, by their places among [`put_values`].
type CompressedValues = Vec<(usize, CompressedValue)>;

/// The frames of one entry, each behind its value, and ordered by that.
#[derive(Clone, Debug, Default)]
pub struct EntryFrames(Option<Arc<Vec<(Bytes, Bytes)>>>);

impl EntryFrames {
    /// Runs `work`, during which a new row of `store` gets the frame of its value, for the checkpoint to store.
    pub fn lend<T>(self, store: &mut Store, work: impl FnOnce(&mut Store) -> T) -> T {
        store.now.frames = self;
        let result = work(store);
        store.now.frames = Self::default();
        result
    }

    /// A frame is found by its content, so the state machine need not know which operation it came with.
    pub(in crate::kv) fn of(&self, value: &[u8]) -> Option<Bytes> {
        let frames = self.0.as_ref()?;
        let at = frames.binary_search_by(|(known, _)| by_length(known).cmp(&by_length(value))).ok()?;
        Some(frames[at].1.clone())
    }
}

fn by_length(value: &[u8]) -> (usize, &[u8]) {
    (value.len(), value)
}

/// The values that `submission` may store, in the order of its encoding.
fn put_values(submission: &mut Submission) -> Vec<&mut Bytes> {
    fn of_txn<'a>(txn: &'a mut Txn, values: &mut Vec<&'a mut Bytes>) {
        for op in txn.success.iter_mut().chain(&mut txn.failure) {
            match op {
                Op::Put { value, .. } => values.extend(value),
                Op::Txn(txn) => of_txn(txn, values),
                Op::Delete(_) | Op::Range(_) => {}
            }
        }
    }
    let mut values = Vec::new();
    match &mut submission.work {
        Work::Command(command) => {
            if let Action::Txn(txn) | Action::TxnWithLease { txn, .. } = &mut command.action {
                of_txn(txn, &mut values);
            }
        }
        Work::Access(AccessChange::Follow(change)) => {
            if let FollowChange::Mirror(revisions) = &mut **change {
                let changes = revisions.iter_mut().flat_map(|revision| &mut revision.changes);
                values.extend(changes.filter_map(|change| match change {
                    MirroredChange::Put { value, .. } => Some(value),
                    MirroredChange::Delete(_) | MirroredChange::DeleteLeased(_) => None,
                }));
            }
        }
        Work::Access(_) => {}
    }
    values
}

/// Returns `encoded`, a result of [`Submission::encode`], with those values compressed that have `bytes_min` and gain enough.
/// `None` if there is no such value.
#[must_use]
pub fn compress_entry(encoded: &Bytes, bytes_min: usize) -> Option<Bytes> {
    // A larger one is refused for its size, as it would be without compression.
    let mut submission =
        decode_submission(encoded.clone()).ok().filter(|_| encoded.len() <= EXPANDED_BYTES_MAX)?;
    let mut values = Vec::new();
    for (place, value) in (0..).zip(put_values(&mut submission)) {
        if value.len() >= bytes_min
            && let Some(frame) = compress(value)
        {
            values.push((place, mem::take(value), frame));
        }
    }
    if values.is_empty() {
        return None;
    }
    let outline = submission.encode();
    let value_bytes: usize = values.iter().map(|(_, _, frame)| VALUE_HEAD_BYTES + frame.len()).sum();
    let mut out = Vec::with_capacity(HEAD_BYTES + outline.len() + value_bytes);
    out.put_u8(COMPRESSED);
    out.put_u32_le(length(encoded));
    out.put_u32_le(length(&outline));
    out.put_slice(&outline);
    for (place, value, frame) in values {
        out.put_slice(
            [place, length(&value), crc32c(&value), length(&frame)].map(u32::to_le_bytes).as_flattened(),
        );
        out.put_slice(&frame);
    }
    (out.len() < encoded.len()).then(|| out.into())
}

fn proposed(data: &[u8]) -> &[u8] {
    &data[prefix_bytes(data)..]
}

pub(in crate::kv) fn is_compressed(data: &[u8]) -> bool {
    proposed(data).first() == Some(&COMPRESSED)
}

/// Returns the bytes of an entry from the start of its outline on. One without compressed values is its own outline.
pub(super) fn outline_bytes(data: &[u8]) -> &[u8] {
    proposed(data).get(if is_compressed(data) { HEAD_BYTES } else { 0 }..).unwrap_or_default()
}

/// Decodes data without a time or a bound, and checks all but the content of its frames.
pub(super) fn outline(mut rest: Bytes) -> Decoded<(Submission, CompressedValues)> {
    if rest.first() != Some(&COMPRESSED) {
        return Ok((decode_submission(rest)?, Vec::new()));
    }
    take::<1>(&mut rest)?;
    let (declared_bytes, outline_bytes) = (take_u32(&mut rest)? as usize, take_u32(&mut rest)?);
    let mut submission = decode_submission(take_bytes(&mut rest, outline_bytes)?)?;
    let (puts, mut values) = (put_values(&mut submission), CompressedValues::new());
    let mut expanded_bytes = outline_bytes as usize;
    while !rest.is_empty() {
        let (place, length) = (take_u32(&mut rest)? as usize, take_u32(&mut rest)? as usize);
        let (crc, frame_bytes) = (take_u32(&mut rest)?, take_u32(&mut rest)?);
        let follows = values.last().is_none_or(|(last, _)| *last < place);
        if !follows || !puts.get(place).is_some_and(|value| value.is_empty()) {
            return Err(Malformed("a compressed value that belongs to no put"));
        }
        expanded_bytes += length;
        values.push((place, CompressedValue { length, crc, frame: take_bytes(&mut rest, frame_bytes)? }));
    }
    if values.is_empty() || expanded_bytes != declared_bytes || expanded_bytes > EXPANDED_BYTES_MAX {
        return Err(Malformed("compressed values with a false length"));
    }
    Ok((submission, values))
}

/// Decodes an entry without expanding anything: its compressed values are empty.
///
/// # Errors
/// Bytes that no replica could apply.
pub fn decode_outline(data: &Bytes) -> Result<Submission, CommandError> {
    outline(without_prefixes(data))
        .map(|(submission, _)| submission)
        .map_err(|error| CommandError(error.text()))
}

/// Decodes an entry, and returns its frames too.
///
/// # Errors
/// Why it cannot be applied.
pub fn decode_entry(data: &Bytes) -> Result<(Submission, EntryFrames), EntryError> {
    let (mut submission, values) = outline(without_prefixes(data))?;
    if values.is_empty() {
        return Ok((submission, EntryFrames::default()));
    }
    let (mut puts, mut frames) = (put_values(&mut submission), Vec::with_capacity(values.len()));
    for (place, CompressedValue { length, crc, frame }) in values {
        let mut value = Vec::new();
        if !expand(&frame, length, &mut value) || crc32c(&value) != crc {
            return Err(EntryError::Garbled);
        }
        *puts[place] = value.into();
        frames.push((puts[place].clone(), frame));
    }
    frames.sort_by(|(a, _), (b, _)| by_length(a).cmp(&by_length(b)));
    Ok((submission, EntryFrames(Some(frames.into()))))
}
