//! Joins consecutive DATA frames of one HTTP/2 stream before the HTTP library sees them.
//!
//! Each frame that waits in the library takes about 256 bytes, and too many small ones end the connection. etcd's Go client
//! renews all its leases at once, with a frame for each. Borders between DATA frames have no meaning, and flow control counts
//! only their payload (RFC 9113, 6.1 and 6.9.1).

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::buffers::{Buffers, SMALL_READ_BYTES};
use super::gathered::GatheredFrames;
use super::resets::{CALM_DOWN, ResetMeter};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Three bytes of length, then type, flags and stream.
pub(super) const HEAD_BYTES: usize = 9;
const LENGTH_BYTES: usize = 3;
/// Type and flags of a DATA frame that has no padding and does not end its stream.
const PLAIN_DATA: &[u8] = &[0, 0];
/// The size that every endpoint accepts.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// A connection whose frames are joined as far as they come with one read. Other protocols pass unchanged.
/// After a storm of resets, its flush fails with [`io::ErrorKind::QuotaExceeded`].
pub(super) struct JoinedFrames<S> {
    stream: S,
    /// What is yet to come of the preface; `None` if something else came.
    preface: Option<&'static [u8]>,
    /// The first bytes of a head that the end of a read has split.
    head: Vec<u8>,
    /// Bytes until the next head.
    left_bytes: usize,
    resets: ResetMeter,
    gathered: GatheredFrames,
    buffers: Arc<Buffers>,
}

pub(super) fn payload_bytes(head: &[u8]) -> usize {
    u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize
}

/// Adds the length of the next frame to the head of the previous one, if they can be one frame.
fn extend(previous: &mut [u8], next: &[u8]) -> bool {
    let (bytes, kind) = (payload_bytes(previous) + payload_bytes(next), &next[LENGTH_BYTES..]);
    // The library counts empty frames, which only an attack has many of.
    let fits = bytes <= PAYLOAD_BYTES_MAX && payload_bytes(next) > 0;
    let joins = fits && kind.starts_with(PLAIN_DATA) && kind == &previous[LENGTH_BYTES..HEAD_BYTES];
    if joins {
        previous[..LENGTH_BYTES].copy_from_slice(&(bytes as u64).to_be_bytes()[8 - LENGTH_BYTES..]);
    }
    joins
}

impl<S> JoinedFrames<S> {
    pub(super) fn new(stream: S, buffers: Arc<Buffers>) -> Self {
        Self {
            stream,
            buffers,
            preface: Some(PREFACE),
            head: Vec::new(),
            left_bytes: PREFACE.len(),
            resets: ResetMeter::default(),
            gathered: GatheredFrames::default(),
        }
    }

    fn wrote(&self, bytes: usize) -> usize {
        self.buffers.on_write(bytes, self.preface.is_none());
        bytes
    }

    /// Joins frames in place, and returns how many bytes remain. The first byte always does.
    fn join(&mut self, bytes: &mut [u8]) -> usize {
        self.preface = self.preface.and_then(|rest| rest.strip_prefix(&bytes[..bytes.len().min(rest.len())]));
        if self.preface.is_none() {
            self.buffers.on_http1_read(bytes.len());
            return bytes.len();
        }
        let (mut read, mut kept, mut previous) = (0, 0, None);
        while read < bytes.len() {
            let (before, rest) = bytes.split_at_mut(read);
            let mut length = self.left_bytes.min(rest.len());
            self.left_bytes -= length;
            if length == 0 {
                length = (HEAD_BYTES - self.head.len()).min(rest.len());
                self.head.extend_from_slice(&rest[..length]);
                if let [_, _, _, kind, _, a, b, c, d] = self.head[..] {
                    // The first bit is reserved.
                    self.resets.on_frame(kind, u32::from_be_bytes([a & 0x7f, b, c, d]), Instant::now);
                    self.left_bytes = payload_bytes(&self.head);
                    self.buffers.on_frame(kind, self.left_bytes);
                    self.head.clear();
                }
                if length == HEAD_BYTES {
                    if previous.is_some_and(|at| extend(&mut before[at..], &rest[..length])) {
                        read += length;
                        continue;
                    }
                    previous = Some(kept);
                }
            }
            if kept < read {
                bytes.copy_within(read..read + length, kept);
            }
            (read, kept) = (read + length, kept + length);
        }
        kept
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for JoinedFrames<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = if self.preface.is_none()
            && buffer.remaining() > SMALL_READ_BYTES
            && self.buffers.wants_small_reads()
        {
            let mut small = [MaybeUninit::uninit(); SMALL_READ_BYTES];
            let mut small = ReadBuf::uninit(&mut small);
            Pin::new(&mut self.stream).poll_read(cx, &mut small).map_ok(|()| buffer.put_slice(small.filled()))
        } else {
            Pin::new(&mut self.stream).poll_read(cx, buffer)
        };
        if polled?.is_pending() {
            self.resets.end_turn();
            return Poll::Pending;
        }
        let kept = self.join(&mut buffer.filled_mut()[before..]);
        buffer.set_filled(before + kept);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> JoinedFrames<S> {
    fn poll_gathered(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.gathered.poll_empty(Pin::new(&mut self.stream), cx);
        self.buffers.set_gathered(self.gathered.held_bytes());
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for JoinedFrames<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, preface, gathered, buffers, .. } = &mut *self;
        // HTTP/1 writes a body in large pieces, and a WebSocket might not flush again.
        let may_gather = || preface.is_some() && buffers.account.messages().is_calm();
        let polled = gathered.poll_write(Pin::new(stream), cx, slices, may_gather);
        buffers.set_gathered(gathered.held_bytes());
        polled.map_ok(|bytes| self.wrote(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.resets.is_storm() {
            // The library flushes between frames. A client that does not read loses its connection without a reason.
            if self.poll_gathered(cx).is_ready() {
                let _ = Pin::new(&mut self.stream).poll_write(cx, CALM_DOWN);
                let _ = Pin::new(&mut self.stream).poll_flush(cx);
            }
            return Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()));
        }
        if self.gathered.defers_flush(cx) {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_gathered(cx))?;
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.buffers.on_flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_gathered(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{ProptestConfig, any, prop, proptest};

    use super::*;

    /// Type, flags and stream, and the payload.
    type TestFrame = ([u8; 3], Vec<u8>);

    fn encode(frames: &[TestFrame]) -> Vec<u8> {
        let frames = frames.iter().flat_map(|([kind, flags, id], payload)| {
            [&(payload.len() as u64).to_be_bytes()[5..], &[*kind, *flags, 0, 0, 0, *id], payload].concat()
        });
        PREFACE.iter().copied().chain(frames).collect()
    }

    fn decode(bytes: &[u8]) -> Vec<TestFrame> {
        let mut bytes = bytes.strip_prefix(PREFACE).unwrap();
        let frame = || {
            let head = bytes.split_off(..HEAD_BYTES)?;
            Some(([head[3], head[4], head[8]], bytes.split_off(..payload_bytes(head)).unwrap().to_vec()))
        };
        std::iter::from_fn(frame).collect()
    }

    fn joined(mut bytes: Vec<u8>, read_bytes: usize) -> Vec<u8> {
        let mut frames = JoinedFrames::new((), Buffers::sample());
        let reads = bytes.chunks_mut(read_bytes).flat_map(|read| {
            let kept = frames.join(read);
            assert!(kept > 0, "an empty read is the end of a connection");
            read[..kept].to_vec()
        });
        reads.collect()
    }

    /// Plain data byte by byte, all other frames as they are.
    fn meaning(frames: Vec<TestFrame>) -> Vec<TestFrame> {
        let parts = |(head, payload): TestFrame| match head {
            [0, 0, _] => payload.into_iter().map(|byte| (head, vec![byte])).collect(),
            _ => vec![(head, payload)],
        };
        frames.into_iter().flat_map(parts).collect()
    }

    #[test]
    fn a_burst_of_renewals_becomes_few_frames_and_http_1_stays_as_it_is() {
        let mut burst = encode(&vec![([0, 0, 1], vec![7; 16]); 2_048]);
        assert_eq!(
            decode(&joined(burst.clone(), usize::MAX)),
            vec![([0, 0, 1], vec![7; PAYLOAD_BYTES_MAX]); 2]
        );
        burst[..3].copy_from_slice(b"PUT");
        assert_eq!(joined(burst.clone(), 1_000), burst);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn frames_keep_their_meaning_wherever_a_read_ends(
            frames in vec(([0..2_u8, 0..2_u8, 1..3_u8], vec(any::<u8>(), 0..12)), 0..80),
            read_bytes in 1..200_usize,
        ) {
            assert_eq!(meaning(decode(&joined(encode(&frames), read_bytes))), meaning(frames));
        }
    }
}
