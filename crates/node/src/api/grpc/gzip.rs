//! Expands requests that a client has compressed. Limits apply to the expanded message. Responses are never compressed.

use std::io::Read;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::{BufMut, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use futures_util::{StreamExt, stream};
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::{Call, PREFIX_BYTES, SMALL_BYTES, STREAMED_BYTES_MAX};
use crate::api::request::body::{Framing, ReceivedBody};
use crate::service::RequestError;

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;
/// The first bytes of gzip (RFC 1952).
const MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(super) fn is_announced(headers: &HeaderMap) -> bool {
    headers.get("grpc-encoding").is_some_and(|encoding| encoding == "gzip")
}

/// Refuses a call that announces another compression, and tells its client which one to use, as gRPC's specification asks.
pub(super) fn check_announced(headers: &HeaderMap) -> Result<(), Status> {
    match headers.get("grpc-encoding") {
        Some(encoding) if encoding != "gzip" && encoding != "identity" => Err(unsupported()),
        _ => Ok(()),
    }
}

pub(super) fn unsupported() -> Status {
    let mut status = Status::unimplemented("the only compression that is supported is gzip");
    status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("gzip,identity"));
    status
}

/// Returns the size that a whole, framed message claims to have once expanded, if it is gzip.
pub(super) fn claimed_bytes(framed: &[u8]) -> Option<usize> {
    let is_gzip = framed.first() == Some(&COMPRESSED)
        && Framing::Grpc.announced_bytes(framed) == Some(framed.len())
        && framed[PREFIX_BYTES..].starts_with(&MAGIC);
    let size = framed.last_chunk().filter(|_| is_gzip)?;
    Some(PREFIX_BYTES.saturating_add(u32::from_le_bytes(*size) as usize))
}

/// Returns the message as if it had been sent uncompressed. It takes no more memory than it has `claimed`.
fn expand(framed: &[u8], claimed: usize) -> Result<Bytes, Status> {
    let mut expanded = Vec::with_capacity(claimed);
    expanded.put_uint((claimed - PREFIX_BYTES) as u64, PREFIX_BYTES);
    expanded.resize(claimed, 0);
    let mut decoder = GzDecoder::new(&framed[PREFIX_BYTES..]);
    // The second read checks the checksum, and that nothing follows.
    match decoder.read_exact(&mut expanded[PREFIX_BYTES..]).and_then(|()| decoder.read(&mut [0])) {
        Ok(0) if decoder.get_ref().is_empty() => Ok(expanded.into()),
        Ok(_) => Err(Status::internal("cannot decompress the request: it is longer than it claims")),
        Err(error) => Err(Status::internal(format!("cannot decompress the request: {error}"))),
    }
}

impl Call {
    /// Expands the only request of a call.
    pub(super) async fn expand_request(
        &self,
        ReceivedBody { bytes, share, deadline }: ReceivedBody,
        claimed: usize,
        bytes_max: usize,
    ) -> Result<ReceivedBody, Status> {
        if claimed > bytes_max {
            return Err(RequestError::too_large("body", bytes_max).into());
        }
        // Requests that wait for more memory while they hold some could use it all up.
        let _waiting = self.service.charges.hold(self.permit.holder(), bytes.len())?;
        drop(share);
        let share = self.service.request_memory.acquire(self.permit.holder(), claimed, deadline).await?;
        let bytes = if claimed <= SMALL_BYTES {
            expand(&bytes, claimed)?
        } else {
            let expanding = move |_: &dyn Fn() -> bool| Some(expand(&bytes, claimed));
            self.service.keys.run_long_read(&self.permit, deadline, expanding).await??
        };
        Ok(ReceivedBody { bytes, share, deadline })
    }
}

/// Expands each compressed message of a stream.
pub(super) fn expand_stream(body: Body) -> Body {
    Body::from_stream(stream::try_unfold(
        (body.into_data_stream(), BytesMut::new()),
        |(mut frames, mut received)| async move {
            loop {
                if let Some(message) = next_message(&mut received)? {
                    return Ok::<_, Status>(Some((message, (frames, received))));
                }
                match frames.next().await {
                    Some(Ok(data)) => received.extend_from_slice(&data),
                    Some(Err(error)) => return Err(Status::from_error(error.into_inner())),
                    None if received.is_empty() => return Ok(None),
                    None => return Err(Status::internal("the stream ends within a message")),
                }
            }
        },
    ))
}

fn next_message(received: &mut BytesMut) -> Result<Option<Bytes>, Status> {
    let within_limit = |bytes: usize| {
        let refusal =
            || Status::out_of_range(format!("a message of a stream may have {STREAMED_BYTES_MAX} bytes"));
        (bytes - PREFIX_BYTES <= STREAMED_BYTES_MAX).then_some(bytes).ok_or_else(refusal)
    };
    let Some(length) = Framing::Grpc.announced_bytes(received) else { return Ok(None) };
    if received.len() < within_limit(length)? {
        return Ok(None);
    }
    let framed = received.split_to(length).freeze();
    match claimed_bytes(&framed) {
        Some(claimed) => expand(&framed, within_limit(claimed)?).map(Some),
        None => Ok(Some(framed)),
    }
}
