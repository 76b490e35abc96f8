//! Carries what members know about the holders of locks.

use bytes::Bytes;
use kuberaft_raft::Configuration;
use kuberaft_types::{NodeId, Revision};
use tonic::Status;

use super::dial::{self, DialError};
use super::incoming::PeerConnection;
use super::peers::Peers;
use super::proto;
use super::service::PeerService;
use crate::holds::{HeldKey, HoldSafety, HoldsRequest, HoldsResponses};

pub(super) type LocalHolds = Box<dyn Fn(HoldsRequest) -> HoldSafety + Send + Sync>;

impl PeerService {
    pub(super) async fn on_holds(
        &self,
        request: proto::HoldsRequest,
        connection: &PeerConnection,
    ) -> Result<proto::HoldsResponse, Status> {
        let route = self.admit_known(request.route, connection).await?;
        let (Some(respond), Some(peers)) = (self.0.holds.get(), self.peers()) else {
            return Err(Status::unavailable("this node is not running yet"));
        };
        if !self.is_member(NodeId(route.from)) {
            return Err(Status::unavailable("the sender is not known to be a member"));
        }
        let granted = request.granted.iter().map(from_wire).collect();
        let safety = respond(HoldsRequest { granted, asked: request.asked.as_ref().map(from_wire) });
        Ok(proto::HoldsResponse {
            is_granted: safety == HoldSafety::Granted,
            is_spared: safety == HoldSafety::Spared && !peers.has_stale_stream(),
        })
    }

    /// Has it pass other members' requests to `respond`.
    pub fn serve_holds(&self, respond: LocalHolds) {
        let _ = self.0.holds.set(respond);
    }
}

async fn ask(peers: Peers, member: NodeId, request: HoldsRequest) -> Result<HoldSafety, DialError> {
    let context = peers.context();
    let name = peers.name(member).ok_or_else(|| DialError::NoAddress(member.to_string()))?;
    let (mut client, _) = dial::connect(&name, &context.resolver, 0, &context.settings).await?;
    let request = proto::HoldsRequest {
        route: Some(proto::Route::new(context.cluster_id, context.local.node_id, member)),
        granted: request.granted.into_iter().map(to_wire).collect(),
        asked: request.asked.map(to_wire),
    };
    Ok(match client.holds(request).await?.into_inner() {
        proto::HoldsResponse { is_granted: true, .. } => HoldSafety::Granted,
        proto::HoldsResponse { is_spared: true, .. } => HoldSafety::Spared,
        _ => HoldSafety::Unsure,
    })
}

fn to_wire(held: HeldKey) -> proto::HeldKey {
    proto::HeldKey { key: held.key, create_revision: held.create_revision.0 }
}

fn from_wire(held: &proto::HeldKey) -> HeldKey {
    // A copy, so that a key which is kept does not keep the whole message.
    HeldKey { key: Bytes::copy_from_slice(&held.key), create_revision: Revision(held.create_revision) }
}

impl Peers {
    /// Sends `request` to the other members of `configuration`.
    #[must_use]
    pub fn ask_about_holds(
        &self,
        configuration: &Configuration,
        is_committed: bool,
        request: &HoldsRequest,
    ) -> HoldsResponses {
        let own = self.context().local.node_id;
        let others = configuration.members().into_keys().filter(|id| *id != own);
        let mut responses: HoldsResponses = Vec::new();
        for member in others {
            let asked = ask(self.clone(), member, request.clone());
            responses.push(Box::pin(async { asked.await.unwrap_or(HoldSafety::Unsure) }));
        }
        // A delete may also come from a member whose removal is not final, or from a process that has died with it still on the way.
        if !is_committed || self.has_stale_stream() {
            responses.push(Box::pin(async { HoldSafety::Unsure }));
        }
        responses
    }
}
