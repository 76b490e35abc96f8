//! Moves kuberaft's backups and its archived log between a cluster and a directory or an object store.
//!
//! The formats and the decisions are in `kuberaft-backup`. This crate adds the I/O, which is mostly waiting for the network:
//! a release build does not optimize it, and neither a node nor the simulator depends on it.

mod archive_metrics;
mod archiver;
mod aws_profile;
mod bucket;
mod connection;
mod error;
mod file;
mod folder;
mod members;
mod observer;
mod point;
mod runtime;
mod save;
mod shelf;
mod sink;
mod slow_uploads;
mod source;
mod store;
pub use crate::archive_metrics::ArchiveMetrics;
pub use crate::archiver::{ArchiverSettings, run_archiver};
pub use crate::connection::{ClusterAccess, Reconnect};
pub use crate::error::{ArchiveRunError, ReadError, SaveError, SnapshotRefusal, StoreError};
pub use crate::file::{FileTarget, TargetWriter, is_standard_output, open_input};
pub use crate::observer::{ArchiveNotice, ArchiveObserver, ByteProgress, ReplayProgress, TransferKind};
pub use crate::point::{Restorable, StoredState};
pub use crate::runtime::wall_time;
pub use crate::save::{Saved, confirm, download, finish, prune};
pub use crate::shelf::{Shelf, resolve};
pub use crate::sink::SnapshotSink;
pub use crate::source::{BytesRead, open_either};
pub use crate::store::ShelfStore;
