//! What the process around a [`Service`] asks of it. Each call is documented at the service's private method of the same name.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::maintenance::log::{HeardReports, ListenToMember};
use super::{DesiredAccess, RequestError, Service};
use crate::driver::Handle;
use crate::membership::{AdminRequest, Administrator};
use crate::types::{LogIndex, NodeId};

/// The calls of the process itself, which need no permit.
#[expect(clippy::missing_errors_doc, reason = "an error says why it was not done")]
pub trait ProcessCalls {
    /// Serves keys from `replica`, has `administrator` change members, and hears of other members by `listen_to`, from now on.
    fn serve_from(&self, replica: Handle, administrator: Arc<dyn Administrator>, listen_to: ListenToMember);

    /// Returns the replica, or what this node waits for before it has one.
    fn handle(&self) -> Result<&Handle, RequestError>;

    /// Returns what another member says of itself from now on.
    fn listen_to_member(&self, member: NodeId) -> Result<HeardReports, RequestError>;

    /// Changes members or the leader, if this node leads.
    fn change_cluster_here(
        &self,
        request: AdminRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<LogIndex, RequestError>> + Send;

    /// Records another peer address for a member.
    fn move_by_id(
        &self,
        id: NodeId,
        peer_addr: String,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Makes users, roles and quotas what `desired` declares, and returns what that changed.
    fn apply_declaration(
        &self,
        desired: &DesiredAccess,
    ) -> impl Future<Output = Result<Vec<String>, RequestError>> + Send;
}

impl ProcessCalls for Service {
    fn serve_from(&self, replica: Handle, administrator: Arc<dyn Administrator>, listen_to: ListenToMember) {
        Self::serve_from(self, replica, administrator, listen_to);
    }

    fn handle(&self) -> Result<&Handle, RequestError> {
        Self::handle(self)
    }

    fn listen_to_member(&self, member: NodeId) -> Result<HeardReports, RequestError> {
        Self::listen_to_member(self, member)
    }

    async fn change_cluster_here(
        &self,
        request: AdminRequest,
        timeout: Duration,
    ) -> Result<LogIndex, RequestError> {
        Self::change_cluster_here(self, request, timeout).await
    }

    async fn move_by_id(&self, id: NodeId, peer_addr: String, deadline: Instant) -> Result<(), RequestError> {
        Self::move_by_id(self, id, peer_addr, deadline).await
    }

    async fn apply_declaration(&self, desired: &DesiredAccess) -> Result<Vec<String>, RequestError> {
        Self::apply_declaration(self, desired).await
    }
}
