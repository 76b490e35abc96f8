//! kuberaft's backups: their names and retention, the archive of the log, encryption, the restore into a data
//! directory, etcd's files, and the decisions of a cluster that follows another.
//!
//! Nothing here uses the network; `kuberaft-archiver` does. The bytes of a backup and of the archived log are defined in
//! `kuberaft-replica`, which produces them.

mod archive;
mod calendar;
mod etcd;
pub mod follow;
#[cfg(feature = "encryption")]
mod keyring;
mod names;
mod restore;
mod retention;
mod stream;
pub use crate::archive::archiver::{
    ArchiveSchedule, Archiver, ArchiverError, ArchiverEvent, RestorableWindow, StopError,
};
pub use crate::archive::bugs::ArchiveBug;
pub use crate::archive::error::PointError;
pub use crate::archive::inventory::{
    Inventory, ListedBackup, LogReach, archive_bases, backups_in, inventory,
};
pub use crate::archive::ports::{
    ArchiveClock, ArchiveSource, ArchiveStore, FailureCause, LogEnd, MemberPages, MemberRequest,
    StoreFailure, StoreFailureKind, StoreFull, StoreRequest, StoredFile,
};
pub use crate::archive::restore::{
    FoundState, ReplayedState, RestoreContext, RestoreGoal, RestoreNotice, RestorePoint,
};
pub use crate::calendar::{parse_rfc3339, rfc3339, stamp, utc};
pub use crate::etcd::export::write_etcd_snapshot;
pub use crate::etcd::file_hash::hash_of_snapshot;
pub use crate::etcd::hash::{etcd_compaction_hash, etcd_hash};
pub use crate::etcd::import::{EtcdSnapshot, EtcdTrust};
pub use crate::etcd::messages::{authpb, key_value, leasepb, mvccpb, permission_message, signed};
pub use crate::etcd::schema::{KEY_BUCKET, extras};
pub use crate::follow::fence::foreign_fence;
#[cfg(feature = "encryption")]
pub use crate::keyring::{KeyFileError, Keyring, Sealer, UnsealError, generate_key};
pub use crate::names::{Backup, newest};
pub use crate::restore::error::RestoreError;
pub use crate::restore::ownership::Ownership;
pub use crate::restore::restoration::Restoration;
pub use crate::restore::survivor::Succession;
pub use crate::restore::{ClaimedDirectory, OpenBackup, Restored, new_cluster_id};
pub use crate::retention::Retention;
pub use crate::stream::{as_backup, describe, verify_chunks, verify_state};
