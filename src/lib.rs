//! kuberaft: a Raft-replicated key-value store that runs itself on Kubernetes.
//!
//! This package builds the `kuberaft` program. To talk to a cluster from Rust, depend on `kuberaft-client`, whose modules
//! are re-exported here: [`client`], [`tls`] and [`types`].
//!
//! All other modules are internals and hidden from these pages, but their paths stay valid. `ARCHITECTURE.md` shows which
//! crate holds which.

#[doc(hidden)]
pub mod chaos;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod config;
mod declared;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod k8s;
#[doc(hidden)]
pub mod recovery;
#[doc(hidden)]
pub mod server;

#[doc(hidden)]
pub use kuberaft_bench::bench;
use kuberaft_client::input;
#[doc(hidden)]
pub use kuberaft_client::metrics;
#[doc(inline)]
pub use kuberaft_client::{client, tls, types};
use kuberaft_core::random;
#[doc(hidden)]
pub use kuberaft_core::{kv, membership, plant, raft};
#[doc(hidden)]
pub use kuberaft_node::{
    api, credentials, driver, etcd, logging, service, supervision, time_slice, transport,
};
#[doc(hidden)]
pub use kuberaft_replica::{replica, storage};
#[doc(hidden)]
pub use kuberaft_sim::{linearizability, scenario, sim};
