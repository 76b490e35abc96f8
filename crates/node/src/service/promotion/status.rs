//! What all members of a follower know together.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use kuberaft_client::client::wire::{FollowReport, FollowStage};
use kuberaft_core::kv::follow::FollowState;
use kuberaft_types::NodeId;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::PromotionOps;
use super::warnings::warnings_about_limits;
use crate::service::follow::status::{MemberFollowing, unforwarded};
use crate::service::{Permit, RequestError};

/// A revision can arrive through the watch before the member that forwarded it has the response.
const RESPONSE_TIME: Duration = Duration::from_millis(100);

const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);

impl PromotionOps {
    /// Returns what all members know together.
    pub(crate) async fn status(
        &self,
        permit: &Permit,
        deadline: Instant,
    ) -> Result<FollowReport, RequestError> {
        self.local.read_barrier(deadline).await?;
        self.access.require_root(permit, deadline).await?;
        let view = self.local.loaded_store(deadline).await?.view();
        let status = self.local.handle()?.status();
        let mut members = Vec::new();
        if *view.access().follow() != FollowState::default() {
            sleep(RESPONSE_TIME).await;
            members =
                join_all(status.configuration.members().into_keys().map(|id| self.following_of(id))).await;
        }
        let mut report = self.following.own_status().map_or_default(|own| own.report);
        report.revision = self.local.handle()?.summary().revision;
        let members: Vec<MemberFollowing> = members.into_iter().flatten().collect();
        for MemberFollowing { report: other, .. } in
            members.iter().filter(|member| member.report.phase == report.phase)
        {
            report.source_revision = report.source_revision.or(other.source_revision);
            report.lag_revisions = report.lag_revisions.or(other.lag_revisions);
            report.current_ms_ago = report.current_ms_ago.or(other.current_ms_ago);
            report.problem = report.problem.or_else(|| other.problem.clone());
        }
        let is_before_promotion = matches!(report.phase, FollowStage::Shadow | FollowStage::Forwarding);
        if is_before_promotion {
            let (view, keys, values) =
                (view.clone(), self.local.settings.key_bytes_max, self.local.settings.value_bytes_max);
            let scan = move |_: &dyn Fn() -> bool| Some(warnings_about_limits(&view, keys, values));
            report.warnings = self.keys.run_long_read(permit, deadline, scan).await?;
        }
        if view.access().follow().following().is_some() {
            report.unforwarded_writes = Some(
                self.keys
                    .run_long_read(permit, deadline, move |_| Some(unforwarded(&view, &members)))
                    .await?,
            );
        }
        if let Some(follower) = self.following.follower.get().filter(|_| is_before_promotion) {
            report
                .warnings
                .extend(timeout_at(deadline, follower.warning_about_source()).await.ok().flatten());
        }
        Ok(report)
    }

    async fn following_of(&self, member: NodeId) -> Option<MemberFollowing> {
        #[derive(Deserialize)]
        struct FollowField {
            follow: MemberFollowing,
        }
        if self.local.node_id() == Some(member) {
            return self.following.own_status();
        }
        // A member's reports begin with its status.
        let first = timeout(MEMBER_TIMEOUT, self.members.listen_to(member).ok()?.next()).await.ok()??.ok()?;
        serde_json::from_str::<FollowField>(&first).ok().map(|status| status.follow)
    }
}
