//! Settles which of two clusters is the primary, once neither follows the other.
//!
//! After a forced promotion, whichever cluster first reaches the other through its `--follow` has the old primary fenced. A refused
//! login shows that a cluster is running there, and is reported. Any other failure to connect, also of the TLS handshake, counts as
//! a primary that is still away.

use kuberaft_core::kv::follow::{FollowChange, FollowPhase, FollowState, SourceLink};
use kuberaft_types::{ClusterId, Revision};

use super::fence::fence_id;
use super::ports::{FollowHost, FollowSource};
use super::{FollowError, MANUAL_FENCE};

/// Does one round for a cluster that follows nothing.
pub(super) async fn settle<H: FollowHost>(host: &H, state: &FollowState) -> Result<(), FollowError> {
    if state.fences.iter().any(|id| *id != MANUAL_FENCE) {
        return resume(host).await;
    }
    // A cluster that was fenced by hand is giving way, possibly to its old source.
    let Some(link) = state.link.as_ref().filter(|_| state.fences.is_empty()) else { return Ok(()) };
    let other = match host.connect(None).await {
        Ok(other) => other,
        Err(error) if matches!(link.phase, FollowPhase::Forced(_)) && host.is_login_refused().await => {
            return Err(FollowError::Blocked(format!(
                "a cluster is running at the old primary's address and may take writes, but cannot be fenced: {error}"
            )));
        }
        // That the other cluster is gone is the normal case.
        Err(_) => return Ok(()),
    };
    if let FollowPhase::Forced(last) = link.phase
        && other.cluster_id() == link.cluster_id
    {
        return fence_returned(host, state, &other, (link.epoch, last)).await;
    }
    match other.state().await.ok().as_ref().and_then(|theirs| successor_link(host.cluster_id(), theirs)) {
        // With the ID that the other cluster would give it, so that both may act.
        Some(SourceLink { phase: FollowPhase::Forced(_), epoch, .. }) => {
            host.propose(FollowChange::Fence(fence_id(other.cluster_id(), *epoch))).await
        }
        _ => Ok(()),
    }
}

/// Returns the link of a cluster that has followed `own`, unless that cluster is fenced itself.
fn successor_link(own: ClusterId, theirs: &FollowState) -> Option<&SourceLink> {
    theirs.link.as_ref().filter(|link| link.cluster_id == own && theirs.fences.is_empty())
}

/// Raises the fence that a forced promotion had to do without. The result is a problem, because a human must look at the lost writes.
async fn fence_returned<H: FollowHost>(
    host: &H,
    state: &FollowState,
    old: &H::Source,
    (epoch, last): (u64, Revision),
) -> Result<(), FollowError> {
    let id = fence_id(host.cluster_id(), epoch);
    let fencing = async {
        if !old.fences().await?.contains(&id) {
            // A deposed leader may have missed that its own cluster was fenced meanwhile.
            host.barrier().await?;
            if host.state() != *state {
                return Err(FollowError::Superseded);
            }
            old.set_fence(id, true).await?;
        }
        old.revision().await
    };
    let name = old.cluster_id();
    Err(FollowError::Blocked(match fencing.await {
        Ok(reached) => format!(
            "the old primary, cluster {name}, is running, and has been fenced at revision {reached}. This cluster took over {}. Export \
             what you need from the old one, and stop it",
            point_of_takeover(last, reached)
        ),
        Err(FollowError::Superseded) => return Err(FollowError::Superseded),
        Err(error) => format!(
            "the old primary, cluster {name}, is running and may take writes, but cannot be fenced: {error}"
        ),
    }))
}

/// Says up to where a forced cluster has the writes of its old primary, which has `reached` a revision.
fn point_of_takeover(last: Revision, reached: Revision) -> String {
    // A restore or a recovery has raised the follower's revision, and with that forgotten the source's.
    if last > reached {
        "from a restored or recovered copy, which may lack any later write".into()
    } else {
        format!("after revision {last}")
    }
}

/// Lets a fenced cluster follow the standby that has taken over from it.
async fn resume(host: &impl FollowHost) -> Result<(), FollowError> {
    let source = host.connect(None).await?;
    let name = source.cluster_id();
    let last = host.revision();
    let link = source.state().await?.link.filter(|link| link.cluster_id == host.cluster_id());
    match link.map(|link| link.phase) {
        Some(FollowPhase::Promoted(at)) if at == last => host.propose(FollowChange::Resume(name, last)).await,
        Some(FollowPhase::Fencing | FollowPhase::Aborting) => Ok(()),
        Some(FollowPhase::Forced(at)) => Err(FollowError::Blocked(format!(
            "cluster {name} has taken over by force {}, and this one is fenced at revision {last}. Export what you need with \
             `kuberaft export --revision {last}`, and seed this cluster again",
            point_of_takeover(at, last)
        ))),
        _ => Err(FollowError::Blocked(format!(
            "cluster {name} has not taken over from this one at revision {last}, so this one does not follow it"
        ))),
    }
}
