//! What the fuzz targets in `fuzz/` run: one function for each target, which takes any bytes and panics where something
//! is wrong. The same functions run on changed samples in the tests here, so that they always compile and hold.
//!
//! Each function is in the room whose input it makes up. The samples are inputs that reach deep; `scripts/fuzz`
//! adds the corpora of earlier runs. Without libFuzzer, `KUBERAFT_FUZZ_SEED=7 cargo test --lib fuzzing` tries a hundred
//! times as many changes, others for each seed.

use kuberaft_core::{kv, membership};
use kuberaft_node::{api, credentials};
use kuberaft_replica::{parts, storage};
use kuberaft_runtime::transport;

use crate::{config, declared, k8s};

/// One fuzz target.
pub struct FuzzTarget {
    /// As in `fuzz/Cargo.toml`.
    pub name: &'static str,
    run: fn(&[u8]),
    samples: fn() -> Vec<Vec<u8>>,
}

/// The fuzz targets of the store.
const TARGETS: &[FuzzTarget] = &[
    FuzzTarget {
        name: "peer_frames",
        run: transport::fuzzing::frames,
        samples: transport::fuzzing::frame_samples,
    },
    FuzzTarget {
        name: "snapshot",
        run: transport::fuzzing::snapshots,
        samples: transport::fuzzing::snapshot_samples,
    },
    FuzzTarget { name: "log", run: storage::fuzzing::log, samples: storage::fuzzing::log_samples },
    FuzzTarget { name: "blocks", run: storage::fuzzing::blocks, samples: storage::fuzzing::block_samples },
    FuzzTarget {
        name: "backup",
        run: parts::snapshot::fuzzing::backup,
        samples: parts::snapshot::fuzzing::samples,
    },
    FuzzTarget { name: "commands", run: kv::fuzzing::commands, samples: kv::fuzzing::samples },
    FuzzTarget {
        name: "decisions",
        run: membership::fuzzing::decisions,
        samples: membership::fuzzing::samples,
    },
    FuzzTarget { name: "http", run: api::http::fuzzing::http, samples: api::http::fuzzing::samples },
    FuzzTarget { name: "settings", run: config::fuzzing::settings, samples: config::fuzzing::samples },
    FuzzTarget { name: "kubernetes", run: k8s::fuzzing::objects, samples: k8s::fuzzing::samples },
    FuzzTarget { name: "legacy", run: storage::fuzzing::legacy, samples: storage::fuzzing::legacy_samples },
    FuzzTarget { name: "tokens", run: credentials::fuzzing::tokens, samples: credentials::fuzzing::samples },
    FuzzTarget { name: "declaration", run: declared::fuzzing::document, samples: declared::fuzzing::samples },
    FuzzTarget {
        name: "submissions",
        run: kv::access::fuzzing::submissions,
        samples: kv::access::fuzzing::samples,
    },
    FuzzTarget {
        name: "compressed",
        run: kv::compression_fuzzing::compressed,
        samples: kv::compression_fuzzing::samples,
    },
];

/// All fuzz targets.
pub fn targets() -> impl Iterator<Item = &'static FuzzTarget> {
    TARGETS.iter()
}

/// Runs a target on an input.
///
/// # Panics
/// Something is wrong with what the target tries, or there is no such target.
pub fn run(name: &str, data: &[u8]) {
    target(name).map_or_else(|| panic!("no fuzz target is called {name}"), |target| (target.run)(data));
}

/// Inputs of a target to begin with; none if there is no such target.
#[must_use]
pub fn samples(name: &str) -> Vec<Vec<u8>> {
    target(name).map_or_default(|target| (target.samples)())
}

fn target(name: &str) -> Option<&'static FuzzTarget> {
    targets().find(|target| target.name == name)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use kuberaft_types::internal::Random;

    use super::*;

    /// A sample with a few changes, as a fuzzer makes them.
    fn changed(samples: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
        let mut data = samples[random.index(samples.len())].clone();
        for _ in 0..=random.index(6) {
            let at = random.index(data.len() + 1);
            match random.index(7) {
                0 => data.truncate(at),
                1 => data.insert(at, u8::try_from(random.index(256)).unwrap()),
                2 if at < data.len() => drop(data.remove(at)),
                3 if at < data.len() => data[at] ^= 1 << random.index(8),
                4 if at < data.len() => data[at] = [0, 1, 127, 128, 200, 216, 255][random.index(7)],
                5 => {
                    let other = &samples[random.index(samples.len())];
                    let from = random.index(other.len() + 1);
                    let length = random.index(other.len() - from + 1).min(64);
                    data.splice(at..at, other[from..from + length].iter().copied());
                }
                _ if at < data.len() => data[at] = u8::try_from(random.index(256)).unwrap(),
                _ => {}
            }
        }
        data
    }

    fn check(name: &str, rounds: usize) {
        let mut samples = samples(name);
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(name);
        let files = fs::read_dir(&corpus).into_iter().flatten().flatten();
        let mut files: Vec<_> = files.map(|file| file.path()).collect();
        files.sort();
        samples.extend(files.into_iter().map(|path| fs::read(path).unwrap()));
        let run = |data: &[u8]| {
            let result = std::panic::catch_unwind(|| super::run(name, data));
            assert!(result.is_ok(), "{name} fails on \"{}\"", data.escape_ascii());
        };
        for sample in &samples {
            run(sample);
        }
        // More of them, and others, on demand.
        let (seed, times) =
            std::env::var("KUBERAFT_FUZZ_SEED").map_or((0, 1), |seed| (seed.parse().unwrap(), 100));
        let mut random = Random::from_seed(seed);
        for _ in 0..rounds * times {
            run(&changed(&samples, &mut random));
        }
    }

    #[test]
    fn frames_of_peers_do_no_harm() {
        check("peer_frames", 3000);
    }

    #[test]
    fn snapshots_of_any_bytes_do_no_harm() {
        check("snapshot", 3000);
    }

    #[test]
    fn logs_of_any_bytes_open_or_are_refused() {
        check("log", 1000);
    }

    #[test]
    fn blocks_and_records_of_any_bytes_are_read_or_refused() {
        check("blocks", 3000);
    }

    #[test]
    fn backups_of_any_bytes_are_restored_or_refused() {
        check("backup", 3000);
    }

    #[test]
    fn commands_do_what_a_model_does() {
        check("commands", 3000);
    }

    #[test]
    fn decisions_about_any_members_hold() {
        check("decisions", 5000);
    }

    #[test]
    fn requests_of_any_bytes_are_answered_or_refused() {
        check("http", 300);
    }

    #[test]
    fn settings_of_any_text_are_taken_or_refused() {
        check("settings", 300);
    }

    #[test]
    fn kubernetes_objects_of_any_json_are_understood() {
        check("kubernetes", 3000);
    }

    #[test]
    fn old_formats_of_any_bytes_are_converted_or_refused() {
        check("legacy", 3000);
    }

    #[test]
    fn no_changed_token_is_accepted() {
        check("tokens", 3000);
    }

    #[test]
    fn declarations_of_any_text_are_taken_or_refused() {
        check("declaration", 1000);
    }

    #[test]
    fn changes_of_access_of_any_bytes_are_applied_or_refused() {
        check("submissions", 3000);
    }

    #[test]
    fn compressed_values_of_any_bytes_are_expanded_or_refused() {
        check("compressed", 3000);
    }

    #[test]
    fn the_fuzz_package_has_these_targets() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/Cargo.toml");
        let Ok(package) = fs::read_to_string(path) else {
            let mut skip =
                std::process::Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/skip"));
            skip.args([module_path!(), "needs fuzz/Cargo.toml, which a published package lacks"]);
            assert!(skip.status().unwrap().success());
            return;
        };
        let named: Vec<_> =
            package.lines().filter_map(|line| line.strip_prefix("name = \"")).skip(1).collect();
        let expected: Vec<_> = targets().map(|target| format!("{}\"", target.name)).collect();
        assert_eq!(named, expected);
    }
}
