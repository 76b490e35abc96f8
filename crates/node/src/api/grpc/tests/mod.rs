//! What the comparison with a real etcd (`tests/integration/etcd`) does not reach: locks, elections, limits, and what other
//! programs ask for.

mod gzip;
mod isolation;
mod streams;

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::api::http::tests::TestServer;
use crate::etcd::etcdserverpb::cluster_client::ClusterClient;
use crate::etcd::etcdserverpb::kv_client::KvClient;
use crate::etcd::etcdserverpb::lease_client::LeaseClient;
use crate::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::etcd::etcdserverpb::watch_client::WatchClient;
use crate::etcd::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, MemberAddRequest, MemberListRequest, PutRequest, RangeRequest,
    RequestOp, StatusRequest, TxnRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse, request_op,
};
use crate::etcd::v3electionpb::election_client::ElectionClient;
use crate::etcd::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use crate::etcd::v3lockpb::lock_client::LockClient;
use crate::etcd::v3lockpb::{LockRequest, UnlockRequest};
use crate::service::ServiceSettings;

async fn channel(server: &TestServer) -> Channel {
    Endpoint::from_shared(format!("http://{}", server.addr)).unwrap().connect().await.unwrap()
}

async fn start() -> (TestServer, Channel) {
    let server = TestServer::start().await;
    let channel = channel(&server).await;
    (server, channel)
}

fn put(key: &str, value: &str) -> PutRequest {
    let [key, value] = [key, value].map(|text| text.to_owned().into());
    PutRequest { key, value, ..PutRequest::default() }
}

async fn grant(channel: &Channel) -> i64 {
    let request = LeaseGrantRequest { ttl: 60, id: 0 };
    LeaseClient::new(channel.clone()).lease_grant(request).await.unwrap().into_inner().id
}

async fn watch(channel: &Channel) -> (mpsc::Sender<WatchRequest>, Streaming<WatchResponse>) {
    let (requests, received) = mpsc::channel(4);
    let create = WatchCreateRequest { range_end: b"\0".to_vec().into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    requests.send(create).await.unwrap();
    let stream = WatchClient::new(channel.clone()).watch(ReceiverStream::new(received)).await.unwrap();
    (requests, stream.into_inner())
}

#[tokio::test]
async fn a_progress_answer_follows_all_changes_up_to_its_revision() {
    let (_server, channel) = start().await;
    let (requests, mut responses) = watch(&channel).await;
    assert!(responses.message().await.unwrap().unwrap().created);
    let mut kv = KvClient::new(channel.clone());
    for round in 0..20 {
        let written =
            kv.put(put("a", &round.to_string())).await.unwrap().into_inner().header.unwrap().revision;
        let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
        requests.send(WatchRequest { request_union: Some(progress) }).await.unwrap();
        let event = responses.message().await.unwrap().unwrap();
        assert_eq!(event.events[0].kv.as_ref().unwrap().mod_revision, written);
        let progress = responses.message().await.unwrap().unwrap();
        assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, written));
    }
}

#[tokio::test]
async fn a_progress_request_is_answered_while_new_watchers_have_nothing_to_deliver() {
    let (_server, channel) = start().await;
    let (requests, mut responses) = watch(&channel).await;
    assert!(responses.message().await.unwrap().unwrap().created);
    for _ in 0..50 {
        let create = WatchCreateRequest { key: "quiet".into(), ..WatchCreateRequest::default() };
        for request in
            [RequestUnion::CreateRequest(create), RequestUnion::ProgressRequest(WatchProgressRequest {})]
        {
            requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
        }
        assert!(responses.message().await.unwrap().unwrap().created);
        assert_eq!(responses.message().await.unwrap().unwrap().watch_id, -1);
    }
}

#[tokio::test]
async fn a_serializable_transaction_has_the_limits_of_all_others() {
    let (_server, channel) = start().await;
    let range = RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    let success = vec![RequestOp { request: Some(request_op::Request::RequestRange(range)) }; 129];
    let refused =
        KvClient::new(channel).txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: too many operations in txn request");
}

#[tokio::test]
async fn a_lock_passes_on_when_its_owner_leaves_and_a_client_that_cancels_leaves_the_queue() {
    let (_server, channel) = start().await;
    let mut locks = LockClient::new(channel.clone());
    let request =
        async |channel: &Channel| LockRequest { name: b"l".to_vec().into(), lease: grant(channel).await };
    let first = request(&channel).await;
    let held = locks.lock(first.clone()).await.unwrap().into_inner().key;
    assert_eq!(held, format!("l/{:x}", first.lease));
    // The same lease has it already.
    assert_eq!(locks.lock(first).await.unwrap().into_inner().key, held);
    let (given_up, third) = (request(&channel).await, request(&channel).await);
    let mut waiting = locks.clone();
    let wait = tokio::time::timeout(Duration::from_millis(50), waiting.lock(given_up));
    assert!(wait.await.is_err());
    let mut waiting = locks.clone();
    let next = tokio::spawn(async move { waiting.lock(third).await.unwrap().into_inner().key });
    locks.unlock(UnlockRequest { key: held.clone() }).await.unwrap();
    assert_ne!(next.await.unwrap(), held);
}

#[tokio::test]
async fn an_election_has_one_leader_after_the_other_and_observers_see_each() {
    let (_server, channel) = start().await;
    let mut elections = ElectionClient::new(channel.clone());
    let name = bytes::Bytes::from_static(b"e");
    let none = elections.leader(LeaderRequest { name: name.clone() }).await.unwrap_err();
    assert_eq!(none.message(), "election: no leader");
    let mut seen = elections.observe(LeaderRequest { name: name.clone() }).await.unwrap().into_inner();
    let mut value = async || seen.message().await.unwrap().unwrap().kv.unwrap().value;
    let campaign = async |value: &'static str| {
        let (name, lease) = (b"e".to_vec().into(), grant(&channel).await);
        let request = CampaignRequest { name, lease, value: value.into() };
        ElectionClient::new(channel.clone()).campaign(request).await.unwrap().into_inner().leader
    };
    let first = campaign("one").await;
    assert_eq!(value().await, "one");
    let proclaim = ProclaimRequest { leader: first.clone(), value: "uno".into() };
    elections.proclaim(proclaim.clone()).await.unwrap();
    assert_eq!(value().await, "uno");
    let (second, ()) = tokio::join!(campaign("two"), async {
        elections.resign(ResignRequest { leader: first }).await.unwrap();
    });
    assert_eq!(value().await, "two");
    assert_eq!(elections.proclaim(proclaim).await.unwrap_err().message(), "election: not leader");
    let leader = elections.leader(LeaderRequest { name }).await.unwrap().into_inner().kv.unwrap();
    assert_eq!(leader.key, second.unwrap().key);
}

#[tokio::test]
async fn no_call_that_leaves_out_a_lease_or_a_revision_holds_a_key_for_ever() {
    let (_server, channel) = start().await;
    let mut elections = ElectionClient::new(channel.clone());
    let campaign = CampaignRequest { name: "e".into(), lease: 0, value: "one".into() };
    let leader = elections.campaign(campaign).await.unwrap().into_inner().leader.unwrap();
    LockClient::new(channel.clone()).lock(LockRequest { name: "l".into(), lease: 0 }).await.unwrap();

    let proclaim = |leader| ProclaimRequest { leader: Some(leader), value: "two".into() };
    elections.proclaim(proclaim(LeaderKey { lease: 0, ..leader.clone() })).await.unwrap();
    let never_campaigned = LeaderKey { key: "e/other".into(), ..LeaderKey::default() };
    let refusal = elections.proclaim(proclaim(never_campaigned)).await.unwrap_err();
    assert!(refusal.message().contains("as Campaign has returned it"), "{refusal}");
    let resign = ResignRequest { leader: Some(LeaderKey { rev: 0, ..leader.clone() }) };
    assert_eq!(elections.resign(resign).await.unwrap_err().code(), Code::InvalidArgument);

    let all = RangeRequest { key: "a".into(), range_end: "z".into(), ..RangeRequest::default() };
    let rows = KvClient::new(channel).range(all).await.unwrap().into_inner().kvs;
    let [candidate, holder] = &rows[..] else { panic!("{rows:?}") };
    assert_eq!((&candidate.value[..], candidate.lease), (&b"two"[..], leader.lease));
    assert!(candidate.lease != 0 && holder.lease != 0);
}

#[tokio::test]
async fn a_renewal_answers_the_time_to_live_and_0_for_a_lease_that_is_not_there() {
    let (_server, channel) = start().await;
    let ids = [grant(&channel).await, 5];
    let requests = tokio_stream::iter(ids.map(|id| LeaseKeepAliveRequest { id }));
    let mut lease = LeaseClient::new(channel);
    let mut answers = lease.lease_keep_alive(requests).await.unwrap().into_inner();
    for (id, ttl) in [(ids[0], 60), (5, 0)] {
        let answer = answers.message().await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), (id, ttl));
    }
    assert!(answers.message().await.unwrap().is_none());
}

#[tokio::test]
async fn what_is_too_large_or_unknown_is_refused_as_etcd_refuses_it() {
    let settings =
        ServiceSettings { value_bytes_max: 100, request_bytes_max: 200, ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let channel = channel(&server).await;
    let mut kv = KvClient::new(channel.clone());
    for bytes in [101, 1_000] {
        let error = kv.put(put("a", &"x".repeat(bytes))).await.unwrap_err();
        assert_eq!(
            (error.code(), error.message()),
            (Code::InvalidArgument, "etcdserver: request is too large")
        );
    }
    kv.put(put("a", "1")).await.unwrap();
    let add = ClusterClient::new(channel.clone()).member_add(MemberAddRequest::default()).await;
    assert_eq!(add.unwrap_err().message(), "etcdserver: given member URLs are invalid");
    // A service of which the server has never heard.
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let path = "/etcdserverpb.Future/Call".parse().unwrap();
    let codec = tonic_prost::ProstCodec::<RangeRequest, RangeRequest>::default();
    let unknown = grpc.unary(tonic::Request::new(RangeRequest::default()), path, codec).await;
    assert_eq!(unknown.unwrap_err().code(), Code::Unimplemented);
}

#[tokio::test]
async fn an_answer_larger_than_the_memory_for_answers_arrives_whole() {
    let settings = ServiceSettings { answer_memory_bytes: 1 << 18, ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let channel = channel(&server).await;
    let mut kv = KvClient::new(channel);
    let value = "x".repeat(1 << 20);
    kv.put(put("a", &value)).await.unwrap();
    let request = RangeRequest { key: b"a".to_vec().into(), ..RangeRequest::default() };
    let found = kv.range(request).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value, value);
}

#[tokio::test]
async fn a_stream_has_the_keys_of_a_range_in_pieces() {
    let (_server, channel) = start().await;
    let mut kv = KvClient::new(channel);
    for number in 0..10 {
        kv.put(put(&format!("k{number}"), &"x".repeat(100_000))).await.unwrap();
    }
    let all =
        RangeRequest { key: b"k".to_vec().into(), range_end: b"l".to_vec().into(), ..Default::default() };
    let whole = kv.range(all.clone()).await.unwrap().into_inner();
    let mut pieces = kv.range_stream(all.clone()).await.unwrap().into_inner();
    let (mut joined, mut count) = (Vec::new(), 0);
    while let Some(piece) = pieces.message().await.unwrap() {
        let mut piece = piece.range_response.unwrap();
        joined.append(&mut piece.kvs);
        count += 1;
        assert_eq!(piece.header.is_some(), joined.len() == 10, "only the last piece has a header");
        assert_eq!(piece.count, if joined.len() == 10 { 10 } else { 0 });
    }
    assert_eq!((joined, count), (whole.kvs, 4));
    let nothing = RangeRequest { key: b"none".to_vec().into(), ..Default::default() };
    let mut pieces = kv.range_stream(nothing).await.unwrap().into_inner();
    assert!(pieces.message().await.unwrap().unwrap().range_response.unwrap().header.is_some());
    let sorted = RangeRequest { min_mod_revision: 3, ..all };
    assert_eq!(kv.range_stream(sorted).await.unwrap_err().code(), Code::Unimplemented);
}

#[tokio::test]
async fn members_status_and_health_are_told() {
    let (server, channel) = start().await;
    let mut cluster = ClusterClient::new(channel.clone());
    let members = cluster.member_list(MemberListRequest { linearizable: true }).await.unwrap().into_inner();
    assert!(members.header.unwrap().cluster_id > 0);
    let status = MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.version.as_str(), status.raft_term > 0), ("3.6.0", true));
    let mut health = HealthClient::new(channel);
    let mut ask = async || health.check(HealthCheckRequest::default()).await.unwrap().into_inner().status();
    assert_eq!(ask().await, ServingStatus::Serving);
    server.service.set_waiting(Some("it stops".into()));
    assert_eq!(ask().await, ServingStatus::NotServing);
}

#[tokio::test]
async fn a_small_request_takes_little_memory() {
    let (server, channel) = start().await;
    server.replica.close_gate();
    let mut kv = KvClient::new(channel);
    let measure = async {
        server.replica.waits.notified().await;
        let taken = server.service.request_memory.taken_bytes();
        server.replica.open_gate();
        taken
    };
    let (written, taken) = tokio::join!(kv.put(put("a", "1")), measure);
    assert_eq!((written.is_ok(), taken), (true, 1 << 10));
}

#[tokio::test]
async fn large_requests_that_exceed_the_memory_together_are_served_in_turn() {
    let settings = ServiceSettings { request_memory_bytes: 1 << 20, ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let value = "x".repeat(600 << 10);
    let write = |_| async { KvClient::new(channel(&server).await).put(put("a", &value)).await };
    futures_util::future::try_join_all((0..12).map(write)).await.unwrap();
}

/// A server with 1 MiB for answers and eight keys of that size, and the request for all of them.
async fn start_with_large_keys() -> (TestServer, KvClient<Channel>, RangeRequest) {
    let settings = ServiceSettings { answer_memory_bytes: 1 << 20, ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let mut kv = KvClient::new(channel(&server).await).max_decoding_message_size(usize::MAX);
    for key in 0..8 {
        kv.put(put(&key.to_string(), &"x".repeat(1 << 20))).await.unwrap();
    }
    (server, kv, RangeRequest { key: "0".into(), range_end: "9".into(), ..RangeRequest::default() })
}

#[tokio::test]
async fn clients_that_do_not_read_harm_nobody() {
    let (server, mut kv, all) = start_with_large_keys().await;
    let mut stalled = Vec::new();
    for _ in 0..2 {
        stalled.push(
            KvClient::new(channel(&server).await).range_stream(all.clone()).await.unwrap().into_inner(),
        );
    }
    assert_eq!(kv.range(all).await.unwrap().into_inner().kvs.len(), 8);
    for stream in stalled {
        futures_util::TryStreamExt::try_collect::<Vec<_>>(stream).await.unwrap();
    }
}

#[tokio::test]
async fn a_write_without_memory_for_its_answer_is_not_reported_as_refused() {
    let (server, mut kv, _) = start_with_large_keys().await;
    let take = |(id, bytes)| {
        server.service.answer_memory.try_acquire(&crate::ledger::Holder::Connection(id), bytes).unwrap()
    };
    let _all_and_the_reserve = [(u64::MAX, 1 << 20), (0, 1 << 19)].map(take);
    let txn = br#"{"then": [{"put": {"key": "a", "value": "1"}}, {"get": {"key": "1"}}]}"#;
    let (grpc, http) = tokio::join!(
        kv.put(PutRequest { prev_kv: true, ..put("0", "new") }),
        server.call("POST", "/v1/txn", &["Content-Type: application/json"], txn),
    );
    assert_eq!((grpc.unwrap_err().message(), http.status), ("etcdserver: request timed out", 504));
}

#[tokio::test]
async fn a_node_that_starts_refuses_a_watch_with_an_error_after_which_clients_try_again() {
    let server = TestServer::start_without_replica(ServiceSettings::default()).await;
    let refused = WatchClient::new(channel(&server).await).watch(tokio_stream::pending()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert_ne!(refused.message(), "etcdserver: no leader");
}

#[tokio::test]
async fn an_authority_that_is_no_host_is_served_by_grpc_and_is_no_allowed_host_for_http() {
    const HEADERS: u8 = 1;
    let server = TestServer::start().await;
    for authority in
        ["#initially=[a:2379]", "a:2379,b:2379", "a:1%2Cb:2", "tmp%2Fetcd.sock", "/tmp/etcd.sock"]
    {
        let mut socket = tokio::net::TcpStream::connect(server.addr).await.unwrap();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        let (mut encoder, mut decoder) = (loona_hpack::Encoder::new(), loona_hpack::Decoder::new());
        let grpc = [
            (":method", "POST"),
            (":path", "/etcdserverpb.Lease/LeaseLeases"),
            ("content-type", "application/grpc"),
        ];
        let http = [(":method", "GET"), (":path", "/v1/kv"), ("accept", "*/*")];
        // Later requests name the authority by its place in the table.
        for (stream, headers, status) in [(1, grpc, "200"), (3, http, "421"), (5, grpc, "200")] {
            let headers = [(":scheme", "http"), (":authority", authority)].into_iter().chain(headers);
            let block = encoder.encode(headers.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
            let head = [0, 0, u8::try_from(block.len()).unwrap(), HEADERS, 4, 0, 0, 0, stream];
            let empty_message = [0, 0, 5, 0, 1, 0, 0, 0, stream, 0, 0, 0, 0, 0];
            socket.write_all(&[&head, &block[..], &empty_message].concat()).await.unwrap();
            let found = loop {
                let mut head = [0; 9];
                socket.read_exact(&mut head).await.unwrap();
                let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
                socket.read_exact(&mut payload).await.unwrap();
                let headers = if head[3] == HEADERS { decoder.decode(&payload).unwrap() } else { Vec::new() };
                if head[8] == stream {
                    break headers.into_iter().next().map(|(_, status)| status);
                }
            };
            assert_eq!(found, Some(status.into()), "{authority} {stream}");
        }
    }
}

#[tokio::test]
async fn candidates_that_are_deleted_together_are_never_announced() {
    let (server, channel) = start().await;
    let mut kv = KvClient::new(channel.clone());
    for key in ["e/a", "e/b", "e/c"] {
        kv.put(put(key, "")).await.unwrap();
    }
    let observed = ElectionClient::new(channel).observe(LeaderRequest { name: "e".into() }).await;
    let mut seen = observed.unwrap().into_inner();
    assert_eq!(server.call("DELETE", "/v1/kv?prefix=e/", &[], &[]).await.status, 200);
    kv.put(put("e/d", "")).await.unwrap();
    for leader in ["e/a", "e/d"] {
        assert_eq!(seen.message().await.unwrap().unwrap().kv.unwrap().key, leader);
    }
}
