//! Which keys a request is about.

use bytes::Bytes;

/// One key, or all in a range. No key is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// This one.
    One(Bytes),
    /// From one key on to just before another one; none if that is not above the first.
    Range {
        /// The first key.
        from: Bytes,
        /// The first key behind the range.
        to: Bytes,
    },
    /// All from this one on.
    From(Bytes),
}

impl Keys {
    /// All keys that begin so; all at all for an empty prefix.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        let from = if prefix.is_empty() { Bytes::from_static(&[0]) } else { Bytes::copy_from_slice(prefix) };
        // The next prefix of the same length or, behind 0xff, of a shorter one.
        let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else { return Self::From(from) };
        let mut to = prefix[..=last].to_vec();
        to[last] += 1;
        Self::Range { from, to: to.into() }
    }

    /// The lowest key that can be among them.
    #[must_use]
    pub fn first(&self) -> &Bytes {
        let (Self::One(first) | Self::Range { from: first, .. } | Self::From(first)) = self;
        first
    }

    /// Memory that they take, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::One(first) | Self::From(first) => first.len(),
            Self::Range { from, to } => from.len() + to.len(),
        }
    }

    /// The prefix, if these are all keys that begin so.
    #[must_use]
    pub fn as_prefix(&self) -> Option<Bytes> {
        let first = if *self == Self::prefix(&[]) { Bytes::new() } else { self.first().clone() };
        (Self::prefix(&first) == *self).then_some(first)
    }

    /// Whether a key is among them.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(one) => one == key,
            Self::Range { from, to } => from <= key && key < &to[..],
            Self::From(from) => from <= key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_of_any_bytes_has_the_keys_that_begin_so() {
        let keys: [&[u8]; 9] =
            [b"\0", b"a", b"a\0", b"a\xff", b"a\xff\xff", b"b", b"\xff", b"\xff\0", b"\xff\xff\xff"];
        for prefix in [&b""[..], b"\0", b"a", b"a\xff", b"a\xff\xff", b"\xff", b"\xff\xff"] {
            let prefixed = Keys::prefix(prefix);
            for key in keys {
                assert_eq!(prefixed.contains(key), key.starts_with(prefix), "{key:?} of {prefix:?}");
            }
        }
    }
}
