//! What clients may ask of a kuberaft node ([`service`]), and its translation to HTTP and etcd's API ([`api`]).
//!
//! It also exports the threads around a replica ([`driver`]) and the peer protocol ([`transport`]) of `kuberaft-runtime`.

// The test runner names each test of `compat` here, so an attribute further down would not do.
#![cfg_attr(all(clippy, test), allow(deprecated))]

pub mod api;
#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
pub mod credentials;
pub mod etcd;
mod ledger;
pub mod logging;
mod request_error;
pub mod service;
mod settings;
#[doc(hidden)]
pub mod source;
mod traffic;

#[doc(inline)]
pub use kuberaft_runtime::internal::{driver, supervision, time_slice, transport};

use kuberaft_client::{client, input, metrics, tls};
use kuberaft_core::{kv, membership};
use kuberaft_replica::storage;
use kuberaft_types::types;
