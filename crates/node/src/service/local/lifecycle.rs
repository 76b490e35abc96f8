//! Holds back requests that this node would respond to wrongly, because it has not caught up yet.

use std::time::Duration;

use futures_util::{Stream, StreamExt};
use kuberaft_core::membership::awaits_promotion;
use kuberaft_core::supervisor::Obstacle;
use kuberaft_runtime::driver::Handle;
use tokio::time::{Instant, sleep};

use super::LocalReplica;
use super::reads::read_refused;
use crate::ledger::{Holder, Resource};
use crate::service::time::left;
use crate::service::{ErrorCode, RequestError};

/// Between two polls of the replica's status.
pub(in crate::service) const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl LocalReplica {
    /// Waits until this node's state may be read. Before that it would deny that keys exist, or that authentication is
    /// enabled. Without a replica there is no state to misread, and the request fails where it needs one.
    pub(crate) async fn await_state(&self, deadline: Instant) -> Result<(), RequestError> {
        let Some(running) = self.state.running.get().filter(|_| !self.oversight.is_complete()) else {
            return Ok(());
        };
        // This is rare. The box keeps the future of each request small.
        let allowed = left(deadline)?;
        Box::pin(async {
            tokio::select! {
                biased;
                error = self.oversight.turned_away() => Err(error),
                confirmed = running.replica.read_barrier(allowed) => confirmed.map_err(read_refused),
            }
        })
        .await?;
        self.oversight.complete();
        Ok(())
    }

    /// Waits until this node has a replica, stops, or `deadline` has come. The request then meets whichever it is.
    pub(crate) async fn await_replica(&self, deadline: Instant) {
        while self.state.running.get().is_none()
            && !*self.state.draining.borrow()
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
        self.handle()?;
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

    /// Returns whether calls of etcd's API must wait for `HealthOps::await_start`.
    pub(crate) fn is_starting(&self) -> bool {
        self.settings.waits_until_ready && !*self.state.has_started.borrow()
    }

    /// Lets the calls of etcd's API proceed that wait for the node's start.
    pub fn complete_start(&self) {
        self.oversight.establish();
        self.state.has_started.send_replace(true);
    }

    /// Completes when the server stops.
    pub(crate) async fn stopping(&self) {
        // The sender lives as long as the service.
        let _ = self.state.draining.subscribe().wait_for(|draining| *draining).await;
    }

    /// Counts `events` among the event streams, and ends it when the server stops.
    ///
    /// # Errors
    /// There are too many such streams.
    pub(crate) fn limit_event_stream<S: Stream + Send + 'static>(
        &self,
        holder: &Holder,
        events: S,
    ) -> Result<impl Stream<Item = S::Item> + Send + use<S>, RequestError> {
        let turn = self.budget(Resource::EventStreams).try_acquire(holder, 1)?;
        let mut draining = self.state.draining.subscribe();
        let stopped = async move {
            let _turn = turn;
            // The sender lives as long as the service.
            let _ = draining.wait_for(|draining| *draining).await;
        };
        Ok(events.take_until(Box::pin(stopped)))
    }
}

/// Clients retry after this code, here or at another member.
pub(in crate::service) fn not_yet(why: String) -> RequestError {
    RequestError::new(ErrorCode::Timeout, why)
}
