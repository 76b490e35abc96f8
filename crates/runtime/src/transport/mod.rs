//! Peers over gRPC: one long-lived stream from each node to each other node, and the questions that
//! come before it.
//!
//! Order of use at start: [`PeerService::new`] and [`serve_peers`]; [`bootstrap`] until this node belongs to a
//! cluster; [`Peers::new`] and [`PeerService::run`] once there is a replica.
//!
//! What goes out: [`Peers::send`] never blocks; a message that cannot be queued, or that is lost with its
//! stream, is reported. What comes in is checked as it is decoded and goes to a [`MessageSink`]. Addresses are looked up
//! again at each dial.

mod administration;
mod admission;
mod arrivals;
mod bootstrap;
mod codec;
mod convert;
mod deliver;
mod dial;
mod directory;
mod elsewhere;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gauges;
mod hello;
mod holds;
mod incoming;
mod lease_convert;
mod link_task;
mod log_limit;
mod outbox;
mod peers;
mod proto;
mod question;
mod repair_client;
mod repair_service;
mod reports;
mod senders;
mod service;
mod settings;
mod snapshot_convert;
mod snapshot_sender;
mod snapshot_service;
mod socket_owner;
mod tcp_socket;
mod traffic;
mod witness;

pub use administration::Asker;
pub use admission::AdmissionSettings;
pub use bootstrap::{
    BootstrapError, BootstrapStore, StoreError, Surroundings, SurroundingsFuture, bootstrap,
};
pub use convert::{ENTRY_BYTES_MAX, GRPC_BYTES_MAX, ITEMS_MAX, Malformed};
pub use dial::{Resolver, Silence, certified_address};
pub use directory::{PeerDirectory, PeerInfo, directory_of};
pub use elsewhere::{MembershipProblem, MembershipQuery, Misplacement, PlaceCheck};
pub use outbox::SendError;
pub use peers::{OnLost, Peers, PeersContext};
pub use question::who_answers;
pub use repair_client::Consultation;
pub use repair_service::RepairPort;
pub use reports::LocalReports;
pub use senders::Neighbours;
pub use service::{MessageSink, PeerService, ReplicaPort, serve_peers};
pub use settings::TransportSettings;
pub use snapshot_sender::{OnSnapshotEnd, StillLeads};
pub use witness::{Testify, Witness};

/// What a peer makes of a message: encoded, decoded and checked; `None` if its checks refuse it. For the simulator.
#[must_use]
pub fn carried(message: kuberaft_raft::Message) -> Option<kuberaft_raft::Message> {
    convert::from_wire(convert::to_wire(message)).ok()
}

#[cfg(test)]
mod tests;
