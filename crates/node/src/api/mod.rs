//! What clients speak to a node: a room for each protocol. All of them share the clients' port.
//!
//! [`client`], [`cluster`] and the types here are deprecated paths of [`crate::client`].

#[deprecated(note = "use `kuberaft::client`")]
pub mod client {
    //! The earlier paths of [`crate::client`], for programs that were written against them.

    #[allow(deprecated)]
    pub use crate::compat::client::*;
}
#[deprecated(note = "use `kuberaft::client`")]
pub mod cluster {
    //! The earlier path of [`ClusterClient`](crate::client::ClusterClient), for programs that were written against it.

    #[allow(deprecated)]
    pub use crate::compat::cluster::*;
}
#[cfg(test)]
mod footprint_tests;
mod grpc;
pub mod http;
mod request;

#[doc(hidden)]
pub use crate::client::wire::{
    ChangeResult as Done, Consistency, LeaderReport, MemberDetail, MemberReport, MemberToAdd, MembersReport,
    Problem, StatusReport, TransferTo,
};
