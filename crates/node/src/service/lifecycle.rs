//! Starts and stops the service. Holds back requests that this node would respond to wrongly, because it has not caught up yet.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use kuberaft_core::internal::{Obstacle, was_complete};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::keys::read_refused;
use super::leases::LeaseKeeper;
use super::members::MemberLinks;
use super::time::left;
use super::watch::Watchers;
use super::{ErrorCode, LifecycleOps, ListenToMember, RequestError, Running};
use crate::driver::Handle;
use crate::driver::internal::{SupervisedReplica, replica_facts};
use crate::kv::internal::Repairs;
use crate::ledger::{Holder, Resource};
use crate::membership::Administrator;
use crate::membership::internal::awaits_promotion;

/// Between two polls of the replica's status.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How far the node has come since it started.
#[derive(Default)]
pub(super) struct Milestones {
    /// Whether the node has been ready since it started.
    has_started: watch::Sender<bool>,
    pub(super) draining: watch::Sender<bool>,
}

impl LifecycleOps<'_> {
    /// Serves keys from `replica`, has `administrator` change members, and hears of other members by `listen_to`, from now on.
    /// The first call counts.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn serve_from(
        self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
    ) {
        let is_complete = !self.0.rules.waits_until_ready
            && was_complete(&replica_facts(&replica.status()))
            // The entries that are left may withdraw permissions.
            && !SupervisedReplica(&replica).repairs().is_some_and(Repairs::has_cut_replay);
        self.start_with(replica, administrator, listen_to, is_complete);
    }

    /// `is_complete`: the state may be read before a leader has confirmed it.
    pub(super) fn start_with(
        self,
        replica: Handle,
        administrator: Arc<dyn Administrator>,
        listen_to: ListenToMember,
        is_complete: bool,
    ) {
        self.0.running.get_or_init(|| {
            if is_complete {
                self.0.oversight.complete();
            }
            let watchers =
                Watchers::follow(&replica, &self.0.metrics, self.0.budget(Resource::Watchers).shared());
            let leases = LeaseKeeper::start(
                &replica,
                self.0.settings.request_timeout,
                self.0.budget(Resource::Renewals).shared(),
            );
            self.0.meters.load.start(replica.clone(), self.0.metrics.clone());
            let level_at_start = replica.status().configuration.feature_level;
            Running {
                replica,
                members: MemberLinks { administrator, listen_to },
                watchers,
                leases,
                level_at_start,
            }
        });
        self.0.maintenance().follow_compactions();
        self.0.set_waiting(None);
    }

    /// Waits until this node's state may be read. Before that it would deny that keys exist, or that authentication is
    /// enabled. Without a replica there is no state to misread, and the request fails where it needs one.
    pub(crate) async fn await_state(self, deadline: Instant) -> Result<(), RequestError> {
        let Some(running) = self.0.running.get().filter(|_| !self.0.oversight.is_complete()) else {
            return Ok(());
        };
        // This is rare. The box keeps the future of each request small.
        let allowed = left(deadline)?;
        Box::pin(async {
            tokio::select! {
                biased;
                error = self.0.oversight.turned_away() => Err(error),
                confirmed = running.replica.read_barrier(allowed) => confirmed.map_err(read_refused),
            }
        })
        .await?;
        self.0.oversight.complete();
        Ok(())
    }

    /// Waits until this node has a replica, stops, or `deadline` has come. The request then meets whichever it is.
    pub(crate) async fn await_replica(self, deadline: Instant) {
        while self.0.running.get().is_none()
            && !*self.0.lifecycle.draining.borrow()
            && Instant::now() + POLL_INTERVAL < deadline
        {
            Box::pin(sleep(POLL_INTERVAL)).await;
        }
    }

    /// Returns whether this node has caught up with a leader at any time since it started.
    pub(crate) fn has_caught_up(self) -> bool {
        self.0.oversight.staleness().is_some()
    }

    /// Fails unless this node serves stale reads.
    pub(crate) fn check_state(self) -> Result<(), RequestError> {
        self.0.running()?;
        self.0.oversight.is_complete().then_some(()).ok_or_else(|| not_yet(Obstacle::Incomplete.to_string()))
    }

    /// Returns whether this node was added as a voter, and does not vote yet.
    pub(crate) fn awaits_promotion(self) -> bool {
        let status = self.0.handle().map(Handle::status);
        status.is_ok_and(|status| awaits_promotion(&status.configuration, status.node_id))
    }

    /// Waits until this node votes, if it was added to.
    pub(crate) async fn await_promotion(self, deadline: Instant) -> Result<(), RequestError> {
        while self.awaits_promotion() {
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(not_yet(Obstacle::NotVoting.to_string()));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Fails if this node is not ready because it has found itself in the wrong cluster.
    pub(crate) fn check_place(self) -> Result<(), RequestError> {
        self.0.oversight.notices().astray.clone().map_or(Ok(()), |why| Err(not_yet(why)))
    }

    /// Returns whether calls of etcd's API must wait for [`LifecycleOps::await_start`].
    pub(crate) fn is_starting(self) -> bool {
        self.0.rules.waits_until_ready && !*self.0.lifecycle.has_started.borrow()
    }

    /// Waits until this node has been ready once. Fails at `deadline`, or when the node stops or turns clients away.
    pub(crate) async fn await_start(self, deadline: Instant) -> Result<(), RequestError> {
        let mut has_started = self.0.lifecycle.has_started.subscribe();
        let is_open = tokio::select! {
            started = timeout_at(deadline, has_started.wait_for(|has| *has)) => started.is_ok(),
            () = self.stopping() => false,
            error = self.0.oversight.turned_away() => return Err(error),
        };
        is_open.then_some(()).ok_or_else(|| not_yet(self.0.health().reasons_now().join("; ")))
    }

    /// Waits until the node is ready.
    pub async fn until_ready(self) {
        while !self.0.health().reasons_now().is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets the calls of etcd's API proceed that wait for the node's start.
    pub fn complete_start(self) {
        self.0.establish();
        self.0.lifecycle.has_started.send_replace(true);
    }

    /// Completes after [`Service::drain`](super::Service::drain).
    pub(crate) async fn stopping(self) {
        // The sender lives as long as the service.
        let _ = self.0.lifecycle.draining.subscribe().wait_for(|draining| *draining).await;
    }

    /// Counts `events` among the event streams, and ends it when the server stops.
    ///
    /// # Errors
    /// There are too many such streams.
    pub(crate) fn limit_event_stream<S: Stream + Send + 'static>(
        self,
        holder: &Holder,
        events: S,
    ) -> Result<impl Stream<Item = S::Item> + Send + use<S>, RequestError> {
        let turn = self.0.budget(Resource::EventStreams).try_acquire(holder, 1)?;
        let mut draining = self.0.lifecycle.draining.subscribe();
        let stopped = async move {
            let _turn = turn;
            // The sender lives as long as the service.
            let _ = draining.wait_for(|draining| *draining).await;
        };
        Ok(events.take_until(Box::pin(stopped)))
    }
}

/// Clients retry after this code, here or at another member.
fn not_yet(why: String) -> RequestError {
    RequestError::new(ErrorCode::Timeout, why)
}
