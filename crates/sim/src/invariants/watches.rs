//! What a watch promises. Whatever a delivery says that it covers must be exactly what the model has there.
//!
//! | promise | how a broken one shows |
//! | --- | --- |
//! | ordered, unique | a change comes too late or again |
//! | reliable | a change is missing; or a watcher does not receive the last ones once all is calm |
//! | atomic | a delivery ends within a revision |
//! | resumable | the same, behind a connection that broke; or a watch is refused although nothing was compacted |
//! | bookmarkable | a delivery covers a revision whose changes are not in it, or less than the one before |

use kuberaft_core::kv::{Delivery, Keys, RELEASE_LEVEL, RowChange};
use kuberaft_types::{FeatureLevel, Revision};

use super::answers::Replay;
use super::{CheckResult, Invariants, broken};

const RULE: &str = "a watch keeps its promises";

impl Invariants {
    /// Sets the cluster's feature level.
    pub(crate) fn at_level(mut self, level: FeatureLevel) -> Self {
        self.replay.level = level;
        self
    }

    /// Whether a node may have forgotten the previous values of this revision's changes.
    fn may_release(&self, revision: Revision) -> bool {
        let Replay { model, level, revisions, .. } = &self.replay;
        *level >= RELEASE_LEVEL
            && model.changes(revision, revision).len() > 1
            && revisions.iter().any(|(_, compacted)| *compacted == revision)
    }

    /// A watcher of these keys, which had received everything up to `after`, receives this.
    ///
    /// # Errors
    /// These are not the changes that were made.
    pub fn delivered(&self, keys: &Keys, after: Revision, delivery: &Delivery) -> CheckResult {
        let Delivery { changes, through, .. } = delivery;
        if *through < after {
            return broken(RULE, format!("a watch of {keys:?} goes back from revision {after} to {through}"));
        }
        let made = self.replay.model.changes(after.next(), *through).iter();
        let made = made.filter(|change| keys.contains(change.row().key()));
        // The row before may be a deletion, or forgotten: that is the same to a watcher.
        let agree = |(made, seen): (&RowChange, &RowChange)| {
            let is_released = || seen.previous().is_none() && self.may_release(made.row().mod_revision());
            made.row() == seen.row() && (made.previous() == seen.previous() || is_released())
        };
        if made.clone().count() == changes.len() && made.clone().zip(changes).all(agree) {
            return Ok(());
        }
        let (made, changes) = (format!("{:?}", made.collect::<Vec<_>>()), format!("{changes:?}"));
        let what =
            format!("a watch of {keys:?} behind {after}, up to {through}: {changes:.1000}, not {made:.1000}");
        broken(RULE, what)
    }

    /// A node says that changes from `next` on were compacted.
    ///
    /// # Errors
    /// They were not.
    pub fn refused_watch(&self, node: usize, next: Revision) -> CheckResult {
        let compacted = self.replay.model.compact_revision();
        if next < compacted {
            return Ok(());
        }
        broken(RULE, format!("n{} refuses a watch from {next}; compacted is {compacted}", node + 1))
    }

    /// Whether there are changes of these keys behind a revision.
    #[must_use]
    pub fn has_changes(&self, keys: &Keys, after: Revision) -> bool {
        let model = &self.replay.model;
        model.changes(after.next(), model.revision()).iter().any(|change| keys.contains(change.row().key()))
    }
}
