//! Replaces the data of a node that has survived its cluster by that of a new cluster with the same state.

use std::path::{Path, PathBuf};

use kuberaft_core::kv::{OldFences, StateRecord, whole_records};
use kuberaft_core::membership::Refounding;
use kuberaft_replica::parts::recovery::Survivor;
use kuberaft_replica::storage::state::StagingArea;
use kuberaft_replica::storage::wal::Options;
use kuberaft_replica::storage::{AuditRecord, Cause, Lock, NewData, Place, Remake};
use kuberaft_types::ClusterId;

use super::error::RestoreError;
use super::ownership::Ownership;
use super::succeeding::{OldState, SucceedingState};
use super::{checkpoint, raised, record, warnings};

/// How a new cluster succeeds the one that a surviving node was a member of.
pub struct Succession {
    /// Why, for the directory's audit records.
    pub cause: Cause,
    /// The cluster that the node was of.
    pub old_cluster_id: ClusterId,
    /// Where in Kubernetes it was at home.
    pub old_place: Option<Place>,
    /// What becomes of the members.
    pub plan: Refounding,
    /// Who the node will be, with the audit records from before.
    pub remake: Remake,
}

impl Succession {
    /// Replaces the data in `root`, and returns where the old data is kept, and a warning about the files' owner or a fence.
    ///
    /// # Errors
    /// As any write, whereupon the directory is as it was.
    pub fn install(
        self,
        root: &Path,
        lock: &Lock,
        survivor: Survivor,
    ) -> Result<(Option<PathBuf>, Option<String>), RestoreError> {
        let ownership = Ownership::of(root);
        let Self { cause, old_cluster_id, old_place, plan, mut remake } = self;
        let record = record(cause, old_cluster_id, remake.cluster_id, survivor.snapshot.position, &plan)?;
        let old =
            OldState::new(survivor.view.revision(), record.unix_ms, survivor.snapshot.time, OldFences::Kept);
        remake.audit.push(AuditRecord { from: old_place, to: remake.place.clone(), ..record });
        let new = NewData::begin(root, lock, remake, Options::default())?;
        let revision = raised(survivor.view.revision(), None)?;
        let mut staging = SucceedingState::new(new.stage_state()?, revision, &plan, old);
        // The old cluster may have replaced uncommitted entries, and shown watchers other changes with the same revisions.
        // No position in such a history is safe to resume from.
        let may_have_forked = survivor.uncommitted() > 0 && !plan.dropped.is_empty();
        for record in whole_records(
            survivor.view.state_records().chain(may_have_forked.then_some(StateRecord::Compaction(revision))),
        ) {
            staging.write(&[record.map_err(kuberaft_replica::storage::StorageError::from)?])?;
        }
        staging.seal()?;
        let covered = checkpoint(survivor.snapshot, revision, &plan);
        let before = new.install_state(staging.staging, covered, &plan.record())?;
        Ok((before, warnings(ownership, staging.warning)))
    }
}
