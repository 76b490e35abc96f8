//! What the handle, the transport and the threads send each other.

use tokio::sync::oneshot;

use super::inbox::Room;
use crate::kv;
use crate::raft::{AdminRefusal, Event, LogInput, Refusal};
use crate::replica::LogPage;
use crate::replica::snapshot::Cut;
use crate::replica::turn::Waiters;
pub(super) use crate::replica::turn::{Completion, Request};
use crate::storage::wal::{Preparation, SegmentRemoval};
use crate::types::LogIndex;

/// Callers wait at the other ends of channels.
pub(super) enum Callers {}

impl Waiters for Callers {
    type Write = oneshot::Sender<Result<kv::Answer, Refusal>>;
    type Read = oneshot::Sender<Result<(), Refusal>>;
    type Cut = oneshot::Sender<Result<Cut, Refusal>>;
    type Admin = oneshot::Sender<Result<LogIndex, AdminRefusal>>;
    type Look = LogRead;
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
