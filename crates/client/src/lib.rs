//! A client for kuberaft, a Raft-replicated key-value store.
//!
//! [`ClusterClient`] finds a healthy member and retries what is safe to retry. [`Client`] is a single connection. Both
//! speak the HTTP API, and [`tls`] secures it. This crate contains no storage, consensus or Kubernetes code.

pub mod client;
#[doc(hidden)]
pub mod input;
#[doc(hidden)]
pub mod metrics;
pub mod tls;

pub use client::{Client, ClientError, ClusterClient};
pub use kuberaft_types::types;
