//! The steps around a recovery that make it safe to interrupt.

use kuberaft_backup::internal::Ownership;

use super::{Recovery, RecoveryOutcome};
use crate::storage::StorageError;
use crate::storage::internal::{Invocation, Marker, abandon_recovery};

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
}

impl InterruptibleRecovery for Recovery {
    fn mark(&self, invocation: Invocation) -> Result<Marker, StorageError> {
        Marker::for_locked_recovery(&self.root, &self.lock, invocation)
    }

    fn abandon(&self) -> Result<(), StorageError> {
        abandon_recovery(&self.root, &self.lock)
    }

    fn conclude(self) -> RecoveryOutcome {
        let before = Some(self.root.join("data.before-recovery")).filter(|before| before.exists());
        RecoveryOutcome { before, warning: Ownership::of(&self.root).and_then(|owner| owner.restore()) }
    }
}
