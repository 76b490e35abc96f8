//! The start of a replica with a released [`StateStore`], writes that return an [`Answer`](kv::Answer), and reports that end
//! with a mere text.
#![cfg_attr(clippy, expect(deprecated, reason = "it wraps the released items of the crates below"))]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};

use crate::driver::internal::{InternalHandle, ReplicaHost, launch};
use crate::driver::{
    DriverSettings, FreeBytes, Handle, Inbox, Outlets, Refusal, RunningReplica, WriteSource,
};
use crate::kv;
use crate::kv::internal::released_answer;
use crate::metrics::Metrics;
use crate::replica::recovery::RecoveredReplica;
use crate::replica::snapshot::Shelf;
use crate::replica::turn::LaneLimits;
use crate::replica::{Apply, Core, ReplicaLog, SharedStore};
use crate::storage::StateStore;
use crate::storage::files::{Files, OsFiles};
use crate::storage::state::SledState;
use crate::transport::Peers;
use crate::transport::internal::member_reports;
use crate::types::{ClusterId, NodeId};

/// A recovered replica.
pub struct Replica<F: Files, S: StateStore> {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// Part one.
    pub core: Core,
    /// Part two.
    pub log: ReplicaLog<F, S>,
    /// Part three.
    pub apply: Apply,
    /// The state that apply changes and readers read.
    pub store: SharedStore,
    /// Where the checkpoint goes.
    pub state: Arc<Mutex<S>>,
    /// Where received snapshots wait.
    pub shelf: Shelf<S::Staging>,
    /// How much room its disk has left.
    pub free_bytes: FreeBytes,
    /// What to count in.
    pub metrics: Metrics,
}

/// Makes the queues, has `connect` give them to clients and peers, and starts the threads.
///
/// # Errors
/// The system gives no more threads.
pub fn start<F: Files, S: StateStore>(
    replica: Replica<F, S>,
    settings: &DriverSettings,
    connect: impl FnOnce(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start_with(replica, settings, LaneLimits::default(), connect)
}

/// As [`start`], for a replica on the real disk.
///
/// # Errors
/// The system gives no more threads.
#[inline] // so that only a program that calls it has to compile it
pub fn start_on_disk(
    replica: Replica<OsFiles, SledState>,
    settings: &DriverSettings,
    connect: &dyn Fn(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start(replica, settings, connect)
}

/// As [`start_on_disk`], with other limits of admission control than the defaults.
///
/// # Errors
/// The system gives no more threads.
#[inline]
pub fn start_on_disk_with(
    replica: Replica<OsFiles, SledState>,
    settings: &DriverSettings,
    lanes: LaneLimits,
    connect: &dyn Fn(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start_with(replica, settings, lanes, connect)
}

fn start_with<F: Files, S: StateStore>(
    replica: Replica<F, S>,
    settings: &DriverSettings,
    lanes: LaneLimits,
    connect: impl FnOnce(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    let Replica { cluster_id, node_id, core, log, apply, store, state, shelf, free_bytes, metrics } = replica;
    let applied = apply.applied();
    let recovered = RecoveredReplica { core, log, apply, store, state, shelf, checkpoint: applied, applied };
    launch(recovered, ReplicaHost { cluster_id, node_id, free_bytes, metrics, lanes }, settings, connect)
}

impl Handle {
    /// Replicates an encoded command and returns what applying it answered.
    ///
    /// # Errors
    /// The reason and whether the write may still take effect. Returns within `timeout` and half a second.
    pub async fn propose(&self, command: Bytes, timeout: Duration) -> Result<kv::Answer, Refusal> {
        self.propose_from(WriteSource::default(), command, timeout).await
    }

    /// As [`Handle::propose`], within the fair share of `source`.
    ///
    /// # Errors
    /// As [`Handle::propose`].
    pub async fn propose_from(
        &self,
        source: WriteSource,
        command: Bytes,
        timeout: Duration,
    ) -> Result<kv::Answer, Refusal> {
        self.submit(source, command, timeout).await.map(released_answer)
    }
}

impl Peers {
    /// What another member says of itself from now on. The stream ends with the reason why nothing more comes.
    pub fn reports(&self, of: NodeId) -> BoxStream<'static, Result<String, String>> {
        member_reports(self, of).map_err(|silence| silence.why).boxed()
    }
}
