//! `kuberaft import --missing`: creates keys without overwriting any.

use kuberaft_client::client::wire::{
    CompareRequest, OpReport, OpRequest, Operand, RelationName, TargetName, TxnRequest,
};
use kuberaft_client::client::{ClientError, ClusterClient};
use kuberaft_node::service::TXN_OPS_MAX;
use kuberaft_types::{Condition, IdempotencyKey};

use super::Written;
use super::source::SourceKey;

/// Keys in one request. A nested transaction may have only as many operations as the outer one leaves over, and each needs one.
pub(super) const KEYS_MAX: usize = TXN_OPS_MAX - 1;

/// Creates those of `keys` that do not exist, in one request.
pub(super) async fn create(
    cluster: &mut ClusterClient,
    keys: &[SourceKey],
    name: &IdempotencyKey,
) -> Result<Written, ClientError> {
    // As bytes, a long value takes less than in JSON.
    if let [SourceKey { key, value, .. }] = keys {
        return match cluster.put_once(&key.0, value.0.clone(), Condition::Absent, name).await {
            Ok(put) => Ok(Written { revision: Some(put.revision), keys: 1 }),
            Err(ClientError::Problem(problem)) if problem.code == "precondition_failed" => {
                Ok(Written { revision: None, keys: 0 })
            }
            Err(error) => Err(error),
        };
    }
    // Each key has a transaction of its own within the request, so one that exists does not hold up the others.
    let txn = TxnRequest { then: keys.iter().map(put_if_absent).collect(), ..TxnRequest::default() };
    let report = cluster.txn_once(&txn, name).await?;
    let is_created = |result: &&OpReport| matches!(result, OpReport::Txn(nested) if nested.succeeded);
    let created = report.results.iter().filter(is_created).count() as u64;
    Ok(Written { revision: (created > 0).then_some(report.revision), keys: created })
}

fn put_if_absent(key: &SourceKey) -> OpRequest {
    let is_absent = CompareRequest {
        key: Some(key.key.clone()),
        prefix: None,
        target: TargetName::Version,
        relation: RelationName::Equal,
        operand: Operand::Number(0),
    };
    OpRequest::Txn(TxnRequest { compare: vec![is_absent], then: vec![key.put()], otherwise: Vec::new() })
}
