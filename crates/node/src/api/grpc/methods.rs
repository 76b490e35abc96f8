//! The table of gRPC methods. A new one needs a row here and its handler.

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::Status;

use self::MethodHandler::{Reflection, Requests, Unknown};
use super::late::LateMessage;
use super::unary::{decode, decode_txn};
use super::{Call, GrpcResult, sending};
use crate::api::request::operation::RequestKind::{self, Queued, Snapshot, Stream};
use crate::api::request::operation::{Operation, StartWait};
use crate::service::RequestClass::{self, Read, Txn, Write};
use crate::service::RouteNeed::{
    self, Administrator, Change, Deferred, Membership, Nothing, Optional, Report, Root, User,
};
use crate::source::ACCESS_CALL;

pub(super) struct Method {
    /// Its name is the path.
    pub(super) operation: Operation,
    pub(super) handler: MethodHandler,
    /// Its paths in the JSON gateway, below `/v3/`.
    pub(super) json_paths: &'static [&'static str],
}

#[derive(Clone, Copy)]
pub(super) enum MethodHandler {
    /// It keeps the deadline itself, which saves the most frequent calls a timer.
    Keys(fn(&Call, Bytes, Instant) -> BoxFuture<'_, Result<LateMessage, Status>>),
    /// It takes one request, and is dropped if the call is [interrupted](super::CallTerms::interruption).
    Request(fn(&Call, Bytes) -> BoxFuture<'_, GrpcResult>),
    /// It takes a stream of small requests, and handles interruptions itself.
    Requests(fn(&Call, Body) -> GrpcResult),
    Reflection,
    Unknown,
}

macro_rules! keys {
    ($handler:ident) => {
        keys!($handler, decode)
    };
    ($handler:ident, $decode:ident $(, $setting:ident)?) => {
        MethodHandler::Keys(|call, body, deadline| match $decode(body $(, call.service.settings.$setting)?) {
            Ok(request) => Box::pin(call.$handler(request, deadline)),
            Err(status) => Box::pin(std::future::ready(Err(status))),
        })
    };
}

macro_rules! unary {
    ($handler:ident) => {
        MethodHandler::Request(|call, body| {
            reply_with(
                call,
                Box::pin(async move { Ok(LateMessage::of(&call.$handler(decode(body)?).await?)) }),
            )
        })
    };
}

/// As `unary!`, for a handler that encodes its response itself, because that may be large.
macro_rules! large {
    ($handler:ident) => {
        MethodHandler::Request(|call, body| {
            reply_with(call, Box::pin(async move { call.$handler(decode(body)?).await }))
        })
    };
}

/// Sends what a handler returns. It is apart from `unary!`, so that it is compiled once and not for each method.
fn reply_with<'a>(
    call: &'a Call,
    handled: BoxFuture<'a, Result<LateMessage, Status>>,
) -> BoxFuture<'a, GrpcResult> {
    Box::pin(async move {
        let message = handled.await?.framed()?;
        Ok(call.reply(message, call.deadline()).await?)
    })
}

macro_rules! responses {
    ($handler:ident) => {
        MethodHandler::Request(|call, body| {
            Box::pin(async move { Ok(sending::streamed(call.$handler(decode(body)?).await?)) })
        })
    };
}

#[rustfmt::skip]
pub(super) const METHODS: &[Method] = &[
    method("/etcdserverpb.KV/Range", User, keys!(range), &["kv/range"]).counted(Read),
    method("/etcdserverpb.KV/RangeStream", User, keys!(range_stream), &[]),
    method("/etcdserverpb.KV/Put", User, keys!(put), &["kv/put"]).counted(Write),
    method("/etcdserverpb.KV/DeleteRange", User, keys!(delete_range), &["kv/deleterange"]).counted(Write),
    method("/etcdserverpb.KV/Txn", User, keys!(txn, decode_txn, request_bytes_max), &["kv/txn"]).counted(Txn),
    method("/etcdserverpb.KV/Compact", Root, keys!(compact), &["kv/compaction"]),
    method("/etcdserverpb.Watch/Watch", Deferred, Requests(Call::watch), &["watch"]),
    method("/etcdserverpb.Lease/LeaseGrant", User, unary!(lease_grant), &["lease/grant"]),
    method("/etcdserverpb.Lease/LeaseRevoke", User, unary!(lease_revoke), &["lease/revoke", "kv/lease/revoke"]),
    method("/etcdserverpb.Lease/LeaseKeepAlive", User, Requests(Call::keep_alive), &["lease/keepalive"]).only_replying(),
    method("/etcdserverpb.Lease/LeaseTimeToLive", User, large!(lease_time_to_live), &["lease/timetolive", "kv/lease/timetolive"]),
    method("/etcdserverpb.Lease/LeaseLeases", User, large!(lease_leases), &["lease/leases", "kv/lease/leases"]),
    method("/etcdserverpb.Cluster/MemberAdd", Membership, unary!(member_add), &["cluster/member/add"]),
    method("/etcdserverpb.Cluster/MemberRemove", Membership, unary!(member_remove), &["cluster/member/remove"]),
    method("/etcdserverpb.Cluster/MemberUpdate", Membership, unary!(member_update), &["cluster/member/update"]),
    method("/etcdserverpb.Cluster/MemberList", User, unary!(member_list), &["cluster/member/list"]),
    method("/etcdserverpb.Cluster/MemberPromote", Membership, unary!(member_promote), &["cluster/member/promote"]),
    method("/etcdserverpb.Maintenance/Alarm", User, unary!(alarm), &["maintenance/alarm"]),
    method("/etcdserverpb.Maintenance/Status", User, unary!(status), &["maintenance/status"]).monitoring(),
    method("/etcdserverpb.Maintenance/Defragment", Administrator, unary!(defragment), &["maintenance/defragment"]),
    method("/etcdserverpb.Maintenance/Hash", Root, unary!(hash), &["maintenance/hash"]),
    method("/etcdserverpb.Maintenance/HashKV", Root, unary!(hash_kv), &["maintenance/hashkv"]),
    method("/etcdserverpb.Maintenance/Snapshot", Administrator, responses!(snapshot), &["maintenance/snapshot"]).lasting(Snapshot),
    method("/etcdserverpb.Maintenance/MoveLeader", Membership, unary!(move_leader), &["maintenance/transfer-leadership"]),
    method("/etcdserverpb.Auth/AuthStatus", Optional, unary!(auth_status), &["auth/status"]),
    method("/etcdserverpb.Auth/Authenticate", Nothing, unary!(authenticate), &["auth/authenticate"]),
    method("/etcdserverpb.Auth/AuthEnable", Change, unary!(auth_enable), &["auth/enable"]),
    method("/etcdserverpb.Auth/AuthDisable", Change, unary!(auth_disable), &["auth/disable"]),
    method("/etcdserverpb.Auth/UserAdd", Change, unary!(user_add), &["auth/user/add"]),
    method("/etcdserverpb.Auth/UserGet", User, unary!(user_get), &["auth/user/get"]),
    method("/etcdserverpb.Auth/UserList", Root, unary!(user_list), &["auth/user/list"]),
    method("/etcdserverpb.Auth/UserDelete", Change, unary!(user_delete), &["auth/user/delete"]),
    method("/etcdserverpb.Auth/UserChangePassword", Change, unary!(user_change_password), &["auth/user/changepw"]),
    method("/etcdserverpb.Auth/UserGrantRole", Change, unary!(user_grant_role), &["auth/user/grant"]),
    method("/etcdserverpb.Auth/UserRevokeRole", Change, unary!(user_revoke_role), &["auth/user/revoke"]),
    method("/etcdserverpb.Auth/RoleAdd", Change, unary!(role_add), &["auth/role/add"]),
    method("/etcdserverpb.Auth/RoleGet", User, unary!(role_get), &["auth/role/get"]),
    method("/etcdserverpb.Auth/RoleList", Root, unary!(role_list), &["auth/role/list"]),
    method("/etcdserverpb.Auth/RoleDelete", Change, unary!(role_delete), &["auth/role/delete"]),
    method("/etcdserverpb.Auth/RoleGrantPermission", Change, unary!(role_grant_permission), &["auth/role/grant"]),
    method("/etcdserverpb.Auth/RoleRevokePermission", Change, unary!(role_revoke_permission), &["auth/role/revoke"]),
    method("/v3lockpb.Lock/Lock", User, unary!(lock), &["lock/lock"]).lasting(Queued),
    method("/v3lockpb.Lock/Unlock", User, unary!(unlock), &["lock/unlock"]),
    method("/v3electionpb.Election/Campaign", User, unary!(campaign), &["election/campaign"]).lasting(Queued),
    method("/v3electionpb.Election/Proclaim", User, unary!(proclaim), &["election/proclaim"]),
    method("/v3electionpb.Election/Leader", User, unary!(leader), &["election/leader"]),
    method("/v3electionpb.Election/Observe", User, responses!(observe), &["election/observe"]).lasting(Stream),
    method("/v3electionpb.Election/Resign", User, unary!(resign), &["election/resign"]),
    // As in etcd, which has it, the permission is checked first.
    method("/etcdserverpb.Maintenance/Downgrade", Root, Unknown, &[]),
    method(ACCESS_CALL, Report, keys!(access_for_standby), &[]),
    method("/grpc.health.v1.Health/Check", Nothing, unary!(check_health), &[]).at_once().monitoring(),
    method("/grpc.health.v1.Health/Watch", Nothing, responses!(watch_health), &[]).lasting(Stream).at_once(),
    method("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Nothing, Reflection, &[]).at_once(),
];

/// A peer that dials a client port learns its mistake from this, even before the node can check credentials.
pub(super) const UNKNOWN: Method = method("other", Nothing, Unknown, &[]).at_once();

const fn method(
    path: &'static str,
    need: RouteNeed,
    handler: MethodHandler,
    json_paths: &'static [&'static str],
) -> Method {
    let operation = if matches!(handler, Requests(_) | Reflection) {
        // Clients open a refused stream again, so it need not wait for the replica.
        Operation { takes_stream: true, ..Operation::new(path, need, StartWait::Readiness).lasting(Stream) }
    } else {
        Operation::new(path, need, StartWait::Replica)
    };
    Method { operation, handler, json_paths }
}

impl Method {
    const fn lasting(self, kind: RequestKind) -> Self {
        Self { operation: self.operation.lasting(kind), ..self }
    }

    const fn counted(self, class: RequestClass) -> Self {
        Self { operation: Operation { class: Some(class), ..self.operation }, ..self }
    }

    const fn at_once(self) -> Self {
        Self { operation: Operation { waits_for: StartWait::Nothing, ..self.operation }, ..self }
    }

    const fn monitoring(self) -> Self {
        Self { operation: Operation { is_monitoring: true, ..self.operation }, ..self }
    }

    const fn only_replying(self) -> Self {
        Self { operation: Operation { sends_events: false, ..self.operation }, ..self }
    }
}
