//! Keeps what a follower serves by itself as fresh as it is in etcd, whose leader tells it of every commit.
//!
//! Here the leader does so only for a follower that has watchers or recent stale reads. So the first of those catches up.

use std::time::Duration;

use kuberaft_core::kv::{Op, Txn};
use kuberaft_runtime::driver::RoleName;
use kuberaft_types::Revision;
use tokio::time::Instant;

use super::LocalReplica;
use crate::service::RequestError;
use crate::service::time::left;

/// A stale read must not depend on the leader, so it goes on after this time.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);

impl LocalReplica {
    /// Comes before a stale read, which names revisions up to `at`.
    pub(in crate::service) async fn prepare_stale_read(
        &self,
        at: Revision,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let is_first = self.state.stale_readers.note_read();
        // The boxes keep the future of each read small.
        if is_first {
            Box::pin(self.catch_up_briefly(deadline)).await;
        }
        self.catch_up_to(at, deadline).await
    }

    /// Catches up if this member lacks a revision that a client names. Another member may have it, even if this one leads.
    ///
    /// # Errors
    /// No quorum responds. Nobody can then tell whether the revision is in the future.
    pub(crate) async fn catch_up_to(&self, at: Revision, deadline: Instant) -> Result<(), RequestError> {
        if at > Revision(0) && self.handle().is_ok_and(|replica| at > replica.summary().revision) {
            Box::pin(self.read_barrier(deadline)).await?;
        }
        Ok(())
    }

    pub(in crate::service) async fn catch_up_briefly(&self, deadline: Instant) {
        let (Ok(replica), Ok(allowed)) = (self.handle(), left(deadline)) else { return };
        let status = replica.status();
        if status.has_quorum && status.role != RoleName::Leader {
            // Half, so that the request itself still has time.
            let allowed = CATCH_UP_TIMEOUT.min(allowed / 2);
            let _ = tokio::time::timeout(allowed, replica.read_barrier(allowed)).await;
        }
    }
}

/// Returns the latest revision at which `txn` reads, or 0 if it reads only the present.
pub(in crate::service) fn latest_revision(txn: &Txn) -> Revision {
    let named = txn.success.iter().chain(&txn.failure).map(|op| match op {
        Op::Range(request) => request.at,
        Op::Txn(inner) => latest_revision(inner),
        _ => Revision(0),
    });
    named.max().unwrap_or(Revision(0))
}
