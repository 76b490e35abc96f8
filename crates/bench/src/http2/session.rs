//! A client's side of HTTP/2 (RFC 9113) without I/O: streams go in and frames come out, and the reverse.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::headers::StatusReader;
use crate::CallError;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
/// The size that every endpoint accepts. This client announces no larger one.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_BYTES_MAX: usize = 64 << 10;
/// Flow-control windows before any setting changes them.
const FIRST_WINDOW_BYTES: u32 = 65_535;
/// This client's windows. A stream that nobody reads buffers this much.
const WINDOW_BYTES: u32 = 4 << 20;
const STREAM_ID_MAX: u32 = u32::MAX >> 1;

// Frame types (section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
// Flags.
const ACK: u8 = 0x1;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
// Settings (section 6.5.2), and an error code (section 7).
const ENABLE_PUSH: u16 = 2;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;
const CANCEL: u32 = 8;

/// Why the server's bytes are no HTTP/2.
pub(super) type Violation = &'static str;
const SHORT: Violation = "a frame is too short";

/// One connection.
pub(super) struct Http2Session {
    /// Frames that the caller must write to the socket.
    pub(super) out: BytesMut,
    /// How many streams the server allows at a time; `None` until its settings have come.
    pub(super) streams_max: Option<u32>,
    streams: BTreeMap<u32, StreamState>,
    next_id: u32,
    is_closed: bool,
    /// Bytes that the server accepts on the connection, and on a new stream.
    window: i64,
    first_stream_window: i64,
    /// Streams with bytes that wait for a window, oldest first.
    blocked: VecDeque<u32>,
    /// Bytes received since the last update of the connection's window.
    received_bytes: u32,
    /// A header block that is not complete yet, and whether it ends its stream.
    block: (Vec<u8>, bool),
    status: StatusReader,
}

#[derive(Default)]
struct StreamState {
    unsent: Bytes,
    /// The request ends with `unsent`.
    is_last: bool,
    window: i64,
    received: BytesMut,
    /// Bytes received since the last update of the stream's window.
    received_bytes: u32,
    error: Option<CallError>,
    is_answered: bool,
    waker: Option<Waker>,
}

impl StreamState {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn fail(&mut self, error: CallError) {
        if !std::mem::replace(&mut self.is_answered, true) {
            self.error = Some(error);
            self.wake();
        }
    }
}

fn put_frame(out: &mut BytesMut, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(id);
    out.put_slice(payload);
}

/// Opens a window again once half of it is used.
fn update_window(out: &mut BytesMut, id: u32, used_bytes: &mut u32) {
    if *used_bytes >= WINDOW_BYTES / 2 {
        put_frame(out, WINDOW_UPDATE, 0, id, &std::mem::take(used_bytes).to_be_bytes());
    }
}

fn unpadded(flags: u8, payload: &[u8]) -> Result<&[u8], Violation> {
    if flags & PADDED == 0 {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().ok_or(SHORT)?;
    Ok(&rest[..rest.len().checked_sub(usize::from(*padding)).ok_or(SHORT)?])
}

impl Http2Session {
    pub(super) fn new(status: StatusReader) -> Self {
        let (mut out, mut settings) = (BytesMut::from(PREFACE), Vec::new());
        for (name, value) in [(ENABLE_PUSH, 0), (INITIAL_WINDOW_SIZE, WINDOW_BYTES)] {
            settings.put_u16(name);
            settings.put_u32(value);
        }
        put_frame(&mut out, SETTINGS, 0, 0, &settings);
        put_frame(&mut out, WINDOW_UPDATE, 0, 0, &(WINDOW_BYTES - FIRST_WINDOW_BYTES).to_be_bytes());
        Self {
            out,
            streams_max: None,
            streams: BTreeMap::new(),
            next_id: 1,
            is_closed: false,
            window: FIRST_WINDOW_BYTES.into(),
            first_stream_window: FIRST_WINDOW_BYTES.into(),
            blocked: VecDeque::new(),
            received_bytes: 0,
            block: (Vec::new(), false),
            status,
        }
    }

    /// Whether the connection takes more streams.
    pub(super) fn is_open(&self) -> bool {
        !self.is_closed && self.next_id <= STREAM_ID_MAX
    }

    /// Begins a request with an encoded header block, and returns its stream's id.
    pub(super) fn open(&mut self, head: &[u8], has_body: bool) -> Option<u32> {
        let id = self.is_open().then_some(self.next_id)?;
        self.next_id += 2;
        put_frame(
            &mut self.out,
            HEADERS,
            if has_body { END_HEADERS } else { END_HEADERS | END_STREAM },
            id,
            head,
        );
        let stream =
            StreamState { window: self.first_stream_window, is_last: !has_body, ..StreamState::default() };
        self.streams.insert(id, stream);
        Some(id)
    }

    /// Sends a part of a request's body, which is not empty, as far as the windows allow. The rest follows later.
    pub(super) fn send(&mut self, id: u32, part: Bytes, is_last: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.is_last = is_last;
        if stream.unsent.is_empty() {
            stream.unsent = part;
            self.blocked.push_back(id);
        } else {
            stream.unsent = [&stream.unsent[..], &part].concat().into();
        }
        self.send_blocked();
    }

    fn send_blocked(&mut self) {
        self.blocked.retain(|id| {
            let Some(stream) = self.streams.get_mut(id) else { return false };
            loop {
                let room = usize::try_from(self.window.min(stream.window)).unwrap_or(0);
                let bytes = stream.unsent.len().min(room).min(PAYLOAD_BYTES_MAX);
                if bytes == 0 {
                    return !stream.unsent.is_empty();
                }
                let flags = if stream.is_last && bytes == stream.unsent.len() { END_STREAM } else { 0 };
                put_frame(&mut self.out, DATA, flags, *id, &stream.unsent[..bytes]);
                stream.unsent.advance(bytes);
                let bytes = i64::try_from(bytes).expect("a frame is small");
                self.window -= bytes;
                stream.window -= bytes;
            }
        });
    }

    /// The next part of an answer's body; `None` at its end.
    pub(super) fn poll_part(
        &mut self,
        id: u32,
        cx: &Context<'_>,
    ) -> Poll<Result<Option<BytesMut>, CallError>> {
        let Some(stream) = self.streams.get_mut(&id) else { return Poll::Ready(Ok(None)) };
        if !stream.received.is_empty() {
            update_window(&mut self.out, id, &mut stream.received_bytes);
            return Poll::Ready(Ok(Some(std::mem::take(&mut stream.received))));
        }
        if stream.is_answered {
            return Poll::Ready(stream.error.take().map_or(Ok(None), Err));
        }
        stream.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Forgets a stream, and cancels it unless both sides have ended it.
    pub(super) fn release(&mut self, id: u32) {
        let is_complete =
            |stream: StreamState| stream.is_answered && stream.is_last && stream.unsent.is_empty();
        if !self.streams.remove(&id).is_none_or(is_complete) {
            put_frame(&mut self.out, RST_STREAM, 0, id, &CANCEL.to_be_bytes());
        }
    }

    /// Takes no more streams, and fails those after `last_id`.
    pub(super) fn close(&mut self, last_id: u32, why: &dyn std::fmt::Display) {
        self.is_closed = true;
        for (_, stream) in self.streams.range_mut(last_id.saturating_add(1)..) {
            stream.fail(CallError::new(CallError::CONNECTION_LOST).because(why));
        }
    }

    /// Takes all complete frames from `input`.
    pub(super) fn receive(&mut self, input: &mut BytesMut) -> Result<(), Violation> {
        while let Some(mut head) = input.get(..FRAME_HEAD_BYTES) {
            let bytes = usize::try_from(head.get_uint(3)).unwrap_or(usize::MAX);
            let (kind, flags, id) = (head.get_u8(), head.get_u8(), head.get_u32() & STREAM_ID_MAX);
            if bytes > PAYLOAD_BYTES_MAX {
                return Err("a frame is too long");
            }
            let Some(payload) = input.get(FRAME_HEAD_BYTES..FRAME_HEAD_BYTES + bytes) else { break };
            self.on_frame(kind, flags, id, payload)?;
            input.advance(FRAME_HEAD_BYTES + bytes);
        }
        self.send_blocked();
        Ok(())
    }

    fn on_frame(&mut self, kind: u8, flags: u8, id: u32, mut payload: &[u8]) -> Result<(), Violation> {
        match kind {
            DATA => self.on_data(flags, id, payload)?,
            HEADERS => {
                self.block.1 = flags & END_STREAM != 0;
                let priority_bytes = if flags & PRIORITY == 0 { 0 } else { 5 };
                self.on_headers(flags, id, unpadded(flags, payload)?.get(priority_bytes..).ok_or(SHORT)?)?;
            }
            CONTINUATION => self.on_headers(flags, id, payload)?,
            RST_STREAM => {
                if let Some(stream) = self.streams.get_mut(&id) {
                    (stream.unsent, stream.is_last) = (Bytes::new(), true);
                    stream.fail(CallError::new("stream_reset"));
                }
            }
            SETTINGS if flags & ACK == 0 => self.on_settings(payload),
            PING if flags & ACK == 0 => put_frame(&mut self.out, PING, ACK, 0, payload),
            GOAWAY => {
                self.close(payload.try_get_u32().or(Err(SHORT))?, &"the server accepts no more requests");
            }
            WINDOW_UPDATE => {
                let bytes = i64::from(payload.try_get_u32().or(Err(SHORT))?);
                let stream_window = self.streams.get_mut(&id).map(|stream| &mut stream.window);
                if let Some(window) = if id == 0 { Some(&mut self.window) } else { stream_window } {
                    *window = window.saturating_add(bytes);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn on_data(&mut self, flags: u8, id: u32, payload: &[u8]) -> Result<(), Violation> {
        let bytes = u32::try_from(payload.len()).expect("a frame is small");
        self.received_bytes += bytes;
        update_window(&mut self.out, 0, &mut self.received_bytes);
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        stream.received_bytes += bytes;
        if stream.received_bytes > WINDOW_BYTES {
            return Err("the server ignores flow control");
        }
        stream.received.extend_from_slice(unpadded(flags, payload)?);
        stream.is_answered |= flags & END_STREAM != 0;
        stream.wake();
        Ok(())
    }

    fn on_headers(&mut self, flags: u8, id: u32, fragment: &[u8]) -> Result<(), Violation> {
        let (block, ends_stream) = &mut self.block;
        block.extend_from_slice(fragment);
        if block.len() > HEADERS_BYTES_MAX {
            return Err("the headers are not terminated");
        }
        if flags & END_HEADERS == 0 {
            return Ok(());
        }
        // The block of a cancelled stream changes the compression table, too.
        let error = self.status.error(block)?;
        block.clear();
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.error = error.or(stream.error.take());
            stream.is_answered |= *ends_stream;
            stream.wake();
        }
        Ok(())
    }

    fn on_settings(&mut self, payload: &[u8]) {
        self.streams_max.get_or_insert(u32::MAX);
        for mut setting in payload.as_chunks::<6>().0.iter().map(|setting| &setting[..]) {
            match (setting.get_u16(), setting.get_u32()) {
                (MAX_CONCURRENT_STREAMS, streams) => self.streams_max = Some(streams),
                (INITIAL_WINDOW_SIZE, bytes) => {
                    let more = i64::from(bytes) - self.first_stream_window;
                    self.first_stream_window = bytes.into();
                    for stream in self.streams.values_mut() {
                        stream.window = stream.window.saturating_add(more);
                    }
                }
                _ => {}
            }
        }
        put_frame(&mut self.out, SETTINGS, ACK, 0, &[]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{ProptestConfig, any, prop, proptest};

    use super::super::Dialect;
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn no_frame_of_a_server_causes_a_panic(
            frames in vec((0..10_u8, any::<u8>(), 0..4_u32, vec(any::<u8>(), 0..14)), 1..8),
        ) {
            let mut session = Http2Session::new(StatusReader::new(Dialect::Grpc));
            let id = session.open(b"", true).unwrap();
            session.send(id, vec![0; 70_000].into(), true);
            for (kind, flags, id, payload) in frames {
                let mut input = BytesMut::new();
                put_frame(&mut input, kind, flags, id, &payload);
                let _ = session.receive(&mut input);
            }
        }
    }
}
