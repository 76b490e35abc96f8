//! A snapshot as a file: a backup. The chunks are those that peers send each other. Integers are little-endian.
//!
//! | part | bytes |
//! | --- | --- |
//! | head | `kuberaft snapshot\n`, 4 format, 4 length of the description, the description as JSON |
//! | chunk | 1 kind (1), 8 number from 0, 4 length of the records, records, 4 CRC32C of snapshot id, number and records |
//! | trailer | 1 kind (2), 8 chunks, 8 records, 8 bytes of records, 4 CRC32C of all bytes before it |
//!
//! Nothing follows the trailer, unless an etcd client saved the file: then zeros up to a multiple of 512 bytes, and 32 bytes of
//! SHA-256 over all before them, which are not looked at. So a file that was cut off anywhere lacks its trailer, and one in which a bit has changed
//! has a wrong checksum; a chunk's own says where. That the records are the state that was saved is told by the digest
//! in the description, which [`IncomingSnapshot`] compares.

use std::io::{self, Read};
use std::ops::ControlFlow;

use bytes::{BufMut, Bytes};
use crc32c::crc32c_append;
use kuberaft_core::kv::{COMPRESSION_LEVEL, MigratedState, StateRecord, View};
use kuberaft_raft::{Configuration, Snapshot};
use kuberaft_types::{ClusterId, LogIndex, LogPosition, LogTime, NodeId, Revision, Session};
use serde::{Deserialize, Serialize};

use super::{
    CHUNK_BYTES_MAX, Chunk, Cut, Header, IncomingSnapshot, ReceivedSnapshot, SNAPSHOT_BYTES_MAX,
    SnapshotRefused,
};
use crate::storage::StorageError;
use crate::storage::legacy::{BACKUP_FORMAT, LegacyBackup};
use crate::storage::state::StagingArea;

/// What a snapshot file begins with.
const MAGIC: &[u8] = b"kuberaft snapshot\n";
/// The format that this version writes. It also reads [`BACKUP_FORMAT`], whose framing is the same.
const FORMAT: u32 = 4;
/// The same without compressed rows. It is written for as long as the cluster can go back to a release that reads no other.
const UNCOMPRESSED_FORMAT: u32 = 3;
/// Largest description, in bytes: a configuration of very many members that were removed.
const ABOUT_BYTES_MAX: usize = 16 << 20;
/// Terms, indexes, times and revisions lie below this, as on the wire, so that counting on from them cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;
/// What an etcd client saves has whole sectors of this size, and a checksum behind them.
const SEALED_SECTOR_BYTES: usize = 512;
/// That checksum.
const SEAL_BYTES: usize = 32;
const CHUNK: u8 = 1;
const TRAILER: u8 = 2;

/// What a snapshot file says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// Drawn for each file.
    pub id: u64,
    /// The cluster that it is of.
    pub cluster_id: ClusterId,
    /// The node that cut it.
    pub node_id: NodeId,
    /// Version of the program that cut it.
    pub version: String,
    /// When, in milliseconds of Unix time, by that node's clock.
    pub taken_unix_ms: u64,
    /// The last entry whose effect it holds.
    pub position: LogPosition,
    /// The log's clock at that entry.
    pub time: LogTime,
    /// The newest configuration at or below that entry.
    pub configuration: Configuration,
    /// Index of that configuration's entry.
    pub configuration_index: LogIndex,
    /// The store's revision.
    pub revision: Revision,
    /// Keys in the store.
    pub keys: u64,
    /// The store's digest, 16 hex digits.
    pub state_hash: String,
}

/// What the trailer says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    /// Chunks.
    pub chunks: u64,
    /// Records: keys, and remembered outcomes of requests with idempotency keys.
    pub records: u64,
    /// Bytes of the records.
    pub bytes: u64,
}

/// Why a file is no snapshot that can be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// It cannot be read.
    #[error("cannot be read: {0}")]
    Io(io::Error),
    /// Its first bytes are not those of a snapshot.
    #[error("is not a kuberaft or etcd snapshot")]
    NotASnapshot,
    /// Another version wrote it.
    #[error(
        "has format {0}, but this version reads formats {BACKUP_FORMAT}, {UNCOMPRESSED_FORMAT} and {FORMAT}"
    )]
    Format(u32),
    /// It ends too early.
    #[error("is damaged: it is truncated at byte {0}")]
    CutOff(u64),
    /// Something in it was changed.
    #[error("is damaged at byte {at}: {what}")]
    Damaged {
        /// Where, in bytes from its beginning.
        at: u64,
        /// What is wrong there.
        what: String,
    },
    /// Where its content was to go.
    #[error(transparent)]
    Storage(StorageError),
}

impl About {
    /// What is known of the file's content, in the words of a transfer.
    ///
    /// # Errors
    /// What is wrong with the digest.
    fn header(&self) -> Result<Header, String> {
        let hash = u64::from_str_radix(&self.state_hash, 16)
            .map_err(|_| format!("the digest is {:?} instead of 16 hex digits", self.state_hash))?;
        let numbers = [self.position.index.0, self.position.term.0, self.time.0, self.revision.0];
        if let Some(number) = numbers.iter().find(|number| **number >= NUMBER_MAX) {
            return Err(format!("{number} is out of range for an index, term, time or revision"));
        }
        Ok(Header {
            id: self.id,
            term: self.position.term,
            session: Session(0),
            snapshot: Snapshot {
                position: self.position,
                time: self.time,
                configuration: self.configuration.clone().into(),
                configuration_index: self.configuration_index,
            },
            revision: self.revision,
            keys: self.keys,
            hash,
            // Known at the end only.
            bytes_max: SNAPSHOT_BYTES_MAX,
        })
    }
}

/// A snapshot that is to become a file.
#[derive(Debug)]
pub struct Save {
    about: About,
    cut: Cut,
}

impl Save {
    /// The state of `cut`, which node `node_id` of `cluster_id` made. `id` is to be drawn.
    #[must_use]
    pub fn new(cut: Cut, cluster_id: ClusterId, node_id: NodeId, id: u64, taken_unix_ms: u64) -> Self {
        let header = cut.header(id);
        let Snapshot { position, time, configuration, configuration_index } = header.snapshot;
        let about = About {
            id,
            cluster_id,
            node_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            taken_unix_ms,
            position,
            time,
            configuration: (*configuration).clone(),
            configuration_index,
            revision: header.revision,
            keys: header.keys,
            state_hash: format!("{:016x}", header.hash),
        };
        Self { about, cut }
    }

    /// What the file says of itself.
    #[must_use]
    pub fn about(&self) -> &About {
        &self.about
    }

    /// The state, for a file of another format.
    #[must_use]
    pub fn into_parts(self) -> (About, View) {
        (self.about, self.cut.view)
    }

    /// Hands out the file's bytes piece by piece, one in memory at a time, until the end or until `take` breaks.
    /// True if it was the end.
    ///
    /// # Panics
    /// Never: a description has only string keys.
    pub fn write(self, mut take: impl FnMut(Bytes) -> ControlFlow<()>) -> bool {
        let about = serde_json::to_vec(&self.about).expect("a description has only string keys");
        let mut head = MAGIC.to_vec();
        let may_compress = self.about.configuration.feature_level >= COMPRESSION_LEVEL;
        head.put_u32_le(if may_compress { FORMAT } else { UNCOMPRESSED_FORMAT });
        head.put_u32_le(length(&about));
        head.extend_from_slice(&about);
        let mut crc = crc32c_append(0, &head);
        if take(head.into()).is_break() {
            return false;
        }
        let mut totals = Totals::default();
        let mut is_whole = false;
        self.cut.into_chunks(self.about.id, |chunk| {
            let bytes = encode_chunk(&chunk);
            crc = crc32c_append(crc, &bytes);
            totals.chunks += 1;
            totals.bytes += chunk.records.len() as u64;
            if let Some(records) = chunk.total {
                totals.records = records;
                is_whole = true;
            }
            take(bytes)
        });
        // The last chunk may have been refused as well.
        is_whole && take(encode_trailer(totals, crc)).is_continue()
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl Save {
    /// For tests: how many keys a whole file holds.
    ///
    /// # Panics
    /// If the file is damaged.
    #[must_use]
    pub fn keys_in(file: &[u8]) -> usize {
        SnapshotReader::open(file).expect("a whole backup").store().expect("a sound backup").staging.len()
    }
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("descriptions and chunks are limited to far less than 4 GiB")
}

fn encode_chunk(chunk: &Chunk) -> Bytes {
    let mut bytes = Vec::with_capacity(chunk.records.len() + 32);
    bytes.put_u8(CHUNK);
    bytes.put_u64_le(chunk.number);
    bytes.put_u32_le(length(&chunk.records));
    bytes.put_slice(&chunk.records);
    bytes.put_u32_le(chunk.crc);
    bytes.into()
}

fn encode_trailer(totals: Totals, crc: u32) -> Bytes {
    let mut bytes = vec![TRAILER];
    bytes.put_u64_le(totals.chunks);
    bytes.put_u64_le(totals.records);
    bytes.put_u64_le(totals.bytes);
    let crc = crc32c_append(crc, &bytes);
    bytes.put_u32_le(crc);
    bytes.into()
}

/// Reads a snapshot file from its beginning to its end and checks every byte of it.
pub struct SnapshotReader<R> {
    from: ChecksumReader<R>,
    about: About,
    totals: Totals,
    is_at_end: bool,
    is_legacy: bool,
}

/// Bytes read so far, and what is wrong behind them.
struct ChecksumReader<R> {
    from: R,
    at: u64,
    crc: u32,
}

impl<R: Read> SnapshotReader<R> {
    /// Reads the head.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn open(from: R) -> Result<Self, FileError> {
        let mut from = ChecksumReader { from, at: 0, crc: 0 };
        match from.bytes(MAGIC.len()) {
            Ok(magic) if magic == MAGIC => {}
            Err(FileError::Io(error)) => return Err(FileError::Io(error)),
            _ => return Err(FileError::NotASnapshot),
        }
        let format = from.u32()?;
        let is_legacy = format == BACKUP_FORMAT;
        if !matches!(format, FORMAT | UNCOMPRESSED_FORMAT | BACKUP_FORMAT) {
            return Err(FileError::Format(format));
        }
        let length = from.length(ABOUT_BYTES_MAX, "a description")?;
        let about = from.bytes(length)?;
        let mut about: About =
            serde_json::from_slice(&about).map_err(|error| from.damaged(error.to_string()))?;
        if is_legacy {
            about.configuration.feature_level = MigratedState::FEATURE_LEVEL;
        }
        Ok(Self { from, about, totals: Totals::default(), is_at_end: false, is_legacy })
    }

    /// What the file says of itself.
    pub fn about(&self) -> &About {
        &self.about
    }

    /// What was read so far.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// The next chunk; `None` behind the last one of a whole file. What came before counts only then. The chunks'
    /// `total` is not set: it is known only at the end.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn next_chunk(&mut self) -> Result<Option<Chunk>, FileError> {
        if self.is_at_end {
            return Ok(None);
        }
        match self.from.array()? {
            [CHUNK] => self.read_chunk().map(Some),
            [TRAILER] => self.read_trailer().map(|()| None),
            [kind] => Err(self.from.damaged(format!("a part of unknown kind {kind}"))),
        }
    }

    /// Reads what is left, writes its records to `staging`, and verifies them.
    ///
    /// # Errors
    /// [`FileError`]; [`FileError::Storage`] if the staging failed.
    pub fn restore<G: StagingArea>(&mut self, staging: G) -> Result<ReceivedSnapshot<G>, FileError> {
        let header = self.about.header().map_err(|what| self.from.damaged(what))?;
        if self.is_legacy {
            return self.restore_legacy(header, staging);
        }
        let mut incoming = IncomingSnapshot::new(self.about.node_id, header, staging);
        let content = |at: u64| {
            move |refused: SnapshotRefused| match refused {
                SnapshotRefused::Failed(error) => FileError::Storage(error),
                refused => FileError::Damaged { at, what: refused.to_string() },
            }
        };
        while let Some(chunk) = self.next_chunk()? {
            incoming.take(&chunk).map_err(content(self.from.at))?;
        }
        incoming.finish().map_err(content(self.from.at))
    }

    fn restore_legacy<G: StagingArea>(
        &mut self,
        header: Header,
        mut staging: G,
    ) -> Result<ReceivedSnapshot<G>, FileError> {
        let Header { snapshot, revision, hash, .. } = header;
        let mut backup = LegacyBackup::new(&snapshot, revision);
        while let Some(chunk) = self.next_chunk()? {
            backup.add(chunk.records).map_err(|what| self.from.damaged(what))?;
        }
        let (store, found) = backup.finish().map_err(|what| self.from.damaged(what))?;
        if found != hash {
            return Err(self
                .from
                .damaged(format!("a state with digest {found:016x} instead of {hash:016x}")));
        }
        let written = store.state_records().try_for_each(|record| staging.write(&[record]));
        written.and_then(|()| staging.seal()).map_err(FileError::Storage)?;
        Ok(ReceivedSnapshot { snapshot, revision, staging })
    }

    fn read_chunk(&mut self) -> Result<Chunk, FileError> {
        let number = self.from.u64()?;
        if number != self.totals.chunks {
            let what = format!("found chunk {number}, expected {}", self.totals.chunks);
            return Err(self.from.damaged(what));
        }
        let length = self.from.length(CHUNK_BYTES_MAX, "a chunk")?;
        let records = Bytes::from(self.from.bytes(length)?);
        let crc = self.from.u32()?;
        if crc != Chunk::checksum(self.about.id, number, &records) {
            return Err(self.from.damaged(format!("chunk {number} has a bad checksum")));
        }
        let count = if self.is_legacy {
            LegacyBackup::count(records.clone())
        } else {
            StateRecord::decode_all(records.clone()).map(|records| records.len())
        };
        let count = count.map_err(|what| self.from.damaged(what))?;
        self.totals.chunks += 1;
        self.totals.records += count as u64;
        self.totals.bytes += records.len() as u64;
        Ok(Chunk { number, records, crc, total: None })
    }

    fn read_trailer(&mut self) -> Result<(), FileError> {
        let (chunks, records, bytes) = (self.from.u64()?, self.from.u64()?, self.from.u64()?);
        let said = Totals { chunks, records, bytes };
        let expected = self.from.crc;
        if self.from.u32()? != expected {
            return Err(self.from.damaged("the file has a bad checksum"));
        }
        if said != self.totals {
            return Err(self.from.damaged(format!("it contains {:?}, but declares {said:?}", self.totals)));
        }
        self.is_at_end = true;
        self.check_end()
    }

    /// Behind the trailer there is nothing, or a seal.
    fn check_end(&mut self) -> Result<(), FileError> {
        let at = usize::try_from(self.from.at).unwrap_or(usize::MAX);
        let zeros = at.next_multiple_of(SEALED_SECTOR_BYTES) - at;
        let mut rest = Vec::new();
        let limit = SEALED_SECTOR_BYTES as u64 + SEAL_BYTES as u64 + 1;
        (&mut self.from.from).take(limit).read_to_end(&mut rest).map_err(FileError::Io)?;
        let is_seal = rest.len() == zeros + SEAL_BYTES && rest[..zeros].iter().all(|byte| *byte == 0);
        if rest.is_empty() || is_seal {
            Ok(())
        } else {
            Err(self.from.damaged("trailing bytes after the end"))
        }
    }
}

impl<R: Read> ChecksumReader<R> {
    fn damaged(&self, what: impl Into<String>) -> FileError {
        FileError::Damaged { at: self.at, what: what.into() }
    }

    fn u32(&mut self) -> Result<u32, FileError> {
        self.array().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Result<u64, FileError> {
        self.array().map(u64::from_le_bytes)
    }

    fn length(&mut self, max: usize, of: &str) -> Result<usize, FileError> {
        let length = self.u32()? as usize;
        if length > max {
            return Err(self.damaged(format!("{of} of {length} bytes exceeds the limit of {max}")));
        }
        Ok(length)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn bytes(&mut self, length: usize) -> Result<Vec<u8>, FileError> {
        let mut bytes = vec![0; length];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), FileError> {
        self.from.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => FileError::CutOff(self.at),
            _ => FileError::Io(error),
        })?;
        self.at += bytes.len() as u64;
        self.crc = crc32c_append(self.crc, bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::Term;

    use super::*;

    fn file() -> Vec<u8> {
        let position = LogPosition { index: LogIndex(40), term: Term(3) };
        let save = Save::new(Cut::sample(12, Term(3), position), ClusterId(7), NodeId(9), 77, 1_000);
        let mut bytes = Vec::new();
        assert!(save.write(|piece| {
            bytes.extend_from_slice(&piece);
            ControlFlow::Continue(())
        }));
        bytes
    }

    fn read(bytes: &[u8]) -> Result<(About, Totals, u64), FileError> {
        let mut reader = SnapshotReader::open(bytes)?;
        let store = reader.store()?.staging;
        Ok((reader.about().clone(), reader.totals(), store.hash()))
    }

    #[test]
    fn a_file_is_read_as_it_was_written() {
        let (about, totals, hash) = read(&file()).unwrap();
        assert_eq!((about.cluster_id, about.node_id, about.keys), (ClusterId(7), NodeId(9), 12));
        assert_eq!(about.state_hash, format!("{hash:016x}"));
        assert_eq!((about.position.index, totals.records), (LogIndex(40), 12));
        assert!(totals.chunks > 1 && totals.bytes > 12 * 60_000, "{totals:?}");
    }

    #[test]
    fn a_file_that_was_cut_off_anywhere_is_refused() {
        let bytes = file();
        for end in (0..bytes.len()).step_by(997).chain(bytes.len() - 64..bytes.len()) {
            let error = read(&bytes[..end]).unwrap_err();
            assert!(matches!(error, FileError::CutOff(_) | FileError::NotASnapshot), "{end}: {error}");
        }
        let longer = [&bytes[..], b"!"].concat();
        assert!(read(&longer).unwrap_err().to_string().contains("trailing bytes after the end"));
        let mut sealed = bytes;
        sealed.resize(sealed.len().next_multiple_of(SEALED_SECTOR_BYTES), 0);
        sealed.extend([7; SEAL_BYTES]);
        assert!(read(&sealed).is_ok());
        assert!(read(&sealed[..sealed.len() - 1]).is_err());
    }

    #[test]
    fn a_flipped_bit_anywhere_is_found() {
        let mut bytes = file();
        let near_both_ends = (0..700).chain(bytes.len() - 64..bytes.len());
        for at in near_both_ends.chain((700..bytes.len() - 64).step_by(4_999)) {
            bytes[at] ^= 1 << (at % 8);
            assert!(read(&bytes).is_err(), "byte {at}");
            bytes[at] ^= 1 << (at % 8);
        }
        assert!(read(&bytes).is_ok());
    }

    #[test]
    fn a_digest_of_another_state_is_refused_although_all_checksums_are_right() {
        let position = LogPosition { index: LogIndex(40), term: Term(3) };
        let mut save = Save::new(Cut::sample(2, Term(3), position), ClusterId(7), NodeId(9), 77, 1_000);
        save.about.state_hash = format!("{:016x}", 1);
        let mut bytes = Vec::new();
        save.write(|piece| {
            bytes.extend_from_slice(&piece);
            ControlFlow::Continue(())
        });
        let error = read(&bytes).unwrap_err().to_string();
        assert!(error.contains("with digest"), "{error}");
    }
}
