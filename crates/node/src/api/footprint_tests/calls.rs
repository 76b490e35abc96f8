//! A call whose client does not read holds no more than the ledger charges for it. Every route and method is tried.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::{BufMut, Bytes};
use kuberaft_core::kv::{Action, FOOTPRINT_LEVEL};
use kuberaft_types::LeaseId;
use prost::Message;
use prost_reflect::{DynamicMessage, MethodDescriptor};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

use super::allocator::Meter;
use super::{put, txn};
use crate::api::grpc::all_methods;
use crate::api::http::all_routes;
use crate::api::http::tests::TestServer;
use crate::ledger::Resource;
use crate::service::Permit;

/// Keys, and also leases and changes in the history.
const SIZES: [usize; 2] = [2_000, 20_000];
const STREAMS: usize = 8;
/// The manual allows a response of 16 KiB and a delivery of a watch to each stream without a share, and 64 KiB to the connection.
/// With the larger size, that leaves less than four bytes for each key.
const UNCHARGED_BYTES: i64 = 512 << 10;
/// A call may go on building after its head, so one low sample proves nothing.
const CALM_SAMPLES: usize = 10;
const PATIENCE: Duration = Duration::from_secs(30);
const LEASE: LeaseId = LeaseId(1);

/// The routes and methods that have no request or response above a few KiB, or whose size is a page of what is listed here. They are
/// tried with an empty request. A new one must be added here or to [`largest_request`].
const SMALL: &str = "
    /v1/status /v1/alarms /v1/members /v1/elections /v1/events /v1/cluster /v1/cluster/events /v1/scenarios /v1/scenarios/{name}
    /v1/playground /v1/openapi.json /livez /readyz /livez/{name} /readyz/{name} /version /health /metrics /ui /ui/page.css /ui/page.js
    /ui/worker.js /set /get /v1/kv/{*key} /v1/top /v1/revision /v1/compact /v1/leases/{id} /v1/leases/{id}/keepalive /v1/log
    /v1/log-level /v1/members/{id} /v1/members/{id}/promote /v1/members/{id}/demote /v1/leader/transfer /v1/upgrade/finalize /v1/follow
    /v1/snapshot/stored /v1/archive /v1/archive/progress /v1/auth /v1/auth/login /v1/auth/logout /v1/auth/check /v1/auth/users
    /v1/auth/roles /v1/auth/quotas /v1/auth/changes /v1/auth/declared
    Put Compact LeaseGrant LeaseRevoke LeaseKeepAlive MemberAdd MemberRemove MemberUpdate MemberList MemberPromote Alarm Status Defragment
    Hash MoveLeader AuthStatus Authenticate AuthEnable AuthDisable UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole
    UserRevokeRole RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission Unlock Proclaim Resign Downgrade Access
    Check ServerReflectionInfo";

/// Returns the query or the message that makes a member hold the most.
fn largest_request(name: &str) -> Option<Value> {
    let bytes = |text: &str| BASE64_STANDARD.encode(text);
    let all = json!({"key": bytes("k/"), "range_end": bytes("k0")});
    Some(match name {
        "/v1/kv" => json!("prefix=k/&limit=10000"),
        "/v1/txn" => json!({"then": [{"get": {"prefix": "k/"}}]}),
        "/v1/watch" => json!("prefix=gone/&since=1"),
        "/v1/folders" | "/v1/changes" | "/v1/sizes" => json!("prefix=k/"),
        "/v1/history" => json!("key=k/0"),
        "/v1/leases" | "/v1/snapshot" => json!(""),
        "Range" | "RangeStream" => all,
        "Txn" => json!({"success": [{"request_range": all}, {"request_put": {"key": bytes("other")}}]}),
        "DeleteRange" => json!({"key": bytes("doomed/"), "range_end": bytes("doomed0"), "prev_kv": true}),
        "Watch" => {
            let create = json!({"key": bytes("gone/"), "range_end": bytes("gone0"), "start_revision": 1, "prev_kv": true});
            json!({"create_request": create})
        }
        "LeaseTimeToLive" => json!({"ID": LEASE.0, "keys": true}),
        "LeaseLeases" | "HashKV" | "Snapshot" => json!({}),
        "Campaign" => json!({"name": bytes("k"), "value": bytes(&"v".repeat(100_000))}),
        "Lock" | "Leader" | "Observe" => json!({"name": bytes("k")}),
        _ => return None,
    })
}

struct Probe {
    /// As [`SMALL`] and [`largest_request`] have it.
    name: &'static str,
    head: Request<()>,
    body: Bytes,
}

fn request(method: &str, target: &str, kind: &str) -> Request<()> {
    Request::builder()
        .method(method)
        .uri(format!("http://x{target}"))
        .header("content-type", kind)
        .body(())
        .unwrap()
}

fn framed(described: Option<&MethodDescriptor>, message: &Value) -> Bytes {
    let parse = |method: &MethodDescriptor| {
        DynamicMessage::deserialize(method.input(), message).unwrap().encode_to_vec()
    };
    let (message, mut body) = (described.map_or_default(parse), Vec::new());
    body.put_uint(message.len() as u64, 5);
    [body, message].concat().into()
}

fn probes() -> Vec<Probe> {
    let mut probes = Vec::new();
    for (methods, name) in all_routes() {
        // Only the first of a path's methods reads, and a delete would take the data of the others.
        let method = methods.split(',').next().unwrap();
        let largest = largest_request(name).filter(|_| method != "DELETE").unwrap_or_default();
        let path = name.replace("{name}", "x").replace("{*key}", "x").replace("{id}", "fff");
        let head =
            request(method, &format!("{path}?{}", largest.as_str().unwrap_or_default()), "application/json");
        probes.push(Probe {
            name,
            head,
            body: if largest.is_object() { largest.to_string().into() } else { Bytes::new() },
        });
    }
    for (path, described, json_paths) in all_methods() {
        let name = path.rsplit('/').next().unwrap();
        let message = largest_request(name).unwrap_or_else(|| json!({}));
        probes.push(Probe {
            name,
            head: request("POST", path, "application/grpc"),
            body: framed(described.as_ref(), &message),
        });
        for path in json_paths {
            let head = request("POST", &format!("/v3/{path}"), "application/json");
            probes.push(Probe { name, head, body: message.to_string().into() });
        }
    }
    probes
}

async fn write(server: &TestServer, action: impl Into<Action>) {
    let deadline = Instant::now() + PATIENCE;
    server.service.keys.write(&Permit::default(), action.into().into(), deadline).await.unwrap();
}

async fn fill(server: &TestServer, prefix: &str, count: usize, lease: LeaseId) {
    for first in (0..count).step_by(100) {
        write(server, txn((first..first + 100).map(|number| put(format!("{prefix}{number}"), 8, lease))))
            .await;
    }
}

async fn prepare(server: &TestServer, count: usize) {
    Arc::make_mut(&mut server.replica.status.write().configuration).feature_level = FOOTPRINT_LEVEL;
    fill(server, "gone/", count, LeaseId::NONE).await;
    write(server, txn([kuberaft_core::kv::Op::Delete(kuberaft_core::kv::Keys::prefix(b"gone/"))])).await;
    for id in 1..=count as u64 {
        write(server, Action::Grant { lease: LeaseId(id), ttl_seconds: 3_600 }).await;
    }
    fill(server, "k/", count, LEASE).await;
}

async fn until(mut is_met: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + PATIENCE;
    while !is_met() {
        if Instant::now() > deadline {
            return false;
        }
        sleep(Duration::from_millis(2)).await;
    }
    true
}

/// What the manual says that both slots for backups take.
fn backup_slots_bytes(server: &TestServer) -> i64 {
    let view = server.service.handle().unwrap().store().unwrap().view();
    let (rows, leases) = (view.changes_after(view.compact_revision()), view.leases().count() as u64);
    2 * ((1 << 20) + 16 * rows + 64 * leases).cast_signed()
}

/// Returns what the calls hold beyond their charges, if that stays too much.
async fn excess(server: &TestServer, meter: &Meter, probe: &Probe) -> Option<i64> {
    let uncharged = || meter.bytes() - i64::try_from(server.service.ledger.total_bytes()).unwrap();
    let before = uncharged();
    let socket = TcpStream::connect(server.addr).await.unwrap();
    let handshake = h2::client::Builder::new().initial_window_size(0).handshake::<_, Bytes>(socket);
    let (mut client, connection) = handshake.await.unwrap();
    let connection = tokio::spawn(connection);
    let mut calls = Vec::new();
    for _ in 0..STREAMS {
        client = client.ready().await.unwrap();
        let (response, mut body) = client.send_request(probe.head.clone(), false).unwrap();
        body.send_data(probe.body.clone(), true).unwrap();
        calls.push(response);
    }
    let waiting = || server.service.budget(Resource::WatchStreams).taken_bytes();
    let mut unread = Vec::new();
    if matches!(probe.name, "Lock" | "Campaign") {
        assert!(until(|| waiting() == STREAMS).await, "{} does not wait", probe.head.uri());
    } else {
        for call in &mut calls {
            unread.push(call.await.unwrap());
        }
        // These must have something to hold. The other backups find no slot.
        let has_begun = unread
            .iter()
            .any(|head| head.status().is_success() && !head.headers().contains_key("grpc-status"));
        let is_large =
            largest_request(probe.name).is_some() && ["GET", "POST"].contains(&probe.head.method().as_str());
        assert!(
            has_begun || !is_large || probe.head.uri().path() == "/v1/leases",
            "{:?}: {:?}",
            probe.head,
            unread[0]
        );
    }
    let prepaid =
        if probe.name.to_lowercase().ends_with("snapshot") { backup_slots_bytes(server) } else { 0 };
    let excess = || uncharged() - before - prepaid;
    let mut calm = 0;
    let has_settled = until(|| {
        calm = if excess() <= UNCHARGED_BYTES { calm + 1 } else { 0 };
        calm >= CALM_SAMPLES
    });
    let found = (!has_settled.await).then(excess);
    connection.abort();
    drop((calls, unread, client));
    let ledger = &server.service.ledger;
    assert!(
        until(|| ledger.total_bytes() == 0 && !server.service.maintenance.state.snapshots.is_in_use()).await
    );
    found
}

fn runtime(meter: Option<&'static Meter>) -> Runtime {
    let attach = move || meter.into_iter().for_each(Meter::attach);
    Builder::new_multi_thread().worker_threads(1).on_thread_start(attach).enable_all().build().unwrap()
}

#[test]
fn each_route_and_method_says_what_it_can_hold() {
    let names: BTreeSet<_> = probes().into_iter().map(|probe| probe.name).collect();
    let others: BTreeSet<_> = names.into_iter().filter(|name| largest_request(name).is_none()).collect();
    assert_eq!(others, SMALL.split_whitespace().collect());
}

#[test]
fn no_unread_call_holds_more_than_it_is_charged() {
    let mut failures = Vec::new();
    for count in SIZES {
        // The stored data is allocated on the replica's own thread, and the clients run on another runtime.
        let meter = Meter::new();
        let (member, clients) = (runtime(Some(meter)), runtime(None));
        let server = member.block_on(TestServer::start());
        clients.block_on(async {
            prepare(&server, count).await;
            // The countdown of the leases is part of their cost, and must not fall into a measurement.
            // Its timer is on the same thread, and is due before this one.
            member.spawn(async { sleep(Duration::from_millis(300)).await }).await.unwrap();
            for probe in probes() {
                if probe.name == "DeleteRange" {
                    fill(&server, "doomed/", count, LeaseId::NONE).await;
                }
                let excess = excess(&server, meter, &probe).await;
                failures.extend(
                    excess.map(|bytes| format!("{} with {count} keys: {bytes} bytes", probe.head.uri())),
                );
            }
        });
        member.shutdown_background();
    }
    assert_eq!(failures, Vec::<String>::new());
}
