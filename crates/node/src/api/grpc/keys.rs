//! Keys, ranges and transactions: between etcd's messages and the store's types.

use bytes::Bytes;
pub(super) use kuberaft_backup::{key_value, signed};
use kuberaft_core::kv::{
    Compare, CompareTarget, Filter, Keys, Op, OpResult, Ops, RangeRequest, RangeResult, Relation, Row, Sort,
    SortBy, Txn, TxnResult,
};
use kuberaft_types::{LeaseId, Revision};
use tonic::Status;

use super::late::LateMessage;
use super::status::{EMPTY_KEY, INVALID_SORT, KEY_NOT_FOUND, LEASE_PROVIDED, VALUE_PROVIDED, refuse};
use crate::etcd::etcdserverpb::compare::{CompareResult, CompareTarget as Target, TargetUnion};
use crate::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::etcd::etcdserverpb::request_op::Request;
use crate::etcd::etcdserverpb::{self as pb, ResponseHeader};

// Numbers of the fields that hold rows or other answers.
const RANGE_KVS: u32 = 2;
const PUT_PREV_KV: u32 = 2;
const DELETE_PREV_KVS: u32 = 3;
const TXN_RESPONSES: u32 = 3;
const OP_RANGE: u32 = 1;
const OP_PUT: u32 = 2;
const OP_DELETE: u32 = 3;
const OP_TXN: u32 = 4;

/// What a client asks for, where 0 and less have the same meaning.
fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// Ids of leases are whatever the client chooses, also below 0.
pub(super) fn lease_id(id: i64) -> LeaseId {
    LeaseId(id.cast_unsigned())
}

/// The keys from `key` to before `range_end`.
pub(super) fn keys(key: &Bytes, range_end: &Bytes) -> Keys {
    match &range_end[..] {
        [] => Keys::One(key.clone()),
        [0] => Keys::From(key.clone()),
        _ => Keys::Range { from: key.clone(), to: range_end.clone() },
    }
}

fn check_key(key: &[u8]) -> Result<(), Status> {
    if key.is_empty() { Err(refuse(EMPTY_KEY)) } else { Ok(()) }
}

pub(super) fn range(request: &pb::RangeRequest) -> Result<RangeRequest, Status> {
    check_key(&request.key)?;
    let invalid = |_| refuse(INVALID_SORT);
    let order = SortOrder::try_from(request.sort_order).map_err(invalid)?;
    let by = match SortTarget::try_from(request.sort_target).map_err(invalid)? {
        SortTarget::Key => SortBy::Key,
        SortTarget::Version => SortBy::Version,
        SortTarget::Create => SortBy::CreateRevision,
        SortTarget::Mod => SortBy::ModRevision,
        SortTarget::Value => SortBy::Value,
    };
    let is_by_key = by == SortBy::Key && order != SortOrder::Descend;
    // No key was written before revision 2, so that nothing is at or below 1.
    let max = |revision: i64| Revision(if revision < 0 { 1 } else { unsigned(revision) });
    Ok(RangeRequest {
        keys: keys(&request.key, &request.range_end),
        at: Revision(unsigned(request.revision)),
        limit: unsigned(request.limit),
        count_only: request.count_only,
        filter: Filter {
            mod_min: Revision(unsigned(request.min_mod_revision)),
            mod_max: max(request.max_mod_revision),
            create_min: Revision(unsigned(request.min_create_revision)),
            create_max: max(request.max_create_revision),
        },
        sort: (!is_by_key).then_some(Sort { by, descending: order == SortOrder::Descend }),
    })
}

pub(super) fn put(request: &pb::PutRequest) -> Result<Op, Status> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(refuse(VALUE_PROVIDED));
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(refuse(LEASE_PROVIDED));
    }
    Ok(Op::Put {
        key: request.key.clone(),
        value: (!request.ignore_value).then(|| request.value.clone()),
        lease: (!request.ignore_lease).then_some(lease_id(request.lease)),
    })
}

pub(super) fn delete(request: &pb::DeleteRangeRequest) -> Result<Op, Status> {
    check_key(&request.key)?;
    Ok(Op::Delete(keys(&request.key, &request.range_end)))
}

fn op(request: &Request) -> Result<Op, Status> {
    Ok(match request {
        Request::RequestRange(request) => Op::Range(Box::new(range(request)?)),
        Request::RequestPut(request) => put(request)?,
        Request::RequestDeleteRange(request) => delete(request)?,
        Request::RequestTxn(request) => Op::Txn(Box::new(txn(request)?)),
    })
}

pub(super) fn shown_by_put(request: &pb::PutRequest) -> Option<Keys> {
    request.prev_kv.then(|| Keys::One(request.key.clone()))
}

pub(super) fn shown_by_delete(request: &pb::DeleteRangeRequest) -> Option<Keys> {
    request.prev_kv.then(|| keys(&request.key, &request.range_end))
}

/// The keys whose previous values the response can hold, at every depth.
pub(super) fn shown_by_txn(request: &pb::TxnRequest) -> Vec<Keys> {
    let mut shown = Vec::new();
    for op in request.success.iter().chain(&request.failure).filter_map(|op| op.request.as_ref()) {
        match op {
            Request::RequestRange(_) => {}
            Request::RequestPut(put) => shown.extend(shown_by_put(put)),
            Request::RequestDeleteRange(delete) => shown.extend(shown_by_delete(delete)),
            Request::RequestTxn(txn) => shown.extend(shown_by_txn(txn)),
        }
    }
    shown
}

pub(super) fn txn(request: &pb::TxnRequest) -> Result<Txn, Status> {
    let ops = |ops: &[pb::RequestOp]| -> Result<Ops, Status> {
        let each = ops.iter().map(|op| op.request.as_ref().ok_or_else(|| refuse(KEY_NOT_FOUND)));
        each.map(|request| self::op(request?)).collect()
    };
    request.compare.iter().try_for_each(|compare| check_key(&compare.key))?;
    Ok(Txn {
        compares: request.compare.iter().map(compare).collect::<Result<_, _>>()?,
        success: ops(&request.success)?,
        failure: ops(&request.failure)?,
    })
}

fn compare(compare: &pb::Compare) -> Result<Compare, Status> {
    // The generated getters would turn an unknown number into the first variant, and test another condition.
    let unknown = |field, number| Status::invalid_argument(format!("unknown {field} {number} in a compare"));
    let result = CompareResult::try_from(compare.result).map_err(|_| unknown("result", compare.result))?;
    Target::try_from(compare.target).map_err(|_| unknown("target", compare.target))?;
    let relation = match result {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    // What is compared is `target`. An operand of another kind counts as 0.
    let number = match (&compare.target_union, compare.target()) {
        (Some(TargetUnion::Version(number)), Target::Version)
        | (Some(TargetUnion::CreateRevision(number)), Target::Create)
        | (Some(TargetUnion::ModRevision(number)), Target::Mod)
        | (Some(TargetUnion::Lease(number)), Target::Lease) => *number,
        _ => 0,
    };
    let target = match (compare.target(), &compare.target_union) {
        (Target::Version, _) => CompareTarget::Version(unsigned(number)),
        (Target::Create, _) => CompareTarget::CreateRevision(Revision(unsigned(number))),
        (Target::Mod, _) => CompareTarget::ModRevision(Revision(unsigned(number))),
        (Target::Lease, _) => CompareTarget::Lease(lease_id(number)),
        (Target::Value, Some(TargetUnion::Value(value))) => CompareTarget::Value(value.clone()),
        (Target::Value, _) => CompareTarget::Value(Bytes::new()),
    };
    let keys = keys(&compare.key, &compare.range_end);
    if number >= 0 || compare.target() == Target::Lease {
        return Ok(Compare { keys, relation, target });
    }
    // Everything is above a number below 0, and no version is the highest of all.
    let relation = match relation {
        Relation::Greater | Relation::NotEqual => Relation::NotEqual,
        Relation::Less | Relation::Equal => Relation::Equal,
    };
    Ok(Compare { keys, relation, target: CompareTarget::Version(u64::MAX) })
}

/// Whether all that a transaction reads may be what this member holds.
pub(super) fn is_serializable(request: &pb::TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|op| match &op.request {
        Some(Request::RequestRange(range)) => range.serializable,
        Some(Request::RequestTxn(txn)) => is_serializable(txn),
        _ => false,
    })
}

pub(super) fn range_response(
    request: &pb::RangeRequest,
    found: RangeResult,
    header: Option<ResponseHeader>,
) -> LateMessage {
    let response =
        pb::RangeResponse { header, kvs: Vec::new(), more: found.more, count: signed(found.count) };
    LateMessage::of(&response).with_rows(RANGE_KVS, found.rows, request.keys_only)
}

pub(super) fn put_response(
    request: &pb::PutRequest,
    previous: Option<Row>,
    header: Option<ResponseHeader>,
) -> LateMessage {
    let shown = previous.filter(|_| request.prev_kv).into_iter().collect();
    LateMessage::of(&pb::PutResponse { header, prev_kv: None }).with_rows(PUT_PREV_KV, shown, false)
}

pub(super) fn delete_response(
    request: &pb::DeleteRangeRequest,
    (deleted, previous): (u64, Vec<Row>),
    header: Option<ResponseHeader>,
) -> LateMessage {
    let shown = if request.prev_kv { previous } else { Vec::new() };
    let response = pb::DeleteRangeResponse { header, deleted: signed(deleted), prev_kvs: Vec::new() };
    LateMessage::of(&response).with_rows(DELETE_PREV_KVS, shown, false)
}

/// What a transaction did. Answers to its operations have headers with a revision only: that of the store after the
/// operation.
pub(super) fn txn_response(
    request: &pb::TxnRequest,
    result: TxnResult,
    header: Option<ResponseHeader>,
) -> LateMessage {
    let changes = changes(&result);
    let before = if changes { result.revision.prev() } else { result.revision };
    ResponseWriter { after: result.revision, now: before }.txn(request, result, header)
}

/// Whether a transaction changed something.
fn changes(result: &TxnResult) -> bool {
    result.results.iter().any(|result| match result {
        OpResult::Put { .. } => true,
        OpResult::Delete { deleted, .. } => *deleted > 0,
        OpResult::Range(_) => false,
        OpResult::Txn(result) => changes(result),
    })
}

struct ResponseWriter {
    /// The store's revision after the transaction.
    after: Revision,
    /// After the operations so far.
    now: Revision,
}

impl ResponseWriter {
    fn txn(
        &mut self,
        request: &pb::TxnRequest,
        result: TxnResult,
        header: Option<ResponseHeader>,
    ) -> LateMessage {
        let succeeded = result.unmet.is_none();
        let branch = if succeeded { &request.success } else { &request.failure };
        let response = LateMessage::of(&pb::TxnResponse { header, succeeded, responses: Vec::new() });
        let ops = branch.iter().zip(result.results).map(|(op, result)| self.op(op, result));
        ops.fold(response, |response, op| response.with_message(TXN_RESPONSES, op))
    }

    fn op(&mut self, op: &pb::RequestOp, result: OpResult) -> LateMessage {
        if matches!(result, OpResult::Put { .. } | OpResult::Delete { deleted: 1.., .. }) {
            self.now = self.after;
        }
        let header = Some(ResponseHeader { revision: signed(self.now.0), ..ResponseHeader::default() });
        let (field, response) = match (&op.request, result) {
            (Some(Request::RequestRange(request)), OpResult::Range(found)) => {
                (OP_RANGE, range_response(request, found, header))
            }
            (Some(Request::RequestPut(request)), OpResult::Put { previous, .. }) => {
                (OP_PUT, put_response(request, previous, header))
            }
            (Some(Request::RequestDeleteRange(request)), OpResult::Delete { deleted, previous }) => {
                (OP_DELETE, delete_response(request, (deleted, previous), header))
            }
            (Some(Request::RequestTxn(request)), OpResult::Txn(result)) => {
                (OP_TXN, self.txn(request, *result, Some(ResponseHeader::default())))
            }
            (request, result) => unreachable!("{result:?} is no result of {request:?}"),
        };
        LateMessage::default().with_message(field, response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compare_with_an_unknown_result_or_target_is_refused() {
        let error = |result, target| {
            let request = pb::Compare { key: "key".into(), result, target, ..pb::Compare::default() };
            compare(&request).err().map(|status| status.message().to_owned())
        };
        assert_eq!(error(3, 4), None);
        assert_eq!(error(4, 0).as_deref(), Some("unknown result 4 in a compare"));
        assert_eq!(error(0, 5).as_deref(), Some("unknown target 5 in a compare"));
    }
}
