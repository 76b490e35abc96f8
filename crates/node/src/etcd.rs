//! The messages and services of the etcd v3 API, generated from `proto/etcd`. [`api`](crate::api) serves them, and the load
//! generator is a client of them.

#![allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]

/// Keys and their changes.
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// All services but those below.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");

    macro_rules! secret {
        ($($message:ident),+) => {$(
            impl std::fmt::Debug for $message {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.debug_struct(stringify!($message)).finish_non_exhaustive()
                }
            }
        )+};
    }

    secret!(AuthenticateRequest, AuthenticateResponse, AuthUserAddRequest, AuthUserChangePasswordRequest);
}

/// Users, roles and permissions.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// The bucket of a snapshot in etcd's format that holds what etcd has no place for.
pub mod extras {
    /// Its name.
    pub const BUCKET: &[u8] = b"kuberaft";
    /// The key of the backup's description, as JSON.
    pub const ABOUT: &[u8] = b"about";
    /// The key of the users, roles and tenant quotas, as the state machine encodes them.
    pub const ACCESS: &[u8] = b"access";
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

/// Locks.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// Elections.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// The services described by themselves, for clients that ask what there is.
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("etcd");
