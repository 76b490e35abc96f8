//! kuberaft's backups: their names and retention, the choices of a point-in-time restore, encryption, the restore into a data
//! directory, and etcd's files.
//!
//! Nothing here uses the network; `kuberaft-archiver` does. The bytes of a backup and of the archived log are defined in
//! `kuberaft-replica`, which produces them.

mod calendar;
mod etcd;
#[cfg(feature = "encryption")]
mod keyring;
mod log_objects;
mod names;
mod point;
mod restore;
mod retention;
mod schedule;
mod stream;

/// For the other crates of the workspace. Not part of the API, apart from the items that those crates re-export.
#[doc(hidden)]
pub mod internal {
    pub use crate::calendar::{stamp, utc};
    pub use crate::etcd::export::{stored_row, write_etcd_snapshot};
    pub use crate::etcd::import::EtcdSnapshot;
    pub use crate::etcd::messages::{authpb, key_value, leasepb, mvccpb, permission_message, signed};
    pub use crate::etcd::schema::{KEY_BUCKET, extras};
    #[cfg(feature = "encryption")]
    pub use crate::keyring::{KeyFileError, Keyring, Sealer, UnsealError, generate_key};
    pub use crate::log_objects::{LogObject, chain};
    pub use crate::names::{Backup, newest, sort};
    pub use crate::point::{PointError, Shortfall, conclude, is_beyond, last_stamp};
    pub use crate::restore::error::RestoreError;
    pub use crate::restore::ownership::Ownership;
    pub use crate::restore::restoration::Restoration;
    pub use crate::restore::survivor::Succession;
    pub use crate::restore::{ClaimedDirectory, OpenBackup, Restored, new_cluster_id};
    pub use crate::retention::{ArchiveWindow, Retention};
    pub use crate::schedule::{BaseBackup, BaseSchedule};
    pub use crate::stream::{as_backup, describe, verify_chunks, verify_state};
}

use kuberaft_core::{kv, membership, raft};
use kuberaft_replica::{replica, storage};
use kuberaft_types::types;
