//! Measures what a client can make a member hold, and compares that with what is charged for it. Each kind is measured at two sizes, so
//! that a cost for each key or lease cannot hide in a fixed allowance.

mod allocator;
mod calls;
mod stored;

use bytes::Bytes;
use kuberaft_core::kv::{Op, Txn};
use kuberaft_types::LeaseId;

fn txn(ops: impl IntoIterator<Item = Op>) -> Txn {
    Txn { success: ops.into_iter().collect(), ..Txn::default() }
}

fn put(key: impl Into<Bytes>, value_bytes: usize, lease: LeaseId) -> Op {
    Op::Put { key: key.into(), value: Some(vec![b'v'; value_bytes].into()), lease: Some(lease) }
}
