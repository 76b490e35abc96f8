//! etcd's service `KV`.

use std::time::Duration;

use kuberaft_core::kv::{Action, Filter, Keys, Op, OpResult, RangeResult, Txn, TxnResult};
use kuberaft_runtime::driver::{Refusal, RefusalReason};
use kuberaft_types::{Consistency, Revision};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::late::LateMessage;
use super::status::after_write;
use super::{Call, keys};
use crate::etcd::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader,
    TxnRequest,
};
use crate::service::RequestError;

/// Between two checks whether compacted history has left the memory.
const SWEEP_INTERVAL: Duration = Duration::from_millis(5);
/// A response of a stream ends with the key that makes it this large.
const RESPONSE_BYTES: usize = 256 << 10;
/// Number of the field `RangeStreamResponse.range_response`.
const RANGE_RESPONSE: u32 = 1;

fn consistency(serializable: bool) -> Consistency {
    if serializable { Consistency::Stale } else { Consistency::Linearizable }
}

fn range_stream_responses(
    request: &RangeRequest,
    found: RangeResult,
    header: Option<ResponseHeader>,
) -> Result<LateMessage, Status> {
    let response = |found, header| {
        LateMessage::default().with_message(RANGE_RESPONSE, keys::range_response(request, found, header))
    };
    let (mut responses, mut rows, mut bytes) = (LateMessage::default(), Vec::new(), 0);
    for row in found.rows {
        if bytes >= RESPONSE_BYTES {
            rows.shrink_to_fit();
            responses =
                responses.with_frame(response(RangeResult { rows, ..RangeResult::default() }, None))?;
            (rows, bytes) = (Vec::new(), 0);
        }
        bytes += row.key().len() + row.value_len();
        rows.push(row);
    }
    // Only the last response has more than keys.
    responses.with_frame(response(RangeResult { rows, ..found }, header))
}

impl Call {
    /// Carries out a single operation that changes something. Returns the store's revision after that.
    async fn change(
        &self,
        op: Op,
        shown: Option<Keys>,
        deadline: Instant,
    ) -> Result<(Revision, Option<OpResult>), Status> {
        let txn = Txn { success: [op].into(), ..Txn::default() };
        let TxnResult { revision, mut results, .. } = self
            .service
            .keys
            .write_showing(&self.permit, txn.into(), shown.into_iter().collect(), deadline)
            .await?;
        Ok((revision, results.pop()))
    }

    pub(super) async fn range(
        &self,
        request: RangeRequest,
        deadline: Instant,
    ) -> Result<LateMessage, Status> {
        let wanted = keys::range(&request)?;
        let (found, revision) = self
            .service
            .keys
            .range(&self.permit, &wanted, consistency(request.serializable), deadline)
            .await?;
        let header = self.header(revision)?;
        self.assemble(found.rows.len(), deadline, move || {
            keys::range_response(&request, found, header).framed()
        })
        .await
    }

    pub(super) async fn range_stream(
        &self,
        request: RangeRequest,
        deadline: Instant,
    ) -> Result<LateMessage, Status> {
        let wanted = keys::range(&request)?;
        // As in etcd, a sort target without an order passes, and sorts as in `Range`.
        if wanted.sort.is_some() && request.sort_order != 0 {
            return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
        }
        if wanted.filter != Filter::default() {
            return Err(Status::unimplemented("RangeStream does not support revision filters"));
        }
        let (found, revision) = self
            .service
            .keys
            .range(&self.permit, &wanted, consistency(request.serializable), deadline)
            .await?;
        let header = self.header(revision)?;
        self.assemble(found.rows.len(), deadline, move || range_stream_responses(&request, found, header))
            .await
    }

    pub(super) async fn put(
        &self,
        mut request: PutRequest,
        deadline: Instant,
    ) -> Result<LateMessage, Status> {
        let (put, shown) = (keys::put(&request)?, keys::shown_by_put(&request));
        // They would keep the request in memory until the put is applied.
        (request.key, request.value) = Default::default();
        let (revision, result) = self.change(put, shown, deadline).await?;
        let Some(OpResult::Put { previous, .. }) = result else { unreachable!("a put has this result") };
        keys::put_response(&request, previous, self.header(revision)?).framed()
    }

    pub(super) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        deadline: Instant,
    ) -> Result<LateMessage, Status> {
        let (revision, result) =
            self.change(keys::delete(&request)?, keys::shown_by_delete(&request), deadline).await?;
        let Some(OpResult::Delete { deleted, previous }) = result else {
            unreachable!("a deletion has this result")
        };
        let (header, rows) = (self.header(revision)?, if request.prev_kv { previous.len() } else { 0 });
        let response = move || keys::delete_response(&request, (deleted, previous), header).framed();
        self.assemble(rows, deadline, response).await.map_err(after_write)
    }

    pub(super) async fn txn(&self, request: TxnRequest, deadline: Instant) -> Result<LateMessage, Status> {
        let txn = keys::txn(&request)?;
        let is_read_only = txn.is_read_only();
        let result = if is_read_only && keys::is_serializable(&request) {
            self.service.keys.read_txn(&self.permit, &txn, Consistency::Stale, deadline).await?
        } else {
            self.service
                .keys
                .write_showing(&self.permit, txn.into(), keys::shown_by_txn(&request), deadline)
                .await?
        };
        let header = self.header(result.revision)?;
        let rows = result.row_count();
        let response = self
            .assemble(rows, deadline, move || keys::txn_response(&request, result, header).framed())
            .await;
        if is_read_only { response } else { response.map_err(after_write) }
    }

    pub(super) async fn compact(
        &self,
        request: CompactionRequest,
        deadline: Instant,
    ) -> Result<LateMessage, Status> {
        // Everything before revision 1 is compacted from the start.
        let revision = Revision(u64::try_from(request.revision).unwrap_or(0));
        let result =
            self.service.keys.write(&self.permit, Action::Compact(revision).into(), deadline).await?;
        let replica = self.service.handle()?;
        while request.physical && replica.store().is_some_and(|store| !store.is_swept()) {
            if Instant::now() >= deadline {
                return Err(RequestError::from(Refusal::unknown(RefusalReason::Timeout)).into());
            }
            sleep(SWEEP_INTERVAL).await;
        }
        LateMessage::of(&CompactionResponse { header: self.header(result.revision)? }).framed()
    }
}
