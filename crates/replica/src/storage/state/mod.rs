//! The applied state on disk: written behind the log by checkpoints, read back at start.
//!
//! The log is what counts: a checkpoint only spares the start from replaying it all. So a state that lost its
//! newest checkpoint is whole, as long as the log still holds the entries above the older one; a state that is
//! anything else than some checkpoint is damage. Every stored value has a checksum of its own, and each
//! checkpoint records how much there is and a digest of it, since sled itself drops what it cannot read.
//!
//! # Generations
//! ```text
//! <data>/sled/              `current`: which generation counts, and the checkpoint it was made current with
//! <data>/state-<number>/    blocks of records, and the newest checkpoint since
//! <data>/values/<number>    the large values of those records: see `value_files`
//! ```
//! A generation grows by what was applied: rows, the history of the keys, and outcomes that are remembered for
//! idempotency keys, in the order of the log. Another one takes its place when a snapshot was received, or when it
//! holds much more than what is live: the new one is written next to it, flushed, and made current by one record of
//! `current`; then the old one is removed, bit by bit. Whenever a crash comes, exactly one is current, and the others are removed
//! at the next start, as soon as log and state are known to fit together. Outcomes that no longer count are not taken
//! out one by one: the store drops them again as it is restored, and rewriting leaves them out.
//!
//! Value files are collected one by one, and outlive a rewrite. `garbage` decides when either is due.

mod blocks;
mod database;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod garbage;
mod generation;
mod large_values;
mod rewrite;
mod rules;
mod scratch;
mod sled_copy;
mod sled_handle;
mod sled_state;
mod store;
#[cfg(test)]
mod tests;
mod value_files;
mod values;

use std::sync::Arc;

pub(super) use database::Database;
pub use garbage::{Garbage, StateBytes, Survey};
pub(super) use generation::{list as generations, path as generation_path};
pub use rules::StateRules;
pub use scratch::Scratch;
use serde::{Deserialize, Serialize};
pub use sled_state::repair::{SledPart, scrub_sled, with_sled};
pub use sled_state::{SledStagingArea, SledStore};
pub use store::{CheckpointStore, LiveState, StagingArea, is_covered};
pub use value_files::{
    Collection, CollectionGoal, CollectionPiece, CollectionPlan, FileCheck, Located, RecordedFile,
    SurveyedFiles, ValueFiles, ValueReader,
};
pub use values::{BlockItem, RowStub};

/// How much the state's disk needs the space that a collection frees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskPressure {
    /// It can wait.
    None,
    /// Writes will soon be rejected, or are.
    Short,
    /// Even a checkpoint may not fit.
    Exhausted,
}

/// Returns the size of value files for a disk reserve, which must have room for one of them in addition to the log's needs.
#[must_use]
pub fn value_file_bytes(reserve_bytes: u64) -> u64 {
    // Smaller files would make the list long, which every checkpoint repeats.
    const BYTES_MIN: u64 = 8 << 20;
    let bytes = super::state::value_files::FILE_BYTES;
    if reserve_bytes == 0 { bytes } else { (reserve_bytes / 3).clamp(BYTES_MIN, bytes) }
}

use kuberaft_raft::Configuration;
use kuberaft_types::{LogIndex, LogPosition, LogTime, Revision};

use self::large_values::RecordedValues;

/// What a checkpoint covers. The default is the empty state, before any entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last entry whose effect it holds.
    pub applied: LogPosition,
    /// The log's clock at that entry.
    pub time: LogTime,
    /// The store's revision after that entry.
    pub revision: Revision,
    /// The newest configuration at or below that entry.
    pub configuration: Arc<Configuration>,
    /// Index of that configuration's entry; 0 if there is none.
    pub configuration_index: LogIndex,
    /// It came by [`StateStore::install`], and nothing was committed since. If the log does not hold the entry then, it
    /// did not lose its end: a crash came before the log was restarted behind the entry, which the start completes.
    pub installed: bool,
}

impl Default for Checkpoint {
    fn default() -> Self {
        Self {
            applied: LogPosition::default(),
            time: LogTime(0),
            revision: Revision::EMPTY_STORE,
            configuration: Arc::default(),
            configuration_index: LogIndex(0),
            installed: false,
        }
    }
}

/// The item `current` of the node's tree `meta`: which generation counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CurrentGeneration {
    generation: u64,
    /// What it was made current with; it may have recorded newer ones since.
    since: Recorded,
}

/// A checkpoint as recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Recorded {
    applied: LogPosition,
    time: LogTime,
    revision: Revision,
    configuration: Configuration,
    configuration_index: LogIndex,
    installed: bool,
    contents: Contents,
    /// From format 7 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    values: Option<RecordedValues>,
}

impl Recorded {
    fn new(checkpoint: &Checkpoint, contents: Contents) -> Self {
        Self {
            applied: checkpoint.applied,
            time: checkpoint.time,
            revision: checkpoint.revision,
            configuration: (*checkpoint.configuration).clone(),
            configuration_index: checkpoint.configuration_index,
            installed: checkpoint.installed,
            contents,
            values: None,
        }
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            applied: self.applied,
            time: self.time,
            revision: self.revision,
            configuration: Arc::new(self.configuration.clone()),
            configuration_index: self.configuration_index,
            installed: self.installed,
        }
    }
}

/// How much a checkpoint holds, and of what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Contents {
    rows: u64,
    outcomes: u64,
    blocks: u64,
    /// Of the records as they are written.
    bytes: u64,
    /// Sum of the pieces' digests.
    digest: u64,
    /// Of the values that stubs stand for, collected or not.
    #[serde(default)]
    value_bytes: u64,
}

impl Contents {
    /// The work of writing this, in bytes of blocks. A byte in the value file takes a fraction of the time.
    fn effort(&self) -> u64 {
        self.bytes + self.value_bytes / 4
    }
}
