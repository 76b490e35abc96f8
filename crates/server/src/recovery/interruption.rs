//! What the command line needs of a recovery beyond the released API: mostly the steps that make it safe to interrupt.

use kuberaft_backup::internal::Ownership;

use super::{Recovery, RecoveryOutcome};
use crate::storage::StorageError;
use crate::storage::internal::{Invocation, Marker, abandon_recovery};
use crate::types::LogIndex;

/// The methods of a [`Recovery`] that are not released.
pub trait InterruptibleRecovery {
    /// Marks the directory, so that no node starts on it if this process is killed.
    ///
    /// # Errors
    /// As any write.
    fn mark(&self, invocation: Invocation) -> Result<Marker, StorageError>;

    /// Lets a node start on the old data again, also after an interrupted recovery.
    ///
    /// # Errors
    /// As any write.
    fn abandon(&self) -> Result<(), StorageError>;

    /// Does what is left of a recovery that was interrupted after it had replaced the data, which this one has surveyed.
    fn conclude(self) -> RecoveryOutcome;

    /// Returns the entry that removed the node, if this is the data that it then set aside.
    fn removed_by(&self) -> Option<LogIndex>;
}

impl InterruptibleRecovery for Recovery {
    fn mark(&self, invocation: Invocation) -> Result<Marker, StorageError> {
        Marker::for_locked_recovery(&self.root, &self.lock, invocation)
    }

    fn abandon(&self) -> Result<(), StorageError> {
        abandon_recovery(&self.root, &self.lock)
    }

    fn removed_by(&self) -> Option<LogIndex> {
        self.removed_by
    }

    fn conclude(self) -> RecoveryOutcome {
        let before = Some(self.root.join("data.before-recovery")).filter(|before| before.exists());
        RecoveryOutcome { before, warning: Ownership::of(&self.root).and_then(|owner| owner.restore()) }
    }
}
