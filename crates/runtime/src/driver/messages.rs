//! What the handle, the transport and the threads send each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crossbeam_channel::Sender;
use kuberaft_core::kv::SubmitResult;
use kuberaft_raft::{AdminRefusal, Event, LogInput, Refusal};
use kuberaft_replica::parts::LogPage;
use kuberaft_replica::parts::snapshot::Cut;
pub(super) use kuberaft_replica::parts::turn::{Completion, Request};
use kuberaft_replica::parts::turn::{Waiters, WriteSource};
use kuberaft_replica::storage::wal::{Preparation, SegmentRemoval};
use kuberaft_types::LogIndex;
use tokio::sync::oneshot;

use super::inbox::Room;

/// Callers wait at the other ends of channels.
pub(super) enum Callers {}

impl Waiters for Callers {
    type Write = WriteReply;
    type Read = oneshot::Sender<Result<(), Refusal>>;
    type Cut = oneshot::Sender<Result<Cut, Refusal>>;
    type Admin = oneshot::Sender<Result<LogIndex, AdminRefusal>>;
    type Look = LogRead;

    fn source(write: &WriteReply) -> WriteSource {
        write.source
    }
}

/// Takes the CPU time that applying an entry has cost this member.
pub(super) type ApplyPayer = Box<dyn FnOnce(Duration) + Send>;

/// Who waits for a write.
pub(super) struct WriteReply {
    source: WriteSource,
    sender: oneshot::Sender<WriteResponse>,
    /// Travels with the response.
    pub(super) receipt: Option<Receipt>,
    /// Is told the CPU time of a costly entry, even if the caller has gone.
    pub(super) payer: Option<ApplyPayer>,
}

pub(super) type WriteResponse = Result<(SubmitResult, Option<Receipt>), Refusal>;

impl WriteReply {
    pub(super) fn new(source: WriteSource, sender: oneshot::Sender<WriteResponse>) -> Self {
        Self { source, sender, receipt: None, payer: None }
    }

    /// Responds, unless the caller has gone.
    pub(super) fn respond(self, outcome: Result<SubmitResult, Refusal>) {
        let _ = self.sender.send(outcome.map(|answer| (answer, self.receipt)));
    }
}

/// Counts the receipts that were dropped, and wakes the core's thread.
pub(super) struct Deliveries {
    pub(super) count: AtomicUsize,
    pub(super) wake: Sender<()>,
}

/// Tells the core, when it is dropped, that a response was picked up or that its caller has gone.
pub(super) struct Receipt(pub(super) Arc<Deliveries>);

impl Drop for Receipt {
    fn drop(&mut self) {
        self.0.count.fetch_add(1, Ordering::Release);
        let _ = self.0.wake.try_send(());
    }
}

/// For the log's thread.
pub(super) enum LogJob {
    /// In order.
    Inputs(Vec<LogInput>),
    /// Somebody wants to see entries.
    Read(LogRead),
}

/// Which entries somebody wants to see.
pub(super) struct LogRead {
    pub(super) from: LogIndex,
    pub(super) entries_max: usize,
    pub(super) reply: oneshot::Sender<Result<LogPage, Refusal>>,
}

/// From the transport to the core: an [`Event::Message`] and the room that it takes while it waits, or an
/// [`Event::SendDropped`].
pub(super) struct FromPeer(pub(super) Event, pub(super) Option<Room>);

/// From the log to the segments' thread.
pub(super) enum SegmentJob<F> {
    /// The next segment is needed soon.
    Prepare(Preparation<F>),
    /// Segments are not needed any more.
    Remove(SegmentRemoval<F>),
}
