//! The volume under a state: its size, and the errors that last across restarts and new states.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use kuberaft_core::kv::StoredBytes;
use kuberaft_replica::storage::StorageError;

use super::{SharedStateDisk, SimState};
use crate::files::SimFiles;

/// The path in the errors that are made here.
const STATE: &str = "state";

/// The operations that fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failing {
    /// Writes of checkpoints and of snapshots.
    StateWrites,
    SnapshotWrites,
    /// Writes of the supervisor's notes and record.
    RecordWrites,
    /// Opening a state, even one that was just installed.
    StateReads,
}

#[derive(Default)]
pub(crate) struct Volume {
    pub(crate) failing: Vec<Failing>,
    /// Its size, and the log that shares it.
    size: Option<(u64, SimFiles)>,
    /// What the snapshots under way take. The space is free once one is dropped, as it is after the next start on a real disk.
    staged: Vec<Weak<AtomicU64>>,
    /// The states that snapshots have set aside.
    pub(crate) copies: usize,
}

pub(crate) fn is_state_error(error: &StorageError) -> bool {
    matches!(error, StorageError::Disk { path, .. } if path == Path::new(STATE))
}

impl SharedStateDisk {
    pub(crate) fn volume<T>(&self, look: impl FnOnce(&mut Volume) -> T) -> T {
        look(&mut self.disk().volume)
    }

    pub(crate) fn check(&self, operations: Failing) -> Result<(), StorageError> {
        if self.disk().volume.failing.contains(&operations) {
            let operation = if operations == Failing::StateReads { "read" } else { "write" };
            return Err(StorageError::disk(operation, Path::new(STATE))(io::Error::other("I/O error")));
        }
        Ok(())
    }

    /// Returns whether its files can be read, and new ones written.
    pub(crate) fn works(&self) -> bool {
        let unreadable = self.set_unreadable(0);
        self.set_unreadable(unreadable);
        unreadable == 0 && self.check(Failing::StateReads).and(self.check(Failing::StateWrites)).is_ok()
    }

    /// Gives the volume the size at which `free_bytes` are left beside the state and `log`.
    pub(crate) fn limit(&self, free_bytes: u64, log: SimFiles) {
        let bytes = free_bytes + self.stored_bytes() + self.staged_bytes() + log.disk().used_bytes();
        self.disk().volume.size = Some((bytes, log));
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        let disk = self.disk();
        disk.current.value_bytes
            + disk.records.iter().map(|stored| stored.record().stored_bytes().0).sum::<u64>()
    }

    /// Returns what is left of its size, if it has one.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let (bytes, log) = self.disk().volume.size.clone()?;
        Some(bytes.saturating_sub(log.disk().used_bytes() + self.stored_bytes() + self.staged_bytes()))
    }

    /// Returns the count of a new snapshot's bytes.
    pub(super) fn begin_staging(&self) -> Arc<AtomicU64> {
        let bytes = Arc::default();
        self.disk().volume.staged.push(Arc::downgrade(&bytes));
        bytes
    }

    fn staged_bytes(&self) -> u64 {
        self.disk()
            .volume
            .staged
            .iter()
            .filter_map(Weak::upgrade)
            .map(|bytes| bytes.load(Ordering::Relaxed))
            .sum()
    }

    pub(super) fn fits(&self, StoredBytes(bytes): StoredBytes) -> bool {
        self.free_bytes().is_none_or(|free_bytes| bytes <= free_bytes)
    }
}

impl SimState {
    /// Returns the machine's own disk, which a stand-in shares.
    pub(super) fn place(&self) -> SharedStateDisk {
        self.home.clone().unwrap_or_else(|| SharedStateDisk(self.disk.clone()))
    }
}
