//! `POST /v1/txn`: a transaction in JSON.

use axum::extract::Request;
use kuberaft_client::client::wire::{
    CompareRequest, DeleteRequest, GetRequest, KeyEntry, OpReport, OpRequest, Operand, PutRequest,
    RelationName, TargetName, Text, TxnReport, TxnRequest,
};
use kuberaft_core::kv::{
    Command, Compare, CompareTarget, Keys, Op, OpResult, Ops, RangeRequest, Relation, Row, Txn, TxnResult,
};
use kuberaft_types::{LeaseId, Revision};

use super::json::{json_within, parse, read_json, reserve_for};
use super::listing::{PAGE_KEYS_MAX, page_len};
use super::problem::ProblemKinds;
use super::query::{Parameters, parse_idempotency_key};
use super::{Call, HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::service::RequestError;

/// `POST /v1/txn`.
pub(super) async fn txn(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let idempotency_key = parse_idempotency_key(request.headers())?;
    let time = call.time(parameters.timeout);
    // The share is kept until the request is answered.
    let ReceivedBody { bytes, share: _share, deadline } =
        read_json(call, request, call.service.settings.request_bytes_max, time).await?;
    let wanted: TxnRequest = parse(&bytes)?;
    let command = Command { action: parse_txn(&wanted)?.into(), idempotency_key };
    let mut result = call.service.keys.write(&call.permit, command, deadline).await?;
    let mut stubs = Vec::new();
    shown_stubs(&wanted, &mut result, &mut 0, &mut stubs);
    let share = reserve_for(&call.service, &call.permit, stubs, false, deadline)
        .await
        .map_err(RequestError::after_write)?;
    let answer =
        json_within(&call.service, &call.permit, &report(&wanted, &result, &mut 0), share, deadline).await;
    answer.map_err(|_| RequestError::unanswered().into())
}

/// Collects the stubs whose values [`report`] shows.
fn shown_stubs<'a>(
    wanted: &TxnRequest,
    result: &'a mut TxnResult,
    bytes: &mut usize,
    stubs: &mut Vec<&'a mut Row>,
) {
    let ops = if result.unmet.is_none() { &wanted.then } else { &wanted.otherwise };
    for pair in ops.iter().zip(&mut result.results) {
        match pair {
            (OpRequest::Txn(wanted), OpResult::Txn(result)) => shown_stubs(wanted, result, bytes, stubs),
            (op, OpResult::Range(found)) => {
                let keys_only = matches!(op, OpRequest::Get(GetRequest { keys_only: true, .. }));
                let shown = page_len(&found.rows, keys_only, bytes);
                stubs.extend(found.rows[..shown].iter_mut().filter(|row| !keys_only && row.is_stub()));
            }
            _ => {}
        }
    }
}

fn parse_txn(TxnRequest { compare, then, otherwise }: &TxnRequest) -> Result<Txn, Problem> {
    let ops = |ops: &[OpRequest]| ops.iter().map(parse_op).collect::<Result<Ops, _>>();
    Ok(Txn {
        compares: compare.iter().map(parse_compare).collect::<Result<_, _>>()?,
        success: ops(then)?,
        failure: ops(otherwise)?,
    })
}

fn parse_op(op: &OpRequest) -> Result<Op, Problem> {
    Ok(match op {
        OpRequest::Put(PutRequest { key, value, lease }) => Op::Put {
            key: key.0.clone(),
            value: Some(value.0.clone()),
            lease: Some(lease.unwrap_or(LeaseId::NONE)),
        },
        OpRequest::Delete(DeleteRequest { key, prefix }) => {
            Op::Delete(parse_keys(key.as_ref(), prefix.as_ref())?)
        }
        OpRequest::Get(GetRequest { key, prefix, limit, keys_only: _ }) => {
            let keys = parse_keys(key.as_ref(), prefix.as_ref())?;
            let limit = limit.unwrap_or(PAGE_KEYS_MAX).clamp(1, PAGE_KEYS_MAX);
            Op::Range(Box::new(RangeRequest { limit, ..RangeRequest::new(keys) }))
        }
        OpRequest::Txn(txn) => Op::Txn(Box::new(parse_txn(txn)?)),
    })
}

fn parse_compare(compare: &CompareRequest) -> Result<Compare, Problem> {
    let CompareRequest { key, prefix, target, relation, operand } = compare;
    let target = match (target, operand) {
        (TargetName::Value, Operand::Text(Text(value))) => CompareTarget::Value(value.clone()),
        (TargetName::Version, Operand::Number(number)) => CompareTarget::Version(*number),
        (TargetName::CreateRevision, Operand::Number(number)) => {
            CompareTarget::CreateRevision(Revision(*number))
        }
        (TargetName::ModRevision, Operand::Number(number)) => CompareTarget::ModRevision(Revision(*number)),
        (TargetName::Value, Operand::Number(_)) => {
            return Err(Problem::bad_request("a condition on `value` needs a string operand"));
        }
        (_, Operand::Text(_)) => {
            return Err(Problem::bad_request("a condition on a revision or version needs a numeric operand"));
        }
    };
    let relation = match relation {
        RelationName::Equal => Relation::Equal,
        RelationName::NotEqual => Relation::NotEqual,
        RelationName::Less => Relation::Less,
        RelationName::Greater => Relation::Greater,
    };
    Ok(Compare { keys: parse_keys(key.as_ref(), prefix.as_ref())?, relation, target })
}

fn parse_keys(key: Option<&Text>, prefix: Option<&Text>) -> Result<Keys, Problem> {
    match (key, prefix) {
        (Some(Text(key)), None) => Ok(Keys::One(key.clone())),
        (None, Some(Text(prefix))) => Ok(Keys::prefix(prefix)),
        _ => Err(Problem::bad_request("an operation or condition needs exactly one of `key` and `prefix`")),
    }
}

/// `bytes` are those of the keys and values that the answer holds: all together have room for one page.
fn report(wanted: &TxnRequest, result: &TxnResult, bytes: &mut usize) -> TxnReport {
    let succeeded = result.unmet.is_none();
    let ops = if succeeded { &wanted.then } else { &wanted.otherwise };
    let results = ops.iter().zip(&result.results).map(|(op, result)| report_op(op, result, bytes)).collect();
    TxnReport { revision: result.revision, succeeded, results }
}

fn report_op(op: &OpRequest, result: &OpResult, bytes: &mut usize) -> OpReport {
    match (op, result) {
        (_, OpResult::Put { create_revision, version, .. }) => {
            OpReport::Put { create_revision: *create_revision, version: *version }
        }
        (_, OpResult::Delete { deleted, .. }) => OpReport::Delete { deleted: *deleted },
        (OpRequest::Txn(wanted), OpResult::Txn(result)) => OpReport::Txn(report(wanted, result, bytes)),
        (op, OpResult::Range(found)) => {
            let keys_only = matches!(op, OpRequest::Get(GetRequest { keys_only: true, .. }));
            let shown = page_len(&found.rows, keys_only, bytes);
            let keys = found.rows[..shown].iter().map(|row| entry(row, keys_only)).collect();
            OpReport::Get { count: found.count, keys }
        }
        (_, OpResult::Txn(result)) => OpReport::Txn(report(&TxnRequest::default(), result, bytes)),
    }
}

/// A key as JSON shows it.
pub(super) fn entry(row: &Row, keys_only: bool) -> KeyEntry {
    KeyEntry {
        key: Text(row.shared_key()),
        value: (!keys_only).then(|| Text(row.shared_value())),
        create_revision: row.create_revision(),
        mod_revision: row.mod_revision(),
        version: row.version(),
        lease: Some(row.lease()).filter(|lease| *lease != LeaseId::NONE),
    }
}
