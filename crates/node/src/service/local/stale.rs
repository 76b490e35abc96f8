//! Keeps what a follower serves by itself as fresh as it is in etcd, whose leader announces every commit.
//!
//! Here the leader does so only for a follower that has watchers or recent stale reads. So the first of those catches up.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::LocalReplica;
use crate::driver::RoleName;
use crate::kv::{Op, Txn};
use crate::service::time::left;
use crate::transport::internal::STALE_READS_REMEMBERED;
use crate::types::Revision;

/// A stale read must not depend on the leader, so it goes on after this time.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);

/// When this member has last served a stale read.
#[derive(Default)]
pub(in crate::service) struct LastStaleRead(Mutex<Option<Instant>>);

impl LocalReplica {
    /// Comes before a stale read, which names revisions up to `at`.
    pub(in crate::service) async fn prepare_stale_read(&self, at: Revision, deadline: Instant) {
        let Ok(replica) = self.handle() else { return };
        self.metrics.kv_stale_reads_total.inc();
        let now = Instant::now();
        let before = self.state.last_stale_read.0.lock().unwrap_or_else(PoisonError::into_inner).replace(now);
        // The boxes keep the future of each read small.
        if at > Revision(0) && at > replica.summary().revision && self.has_quorum() {
            // Another member may have named that revision. If the leader does not respond, the read finds it in the future.
            let _ = Box::pin(self.read_barrier(deadline)).await;
        } else if before.is_none_or(|before| now - before > STALE_READS_REMEMBERED) {
            Box::pin(self.catch_up_briefly(deadline)).await;
        }
    }

    /// Comes before a watch that begins at the present revision.
    pub(crate) async fn prepare_watch(&self, deadline: Instant) {
        if self.metrics.kv_watchers.get() == 0 {
            Box::pin(self.catch_up_briefly(deadline)).await;
        }
    }

    async fn catch_up_briefly(&self, deadline: Instant) {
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
