//! Translates the response to a range or a delete a few keys at a time, so that its size needs no limit.
//!
//! Any run of whole fields of a message is a message of the same kind. So each run of keys is translated as a response of
//! its own, and the arrays are joined. The other fields follow at the end.

use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{TryStreamExt, stream};
use tonic::Status;

use super::translation::{Field, whole_field};
use super::{Answers, INLINE_BYTES_MAX, PREFIX_BYTES};
use crate::api::request::body::{Framing, held};
use crate::ledger::Share;

/// The field with the keys of a response.
#[derive(Clone, Copy)]
pub(super) struct KeyList {
    response: &'static str,
    field: u32,
    /// What precedes the keys in the JSON of a response that has no other field.
    before_keys: &'static [u8],
}

const LISTS: [KeyList; 2] = [
    KeyList { response: "etcdserverpb.RangeResponse", field: 2, before_keys: br#"{"kvs":["# },
    KeyList { response: "etcdserverpb.DeleteRangeResponse", field: 3, before_keys: br#"{"prev_kvs":["# },
];
const AFTER_KEYS: &[u8] = b"]}";
/// A larger response would hold its memory for as long as its client takes.
const WHOLE_BYTES_MAX: usize = 1 << 20;
/// A run of small keys stays below the size that is translated on another thread.
const RUN_BYTES: usize = INLINE_BYTES_MAX / 2;

/// Returns the response's list of keys, if it has one and is better not translated whole.
pub(super) async fn list_of(answers: &mut Answers) -> Result<Option<KeyList>, Status> {
    let Some(list) = LISTS.into_iter().find(|list| list.response == answers.kind.full_name()) else {
        return Ok(None);
    };
    while answers.buffer.len() < PREFIX_BYTES && answers.receive().await? {}
    let bytes = Framing::Grpc.announced_bytes(&answers.buffer);
    Ok(bytes.is_some_and(|bytes| bytes - PREFIX_BYTES > WHOLE_BYTES_MAX).then_some(list))
}

/// An error can only break the connection, because the status has been sent.
pub(super) fn translate(mut answers: Answers, list: KeyList) -> Body {
    answers.buffer.advance(PREFIX_BYTES);
    let range = LargeList { answers, list, other_fields: BytesMut::new(), has_begun: false };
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

struct LargeList {
    answers: Answers,
    list: KeyList,
    other_fields: BytesMut,
    has_begun: bool,
}

impl LargeList {
    /// Returns the JSON of the next run of keys, or `None` after the last one.
    async fn next_keys(&mut self) -> Result<Option<(Bytes, Share)>, Status> {
        let mut run = BytesMut::new();
        while run.len() < RUN_BYTES {
            if let Some(Field { number, bytes, .. }) = whole_field(&self.answers.buffer) {
                let target = if number == self.list.field { &mut run } else { &mut self.other_fields };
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
        let keys = json.strip_prefix(self.list.before_keys).and_then(|json| json.strip_suffix(AFTER_KEYS));
        let before = if std::mem::replace(&mut self.has_begun, true) { b"," } else { self.list.before_keys };
        let json = [before, keys.ok_or_else(malformed)?].concat();
        // The next keys, which wait in the buffer, count too.
        let share = self.answers.settle(share, json.len() + self.answers.buffer.capacity() + RUN_BYTES);
        Ok(Some((json.into(), share)))
    }

    async fn end(mut self) -> Result<Vec<u8>, Status> {
        let json = self.answers.translate(self.other_fields.freeze()).await?;
        // There is always a header, so a comma is right.
        let fields = json.strip_prefix(b"{").filter(|_| self.answers.buffer.is_empty());
        Ok([b"],", fields.ok_or_else(malformed)?].concat())
    }
}

fn malformed() -> Status {
    Status::internal("a response with a list of keys is malformed")
}
