//! Rows whose values are stored [compressed](crate::kv::values::compression).

use std::sync::Arc;

use kuberaft_types::{LeaseId, Revision, RowRevision};
use triomphe::ThinArc;

use super::{Buffer, HEAD_BYTES, IS_COMPRESSED, KEY_AT, Row, RowHead, u32_at};
use crate::kv::values::compression::{compress, expand};
use crate::kv::{ExpandedBytes, StoredBytes};

/// The length of a frame, at the end of a row and in front of the frame in a record.
pub(super) const LENGTH_BYTES: usize = size_of::<u32>();

pub(super) fn length_bytes(length: usize) -> [u8; LENGTH_BYTES] {
    u32::try_from(length).expect("a frame is shorter than its value").to_le_bytes()
}

impl Row {
    /// For a stub, it is the length that the frame had when the stub was made: a repair may store another frame.
    #[inline]
    pub(in crate::kv) fn frame_len(&self) -> Option<usize> {
        let bytes = self.bytes();
        (bytes[KEY_AT] & IS_COMPRESSED != 0).then(|| u32_at(bytes, bytes.len() - LENGTH_BYTES) as usize)
    }

    #[inline]
    pub(in crate::kv) fn saved_bytes(&self) -> usize {
        self.frame_len().map_or(0, |frame_bytes| self.value_len() - frame_bytes)
    }

    /// Where the value of a whole row ends, or the key of a stub.
    #[inline]
    pub(super) fn value_end(&self) -> usize {
        let behind = |frame_bytes| LENGTH_BYTES + if self.is_stub() { 0 } else { frame_bytes };
        self.bytes().len() - self.frame_len().map_or(0, behind)
    }

    /// The frame that a whole row carries.
    pub(in crate::kv) fn frame(&self) -> Option<&[u8]> {
        let length = self.frame_len().filter(|_| !self.is_stub())?;
        Some(&self.bytes()[self.value_end()..][..length])
    }

    /// The bytes of a row with this key and metadata, and the given rest.
    pub(super) fn joined(&self, value: &[u8], frame: &[u8], frame_len: Option<usize>) -> Vec<u8> {
        let end = frame_len.map(length_bytes);
        let mut bytes = [self.without_value(), value, frame, end.as_slice().as_flattened()].concat();
        bytes[KEY_AT] = bytes[KEY_AT] & !IS_COMPRESSED | if end.is_some() { IS_COMPRESSED } else { 0 };
        bytes
    }

    /// As [`Row::put`]. `frame` must expand to `value`.
    pub(in crate::kv) fn put_with_frame(
        revision: RowRevision,
        key: &[u8],
        (value, frame): (&[u8], Option<&[u8]>),
        create_revision: Revision,
        version: u64,
        lease: LeaseId,
    ) -> Self {
        Self::new(revision, key, Some(value), [create_revision.0, version, lease.0], frame)
    }

    /// The same whole row with a new frame, if its value compresses.
    pub(in crate::kv) fn recompressed(self) -> Self {
        compress(self.value()).map(|frame| self.completed(self.value(), Some(&frame))).unwrap_or(self)
    }

    pub(in crate::kv) fn without_frame(self) -> Self {
        if self.frame().is_none() {
            return self;
        }
        // The flag is cleared in place, because this runs for every value that is written, and a second copy would show.
        let mut plain = Self::of_parts(self.digest(), self.mod_revision(), &self.bytes()[..self.value_end()]);
        plain.0.with_arc_mut(|row| {
            triomphe::Arc::get_mut(row).expect("it was just made").slice_mut()[KEY_AT] &= !IS_COMPRESSED;
        });
        plain
    }

    /// Appends a whole row as a record holds it, with `frame` in place of the value.
    pub(in crate::kv) fn encode_compressed(&self, frame: &[u8], out: &mut Vec<u8>) {
        self.encode_head(out);
        for part in [self.key(), &length_bytes(frame.len()), frame] {
            out.extend_from_slice(part);
        }
    }

    /// The reverse of [`Row::encode_compressed`], for the first row in `bytes`. Also returns how many of them it takes.
    pub(in crate::kv) fn decode_compressed(bytes: &[u8]) -> Result<(Self, usize), &'static str> {
        const CUT_SHORT: &str = "cut short";
        let head = bytes.get(..HEAD_BYTES).ok_or(CUT_SHORT)?;
        let [key_bytes, value_bytes] = [36, 40].map(|at| u32_at(head, at) as usize);
        let (with_key, rest) = bytes.split_at_checked(HEAD_BYTES + key_bytes).ok_or(CUT_SHORT)?;
        let (frame_bytes, rest) = rest.split_first_chunk().ok_or(CUT_SHORT)?;
        let frame = rest.get(..u32::from_le_bytes(*frame_bytes) as usize).ok_or(CUT_SHORT)?;
        let mut value = Vec::new();
        if !expand(frame, value_bytes, &mut value) {
            return Err("a compressed value that does not expand to its length");
        }
        let mut buffer = Buffer::with_capacity(with_key.len() + value.len() + frame.len() + LENGTH_BYTES);
        buffer.extend_from_slice_copy(with_key);
        buffer.extend_from_slice_copy(&value);
        Ok((Self::of_record(&mut buffer, Some(frame)), with_key.len() + LENGTH_BYTES + frame.len()))
    }

    /// Returns what a row's value takes in a value file.
    #[must_use]
    pub fn stored_len(&self) -> StoredBytes {
        StoredBytes(self.frame_len().unwrap_or_else(|| self.value_len()) as u64)
    }

    /// Returns what a row's value takes once it is loaded.
    #[must_use]
    pub fn expanded_len(&self) -> ExpandedBytes {
        ExpandedBytes(self.value_len() as u64)
    }

    /// Returns whether a row's value is stored as a frame.
    #[must_use]
    pub fn is_compressed(&self) -> bool {
        self.frame_len().is_some_and(|frame_len| frame_len < self.value_len())
    }

    /// Returns what a value file holds of a whole row: its frame, or else its value.
    #[must_use]
    pub fn stored_value(&self) -> &[u8] {
        self.frame().unwrap_or_else(|| self.value())
    }

    /// Returns the whole row with the key and the metadata of it, whose value of `length` bytes is `stored`. `None` if that does not
    /// expand.
    #[must_use]
    pub fn with_stored_value(&self, stored: &[u8], length: usize) -> Option<Row> {
        let (frame, mut expanded) = ((stored.len() != length).then_some(stored), Vec::new());
        if frame.is_some_and(|frame| !expand(frame, length, &mut expanded)) {
            return None;
        }
        let value = (if frame.is_some() { &expanded } else { stored }, frame);
        Some(Row::put_with_frame(
            self.revision(),
            self.key(),
            value,
            self.create_revision(),
            self.version(),
            self.lease(),
        ))
    }

    /// Returns it, which has no place yet, for a value that takes `stored_bytes` in its file.
    #[must_use]
    pub fn compressed_stub(self, stored_bytes: usize) -> Row {
        let Some(stored) = self.stored().filter(|stored| stored_bytes < stored.length as usize) else {
            return self;
        };
        let head = RowHead::Shared(Arc::clone(stored));
        Row(ThinArc::from_header_and_slice(head, &self.joined(&[], &[], Some(stored_bytes))))
    }
}
