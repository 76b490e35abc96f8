//! Calls every gRPC method that the server describes, without credentials and as a tenant, with every field aimed at another
//! tenant's keys. None may show or change them.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::Request;
use bytes::BufMut;
use http_body_util::BodyExt;
use kuberaft_types::LeaseId;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, Value};
use tonic::Status;

use super::*;
use crate::api::grpc::GrpcRoutes;
use crate::api::grpc::methods::METHODS;
use crate::api::http::tests::isolation::{HIDDEN, shows_hidden};
use crate::etcd::DESCRIPTORS;
use crate::etcd::etcdserverpb::DeleteRangeRequest;

/// Messages with their keys, names and leases set to the other tenant's: one for each choice of a `oneof`, at each depth.
fn aimed(kind: &MessageDescriptor, lease: LeaseId, depth: usize) -> Vec<DynamicMessage> {
    let mut plain = DynamicMessage::new(kind.clone());
    for field in kind.fields().filter(|field| !field.is_list() && field.containing_oneof().is_none()) {
        let value = match (field.kind(), field.name()) {
            (Kind::Bytes, "key") => Value::Bytes("b/hidden/key".into()),
            (Kind::Bytes, "name") => Value::Bytes("b/hidden".into()),
            (Kind::Bytes, "range_end") => Value::Bytes("b0".into()),
            (Kind::String, _) => Value::String("b".into()),
            (Kind::Int64, "ID" | "lease") => Value::I64(lease.0.cast_signed()),
            (Kind::Int64, "revision" | "start_revision" | "rev") => Value::I64(2),
            (Kind::Bool, "prev_kv" | "keys") => Value::Bool(true),
            _ => continue,
        };
        plain.set_field(&field, value);
    }
    let mut all = Vec::new();
    for field in kind.fields().filter(|_| depth > 0) {
        let Kind::Message(inner) = field.kind() else { continue };
        for inner in aimed(&inner, lease, depth - 1).into_iter().map(Value::Message) {
            let mut message = plain.clone();
            message.set_field(&field, if field.is_list() { Value::List(vec![inner]) } else { inner });
            all.push(message);
        }
    }
    // Only those that name a key: an empty transaction is nobody's.
    all.retain(|message| message.encode_to_vec().escape_ascii().to_string().contains(HIDDEN));
    if all.is_empty() { vec![plain] } else { all }
}

/// Whether the call was served, and all that came back.
async fn attempt(
    routes: &GrpcRoutes,
    method: &MethodDescriptor,
    token: Option<&str>,
    message: &DynamicMessage,
) -> (bool, String) {
    let mut framed = Vec::new();
    framed.put_uint(message.encoded_len() as u64, 5);
    message.encode(&mut framed).unwrap();
    let mut request = Request::post(format!("/{}/{}", method.parent_service().full_name(), method.name()));
    if let Some(token) = token {
        request = request.header("token", token);
    }
    let request = request.body(Body::from(framed)).unwrap();
    let (head, mut body) = routes.respond(routes.find(request.uri().path()), request).await.into_parts();
    let (mut status, mut text) = (Status::from_header_map(&head.headers), format!("{:?}", head.headers));
    // The health service reports for ever.
    while let Some(frame) = body.frame().await.filter(|_| !method.full_name().starts_with("grpc.health")) {
        match frame.unwrap().into_data() {
            Ok(data) => text += &data.escape_ascii().to_string(),
            Err(frame) => status = frame.trailers_ref().and_then(Status::from_header_map),
        }
    }
    (status.is_none_or(|status| status.code() == Code::Ok) && !text.contains("rpc error"), text)
}

async fn served(server: &TestServer, lease: LeaseId, token: Option<&str>) -> Vec<String> {
    let (routes, before) = (GrpcRoutes::new(server.service.clone()), server.protected(lease));
    let mut pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
    pool.decode_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET).unwrap();
    let methods: Vec<_> = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect();
    assert!(methods.len() > 45);
    let mut allowed = BTreeSet::new();
    for method in methods {
        for mut message in aimed(&method.input(), lease, 4) {
            // The health service has no name of its own.
            message.clear_field_by_name("service");
            let (is_served, text) = attempt(&routes, &method, token, &message).await;
            let sent = message.encode_to_vec().escape_ascii().to_string();
            assert!(!shows_hidden(&sent, &text), "{}: {sent}: {text}", method.name());
            assert_eq!(server.protected(lease), before, "{}", method.name());
            allowed
                .extend(is_served.then(|| format!("{}/{}", method.parent_service().name(), method.name())));
        }
    }
    allowed.into_iter().collect()
}

#[tokio::test]
async fn no_method_shows_or_changes_another_tenants_keys() {
    let (server, lease) = TestServer::with_secrets().await;
    let token = server.token_of("a").await;
    let open = ["Auth/AuthStatus", "Health/Check", "Health/Watch"];
    assert_eq!(served(&server, lease, None).await, open);
    assert_eq!(served(&server, lease, Some("junk")).await, open[1..]);
    let mut further = served(&server, lease, Some(&token)).await;
    further.retain(|method| !open.contains(&method.as_str()));
    assert_eq!(further, ["Cluster/MemberList", "Maintenance/Alarm", "Maintenance/Status"]);
}

#[test]
fn every_described_method_has_one_row_that_fits_it() {
    for (path, described) in crate::api::grpc::descriptors() {
        let rows = METHODS.iter().filter(|row| row.operation.name == path);
        let takes_stream: Vec<_> = rows.map(|row| row.operation.takes_stream).collect();
        assert_eq!(takes_stream, [described.is_client_streaming()], "{path}");
    }
}

/// A member that joins has an empty state, in which authentication is disabled.
#[tokio::test]
async fn no_row_serves_a_client_without_permission_not_even_at_a_member_that_joins() {
    let open = "/etcdserverpb.Auth/AuthStatus";
    for (server, expected) in
        [(TestServer::with_secrets().await.0, vec![open]), (TestServer::joining().await, vec![])]
    {
        let routes = GrpcRoutes::new(server.service.clone());
        let mut allowed = Vec::new();
        for path in METHODS.iter().map(|row| row.operation.name).filter(|path| !path.starts_with("/grpc.")) {
            // A watch refuses each of its requests, so it gets one: for the key `k`.
            let message: &[u8] =
                if path.ends_with("/Watch") { b"\0\0\0\0\x05\x0a\x03\x0a\x01k" } else { &[0; 5] };
            let response =
                routes.respond(routes.find(path), Request::post(path).body(message.into()).unwrap()).await;
            let text = match Status::from_header_map(response.headers()) {
                Some(status) => status.to_string(),
                None => format!("{:?}", response.into_body().frame().await.unwrap().unwrap()),
            };
            let refusals = ["user name is empty", "permission denied", "authentication failed", "leader"];
            if !refusals.iter().any(|refusal| text.contains(refusal)) {
                allowed.push(path);
            }
        }
        assert_eq!(allowed, expected);
    }
}

#[tokio::test]
async fn an_unknown_method_is_unimplemented_for_a_tenant_too() {
    let (server, _) = TestServer::with_secrets().await;
    let (routes, path) = (GrpcRoutes::new(server.service.clone()), "/etcdserverpb.Lease/Future");
    let request =
        Request::post(path).header("token", server.token_of("a").await).body(Body::empty()).unwrap();
    let response = routes.respond(routes.find(path), request).await;
    assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), Code::Unimplemented);
}

fn signed<M>(message: M, token: &str) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

#[tokio::test]
async fn a_user_that_may_only_write_gets_no_previous_value() {
    let (server, _) = TestServer::with_secrets().await;
    let declared = serde_json::json!({
        "enabled": true,
        "roles": [{"name": "a", "permissions": [{"prefix": "b/", "access": "write"}]}],
        "users": [{"name": "a", "password": "a-sesame", "roles": ["a"]}, {"name": "root", "roles": ["root"]}],
    });
    server.client_of("root").declare_access(&serde_json::from_value(declared).unwrap(), false).await.unwrap();
    let (mut kv, token) = (KvClient::new(channel(&server).await), server.token_of("a").await);
    let put = PutRequest { prev_kv: true, ..put("b/hidden/key", "mine") };
    let delete = DeleteRangeRequest { key: put.key.clone(), prev_kv: true, ..DeleteRangeRequest::default() };
    let within =
        |request| TxnRequest { failure: vec![RequestOp { request: Some(request) }], ..TxnRequest::default() };
    let nested = |request| signed(within(request_op::Request::RequestTxn(within(request))), &token);
    let refusals = [
        kv.put(signed(put.clone(), &token)).await.unwrap_err(),
        kv.delete_range(signed(delete.clone(), &token)).await.unwrap_err(),
        kv.txn(nested(request_op::Request::RequestPut(put.clone()))).await.unwrap_err(),
        kv.txn(nested(request_op::Request::RequestDeleteRange(delete))).await.unwrap_err(),
    ];
    assert_eq!(refusals.map(|status| status.code()), [Code::PermissionDenied; 4]);
    kv.put(signed(PutRequest { prev_kv: false, ..put }, &token)).await.unwrap();
}

#[tokio::test]
async fn a_stream_takes_no_new_watcher_after_its_token_has_expired() {
    let server = TestServer::with_tenants_and(
        |auth| auth.token_ttl = Duration::ZERO,
        crate::service::AuditLog::default(),
    )
    .await;
    let create = || WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "a/k".into(),
            ..Default::default()
        })),
    };
    // A token lasts until the end of the second, which may come before the first watcher.
    let (token, requests, mut responses) = loop {
        let (token, (requests, sent)) = (server.token_of("a").await, tokio::sync::mpsc::channel(1));
        let sent = signed(tokio_stream::wrappers::ReceiverStream::new(sent), &token);
        let mut responses = WatchClient::new(channel(&server).await).watch(sent).await.unwrap().into_inner();
        requests.send(create()).await.unwrap();
        if !responses.message().await.unwrap().unwrap().canceled {
            break (token, requests, responses);
        }
    };
    let header = format!("Authorization: Bearer {token}");
    crate::api::http::tests::eventually("the token has expired", async || {
        server.call("GET", "/v1/kv/a/k", &[&header], &[]).await.status == 401
    })
    .await;
    requests.send(create()).await.unwrap();
    let refused = responses.message().await.unwrap().unwrap();
    assert_eq!(
        refused.cancel_reason,
        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
    );
    server.client_of("a").put(b"a/k", "v".into(), kuberaft_types::Condition::Always).await.unwrap();
    assert_eq!(responses.message().await.unwrap().unwrap().events.len(), 1, "the earlier watcher continues");
}
