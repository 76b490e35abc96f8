#![no_main]

use kuberaft_fuzz::write_samples;
use kuberaft_server::fuzzing::run;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: write_samples("submissions"), |data: &[u8]| run("submissions", data));
