//! Turns a message into JSON without decoding all of it at once. Decoded, small keys take thirty times their size.
//!
//! Any run of whole fields of a message is a message of the same kind. So the items of a list are translated in runs, and an item
//! that is large itself is taken apart in the same way.

use std::collections::BTreeMap;

use prost::decode_length_delimiter;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use tonic::Status;

/// So much is decoded at a time, besides one large value.
const RUN_BYTES: usize = 64 << 10;
/// The largest response in gRPC's encoding.
pub(super) const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// The same with base64. The names of their fields make small keys several times as long, and they must not take more.
const JSON_BYTES_MAX: usize = 48 << 20;

/// The first field of a message.
pub(super) struct Field {
    pub(super) number: u32,
    /// With its tag and length.
    pub(super) bytes: usize,
    /// Without them.
    content_bytes: usize,
}

/// Returns the first field, if all of it is there. Those of etcd's responses have a length or are numbers.
pub(super) fn whole_field(message: &[u8]) -> Option<Field> {
    let mut rest = message;
    let (number, kind) = decode_key(&mut rest).ok()?;
    let content_bytes = if kind == WireType::LengthDelimited {
        decode_length_delimiter(&mut rest).ok()?
    } else {
        decode_varint(&mut rest).ok().map(|_| 0)?
    };
    rest = rest.get(content_bytes..)?;
    Some(Field { number, bytes: message.len() - rest.len(), content_bytes })
}

pub(super) fn too_large() -> Status {
    let text = "the response is too large for JSON (32 MiB): request fewer keys at a time, or use gRPC";
    tracing::warn!("aborted a response: {text}");
    Status::resource_exhausted(text)
}

pub(super) fn to_json(kind: &MessageDescriptor, message: &[u8]) -> Result<Vec<u8>, Status> {
    // Pages that stay unused take no memory, and growing would copy it.
    let mut json =
        Vec::with_capacity(if message.len() > RUN_BYTES { JSON_BYTES_MAX.min(8 * message.len()) } else { 0 });
    write_message(kind, message, &mut json).map(|()| json)
}

fn write_whole(kind: &MessageDescriptor, message: &[u8], json: &mut Vec<u8>) -> Result<(), Status> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    let message =
        DynamicMessage::decode(kind.clone(), message).map_err(|error| Status::internal(error.to_string()))?;
    let written = message.serialize_with_options(&mut serde_json::Serializer::new(json), &options);
    written.map_err(|error| Status::internal(error.to_string()))
}

/// Each field of a message, with its bytes.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (Field, &[u8])> {
    std::iter::from_fn(move || {
        whole_field(message).and_then(|field| Some((message.split_off(..field.bytes)?, field)))
    })
    .map(|(bytes, field)| (field, bytes))
}

fn write_message(kind: &MessageDescriptor, message: &[u8], json: &mut Vec<u8>) -> Result<(), Status> {
    if message.len() <= RUN_BYTES {
        return write_whole(kind, message, json);
    }
    let (mut others, mut apart) = (Vec::new(), BTreeMap::new());
    for (field, bytes) in fields(message) {
        if apart.contains_key(&field.number) {
            continue;
        }
        let is_apart =
            |known: &FieldDescriptor| known.is_list() || large_content(known, &field, bytes).is_some();
        match kind.get_field(field.number).filter(is_apart) {
            Some(known) => drop(apart.insert(field.number, known)),
            None => others.extend_from_slice(bytes),
        }
    }
    write_whole(kind, &others, json)?;
    json.pop();
    for known in apart.values() {
        json.extend((json.last() != Some(&b'{')).then_some(b','));
        json.extend(format!("\"{}\":{}", known.name(), if known.is_list() { "[" } else { "" }).bytes());
        write_items(known, message, json)?;
        json.extend(known.is_list().then_some(b']'));
    }
    json.push(b'}');
    Ok(())
}

/// Returns the kind and the bytes of a field that is a large message.
fn large_content<'a>(
    known: &FieldDescriptor,
    field: &Field,
    bytes: &'a [u8],
) -> Option<(MessageDescriptor, &'a [u8])> {
    if field.content_bytes <= RUN_BYTES {
        return None;
    }
    let Kind::Message(kind) = known.kind() else { return None };
    Some((kind, &bytes[field.bytes - field.content_bytes..]))
}

/// Writes all that `message` has in one field, with commas in between.
fn write_items(known: &FieldDescriptor, message: &[u8], json: &mut Vec<u8>) -> Result<(), Status> {
    let (start, mut run) = (json.len(), Vec::new());
    let mut items = fields(message).filter(|(field, _)| field.number == known.number()).peekable();
    while let Some((field, bytes)) = items.next() {
        if let Some((kind, content)) = large_content(known, &field, bytes) {
            json.extend((json.len() > start).then_some(b','));
            write_message(&kind, content, json)?;
        } else {
            run.extend_from_slice(bytes);
            let goes_on = items.peek().is_some_and(|(next, _)| run.len() + next.bytes <= RUN_BYTES);
            if !goes_on {
                let mut list = Vec::new();
                write_whole(known.parent_message(), &std::mem::take(&mut run), &mut list)?;
                // It is `{"name":[` and `]}` around the items.
                json.extend((json.len() > start).then_some(b','));
                json.extend_from_slice(&list[known.name().len() + 5..list.len() - 2]);
            }
        }
        if json.len() > JSON_BYTES_MAX {
            return Err(too_large());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message;
    use serde_json::Value;

    use super::*;
    use crate::api::grpc::descriptors;
    use crate::etcd::etcdserverpb::response_op::Response::ResponseRange;
    use crate::etcd::etcdserverpb::{LeaseTimeToLiveResponse, RangeResponse, ResponseOp, TxnResponse};
    use crate::etcd::mvccpb::KeyValue;

    fn range(keys: usize, value_bytes: usize) -> ResponseOp {
        let value = Bytes::from(vec![7; value_bytes]);
        let row = |number: usize| KeyValue {
            key: number.to_string().into(),
            value: value.clone(),
            version: 1,
            ..KeyValue::default()
        };
        let response =
            RangeResponse { kvs: (0..keys).map(row).collect(), count: 3, ..RangeResponse::default() };
        ResponseOp { response: Some(ResponseRange(response)) }
    }

    fn check(method: &str, message: &impl Message) {
        let (kind, message, mut whole) =
            (descriptors()[method].output(), message.encode_to_vec(), Vec::new());
        write_whole(&kind, &message, &mut whole).unwrap();
        let [whole, in_runs] = [whole, to_json(&kind, &message).unwrap()]
            .map(|json| serde_json::from_slice::<Value>(&json).unwrap());
        assert!(message.len() > 2 * RUN_BYTES && whole == in_runs);
    }

    #[test]
    fn a_message_that_is_translated_in_runs_has_the_same_json() {
        let responses =
            vec![range(1, 0), ResponseOp::default(), range(20_000, 0), range(2, 100_000), range(0, 0)];
        check(
            "/etcdserverpb.KV/Txn",
            &TxnResponse { responses: responses.clone(), ..TxnResponse::default() },
        );
        check("/etcdserverpb.KV/Txn", &TxnResponse { responses, succeeded: true, header: None });
        let keys = (0..30_000).map(|number: u32| number.to_string().into()).collect();
        check(
            "/etcdserverpb.Lease/LeaseTimeToLive",
            &LeaseTimeToLiveResponse { keys, ttl: 5, ..Default::default() },
        );
    }
}
