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
pub use archive::archiver::{
    ArchiveSchedule, Archiver, ArchiverError, ArchiverEvent, RestorableWindow, StopError,
};
pub use archive::bugs::ArchiveBug;
pub use archive::error::PointError;
pub use archive::inventory::{Inventory, ListedBackup, LogReach, archive_bases, backups_in, inventory};
pub use archive::ports::{
    ArchiveClock, ArchiveSource, ArchiveStore, FailureCause, LogEnd, MemberPages, MemberRequest,
    StoreFailure, StoreFailureKind, StoreFull, StoreRequest, StoredFile,
};
pub use archive::restore::{
    FoundState, ReplayedState, RestoreContext, RestoreGoal, RestoreNotice, RestorePoint,
};
pub use calendar::{parse_rfc3339, rfc3339, stamp, utc};
pub use etcd::export::write_etcd_snapshot;
pub use etcd::file_hash::hash_of_snapshot;
pub use etcd::hash::{etcd_compaction_hash, etcd_hash};
pub use etcd::import::{EtcdSnapshot, EtcdTrust};
pub use etcd::messages::{authpb, key_value, leasepb, mvccpb, permission_message, signed};
pub use etcd::schema::{KEY_BUCKET, extras};
pub use follow::fence::foreign_fence;
#[cfg(feature = "encryption")]
pub use keyring::{KeyFileError, Keyring, Sealer, UnsealError, generate_key};
pub use names::{Backup, newest};
pub use restore::error::RestoreError;
pub use restore::ownership::Ownership;
pub use restore::restoration::Restoration;
pub use restore::survivor::Succession;
pub use restore::{ClaimedDirectory, OpenBackup, Restored, new_cluster_id};
pub use retention::Retention;
pub use stream::{as_backup, describe, verify_chunks, verify_state};
