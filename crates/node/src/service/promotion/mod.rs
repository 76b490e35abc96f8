//! What an administrator asks of a follower.

mod status;
mod warnings;

use std::sync::Arc;

use kuberaft_backup::follow::MANUAL_FENCE;
use kuberaft_client::client::wire::{FollowAction, FollowStage};
use kuberaft_core::kv::access::{AccessChange, AccessError};
use kuberaft_core::kv::follow::{FollowChange, FollowFault, FollowState, SourceLink};
use kuberaft_core::membership::first_revision;
use kuberaft_runtime::driver::unix_ms;
use kuberaft_types::Revision;
use tokio::time::{Instant, timeout_at};

use super::access::AccessOps;
use super::follow::FollowOps;
use super::follow::fences::left_fence;
use super::follow::forwarding::NO_FLAG;
use super::follow::status::stage_of;
use super::keys::KeyOps;
use super::local::LocalReplica;
use super::members::MemberOps;
use super::random::random_id;
use super::users::UserOps;
use super::{ErrorCode, Permit, RequestError};

/// Promotes, fences and describes a follower.
pub(crate) struct PromotionOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) following: Arc<FollowOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) users: Arc<UserOps>,
    pub(super) keys: Arc<KeyOps>,
    pub(super) members: Arc<MemberOps>,
}

impl PromotionOps {
    /// Records a command. The leader carries out a promotion or an abort afterwards.
    pub(crate) async fn command(
        &self,
        permit: &Permit,
        action: FollowAction,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.local.read_barrier(deadline).await?;
        let replica = self.local.handle()?;
        let state = replica.access().access().follow().clone();
        if matches!(action, FollowAction::Promote | FollowAction::Forward)
            && state.following().is_some_and(|link| link.fault.is_none())
            && stage_of(&state) != FollowStage::Promoting
        {
            // A source that is wrong or gone is reported at once, and leaves nothing pending.
            self.following.catch_up_with_source(deadline).await?;
        }
        if action == FollowAction::Abort
            && let Some(link) = state.following().filter(|link| link.fault == Some(FollowFault::Restored))
        {
            self.check_no_fence_left(link, deadline).await?;
        }
        let changes = match action {
            FollowAction::Forward => vec![FollowChange::Forward],
            FollowAction::Shadow => vec![FollowChange::Shadow],
            FollowAction::Promote => vec![FollowChange::Promote],
            FollowAction::Force => vec![FollowChange::Force(raised(replica.summary().revision)?)],
            FollowAction::Abort => vec![FollowChange::Abort],
            FollowAction::Fence => vec![FollowChange::Fence(MANUAL_FENCE)],
            FollowAction::Unfence if state.fences.is_empty() => vec![FollowChange::Unfence(MANUAL_FENCE)],
            FollowAction::Unfence => state.fences.iter().copied().map(FollowChange::Unfence).collect(),
        };
        for change in changes {
            self.change(permit, change, deadline).await?;
        }
        Ok(())
    }

    /// Fails unless the source shows that it is not fenced. A recovery has forgotten whether this cluster had fenced it.
    async fn check_no_fence_left(&self, link: &SourceLink, deadline: Instant) -> Result<(), RequestError> {
        let found = match self.following.follower.get() {
            Some(follower) => timeout_at(deadline, follower.look_for_fence(link)).await.map_or_else(
                |_| Err("it does not respond".into()),
                |found| found.map_err(|error| error.to_string()),
            ),
            None => Err(NO_FLAG.to_owned()),
        };
        let why = match found {
            Ok(None) => return Ok(()),
            Ok(Some(id)) => left_fence(id),
            Err(why) => {
                format!("the source may be fenced from before the recovery, and cannot be asked: {why}")
            }
        };
        Err(RequestError::refused(AccessError::WrongPhase, why))
    }

    pub(crate) async fn change(
        &self,
        permit: &Permit,
        change: FollowChange,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        match self.users.change(permit, AccessChange::Follow(change.into()), deadline).await {
            Err(error) if error.code == ErrorCode::Denied(AccessError::WrongPhase) => {
                Err(RequestError::refused(
                    AccessError::WrongPhase,
                    obstacle(self.local.handle()?.access().access().follow()),
                ))
            }
            changed => changed.map(drop),
        }
    }
}

/// Returns a revision above all that the source has issued, as for a restore.
fn raised(last: Revision) -> Result<Revision, RequestError> {
    Ok(first_revision(last, None, unix_ms() * 1000, random_id()?))
}

fn obstacle(state: &FollowState) -> String {
    if let Some(fault) = state.following().and_then(|link| link.fault) {
        return format!("following has stopped, because {fault}");
    }
    match stage_of(state) {
        FollowStage::None => "it follows no other cluster",
        FollowStage::Promoted => "it has already been promoted",
        FollowStage::Fenced => "it is fenced, and does not follow the cluster that has taken over",
        FollowStage::Promoting => "a promotion is under way",
        FollowStage::Aborting => "it has yet to lift the fence of an aborted promotion",
        _ => "it follows another cluster",
    }
    .into()
}
