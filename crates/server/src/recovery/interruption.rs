//! The steps that make a recovery safe to interrupt.

use kuberaft_backup::Ownership;
use kuberaft_replica::storage::{Invocation, Marker, StorageError, abandon_recovery};
use kuberaft_types::LogIndex;

use super::{Recovery, RecoveryOutcome};

impl Recovery {
    /// Marks the directory, so that no node starts on it if this process is killed.
    ///
    /// # Errors
    /// As any write.
    pub fn mark(&self, invocation: Invocation) -> Result<Marker, StorageError> {
        Marker::for_locked_recovery(&self.root, &self.lock, invocation)
    }

    /// Lets a node start on the old data again, also after an interrupted recovery.
    ///
    /// # Errors
    /// As any write.
    pub fn abandon(&self) -> Result<(), StorageError> {
        abandon_recovery(&self.root, &self.lock)
    }

    /// Returns the entry that removed the node, if this is the data that it then set aside.
    #[must_use]
    pub fn removed_by(&self) -> Option<LogIndex> {
        self.removed_by
    }

    /// Does what is left of a recovery that was interrupted after it had replaced the data, which this one has surveyed.
    #[must_use]
    pub fn conclude(self) -> RecoveryOutcome {
        let before = Some(self.root.join("data.before-recovery")).filter(|before| before.exists());
        RecoveryOutcome { before, warning: Ownership::of(&self.root).and_then(|owner| owner.restore()) }
    }
}
