//! Header blocks (RFC 7541): those of requests, and the status in those of answers.

use kuberaft_client::client::Endpoint;
use loona_hpack::Decoder;
use loona_hpack::encoder::encode_integer;

use super::Dialect;
use super::session::Violation;
use crate::CallError;

/// The size of the compression table unless a setting changes it.
const TABLE_BYTES: usize = 4096;
// Entries of the static table (appendix A), and the bit that makes a complete field of an entry.
const AUTHORITY: u8 = 1;
const METHOD: u8 = 2;
const METHOD_POST: u8 = 3;
const PATH: u8 = 4;
const SCHEME_HTTP: u8 = 6;
const SCHEME_HTTPS: u8 = 7;
const STATUS_200: u8 = 8;
const AUTHORIZATION: u8 = 23;
const CONTENT_TYPE: u8 = 31;
const INDEXED: u8 = 0x80;

/// The header block of a request. It adds nothing to the compression table, so any connection can send it at any time.
/// The path comes last of the pseudo-headers.
pub(super) fn request(dialect: Dialect, endpoint: &Endpoint, method: &str, path: &str) -> Vec<u8> {
    let mut block = if method == "POST" { vec![INDEXED | METHOD_POST] } else { field(METHOD, method) };
    block.push(INDEXED | if endpoint.is_tls { SCHEME_HTTPS } else { SCHEME_HTTP });
    block.extend(field(AUTHORITY, &endpoint.address.to_string()));
    block.extend(field(PATH, path));
    if dialect == Dialect::Grpc {
        block.extend(field(CONTENT_TYPE, "application/grpc"));
        block.extend([vec![0], string("te"), string("trailers")].concat());
    }
    block
}

pub(super) fn authorization(value: &str) -> Vec<u8> {
    field(AUTHORIZATION, value)
}

fn string(text: &str) -> Vec<u8> {
    [&encode_integer(text.len(), 7), text.as_bytes()].concat()
}

fn field(name: u8, value: &str) -> Vec<u8> {
    [encode_integer(name.into(), 4), string(value)].concat()
}

/// Reads the header blocks of one connection, in their order.
pub(super) struct StatusReader(Option<Decoder<'static>>);

impl StatusReader {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self((dialect == Dialect::Grpc).then(|| {
            let mut decoder = Decoder::new();
            decoder.set_max_allowed_table_size(TABLE_BYTES);
            decoder
        }))
    }

    /// The error that a block reports, if any.
    pub(super) fn error(&mut self, block: &[u8]) -> Result<Option<CallError>, Violation> {
        let Some(decoder) = &mut self.0 else {
            // The status is the first field. The others differ in each answer, and decoding them would cost more than the
            // server's work. The body has the code of an error.
            return Ok((block.first() != Some(&(INDEXED | STATUS_200))).then(|| CallError::new("http_error")));
        };
        let (mut code, mut detail) = (None, String::new());
        let read = decoder.decode_with_cb(block, |name, value| match (&*name, &*value) {
            (b":status", b"200") | (b"grpc-status", b"0") => {}
            (b":status", _) => code = Some("http_error".to_owned()),
            (b"grpc-status", status) => code = Some(code_name(tonic::Code::from_bytes(status))),
            (b"grpc-message", text) => {
                detail = percent_encoding::percent_decode(text).decode_utf8_lossy().into();
            }
            _ => {}
        });
        read.or(Err("the headers cannot be decoded"))?;
        Ok(code.map(|code| CallError { code, detail }))
    }
}

/// gRPC's name of a code in the form of our own codes: `DeadlineExceeded` is `deadline_exceeded`.
fn code_name(code: tonic::Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}
