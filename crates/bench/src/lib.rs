//! The load generator behind `kuberaft bench`. It is a crate of its own so that it is optimized and the command line is not.

pub mod bench;

#[cfg(test)]
use kuberaft_client::metrics;
use kuberaft_client::{client, tls};
use kuberaft_core::random;
use kuberaft_node::etcd;
#[cfg(test)]
use kuberaft_types::types;
