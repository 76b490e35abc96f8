//! Whether the last upgrade can be rolled back, and its finalization by an administrator.

use kuberaft_client::client::internal::RollbackReport;
use kuberaft_core::bulletin::Finalization;
use kuberaft_core::membership::{AdminError, AdminReason, AdminRequest};
use kuberaft_runtime::driver::{Change, Configuration, Handle, ReplicaStatus};
use kuberaft_types::{FeatureLevel, LogIndex};
use tokio::time::Instant;

use super::MemberOps;
use crate::service::RequestError;

/// The feature level of the previous release.
const PREVIOUS_LEVEL: FeatureLevel = FeatureLevel(11);

impl MemberOps {
    /// Returns the replica's status and, once this node has the cluster's state, whether a rollback is possible.
    ///
    /// They come together because the feature level can rise between two reads, and a response would contradict itself.
    pub(crate) fn status_and_rollback(&self) -> (Option<ReplicaStatus>, Option<RollbackReport>) {
        // Read first, so that a level from before this node caught up is not taken as current.
        let (has_state, may_be_stale) = (self.local.check_state().is_ok(), !self.local.has_caught_up());
        let status = self.local.handle().ok().map(Handle::status);
        let level = status.as_ref().filter(|_| has_state).map(|status| status.configuration.feature_level);
        (status, level.map(|level| self.rollback(level, may_be_stale)))
    }

    fn rollback(&self, level: FeatureLevel, may_be_stale: bool) -> RollbackReport {
        let own = self.local.settings.feature_level;
        if may_be_stale && level < own {
            let level = level.max(PREVIOUS_LEVEL);
            let summary = format!(
                "A rollback to a version with feature level {level} is possible, unless the upgrade was finalized while this \
                 member was down."
            );
            return RollbackReport { possible: true, summary, finalizes_in_s: None, settled: false };
        }
        let report = describe(level, own, self.local.oversight.state().facts.finalization);
        // A new cluster goes from the first level straight to its own. An upgraded one starts with a level between them.
        let first = Configuration::default().feature_level;
        let was_upgraded = self
            .local
            .state
            .running
            .get()
            .is_some_and(|running| first < running.level_at_start && running.level_at_start < own);
        RollbackReport { settled: level >= own && !was_upgraded, ..report }
    }

    /// Raises the cluster to its members' level, and returns the index of the configuration that has it.
    pub(crate) async fn finalize_upgrade(&self, deadline: Instant) -> Result<LogIndex, RequestError> {
        self.local.read_barrier(deadline).await?;
        let status = self.status()?;
        let own = self.local.settings.feature_level;
        let is_final = status.configuration.feature_level >= own;
        let state = self.local.oversight.state();
        for (id, member) in status.configuration.members().into_iter().filter(|(id, _)| *id != status.node_id)
        {
            let obstacle = match state.levels.get(&id).copied() {
                // It may come back with the old version.
                None if !is_final => "is not responding; start it or remove it first".to_owned(),
                Some(level) if level != own => format!(
                    "supports feature level {level}, and {} level {own}; upgrade all members first",
                    self.local.node.name
                ),
                _ => continue,
            };
            let why = format!("cannot finalize the upgrade: member {} {obstacle}", member.name);
            return Err(AdminError::new(AdminReason::FeatureLevel, why).into());
        }
        if is_final {
            return Ok(status.configuration_index);
        }
        let change = Change { feature_level: Some(own), ..Change::default() };
        let request = AdminRequest::Change { change, expected: Some(status.configuration_index) };
        let index = self.change_cluster(request, deadline).await?;
        tracing::info!(level = %own, index = index.0, "an administrator has finalized the upgrade");
        Ok(index)
    }
}

fn describe(cluster: FeatureLevel, own: FeatureLevel, finalization: Finalization) -> RollbackReport {
    if cluster >= own && cluster > PREVIOUS_LEVEL {
        let summary = format!("A rollback is not possible: the cluster needs feature level {cluster}.");
        return RollbackReport { possible: false, summary, finalizes_in_s: None, settled: false };
    }
    let (until, finalizes_in_s) = match finalization {
        _ if cluster >= own => (String::new(), None),
        Finalization::Unscheduled => ("; not all members are known to be upgraded".into(), None),
        Finalization::Manual => (" until an administrator finalizes the upgrade".into(), None),
        // The silent member may have a longer window.
        Finalization::Overdue => (" at least until all members respond".into(), None),
        Finalization::Due => (", but the upgrade is about to become final".into(), Some(0)),
        Finalization::After(left) => {
            let seconds = left.as_secs();
            let time = match seconds {
                ..120 => format!("{seconds} s"),
                120..7200 => format!("{} minutes", seconds / 60),
                _ => format!("{} hours", seconds / 3600),
            };
            (format!(" for another {time}"), Some(seconds))
        }
    };
    // No release before the previous one can run beside this one, or is sure to open its directory.
    let level = cluster.max(PREVIOUS_LEVEL);
    let summary = format!("A rollback to a version with feature level {level} is possible{until}.");
    RollbackReport { possible: true, summary, finalizes_in_s, settled: false }
}
