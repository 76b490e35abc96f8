//! This member's part in following another cluster. [`kuberaft_backup::follow`] has the decisions.

pub(super) mod fences;
pub(super) mod forwarding;
mod host;
pub(super) mod status;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_backup::follow::lead;
use kuberaft_backup::follow::ports::FollowHost;
use kuberaft_runtime::driver::Handle;
use tokio::time::sleep;

pub(super) use self::host::Follower;
pub(crate) use self::status::MemberFollowing;
use super::local::LocalReplica;
use super::proposals::ProposalOps;
use crate::source::SourceClient;

/// A new leader resumes within this time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Serves requests together with a followed cluster.
pub struct FollowOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) proposals: Arc<ProposalOps>,
    pub(super) follower: OnceLock<Follower>,
}

impl FollowOps {
    /// Gives the service its source. Call it before the service gets its replica.
    ///
    /// Unless `is_interval_set`, the time between two comparisons of hashes grows with the store.
    pub fn set_source(&self, replica: Handle, source: Arc<SourceClient>, is_interval_set: bool) {
        self.follower
            .get_or_init(|| Follower::new(replica, source, is_interval_set, self.local.settings.compresses));
    }

    /// Follows whenever this member leads. Returns only if the cluster turns out to have data of its own, so that `--follow` is wrong.
    pub fn keep_following(self: Arc<Self>) -> futures_util::future::BoxFuture<'static, ()> {
        // Boxed here, so that it is compiled with this crate's optimizations.
        Box::pin(self.supervise())
    }

    async fn supervise(self: Arc<Self>) {
        let Some(follower) = self.follower.get() else { return std::future::pending().await };
        while follower.barrier().await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
        if follower.state() == kuberaft_core::kv::follow::FollowState::default() {
            return;
        }
        futures_util::future::join(lead_when_elected(follower), follower.watch_fences()).await;
    }
}

async fn lead_when_elected(follower: &Follower) {
    let mut was_passive = true;
    loop {
        let is_passive = follower.state().is_passive();
        if std::mem::replace(&mut was_passive, is_passive) && !is_passive {
            tracing::info!(
                "this cluster takes writes itself: --follow only serves to fence one of the two clusters after a forced promotion, or to \
                 follow again after a switch"
            );
        }
        // No client of a primary waits for these tasks.
        let interval = if is_passive { POLL_INTERVAL } else { 4 * POLL_INTERVAL };
        let term = follower.replica.identity().2;
        let has_work = || follower.replica.leads(term) && follower.state().is_passive() == is_passive;
        if has_work() {
            follower.forget_progress();
            tokio::select! {
                () = Box::pin(lead(follower, follower.source.settings.verify_interval)) => {}
                () = async { while has_work() { sleep(interval).await; } } => {}
            }
        }
        sleep(interval).await;
    }
}
