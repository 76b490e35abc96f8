//! Decodes the responses of a watch while they arrive, and groups their events into revisions.
//!
//! One response can hold a thousand revisions, and so gigabytes. etcd can split it into fragments, but the time that this takes
//! grows with the square of a fragment's events. So the follower asks for whole responses, and never holds a whole one.

use bytes::{Buf, BytesMut};
use kuberaft_core::kv::Keys;
use kuberaft_core::kv::follow::{MirroredChange, MirroredRevision};
use kuberaft_types::{LeaseId, Revision};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::calls::unsigned;
use crate::etcd::etcdserverpb::WatchResponse;
use crate::etcd::mvccpb::event::EventType;
use crate::etcd::mvccpb::{Event, KeyValue};

/// A flag for compression, and the length of the message.
const PREFIX_BYTES: usize = 5;
/// A field's key and length are two varints.
const FIELD_HEAD_BYTES_MAX: usize = 20;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the watch has sent a malformed response")]
pub(super) struct MalformedResponse;

/// Call [`push`](Self::push) with each piece of the stream, then [`decode`](Self::decode) until that returns `None`.
#[derive(Default)]
pub(super) struct ResponseDecoder {
    buffer: BytesMut,
    /// What is left of the response that has begun.
    left_bytes: Option<usize>,
    /// Its fields so far, without the events.
    response: WatchResponse,
    /// The next event may continue it.
    unfinished: Option<MirroredRevision>,
    finished: Vec<MirroredRevision>,
}

impl ResponseDecoder {
    pub(super) fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// Decodes up to the end of a response, and returns that without its events. Returns `None` if it needs more bytes.
    pub(super) fn decode(&mut self) -> Result<Option<WatchResponse>, MalformedResponse> {
        let mut left_bytes = match (self.left_bytes.take(), self.buffer.first_chunk::<PREFIX_BYTES>()) {
            (Some(left_bytes), _) => left_bytes,
            (None, None) => return Ok(None),
            (None, Some(&[0, a, b, c, d])) => {
                self.buffer.advance(PREFIX_BYTES);
                u32::from_be_bytes([a, b, c, d]) as usize
            }
            (None, Some(_compressed)) => return Err(MalformedResponse),
        };
        while left_bytes > 0 {
            let arrived = &self.buffer[..left_bytes.min(self.buffer.len())];
            let field_bytes = match field_bytes(arrived) {
                Some(bytes) if bytes <= arrived.len() => bytes,
                Some(bytes) if bytes > left_bytes => return Err(MalformedResponse),
                None if arrived.len() >= left_bytes.min(FIELD_HEAD_BYTES_MAX) => {
                    return Err(MalformedResponse);
                }
                _ => {
                    self.left_bytes = Some(left_bytes);
                    return Ok(None);
                }
            };
            // Any run of whole fields is a message itself.
            self.response.merge(self.buffer.split_to(field_bytes).freeze()).map_err(|_| MalformedResponse)?;
            left_bytes -= field_bytes;
            if let Some(event) = self.response.events.pop() {
                self.add(event);
            }
        }
        if !self.response.fragment && !self.response.canceled {
            self.finished.extend(self.unfinished.take());
        }
        Ok(Some(std::mem::take(&mut self.response)))
    }

    /// Returns the revisions that are complete.
    pub(super) fn take_revisions(&mut self) -> Vec<MirroredRevision> {
        std::mem::take(&mut self.finished)
    }

    /// Whether more is to come of something that has begun.
    pub(super) fn is_partway(&self) -> bool {
        self.left_bytes.is_some() || self.unfinished.is_some()
    }

    fn add(&mut self, event: Event) {
        let (revision, change) = change_of(event);
        self.finished.extend(self.unfinished.take_if(|last| last.revision != revision));
        self.unfinished
            .get_or_insert_with(|| MirroredRevision { revision, changes: Vec::new() })
            .changes
            .push(change);
    }
}

/// Returns the length of the first field, if its head is there and is one that a response can have.
fn field_bytes(message: &[u8]) -> Option<usize> {
    let mut rest = message;
    let content_bytes = match decode_key(&mut rest).ok()?.1 {
        WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
        WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    content_bytes.checked_add(message.len() - rest.len())
}

fn change_of(event: Event) -> (Revision, MirroredChange) {
    let kind = event.r#type();
    let KeyValue { key, value, lease, create_revision, version, mod_revision } = event.kv.unwrap_or_default();
    let change = match kind {
        EventType::Delete => MirroredChange::Delete(Keys::One(key)),
        EventType::Put => MirroredChange::Put {
            key,
            value,
            lease: LeaseId(lease.cast_unsigned()),
            create_revision: Revision(unsigned(create_revision)),
            version: unsigned(version),
        },
    };
    (Revision(unsigned(mod_revision)), change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(revisions: &[i64], fragment: bool) -> Vec<u8> {
        let event = |revision: &i64| Event {
            kv: Some(KeyValue {
                key: "k".into(),
                value: vec![7; 300].into(),
                mod_revision: *revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let events = revisions.iter().map(event).collect();
        let message =
            WatchResponse { events, fragment, watch_id: 300, ..WatchResponse::default() }.encode_to_vec();
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat()
    }

    /// Returns each revision with the number of its changes.
    fn feed(decoder: &mut ResponseDecoder, piece: &[u8]) -> Vec<(u64, usize)> {
        decoder.push(piece);
        while decoder.decode().unwrap().is_some() {}
        decoder.take_revisions().iter().map(|whole| (whole.revision.0, whole.changes.len())).collect()
    }

    #[test]
    fn revisions_are_whole_wherever_the_stream_is_split() {
        let stream =
            [framed(&[], false), framed(&[2, 2, 3], true), framed(&[3, 4], false), framed(&[5], false)]
                .concat();
        for piece_bytes in (1..40).chain([stream.len()]) {
            let mut decoder = ResponseDecoder::default();
            let found: Vec<_> =
                stream.chunks(piece_bytes).flat_map(|piece| feed(&mut decoder, piece)).collect();
            assert_eq!(found, [(2, 2), (3, 2), (4, 1), (5, 1)], "pieces of {piece_bytes}");
            assert!(!decoder.is_partway());
        }
    }

    #[test]
    fn a_revision_is_passed_on_before_its_response_ends() {
        let (stream, mut decoder) = (framed(&[2, 3, 4], false), ResponseDecoder::default());
        assert_eq!(feed(&mut decoder, &stream[..stream.len() - 1]), [(2, 1)]);
        assert!(decoder.is_partway() && decoder.buffer.len() < 400);
    }

    #[test]
    fn a_field_beyond_its_response_is_an_error() {
        for stream in [&[0, 0, 0, 0, 3, 0x5a, 9, 0][..], &[0, 0, 0, 0, 1, 0x5a], &[1, 0, 0, 0, 0]] {
            let mut decoder = ResponseDecoder::default();
            decoder.push(stream);
            assert_eq!(decoder.decode(), Err(MalformedResponse), "{stream:?}");
        }
    }
}
