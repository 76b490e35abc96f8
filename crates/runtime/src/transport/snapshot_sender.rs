//! Snapshots to a peer: on a connection of their own, so that heartbeats do not wait behind them.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kuberaft_replica::parts::snapshot::{Cut, Header, Sending, SnapshotOutcome};
use kuberaft_types::Term;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::transport::Channel;

use super::dial::{self, DialError};
use super::peers::PeersContext;
use super::proto::peer_client::PeerClient;
use super::proto::{self};
use super::snapshot_convert::{chunk_to_wire, header_to_wire};
use crate::time_slice::in_background;

/// Chunks that are ready while one is on its way. HTTP/2's windows hold back the rest.
const CHUNKS_AHEAD: usize = 2;
/// The pauses after failed transfers are 0, 1, 3 and then 7 s.
const PAUSE_DOUBLINGS_MAX: u32 = 3;

/// Told of every snapshot's end, once, from a runtime thread or from the one that hands it over.
pub type OnSnapshotEnd = Arc<dyn Fn(SnapshotOutcome) + Send + Sync>;

/// Whether this node still leads in a term: snapshots of earlier ones are of no use.
pub type StillLeads = Arc<dyn Fn(Term) -> bool + Send + Sync>;

/// Reports the end also when the task is aborted.
pub(super) struct SendGuard {
    pub(super) outcome: SnapshotOutcome,
    on_end: OnSnapshotEnd,
}

impl SendGuard {
    pub(super) fn new(cut: &Cut, on_end: OnSnapshotEnd) -> Self {
        let Cut { to, session, term, .. } = *cut;
        Self { outcome: SnapshotOutcome { to, session, term, sent: None }, on_end }
    }
}

impl Drop for SendGuard {
    fn drop(&mut self) {
        (self.on_end)(self.outcome);
    }
}

/// A transfer: what is sent, to whom, under which id.
struct OutgoingSnapshot {
    context: Arc<PeersContext>,
    name: String,
    cut: Arc<Cut>,
    header: Header,
    route: proto::Route,
}

/// Sends until the receiver has it all, or until there is no point in it.
pub(super) async fn send(
    context: Arc<PeersContext>,
    name: String,
    cut: Cut,
    mut report: SendGuard,
    failures: Arc<AtomicU32>,
) {
    let route = proto::Route::new(context.cluster_id, context.local.node_id, cut.to);
    let id = match getrandom::u64() {
        Ok(id) => id,
        Err(error) => return tracing::error!(%error, "cannot send a snapshot"),
    };
    let header = cut.header(id);
    let position = cut.snapshot.position;
    let transfer = OutgoingSnapshot { context, name, cut: Arc::new(cut), header, route };
    tracing::info!(peer = transfer.name, %position, keys = transfer.header.keys, "sending a snapshot");
    match transfer.run().await {
        Ok(()) => {
            transfer.context.metrics.raft_snapshots_sent_total.inc();
            tracing::info!(peer = transfer.name, %position, "sent a snapshot");
            report.outcome.sent = Some(position);
            failures.store(0, Ordering::Relaxed);
        }
        Err(error) => {
            tracing::warn!(peer = transfer.name, %position, "failed to send a snapshot: {error}");
            drop(transfer);
            // The core begins the next transfer as soon as it hears of this one's end.
            let doublings = failures.fetch_add(1, Ordering::Relaxed).min(PAUSE_DOUBLINGS_MAX);
            tokio::time::sleep(Duration::from_secs((1 << doublings) - 1)).await;
        }
    }
}

impl OutgoingSnapshot {
    async fn run(&self) -> Result<(), DialError> {
        let mut sending = Sending::default();
        loop {
            let Err(error) = self.attempt(&mut sending).await else { return Ok(()) };
            let leads = (self.context.still_leads)(self.cut.term);
            let Some(pause) = sending.failed(is_final(&error), leads) else { return Err(error) };
            tracing::debug!(peer = self.name, "sending a snapshot continues after a break: {error}");
            tokio::time::sleep(pause).await;
        }
    }

    /// One connection's worth.
    async fn attempt(&self, sending: &mut Sending) -> Result<(), DialError> {
        let PeersContext { resolver, settings, .. } = &*self.context;
        let (mut client, address) = dial::connect(&self.name, resolver, sending.tries(), settings).await?;
        let header = header_to_wire(self.header.clone(), self.route);
        // Making room for it may take the receiver longer than a question usually does.
        let answer = client.offer_snapshot(header).await?.into_inner();
        if answer.complete {
            return Ok(());
        }
        sending.lacks(answer.next_chunk);
        tracing::debug!(peer = self.name, address, chunk = answer.next_chunk, "sending a snapshot's chunks");
        self.stream(&mut client, answer.next_chunk).await?;
        Ok(())
    }

    async fn stream(
        &self,
        client: &mut PeerClient<Channel>,
        first: u64,
    ) -> Result<tonic::Response<proto::SnapshotEnd>, tonic::Status> {
        let (chunks_in, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let (cut, id, route) = (Arc::clone(&self.cut), self.header.id, self.route);
        let (context, term) = (Arc::clone(&self.context), self.cut.term);
        let sent = context.metrics.raft_snapshot_bytes_total.with_label_values(&["sent"]);
        // Walking through a whole state is no work for the threads that serve peers and clients.
        let read = move || {
            cut.chunks(id, first, |chunk| {
                let bytes = chunk.records.len() as u64;
                let route = (chunk.number == first).then_some(route);
                let chunk = chunk_to_wire(chunk, id, route);
                // Nobody takes them any more once the connection is broken.
                if !(context.still_leads)(term) || chunks_in.blocking_send(chunk).is_err() {
                    return ControlFlow::Break(());
                }
                sent.inc_by(bytes);
                ControlFlow::Continue(())
            });
        };
        let reading = spawn_blocking(|| in_background(read));
        let result = client.snapshot(ReceiverStream::new(chunks)).await;
        // Ends at once: what it fed is gone.
        let _ = reading.await;
        result
    }
}

/// Whether the receiver does not want it, or does not know what it is.
fn is_final(error: &DialError) -> bool {
    let DialError::Status(status) = error else { return false };
    matches!(status.code(), Code::InvalidArgument | Code::Aborted | Code::Internal | Code::Unimplemented)
}
