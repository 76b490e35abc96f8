//! The protobuf messages that etcd stores in its database.

use bytes::Bytes;
use kuberaft_core::kv::access::{Permission, Rights};
use kuberaft_core::kv::{Keys, Row};

use self::authpb::permission::Type;
use self::mvccpb::KeyValue;

/// Keys and their changes.
#[allow(missing_docs, clippy::pedantic, reason = "generated code")]
pub mod mvccpb {
    include!("../../generated/mvccpb.rs");
}

/// Users, roles and permissions.
#[allow(missing_docs, clippy::pedantic, reason = "generated code")]
pub mod authpb {
    include!("../../generated/authpb.rs");
}

/// How etcd stores leases.
pub mod leasepb {
    /// A lease.
    #[derive(Clone, PartialEq, ::prost::Message)]
    pub struct Lease {
        /// Its id.
        #[prost(int64, tag = "1")]
        pub id: i64,
        /// How long it lives after it was granted or renewed, in seconds.
        #[prost(int64, tag = "2")]
        pub ttl: i64,
        /// How long it still lived when that was last noted, in seconds; 0: that was never noted.
        #[prost(int64, tag = "3")]
        pub remaining_ttl: i64,
    }
}

/// A revision, a version or a count as etcd's messages have it.
#[inline]
#[must_use]
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// A key as etcd's messages have it. It shares the store's memory.
#[inline]
#[must_use]
pub fn key_value(row: &Row, keys_only: bool) -> KeyValue {
    KeyValue {
        key: row.shared_key(),
        create_revision: signed(row.create_revision().0),
        mod_revision: signed(row.mod_revision().0),
        version: signed(row.version()),
        value: if keys_only { Bytes::new() } else { row.shared_value() },
        lease: row.lease().0.cast_signed(),
    }
}

/// A permission as etcd's messages have it.
#[must_use]
pub fn permission_message(Permission { rights, keys }: &Permission) -> authpb::Permission {
    let perm_type = match rights {
        Rights::Read => Type::Read,
        Rights::Write => Type::Write,
        Rights::ReadWrite => Type::Readwrite,
    };
    let range_end = match keys {
        Keys::One(_) => Bytes::new(),
        Keys::Range { to, .. } => to.clone(),
        Keys::From(_) => Bytes::from_static(&[0]),
    };
    authpb::Permission { perm_type: perm_type.into(), key: keys.first().clone(), range_end }
}
