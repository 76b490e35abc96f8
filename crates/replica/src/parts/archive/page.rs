//! The encoding of a page.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use crc32c::crc32c;
use kuberaft_core::consensus::entry_bytes;
use kuberaft_raft::{Entry, Payload};
use kuberaft_types::{ClusterId, FeatureLevel, LogIndex, LogTime, Revision, StateDigest, Term};

use super::ArchiveError;

const MAGIC: &[u8] = b"kuberaft log\n";
const FORMAT: u32 = 1;
const HEAD_BYTES: usize = MAGIC.len() + 40;
const CRC_BYTES: usize = 4;
/// Far above a page with the largest entry.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Indexes lie below this, as on the wire, so that counting on cannot overflow.
const INDEX_MAX: u64 = 1 << 62;

/// A state that a member had applied at a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateStamp {
    /// The last entry in it.
    pub index: LogIndex,
    /// When the member had applied that entry, by its own clock.
    pub unix_ms: u64,
    /// The store's revision.
    pub revision: Revision,
    /// The store's digest.
    pub digest: StateDigest,
}

/// Consecutive applied entries, and the stamps among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivePage {
    /// Whose log it is.
    pub cluster_id: ClusterId,
    /// The cluster's feature level when the page was made.
    pub level: FeatureLevel,
    /// The index of the first entry. In an empty page, that of the next entry.
    pub first: LogIndex,
    /// In order.
    pub entries: Vec<Entry>,
    /// By rising index.
    pub stamps: Vec<StateStamp>,
}

/// What a page holds, as far as that is known without decoding its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PageHead {
    /// As in [`ArchivePage`].
    pub cluster_id: ClusterId,
    /// As in [`ArchivePage`].
    pub first: LogIndex,
    /// The index after the last entry.
    pub next: LogIndex,
    /// The length of the whole page.
    pub size_bytes: usize,
    level: FeatureLevel,
    stamps: u32,
}

impl From<TryGetError> for ArchiveError {
    fn from(_: TryGetError) -> Self {
        Self::Damaged("a page is shorter than its content")
    }
}

impl PageHead {
    /// Verifies the page with which `bytes` begin. Returns `None` if it is not complete yet.
    ///
    /// # Errors
    /// It is no page, a damaged one, or one of a later format.
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, ArchiveError> {
        let Some(head) = bytes.get(..HEAD_BYTES) else { return Ok(None) };
        let mut head = head.strip_prefix(MAGIC).ok_or(ArchiveError::Damaged("a page has no header"))?;
        let (format, level) = (head.get_u32_le(), FeatureLevel(head.get_u64_le()));
        if format != FORMAT {
            return Err(ArchiveError::Format(format));
        }
        let (cluster_id, first) = (ClusterId(head.get_u64_le()), head.get_u64_le());
        let (entries, stamps, body_bytes) =
            (head.get_u32_le(), head.get_u32_le(), head.get_u32_le() as usize);
        if body_bytes > BODY_BYTES_MAX || !(1..INDEX_MAX).contains(&first) {
            return Err(ArchiveError::Damaged("a page has an invalid header"));
        }
        let size_bytes = HEAD_BYTES + body_bytes + CRC_BYTES;
        let Some(page) = bytes.get(..size_bytes) else { return Ok(None) };
        let (checked, mut crc) = page.split_at(size_bytes - CRC_BYTES);
        if crc32c(checked) != crc.get_u32_le() {
            return Err(ArchiveError::Damaged("a page has a bad checksum"));
        }
        let (first, next) = (LogIndex(first), LogIndex(first + u64::from(entries)));
        Ok(Some(Self { cluster_id, first, next, size_bytes, level, stamps }))
    }
}

impl ArchivePage {
    /// Returns the page's bytes.
    ///
    /// # Panics
    /// If it has 4 GiB or more.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let count = |count: usize| u32::try_from(count).expect("a page is far below 4 GiB");
        let mut out = Vec::with_capacity(self.entries.iter().map(entry_bytes).sum::<usize>() + 256);
        out.put_slice(MAGIC);
        out.put_u32_le(FORMAT);
        out.put_u64_le(self.level.0);
        out.put_u64_le(self.cluster_id.0);
        out.put_u64_le(self.first.0);
        out.put_u32_le(count(self.entries.len()));
        out.put_u32_le(count(self.stamps.len()));
        out.put_u32_le(0);
        for Entry { term, time, payload, .. } in &self.entries {
            let data = payload.data();
            out.put_u64_le(term.0);
            out.put_u64_le(time.0);
            out.put_u8(payload.kind() as u8);
            out.put_u32_le(count(data.len()));
            out.put_slice(&data);
        }
        for StateStamp { index, unix_ms, revision, digest } in &self.stamps {
            out.put_u64_le(index.0);
            out.put_u64_le(*unix_ms);
            out.put_u64_le(revision.0);
            out.put_u32_le(digest.scheme);
            out.put_u64_le(digest.value);
        }
        let body_bytes = count(out.len() - HEAD_BYTES);
        out[HEAD_BYTES - 4..HEAD_BYTES].copy_from_slice(&body_bytes.to_le_bytes());
        out.put_u32_le(crc32c(&out));
        out.into()
    }

    /// Takes the first page off `rest`.
    ///
    /// # Errors
    /// It is truncated, damaged, or of a later format.
    pub fn decode(rest: &mut Bytes) -> Result<Self, ArchiveError> {
        let head = PageHead::parse(rest)?.ok_or(ArchiveError::Damaged("it ends in the middle of a page"))?;
        let mut body = rest.split_to(head.size_bytes).slice(HEAD_BYTES..head.size_bytes - CRC_BYTES);
        let (mut entries, mut stamps) = (Vec::new(), Vec::<StateStamp>::new());
        for index in (head.first.0..head.next.0).map(LogIndex) {
            let (term, time) = (Term(body.try_get_u64_le()?), LogTime(body.try_get_u64_le()?));
            let (kind, length) = (body.try_get_u8()?, body.try_get_u32_le()? as usize);
            let data = (length <= body.len()).then(|| body.split_to(length));
            let payload = data.and_then(|data| Payload::from_parts(kind, data).ok());
            let payload = payload.ok_or(ArchiveError::Damaged("a page has a malformed entry"))?;
            entries.push(Entry { term, index, time, payload });
        }
        for _ in 0..head.stamps {
            let (index, unix_ms) = (LogIndex(body.try_get_u64_le()?), body.try_get_u64_le()?);
            let revision = Revision(body.try_get_u64_le()?);
            let digest = StateDigest { scheme: body.try_get_u32_le()?, value: body.try_get_u64_le()? };
            if !(stamps.last().map_or(head.first, |last| last.index.next())..head.next).contains(&index) {
                return Err(ArchiveError::Damaged("a page has a misplaced stamp"));
            }
            stamps.push(StateStamp { index, unix_ms, revision, digest });
        }
        Ok(Self { cluster_id: head.cluster_id, level: head.level, first: head.first, entries, stamps })
    }
}
