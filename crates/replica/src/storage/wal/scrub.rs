//! Reads the log again while it runs, to find what a disk lost before it is needed.
//!
//! Reads through the kernel's cache are no proof of what the disk holds, so that is dropped first. The open segment is read as far as
//! it was flushed when the check was planned.

use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;

use kuberaft_types::LogIndex;

use super::format::{self, ALIGNMENT, HEADER_BLOCK_BYTES, ParsedRecord, SegmentHeader};
use super::{Owner, Wal, segment};
use crate::storage::files::{File, Files};
use crate::storage::{Damage, StorageError};

/// Read at once, in bytes; a larger record is read as a whole.
const PIECE_BYTES: usize = 256 << 10;

/// Called with the bytes of each piece that was read; decides whether and when to continue.
pub type Pacer<'a> = &'a mut dyn FnMut(usize) -> ControlFlow<()>;

/// Why a segment was not read to its end.
enum ScrubStop {
    Stopped,
    Damaged(Damage),
    Unreadable(io::Error),
}

/// Where the chain of records stands behind a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Chain {
    record: u64,
    crc: u32,
}

impl<F: Files> Wal<F> {
    /// Returns a check for each segment of a log, the oldest first.
    pub fn segment_checks(&self) -> Vec<SegmentCheck<F>> {
        let check = |(at, segment): (usize, &segment::Segment<F::File>)| {
            let next = self.segments.get(at + 1);
            let (record, crc) = next.map_or((self.next_record, self.previous), |next| next.follows);
            let through = next.map(|next| next.before.index);
            SegmentCheck {
                files: self.files.clone(),
                path: self.directory.join(segment::name(segment.sequence)),
                owner: self.owner,
                bytes: segment.bytes,
                end: Chain { record, crc },
                open_bytes: next.is_none().then_some(self.end),
                sequence: segment.sequence,
                through,
            }
        };
        self.segments.iter().enumerate().map(check).collect()
    }
}

impl<F: Files> SegmentCheck<F> {
    /// Checks all of a segment's records, and that the next segment continues behind the last one.
    fn read_records(&self, file: &F::File, pace: Pacer<'_>) -> Result<(), ScrubStop> {
        let (path, expected, open_bytes) = (&self.path, self.end, self.open_bytes);
        let damaged = |offset: u64, what: String| {
            ScrubStop::Damaged(Damage { path: path.to_owned(), offset: Some(offset), index: None, what })
        };
        let unreadable = ScrubStop::Unreadable;
        // Without the pages ahead of it, each append to the open segment would first have to read.
        open_bytes.map_or_else(|| file.forget_cached(), |bytes| file.forget_cached_before(bytes));
        let Some((header, salt)) =
            header(file).map_err(unreadable)?.filter(|(header, _)| header.owner == self.owner)
        else {
            return Err(damaged(0, "bad segment header".into()));
        };
        let mut reader =
            SegmentReader { file, bytes: file.size_bytes().map_err(unreadable)?, window: Vec::new(), at: 0 };
        let mut chain = Chain { record: header.record, crc: salt };
        let mut at = segment::RECORDS_BEGIN;
        loop {
            if open_bytes.is_some() && chain == expected {
                return Ok(());
            }
            let head =
                reader.load(at, format::header_bytes(at), pace).map_err(|error| error.or(unreadable))?;
            let length = format::record_length(head, at, salt).unwrap_or(0);
            let bytes = reader.load(at, length, pace).map_err(|error| error.or(unreadable))?;
            match format::find_record(bytes, at, salt) {
                ParsedRecord::Record(record)
                    if record.header.number == chain.record && record.header.previous == chain.crc =>
                {
                    chain = Chain { record: chain.record + 1, crc: record.crc };
                    at = (at + u64::from(record.header.bytes)).next_multiple_of(ALIGNMENT as u64);
                }
                ParsedRecord::Record(record) => {
                    return Err(damaged(
                        at,
                        format!("found record {}, expected {}", record.header.number, chain.record),
                    ));
                }
                ParsedRecord::Changed(what) => return Err(damaged(at, what.into())),
                ParsedRecord::Torn => return Err(damaged(at, "an incomplete record".into())),
                ParsedRecord::Nothing if chain == expected => return Ok(()),
                ParsedRecord::Nothing => {
                    return Err(damaged(at, "records are missing at the end of this segment".into()));
                }
            }
        }
    }
}

/// A segment's header, if it is a good one.
fn header<H: File>(file: &H) -> io::Result<Option<(SegmentHeader, u32)>> {
    let mut block = vec![0; HEADER_BLOCK_BYTES];
    match file.read_at(&mut block, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| SegmentHeader::decode(&block).ok()),
    }
}

/// One segment, and what its file must hold. The segment may have been compacted by the time of the check.
pub struct SegmentCheck<F> {
    files: F,
    path: PathBuf,
    owner: Owner,
    bytes: u64,
    end: Chain,
    /// How much is written of it, if it is open.
    open_bytes: Option<u64>,
    /// The segment's number.
    pub sequence: u64,
    /// Its last entry, if it is closed.
    pub through: Option<LogIndex>,
}

impl<F: Files> SegmentCheck<F> {
    /// Checks that the file is there and, with `pace`, reads its records.
    ///
    /// # Errors
    /// [`StorageError::Damaged`], [`StorageError::Disk`].
    pub fn run(&self, pace: Option<Pacer<'_>>) -> Result<(), StorageError> {
        let path = &self.path;
        let file = self.files.open_read_only(path).map_err(StorageError::of_read(path))?;
        if file.size_bytes().map_err(StorageError::of_read(path))? < self.bytes {
            return Err(StorageError::damaged(path, "the file is too short"));
        }
        match pace.map(|pace| self.read_records(&file, pace)) {
            None | Some(Ok(()) | Err(ScrubStop::Stopped)) => Ok(()),
            Some(Err(ScrubStop::Damaged(damage))) => Err(StorageError::Damaged(damage)),
            Some(Err(ScrubStop::Unreadable(error))) => Err(StorageError::of_read(path)(error)),
        }
    }
}

/// A part of a file in memory.
struct SegmentReader<'a, H> {
    file: &'a H,
    bytes: u64,
    window: Vec<u8>,
    /// Where the window begins.
    at: u64,
}

/// Why there is no further part.
enum ReadError {
    Stopped,
    Failed(io::Error),
}

impl ReadError {
    fn or(self, failed: impl FnOnce(io::Error) -> ScrubStop) -> ScrubStop {
        match self {
            Self::Stopped => ScrubStop::Stopped,
            Self::Failed(error) => failed(error),
        }
    }
}

impl<H: File> SegmentReader<'_, H> {
    /// What is at `at`: `wanted` bytes or more, unless the file ends before.
    fn load(&mut self, at: u64, wanted: usize, pace: Pacer<'_>) -> Result<&[u8], ReadError> {
        let left = usize::try_from(self.bytes.saturating_sub(at)).unwrap_or(usize::MAX);
        let skip = usize::try_from(at - self.at).unwrap_or(usize::MAX);
        if self.window.len().saturating_sub(skip) < wanted.min(left) {
            self.window.resize(wanted.max(PIECE_BYTES).min(left), 0);
            self.at = at;
            self.file.read_at(&mut self.window, at).map_err(ReadError::Failed)?;
            if pace(self.window.len()).is_break() {
                return Err(ReadError::Stopped);
            }
        }
        let skip = usize::try_from(at - self.at).unwrap_or(usize::MAX);
        Ok(self.window.get(skip..).unwrap_or_default())
    }
}
