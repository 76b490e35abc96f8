//! Compresses one value into a zstd frame, and expands it again.
//!
//! There is no dictionary, so a frame's size says nothing about other values, and damage to it costs only this one. Another version of
//! the library may make another frame of the same value. So digests, checksums and quotas cover only the value, and whoever needs
//! a frame of a certain length must be prepared not to get it.

use std::sync::{Mutex, PoisonError};

use kuberaft_types::FeatureLevel;
use zstd_safe::{CCtx, DCtx};

/// From this level on, entries, value files, snapshots and backups may hold compressed values.
pub const COMPRESSION_LEVEL: FeatureLevel = FeatureLevel(9);
/// No entry and no chunk of a snapshot expands to more, whatever it claims. It is the size of the largest entry.
pub(in crate::kv) const EXPANDED_BYTES_MAX: usize = 11 << 20;

/// Higher levels save a few percent more of a Kubernetes object, for much more CPU time.
const ZSTD_LEVEL: i32 = 1;
/// A frame must save this part of its value, or it is not worth expanding at every read from the disk.
const SAVED_PART_MIN: usize = 8;
/// More than this many are only needed for a moment, by threads that would otherwise each keep one.
const CONTEXTS_KEPT: usize = 4;

/// Making a context asks the processor for its features, which is slow in a virtual machine. No result depends on what a context has done before.
struct Contexts<C>(Mutex<Vec<C>>);

static COMPRESSORS: Contexts<CCtx<'static>> = Contexts(Mutex::new(Vec::new()));
static EXPANDERS: Contexts<DCtx<'static>> = Contexts(Mutex::new(Vec::new()));

impl<C: Default> Contexts<C> {
    fn with<T>(&self, work: impl FnOnce(&mut C) -> T) -> T {
        let idle = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = idle().pop();
        let mut context = kept.unwrap_or_default();
        let result = work(&mut context);
        let mut idle = idle();
        if idle.len() < CONTEXTS_KEPT {
            idle.push(context);
        }
        result
    }
}

/// Returns the frame of `value`, unless it would save too little.
#[must_use]
pub fn compress(value: &[u8]) -> Option<Vec<u8>> {
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(value.len()));
    let bytes = COMPRESSORS.with(|context| context.compress(&mut frame, value, ZSTD_LEVEL)).ok()?;
    (bytes < value.len() - value.len() / SAVED_PART_MIN).then_some(frame)
}

/// Replaces the content of `value` with that of `frame`. Returns false unless that has exactly `length` bytes.
///
/// It allocates no more than `length`, whatever the frame's own header says: the output is the only window.
#[must_use]
pub(in crate::kv) fn expand(frame: &[u8], length: usize, value: &mut Vec<u8>) -> bool {
    value.clear();
    // A stored value is compressed exactly if it is shorter than its length.
    if frame.len() >= length || length > EXPANDED_BYTES_MAX {
        return false;
    }
    value.reserve_exact(length);
    EXPANDERS.with(|context| context.decompress(value, frame)) == Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::digest::mix;

    fn text(bytes: usize) -> Vec<u8> {
        (0..).flat_map(|line| format!("name: pod-{}\n", mix(line) % 100).into_bytes()).take(bytes).collect()
    }

    #[test]
    fn a_value_that_gains_little_has_no_frame() {
        let noise: Vec<u8> = (0..2048).flat_map(|at| mix(at).to_le_bytes()).collect();
        assert_eq!(compress(&noise), None);
        assert_eq!(compress(&[&noise[..], &[0; 1500]].concat()), None, "less than an eighth");
        assert!(compress(&[&noise[..], &[0; 4000]].concat()).is_some());
        assert_eq!(compress(b""), None);
    }

    #[test]
    fn a_frame_expands_only_to_its_own_length() {
        let (original, mut value) = (text(5000), Vec::new());
        let frame = compress(&original).unwrap();
        for false_length in [0, frame.len(), 4999, 5001, EXPANDED_BYTES_MAX + 1, usize::MAX] {
            assert!(!expand(&frame, false_length, &mut value), "{false_length}");
        }
        assert!(expand(&frame, 5000, &mut value));
        assert_eq!(value, original);
    }

    #[test]
    fn a_frame_that_holds_more_than_it_may_takes_no_more_memory() {
        let (frame, mut value) = (compress(&vec![0; 64 << 20]).unwrap(), Vec::new());
        assert!(!expand(&frame, 8192, &mut value));
        assert!(!expand(&frame, 64 << 20, &mut value));
        assert_eq!(value.capacity(), 8192);
    }
}
