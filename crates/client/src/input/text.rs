//! Text as editors and shells save it: UTF-8 with or without a byte order mark, or UTF-16.
//!
//! Latin-1 is named in the error and not read. Its bytes look like those of every other 8-bit code page, so a guess could
//! store the wrong letters in silence.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

/// The byte order mark in UTF-8.
pub const BOM: &[u8] = b"\xef\xbb\xbf";
/// Bytes at the start of a text that show its encoding.
const HEAD_BYTES: usize = 4;

/// Text that cannot be decoded. The message follows the name of the input: "the body is UTF-32: …".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    #[error(
        "is not UTF-8: line {line} contains the byte 0x{byte:02X}, which suggests Latin-1 (ISO 8859-1) or \
         Windows-1252; save it as UTF-8, or convert it with `iconv -f WINDOWS-1252 -t UTF-8`"
    )]
    EightBit { line: u64, byte: u8 },
    #[error("looks like UTF-16, but contains an incomplete character: save it as UTF-8")]
    BrokenUtf16,
    #[error("is UTF-32: save it as UTF-8")]
    Utf32,
    #[error("is compressed with gzip: decompress it first")]
    Gzip,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// With the function that makes a code unit of two bytes.
    Utf16(fn([u8; 2]) -> u16),
}

/// Returns the encoding of a text that begins so, and the length of its byte order mark. Without a mark, a zero byte beside
/// the first character gives UTF-16 away, because every format that is read here begins with ASCII (RFC 4627, section 3).
fn detect(head: &[u8]) -> Result<(Encoding, usize), EncodingError> {
    Ok(match head {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [1..=127, 0, 0, 0, ..] | [0, 0, 0, 1..=127, ..] => {
            return Err(EncodingError::Utf32);
        }
        [0x1f, 0x8b, ..] => return Err(EncodingError::Gzip),
        [0xef, 0xbb, 0xbf, ..] => (Encoding::Utf8, BOM.len()),
        [0xff, 0xfe, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
        [0xfe, 0xff, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
        [1..=127, 0, ..] => (Encoding::Utf16(u16::from_le_bytes), 0),
        [0, 1..=127, ..] => (Encoding::Utf16(u16::from_be_bytes), 0),
        _ => (Encoding::Utf8, 0),
    })
}

/// Removes the byte order mark and transcodes UTF-16. Other bytes pass unchecked, for formats that allow any in comments.
pub fn to_utf8(bytes: &[u8]) -> Result<Cow<'_, [u8]>, EncodingError> {
    match detect(bytes)? {
        (Encoding::Utf8, mark) => Ok(bytes[mark..].into()),
        (Encoding::Utf16(unit), mark) => {
            let (pairs, []) = bytes[mark..].as_chunks() else { return Err(EncodingError::BrokenUtf16) };
            let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
            text.map(|text| text.into_bytes().into()).map_err(|_| EncodingError::BrokenUtf16)
        }
    }
}

/// Decodes a whole text. Does not copy UTF-8.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match to_utf8(bytes)? {
        Cow::Borrowed(bytes) => check_utf8(bytes, 1).map(Cow::Borrowed),
        Cow::Owned(bytes) => String::from_utf8(bytes).map(Cow::Owned).map_err(|_| EncodingError::BrokenUtf16),
    }
}

/// Checks a part of a text that begins in `first_line`.
pub(super) fn check_utf8(bytes: &[u8], first_line: u64) -> Result<&str, EncodingError> {
    str::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let lines_before = valid.split(|byte| *byte == b'\n').count() - 1;
        EncodingError::EightBit { line: first_line + lines_before as u64, byte: rest[0] }
    })
}

/// [`to_utf8`] for a stream, byte by byte. An [`EncodingError`] comes inside an [`io::Error`].
pub(super) struct Utf8Bytes<R> {
    from: BufReader<Chain<Cursor<Vec<u8>>, R>>,
    encoding: Encoding,
    /// The rest of a transcoded character, in reverse.
    pending: Vec<u8>,
}

impl<R: Read> Utf8Bytes<R> {
    pub(super) fn new(mut from: R) -> io::Result<Self> {
        let mut head = Vec::new();
        from.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head)?;
        let (encoding, mark) = detect(&head).map_err(io::Error::other)?;
        let from = BufReader::new(Cursor::new(head.split_off(mark)).chain(from));
        Ok(Self { from, encoding, pending: Vec::new() })
    }

    pub(super) fn next(&mut self) -> io::Result<Option<u8>> {
        let Encoding::Utf16(unit) = self.encoding else { return self.raw() };
        if self.pending.is_empty()
            && let Some(first) = self.pair()?.map(unit)
        {
            let is_surrogate = char::from_u32(first.into()).is_none();
            let second = if is_surrogate { self.pair()?.map(unit) } else { None };
            let decoded = char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok);
            let decoded = decoded.ok_or_else(|| io::Error::other(EncodingError::BrokenUtf16))?;
            self.pending.extend(decoded.encode_utf8(&mut [0; 4]).bytes().rev());
        }
        Ok(self.pending.pop())
    }

    fn pair(&mut self) -> io::Result<Option<[u8; 2]>> {
        let Some(first) = self.raw()? else { return Ok(None) };
        let second = self.raw()?.ok_or_else(|| io::Error::other(EncodingError::BrokenUtf16))?;
        Ok(Some([first, second]))
    }

    fn raw(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.from.fill_buf().map(|buffer| buffer.first().copied()) {
                Ok(byte) => {
                    self.from.consume(usize::from(byte.is_some()));
                    return Ok(byte);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "{\"M\u{fc}ller\": \"\u{1f600}\"}\r\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn streamed(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut stream = Utf8Bytes::new(bytes).map_err(|error| error.to_string())?;
        let all: io::Result<Vec<u8>> = std::iter::from_fn(|| stream.next().transpose()).collect();
        all.map_err(|error| error.to_string())
    }

    #[test]
    fn utf8_and_utf16_are_read_with_and_without_a_byte_order_mark() {
        for saved in [SAMPLE.to_owned(), format!("\u{feff}{SAMPLE}")] {
            for bytes in
                [utf16(&saved, u16::to_le_bytes), utf16(&saved, u16::to_be_bytes), saved.into_bytes()]
            {
                assert_eq!(text(&bytes).unwrap(), SAMPLE);
                assert_eq!(streamed(&bytes).unwrap(), SAMPLE.as_bytes());
            }
        }
        assert_eq!((text(b"").unwrap(), streamed(BOM).unwrap()), ("".into(), Vec::new()));
    }

    #[test]
    fn other_encodings_are_named() {
        let latin1 = text(b"a\nM\xfcller").unwrap_err().to_string();
        assert!(latin1.contains("line 2 contains the byte 0xFC, which suggests Latin-1"), "{latin1}");
        let cases: [(&[u8], _); 5] = [
            (b"\xff\xfe\0\0a\0\0\0", EncodingError::Utf32),
            (b"\0\0\0a", EncodingError::Utf32),
            (b"\xff\xfea\0b", EncodingError::BrokenUtf16),
            (b"\xff\xfe\x3d\xd8a\0", EncodingError::BrokenUtf16),
            (b"\x1f\x8b\x08\0", EncodingError::Gzip),
        ];
        for (bytes, error) in cases {
            assert_eq!(text(bytes), Err(error));
            assert_eq!(streamed(bytes), Err(error.to_string()));
        }
    }
}
