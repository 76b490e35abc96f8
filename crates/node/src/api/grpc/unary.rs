//! Decodes the body of a call that has one request.

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use prost::{Message, decode_length_delimiter};
use tonic::Status;

use crate::etcd::etcdserverpb::TxnRequest;
use crate::service::{ErrorCode, RequestError};

/// A transaction may have one compare or operation for each so many bytes of the limit on requests. That is the shortest operation in
/// JSON, so `/v1/txn` has the same limit. Here one can take two bytes, and a hundred times as much once it is decoded, so they are
/// counted first.
const BYTES_PER_PART: usize = r#"{"txn":{}},"#.len();
/// So many are allowed under any limit on requests. It is also the highest `--txn-ops-max`.
const PARTS_MIN: usize = 16_384;
/// Numbers of the fields `TxnRequest.success`, `TxnRequest.failure` and `RequestOp.request_txn`.
const BRANCHES: [u32; 2] = [2, 3];
const INNER_TXN: u32 = 4;

pub(super) fn decode<M: Message + Default>(body: Bytes) -> Result<M, Status> {
    M::decode(only_message(body)?).map_err(|error| Status::internal(error.to_string()))
}

pub(super) fn decode_txn(body: Bytes, request_bytes_max: usize) -> Result<TxnRequest, Status> {
    let parts_max = PARTS_MIN.max(request_bytes_max / BYTES_PER_PART);
    if has_too_many_parts(&only_message(body.clone())?, parts_max) {
        return Err(RequestError::new(
            ErrorCode::TooManyOps,
            "the transaction has too many compares and operations",
        )
        .into());
    }
    decode(body)
}

fn only_message(mut body: Bytes) -> Result<Bytes, Status> {
    match (body.try_get_u8(), body.try_get_u32()) {
        (Ok(0), Ok(bytes)) if bytes as usize == body.len() => Ok(body),
        (Ok(1), _) => Err(super::gzip::unsupported()),
        _ => Err(Status::internal("the request must be exactly one complete message")),
    }
}

fn has_too_many_parts(txn: &[u8], parts_max: usize) -> bool {
    if txn.len() <= 2 * PARTS_MIN {
        return false;
    }
    let (mut txns, mut parts) = (vec![(txn, 0)], 0);
    while let Some((txn, depth)) = txns.pop() {
        for (number, part) in embedded(txn) {
            if BRANCHES.contains(&number) {
                let inner = embedded(part).filter(|(number, _)| *number == INNER_TXN);
                txns.extend(inner.map(|(_, txn)| (txn, depth + 1)).take(parts_max));
            }
            parts += 1;
            // Each level takes one of the operations that a branch may have.
            if parts.max(txns.len()) > parts_max || depth > PARTS_MIN {
                return true;
            }
        }
    }
    false
}

/// The fields of a message that have a length, up to the first malformed field. The decoder stops there, too.
fn embedded(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        loop {
            let (number, kind) = decode_key(&mut message).ok()?;
            if kind == WireType::LengthDelimited {
                let bytes = decode_length_delimiter(&mut message).ok()?;
                return Some((number, message.split_off(..bytes)?));
            }
            skip_field(kind, number, &mut message, DecodeContext::default()).ok()?;
        }
    })
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::etcd::etcdserverpb::RequestOp;
    use crate::etcd::etcdserverpb::request_op::Request::RequestTxn;

    #[test]
    fn a_body_is_exactly_one_message_without_compression() {
        let read = |body: &'static [u8]| only_message(body.into()).map_err(|status| status.code());
        assert_eq!(read(b"\0\0\0\0\x02ab"), Ok("ab".into()));
        assert_eq!(read(b"\x01\0\0\0\x02ab"), Err(Code::Unimplemented));
        for body in [&b""[..], b"\0\0\0", b"\0\0\0\0\x02a", b"\0\0\0\0\x02abc", b"\0\xff\xff\xff\xff"] {
            assert_eq!(read(body), Err(Code::Internal), "{body:?}");
        }
    }

    #[test]
    fn the_operations_of_inner_transactions_count_before_they_are_decoded() {
        let nested = |outer, inner| {
            let inner = TxnRequest { failure: vec![RequestOp::default(); inner], ..TxnRequest::default() };
            let success = vec![RequestOp { request: Some(RequestTxn(inner)) }; outer];
            let message = TxnRequest { success, ..TxnRequest::default() }.encode_to_vec();
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            decode_txn([&[0][..], &length, &message].concat().into(), 27_000 * 11).is_err()
        };
        assert!(!nested(128, 127) && !nested(27, 999));
        assert!(nested(27, 1_000) && nested(1, 30_000) && nested(30_000, 0));
    }
}
