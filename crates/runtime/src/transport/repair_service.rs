//! What the peer port does for a damaged member: it says how sound this one is, and sends values.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::kv::{PeerCopy, ValueName, copy_for_peer};
use kuberaft_core::supervisor::{MemberState, News, Soundness};
use kuberaft_platform::metrics::Metrics;
use kuberaft_types::{NodeId, Revision, RowRevision};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tonic::Status;

use super::convert::GRPC_BYTES_MAX;
use super::incoming::PeerConnection;
use super::proto::value_copy::Outcome;
use super::proto::{self};
use super::repair_client::{FOREIGN, STARTING};
use super::service::PeerService;
use crate::driver::{Handle, SupervisedReplica, replica_facts};

/// Within the time that the asker waits for a response.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// What a running replica gives to the peer port for that.
#[allow(missing_docs)]
pub struct RepairPort {
    pub replica: Handle,
    pub metrics: Metrics,
    /// From the supervisor, and to it.
    pub state: watch::Receiver<Arc<MemberState>>,
    pub news: mpsc::Sender<News>,
}

impl RepairPort {
    async fn soundness(&self) -> Soundness {
        let is_current = self.replica.read_barrier(BARRIER_TIMEOUT).await.is_ok();
        let (replica, state) = (SupervisedReplica(&self.replica), Arc::clone(&self.state.borrow()));
        let facts = replica_facts(&self.replica.status());
        Soundness {
            digest: self.replica.applied_stamp().map(|stamp| (stamp.index, stamp.digest.value)),
            // If apply hangs, it holds the store's lock.
            copy_bytes: is_current.then(|| replica.copy_bytes()).flatten().unwrap_or(0),
            ..Soundness::of(env!("CARGO_PKG_VERSION"), &facts, replica.damage(), &state, is_current)
        }
    }
}

fn marked(mut refusal: Status, key: &'static str) -> Status {
    refusal.metadata_mut().insert(key, 1.into());
    refusal
}

impl PeerService {
    /// Admits a node of this cluster. With `needs_member`, one that was removed does not count.
    fn admit_damaged(
        &self,
        route: Option<proto::Route>,
        connection: &PeerConnection,
        needs_member: bool,
    ) -> Result<(&RepairPort, NodeId), Status> {
        let route = self.check_route(route)?;
        let port = self
            .0
            .repairs
            .get()
            .ok_or_else(|| marked(Status::unavailable("this node is still starting"), STARTING))?;
        let (status, from) = (port.replica.status(), NodeId(route.from));
        if status.cluster_id.0 != route.cluster_id {
            return Err(marked(Status::failed_precondition("this node belongs to another cluster"), FOREIGN));
        }
        if needs_member {
            let member = status.configuration.member(from);
            let member = member.ok_or_else(|| Status::permission_denied("only members can fetch data"))?;
            self.is_certified(connection, &member.name)?;
            connection.prove();
        }
        Ok((port, from))
    }

    pub(super) async fn on_consult(
        &self,
        request: proto::ConsultRequest,
        connection: &PeerConnection,
    ) -> Result<proto::ConsultResponse, Status> {
        let gives_up = !request.blocked.is_empty();
        let (port, from) = self.admit_damaged(request.route, connection, gives_up)?;
        if gives_up {
            let _ = port.news.try_send(News::Blocked { member: from, why: request.blocked });
            return Ok(proto::ConsultResponse::default());
        }
        // A member that has been removed meanwhile must still learn of that.
        if request.ticket > 0 && self.admit_damaged(request.route, connection, true).is_ok() {
            let _ = port.news.try_send(News::VerificationWanted { member: from, ticket: request.ticket });
        }
        let soundness = serde_json::to_vec(&port.soundness().await);
        Ok(proto::ConsultResponse {
            soundness: soundness.map_err(|error| Status::internal(error.to_string()))?.into(),
        })
    }

    pub(super) async fn on_fetch_values(
        &self,
        request: proto::ValuesRequest,
        connection: &PeerConnection,
    ) -> Result<proto::ValuesResponse, Status> {
        let (port, _) = self.admit_damaged(request.route, connection, true)?;
        // A disk that hangs must not take a thread for each request.
        let turn = Arc::clone(&self.0.value_reads).acquire_owned().await;
        let replica = port.replica.clone();
        let read = move || {
            let (_turn, mut bytes) = (turn, 0);
            let Some(view) = replica.store().map(|store| store.view()) else { return Vec::new() };
            let copy = |proto::ValueName { key, revision, sub }| {
                let name = ValueName { key, revision: RowRevision { main: Revision(revision), sub } };
                let (outcome, value) = match copy_for_peer(&view, &name) {
                    PeerCopy::Value(value) => (Outcome::Found, value),
                    PeerCopy::Damaged => (Outcome::Damaged, bytes::Bytes::new()),
                    PeerCopy::Compacted => (Outcome::Compacted, bytes::Bytes::new()),
                    PeerCopy::Unknown => (Outcome::Unspecified, bytes::Bytes::new()),
                };
                bytes += value.len() + size_of::<proto::ValueCopy>();
                (bytes < GRPC_BYTES_MAX).then(|| proto::ValueCopy { outcome: outcome.into(), value })
            };
            request.names.into_iter().map_while(copy).collect()
        };
        let copies = spawn_blocking(read).await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(proto::ValuesResponse { copies })
    }

    /// Has it help damaged members from now on.
    pub fn serve_repairs(&self, port: RepairPort) {
        let _ = self.0.repairs.set(port);
    }
}
