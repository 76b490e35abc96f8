//! The layout of a secret file: text with a secret or a comment in each line, or one binary secret.
//!
//! Earlier releases knew no comments, and took a file that is not plain ASCII (a byte order mark, UTF-16, an umlaut in a
//! comment) as one binary secret. Such a file is text here, but its whole content stays trusted, so that members of both
//! versions can talk. That gives nothing away: the whole content includes the secrets. A comment alone is never trusted.

use super::{SECRET_BYTES_MIN, SECRET_TEXT_MIN, SecretError};
use crate::input;

/// Most secrets in one file: the one in use, and those that are being replaced.
const SECRETS_MAX: usize = 4;
/// Fewest different bytes of a secret: 32 random bytes have 25 or more with a probability of 1 − 10⁻⁹.
const DIFFERENT_BYTES_MIN: usize = 12;

/// What a secret file holds.
pub(super) struct SecretFile {
    /// At least one; the first one signs.
    pub(super) secrets: Vec<Vec<u8>>,
    /// It is text, and members of earlier releases take all of it as one secret.
    pub(super) was_binary: bool,
    /// What the operator should know about it.
    pub(super) warning: Option<&'static str>,
}

impl SecretFile {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, SecretError> {
        if let Ok(text) = input::to_utf8(bytes) {
            let lines = text.split(|byte| *byte == b'\n').map(trim).filter(|line| !line.is_empty());
            let (comments, secrets): (Vec<_>, Vec<_>) = lines.clone().partition(|line| is_comment(line));
            if secrets.iter().all(|secret| is_plain(secret)) {
                let was_binary = !is_plain(bytes);
                match check(&secrets, SECRET_TEXT_MIN, "characters") {
                    Ok(()) => {
                        let first = lines.take(1).find(|line| is_comment(line) && !was_binary);
                        let warning = warning(first, &secrets);
                        let secrets = secrets.into_iter().map(<[u8]>::to_vec).collect();
                        return Ok(Self { secrets, was_binary, warning });
                    }
                    // One binary secret in 256 begins with `#`, and is no comment for that.
                    Err(_) if was_binary && (comments.is_empty() || !is_readable(bytes, &text)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        check(&[bytes], SECRET_BYTES_MIN, "bytes")?;
        Ok(Self { secrets: vec![bytes.to_vec()], was_binary: false, warning: None })
    }
}

/// Files that were joined have a byte order mark each.
fn trim(line: &[u8]) -> &[u8] {
    line.strip_prefix(input::BOM).unwrap_or(line).trim_ascii()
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

fn warning(first_comment: Option<&[u8]>, secrets: &[&[u8]]) -> Option<&'static str> {
    // With a shorter comment, earlier releases did not start.
    if first_comment.is_some_and(|comment| comment.len() >= SECRET_TEXT_MIN) {
        return Some(
            "begins with a comment. A member of an earlier release signs with that line, which this node \
             rejects. If one is still running, move the comment below the secret on all members; no restart \
             is needed",
        );
    }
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
        for bytes in [windows.as_bytes(), &utf16] {
            let file = SecretFile::parse(bytes).unwrap();
            assert_eq!((file.secrets, file.was_binary), (vec![SECRET.into()], true));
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
        assert!(warning(format!("# {NOTE}\n{SECRET}")).starts_with("begins with a comment"));
        assert!(warning(format!("{SECRET}\n{NOTE}")).starts_with("has a line with spaces"));
        assert_eq!(warning(format!("# Monday\n{SECRET}\n# {NOTE}")), "");
    }
}
