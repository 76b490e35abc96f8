//! Holds back requests that this node would respond to wrongly, because it has not caught up yet.

use std::time::Duration;

use kuberaft_core::internal::Obstacle;
use tokio::time::{Instant, sleep, timeout_at};

use super::keys::read_refused;
use super::time::left;
use super::{ErrorCode, RequestError, Service};
use crate::driver::Handle;
use crate::membership::internal::awaits_promotion;

/// Between two polls of the replica's status.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Service {
    /// Waits until this node's state may be read. Before that it would deny that keys exist, or that authentication is
    /// enabled. Without a replica there is no state to misread, and the request fails where it needs one.
    pub(crate) async fn await_state(&self, deadline: Instant) -> Result<(), RequestError> {
        let Some(running) = self.running.get().filter(|_| !self.oversight.is_complete()) else {
            return Ok(());
        };
        // This is rare. The box keeps the future of each request small.
        Box::pin(running.replica.read_barrier(left(deadline)?)).await.map_err(read_refused)?;
        self.oversight.complete();
        Ok(())
    }

    /// Waits until this node has a replica, stops, or `deadline` has come. The request then meets whichever it is.
    pub(crate) async fn await_replica(&self, deadline: Instant) {
        while self.running.get().is_none()
            && !*self.draining.borrow()
            && Instant::now() + POLL_INTERVAL < deadline
        {
            Box::pin(sleep(POLL_INTERVAL)).await;
        }
    }

    /// Returns whether this node has caught up with a leader at any time since it started.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.oversight.staleness().is_some()
    }

    /// Fails unless this node serves stale reads.
    pub(crate) fn check_state(&self) -> Result<(), RequestError> {
        self.running()?;
        self.oversight.is_complete().then_some(()).ok_or_else(|| not_yet(Obstacle::Incomplete.to_string()))
    }

    /// Returns whether this node was added as a voter, and does not vote yet.
    pub(crate) fn awaits_promotion(&self) -> bool {
        let status = self.handle().map(Handle::status);
        status.is_ok_and(|status| awaits_promotion(&status.configuration, status.node_id))
    }

    /// Waits until this node votes, if it was added to.
    pub(crate) async fn await_promotion(&self, deadline: Instant) -> Result<(), RequestError> {
        while self.awaits_promotion() {
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(not_yet(Obstacle::NotVoting.to_string()));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Fails if this node is not ready because it has found itself in the wrong cluster.
    pub(crate) fn check_place(&self) -> Result<(), RequestError> {
        self.oversight.notices().astray.clone().map_or(Ok(()), |why| Err(not_yet(why)))
    }

    /// Returns whether calls of etcd's API must wait for [`Service::await_start`].
    pub(crate) fn is_starting(&self) -> bool {
        self.rules.waits_until_ready && !*self.has_started.borrow()
    }

    /// Waits until this node has been ready once. Fails at `deadline`, or when the node stops.
    pub(crate) async fn await_start(&self, deadline: Instant) -> Result<(), RequestError> {
        let mut has_started = self.has_started.subscribe();
        let is_open = tokio::select! {
            started = timeout_at(deadline, has_started.wait_for(|has| *has)) => started.is_ok(),
            () = self.stopping() => false,
        };
        is_open.then_some(()).ok_or_else(|| not_yet(self.reasons_now().join("; ")))
    }
}

/// Waits until the node is ready.
pub async fn until_ready(service: &Service) {
    while !service.reasons_now().is_empty() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Lets the calls of etcd's API proceed that wait for the node's start.
pub fn complete_start(service: &Service) {
    service.establish();
    service.has_started.send_replace(true);
}

/// Clients retry after this code, here or at another member.
fn not_yet(why: String) -> RequestError {
    RequestError::new(ErrorCode::Timeout, why)
}
