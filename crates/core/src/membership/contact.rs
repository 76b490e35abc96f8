//! What makes an empty node a member: an invitation of the founder, or contact from a running cluster. Whether the sender is
//! one that the node expects is checked before.

use kuberaft_types::{ClusterId, NodeId};

use super::bootstrap::Bootstrap;
use super::formation::{Formed, Standing};

/// Why a node did not let itself be made a member.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ContactRefused {
    /// The message is for another directory, perhaps the one that was here before.
    #[error("this is node {own}, not {target}: it is a different node, or its data directory was wiped")]
    WrongTarget {
        /// This node.
        own: NodeId,
        /// As received.
        target: NodeId,
    },
    /// It belongs elsewhere.
    #[error("this node belongs to cluster {own}, not to {other}")]
    OtherCluster {
        /// Its cluster.
        own: ClusterId,
        /// As received.
        other: ClusterId,
    },
    /// It forms a cluster itself.
    #[error("this node is already forming cluster {own}: do the nodes' initial clusters differ?")]
    Forming {
        /// What it forms.
        own: ClusterId,
    },
    /// The answer that `Form` names is not the newest.
    #[error("the nonce is stale: retry the request")]
    StaleNonce,
    /// It has the id of a member with another name.
    #[error("node {id} is {known}, not {claimed}")]
    OtherName {
        /// As received.
        id: NodeId,
        /// Its name in a configuration known here.
        known: String,
        /// As received.
        claimed: String,
    },
    /// Nobody who can be trusted says that the sender is a member.
    #[error("unknown node {id}, which claims to be {claimed}: {why}")]
    UnknownSender {
        /// As received.
        id: NodeId,
        /// As received.
        claimed: String,
        /// Who was asked.
        why: String,
    },
    /// The configuration does not hold this node.
    #[error("the configuration does not list this node, {own}, under the name {name:?}")]
    NotInConfiguration {
        /// This node.
        own: NodeId,
        /// Its name.
        name: String,
    },
}

impl Bootstrap {
    /// Whether to accept an invitation to a cluster. `Some` is to be saved before it is answered; `None`: it is accepted
    /// already.
    ///
    /// # Errors
    /// Why not.
    pub fn on_form(&self, nonce: u64, offered: Formed) -> Result<Option<Formed>, ContactRefused> {
        match &self.standing {
            Standing::Member(formed) if formed.cluster_id == offered.cluster_id => return Ok(None),
            Standing::Intent(intent) => return Err(ContactRefused::Forming { own: intent.cluster_id }),
            Standing::Member(Formed { cluster_id: own, .. }) | Standing::Retired(own) => {
                return Err(ContactRefused::OtherCluster { own: *own, other: offered.cluster_id });
            }
            Standing::Empty => {}
        }
        if self.newest_nonce != Some(nonce) {
            return Err(ContactRefused::StaleNonce);
        }
        let (own, name) = (self.local.node_id, &self.local.name);
        let member = offered.configuration.as_ref().and_then(|founders| founders.voters.get(&own));
        if member.is_none_or(|member| member.name != *name) {
            return Err(ContactRefused::NotInConfiguration { own, name: name.clone() });
        }
        Ok(Some(offered))
    }

    /// Whether a stream from a member of `cluster_id` to `target` is for this node, and whether it makes it a member: a
    /// cluster that names an empty directory's id has counted it as a member, and so has one that names the new id of a
    /// node that it removed. `Some` is to be saved before anything of the stream is used.
    ///
    /// # Errors
    /// Why not.
    pub fn on_contact(
        &self,
        cluster_id: ClusterId,
        target: NodeId,
    ) -> Result<Option<Formed>, ContactRefused> {
        if target != self.local.node_id {
            return Err(ContactRefused::WrongTarget { own: self.local.node_id, target });
        }
        match &self.standing {
            Standing::Empty => Ok(Some(Formed { cluster_id, configuration: None })),
            Standing::Retired(own) if *own == cluster_id => {
                Ok(Some(Formed { cluster_id, configuration: None }))
            }
            Standing::Intent(intent) if intent.cluster_id == cluster_id => Ok(Some(intent.clone().into())),
            Standing::Member(formed) if formed.cluster_id == cluster_id => Ok(None),
            Standing::Intent(intent) => Err(ContactRefused::Forming { own: intent.cluster_id }),
            Standing::Member(Formed { cluster_id: own, .. }) | Standing::Retired(own) => {
                Err(ContactRefused::OtherCluster { own: *own, other: cluster_id })
            }
        }
    }
}
