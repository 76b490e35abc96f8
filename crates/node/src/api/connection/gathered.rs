//! Gathers the frames of a large HTTP/2 response into few system calls.
//!
//! The library writes and flushes each DATA frame by itself, and clients take at most 16 KiB in one. A full frame suggests that another
//! follows, so its flush is put off. The next flush writes everything, unless another full frame came before it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

use super::small_frames::{HEAD_BYTES, PAYLOAD_BYTES_MAX};

/// A larger write gains little, and a stalled client would keep more memory.
const GATHERED_BYTES_MAX: usize = 8 * (HEAD_BYTES + PAYLOAD_BYTES_MAX);

/// The output of one connection that its socket has not taken yet. It holds no memory between responses.
#[derive(Default)]
pub(super) struct GatheredFrames {
    bytes: Vec<u8>,
    written: usize,
    /// The latest write was a full frame, and no flush has followed it.
    expects_more: bool,
}

impl GatheredFrames {
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Takes `slices`, or passes them on. It begins to gather only if it `may_allocate`.
    pub(super) fn poll_write(
        &mut self,
        mut stream: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
        may_allocate: impl FnOnce() -> bool,
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        if self.bytes.len() + length > self.bytes.capacity() {
            ready!(self.poll_drain(stream.as_mut(), cx))?;
        }
        self.expects_more = (PAYLOAD_BYTES_MAX..GATHERED_BYTES_MAX / 2).contains(&length);
        if self.bytes.is_empty() {
            self.expects_more = self.expects_more && may_allocate();
            if !self.expects_more {
                return stream.poll_write_vectored(cx, slices);
            }
            self.bytes.reserve_exact(GATHERED_BYTES_MAX);
        }
        for slice in slices {
            self.bytes.extend_from_slice(slice);
        }
        Poll::Ready(Ok(length))
    }

    /// Returns whether this flush is put off. Then the task runs again, and the library flushes whenever it is polled.
    pub(super) fn defers_flush(&mut self, cx: &Context<'_>) -> bool {
        let defers = std::mem::take(&mut self.expects_more);
        if defers {
            cx.waker().wake_by_ref();
        }
        defers
    }

    /// Writes all that it holds, and frees its buffer.
    pub(super) fn poll_empty(
        &mut self,
        stream: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(stream, cx))?;
        self.bytes = Vec::new();
        Poll::Ready(Ok(()))
    }

    fn poll_drain(
        &mut self,
        mut stream: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.written < self.bytes.len() {
            match ready!(stream.as_mut().poll_write(cx, &self.bytes[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.written += bytes,
            }
        }
        self.bytes.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// Takes at most `room` bytes in each write.
    struct Socket {
        writes: Vec<Vec<u8>>,
        room: usize,
    }

    impl AsyncWrite for Socket {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let taken = bytes.len().min(self.room);
            self.writes.push(bytes[..taken].to_vec());
            Poll::Ready(Ok(taken))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes and flushes each frame as the library does, and flushes once more. Returns the sizes of the socket's writes.
    fn writes_of(frame_bytes: &[usize], room: usize, has_memory: bool) -> Vec<usize> {
        let (mut socket, mut gathered) = (Socket { writes: Vec::new(), room }, GatheredFrames::default());
        let cx = &mut Context::from_waker(Waker::noop());
        let frames: Vec<Vec<u8>> = (0..).zip(frame_bytes).map(|(byte, bytes)| vec![byte; *bytes]).collect();
        for mut frame in frames.iter().map(Vec::as_slice).chain([&[][..]]) {
            while !frame.is_empty() {
                let polled =
                    gathered.poll_write(Pin::new(&mut socket), cx, &[IoSlice::new(frame)], || has_memory);
                let Poll::Ready(Ok(taken)) = polled else { panic!("the socket never blocks") };
                frame = &frame[taken..];
            }
            assert!(gathered.defers_flush(cx) || gathered.poll_empty(Pin::new(&mut socket), cx).is_ready());
        }
        assert!(socket.writes.concat() == frames.concat());
        assert_eq!(gathered.held_bytes(), 0);
        socket.writes.iter().map(Vec::len).collect()
    }

    #[test]
    fn full_frames_share_a_write_and_small_ones_wait_for_nothing() {
        const FULL: usize = HEAD_BYTES + PAYLOAD_BYTES_MAX;
        assert_eq!(writes_of(&[FULL; 10], usize::MAX, true), [8 * FULL, 2 * FULL]);
        assert_eq!(writes_of(&[50, FULL, FULL, 70, 30], usize::MAX, true), [50, 2 * FULL + 70, 30]);
        assert_eq!(writes_of(&[FULL, 1 << 20], usize::MAX, true), [FULL, 1 << 20]);
        assert_eq!(writes_of(&[FULL; 2], usize::MAX, false), [FULL; 2]);
        assert_eq!(writes_of(&[FULL; 2], 20_000, true), [20_000, 2 * FULL - 20_000]);
    }
}
