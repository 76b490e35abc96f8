//! What the key-value store puts in front of a command: a time, a bound, and the head of a compressed one, each of them optional.

/// Begins the leader's time of day. Like the other two tags, it stands in the place of a command's version.
pub(crate) const TIMED: u8 = 4;
/// Begins a command with compressed values. Its expanded length follows in four bytes.
pub(crate) const COMPRESSED: u8 = 5;
/// Begins the log index after which a write was first tried.
pub(crate) const BOUNDED: u8 = 6;
/// The length of a time or a bound, with its tag.
pub(crate) const PREFIX_BYTES: usize = 1 + 8;

/// Returns the data of an entry without its time and its bound.
#[must_use]
#[inline]
pub(crate) fn without_prefixes(data: &[u8]) -> &[u8] {
    fn skip(data: &[u8], tag: u8) -> &[u8] {
        data.get(PREFIX_BYTES..).filter(|_| data.first() == Some(&tag)).unwrap_or(data)
    }
    skip(skip(data, TIMED), BOUNDED)
}

/// Returns the length that the data of an entry would have without compression.
///
/// Windows, batches and queues count this. A megabyte of zeros takes a hundred bytes in the log, but a megabyte once it is applied.
#[must_use]
#[inline]
pub fn command_bytes(data: &[u8]) -> usize {
    let proposed = without_prefixes(data);
    match proposed.strip_prefix(&[COMPRESSED]).and_then(<[u8]>::first_chunk) {
        Some(expanded) => {
            data.len() - proposed.len() + proposed.len().max(u32::from_le_bytes(*expanded) as usize)
        }
        None => data.len(),
    }
}
