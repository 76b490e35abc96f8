//! Damage to the applied state, and the checks that find it.

use std::ops::ControlFlow;
use std::path::Path;

use kuberaft_core::kv::{Store, compress, scrub_rows};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_types::internal::Random;

use super::{SharedStateDisk, SimState, StateDisk, VALUE_BYTES_MIN};
use crate::disk::SimDisk;

impl SharedStateDisk {
    /// Opens it as a node with repairs does.
    pub(crate) fn open_for_repairs(&self) -> Result<SimState, StorageError> {
        self.open_tolerant(true)
    }

    /// Returns whether a start could load it.
    pub(crate) fn opens(&self) -> bool {
        self.open_for_repairs().is_ok_and(|state| state.restore(&mut drop).is_ok())
    }

    /// Returns an empty state that takes this one's place with the first snapshot.
    pub(crate) fn stand_in(&self) -> Result<SimState, StorageError> {
        Ok(SimState { home: Some(self.clone()), ..Self::default().open_for_repairs()? })
    }

    pub(crate) fn discard(&self) {
        let volume = self.volume(std::mem::take);
        *self.disk() = StateDisk { is_damaged: true, volume, ..StateDisk::default() };
    }

    pub(crate) fn is_discarded(&self) -> bool {
        let disk = self.disk();
        disk.is_damaged && disk.records.is_empty()
    }

    /// Returns whether a value file has the value `bytes`, compressed or not.
    pub(crate) fn holds(&self, bytes: &[u8]) -> bool {
        self.harm_values(|disk, _| {
            disk.holds(bytes) || compress(bytes).is_some_and(|frame| disk.holds(&frame))
        })
    }

    /// Flips a bit of a value that is padded with `~`. Its text is in a frame as it is, too, and no flip there is harmless.
    pub(crate) fn flip_padded(&self, value: &str, random: &mut Random) {
        let text = &value[..=value.find('~').expect("it is padded")];
        self.harm_values(|disk, _| disk.flip_within(text.as_bytes(), random));
    }

    pub(crate) fn harm_values<T>(&self, harm: impl FnOnce(&mut SimDisk, &Path) -> T) -> T {
        harm(&mut self.disk().files.disk(), Path::new("values"))
    }

    /// Makes the records unreadable.
    pub(crate) fn harm_records(&self) {
        self.disk().is_damaged = true;
    }

    /// Goes back to an earlier checkpoint, as a truncated sled does. No process may run.
    pub(crate) fn truncate_records(&self, random: &mut Random) {
        let mut disk = self.disk();
        let mut earlier = std::mem::take(&mut disk.earlier);
        if !earlier.is_empty() {
            let (count, committed) = earlier.swap_remove(random.index(earlier.len()));
            disk.records.truncate(count);
            disk.current = committed;
        }
    }

    /// Loads the checkpoint and reads all of its values, without repairs.
    pub(crate) fn audit(&self) -> Result<(), StorageError> {
        let state = self.open_tolerant(false)?;
        state.cache_values(0);
        state.check_indexes(true);
        if state.values.broken() > 0 {
            return Err(StorageError::damaged(Path::new("values"), "an index is damaged"));
        }
        let mut store = Store::at(state.checkpoint.revision).with_stubs(VALUE_BYTES_MIN);
        state.restore(&mut |record| store.load(record))?;
        Ok(scrub_rows(&store.view().rows_by_revision())?)
    }
}

impl SimState {
    fn check_indexes(&self, scrubs: bool) {
        for file in self.values.checks() {
            if let Err(error) = file.run(scrubs.then_some(&mut |_| ControlFlow::Continue(()))) {
                file.give_up(&error.to_string());
            }
        }
    }

    /// Returns whether something is to be written anew, which the next round of reclaiming then does.
    pub(crate) fn check_files(&mut self, scrubs: bool) -> bool {
        self.check_indexes(scrubs);
        self.has_bad_records = self.disk().is_damaged && (scrubs || self.has_bad_records);
        self.is_repair_due = self.has_bad_records || self.values.broken() > 0;
        self.is_repair_due
    }
}
