//! Runs a replica: its threads (`driver`) and gRPC between peers (`transport`). It knows nothing of clients.
//!
//! This crate has no API of its own. `kuberaft-node` exports the released items.

mod channel;
#[cfg_attr(clippy, deprecated = "kept for released programs; the product uses the internal item")]
mod compat;
mod driver;
mod holds;
mod listener;
mod member_urls;
mod resident;
mod stale_readers;
mod supervision;
mod time_slice;
mod transport;
mod turn_waker;

/// For the other crates of the workspace. Not part of the API: it may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::channel::{Dial, open as open_channel};
    pub use crate::holds::{HeldKey, HoldSafety, HoldsRequest, HoldsResponses};
    pub use crate::listener::PortListener;
    pub use crate::member_urls::{AdvertisedUrls, MemberUrls, dialled};
    pub use crate::resident::resident_bytes;
    pub use crate::stale_readers::StaleReaders;
    pub use crate::turn_waker::TurnWaker;

    /// Runs a replica on threads, with bounded queues between them.
    pub mod driver {
        pub use crate::driver::*;
    }

    /// Notices tasks that end and threads that hang.
    pub mod supervision {
        pub use crate::supervision::*;
    }

    /// Tells the operating system which threads are urgent.
    pub mod time_slice {
        pub use crate::time_slice::*;
    }

    /// Connects the members over gRPC.
    pub mod transport {
        pub use crate::transport::*;
    }
}

use kuberaft_client::{client, metrics, tls};
use kuberaft_core::{kv, membership, raft};
use kuberaft_replica::{replica, storage};
use kuberaft_types::types;
