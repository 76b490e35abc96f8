//! Decodes a stream as [`text`](super::text) decodes a file.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use encoding_rs::{Decoder, DecoderResult, UTF_8};

const BUFFER_BYTES: usize = 8 << 10;

/// The bytes of a stream as UTF-8. `encoding_rs_io` would replace a broken character of UTF-16, and so change a value in silence.
pub(super) struct DecodedBytes<R> {
    from: BufReader<R>,
    decoder: Decoder,
    decoded: std::vec::IntoIter<u8>,
    /// What follows `decoded`, if no more text does.
    end: Option<Decoded>,
}

#[derive(Clone, Copy)]
pub(super) enum Decoded {
    Byte(u8),
    Malformed,
    End,
}

impl<R: Read> DecodedBytes<R> {
    pub(super) fn new(from: R) -> Self {
        Self {
            from: BufReader::new(from),
            decoder: UTF_8.new_decoder(),
            decoded: Vec::new().into_iter(),
            end: None,
        }
    }

    pub(super) fn next(&mut self) -> io::Result<Decoded> {
        loop {
            if let Some(next) = self.decoded.next().map(Decoded::Byte).or(self.end) {
                return Ok(next);
            }
            let source = match self.from.fill_buf() {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                source => source?,
            };
            let is_last = source.is_empty();
            let mut decoded = vec![0; BUFFER_BYTES];
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(source, &mut decoded, is_last);
            self.from.consume(read);
            decoded.truncate(written);
            self.decoded = decoded.into_iter();
            self.end = match result {
                DecoderResult::Malformed(..) => Some(Decoded::Malformed),
                DecoderResult::InputEmpty | DecoderResult::OutputFull => is_last.then_some(Decoded::End),
            };
        }
    }
}
