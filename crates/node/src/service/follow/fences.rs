//! Keeps a cluster from passing for the current one once it knows that another may have taken over.

use std::time::Duration;

use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::{FollowHost, FollowSource};
use kuberaft_backup::foreign_fence;
use kuberaft_core::kv::access::AccessError;
use kuberaft_core::kv::follow::SourceLink;
use kuberaft_core::kv::{Keys, RangeRequest, View};
use kuberaft_runtime::driver::WriteOutcome;
use kuberaft_types::Revision;
use tokio::time::{Instant, sleep};

use super::forwarding::unavailable;
use super::{FollowOps, Follower};
use crate::service::RequestError;

const FENCE_INTERVAL: Duration = Duration::from_secs(2);

impl Follower {
    /// Looks for a fence of somebody else at the source. Every member does, because each serves reads.
    pub(super) async fn watch_fences(&self) {
        loop {
            match self.state().following() {
                // A source that has gone away stays as fenced as it was.
                Some(link) => drop(self.look_for_fence(link).await),
                None => *self.source_fence.lock() = None,
            }
            sleep(FENCE_INTERVAL).await;
        }
    }

    pub(in crate::service) async fn look_for_fence(
        &self,
        link: &SourceLink,
    ) -> Result<Option<u64>, FollowError> {
        let fences = self.source.connect(Some(link.cluster_id)).await?.fences().await?;
        let found = foreign_fence(self.cluster_id(), &fences);
        *self.source_fence.lock() = found;
        Ok(found)
    }

    /// Returns what the last look has found.
    pub(super) fn source_fence(&self) -> Option<u64> {
        *self.source_fence.lock()
    }
}

/// Says what a fence at the source means for a follower that was restored or recovered.
///
/// It may have raised that fence under its old ID, but must not lift it: other members of the old cluster may have been promoted.
pub(in crate::service) fn left_fence(id: u64) -> String {
    format!(
        "the source takes no writes: it has the alarm CORRUPT with the ID {id:x}, possibly from a promotion of this cluster before its \
         recovery. If no other cluster has taken over, lift it there with `etcdctl alarm disarm` or `kuberaft follow fence --lift`"
    )
}

impl FollowOps {
    /// Whether the response to a range stays true when another cluster takes over. A follower makes such reads to drain a fenced source.
    pub(in crate::service) fn is_timeless(&self, request: &RangeRequest) -> bool {
        let asks_only_for_revision =
            request.count_only && matches!(&request.keys, Keys::One(key) if key[..] == [0]);
        // A follower of this cluster sees its fence by itself. It would not see that of this cluster's source.
        let shows_its_fence = || {
            self.local.handle().is_ok_and(|replica| replica.access().access().follow().following().is_none())
        };
        request.at != Revision(0) || asks_only_for_revision && shows_its_fence()
    }

    /// Fails if this cluster follows a source, and cannot catch up with it by `deadline`.
    pub(crate) async fn check_source(&self, deadline: Instant) -> Result<(), RequestError> {
        if self.local.handle()?.access().access().follow().following().is_none() {
            return Ok(());
        }
        // The box keeps the future of each watch small.
        Box::pin(self.current(deadline)).await.map(drop)
    }

    /// Fails if `state` may lack writes that another cluster has acknowledged.
    pub(in crate::service) fn check_current(&self, state: &View) -> Result<(), RequestError> {
        let state = state.access().follow();
        if !state.fences.is_empty() {
            return Err(AccessError::Fenced.into());
        }
        let Some(link) = state.following() else { return Ok(()) };
        let why = match (link.fault, self.follower.get().and_then(Follower::source_fence)) {
            (Some(fault), _) => FollowError::Fault(fault).to_string(),
            (None, Some(_)) => {
                "the source is fenced, so another cluster may have taken over: see `kuberaft follow status`"
                    .into()
            }
            (None, None) => return Ok(()),
        };
        Err(unavailable(why, WriteOutcome::NotApplied))
    }
}
