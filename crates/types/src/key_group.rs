//! Guesses from its name which keys a key belongs with.

const KUBERNETES: &[u8] = b"/registry/";

/// Returns the prefix that `key` is grouped by, among the keys that share its first `shared` bytes.
///
/// That is its resource for a key of Kubernetes. Any other ends with the next `/` or `:` or, without one, before its number.
#[must_use]
pub fn key_group(key: &[u8], shared: usize) -> &[u8] {
    if let Some(resource) = resource_of(key).filter(|resource| resource.len() > shared) {
        return resource;
    }
    // A separator at the very start, as in `/app/a`, would put all keys into one group.
    let from = key.len().min(shared + 1);
    let rest = &key[from..];
    let separator = rest.iter().position(|byte| matches!(byte, b'/' | b':'));
    let end = separator.map(|at| at + 1).or_else(|| rest.iter().position(u8::is_ascii_digit));
    &key[..from + end.unwrap_or(rest.len())]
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
            ("color", 0, "color"),
            ("app/", 4, "app/"),
            ("", 0, ""),
        ] {
            assert_eq!(key_group(key.as_bytes(), shared), group.as_bytes(), "{key}");
        }
    }
}
