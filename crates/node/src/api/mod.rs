//! What clients speak to a node: a room for each protocol. All of them share the clients' port.
//!
//! [`client`], [`cluster`] and the types here are deprecated paths of [`crate::client`].

#[deprecated(note = "use `kuberaft::client`")]
pub mod client;
#[deprecated(note = "use `kuberaft::client`")]
pub mod cluster;
mod grpc;
pub mod http;
mod request;

#[doc(hidden)]
pub use crate::client::wire::{
    ChangeResult as Done, Consistency, LeaderReport, MemberDetail, MemberReport, MemberToAdd, MembersReport,
    Problem, StatusReport, TransferTo,
};
