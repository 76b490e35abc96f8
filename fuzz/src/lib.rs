//! Gives libFuzzer its first inputs.

use std::path::Path;
use std::{env, fs};

/// Writes the target's samples into the directory that `KUBERAFT_FUZZ_SAMPLES` names, if that is set.
///
/// Most targets parse checksummed or structured input, which random bytes seldom get past. Each target calls this before libFuzzer
/// reads its corpus. Checked-in samples would go stale with each format, and a separate program would need a second build.
///
/// # Panics
/// A sample cannot be written.
pub fn write_samples(target: &str) {
    let Some(directory) = env::var_os("KUBERAFT_FUZZ_SAMPLES") else { return };
    for (number, sample) in kuberaft_server::fuzzing::samples(target).iter().enumerate() {
        let path = Path::new(&directory).join(format!("sample-{number}"));
        fs::write(&path, sample).unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    }
}
