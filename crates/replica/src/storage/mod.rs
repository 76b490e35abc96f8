//! What survives a restart: a write-ahead log for term, vote and entries; sled for identity and applied state.
//!
//! The log is a file format of its own because sled cuts its own log silently at the first bad byte: harmless
//! for state that the log can rebuild, fatal for a vote. Nothing here retries a failed flush: after one, what
//! the kernel still holds of the file is unknown, so the store is poisoned and the process ends.
//!
//! # A start, in order
//! 1. [`DataDir::open`]: lock, identity; an empty directory gets one, and one of an earlier format is migrated.
//! 2. Not in a cluster yet: [`DataDir::record_intent`], [`DataDir::join`].
//! 3. [`OpenedData::of`]: the log is read forward and its torn tail cut; the state's newest checkpoint found.
//!    [`check_fit`] says whether they belong together, and whether the log must restart behind the state first.
//! 4. [`CheckpointStore::restore`] into the state machine, then the entries above the checkpoint up to the known
//!    commit index from [`wal::Wal::read`].
//!
//! Whatever is wrong is a [`StorageError`], whose [`StorageError::exit_code`] tells damage (3), a failed disk (4)
//! and another's directory (5) apart.

mod ballast;
pub mod data_dir;
pub mod descriptors;
mod error;
pub mod files;
mod fit;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod inspect;
pub(crate) mod legacy;
mod lock;
mod pace;
pub mod space;
pub mod state;
mod sync_file_range;
pub mod wal;

pub use ballast::Ballast;
pub use data_dir::foreign::BOLT_MAGIC;
pub use data_dir::log_place::{find_log, refuse_lost_data};
pub use data_dir::member_mark::mark_as_member;
pub use data_dir::unfinished::{Invocation, Marker, abandon_recovery, abandon_restore};
pub use data_dir::{
    AuditRecord, BootstrapIntent, Cause, DataDir, Identity, NewData, Place, Remake, Tombstone, claim_empty,
    is_empty, kept_aside, refuse_foreign, set_aside,
};
pub use error::{Damage, PlaceMismatch, StorageError};
pub use fit::{Fit, check_fit};
pub use lock::Lock;
pub use pace::pause_after;
pub use state::Checkpoint;
pub use wal::salvage::salvage_log;
pub use wal::scrub::SegmentCheck;
pub use wal::segment::closed_segment_bytes;
