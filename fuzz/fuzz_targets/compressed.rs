#![no_main]

use kuberaft::fuzzing::run;
use kuberaft_fuzz::write_samples;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: write_samples("compressed"), |data: &[u8]| run("compressed", data));
