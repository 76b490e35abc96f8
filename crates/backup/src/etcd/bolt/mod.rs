//! bbolt's file format, in which etcd keeps its data: a B+tree of buckets, which are B+trees themselves. Integers are
//! little-endian.
//!
//! | part | bytes |
//! | --- | --- |
//! | page | 8 id, 2 kind: branch (1), leaf (2) or meta (4), 2 count of items, 4 further pages that it takes |
//! | meta, in pages 0 and 1 | 4 magic, 4 version (2), 4 size of a page, 4 flags, 8 root, 8 sequence, 8 freelist, 8 end of the pages, 8 transaction, 8 FNV-1a of all that |
//! | item of a branch | 4 position from here, 4 length of the key, 8 page |
//! | item of a leaf | 4 kind: value (0) or bucket (1), 4 position from here, 4 length of the key, 4 length of the value |
//! | bucket | 8 root or, if that is 0, a page behind these 16 bytes, 8 sequence |

mod reader;
mod writer;

// The storage defines the magic number, because it refuses to open a data directory that holds such a file.
use kuberaft_replica::storage::BOLT_MAGIC as MAGIC;
pub(super) use reader::Bolt;
pub(super) use writer::{BoltLayout, BoltWriter, Item};

const VERSION: u32 = 2;
const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;

/// Bytes at the beginning of a file that [`begins_with`] needs.
pub(super) const HEAD_BYTES: usize = HEADER_BYTES + size_of::<u32>();

/// Whether a file that begins with these bytes is bbolt's.
pub(super) fn begins_with(head: &[u8]) -> bool {
    head.get(HEADER_BYTES..HEAD_BYTES) == Some(&MAGIC.to_le_bytes())
}

/// The checksum of a meta: FNV-1a.
fn checksum(meta: &[u8]) -> u64 {
    meta.iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
