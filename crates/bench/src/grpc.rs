//! gRPC's messages on a stream of HTTP/2.

use bytes::{Buf, BufMut};
use prost::Message;

use crate::CallError;
use crate::http2::{Http2Link, Http2Stream};

/// What gRPC puts in front of a message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// One call.
pub(super) struct GrpcStream(Http2Stream);

impl GrpcStream {
    /// Begins a call with a stream of requests.
    pub(super) async fn open(link: &Http2Link, method: &str) -> Result<Self, CallError> {
        link.open(&link.head("POST", method), true).await.map(Self)
    }

    /// Makes a call with one request and one answer. `head` names the method.
    pub(super) async fn unary<A: Message + Default>(
        link: &Http2Link,
        head: &[u8],
        request: &impl Message,
    ) -> Result<A, CallError> {
        let mut call = Self(link.open(head, true).await?);
        call.0.send(framed(request).into(), true);
        // The status follows the message.
        while call.0.receive().await? {}
        call.message().await
    }

    pub(super) fn send(&self, request: &impl Message) {
        self.0.send(framed(request).into(), false);
    }

    /// Waits for the next message. The end of the stream is an error.
    pub(super) async fn message<A: Message + Default>(&mut self) -> Result<A, CallError> {
        loop {
            let body = &mut self.0.body;
            let bytes = body.get(1..PREFIX_BYTES).map(|mut length| length.get_u32() as usize);
            if let Some(bytes) = bytes.filter(|bytes| *bytes <= body.len() - PREFIX_BYTES) {
                body.advance(PREFIX_BYTES);
                let decoded = A::decode(body.split_to(bytes).freeze());
                return decoded.map_err(|error| CallError::new("malformed_answer").because(&error));
            }
            if !self.0.receive().await? {
                return Err(CallError::new("stream_ended"));
            }
        }
    }
}

fn framed(message: &impl Message) -> Vec<u8> {
    let bytes = message.encoded_len();
    let mut framed = Vec::with_capacity(PREFIX_BYTES + bytes);
    framed.put_uint(bytes as u64, PREFIX_BYTES);
    message.encode(&mut framed).expect("a vector grows");
    framed
}
