//! What the last release showed of `kuberaft-client` and `kuberaft-raft` compiles with today's crates.
//!
//! An error here means that a change breaks users' programs. If they gain from it, add the upgrade step to the changelog, and take
//! that step in the file that fails. Only the rustdoc's runnable blocks run, so next to no code is generated.

#![allow(warnings, reason = "nothing calls this code, and a deprecation breaks no program")]

mod described;
mod exported;
#[rustfmt::skip]
#[path = "../../fixtures/0.1.4/93a10ea7-programs.rs"]
mod programs;
