//! Splits a stream of JSON into its objects, one at a time, whatever the layout:
//!
//! ```text
//! {"key": …}                   [{"key": …},            {"header": …, "kvs": [{"key": …}, {"key": …}], "count": 2}
//! {"key": …}                    {"key": …}]
//! lines, indented or not       an array                an envelope with an array in a known field
//! ```
//!
//! This only matches brackets; `serde_json` parses each object. So memory is bounded by the longest object, and each object
//! knows its line. An envelope follows its objects as one more record, with the array left empty.

use std::io::{self, Read};

use kuberaft_client::internal::EncodingError;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::decoded::{Decoded, DecodedBytes};
use super::json::cause;

const BOM: &[u8] = b"\xef\xbb\xbf";

/// Why the next object cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum JsonRecordError {
    /// Reading failed.
    #[error("{0}")]
    Read(#[from] io::Error),
    /// The message follows the name of the input.
    #[error(transparent)]
    Encoding(#[from] EncodingError),
    /// The text is not JSON, or not what was expected.
    #[error("{what}")]
    Content { line: u64, what: String },
}

/// The text of one object.
#[derive(Debug, Default)]
pub struct JsonRecord {
    pub text: Vec<u8>,
    /// Where it begins, from 1.
    pub line: u64,
    /// It is an element of an envelope's array.
    pub is_enveloped: bool,
    /// Bytes before it in its line.
    offset: usize,
}

impl JsonRecord {
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, JsonRecordError> {
        serde_json::from_slice(&self.text).map_err(|error| {
            let what = cause(&error);
            let what = match error.line() {
                0 | 1 => format!("{what}, at column {}", self.offset + error.column()),
                line => format!("{what}, at line {} column {}", self.line + line as u64 - 1, error.column()),
            };
            JsonRecordError::Content { line: self.line, what }
        })
    }
}

/// What surrounds the next object.
enum Container {
    Nothing,
    Array,
    /// The array of this envelope, which is read up to the array's `[`.
    Envelope(JsonRecord),
}

/// The objects of a stream.
pub struct JsonRecords<R> {
    bytes: DecodedBytes<R>,
    /// The field of an envelope that holds its objects, in quotes.
    field: String,
    record_bytes_max: usize,
    container: Container,
    line: u64,
    /// Bytes of the line that have been read.
    offset: usize,
}

impl<R: Read> JsonRecords<R> {
    /// An object with an array in `field` is an envelope.
    pub fn new(from: R, field: &str, record_bytes_max: usize) -> Self {
        Self {
            bytes: DecodedBytes::new(from),
            field: format!("\"{field}\""),
            record_bytes_max,
            container: Container::Nothing,
            line: 1,
            offset: 0,
        }
    }

    /// Returns the next object, or `None` at the end.
    #[expect(clippy::should_implement_trait, reason = "a read can fail before its end is known")]
    pub fn next(&mut self) -> Result<Option<JsonRecord>, JsonRecordError> {
        loop {
            let byte = self.byte()?;
            // Files that were joined have a byte order mark each.
            if byte == Some(BOM[0]) && [self.byte()?, self.byte()?] == [Some(BOM[1]), Some(BOM[2])] {
                continue;
            }
            let record = match (byte, &self.container) {
                (None, Container::Nothing) => return Ok(None),
                (None, _) => return Err(self.wrong("the text ends inside an array: it is incomplete")),
                (Some(b' ' | b'\t' | b'\r' | b'\n' | b'\x0c' | b','), _) => continue,
                (Some(b'['), Container::Nothing) => {
                    self.container = Container::Array;
                    continue;
                }
                (Some(b']'), Container::Array | Container::Envelope(_)) => {
                    let closed = std::mem::replace(&mut self.container, Container::Nothing);
                    let Container::Envelope(mut envelope) = closed else { continue };
                    envelope.text.push(b']');
                    envelope
                }
                (Some(b'{'), container) => {
                    let is_enveloped = matches!(container, Container::Envelope(_));
                    JsonRecord { text: vec![b'{'], line: self.line, is_enveloped, offset: self.offset - 1 }
                }
                (Some(byte), _) if byte.is_ascii_control() => {
                    return Err(self.wrong("this is not text; if the file is compressed, decompress it"));
                }
                _ => return Err(self.wrong(&format!("expected a JSON object, at column {}", self.offset))),
            };
            if let Some(record) = self.complete(record)? {
                return Ok(Some(record));
            }
        }
    }

    /// Reads to the end of an object that is open. `None`: it is an envelope, and its array has begun.
    fn complete(&mut self, mut record: JsonRecord) -> Result<Option<JsonRecord>, JsonRecordError> {
        let (mut depth, mut is_in_string, mut is_escaped) = (1_usize, false, false);
        while depth > 0 {
            // The parser says what is wrong with an object that is cut short.
            let Some(byte) = self.byte()? else { break };
            if record.text.len() == self.record_bytes_max {
                return Err(self.too_long(&record));
            }
            let opens_envelope =
                byte == b'[' && depth == 1 && !is_in_string && self.names_field(&record.text);
            record.text.push(byte);
            match byte {
                _ if opens_envelope => {
                    self.container = Container::Envelope(record);
                    return Ok(None);
                }
                b'\n' if is_in_string => break,
                _ if is_escaped => is_escaped = false,
                b'\\' if is_in_string => is_escaped = true,
                b'"' => is_in_string = !is_in_string,
                b'{' | b'[' if !is_in_string => depth += 1,
                b'}' | b']' if !is_in_string => depth -= 1,
                _ => {}
            }
        }
        Ok(Some(record))
    }

    /// Whether an object at the top level has just named the field of an envelope.
    fn names_field(&self, text: &[u8]) -> bool {
        let name = text.trim_ascii_end().strip_suffix(b":").map(<[u8]>::trim_ascii_end);
        matches!(self.container, Container::Nothing)
            && name.is_some_and(|name| name.ends_with(self.field.as_bytes()))
    }

    /// An object that lacks its `}` swallows those behind it. That mistake matters more than the length.
    fn too_long(&self, record: &JsonRecord) -> JsonRecordError {
        let is_malformed =
            serde_json::from_slice::<IgnoredAny>(&record.text).is_err_and(|error| !error.is_eof());
        let malformed = is_malformed.then(|| record.parse::<IgnoredAny>().err()).flatten();
        malformed.unwrap_or_else(|| JsonRecordError::Content {
            line: record.line,
            what: format!("the object is longer than {} bytes", self.record_bytes_max),
        })
    }

    fn wrong(&self, what: &str) -> JsonRecordError {
        JsonRecordError::Content { line: self.line, what: what.to_owned() }
    }

    fn byte(&mut self) -> Result<Option<u8>, JsonRecordError> {
        let byte = match self.bytes.next()? {
            Decoded::Byte(0) | Decoded::Malformed => return Err(EncodingError { line: self.line }.into()),
            Decoded::Byte(byte) => Some(byte),
            Decoded::End => None,
        };
        if byte == Some(b'\n') {
            (self.line, self.offset) = (self.line + 1, 0);
        } else {
            self.offset += 1;
        }
        Ok(byte)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Each object behind its line, with `*` if it is enveloped; then the error, if there is one.
    fn split(text: &[u8]) -> String {
        let mut seen = Vec::new();
        let mut records = JsonRecords::new(text, "kvs", 60);
        let ended = (|| {
            while let Some(record) = records.next()? {
                let mark = if record.is_enveloped { "*" } else { "" };
                seen.push(format!("{}{mark} {}", record.line, record.parse::<Value>()?));
            }
            Ok(())
        })();
        match ended {
            Ok(()) => {}
            Err(JsonRecordError::Content { line, what }) => seen.push(format!("{line}! {what}")),
            Err(error) => seen.push(error.to_string()),
        }
        seen.join("; ")
    }

    #[test]
    fn objects_are_found_in_lines_arrays_and_envelopes() {
        for (text, seen) in [
            ("", ""),
            ("{\"a\":1}\r\n\r\n\u{feff}{\"a\":2}", r#"1 {"a":1}; 3 {"a":2}"#),
            ("{\n  \"a\": [1]\n}\n{\n}\n", r#"1 {"a":[1]}; 4 {}"#),
            ("[\n{\"a\":1},\n{\"a\":2}\n]\n[]", r#"2 {"a":1}; 3 {"a":2}"#),
            (r#"{"a":"}]\"{\\"}{}"#, r#"1 {"a":"}]\"{\\"}; 1 {}"#),
            (
                r#"{"a":{},"kvs" : [{"b":1},{"kvs":[]}],"z":2}"#,
                r#"1* {"b":1}; 1* {"kvs":[]}; 1 {"a":{},"kvs":[],"z":2}"#,
            ),
        ] {
            assert_eq!(split(text.as_bytes()), seen, "{text}");
        }
        let long = format!("{{\"kvs\":[{}{{}}]}}", "{},".repeat(99));
        assert_eq!(split(long.as_bytes()).matches('*').count(), 100, "the limit is for each object");
    }

    #[test]
    fn a_mistake_is_reported_with_its_line() {
        let unclosed = format!("{{\"a\":1\n{}", "{\"a\":2}\n".repeat(20));
        let long = format!("{{\"a\":\"{}\"}}", "x".repeat(60));
        let cases: [(&[u8], _); 11] = [
            (b"\x1f\x8b\x08\0", "1! this is not text; if the file is compressed"),
            (b"\xff\xfe{\0}\0\n\0{\0\"\0\x3d\xd8\"\0", "1 {}; is not UTF-8: line 2 "),
            (b"{\0}\0", "is not UTF-8: line 1 "),
            (b"{}\noops\n{}", "1 {}; 2! expected a JSON object, at column 1"),
            (b"[{},\n", "1 {}; 2! the text ends inside an array"),
            (b"{\"kvs\":[{}", "1* {}; 1! the text ends inside an array"),
            (b"{} {\"a\" 1}", "1 {}; 1! expected `:`, at column 9"),
            (b"{\"a\":\"x\n{}", "1! control character"),
            (b"{}\n{\"a\":\"\xfc\"}", "1 {}; is not UTF-8: line 2 "),
            (unclosed.as_bytes(), "1! expected `,` or `}`, at line 2 column 1"),
            (long.as_bytes(), "1! the object is longer than 60 bytes"),
        ];
        for (text, start) in cases {
            assert!(split(text).starts_with(start), "{}", split(text));
        }
    }
}
