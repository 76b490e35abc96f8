//! This member's part in following another cluster. [`kuberaft_backup::follow`] has the decisions.

mod commands;
mod forwarding;
mod host;
mod status;

use std::sync::Arc;
use std::time::Duration;

use kuberaft_backup::follow::lead;
use kuberaft_backup::follow::ports::FollowHost;
use tokio::time::sleep;

pub(super) use self::host::Follower;
pub(crate) use self::status::MemberFollowing;
use super::Service;
use crate::driver::Handle;
use crate::source::SourceClient;

/// A new leader resumes within this time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Gives a service its source. Call it before the service gets its replica.
pub fn set_source(service: &Service, replica: Handle, source: Arc<SourceClient>) {
    service.follower.get_or_init(|| Follower::new(replica, source));
}

/// Follows whenever this member leads. Returns only if the cluster turns out to have data of its own, so that `--follow` is wrong.
pub fn keep_following(service: Arc<Service>) -> futures_util::future::BoxFuture<'static, ()> {
    // Boxed here, so that it is compiled with this crate's optimizations.
    Box::pin(supervise(service))
}

async fn supervise(service: Arc<Service>) {
    let Some(follower) = service.follower.get() else { return std::future::pending().await };
    while follower.barrier().await.is_err() {
        sleep(POLL_INTERVAL).await;
    }
    if follower.state() == crate::kv::follow::FollowState::default() {
        return;
    }
    loop {
        if !follower.state().is_passive() {
            tracing::info!(
                "this cluster takes writes itself: --follow has no effect, unless the source takes over from it"
            );
        }
        while !follower.state().is_passive() {
            sleep(4 * POLL_INTERVAL).await;
        }
        let term = follower.replica.identity().2;
        let has_work = || follower.replica.leads(term) && follower.state().is_passive();
        if has_work() {
            follower.forget_progress();
            tokio::select! {
                () = Box::pin(lead(follower, follower.source.settings.verify_interval)) => {}
                () = async { while has_work() { sleep(POLL_INTERVAL).await; } } => {}
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
