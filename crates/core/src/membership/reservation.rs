//! Members that are added before their node runs, as etcd's `MemberAdd` does it.
//!
//! The caller knows only the node's address, and gets the id that the member will have. Until the node starts, a learner
//! that no node answers for holds its place. That learner has another id, because the name of an id never changes.
//!
//! Two nodes with one id could vote twice. So the leader tells the id only in its answer to the one request that replaced
//! the learner. If that answer is lost, the node replaces the silent member of its name like any node that lost its data.

use kuberaft_raft::{Change, Configuration, NewMember};
use kuberaft_types::NodeId;

/// The place of the future member with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reservation(pub NodeId);

impl Reservation {
    /// The reservation that the learner `id` stands for, if it does.
    #[must_use]
    pub fn held_by(configuration: &Configuration, id: NodeId) -> Option<Self> {
        let reservation = Self(NodeId(!id.0));
        (configuration.learners.get(&id)?.name == reservation.name()).then_some(reservation)
    }

    /// The id of the learner that holds the place.
    #[must_use]
    pub fn placeholder_id(self) -> NodeId {
        NodeId(!self.0.0)
    }

    /// The learner that holds the place for a node at `peer_addr`.
    #[must_use]
    pub fn placeholder(self, peer_addr: String, stays_learner: bool) -> NewMember {
        NewMember { id: self.placeholder_id(), name: self.name(), peer_addr: Some(peer_addr), stays_learner }
    }

    /// The reservation for the address of `new`, and the change that gives it the place.
    pub(super) fn claim(configuration: &Configuration, new: &NewMember) -> Option<(Self, Change)> {
        let address = new.peer_addr.as_ref()?;
        configuration.learners.iter().find_map(|(id, learner)| {
            let reservation =
                Self::held_by(configuration, *id).filter(|_| learner.peer_addr.as_ref() == Some(address))?;
            let member = NewMember { id: reservation.0, stays_learner: learner.stays_learner, ..new.clone() };
            Some((reservation, Change { add: vec![member], remove: vec![*id], ..Change::default() }))
        })
    }

    fn name(self) -> String {
        format!("unstarted-{}", self.0)
    }
}
