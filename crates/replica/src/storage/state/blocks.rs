//! How records become sled's values: consecutive records packed into blocks, large blocks cut into pieces.
//!
//! Why packed, measured with 1 M rows of 190 bytes: with one insert for each a row costs 8 µs of processor time,
//! and reading all back takes 2.1 s; in blocks of 4, 8, 16 and 32 KiB a row costs 1.0, 1.1, 0.8 and 1.5 µs (sled
//! rewrites up to 16 neighbours with a value), and reading takes 0.4, 0.2, 0.15 and 0.1 s. sled keeps at least 256 pages of
//! up to 17 blocks in memory: 35 MiB with blocks of 8 KiB, so they are smaller.
//!
//! A record larger than a block is a block of its own, cut into pieces: sled puts values beyond a quarter of its
//! segment into files that it never flushes.
//!
//! Key: the block's number, from 0 without a gap, then the piece's, big-endian. Value: CRC32C over key and rest,
//! number of pieces, then the piece; little-endian. Block: one [record](StateRecord::encode) or [`RowStub`] after the other.

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use kuberaft_core::kv::StateRecord;
use kuberaft_types::{LogIndex, Revision, RowRevision};

use super::Contents;
use super::values::{BlockItem, COMPRESSED_STUB, DIGEST_STUB, OFFSET_STUB, RowStub, STUB, large_row};

const ONE_BY_ONE: &str = "deletions are stored one by one";
/// A block is closed before it grows beyond this. With its headers, it fits the allocator's size class of 5 KiB.
pub(super) const BLOCK_BYTES: usize = 5_000;
/// It is also closed once its stubs stand for this much, because a rewrite copies whole blocks.
const BLOCK_VALUE_BYTES: u64 = 256 << 10;
/// Largest piece.
pub(super) const PIECE_BYTES: usize = 8 << 10;

const PIECE_HEADER_BYTES: usize = 8;
const KEY_BYTES: usize = 12;

/// The last records of a sequence: rows rise by revision, outcomes by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Last {
    pub(super) revision: RowRevision,
    pub(super) outcome: LogIndex,
}

impl Last {
    /// What a checkpoint at `revision` and the entry `applied` covers.
    ///
    /// The last place of a revision belongs to the next one: a migrated entry has its tombstone there (`kv::migrated`).
    pub(super) fn of_checkpoint(revision: Revision, applied: LogIndex) -> Self {
        Self { revision: RowRevision { main: revision, sub: u32::MAX - 1 }, outcome: applied }
    }

    /// Whether `record` may follow; it is the last one then.
    pub(super) fn advance(&mut self, record: &StateRecord) -> bool {
        let rises = !self.covers(record);
        match record {
            StateRecord::Row(row) => self.revision = row.revision(),
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Lease(_) => {}
            StateRecord::Outcome(outcome) => self.outcome = outcome.index,
            StateRecord::Access(access) => self.outcome = access.index(),
            StateRecord::AccessDelta(delta) => self.outcome = delta.index,
            StateRecord::Deletions(_) => unreachable!("{ONE_BY_ONE}"),
        }
        rises
    }

    /// Whether `record` belongs at or before these.
    pub(super) fn covers(&self, record: &StateRecord) -> bool {
        match record {
            StateRecord::Row(row) => row.revision() <= self.revision,
            // They may come in any order.
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Lease(_) => false,
            StateRecord::Outcome(outcome) => outcome.index <= self.outcome,
            StateRecord::Access(access) => access.index() <= self.outcome,
            StateRecord::AccessDelta(delta) => delta.index <= self.outcome,
            StateRecord::Deletions(_) => unreachable!("{ONE_BY_ONE}"),
        }
    }
}

/// A block that fills.
#[derive(Default)]
pub(super) struct Block {
    rows: u64,
    outcomes: u64,
    value_bytes: u64,
    content: Vec<u8>,
}

/// One value of sled, with its key.
pub(super) struct Piece {
    pub(super) key: [u8; KEY_BYTES],
    pub(super) value: Vec<u8>,
}

impl Block {
    /// Whether a record or stub of so many bytes belongs into the next block.
    pub(super) fn is_full_for(&self, bytes: usize) -> bool {
        !self.content.is_empty()
            && (self.content.len() + bytes > BLOCK_BYTES || self.value_bytes >= BLOCK_VALUE_BYTES)
    }

    pub(super) fn push_stub(&mut self, stub: &RowStub) {
        self.rows += 1;
        self.value_bytes += u64::from(stub.length);
        stub.encode(&mut self.content);
    }

    pub(super) fn push(&mut self, record: &StateRecord) {
        match record {
            StateRecord::Row(_) => self.rows += 1,
            StateRecord::Deletions(_) => unreachable!("{ONE_BY_ONE}"),
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Lease(_) => {}
            StateRecord::Outcome(_) | StateRecord::Access(_) | StateRecord::AccessDelta(_) => {
                self.outcomes += 1;
            }
        }
        record.encode(&mut self.content);
    }

    /// The block's pieces, counted in `contents`; none if it is empty. It is empty afterwards.
    pub(super) fn take_pieces(&mut self, contents: &mut Contents) -> Vec<Piece> {
        let block = std::mem::take(self);
        let parts = block.content.chunks(PIECE_BYTES);
        let count = u32::try_from(parts.len()).expect("blocks are below 4 GiB");
        let mut pieces = Vec::with_capacity(parts.len());
        for (number, part) in (0..count).zip(parts) {
            let key = piece_key(contents.blocks, number);
            let mut value = Vec::with_capacity(PIECE_HEADER_BYTES + part.len());
            value.extend_from_slice(&[0; 4]);
            value.extend_from_slice(&count.to_le_bytes());
            value.extend_from_slice(part);
            let crc = crc32c_append(crc32c(&key), &value[4..]);
            value[..4].copy_from_slice(&crc.to_le_bytes());
            contents.add_piece(number, part.len(), crc);
            pieces.push(Piece { key, value });
        }
        contents.blocks += u64::from(!pieces.is_empty());
        contents.rows += block.rows;
        contents.outcomes += block.outcomes;
        contents.value_bytes += block.value_bytes;
        pieces
    }
}

/// The first key of a block and of all behind it.
pub(super) fn first_key(block: u64) -> [u8; KEY_BYTES] {
    piece_key(block, 0)
}

fn piece_key(block: u64, number: u32) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&block.to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

impl Contents {
    /// Counts a piece of the block that comes next.
    fn add_piece(&mut self, number: u32, bytes: usize, crc: u32) {
        let digest = mix(mix(self.blocks) ^ (u64::from(crc) << 32 | u64::from(number)));
        self.digest = self.digest.wrapping_add(digest);
        self.bytes += bytes as u64;
    }
}

/// Spreads every bit over the whole word (the finalizer of `SplitMix64`).
fn mix(mut word: u64) -> u64 {
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// Takes the first record, in some format, off a block.
pub(in crate::storage) type DecodeRecord = fn(&mut Bytes) -> Result<StateRecord, &'static str>;

/// Puts blocks together again from pieces in the order of their keys.
pub(super) struct BlockReader {
    decode: DecodeRecord,
    /// What was read so far; a reader that begins at a later block has counted nothing of the earlier ones.
    pub(super) contents: Contents,
    pub(super) last: Last,
    /// Of the large values that were in blocks and not in the value file.
    pub(super) inline_value_bytes: u64,
    /// Of those whose stubs have no digest.
    pub(super) undigested_bytes: u64,
    expected_pieces: u32,
    next_piece: u32,
    content: Vec<u8>,
}

impl BlockReader {
    /// For pieces from block `block` on.
    pub(super) fn from_block(block: u64, decode: DecodeRecord) -> Self {
        let (contents, last) = (Contents { blocks: block, ..Contents::default() }, Last::default());
        Self {
            decode,
            contents,
            last,
            inline_value_bytes: 0,
            undigested_bytes: 0,
            expected_pieces: 0,
            next_piece: 0,
            content: Vec::new(),
        }
    }

    /// Takes the next piece; hands out the records of the block that it completes.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn piece(
        &mut self,
        key: &[u8],
        value: &[u8],
        take: &mut dyn FnMut(BlockItem),
    ) -> Result<(), &'static str> {
        let (head, part) = value.split_at_checked(PIECE_HEADER_BYTES).ok_or("a value that is too short")?;
        let (crc, count) = (read_u32(&head[..4]), read_u32(&head[4..]));
        if crc32c_append(crc32c(key), &value[4..]) != crc {
            return Err("a value with a bad checksum");
        }
        if self.next_piece == 0 {
            self.expected_pieces = count;
        }
        if key != piece_key(self.contents.blocks, self.next_piece) || count != self.expected_pieces {
            return Err("a piece of a value is missing");
        }
        self.contents.add_piece(self.next_piece, part.len(), crc);
        self.next_piece += 1;
        if self.next_piece < count {
            self.content.extend_from_slice(part);
            return Ok(());
        }
        let content = if self.content.is_empty() {
            Bytes::copy_from_slice(part)
        } else {
            self.content.extend_from_slice(part);
            std::mem::take(&mut self.content).into()
        };
        self.next_piece = 0;
        self.contents.blocks += 1;
        self.take_records(content, take)
    }

    /// Whether the last block is complete.
    pub(super) fn is_at_end(&self) -> bool {
        self.next_piece == 0
    }

    fn take_records(&mut self, mut rest: Bytes, take: &mut dyn FnMut(BlockItem)) -> Result<(), &'static str> {
        while !rest.is_empty() {
            let stored = match rest[0] {
                STUB | OFFSET_STUB | DIGEST_STUB | COMPRESSED_STUB => {
                    BlockItem::Stub(RowStub::decode(&mut rest)?)
                }
                _ => BlockItem::Whole((self.decode)(&mut rest)?),
            };
            if matches!(&stored, BlockItem::Stub(stub) if stub.digest.is_none()) {
                self.undigested_bytes += stored.value_bytes();
            }
            let record = stored.record();
            self.contents.value_bytes += stored.value_bytes();
            self.inline_value_bytes += large_row(record).map_or(0, |row| row.value_len() as u64);
            if !self.last.advance(record) {
                return Err("records out of order");
            }
            match record {
                StateRecord::Row(_) => self.contents.rows += 1,
                StateRecord::Deletions(_) => unreachable!("{ONE_BY_ONE}"),
                StateRecord::Compaction(_)
                | StateRecord::Quota(_)
                | StateRecord::Time(_)
                | StateRecord::Owner(_)
                | StateRecord::Eviction(_)
                | StateRecord::MemoryQuota(_)
                | StateRecord::Lease(_) => {}
                StateRecord::Outcome(_) | StateRecord::Access(_) | StateRecord::AccessDelta(_) => {
                    self.contents.outcomes += 1;
                }
            }
            take(stored);
        }
        Ok(())
    }
}

fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(bytes.try_into().expect("4 bytes"))
}
