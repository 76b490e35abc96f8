//! Snapshots from a leader: admitted, checked, handed on chunk by chunk. A chunk is read from the connection only when
//! the one before it is staged, so that a slow disk holds back the sender.

use std::sync::Arc;

use kuberaft_replica::parts::admission;
use kuberaft_replica::parts::snapshot::SnapshotRefused;
use kuberaft_types::NodeId;
use tokio::task::spawn_blocking;
use tonic::{Code, Status, Streaming};

use super::incoming::PeerConnection;
use super::proto;
use super::senders::first_of;
use super::service::PeerService;
use super::snapshot_convert::{chunk_from_wire, header_from_wire};
use crate::time_slice::in_background;

impl PeerService {
    pub(super) async fn on_snapshot_offer(
        &self,
        wire: &proto::SnapshotHeader,
        connection: &PeerConnection,
    ) -> Result<proto::SnapshotResume, Status> {
        let route = self.admit_known(wire.route, connection).await?;
        let header = header_from_wire(wire)?;
        admission::check_snapshot(&header.snapshot, self.understood())
            .map_err(|refused| Status::invalid_argument(refused.to_string()))?;
        let snapshots = self.snapshots()?;
        let next_chunk = blocking(move || snapshots.offer(NodeId(route.from), header)).await?;
        Ok(proto::SnapshotResume {
            next_chunk: next_chunk.unwrap_or_default(),
            complete: next_chunk.is_none(),
        })
    }

    pub(super) async fn on_snapshot(
        &self,
        chunks: &mut Streaming<proto::SnapshotChunk>,
        connection: &PeerConnection,
    ) -> Result<proto::SnapshotEnd, Status> {
        let Some(first) = first_of(chunks).await? else {
            return Err(Status::invalid_argument("the snapshot has no chunks"));
        };
        let route = self.admit_known(first.route, connection).await?;
        let snapshots = self.snapshots()?;
        let (id, mut next) = (first.id, Some(first));
        while let Some(wire) = next {
            if wire.id != id || wire.route.is_some_and(|other| other != route) {
                return Err(Status::invalid_argument("the stream contains a chunk of a different snapshot"));
            }
            let chunk = chunk_from_wire(wire)?;
            let taker = Arc::clone(&snapshots);
            if blocking(move || taker.chunk(NodeId(route.from), id, &chunk)).await? {
                return Ok(proto::SnapshotEnd {});
            }
            next = chunks.message().await?;
        }
        Err(Status::unavailable("the snapshot ended before its last chunk"))
    }
}

/// Runs what may wait for the disk where it may.
async fn blocking<T: Send + 'static>(
    take: impl FnOnce() -> Result<T, SnapshotRefused> + Send + 'static,
) -> Result<T, Status> {
    let taken = spawn_blocking(|| in_background(take)).await;
    let taken = taken.map_err(|error| Status::internal(error.to_string()))?;
    taken.map_err(|refused| {
        let code = if refused.is_final() { Code::Aborted } else { Code::Unavailable };
        Status::new(code, refused.to_string())
    })
}
