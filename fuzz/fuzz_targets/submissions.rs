#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| kuberaft::fuzzing::run("submissions", data));
