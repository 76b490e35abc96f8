//! Changes of one member that may still be a [`Reservation`]: its node has not started.
//!
//! Each call first catches up with the leader, until its `deadline`. The change itself has more time.

use std::time::Duration;

use kuberaft_core::membership::{AdminError, AdminReason, AdminRequest, Reservation};
use kuberaft_runtime::driver::Change;
use kuberaft_types::{LogIndex, NodeId};
use tokio::time::Instant;

use super::MemberOps;
use crate::service::RequestError;
use crate::service::random::random_id;

/// A change of members may take longer than other requests.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long this node then waits to learn of the change.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl MemberOps {
    /// Reserves a new id for the node that will start at `peer_addr`.
    ///
    /// # Errors
    /// A member has this address, or as [`MemberOps::change_cluster`].
    pub(crate) async fn add_reservation(
        &self,
        peer_addr: String,
        stays_learner: bool,
        deadline: Instant,
    ) -> Result<NodeId, RequestError> {
        self.check_health(None)?;
        self.local.read_barrier(deadline).await?;
        let index = self.check_address_is_free(&peer_addr, None)?;
        let id = NodeId(random_id()?.max(1));
        let add = vec![Reservation(id).placeholder(peer_addr, stays_learner)];
        self.change_members(Change { add, ..Change::default() }, Some(index)).await?;
        Ok(id)
    }

    /// Removes a member or a reservation.
    ///
    /// # Errors
    /// As [`MemberOps::change_cluster`].
    pub(crate) async fn remove_by_id(&self, id: NodeId, deadline: Instant) -> Result<(), RequestError> {
        self.check_health(Some(id))?;
        let remove = vec![self.configured_id(id, deadline).await?];
        self.change_members(Change { remove, ..Change::default() }, None).await
    }

    /// Changes the address of a member or a reservation.
    ///
    /// # Errors
    /// Another member has this address, or as [`MemberOps::change_cluster`].
    pub async fn move_by_id(
        &self,
        id: NodeId,
        peer_addr: String,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let id = self.configured_id(id, deadline).await?;
        let index = self.check_address_is_free(&peer_addr, Some(id))?;
        self.change_members(Change { addresses: vec![(id, peer_addr)], ..Change::default() }, Some(index))
            .await
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// Its node has not started, or as [`MemberOps::change_cluster`].
    pub(crate) async fn promote_by_id(&self, id: NodeId, deadline: Instant) -> Result<(), RequestError> {
        if self.configured_id(id, deadline).await? != id {
            // Callers repeat the request after this error.
            return Err(AdminError::new(AdminReason::NotCaughtUp, "the node has not started").into());
        }
        self.change_members(Change { promote: vec![id], ..Change::default() }, None).await
    }

    /// Refuses at once to add a member, or to remove `leaving`, if too few voters are connected for that.
    fn check_health(&self, leaving: Option<NodeId>) -> Result<(), RequestError> {
        let (Some(connected_for), status) = (&self.connected_for, self.status()?) else {
            return Ok(());
        };
        let voters = &status.configuration.voters;
        let connected = |time: Duration| {
            let is_connected =
                |id: &&NodeId| **id == status.node_id || connected_for(**id).is_some_and(|open| open >= time);
            voters.keys().filter(is_connected).count()
        };
        let is_up = |id| voters.contains_key(&id) && (id == status.node_id || connected_for(id).is_some());
        let is_majority = |count: usize, of: usize| count > of / 2;
        let is_healthy = match (leaving, self.local.settings.settle_time) {
            _ if voters.len() == 1 => true,
            (None, Some(time)) => is_majority(connected(time), voters.len() + 1),
            (Some(id), time) if is_up(id) => {
                is_majority(connected(time.unwrap_or_default()).saturating_sub(1), voters.len() - 1)
            }
            _ => is_majority(connected(Duration::ZERO), voters.len()),
        };
        let unhealthy =
            || AdminError::new(AdminReason::NotReady, "too few voters are connected for this change").into();
        is_healthy.then_some(()).ok_or_else(unhealthy)
    }

    /// Returns when this node knows of the change, too, unless the change has removed this node.
    async fn change_members(&self, change: Change, expected: Option<LogIndex>) -> Result<(), RequestError> {
        let stays = !change.remove.contains(&self.status()?.node_id);
        self.change_cluster(AdminRequest::Change { change, expected }, Instant::now() + CHANGE_TIMEOUT)
            .await?;
        if stays {
            // The change is made. A failure only means that this node's list of members may be old.
            let _ = self.local.read_barrier(Instant::now() + CATCH_UP_TIMEOUT).await;
        }
        Ok(())
    }

    /// The id that the configuration has for what clients know as member `id`.
    async fn configured_id(&self, id: NodeId, deadline: Instant) -> Result<NodeId, RequestError> {
        self.local.read_barrier(deadline).await?;
        let configuration = self.status()?.configuration;
        let placeholder = Reservation(id).placeholder_id();
        Ok(Reservation::held_by(&configuration, placeholder).map_or(id, |_| placeholder))
    }

    /// Returns the index of a configuration in which no other member than `owner` has the address.
    fn check_address_is_free(
        &self,
        peer_addr: &str,
        owner: Option<NodeId>,
    ) -> Result<LogIndex, RequestError> {
        let status = self.status()?;
        let mut others = status.configuration.members().into_iter().filter(|(id, _)| Some(*id) != owner);
        if others.any(|(_, member)| member.peer_addr.as_deref() == Some(peer_addr)) {
            return Err(
                AdminError::new(AdminReason::NameTaken, "another member already has this address").into()
            );
        }
        Ok(status.configuration_index)
    }
}
