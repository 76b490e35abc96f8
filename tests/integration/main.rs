//! The one integration binary: each module is a family of tests. One binary, because each further one
//! would be linked again.

#![allow(
    clippy::unwrap_used,
    reason = "all of this is test code; clippy sees only what is in a test function"
)]

mod api_server;
mod chart;
mod etcd;
mod events;
mod examples;
mod harness;
// Clippy has nothing to say about a release's code. With planted bugs, some types have other fields, and no release is built that way.
#[cfg(not(any(clippy, feature = "planted-bugs")))]
mod libraries;
mod parity;
mod process;
mod skipping;
mod tidy;
