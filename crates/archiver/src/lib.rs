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
mod foreign_keys;
mod members;
mod observer;
mod point;
mod runtime;
mod save;
mod shelf;
mod sink;
mod source;
mod store;
mod store_client;
pub use archive_metrics::ArchiveMetrics;
pub use archiver::{ArchiverSettings, run_archiver};
pub use connection::{ClusterAccess, Reconnect};
pub use error::{ArchiveRunError, ReadError, SaveError, SnapshotRefusal, StoreError};
pub use file::{FileTarget, TargetWriter, is_standard_output, open_input};
pub use observer::{
    ArchiveNotice, ArchiveObserver, ByteProgress, ReplayProgress, RetryReporter, TransferKind,
};
pub use point::{Restorable, StoredState};
pub use runtime::wall_time;
pub use save::{Saved, confirm, download, finish, prune};
pub use shelf::{Shelf, resolve};
pub use sink::SnapshotSink;
pub use source::{BytesRead, open_either};
pub use store::ShelfStore;
