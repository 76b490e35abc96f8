//! Decides whether the source or the follower itself serves a client's request.

use std::time::Duration;

use kuberaft_core::kv::follow::SourceLink;

use super::ports::{Call, FollowHost};
use super::{FollowBug, FollowError, source_revision};

/// A promotion ends the pause early.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What a request does to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Nothing.
    Read,
    /// Something that may be repeated.
    Renewal,
    /// Something that must happen at most once.
    Write,
}

/// Calls `ask` with the source. Returns `None` if the cluster follows nothing by then, and must serve the request itself.
pub async fn route<H: FollowHost, T, F: Call<T>>(
    host: &H,
    kind: RequestKind,
    deadline: Duration,
    ask: impl Fn(H::Source) -> F + Sync,
) -> Result<Option<T>, FollowError> {
    loop {
        // A member that has missed the promotion would otherwise consult a source that is out of date.
        let confirmed =
            if FollowBug::ReadsWithoutBarrier.is_in(host) { Ok(()) } else { host.barrier().await };
        let state = host.state();
        let error = match (confirmed, state.following()) {
            (Err(error), _) => error,
            (Ok(()), None) => return Ok(None),
            (Ok(()), Some(link)) => match attempt(host, link, kind, &ask).await {
                Ok(response) => return Ok(Some(response)),
                Err(error) => error,
            },
        };
        let may_repeat = match error {
            // A write that the fence has refused was certainly not applied.
            FollowError::Fenced
            | FollowError::Unreachable(_)
            | FollowError::Delayed(_)
            | FollowError::Superseded => true,
            FollowError::Lost(_) => kind != RequestKind::Write,
            _ => false,
        };
        if !may_repeat || host.now() + 2 * RETRY_PAUSE >= deadline {
            return Err(error);
        }
        host.pause_within(state.following().map(|link| link.epoch), RETRY_PAUSE).await;
    }
}

async fn attempt<H: FollowHost, T, F: Call<T>>(
    host: &H,
    link: &SourceLink,
    kind: RequestKind,
    ask: &(impl Fn(H::Source) -> F + Sync),
) -> Result<T, FollowError> {
    if let Some(fault) = link.fault {
        return Err(fault.into());
    }
    if kind != RequestKind::Read && !link.forwards {
        return Err(FollowError::ReadOnly);
    }
    ask(host.connect(Some(link.cluster_id)).await?).await
}

/// Waits until a read of this member's state is linearizable, for the clients of both clusters.
pub async fn catch_up<H: FollowHost>(host: &H, deadline: Duration) -> Result<(), FollowError> {
    let reach = |source| async move { host.reach(source_revision(host, &source).await?).await };
    route(host, RequestKind::Read, deadline, reach).await.map(drop)
}
