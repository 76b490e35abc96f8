//! Guesses from its name which keys a key belongs with.

const KUBERNETES: &[u8] = b"/registry/";

const SEPARATOR: u8 = 1;
const NOT_PLAIN: u8 = 1 << 1;
/// It joins the words of a name.
const JOINT: u8 = 1 << 2;
const DIGIT: u8 = 1 << 3;
const NOT_HEXADECIMAL: u8 = 1 << 4;

/// The kinds of each byte. Every request's key is grouped, and comparing its bytes would cost three times as much.
const KINDS: [u8; 256] = {
    let mut kinds = [NOT_PLAIN | NOT_HEXADECIMAL; 256];
    let mut byte = b' ';
    while byte <= b'~' {
        kinds[byte as usize] = match byte {
            b'/' | b':' => SEPARATOR | NOT_HEXADECIMAL,
            b'-' | b'_' | b'.' | b'|' | b'#' => JOINT,
            b'0'..=b'9' => DIGIT,
            b'a'..=b'f' | b'A'..=b'F' => 0,
            _ => NOT_HEXADECIMAL,
        };
        byte += 1;
    }
    kinds
};

fn find(bytes: &[u8], kinds: u8) -> Option<usize> {
    bytes.iter().position(|byte| KINDS[usize::from(*byte)] & kinds != 0)
}

/// Returns the prefix that `key` is grouped by, among the keys that share its first `shared` bytes.
///
/// That is its resource for a key of Kubernetes. Any other ends with the next `/` or `:`, or before its binary part, whichever
/// comes first. Without either, it ends before its number, or after its first word.
#[must_use]
pub fn key_group(key: &[u8], shared: usize) -> &[u8] {
    if let Some(resource) = resource_of(key).filter(|resource| resource.len() > shared) {
        return resource;
    }
    // A separator at the very start, as in `/app/a`, would put all keys into one group.
    let shared = shared.min(key.len());
    let from = key.len().min(shared + 1);
    let Some(stop) = find(&key[from..], SEPARATOR | NOT_PLAIN) else {
        return &key[..shared + name_bytes(&key[shared..])];
    };
    if KINDS[usize::from(key[from + stop])] & SEPARATOR != 0 {
        return &key[..=from + stop];
    }
    // A binary first byte is usually the tag of a table.
    let end = match text_bytes(&key[shared..]) {
        0 => from + text_bytes(&key[from..]),
        bytes => shared + bytes,
    };
    match find(&key[from..end], SEPARATOR) {
        Some(at) => &key[..=from + at],
        None if end < key.len() => &key[..end],
        None => &key[..shared + name_bytes(&key[shared..])],
    }
}

/// Returns how many of the first bytes are printable text.
#[must_use]
pub fn text_bytes(bytes: &[u8]) -> usize {
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    valid.find(char::is_control).unwrap_or(valid.len())
}

/// Returns where the ID begins in a text without separators, as in `k8s-17`, `job-af3e`, `user7` or `user_alice`.
fn name_bytes(text: &[u8]) -> usize {
    /// A first word of so many hexadecimal digits is random, as in a UUID. Its first digits tell nothing.
    const RANDOM_DIGITS_MIN: usize = 8;
    let is_id = |start: usize, end: usize, seen: u8| {
        seen & NOT_HEXADECIMAL == 0 && (end - start >= RANDOM_DIGITS_MIN || start > 0 && seen & DIGIT != 0)
    };
    let mut start = 0;
    let mut seen = 0;
    for (at, byte) in text.iter().enumerate() {
        match KINDS[usize::from(*byte)] {
            JOINT if is_id(start, at, seen) => return start,
            JOINT => (start, seen) = (at + 1, 0),
            kind => seen |= kind,
        }
    }
    if is_id(start, text.len(), seen) {
        return start;
    }
    let rest = text.get(1..).unwrap_or_default();
    let end = find(rest, DIGIT).or_else(|| Some(find(rest, JOINT)? + 1));
    end.map_or(text.len(), |end| end + 1)
}

fn resource_of(key: &[u8]) -> Option<&[u8]> {
    let segments = key.strip_prefix(KUBERNETES)?.split_inclusive(|byte| *byte == b'/');
    let mut folders = segments.filter(|segment| segment.ends_with(b"/"));
    let first = folders.next()?;
    // Custom resources lie below their API group, and Services and Endpoints share a folder.
    let second = folders.next().filter(|_| first.contains(&b'.') || first == b"services/");
    Some(&key[..KUBERNETES.len() + first.len() + second.map_or(0, <[u8]>::len)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_by_resource_separator_or_number() {
        for (key, shared, group) in [
            ("/registry/pods/default/web-0", 0, "/registry/pods/"),
            ("/registry/pods/default/web-0", 15, "/registry/pods/default/"),
            ("/registry/cilium.io/ciliumnodes/a", 0, "/registry/cilium.io/ciliumnodes/"),
            ("/registry/services/specs/default/a", 0, "/registry/services/specs/"),
            ("/registry/health", 0, "/registry/"),
            ("/app/jobs/1", 0, "/app/"),
            ("k8s/a", 0, "k8s/"),
            ("session:1:a", 0, "session:"),
            ("app/blob-17", 4, "app/blob-"),
            ("job-af3e", 0, "job-"),
            ("s3sync-17", 0, "s3sync-"),
            ("6f1c2a9e-77b0-4c1d-9e55-0a1b2c3d4e5f", 0, ""),
            ("my-app17", 0, "my-app"),
            ("user_alice", 0, "user_"),
            ("größe/1", 0, "größe/"),
            ("über7", 0, "über"),
            ("color", 0, "color"),
            ("app/", 4, "app/"),
            ("", 0, ""),
        ] {
            assert_eq!(key_group(key.as_bytes(), shared), group.as_bytes(), "{key}");
        }
    }

    #[test]
    fn a_binary_key_is_grouped_by_the_text_before_its_first_binary_byte() {
        for (key, shared, group) in [
            (&b"volume\xfd\x01/\0\0"[..], 0, &b"volume"[..]),
            (b"vol2\xfdA:7", 0, b"vol2"),
            (b"/fs/vol2\xfdA", 4, b"/fs/vol2"),
            (b"t\x80\0\0", 0, b"t"),
            (b"\x01users\0/", 0, b"\x01users"),
            (b"\x02\xff\xfe", 0, b"\x02"),
            (b"app:\xff/", 0, b"app:"),
        ] {
            assert_eq!(key_group(key, shared), group, "{}", key.escape_ascii());
        }
    }
}
