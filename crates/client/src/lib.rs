//! A client for kuberaft, a Raft-replicated key-value store.
//!
//! Start with [`Store`], which has keys, transactions, watches, caches, sessions and locks. [`ClusterClient`] has the
//! administrative calls, and [`Client`] is a single connection. All speak the HTTP API, and [`tls`] secures it. This crate
//! contains no storage, consensus or Kubernetes code.

pub mod client;
mod link;
mod resolver;
pub mod store;
mod text;
pub mod tls;

pub use client::{Client, ClientError, ClusterClient};
#[doc(inline)]
pub use kuberaft_types as types;
pub use store::Store;

/// For the other crates of the workspace. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use crate::text::{EncodingError, SMALL_FILE_BYTES_MAX, small_file, small_input, text};

    /// Looks up names and chooses among their addresses.
    pub mod resolver {
        pub use crate::resolver::*;
    }
}
