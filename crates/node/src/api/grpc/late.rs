//! Messages whose rows are encoded as the client takes them. Until then the rows share the store's memory.
//!
//! The fields of a message may come in any order, and the length of each is known without encoding it. So the library
//! encodes the small fields, and the rows follow them.

use std::collections::VecDeque;
use std::vec::IntoIter;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kuberaft_core::kv::{Row, RowMetadata};
use kuberaft_types::Revision;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use smallvec::SmallVec;
use tonic::Status;

use crate::etcd::mvccpb::event::EventType;
use crate::service::take_cached;

/// A piece ends with the row that makes it this long.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// Stubs are loaded this many bytes at a time. A response is charged for a window until it ends, and the memory for responses
/// of a member with 1 GiB must serve a hundred large lists at once.
const WINDOW_BYTES: usize = 128 << 10;
/// Rows that are brought into the processor's cache together.
const WARMED_ROWS: usize = 32;
/// A longer value is a piece of its own, without a copy.
const COPIED_BYTES_MAX: usize = 16 << 10;
// Numbers of fields: of `KeyValue`, of `Event`, and of `WatchResponse`.
const KEY: u32 = 1;
const VALUE: u32 = 5;
const EVENT_TYPE: u32 = 1;
const EVENT_KV: u32 = 2;
const EVENT_PREV_KV: u32 = 3;
const EVENTS: u32 = 11;

/// A message, or several behind gRPC's prefixes. Iterating gives its bytes in pieces. An empty piece means that
/// [`LateMessage::window`] must be loaded first.
#[derive(Default)]
pub(super) struct LateMessage {
    /// All but the rows.
    encoded: BytesMut,
    /// Rows, each list with the number of encoded bytes between the previous list and it.
    lists: VecDeque<(usize, RowList)>,
    /// The sum of these numbers.
    placed_bytes: usize,
    /// Pieces that come before all this.
    ready: SmallVec<Bytes, 1>,
    bytes: usize,
    references: usize,
    /// The largest value that was a stub when it was added.
    stub_bytes_max: usize,
    kept: KeptRows,
}

/// The rows that a message keeps in memory if the store drops them.
#[derive(Clone, Copy, Default)]
pub(super) struct KeptRows {
    pub(super) bytes: u64,
    pub(super) newest: Revision,
}

impl KeptRows {
    fn and(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, newest: self.newest.max(other.newest) }
    }

    fn of(row: &Row) -> Self {
        Self { bytes: row.footprint(), newest: row.mod_revision() }
    }
}

enum RowList {
    /// Only their keys, as bytes.
    Names {
        field: u32,
        rows: IntoIter<Row>,
    },
    Keys {
        field: u32,
        rows: IntoIter<Row>,
        keys_only: bool,
    },
    Events(IntoIter<LateEvent>),
}

impl RowList {
    /// The rows whose values are shown, of the first `count` items.
    fn shown(&mut self, count: usize) -> impl Iterator<Item = &mut Row> {
        let (rows, events): (&mut [Row], &mut [LateEvent]) = match self {
            Self::Names { .. } | Self::Keys { keys_only: true, .. } => (&mut [], &mut []),
            Self::Keys { rows, .. } => (rows.as_mut_slice(), &mut []),
            Self::Events(events) => (&mut [], events.as_mut_slice()),
        };
        let events = events
            .iter_mut()
            .take(count)
            .flat_map(|event| std::iter::once(&mut event.row).chain(&mut event.previous));
        rows.iter_mut().take(count).chain(events)
    }
}

/// A change as a watcher sees it.
pub(super) struct LateEvent {
    pub(super) row: Row,
    pub(super) previous: Option<Row>,
}

impl LateMessage {
    pub(super) fn of(message: &impl Message) -> Self {
        let bytes = message.encoded_len();
        let mut encoded = BytesMut::with_capacity(bytes);
        message.encode_raw(&mut encoded);
        Self { encoded, bytes, ..Self::default() }
    }

    /// What is left of it, encoded.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// The memory that it takes as long as the store has its rows, too.
    pub(super) fn own_bytes(&self) -> usize {
        self.encoded.len()
            + self.lists.len() * size_of::<(usize, RowList)>()
            + self.references * size_of::<Row>()
    }

    /// How many rows it had room for when it was built.
    pub(super) fn references(&self) -> usize {
        self.references
    }

    /// Adds a `KeyValue` for each row.
    pub(super) fn with_rows(mut self, field: u32, rows: Vec<Row>, keys_only: bool) -> Self {
        if !rows.is_empty() {
            for batch in rows.chunks(WARMED_ROWS) {
                warm(batch);
                for row in batch {
                    self.bytes += KeyFields::of(row, keys_only).field_bytes(field);
                    self.kept = self.kept.and(KeptRows::of(row));
                }
            }
            self.references += rows.capacity();
            self.add_list(RowList::Keys { field, rows: rows.into_iter(), keys_only });
        }
        self
    }

    /// Adds the key of each row.
    pub(super) fn with_names(mut self, field: u32, rows: Vec<Row>) -> Self {
        if !rows.is_empty() {
            for row in &rows {
                self.bytes += field_bytes(field, row.key().len());
                self.kept = self.kept.and(KeptRows::of(row));
            }
            self.references += rows.capacity();
            self.push_list(RowList::Names { field, rows: rows.into_iter() });
        }
        self
    }

    /// Adds events to a `WatchResponse`.
    pub(super) fn with_events(mut self, events: Vec<LateEvent>) -> Self {
        self.bytes += events.iter().map(LateEvent::field_bytes).sum::<usize>();
        let rows = events.iter().flat_map(|event| std::iter::once(&event.row).chain(&event.previous));
        self.kept = rows.map(KeptRows::of).fold(self.kept, KeptRows::and);
        self.references += 2 * events.capacity();
        self.add_list(RowList::Events(events.into_iter()));
        self
    }

    /// Adds a field that is a message.
    pub(super) fn with_message(mut self, field: u32, inner: Self) -> Self {
        put_field_head(field, inner.bytes, &mut self.encoded);
        self.bytes += field_bytes(field, inner.bytes);
        self.append(inner)
    }

    /// Adds a message behind gRPC's prefix.
    pub(super) fn with_frame(self, message: Self) -> Result<Self, Status> {
        self.with_open_frame(message, 0)
    }

    /// As [`LateMessage::with_frame`], for a message of which `later_bytes` are yet to follow. The prefix has 32 bits for the length.
    pub(super) fn with_open_frame(mut self, message: Self, later_bytes: usize) -> Result<Self, Status> {
        let too_large =
            |_| Status::resource_exhausted("the response is too large: request fewer keys at a time");
        self.encoded.reserve(super::PREFIX_BYTES + message.encoded.len());
        self.encoded.put_u8(0);
        self.encoded.put_u32(u32::try_from(message.bytes + later_bytes).map_err(too_large)?);
        self.bytes += super::PREFIX_BYTES + message.bytes;
        Ok(self.append(message))
    }

    /// This message alone, behind gRPC's prefix.
    pub(super) fn framed(self) -> Result<Self, Status> {
        Self::default().with_frame(self)
    }

    fn append(mut self, mut other: Self) -> Self {
        for (bytes, list) in other.lists {
            self.encoded.put((&mut other.encoded).take(bytes));
            self.push_list(list);
        }
        self.encoded.extend_from_slice(&other.encoded);
        self.references += other.references;
        self.kept = self.kept.and(other.kept);
        self.stub_bytes_max = self.stub_bytes_max.max(other.stub_bytes_max);
        self
    }

    pub(super) fn kept_rows(&self) -> KeptRows {
        self.kept
    }

    /// What a window takes at most once it is loaded.
    pub(super) fn window_bytes(&self) -> usize {
        if self.stub_bytes_max == 0 { 0 } else { self.bytes.min(WINDOW_BYTES + self.stub_bytes_max) }
    }

    /// Takes all rows from the cache. Returns false at the first one that is not there.
    pub(super) fn take_all_cached(&mut self) -> bool {
        self.stub_bytes_max == 0
            || self.lists.iter_mut().flat_map(|(_, list)| list.shown(usize::MAX)).all(take_cached)
    }

    /// Takes the next rows from the cache, and returns those that are not there.
    pub(super) fn window(&mut self) -> Vec<&mut Row> {
        if self.stub_bytes_max == 0 {
            return Vec::new();
        }
        let (mut cold, mut bytes) = (Vec::new(), 0);
        for (count, row) in self.lists.iter_mut().flat_map(|(_, list)| list.shown(usize::MAX)).enumerate() {
            // An event is encoded with both of its rows.
            if bytes >= WINDOW_BYTES && count >= 2 {
                break;
            }
            bytes += row.key().len() + row.value_len();
            if !take_cached(row) {
                cold.push(row);
            }
        }
        cold
    }

    fn add_list(&mut self, mut list: RowList) {
        let stubs = list.shown(usize::MAX).filter(|row| row.is_stub());
        self.stub_bytes_max = stubs.map(|row| row.value_len()).fold(self.stub_bytes_max, usize::max);
        self.push_list(list);
    }

    fn push_list(&mut self, list: RowList) {
        self.lists.push_back((self.encoded.len() - self.placed_bytes, list));
        self.placed_bytes = self.encoded.len();
    }

    fn encode_more(&mut self) {
        let piece = BytesMut::with_capacity(self.bytes.min(PIECE_BYTES + COPIED_BYTES_MAX));
        let mut out = PieceWriter { piece, ready: &mut self.ready };
        while out.ready.is_empty() && out.piece.len() < PIECE_BYTES {
            let Some((bytes, list)) = self.lists.front_mut() else {
                out.piece.put(&mut self.encoded);
                break;
            };
            out.piece.put((&mut self.encoded).take(std::mem::take(bytes)));
            if self.stub_bytes_max > 0 && !list.shown(1).all(take_cached) {
                break;
            }
            let written = match list {
                RowList::Keys { field, rows, keys_only } => {
                    if rows.len().is_multiple_of(WARMED_ROWS) {
                        warm(&rows.as_slice()[..rows.len().min(WARMED_ROWS)]);
                    }
                    rows.next().map(|row| out.row(*field, &row, *keys_only))
                }
                RowList::Names { field, rows } => rows.next().map(|row| {
                    put_field_head(*field, row.key().len(), &mut out.piece);
                    out.piece.put_slice(row.key());
                }),
                RowList::Events(events) => events.next().map(|event| out.event(&event)),
            };
            if written.is_none() {
                self.lists.pop_front();
            }
        }
        if !out.piece.is_empty() {
            out.ready.push(out.piece.freeze());
        }
    }
}

impl Iterator for LateMessage {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.bytes == 0 {
            return None;
        }
        if self.ready.is_empty() && !self.lists.is_empty() {
            self.encode_more();
            if self.ready.is_empty() {
                return Some(Bytes::new());
            }
        }
        let piece = if self.ready.is_empty() {
            std::mem::take(&mut self.encoded).freeze()
        } else {
            self.ready.remove(0)
        };
        self.bytes -= piece.len();
        Some(piece)
    }
}

/// Reads a little of each row. Most of a list's time is spent waiting for memory, and in a loop this short the processor waits for many
/// rows at once.
fn warm(rows: &[Row]) {
    std::hint::black_box(rows.iter().map(Row::mod_revision).max());
}

struct PieceWriter<'a> {
    piece: BytesMut,
    ready: &'a mut SmallVec<Bytes, 1>,
}

impl PieceWriter<'_> {
    fn row(&mut self, field: u32, row: &Row, keys_only: bool) {
        let (fields, out) = (KeyFields::of(row, keys_only), &mut self.piece);
        let mut after_key = SmallFields::default();
        fields.present().for_each(|(field, number)| after_key.put(field, WireType::Varint, number));
        if fields.value_bytes > 0 {
            after_key.put(VALUE, WireType::LengthDelimited, fields.value_bytes as u64);
        }
        let bytes = field_bytes(KEY, fields.key.len()) + after_key.length + fields.value_bytes;
        let mut before_key = SmallFields::default();
        before_key.put(field, WireType::LengthDelimited, bytes as u64);
        before_key.put(KEY, WireType::LengthDelimited, fields.key.len() as u64);
        for part in [before_key.bytes(), fields.key, after_key.bytes()] {
            out.extend_from_slice(part);
        }
        if fields.value_bytes == 0 {
            return;
        }
        if fields.value_bytes > COPIED_BYTES_MAX {
            self.ready.extend([out.split().freeze(), row.shared_value()]);
        } else {
            out.put_slice(row.value());
        }
    }

    fn event(&mut self, event: &LateEvent) {
        put_field_head(EVENTS, event.size_bytes(), &mut self.piece);
        if event.row.is_deletion() {
            encode_key(EVENT_TYPE, WireType::Varint, &mut self.piece);
            encode_varint(EventType::Delete as u64, &mut self.piece);
        }
        self.row(EVENT_KV, &event.row, false);
        if let Some(previous) = &event.previous {
            self.row(EVENT_PREV_KV, previous, false);
        }
    }
}

impl LateEvent {
    /// Encoded as a field of a `WatchResponse`.
    pub(super) fn field_bytes(&self) -> usize {
        field_bytes(EVENTS, self.size_bytes())
    }

    /// Encoded.
    pub(super) fn size_bytes(&self) -> usize {
        let kind = if self.row.is_deletion() { key_len(EVENT_TYPE) + 1 } else { 0 };
        let previous =
            self.previous.as_ref().map_or(0, |row| KeyFields::of(row, false).field_bytes(EVENT_PREV_KV));
        kind + KeyFields::of(&self.row, false).field_bytes(EVENT_KV) + previous
    }
}

/// A key as `mvccpb.KeyValue` has it. The value is the last field, so that it can be sent by itself.
struct KeyFields<'a> {
    key: &'a [u8],
    value_bytes: usize,
    /// By their fields.
    numbers: [(u32, u64); 4],
}

impl<'a> KeyFields<'a> {
    fn of(row: &'a Row, keys_only: bool) -> Self {
        let RowMetadata { key, create_revision, mod_revision, version, lease } = row.metadata();
        Self {
            key,
            value_bytes: if keys_only { 0 } else { row.value_len() },
            numbers: [(2, create_revision.0), (3, mod_revision.0), (4, version), (6, lease.0)],
        }
    }

    /// Fields that are 0 or empty are left out.
    fn present(&self) -> impl Iterator<Item = (u32, u64)> {
        self.numbers.into_iter().filter(|(_, number)| *number > 0)
    }

    fn size_bytes(&self) -> usize {
        let numbers = self.present().map(|(field, number)| key_len(field) + encoded_len_varint(number));
        let value = if self.value_bytes == 0 { 0 } else { field_bytes(VALUE, self.value_bytes) };
        field_bytes(KEY, self.key.len()) + value + numbers.sum::<usize>()
    }

    fn field_bytes(&self, field: u32) -> usize {
        field_bytes(field, self.size_bytes())
    }
}

/// Up to five numbers or lengths with their fields. The library's encoder grows its buffer for each byte, which took most of the time
/// of a list.
struct SmallFields {
    buffer: [u8; 64],
    length: usize,
}

impl Default for SmallFields {
    fn default() -> Self {
        Self { buffer: [0; 64], length: 0 }
    }
}

impl SmallFields {
    fn put(&mut self, field: u32, kind: WireType, number: u64) {
        for mut varint in [u64::from(field) << 3 | kind as u64, number] {
            while varint >= 0x80 {
                self.buffer[self.length] = 0x80 | varint.to_le_bytes()[0];
                self.length += 1;
                varint >>= 7;
            }
            self.buffer[self.length] = varint.to_le_bytes()[0];
            self.length += 1;
        }
    }

    fn bytes(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}

/// A field's number, its length and its content.
fn field_bytes(field: u32, content_bytes: usize) -> usize {
    key_len(field) + encoded_len_varint(content_bytes as u64) + content_bytes
}

fn put_field_head(field: u32, content_bytes: usize, out: &mut BytesMut) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(content_bytes as u64, out);
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{LeaseId, RowRevision};

    use super::*;
    use crate::api::grpc::keys::key_value;
    use crate::etcd::etcdserverpb::response_op::Response::ResponseRange;
    use crate::etcd::etcdserverpb::{RangeResponse, ResponseOp, TxnResponse, WatchResponse};
    use crate::etcd::mvccpb::{Event, KeyValue};

    fn rows() -> Vec<Row> {
        let row = |main, key: &str, bytes, lease| {
            let revision = RowRevision { main: Revision(main), sub: 0 };
            Row::put(revision, key.as_bytes(), &vec![b'x'; bytes], Revision(2), main, LeaseId(lease))
        };
        let long = row(1 << 40, &"c".repeat(300), COPIED_BYTES_MAX + 1, u64::MAX);
        let mut rows = vec![row(2, "a", 0, 0), row(300, "b", 200, 7), long];
        rows.extend(vec![row(3, "d", COPIED_BYTES_MAX, 1); 9]);
        rows.push(row(4, "e", 1 << 20, 1));
        rows
    }

    fn check<M: Message + Default + PartialEq>(late: LateMessage, expected: &M) {
        assert_eq!(late.size_bytes(), expected.encoded_len());
        assert!(late.own_bytes() < 2_000, "the rows are shared");
        assert!(M::decode(&late.collect::<Vec<_>>().concat()[..]).unwrap() == *expected);
    }

    #[test]
    fn the_pieces_of_nested_ranges_join_to_the_message_of_the_protocol() {
        let mut expected = TxnResponse { succeeded: true, ..TxnResponse::default() };
        let mut late = LateMessage::of(&expected);
        for (rows, keys_only) in [(rows(), false), (rows(), true), (rows(), false), (Vec::new(), false)] {
            let range = RangeResponse { count: 7, ..RangeResponse::default() };
            let kvs = rows.iter().map(|row| key_value(row, keys_only)).collect();
            let op =
                LateMessage::default().with_message(1, LateMessage::of(&range).with_rows(2, rows, keys_only));
            late = late.with_message(3, op);
            expected
                .responses
                .push(ResponseOp { response: Some(ResponseRange(RangeResponse { kvs, ..range })) });
        }
        check(late, &expected);
    }

    #[test]
    fn the_pieces_of_events_join_to_the_message_of_the_protocol() {
        let row = Row::deletion(RowRevision { main: Revision(9), sub: 1 }, b"gone");
        let kv = Some(KeyValue { key: "gone".into(), mod_revision: 9, ..KeyValue::default() });
        let mut late = vec![LateEvent { row, previous: None }];
        let mut events = vec![Event { r#type: EventType::Delete.into(), kv, prev_kv: None }];
        for row in rows() {
            let kv = Some(key_value(&row, false));
            events.push(Event { r#type: EventType::Put.into(), kv: kv.clone(), prev_kv: kv });
            late.push(LateEvent { previous: Some(row.clone()), row });
        }
        check(
            LateMessage::default().with_events(late),
            &WatchResponse { events, ..WatchResponse::default() },
        );
    }
}
