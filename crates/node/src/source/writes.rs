//! Sends the store's actions to the source, and turns its responses into the store's results.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kuberaft_backup::follow::FollowError;
use kuberaft_core::kv::{
    Action, Compare, CompareTarget, Keys, Op, OpResult, RangeRequest, RangeResult, Relation, Row, SortBy,
    Txn, TxnResult,
};
use kuberaft_types::{LeaseId, Revision, RowRevision};
use tonic::Status;

use super::SourceConnection;
use super::calls::{revision_of, unsigned};
use super::connection::{PATIENT, QUICK, within};
use crate::etcd::etcdserverpb as pb;
use crate::etcd::etcdserverpb::compare::{CompareResult, CompareTarget as Target, TargetUnion};
use crate::etcd::etcdserverpb::lease_client::LeaseClient;
use crate::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::etcd::etcdserverpb::request_op::Request;
use crate::etcd::etcdserverpb::response_op::Response;
use crate::etcd::mvccpb::KeyValue;

impl SourceConnection {
    /// Has the source carry out a client's action. Deletes return their rows only if the client is `shown` any.
    pub(crate) async fn write(&self, action: &Action, shown: bool) -> Result<TxnResult, FollowError> {
        let header = match action {
            Action::Txn(txn) => return self.txn(txn, shown).await,
            Action::TxnWithLease { ttl_seconds, txn } => {
                // If the transaction sets no key, the lease expires unused.
                let lease = LeaseId(self.grant(LeaseId::NONE, *ttl_seconds).await?.id.cast_unsigned());
                return self.txn(&txn.clone().with_lease(lease), shown).await;
            }
            Action::Grant { lease, ttl_seconds } => self.grant(*lease, *ttl_seconds).await?.header,
            Action::Revoke(lease) => {
                let request = pb::LeaseRevokeRequest { id: lease.0.cast_signed() };
                self.call::<_, pb::LeaseRevokeResponse>("/etcdserverpb.Lease/LeaseRevoke", request, PATIENT)
                    .await?
                    .header
            }
            Action::Compact(revision) => {
                let request = pb::CompactionRequest { revision: signed(revision.0), physical: false };
                self.call::<_, pb::CompactionResponse>("/etcdserverpb.KV/Compact", request, PATIENT)
                    .await?
                    .header
            }
            Action::SetQuota(_) | Action::Expire { .. } | Action::Renew(_) | Action::NoteRemaining { .. } => {
                return Err(FollowError::ReadOnly);
            }
        };
        Ok(TxnResult { revision: revision_of(header), ..TxnResult::default() })
    }

    async fn grant(&self, lease: LeaseId, ttl_seconds: u64) -> Result<pb::LeaseGrantResponse, FollowError> {
        self.call(
            "/etcdserverpb.Lease/LeaseGrant",
            pb::LeaseGrantRequest { id: lease.0.cast_signed(), ttl: signed(ttl_seconds) },
            PATIENT,
        )
        .await
    }

    async fn txn(&self, txn: &Txn, shown: bool) -> Result<TxnResult, FollowError> {
        let response: pb::TxnResponse =
            self.call("/etcdserverpb.KV/Txn", txn_request(txn, shown), PATIENT).await?;
        txn_result(txn, revision_of(response.header), response)
            .ok_or_else(|| FollowError::Lost("its response does not fit the transaction".into()))
    }

    /// Returns the TTL of each lease, or 0 if it has ended.
    pub(crate) async fn renew(&self, leases: &[LeaseId]) -> Result<Vec<u64>, FollowError> {
        let requests: Vec<_> =
            leases.iter().map(|lease| pb::LeaseKeepAliveRequest { id: lease.0.cast_signed() }).collect();
        let mut client = LeaseClient::new(self.channel.clone());
        let renewing = async {
            let mut responses = within(QUICK, client.lease_keep_alive(self.request(stream::iter(requests))))
                .await?
                .into_inner();
            let mut ttls = Vec::with_capacity(leases.len());
            // To its end, since a server takes many resets of streams for an attack.
            while let Some(response) = within(QUICK, async { responses.next().await.transpose() }).await? {
                ttls.push(unsigned(response.ttl));
            }
            if ttls.len() == leases.len() {
                Ok(ttls)
            } else {
                Err(Status::cancelled("it has ended the renewals"))
            }
        };
        renewing.await.map_err(|status| self.failure(&status))
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn ends_of(keys: &Keys) -> (Bytes, Bytes) {
    let end = match keys {
        Keys::One(_) => Bytes::new(),
        Keys::From(_) => "\0".into(),
        // Empty, whatever its end: etcd gives an empty end and a zero byte other meanings.
        Keys::Range { from, to } if to[..] <= [0][..] => {
            return ([from, &b"\x01"[..]].concat().into(), [from, &b"\0"[..]].concat().into());
        }
        Keys::Range { to, .. } => to.clone(),
    };
    (keys.first().clone(), end)
}

fn txn_request(txn: &Txn, shown: bool) -> pb::TxnRequest {
    let request = |op: &Op| match op {
        Op::Put { key, value, lease } => Request::RequestPut(pb::PutRequest {
            key: key.clone(),
            value: value.clone().unwrap_or_default(),
            lease: lease.map_or(0, |lease| lease.0.cast_signed()),
            // The new version follows from it.
            prev_kv: true,
            ignore_value: value.is_none(),
            ignore_lease: lease.is_none(),
        }),
        Op::Delete(keys) => {
            let (key, range_end) = ends_of(keys);
            Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: shown })
        }
        Op::Range(range) => Request::RequestRange(range_request(range)),
        Op::Txn(txn) => Request::RequestTxn(txn_request(txn, shown)),
    };
    let [success, failure] = [&txn.success, &txn.failure]
        .map(|ops| ops.iter().map(|op| pb::RequestOp { request: Some(request(op)) }).collect());
    pb::TxnRequest { compare: txn.compares.iter().map(compare).collect(), success, failure }
}

fn compare(Compare { keys, relation, target }: &Compare) -> pb::Compare {
    let (key, range_end) = ends_of(keys);
    let result = match relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Less => CompareResult::Less,
        Relation::Greater => CompareResult::Greater,
    };
    let (target, operand) = match target {
        CompareTarget::Version(version) => (Target::Version, TargetUnion::Version(signed(*version))),
        CompareTarget::CreateRevision(revision) => {
            (Target::Create, TargetUnion::CreateRevision(signed(revision.0)))
        }
        CompareTarget::ModRevision(revision) => (Target::Mod, TargetUnion::ModRevision(signed(revision.0))),
        CompareTarget::Lease(lease) => (Target::Lease, TargetUnion::Lease(lease.0.cast_signed())),
        CompareTarget::Value(value) => (Target::Value, TargetUnion::Value(value.clone())),
    };
    pb::Compare { result: result.into(), target: target.into(), key, range_end, target_union: Some(operand) }
}

fn range_request(
    RangeRequest { keys, at, limit, count_only, filter, sort }: &RangeRequest,
) -> pb::RangeRequest {
    let (key, range_end) = ends_of(keys);
    let order = sort
        .map_or(SortOrder::None, |sort| if sort.descending { SortOrder::Descend } else { SortOrder::Ascend });
    let target = match sort.map_or(SortBy::Key, |sort| sort.by) {
        SortBy::Key => SortTarget::Key,
        SortBy::Version => SortTarget::Version,
        SortBy::CreateRevision => SortTarget::Create,
        SortBy::ModRevision => SortTarget::Mod,
        SortBy::Value => SortTarget::Value,
    };
    pb::RangeRequest {
        key,
        range_end,
        limit: signed(*limit),
        revision: signed(at.0),
        sort_order: order.into(),
        sort_target: target.into(),
        count_only: *count_only,
        min_mod_revision: signed(filter.mod_min.0),
        max_mod_revision: signed(filter.mod_max.0),
        min_create_revision: signed(filter.create_min.0),
        max_create_revision: signed(filter.create_max.0),
        ..Default::default()
    }
}

fn row_of(found: &KeyValue) -> Row {
    let at = RowRevision { main: Revision(unsigned(found.mod_revision)), sub: 0 };
    Row::put(
        at,
        &found.key,
        &found.value,
        Revision(unsigned(found.create_revision)),
        unsigned(found.version),
        LeaseId(found.lease.cast_unsigned()),
    )
}

/// etcd does not say which compare has failed, so `unmet` has no revision.
fn txn_result(txn: &Txn, revision: Revision, response: pb::TxnResponse) -> Option<TxnResult> {
    let branch = if response.succeeded { &txn.success } else { &txn.failure };
    let mut responses = response.responses.into_iter();
    let result = |op: &Op| {
        Some(match (op, responses.next()?.response?) {
            (Op::Put { .. }, Response::ResponsePut(put)) => {
                let previous = put.prev_kv.as_ref().map(row_of);
                let (create_revision, version) =
                    previous.as_ref().map_or((revision, 1), |row| (row.create_revision(), row.version() + 1));
                OpResult::Put { create_revision, version, previous }
            }
            (Op::Delete(_), Response::ResponseDeleteRange(delete)) => OpResult::Delete {
                deleted: unsigned(delete.deleted),
                previous: delete.prev_kvs.iter().map(row_of).collect(),
            },
            (Op::Range(_), Response::ResponseRange(range)) => OpResult::Range(RangeResult {
                rows: range.kvs.iter().map(row_of).collect(),
                count: unsigned(range.count),
                more: range.more,
            }),
            (Op::Txn(txn), Response::ResponseTxn(inner)) => {
                OpResult::Txn(txn_result(txn, revision, inner)?.into())
            }
            _ => return None,
        })
    };
    Some(TxnResult {
        revision,
        unmet: (!response.succeeded).then_some(Revision(0)),
        results: branch.iter().map(result).collect::<Option<_>>()?,
    })
}
