//! Blocks and records of the state, as a damaged or foreign file may hold them.
#![allow(clippy::missing_panics_doc, reason = "public only for the tests of other crates")]

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use kuberaft_core::kv::{
    LeaseRecord, OpResult, QuotaRecord, RangeResult, Remembered, Row, StateRecord, TxnResult,
};
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, RowRevision};

use super::Contents;
use super::blocks::{Block, BlockReader};
use super::value_files::decode_index;
use super::values::RowStub;

/// Records are read or refused, and what is read is written in the same bytes. Pieces of blocks are put together or
/// refused, with checksums that are good and others.
pub fn blocks(data: &[u8]) {
    let mut input = Input::new(data);
    if input.is_set() {
        return records(input.rest());
    }
    let mut reader = BlockReader::from_block(0, StateRecord::decode);
    let mut taken = 0;
    while !input.is_empty() {
        let is_sealed = input.below(8) != 0;
        let (block, number) = (reader.contents.blocks, u32::from(input.below(3)));
        let key = [&block.to_be_bytes()[..], &number.to_be_bytes()].concat();
        let mut value = vec![0; 4];
        value.extend_from_slice(&u32::from(input.below(4)).to_le_bytes());
        value.extend_from_slice(input.long_bytes());
        if is_sealed {
            let crc = crc32c_append(crc32c(&key), &value[4..]);
            value[..4].copy_from_slice(&crc.to_le_bytes());
        }
        if reader.piece(&key, &value, &mut |_| taken += 1).is_err() {
            break;
        }
    }
    assert!(taken >= reader.contents.rows + reader.contents.outcomes);
}

fn records(data: &[u8]) {
    // The index of a value file, with a checksum that fits.
    if let Some(rest) = data.get(4..) {
        let crc = crc32c_append(crc32c(&[0; 16]), rest);
        let entries = decode_index(0, 0, &[&crc.to_le_bytes(), rest].concat());
        assert!(entries.is_none_or(|entries| !entries.is_empty()));
    }
    let whole = Bytes::copy_from_slice(data);
    let mut rest = whole.clone();
    while !rest.is_empty() {
        let from = whole.len() - rest.len();
        let Ok(record) = StateRecord::decode(&mut rest) else { return };
        let mut again = Vec::new();
        record.encode_stored(&mut again);
        assert_eq!(again, whole[from..whole.len() - rest.len()], "{record:?}");
        again.clear();
        record.encode(&mut again);
        assert_eq!(again.len(), record.size_bytes());
    }
}

fn all_kinds() -> Vec<StateRecord> {
    let (revision, create_revision) = (Revision(4), Revision(2));
    let at = |main| RowRevision { main: Revision(main), sub: 0 };
    let put =
        |main, value| StateRecord::Row(Row::put(at(main), b"key", value, create_revision, 2, LeaseId(7)));
    let did = |result| TxnResult { revision, unmet: None, results: [result].into_iter().collect() };
    let inner = did(OpResult::Range(RangeResult::default()));
    let did_nothing = |found| TxnResult { revision, unmet: Some(found), ..TxnResult::default() };
    let results = [
        did(OpResult::Put { create_revision, version: 3, previous: None }),
        did(OpResult::Delete { deleted: 1, previous: Vec::new() }),
        did(OpResult::Txn(Box::new(inner))),
        did_nothing(Revision(0)),
        did_nothing(revision),
    ];
    let outcomes = (1..).zip(results).map(|(index, result)| {
        let key = Bytes::from(vec![b'a' + u8::try_from(index).unwrap_or(0)]);
        StateRecord::Outcome(
            Remembered { index: LogIndex(index), time: LogTime(9), key, request_hash: 7, result }.into(),
        )
    });
    let lease = LeaseRecord { index: LogIndex(1), id: LeaseId(7), ttl_seconds: 60, remaining_seconds: 50 };
    let rows = [
        put(3, b"value"),
        put(4, b""),
        StateRecord::Row(Row::deletion(at(5), b"key")),
        StateRecord::Compaction(Revision(4)),
        StateRecord::Quota(QuotaRecord { index: LogIndex(1), bytes: 1000, is_exceeded: false }),
        StateRecord::Lease(lease),
    ];
    rows.into_iter().chain(outcomes).collect()
}

/// Inputs to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let mut content = Vec::new();
    let mut block = Block::default();
    for record in all_kinds() {
        record.encode(&mut content);
        block.push(&record);
    }
    let at = RowRevision { main: Revision(9), sub: 0 };
    block.push_stub(&RowStub::new(&Row::put(at, b"key", b"value", Revision(9), 1, LeaseId(0)), 0));
    let at = RowRevision { main: Revision(10), sub: 0 };
    block.push_stub(&RowStub::by_revision(&Row::put(at, b"key", b"value", Revision(9), 2, LeaseId(0))));
    let pieces = block.take_pieces(&mut Contents::default());
    let mut sealed = vec![0];
    for piece in pieces {
        let part = &piece.value[8..];
        sealed.extend_from_slice(&[1, 0, 1]);
        sealed.extend_from_slice(&u16::try_from(part.len()).unwrap_or(0).to_le_bytes());
        sealed.extend_from_slice(part);
    }
    vec![[&[1][..], &content].concat(), sealed]
}
