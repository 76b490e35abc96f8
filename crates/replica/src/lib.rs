//! One kuberaft replica without its threads: the write-ahead log and the state on disk ([`storage`]), and the parts that
//! connect them to consensus ([`replica`]). A node and the simulator both run this code.

// The test runner names each test of `compat` here, so an attribute further down would not do.
#![cfg_attr(all(clippy, test), allow(deprecated))]

#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
pub mod replica;
pub mod storage;

#[cfg(test)]
use kuberaft_core::random;
use kuberaft_core::{kv, plant, raft};
use kuberaft_types::types;
