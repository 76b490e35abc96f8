//! A running kuberaft node: threads around a replica ([`driver`]), gRPC between peers ([`transport`]), what clients may ask
//! ([`service`]), and its translation to HTTP and etcd's API ([`api`]).

// The test runner names each test of `compat` here, so an attribute further down would not do.
#![cfg_attr(all(clippy, test), allow(deprecated))]

pub mod api;
mod channel;
#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
pub mod credentials;
pub mod driver;
pub mod etcd;
mod ledger;
mod listener;
pub mod logging;
mod member_urls;
pub mod service;
#[doc(hidden)]
pub mod source;
pub mod supervision;
pub mod time_slice;
mod traffic;
pub mod transport;

use kuberaft_client::{client, input, metrics, tls};
use kuberaft_core::{kv, membership, raft};
use kuberaft_replica::{replica, storage};
use kuberaft_types::types;
