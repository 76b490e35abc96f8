//! Compresses the large values of a write, once, on the member that takes the request.

use bytes::Bytes;
use kuberaft_core::kv::{COMPRESSION_LEVEL, Submission, compress_entry};
use kuberaft_runtime::driver::Handle;
use tokio::task::spawn_blocking;

/// A smaller value gains too little for the attempt: a Kubernetes Lease of 500 bytes shrinks by a fifth.
const VALUE_BYTES_MIN: usize = 1 << 10;
/// So much takes an I/O thread about 0.1 ms, which is less than handing it to another thread and back costs under load.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// Returns whether an entry is worth passing to [`compressed`].
pub(in crate::service) fn may_compress(is_enabled: bool, replica: &Handle, encoded: &Bytes) -> bool {
    encoded.len() >= VALUE_BYTES_MIN && is_enabled && replica.feature_level() >= COMPRESSION_LEVEL
}

/// Returns the entry to propose. It replaces `encoded`, and is no larger, so what the request is charged covers it.
pub(in crate::service) async fn compressed(encoded: Bytes) -> Bytes {
    let smaller = if encoded.len() <= INLINE_BYTES_MAX {
        compress_entry(&encoded, VALUE_BYTES_MIN)
    } else {
        let encoded = encoded.clone();
        // The task only fails while the runtime stops.
        spawn_blocking(move || compress_entry(&encoded, VALUE_BYTES_MIN)).await.ok().flatten()
    };
    smaller.unwrap_or(encoded)
}

/// The reverse of [`compressed`], for an entry that came before the cluster's level had risen. That may yet be undone by an election.
pub(super) fn uncompressed(entry: &Bytes) -> Option<Bytes> {
    Submission::decode(entry).ok().map(|submission| submission.encode())
}
