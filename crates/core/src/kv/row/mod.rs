//! A change of a key in one allocation, which index, history, checkpoints and answers share.

mod compressed;

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{LeaseId, Revision, RowRevision};
use smallvec::SmallVec;
use triomphe::ThinArc;

use self::compressed::{LENGTH_BYTES, length_bytes};
use super::digest::digest_bytes;
use super::values::{Caching, StoredValue, ValueError, load_rows};

/// One change of a key: what it holds from then on, or that it is deleted. The history is the list of rows by revision.
/// A clone shares the memory.
// Behind the head are a byte that tells where the key begins and whether the row deletes, the `NUMBERS` as LEB128, key and
// value. Most numbers are small, so all this takes about half of a record's head. The pointer is thin: index and history
// hold up to three for each row.
//
// A row that `IS_COMPRESSED` ends with the length of its value's frame. A whole one has that frame behind its value, on the way from an
// entry or a snapshot to a value file, or back. It equals the row without it.
#[derive(Clone)]
pub struct Row(ThinArc<RowHead, u8>);

/// What [`Row`]'s methods of the same names return.
#[expect(missing_docs, reason = "the methods say what they are")]
pub struct RowMetadata<'a> {
    pub key: &'a [u8],
    pub create_revision: Revision,
    pub mod_revision: Revision,
    pub version: u64,
    pub lease: LeaseId,
}

#[derive(Clone)]
enum RowHead {
    /// The revision is inverted, so that zero can mark the other variant and the head keeps its 16 bytes.
    Inline { digest: u64, inverted_main: NonZeroU64 },
    /// A [stub](super::values) has no value behind its key. The highest revision of all is here too, with an empty stored value.
    Shared(Arc<StoredValue>),
}

const _: () = assert!(size_of::<RowHead>() == 16);

/// A stub equals its whole row.
impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        (self.digest(), self.mod_revision(), self.is_deletion())
            == (other.digest(), other.mod_revision(), other.is_deletion())
            && self.without_value()[NUMBERS..] == other.without_value()[NUMBERS..]
            && (self.is_stub() || other.is_stub() || self.value() == other.value())
    }
}

impl Eq for Row {}

/// The place of the byte that tells where the key begins, [`IS_DELETION`] and [`IS_COMPRESSED`].
const KEY_AT: usize = 0;
const IS_DELETION: u8 = 0x80;
const IS_COMPRESSED: u8 = 0x40;
const NUMBERS: usize = KEY_AT + 1;
/// The numbers, in their order.
const KEY_BYTES: usize = 0;
const SUB: usize = 1;
/// Revisions since the key came into being.
const AGE: usize = 2;
const VERSION: usize = 3;
const LEASE: usize = 4;

/// Length of the value of a row that deletes, as a record holds it.
const NO_VALUE: u32 = u32::MAX;
/// Bytes of a row in a record in addition to key and value: 8 main revision, 4 sub revision, 8 `create_revision`, 8
/// version, 8 lease, 4 length of the key, 4 length of the value.
const HEAD_BYTES: usize = 44;
/// A row as a record holds it.
type Buffer = SmallVec<u8, 1024>;

impl Row {
    /// A key is set: at `revision`, for the `version`th time since `create_revision`. Copies key and value.
    ///
    /// # Panics
    /// A key or a value of 4 GiB or more; the limits at the edge are far below.
    #[must_use]
    pub fn put(
        revision: RowRevision,
        key: &[u8],
        value: &[u8],
        create_revision: Revision,
        version: u64,
        lease: LeaseId,
    ) -> Self {
        Self::new(revision, key, Some(value), [create_revision.0, version, lease.0], None)
    }

    /// A key is deleted.
    ///
    /// # Panics
    /// As [`Row::put`].
    #[must_use]
    pub fn deletion(revision: RowRevision, key: &[u8]) -> Self {
        Self::new(revision, key, None, [0; 3], None)
    }

    fn new(
        revision: RowRevision,
        key: &[u8],
        value: Option<&[u8]>,
        numbers: [u64; 3],
        frame: Option<&[u8]>,
    ) -> Self {
        let mut buffer = Buffer::from(&head(revision, key, value, numbers));
        let value = value.unwrap_or_default();
        buffer.reserve_exact(key.len() + value.len() + frame.map_or(0, |frame| frame.len() + LENGTH_BYTES));
        buffer.extend_from_slice_copy(key);
        buffer.extend_from_slice_copy(value);
        Self::of_record(&mut buffer, frame)
    }

    /// Makes the row of the record in `buffer`, whose head it overwrites. `frame` must expand to its value.
    fn of_record(buffer: &mut Buffer, frame: Option<&[u8]>) -> Self {
        let record = &buffer[..];
        let digest = digest_bytes(0, record);
        let (main, sub) = (u64_at(record, 0), u32_at(record, 8));
        let [create_revision, version, lease] = [12, 20, 28].map(|at| u64_at(record, at));
        let [key_bytes, value_bytes] = [36, 40].map(|at| u32_at(record, at));
        let is_deletion = value_bytes == NO_VALUE;
        let age = if is_deletion { 0 } else { main.wrapping_sub(create_revision) };

        // At most 41 bytes, so that it fits in front of the key.
        let mut head = [0; HEAD_BYTES];
        let mut end = NUMBERS;
        for mut number in [key_bytes.into(), sub.into(), age, version, lease] {
            while number >= 0x80 {
                head[end] = 0x80 | number.to_le_bytes()[0];
                number >>= 7;
                end += 1;
            }
            head[end] = number.to_le_bytes()[0];
            end += 1;
        }
        head[KEY_AT] = u8::try_from(end).expect("at most 41") | if is_deletion { IS_DELETION } else { 0 };
        if let Some(frame) = frame {
            head[KEY_AT] |= IS_COMPRESSED;
            buffer.extend_from_slice_copy(frame);
            buffer.extend_from_slice_copy(&length_bytes(frame.len()));
        }
        let start = HEAD_BYTES - end;
        buffer[start..HEAD_BYTES].copy_from_slice(&head[..end]);
        Self::of_parts(digest, Revision(main), &buffer[start..])
    }

    fn of_parts(digest: u64, main: Revision, bytes: &[u8]) -> Self {
        let head = match NonZeroU64::new(!main.0) {
            Some(inverted_main) => RowHead::Inline { digest, inverted_main },
            None => RowHead::Shared(StoredValue::new(digest, main, (0, 0), None)),
        };
        Self(ThinArc::from_header_and_slice(head, bytes))
    }

    /// An equal row in an allocation of its own. A stub shares its stored value.
    pub(super) fn copied(&self) -> Self {
        Self(ThinArc::from_header_and_slice(self.0.header.header.clone(), self.bytes()))
    }

    /// Whether one is a clone of the other.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.0.as_ptr() == other.0.as_ptr()
    }

    /// How many clones share its memory, with this one.
    pub(super) fn owners(&self) -> usize {
        ThinArc::strong_count(&self.0)
    }

    /// What [`Row::encode`] appends, in bytes.
    pub(super) fn encoded_bytes(&self) -> usize {
        HEAD_BYTES + self.value_end() - self.key_at()
            + self.stored().map_or(0, |stored| stored.length as usize)
    }

    /// Appends it as a record holds it.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        if self.is_stub() {
            return self.cached().expect("a row is loaded before it is encoded").encode(out);
        }
        self.encode_head(out);
        out.extend_from_slice(&self.bytes()[self.key_at()..self.value_end()]);
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        let value = (!self.is_deletion()).then(|| self.value());
        let numbers = [self.create_revision().0, self.version(), self.lease().0];
        out.extend_from_slice(&head(self.revision(), self.key(), value, numbers));
    }

    /// The first row in `bytes`, as a record holds it.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        const CUT_SHORT: &str = "cut short";
        let head = bytes.get(..HEAD_BYTES).ok_or(CUT_SHORT)?;
        let [key_bytes, value_bytes] = [36, 40].map(|at| u32_at(head, at));
        let content_bytes =
            u64::from(key_bytes) + if value_bytes == NO_VALUE { 0 } else { u64::from(value_bytes) };
        let end = usize::try_from(HEAD_BYTES as u64 + content_bytes).map_err(|_| CUT_SHORT)?;
        let encoded = bytes.get(..end).ok_or(CUT_SHORT)?;
        if value_bytes == NO_VALUE && head[12..36] != [0; 24] {
            return Err("a tombstone with the metadata of a live key");
        }
        Ok(Self::of_record(&mut Buffer::from(encoded), None))
    }

    /// A digest of all of it.
    #[must_use]
    pub fn digest(&self) -> u64 {
        match &self.0.header.header {
            RowHead::Inline { digest, .. } => *digest,
            RowHead::Shared(stored) => stored.digest,
        }
    }

    /// All behind the head.
    #[inline]
    fn bytes(&self) -> &[u8] {
        &self.0.slice
    }

    /// Reads the numbers, one with each call.
    #[inline]
    fn numbers(&self) -> impl FnMut() -> u64 {
        let mut bytes = self.bytes()[NUMBERS..].iter();
        move || {
            let (mut number, mut shift) = (0, 0);
            for byte in &mut bytes {
                number |= u64::from(byte & 0x7f) << shift;
                if byte & 0x80 == 0 {
                    break;
                }
                shift += 7;
            }
            number
        }
    }

    #[inline]
    fn number(&self, place: usize) -> u64 {
        let mut next = self.numbers();
        for _ in 0..place {
            next();
        }
        next()
    }

    /// All but the value, for less than its parts cost one by one.
    #[must_use]
    #[inline]
    pub fn metadata(&self) -> RowMetadata<'_> {
        let mut next = self.numbers();
        let numbers: [u64; LEASE + 1] = std::array::from_fn(|_| next());
        let key_bytes = usize::try_from(numbers[KEY_BYTES]).unwrap_or_default();
        let mod_revision = self.mod_revision();
        let created = if self.is_deletion() { 0 } else { mod_revision.0.wrapping_sub(numbers[AGE]) };
        RowMetadata {
            key: &self.bytes()[self.key_at()..][..key_bytes],
            create_revision: Revision(created),
            mod_revision,
            version: numbers[VERSION],
            lease: LeaseId(numbers[LEASE]),
        }
    }

    /// When the change was made.
    #[must_use]
    pub fn revision(&self) -> RowRevision {
        // It was made of 32 bits.
        let sub = u32::try_from(self.number(SUB)).unwrap_or(u32::MAX);
        RowRevision { main: self.mod_revision(), sub }
    }

    /// Revision of the transaction that made the change.
    #[must_use]
    #[inline]
    pub fn mod_revision(&self) -> Revision {
        match &self.0.header.header {
            RowHead::Inline { inverted_main, .. } => Revision(!inverted_main.get()),
            RowHead::Shared(stored) => stored.main,
        }
    }

    /// Revision at which the key came into being; 0 for a deletion.
    #[must_use]
    pub fn create_revision(&self) -> Revision {
        if self.is_deletion() {
            return Revision(0);
        }
        Revision(self.mod_revision().0.wrapping_sub(self.number(AGE)))
    }

    /// Writes to the key since it came into being, from 1; 0 for a deletion.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.number(VERSION)
    }

    /// The lease that the key lives as long as.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        LeaseId(self.number(LEASE))
    }

    /// The bytes in front of its key. They follow from its numbers, so they are the same on every member.
    pub(super) fn head_bytes(&self) -> usize {
        self.key_at()
    }

    #[inline]
    fn key_at(&self) -> usize {
        (self.bytes()[KEY_AT] & !(IS_DELETION | IS_COMPRESSED)).into()
    }

    #[inline]
    fn key_range(&self) -> Range<usize> {
        let at = self.key_at();
        at..at + usize::try_from(self.number(KEY_BYTES)).expect("it was the length of a slice")
    }

    /// The key.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.bytes()[self.key_range()]
    }

    /// Whether the key is deleted.
    #[must_use]
    #[inline]
    pub fn is_deletion(&self) -> bool {
        self.bytes()[KEY_AT] & IS_DELETION != 0
    }

    /// What the key holds; nothing after a deletion.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        &self.bytes()[self.value_at()..self.value_end()]
    }

    fn value_at(&self) -> usize {
        // An empty value in its place would be a wrong result.
        assert!(!self.is_stub(), "the value of revision {} is used before it is loaded", self.revision());
        self.key_range().end
    }

    /// [`Row::key`], which keeps the row's memory.
    #[must_use]
    pub fn shared_key(&self) -> Bytes {
        Bytes::from_owner(RowBytes(self.clone())).slice(self.key_range())
    }

    /// [`Row::value`], which keeps the row's memory.
    #[must_use]
    pub fn shared_value(&self) -> Bytes {
        Bytes::from_owner(RowBytes(self.clone())).slice(self.value_at()..self.value_end())
    }
}

/// Stubs. Not part of the API.
impl Row {
    #[inline]
    pub(super) fn stored(&self) -> Option<&Arc<StoredValue>> {
        match &self.0.header.header {
            RowHead::Shared(stored) if stored.length > 0 => Some(stored),
            _ => None,
        }
    }

    fn without_value(&self) -> &[u8] {
        &self.bytes()[..self.key_range().end]
    }

    /// Whether it must be loaded before its value is used.
    #[inline]
    #[must_use]
    pub fn is_stub(&self) -> bool {
        self.stored().is_some()
    }

    /// Returns the length of the value, also of a stub.
    #[must_use]
    pub fn value_len(&self) -> usize {
        self.stored().map_or_else(|| self.value().len(), |stored| stored.length as usize)
    }

    /// Returns the checksum of the value, also of a stub.
    #[must_use]
    pub fn value_crc(&self) -> u32 {
        self.stored().map_or_else(|| crc32c::crc32c(self.value()), |stored| stored.crc)
    }

    /// Returns the whole row if that needs no disk.
    #[must_use]
    pub fn cached(&self) -> Option<Self> {
        self.stored().map_or_else(|| Some(self.clone()), |stored| stored.hit())
    }

    /// Returns the whole row, and may wait for the disk.
    ///
    /// # Errors
    /// The value cannot be read.
    pub fn whole(&self) -> Result<Self, ValueError> {
        let mut rows = [self.clone()];
        load_rows(&mut rows, Caching::Fill)?;
        let [row] = rows;
        Ok(row)
    }

    /// Returns a stub if the value has at least `bytes_min`. It keeps the whole row until it is given a place.
    ///
    /// # Panics
    /// Never: no value has 4 GiB.
    #[must_use]
    pub fn stubbed(self, bytes_min: usize) -> Self {
        if self.is_stub() {
            return self;
        }
        if self.bytes().len() < bytes_min || self.value_len() < bytes_min.max(1) {
            return self.without_frame();
        }
        let length = u32::try_from(self.value_len()).expect("a value is below 4 GiB");
        self.with_stored(StoredValue::new(
            self.digest(),
            self.mod_revision(),
            (length, self.value_crc()),
            Some(self.clone()),
        ))
    }

    /// Returns a stub with this row's key and metadata. It cannot be loaded until it is given a place.
    #[must_use]
    pub fn as_stub(&self, digest: u64, length: u32, crc: u32) -> Self {
        self.with_stored(StoredValue::new(digest, self.mod_revision(), (length, crc), None))
    }

    fn with_stored(&self, stored: Arc<StoredValue>) -> Self {
        let head = RowHead::Shared(stored);
        match self.frame_len() {
            None => Self(ThinArc::from_header_and_slice(head, self.without_value())),
            length => Self(ThinArc::from_header_and_slice(head, &self.joined(&[], &[], length))),
        }
    }

    /// The whole row of a stub, whose `value` has been verified, as has its `frame`.
    pub(super) fn completed(&self, value: &[u8], frame: Option<&[u8]>) -> Self {
        let bytes = self.joined(value, frame.unwrap_or_default(), frame.map(<[u8]>::len));
        Self::of_parts(self.digest(), self.mod_revision(), &bytes)
    }
}

/// A row that parts of itself are shared from.
struct RowBytes(Row);

impl AsRef<[u8]> for RowBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key().escape_ascii();
        if self.is_deletion() {
            return write!(f, "{}: delete {key}", self.revision());
        }
        if self.is_stub() {
            return write!(f, "{}: {key} = {} stored bytes", self.revision(), self.value_len());
        }
        let (value, created, version) = (self.value(), self.create_revision(), self.version());
        write!(
            f,
            "{}: {key} = {} (version {version} since {created}",
            self.revision(),
            value.escape_ascii()
        )?;
        if self.lease() > LeaseId(0) { write!(f, ", lease {})", self.lease()) } else { f.write_str(")") }
    }
}

/// What stands before key and value in a record.
fn head(revision: RowRevision, key: &[u8], value: Option<&[u8]>, numbers: [u64; 3]) -> [u8; HEAD_BYTES] {
    let length = |bytes: &[u8]| {
        let length = u32::try_from(bytes.len()).ok().filter(|length| *length < NO_VALUE);
        length.expect("keys and values are limited to far less than 4 GiB").to_le_bytes()
    };
    let mut head = [0; HEAD_BYTES];
    head[..8].copy_from_slice(&revision.main.0.to_le_bytes());
    head[8..12].copy_from_slice(&revision.sub.to_le_bytes());
    head[12..36].copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
    head[36..40].copy_from_slice(&length(key));
    head[40..].copy_from_slice(&value.map_or(NO_VALUE.to_le_bytes(), length));
    head
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes[at..].first_chunk().copied().map_or(0, u64::from_le_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes[at..].first_chunk().copied().map_or(0, u32::from_le_bytes)
}
