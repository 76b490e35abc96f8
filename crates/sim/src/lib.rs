//! Whole kuberaft clusters on virtual time, network and disks ([`sim`]), narrated runs of them ([`scenario`]), and a checker
//! for what clients of real clusters saw ([`linearizability`]).

#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
pub mod linearizability;
pub mod scenario;
pub mod sim;

use kuberaft_core::{kv, membership, plant, raft, random};
use kuberaft_replica::{replica, storage};
use kuberaft_types::types;
