//! Reads what is needed in memory as a whole: passwords, tokens, keys, certificates and configuration.
#![allow(clippy::missing_errors_doc, reason = "public only for the workspace")]

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Leaves room for the largest access document in UTF-16. More is a mistake, such as the path of a backup.
pub const SMALL_FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file of up to [`SMALL_FILE_BYTES_MAX`]. Decode it with [`text`].
pub fn small_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    small_input(File::open(path)?)
}

/// Reads up to [`SMALL_FILE_BYTES_MAX`], and fails if there is more.
pub fn small_input(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Pipes and devices have no size to check beforehand.
    from.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > SMALL_FILE_BYTES_MAX {
        let message =
            format!("it is larger than {} MiB; check that it is the right file", SMALL_FILE_BYTES_MAX >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Bytes that are no text. The message follows the name of the input: "the body is not UTF-8: …".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "is not UTF-8: line {line} has a byte that is not text. If it is Latin-1, UTF-32, or UTF-16 without a byte order mark, \
     save it as UTF-8; if it is compressed, decompress it"
)]
pub struct EncodingError {
    /// From 1.
    pub line: u64,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. It does not copy UTF-8.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without a mark is valid UTF-8 with a NUL after each letter, and would pass as a different password.
    if !has_errors && !text.contains('\0') {
        return Ok(text);
    }
    let valid = text.split(['\0', char::REPLACEMENT_CHARACTER]).next().unwrap_or_default();
    Err(EncodingError { line: valid.split('\n').count() as u64 })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "{\"M\u{fc}ller\": \"\u{1f600}\u{fffd}\"}\r\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let marked = format!("\u{feff}{SAMPLE}");
        for bytes in
            [utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into(), SAMPLE.into()]
        {
            assert_eq!(text(&bytes).unwrap(), SAMPLE);
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        assert_eq!(text(b"a\nM\xfcller"), Err(EncodingError { line: 2 }));
        for bytes in [
            &b"p\0w\0"[..],
            b"\xff\xfe\0\0a\0\0\0",
            b"\xff\xfea\0b",
            b"\xff\xfe\x3d\xd8a\0",
            b"\x1f\x8b\x08\0",
        ] {
            assert_eq!(text(bytes), Err(EncodingError { line: 1 }), "{bytes:?}");
        }
    }
}
