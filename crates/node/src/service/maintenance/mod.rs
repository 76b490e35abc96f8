//! Snapshots of the state, and what the node observes.

pub(super) mod archive;
mod compaction_hashes;
mod log;
mod snapshot_slots;

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::{Stream, stream};
use kuberaft_runtime::driver::{NextEvent, Save, unix_ms};
use kuberaft_runtime::time_slice::in_background;
use kuberaft_types::{ClusterId, Consistency, Revision};
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use self::archive::ArchiveReports;
use self::compaction_hashes::CompactionHashes;
use self::snapshot_slots::{DownloadSlot, SnapshotSlots};
use super::access::AccessOps;
use super::follow::FollowOps;
use super::local::LocalReplica;
use super::local::reads::read_refused;
use super::meters::MeterOps;
use super::old_state::{Hold, OldState};
use super::time::left;
use super::{ErrorCode, Permit, RequestError};
use crate::ledger::{Holder, Ledger, Resource};
use crate::logging;
use crate::traffic::{Payer, thread_time};

/// Pieces that wait for the client; one has up to 256 KiB, or is one large record.
const PIECES_AHEAD: usize = 2;

/// Writes a state in some format, piece by piece, until the end or until the receiver breaks. True if it was the end.
pub(crate) type WriteBackup = fn(Save, &mut dyn FnMut(Bytes) -> ControlFlow<()>) -> bool;
/// kuberaft's own format.
pub(crate) const NATIVE_FORMAT: WriteBackup = |save, take| save.write(take);

/// What a node keeps for backups, archives and checks of its state.
pub(crate) struct Upkeep {
    pub(crate) snapshots: Arc<SnapshotSlots>,
    pub(crate) archive: ArchiveReports,
    pub(crate) hashes: CompactionHashes,
    /// Held by the one who reads the log.
    log_reader: Mutex<()>,
}

impl Upkeep {
    pub(super) fn new(ledger: &Ledger) -> Self {
        Self {
            snapshots: SnapshotSlots::new(ledger.of(Resource::Snapshots).shared()),
            archive: ArchiveReports::default(),
            hashes: CompactionHashes::default(),
            log_reader: Mutex::default(),
        }
    }
}

/// The whole state as a file.
pub struct Backup<S> {
    /// The cluster that it is of.
    pub cluster_id: ClusterId,
    /// The store's revision.
    pub revision: Revision,
    /// The file's bytes. An error takes the place of what could not be sent.
    pub pieces: S,
}

/// A client's word that a backup is in its place. A member sees the bytes leave, but not whether they arrive.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct StoredBackup {
    cluster_id: ClusterId,
    /// Without it, the backup was just taken.
    taken_unix_ms: Option<u64>,
}

/// Snapshots, archives, hashes, events and the log.
pub(crate) struct MaintenanceOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) following: Arc<FollowOps>,
    pub(super) old_state: Arc<OldState>,
    pub(crate) state: Arc<Upkeep>,
}

impl MaintenanceOps {
    /// Changes what this process logs, until it ends.
    ///
    /// # Errors
    /// The level is malformed.
    pub(crate) fn change_log_level(level: &str) -> Result<(), RequestError> {
        logging::set_filter(level).map_err(|error| RequestError::new(ErrorCode::Invalid, error.to_string()))
    }

    /// Returns [`ServiceSettings::sends_local_snapshot`](crate::service::ServiceSettings).
    pub(crate) fn sends_local_snapshot(&self) -> bool {
        self.local.settings.sends_local_snapshot
    }

    /// A snapshot, streamed while the cluster continues to serve.
    pub(crate) async fn snapshot_by(
        &self,
        permit: &Permit,
        format: WriteBackup,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Backup<impl Stream<Item = io::Result<Bytes>> + use<>>, RequestError> {
        let replica = self.local.handle()?;
        let turn = self
            .state
            .snapshots
            .take(permit.holder(), self.local.settings.snapshot_pace_time, deadline)
            .await?;
        // Even a stale one: it could hang halfway, when the client can no longer turn to another member.
        self.local.oversight.check_fit()?;
        drop(match consistency {
            // At a secondary, that includes the writes which its source has acknowledged.
            Consistency::Linearizable => self.following.current(deadline).await?,
            Consistency::Stale => self.local.fresh(consistency, deadline).await?,
        });
        let save = replica.stale_snapshot(left(deadline)?).await.map_err(read_refused)?;
        let (cluster_id, revision) = (save.about().cluster_id, save.about().revision);
        let hold = self
            .old_state
            .hold(revision, replica.store().map_or(u64::MAX >> 8, |store| store.rows_footprint()));
        let (pieces_in, pieces) = mpsc::channel(PIECES_AHEAD);
        let (end_in, end) = oneshot::channel();
        let runtime = Handle::current();
        let payer = self.meters.payer(permit);
        spawn_blocking(move || {
            // What the snapshot holds is released before its slot is free.
            let is_whole = in_background(|| send(format, (save, hold), &runtime, &pieces_in, &turn, &payer));
            drop(turn);
            drop(pieces_in);
            let _ = end_in.send(is_whole);
        });
        let pieces = stream::unfold((pieces, Some(end)), |(mut pieces, end)| async move {
            if let Some(piece) = pieces.recv().await {
                return Some((Ok(piece), (pieces, end)));
            }
            // What was not sent to its end breaks the connection, so that nobody takes it for the whole.
            let is_whole = end?.await.unwrap_or(false);
            (!is_whole)
                .then(|| (Err(io::Error::other("the snapshot was not sent completely")), (pieces, None)))
        });
        Ok(Backup { cluster_id, revision, pieces })
    }

    /// As [`MaintenanceOps::snapshot_by`], if `permit` holds the role `root` in a state that is no older than the snapshot.
    pub(crate) async fn snapshot(
        &self,
        permit: &Permit,
        format: WriteBackup,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Backup<impl Stream<Item = io::Result<Bytes>> + use<>>, RequestError> {
        let backup = self.snapshot_by(permit, format, consistency, deadline).await?;
        self.access.require_root(permit, deadline).await.map(|()| backup)
    }

    /// Counts a backup of this cluster as stored, which ends the finding `no_recent_backup` at all members.
    pub(crate) fn note_backup(&self, backup: StoredBackup) -> Result<(), RequestError> {
        self.check_own(backup.cluster_id)?;
        self.count_backup(backup.taken_unix_ms.unwrap_or_else(unix_ms));
        Ok(())
    }

    fn count_backup(&self, taken_unix_ms: u64) {
        // A time in the future would hide all later reports.
        self.local.oversight.backup_unix_ms.fetch_max(taken_unix_ms.min(unix_ms()), Ordering::Relaxed);
    }

    /// Refuses a report about another cluster.
    fn check_own(&self, reported: ClusterId) -> Result<(), RequestError> {
        let (cluster_id, ..) = self.local.handle()?.identity();
        if reported == cluster_id {
            return Ok(());
        }
        let detail = format!("the report is about cluster {reported}, but this is {cluster_id}");
        Err(RequestError::new(ErrorCode::Invalid, detail))
    }

    /// What this node observes, from behind the event of number `after` on, until the replica ends or the server stops.
    ///
    /// # Errors
    /// There are too many such streams, or no replica runs yet.
    pub(crate) fn follow_events(
        &self,
        holder: &Holder,
        after: Option<u64>,
    ) -> Result<impl Stream<Item = NextEvent> + Send + use<>, RequestError> {
        let events = self.local.handle()?.events(after);
        self.local.limit_event_stream(
            holder,
            stream::unfold(events, |mut events| async move {
                let next = events.next().await?;
                Some((next, events))
            }),
        )
    }
}

/// Hands the file to the connection; false if that did not work out.
fn send(
    format: WriteBackup,
    (save, mut hold): (Save, Hold),
    runtime: &Handle,
    pieces: &mpsc::Sender<Bytes>,
    turn: &DownloadSlot,
    payer: &Payer,
) -> bool {
    let mut ended = turn.ended();
    let mut since = thread_time();
    format(save, &mut |piece| {
        let bytes = piece.len();
        let sent = runtime.block_on(async {
            tokio::select! {
                sent = pieces.send(piece) => sent.is_ok(),
                _ = ended.wait_for(|ended| *ended) => false,
                () = hold.ended() => {
                    tracing::warn!("aborted a snapshot: it keeps too much of what was deleted or overwritten since it began");
                    false
                }
            }
        });
        turn.took(bytes);
        // A download can last longer than the minute that `top` shows.
        payer.charge_since(&mut since, bytes);
        if sent { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
}
