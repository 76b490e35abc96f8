//! The keys of the load: a prefix and a number. All have one length, so a client changes the key of an encoded request.

/// What all keys begin with.
pub(super) const PREFIX: &str = "bench-";
/// The first key after them.
pub(super) const END: &str = "bench.";
/// The key of number 0.
pub(super) const FIRST: &str = "bench-0000000000";

/// The key of a number below 10¹⁰.
pub(super) fn of(mut number: u64) -> [u8; FIRST.len()] {
    let mut key = [0; FIRST.len()];
    key.copy_from_slice(FIRST.as_bytes());
    for digit in key[PREFIX.len()..].iter_mut().rev() {
        *digit += u8::try_from(number % 10).expect("a remainder of 10 is below 10");
        number /= 10;
    }
    key
}

/// The number of a key of the load.
pub(super) fn number_of(key: &[u8]) -> Option<u64> {
    let name = key.strip_prefix(PREFIX.as_bytes())?.rsplit(|byte| *byte == b'/').next()?;
    std::str::from_utf8(name).ok()?.parse().ok()
}

/// An encoded request with a place for a key.
pub(super) struct RequestTemplate {
    bytes: Vec<u8>,
    key_at: usize,
}

impl RequestTemplate {
    /// `encode` makes a request of a target in kuberaft's HTTP API.
    pub(super) fn new(query: &str, encode: impl FnOnce(&str) -> Vec<u8>) -> Self {
        let bytes = encode(&format!("/v1/kv/{FIRST}{query}"));
        let key_at = bytes.windows(FIRST.len()).position(|part| part == FIRST.as_bytes());
        Self { key_at: key_at.expect("a request holds its target"), bytes }
    }

    /// The request for the key of this number.
    pub(super) fn with(&mut self, number: u64) -> &[u8] {
        self.bytes[self.key_at..][..FIRST.len()].copy_from_slice(&of(number));
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_patched_in_place() {
        let mut request = RequestTemplate::new("?q", |target| format!("GET {target} end").into_bytes());
        request.with(9_876_543_210);
        assert_eq!(request.with(42), b"GET /v1/kv/bench-0000000042?q end");
    }

    #[test]
    fn only_keys_of_the_load_have_a_number() {
        assert_eq!(number_of(&of(3)), Some(3));
        assert_eq!((number_of(b"quiet-1-2"), number_of(b"bench-x")), (None, None));
    }
}
