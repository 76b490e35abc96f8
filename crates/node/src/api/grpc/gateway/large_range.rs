//! Translates the response to a range a few keys at a time, so that its size needs no limit.
//!
//! Any run of whole fields of a message is a message of the same kind. So each run of keys is translated as a response of
//! its own, and the arrays are joined. The other fields follow at the end.

use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{TryStreamExt, stream};
use prost::decode_length_delimiter;
use prost::encoding::{WireType, decode_key, decode_varint};
use tonic::Status;

use super::{ANSWER_BYTES_MAX, Answers, INLINE_BYTES_MAX, PREFIX_BYTES};
use crate::api::request::body::{Framing, held};
use crate::ledger::Share;

const RANGE_RESPONSE: &str = "etcdserverpb.RangeResponse";
/// The number of `RangeResponse.kvs`.
const KEYS_FIELD: u32 = 2;
/// What surrounds the keys of a response that has no other field.
const BEFORE_KEYS: &[u8] = br#"{"kvs":["#;
const AFTER_KEYS: &[u8] = b"]}";
/// A run of small keys stays below the size that is translated on another thread.
const RUN_BYTES: usize = INLINE_BYTES_MAX / 2;

/// Returns whether the response is a range that is too large to be translated whole.
pub(super) async fn applies_to(answers: &mut Answers) -> Result<bool, Status> {
    if answers.kind.full_name() != RANGE_RESPONSE {
        return Ok(false);
    }
    while answers.buffer.len() < PREFIX_BYTES && answers.receive().await? {}
    Ok(Framing::Grpc
        .announced_bytes(&answers.buffer)
        .is_some_and(|bytes| bytes - PREFIX_BYTES > ANSWER_BYTES_MAX))
}

/// An error can only break the connection, because the status has been sent.
pub(super) fn translate(mut answers: Answers) -> Body {
    answers.buffer.advance(PREFIX_BYTES);
    let range = LargeRange { answers, other_fields: BytesMut::new(), has_begun: false };
    let parts = stream::try_unfold(Some(range), |range| async move {
        let Some(mut range) = range else { return Ok::<_, Status>(None) };
        Ok(Some(match range.next_keys().await? {
            Some((json, share)) => (held(json, share), Some(range)),
            None => (range.end().await?.into(), None),
        }))
    });
    let parts = parts.map_err(|status| {
        tracing::warn!("aborted a response: {}", status.message());
        axum::Error::new(status)
    });
    Body::from_stream(parts.map_ok(Body::into_data_stream).try_flatten())
}

struct LargeRange {
    answers: Answers,
    other_fields: BytesMut,
    has_begun: bool,
}

impl LargeRange {
    /// Returns the JSON of the next run of keys, or `None` after the last one.
    async fn next_keys(&mut self) -> Result<Option<(Bytes, Share)>, Status> {
        let mut run = BytesMut::new();
        while run.len() < RUN_BYTES {
            if let Some(Field { number, bytes }) = whole_field(&self.answers.buffer) {
                let target = if number == KEYS_FIELD { &mut run } else { &mut self.other_fields };
                target.extend_from_slice(&self.answers.buffer.split_to(bytes));
            } else if !self.answers.receive().await? {
                break;
            }
        }
        if run.is_empty() {
            return Ok(None);
        }
        let share = self.answers.share_for(run.len()).await?;
        let json = self.answers.translate(run.freeze()).await?;
        let keys = json.strip_prefix(BEFORE_KEYS).and_then(|json| json.strip_suffix(AFTER_KEYS));
        let before = if std::mem::replace(&mut self.has_begun, true) { b"," } else { BEFORE_KEYS };
        Ok(Some(([before, keys.ok_or_else(malformed)?].concat().into(), share)))
    }

    async fn end(mut self) -> Result<Vec<u8>, Status> {
        let json = self.answers.translate(self.other_fields.freeze()).await?;
        // There is always a header, so a comma is right.
        let fields = json.strip_prefix(b"{").filter(|_| self.answers.buffer.is_empty());
        Ok([b"],", fields.ok_or_else(malformed)?].concat())
    }
}

fn malformed() -> Status {
    Status::internal("the response to a range is malformed")
}

struct Field {
    number: u32,
    /// With its tag and length.
    bytes: usize,
}

/// Returns the first field, if all of it is there. Those of a range are messages or numbers.
fn whole_field(message: &[u8]) -> Option<Field> {
    let mut rest = message;
    let (number, kind) = decode_key(&mut rest).ok()?;
    if kind == WireType::LengthDelimited {
        let length = decode_length_delimiter(&mut rest).ok()?;
        rest = rest.get(length..)?;
    } else {
        decode_varint(&mut rest).ok()?;
    }
    Some(Field { number, bytes: message.len() - rest.len() })
}
