//! The layout of a secret file: text with a secret or a comment in each line, or one binary secret.
//!
//! The choice between the two decides which bytes the keys derive from. So it is made here, not by the decoder of other text files,
//! and must never change.

use std::borrow::Cow;

use encoding_rs::{UTF_16BE, UTF_16LE};

use super::{SECRET_BYTES_MIN, SECRET_TEXT_MIN, SecretError};

const BOM: &[u8] = b"\xef\xbb\xbf";
/// Most secrets in one file: the one in use, and those that are being replaced.
const SECRETS_MAX: usize = 4;
/// Fewest different bytes of a secret: 32 random bytes have 25 or more with a probability of 1 − 10⁻⁹.
const DIFFERENT_BYTES_MIN: usize = 12;

/// What a secret file holds.
pub(super) struct SecretFile {
    /// At least one; the first one signs.
    pub(super) secrets: Vec<Vec<u8>>,
    /// What the operator should know about it.
    pub(super) warning: Option<&'static str>,
}

impl SecretFile {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, SecretError> {
        if let Some(text) = as_text(bytes) {
            let lines = text.split(|byte| *byte == b'\n').map(trim).filter(|line| !line.is_empty());
            let (comments, secrets): (Vec<_>, Vec<_>) = lines.partition(|line| is_comment(line));
            if secrets.iter().all(|secret| is_plain(secret)) {
                match check(&secrets, SECRET_TEXT_MIN, "characters") {
                    Ok(()) => {
                        let warning = warning(&secrets);
                        let secrets = secrets.into_iter().map(<[u8]>::to_vec).collect();
                        return Ok(Self { secrets, warning });
                    }
                    // One binary secret in 256 begins with `#`, and is no comment for that.
                    Err(_) if !is_plain(bytes) && (comments.is_empty() || !is_readable(bytes, &text)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        check(&[bytes], SECRET_BYTES_MIN, "bytes")?;
        Ok(Self { secrets: vec![bytes.to_vec()], warning: None })
    }
}

/// Returns the bytes as UTF-8, without checking them, or `None` if they cannot be text.
fn as_text(bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
    let (encoding, units) = match bytes {
        // UTF-32 and gzip.
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=127, 0, 0, 0, ..]
        | [0, 0, 0, 1..=127, ..]
        | [0x1f, 0x8b, ..] => return None,
        [0xff, 0xfe, units @ ..] | units @ [1..=127, 0, ..] => (UTF_16LE, units),
        [0xfe, 0xff, units @ ..] | units @ [0, 1..=127, ..] => (UTF_16BE, units),
        _ => return Some(bytes.strip_prefix(BOM).unwrap_or(bytes).into()),
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(units)?;
    Some(text.into_owned().into_bytes().into())
}

/// Files that were joined have a byte order mark each.
fn trim(line: &[u8]) -> &[u8] {
    line.strip_prefix(BOM).unwrap_or(line).trim_ascii()
}

/// A secret in base64 may begin with `//`, but has no space.
fn is_comment(line: &[u8]) -> bool {
    line.starts_with(b"#") || ((line.starts_with(b"//") || line.starts_with(b";")) && line.contains(&b' '))
}

fn is_plain(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
}

/// Whether a person wrote this: it is valid UTF-8, or nine tenths of its decoded `text` are plain ASCII. Of random bytes,
/// four tenths are.
fn is_readable(bytes: &[u8], text: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok()
        || text.chunks(1).filter(|byte| is_plain(byte)).count() * 10 >= text.len() * 9
}

fn warning(secrets: &[&[u8]]) -> Option<&'static str> {
    secrets.iter().any(|secret| secret.contains(&b' ')).then_some(
        "has a line with spaces, and the whole line is used as a secret. If it is meant as a comment, start \
         it with `#`",
    )
}

fn check(secrets: &[&[u8]], needed: usize, unit: &'static str) -> Result<(), SecretError> {
    if secrets.is_empty() {
        return Err(SecretError::Empty);
    }
    if secrets.len() > SECRETS_MAX {
        return Err(SecretError::TooMany(secrets.len()));
    }
    for (at, secret) in secrets.iter().enumerate() {
        let number = at + 1;
        if secret.len() < needed {
            return Err(SecretError::Short { number, found: secret.len(), needed, unit });
        }
        let mut different = secret.to_vec();
        different.sort_unstable();
        different.dedup();
        if different.len() < DIFFERENT_BYTES_MIN {
            return Err(SecretError::NotRandom(number));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "//EyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=";
    const NOTE: &str = "made on Monday by the platform team, do not share this file";

    fn secrets(bytes: &[u8]) -> Result<Vec<Vec<u8>>, SecretError> {
        SecretFile::parse(bytes).map(|file| file.secrets)
    }

    #[test]
    fn a_comment_is_never_a_secret() {
        let comments =
            [format!("# {NOTE}"), format!(" // {NOTE}"), format!("; {NOTE}"), format!("# f\u{fc}r {NOTE}")];
        let latin1 = [b"# f\xfcr ", NOTE.as_bytes()].concat();
        for comment in comments.iter().map(String::as_bytes).chain([&latin1[..], b"#"]) {
            for lines in [[comment, SECRET.as_bytes()], [SECRET.as_bytes(), comment]] {
                assert_eq!(secrets(&lines.join(&b'\n')), Ok(vec![SECRET.into()]));
            }
            assert_eq!(secrets(comment), Err(SecretError::Empty));
            let padded = secrets(&[comment, b"\nsesame"].concat());
            assert!(matches!(padded, Err(SecretError::Short { found: 6, .. })), "{padded:?}");
        }
    }

    #[test]
    fn the_secret_is_the_same_however_it_was_saved() {
        let windows = format!("\u{feff}# {NOTE}\r\n{SECRET}\r\n");
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [windows.as_bytes(), &utf16, &utf16[2..]] {
            assert_eq!(secrets(bytes), Ok(vec![SECRET.into()]));
        }
    }

    #[test]
    fn a_binary_secret_stays_whole_whatever_it_begins_with() {
        for start in [&b"#"[..], b"\xff\xfe#\0", b"\xef\xbb\xbf#", b"#\0", b"\x1f\x8b", b"\n#"] {
            let bytes: Vec<u8> = start.iter().copied().chain(110..142).collect();
            assert_eq!(secrets(&bytes), Ok(vec![bytes]));
        }
    }

    #[test]
    fn a_file_that_may_be_misunderstood_gets_a_warning() {
        let warning = |text: String| SecretFile::parse(text.as_bytes()).unwrap().warning.unwrap_or_default();
        assert!(warning(format!("{SECRET}\n{NOTE}")).starts_with("has a line with spaces"));
        assert_eq!(warning(format!("# Monday\n{SECRET}\n# {NOTE}")), "");
    }
}
