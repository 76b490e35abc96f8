//! What a node says of itself, from the wire.

use kuberaft_core::membership::{HelloAnswer, RemovedBy};
use kuberaft_raft::{Configuration, MEMBERS_MAX};
use kuberaft_types::internal::shown_name;
use kuberaft_types::{ClusterId, LogIndex, Name, NodeId};

use super::proto;

/// Names that are taken from one answer; a cluster has fewer members.
const TAKEN_MAX: usize = 8 * MEMBERS_MAX;

/// Longest address that a peer may tell, in bytes.
const ADDRESS_BYTES_MAX: usize = 512;

/// The releases that cannot be members beside this one. Their data directories still open.
const RETIRED_VERSIONS: [&str; 4] = ["0.1.0", "0.1.1", "0.1.2", "0.1.3"];

/// A peer that is too old to talk to.
#[derive(Debug, thiserror::Error)]
#[error(
    "member {name} runs kuberaft {version}, and a rolling upgrade to {} starts from 0.1.4. Upgrade all members to 0.1.4 first, \
     or stop all members and then start the new version on each",
    env!("CARGO_PKG_VERSION")
)]
pub(super) struct RetiredPeer {
    name: String,
    version: &'static str,
}

/// Refuses a peer of a retired release. Every exchange between two members begins with their introductions.
pub(super) fn check_version(peer: Option<&proto::Introduction>) -> Result<(), RetiredPeer> {
    let Some(peer) = peer else { return Ok(()) };
    match RETIRED_VERSIONS.into_iter().find(|version| *version == peer.version) {
        Some(version) => Err(RetiredPeer { name: shown_name(&peer.name), version }),
        None => Ok(()),
    }
}

impl TryFrom<proto::HelloResponse> for HelloAnswer {
    type Error = &'static str;

    fn try_from(wire: proto::HelloResponse) -> Result<Self, Self::Error> {
        let (Ok(route), Some(sender)) = (proto::Route::checked(wire.route), wire.sender) else {
            return Err("the response has no sender, or no route for this Raft group");
        };
        if route.from == 0 {
            return Err("the response is from node 0");
        }
        // They are shown in reasons and messages.
        let addresses = [Some(&sender.client_addr), sender.peer_addr.as_ref()];
        if sender.name.len() > Name::BYTES_MAX
            || addresses.into_iter().flatten().any(|address| address.len() > ADDRESS_BYTES_MAX)
        {
            return Err("the name or address in the response is too long");
        }
        let removed_asker = (wire.removed_asker != 0).then(|| RemovedBy {
            index: LogIndex(wire.removed_asker),
            // One that cannot be read proves nothing.
            configuration: Configuration::decode(&wire.configuration).ok(),
        });
        let is_name = |name: &String| name.parse::<Name>().is_ok();
        Ok(Self {
            node_id: NodeId(route.from),
            name: sender.name,
            client_addr: sender.client_addr,
            peer_addr: sender.peer_addr,
            cluster_id: (route.cluster_id != 0).then_some(ClusterId(route.cluster_id)),
            nonce: wire.nonce,
            knows_asker: wire.knows_asker,
            knows_about: wire.knows_about,
            removed_asker,
            is_intent: wire.intent,
            listed: wire.listed.into_iter().take(TAKEN_MAX).filter(is_name).collect(),
        })
    }
}

impl proto::HelloResponse {
    /// For the wire; who the sender is, is left out.
    pub(super) fn of(answer: HelloAnswer, asker: NodeId) -> Self {
        let (removed_asker, configuration) = match answer.removed_asker {
            Some(RemovedBy { index, configuration }) => (index.0, configuration),
            None => (0, None),
        };
        let cluster_id = answer.cluster_id.unwrap_or(ClusterId(0));
        Self {
            route: Some(proto::Route::new(cluster_id, answer.node_id, asker)),
            nonce: answer.nonce,
            knows_asker: answer.knows_asker,
            knows_about: answer.knows_about,
            removed_asker,
            configuration: configuration.map_or_default(|configuration| configuration.encode()),
            intent: answer.is_intent,
            listed: answer.listed.into_iter().collect(),
            ..Self::default()
        }
    }
}
