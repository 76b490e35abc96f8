//! The messages and services of the etcd v3 API, generated from `proto/etcd`. [`api`](crate::api) serves them, and the load
//! generator is a client of them.

#![allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]

// etcd's database holds these too, so they are defined with the code that reads and writes it.
#[doc(inline)]
pub use kuberaft_backup::{authpb, extras, leasepb, mvccpb};

/// All services but those below.
pub mod etcdserverpb {
    include!("../generated/etcdserverpb.rs");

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

/// Locks.
pub mod v3lockpb {
    include!("../generated/v3lockpb.rs");
}

/// Elections.
pub mod v3electionpb {
    include!("../generated/v3electionpb.rs");
}

/// The services described by themselves, for clients that ask what there is.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/etcd.bin");
