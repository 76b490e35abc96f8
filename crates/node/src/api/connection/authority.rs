//! Replaces an `:authority` that the HTTP/2 library would refuse.
//!
//! gRPC clients send their target there, which need not be a host: `a:2379,b:2379` for a list of addresses, a socket's path, or
//! `#initially=[…]`. etcd ignores it. The library resets such a stream before any handler sees it, and has no setting for that.
//!
//! The replacement has the same length, so both ends' HPACK tables (RFC 7541) evict the same entries, and need not be tracked here.
//! A client has one target, so a connection whose first request is in order is not looked at again.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::uri::Authority;
use loona_hpack::huffman::HuffmanDecoder;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::small_frames::{HEAD_BYTES, PAYLOAD_BYTES_MAX, PREFACE, payload_bytes};

const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The place of `:authority` in HPACK's static table, and its two spellings as a literal.
const NAME_INDEX: usize = 1;
const NAME: &[u8] = b":authority";
const HUFFMAN_NAME: &[u8] = b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f";
/// Nine addresses take a fraction of this, and the Huffman decoder is too slow for whatever a client may send.
const VALUE_BYTES_MAX: usize = 1 << 10;
/// A name without a dot would pass the check of hosts, and no domain ends in this.
const REPLACEMENT_END: &[u8] = b".-";

thread_local! {
    /// Building its table took a twentieth of the CPU time of a new connection.
    static HUFFMAN: RefCell<HuffmanDecoder> = RefCell::new(HuffmanDecoder::new());
}

/// A connection in which each unacceptable authority is replaced by a name that is not an allowed host.
pub(super) struct ValidAuthorities<S> {
    stream: S,
    /// `None` once the rest of the connection passes unread.
    rewriter: Option<Box<Rewriter>>,
}

#[derive(Default)]
struct Rewriter {
    /// How much of the preface has come.
    preface_bytes: usize,
    /// The beginning of a frame's head, or of a HEADERS frame.
    held: Vec<u8>,
    /// What is yet to come of a frame that needs no change.
    passing_bytes: usize,
    /// For the library.
    output: Vec<u8>,
    has_replaced: bool,
    is_done: bool,
}

impl<S> ValidAuthorities<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, rewriter: Some(Box::default()) }
    }
}

impl Rewriter {
    /// The library takes a part of the preface for a malformed request of HTTP/1, so it gets that in one piece.
    fn has_output(&self) -> bool {
        !self.output.is_empty() && (self.is_done || self.preface_bytes == PREFACE.len())
    }

    fn feed(&mut self, mut input: &[u8]) {
        while !input.is_empty() && !self.is_done {
            let preface = &PREFACE[self.preface_bytes..];
            if !preface.is_empty() {
                let count = preface.len().min(input.len());
                self.is_done = input[..count] != preface[..count];
                self.preface_bytes += count;
                self.passing_bytes = count;
            }
            let wanted = match self.held.len() {
                _ if self.passing_bytes > 0 => self.passing_bytes,
                ..HEAD_BYTES => HEAD_BYTES - self.held.len(),
                held => HEAD_BYTES + payload_bytes(&self.held) - held,
            };
            let (part, rest) = input.split_at(wanted.min(input.len()));
            input = rest;
            if self.passing_bytes > 0 {
                self.passing_bytes -= part.len();
                self.output.extend_from_slice(part);
            } else {
                self.held.extend_from_slice(part);
                self.release_frame();
            }
        }
        self.output.extend_from_slice(input);
    }

    /// Hands on what is held, once that is a whole HEADERS frame or the head of another one.
    fn release_frame(&mut self) {
        let [_, _, _, kind, _, _, _, _, _, ..] = self.held[..] else { return };
        let length = payload_bytes(&self.held);
        if kind != HEADERS || length > PAYLOAD_BYTES_MAX {
            self.passing_bytes = length;
        } else if self.held.len() < HEAD_BYTES + length {
            return;
        } else {
            self.has_replaced |= self.replace_authority().is_some();
            self.is_done = !self.has_replaced;
        }
        self.output.append(&mut self.held);
    }

    /// Returns `None` if the frame stays as it is. What is malformed is left to the library.
    fn replace_authority(&mut self) -> Option<()> {
        let value = authority_in(&self.held)?;
        let text = self.held.get(value.text.clone()).filter(|text| text.len() <= VALUE_BYTES_MAX)?;
        let text = if value.is_huffman {
            HUFFMAN.with_borrow_mut(|huffman| huffman.decode(text)).ok()?
        } else {
            text.to_vec()
        };
        if Authority::try_from(&*text).is_ok() {
            return None;
        }
        let name = [&vec![b'x'; text.len().checked_sub(REPLACEMENT_END.len())?], REPLACEMENT_END].concat();
        let literal = [loona_hpack::encoder::encode_integer(name.len(), 7), name].concat();
        let replaced = value.start..value.text.end;
        let length = payload_bytes(&self.held) + literal.len() - replaced.len();
        let [_, length @ ..] =
            u32::try_from(length).ok().filter(|_| length <= PAYLOAD_BYTES_MAX)?.to_be_bytes();
        self.held[..length.len()].copy_from_slice(&length);
        self.held.splice(replaced, literal);
        Some(())
    }
}

/// Where a string literal is in its frame.
struct Literal {
    /// Of its length.
    start: usize,
    text: Range<usize>,
    is_huffman: bool,
}

/// Returns the value of the first `:authority` that a HEADERS frame spells out.
fn authority_in(frame: &[u8]) -> Option<Literal> {
    let flags = frame[4];
    let mut block = HeaderBlock { frame, at: HEAD_BYTES };
    if flags & PADDED != 0 {
        block.frame = &frame[..frame.len().checked_sub(usize::from(*frame.get(HEAD_BYTES)?))?];
        block.at += 1;
    }
    if flags & PRIORITY != 0 {
        block.at += PRIORITY_BYTES;
    }
    loop {
        // RFC 7541, 6: an indexed field, a literal with indexing, a size of the table, or a literal without indexing.
        let (prefix_bits, has_value) = match *block.frame.get(block.at)? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let index = block.integer(prefix_bits)?;
        if !has_value {
            continue;
        }
        let is_authority = if index == 0 {
            let name = block.literal()?;
            frame[name.text] == *if name.is_huffman { HUFFMAN_NAME } else { NAME }
        } else {
            index == NAME_INDEX
        };
        let value = block.literal()?;
        if is_authority {
            return Some(value);
        }
    }
}

struct HeaderBlock<'a> {
    frame: &'a [u8],
    at: usize,
}

impl HeaderBlock<'_> {
    fn byte(&mut self) -> Option<usize> {
        self.at += 1;
        self.frame.get(self.at - 1).copied().map(usize::from)
    }

    /// Reads an integer (RFC 7541, 5.1). No length or index in one frame needs more than four further bytes.
    fn integer(&mut self, prefix_bits: u32) -> Option<usize> {
        let prefix_max = (1 << prefix_bits) - 1;
        let mut value = self.byte()? & prefix_max;
        if value < prefix_max {
            return Some(value);
        }
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn literal(&mut self) -> Option<Literal> {
        let start = self.at;
        let is_huffman = *self.frame.get(start)? >= 0x80;
        let length = self.integer(7)?;
        let text = self.at..self.at + length;
        self.at = text.end;
        (self.at <= self.frame.len()).then_some(Literal { start, text, is_huffman })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ValidAuthorities<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, rewriter: slot } = &mut *self;
        let Some(rewriter) = slot else { return Pin::new(stream).poll_read(cx, buffer) };
        // Returning nothing would mean the end of the connection.
        while !rewriter.has_output() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(cx, buffer))?;
            if buffer.filled().len() == before {
                return Poll::Ready(Ok(()));
            }
            rewriter.feed(&buffer.filled()[before..]);
            buffer.set_filled(before);
        }
        let count = rewriter.output.len().min(buffer.remaining());
        buffer.put_slice(&rewriter.output[..count]);
        // A new vector, so that an idle connection keeps no buffer.
        rewriter.output = rewriter.output[count..].to_vec();
        if rewriter.is_done && rewriter.output.is_empty() {
            *slot = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ValidAuthorities<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{ProptestConfig, any, proptest};

    use super::*;

    const GET: &[u8] = b"\x82\x86\x84";
    /// `a:1,b:2` in Huffman's code.
    const HUFFMAN_LIST: &[u8] = b"\x86\x1d\xc0\xfd\x47\x70\x5f";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u64).to_be_bytes()[5..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    fn rewritten(input: &[u8], read_bytes: usize) -> Rewriter {
        let mut rewriter = Rewriter::default();
        input.chunks(read_bytes).for_each(|read| rewriter.feed(read));
        rewriter
    }

    #[test]
    fn each_spelling_of_a_list_is_replaced_however_the_reads_split_it() {
        let huffman_name = [b"\x00\x88", HUFFMAN_NAME].concat();
        for name in [&b"\x41"[..], b"\x01", b"\x11", b"\x40\x0a:authority", &huffman_name] {
            for value in [b"\x07a:1,b:2", HUFFMAN_LIST] {
                let connection = |value: &[u8]| {
                    let block = [b"\x3f\xe1\x1f", GET, b"\x00\x01a\x01b", name, value, b"\xbe"].concat();
                    let padded = [b"\x02prior", &block[..], b"\0\0"].concat();
                    let frames = [frame(HEADERS, 4, &block), frame(0, 0, b"\x41\x07a:1,b:2")].concat();
                    [PREFACE, &frame(4, 0, b""), &frames, &frame(HEADERS, PADDED | PRIORITY, &padded)]
                        .concat()
                };
                for read_bytes in [1, 7, usize::MAX] {
                    assert_eq!(rewritten(&connection(value), read_bytes).output, connection(b"\x07xxxxx.-"));
                }
            }
        }
    }

    #[test]
    fn other_connections_pass_unread_after_their_first_request() {
        let request = |authority: &[u8]| frame(HEADERS, 4, &[GET, b"\x41\x07", authority].concat());
        for input in
            [[PREFACE, &request(b"a.b:123"), &request(b"a:1,b:2")].concat(), b"PUT / HTTP/1.1".into()]
        {
            let rewriter = rewritten(&input, 5);
            assert!(rewriter.is_done);
            assert_eq!(rewriter.output, input);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_header_block_leaves_a_whole_frame(flags: u8, has_name: bool, rest in vec(any::<u8>(), 0..40)) {
            let block = [&b"\x41\x83"[..usize::from(has_name) * 2], &rest].concat();
            let output = rewritten(&[PREFACE, &frame(HEADERS, flags, &block)].concat(), 3).output;
            let frame = output.strip_prefix(PREFACE).unwrap();
            assert_eq!(frame.len(), HEAD_BYTES + payload_bytes(frame));
        }
    }
}
