//! Many calls on one connection, and what their metadata asks for.

use futures_util::future::try_join_all;
use tonic::Request;

use super::*;
use crate::api::http::ConnectionSettings;
use crate::api::http::tests::eventually;
use crate::etcd::etcdserverpb::alarm_request::AlarmAction;
use crate::etcd::etcdserverpb::{AlarmRequest, AlarmType, WatchCancelRequest};

const NO_LEADER: &str = "etcdserver: no leader";

fn with_leader<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

fn create(key: &'static str, start_revision: i64) -> RequestUnion {
    let key = key.into();
    RequestUnion::CreateRequest(WatchCreateRequest {
        key,
        start_revision,
        progress_notify: true,
        ..Default::default()
    })
}

/// A stream whose client has sent all its requests.
async fn half_closed(
    channel: &Channel,
    requests: Vec<RequestUnion>,
) -> Result<Streaming<WatchResponse>, tonic::Status> {
    let requests = requests.into_iter().map(|request| WatchRequest { request_union: Some(request) });
    Ok(WatchClient::new(channel.clone()).watch(tokio_stream::iter(requests)).await?.into_inner())
}

#[tokio::test]
async fn large_puts_on_one_connection_succeed_in_turn_and_small_calls_pass_them() {
    let settings = ServiceSettings { request_memory_bytes: 4 << 20, ..ServiceSettings::default() };
    let server = TestServer::start_with(settings).await;
    let kv = KvClient::new(channel(&server).await);
    server.replica.close_gate();
    let large = put("a", &"x".repeat(1_400_000));
    let puts = try_join_all((0..24).map(|_| async { kv.clone().put(large.clone()).await }));
    let small = async {
        eventually("all puts wait", async || server.service.request_memory.waits() >= 22).await;
        let read = kv.clone().range(RangeRequest { key: "a".into(), ..RangeRequest::default() }).await;
        server.replica.open_gate();
        read
    };
    let (_, read) = tokio::try_join!(puts, small).unwrap();
    assert_eq!(read.get_ref().count, 0);
}

#[tokio::test]
async fn one_connection_carries_ten_thousand_watch_streams_and_further_calls() {
    let (server, channel) = start().await;
    let mut streams = Vec::new();
    for _ in 0..100 {
        streams.extend(
            try_join_all((0..100).map(|_| half_closed(&channel, vec![create("a", 0)]))).await.unwrap(),
        );
    }
    server.has_watchers(10_000).await;
    KvClient::new(channel.clone()).put(put("b", "1")).await.unwrap();
    drop(streams);
    server.has_watchers(0).await;
    KvClient::new(channel).put(put("b", "2")).await.unwrap();
}

#[tokio::test]
async fn streams_beyond_the_memory_for_them_are_refused_and_other_connections_are_served() {
    let settings = ConnectionSettings { stream_memory_bytes: Some(1 << 20), ..ConnectionSettings::default() };
    let server = TestServer::start_with(settings).await;
    let (greedy, mut streams) = (channel(&server).await, Vec::new());
    let refused = loop {
        match half_closed(&greedy, vec![create("a", 0)]).await {
            Ok(stream) => streams.push(stream),
            Err(refused) => break refused,
        }
        assert!(streams.len() < 400);
    };
    assert_eq!((refused.code(), streams.len() > 200), (Code::ResourceExhausted, true));
    KvClient::new(channel(&server).await).put(put("a", &"x".repeat(1 << 20))).await.unwrap();
    streams.clear();
    server.has_watchers(0).await;
    half_closed(&greedy, vec![create("a", 0)]).await.unwrap();
}

#[tokio::test]
async fn a_half_closed_watch_stream_ends_with_its_last_watcher() {
    let (_server, channel) = start().await;
    let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 });
    let mut responses = half_closed(&channel, vec![create("a", 0), cancel]).await.unwrap();
    assert!(responses.message().await.unwrap().unwrap().created);
    assert!(responses.message().await.unwrap().unwrap().canceled);
    assert!(responses.message().await.unwrap().is_none());
}

#[tokio::test]
async fn a_watcher_at_a_future_revision_does_not_silence_periodic_progress() {
    let watch_progress_interval = Duration::from_millis(10);
    let server =
        TestServer::start_with(ServiceSettings { watch_progress_interval, ..Default::default() }).await;
    let mut responses =
        half_closed(&channel(&server).await, vec![create("later", 1_000), create("a", 0)]).await.unwrap();
    for _ in 0..2 {
        assert!(responses.message().await.unwrap().unwrap().created);
    }
    for _ in 0..3 {
        let progress = responses.message().await.unwrap().unwrap();
        assert_eq!((progress.watch_id, progress.header.unwrap().revision), (1, 1));
    }
}

#[tokio::test]
async fn a_progress_request_beside_a_future_watcher_is_served_for_the_others_and_later_for_all() {
    let (_server, channel) = start().await;
    let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
    let mut responses =
        half_closed(&channel, vec![create("later", 3), create("a", 0), progress]).await.unwrap();
    let mut next = async || {
        let response = responses.message().await.unwrap().unwrap();
        (response.watch_id, response.created, response.header.unwrap().revision)
    };
    assert_eq!([next().await, next().await, next().await], [(0, true, 1), (1, true, 1), (1, false, 1)]);
    let mut kv = KvClient::new(channel.clone());
    kv.put(put("b", "1")).await.unwrap();
    kv.put(put("later", "1")).await.unwrap();
    assert_eq!([next().await, next().await], [(0, false, 3), (-1, false, 3)]);
}

#[tokio::test]
async fn a_node_that_starts_or_stops_does_not_end_a_watch_that_requires_a_leader_for_good() {
    let server = TestServer::start_without_replica(ServiceSettings::default()).await;
    let client = WatchClient::new(channel(&server).await);
    let is_final = async || {
        let refused = client.clone().watch(with_leader(tokio_stream::pending())).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable);
        refused.message() == NO_LEADER
    };
    assert!(!is_final().await, "it has no replica yet");
    server.replica.status.write().leader = None;
    server.service.start_on(&server.replica);
    assert!(!is_final().await, "it has not found its leader yet");
    server.lose_leader();
    assert!(is_final().await);
    server.service.set_waiting(Some("this node is stopping".into()));
    assert!(!is_final().await);
}

#[tokio::test]
async fn calls_and_streams_that_require_a_leader_end_without_one() {
    let (server, channel) = start().await;
    let (mut leases, mut locks) = (LeaseClient::new(channel.clone()), LockClient::new(channel.clone()));
    let lock = LockRequest { name: "l".into(), lease: 0 };
    locks.lock(lock.clone()).await.unwrap();
    let mut renewals =
        leases.lease_keep_alive(with_leader(tokio_stream::pending())).await.unwrap().into_inner();
    let observe = with_leader(LeaderRequest { name: "e".into() });
    let mut leaders = ElectionClient::new(channel.clone()).observe(observe).await.unwrap().into_inner();
    let (waiting, ()) = tokio::join!(locks.lock(with_leader(lock)), async {
        server.has_watchers(2).await;
        server.lose_leader();
    });
    let read = RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    for error in [
        waiting.unwrap_err(),
        renewals.message().await.unwrap_err(),
        leaders.message().await.unwrap_err(),
        leases.lease_keep_alive(with_leader(tokio_stream::pending())).await.unwrap_err(),
        KvClient::new(channel).range(with_leader(read)).await.unwrap_err(),
    ] {
        assert_eq!((error.code(), error.message()), (Code::Unavailable, NO_LEADER));
    }
}

#[tokio::test]
async fn renewals_of_one_stream_are_in_flight_together_and_answered_in_order() {
    let (server, channel) = start().await;
    let mut leases = LeaseClient::new(channel);
    for id in [1, 2] {
        leases.lease_grant(LeaseGrantRequest { id, ttl: 60 * id }).await.unwrap();
    }
    let (requests, stream) = tokio::sync::mpsc::unbounded_channel();
    let stream = tokio_stream::wrappers::UnboundedReceiverStream::new(stream);
    let mut responses = leases.lease_keep_alive(stream).await.unwrap().into_inner();
    server.replica.close_gate();
    let proposals = || server.replica.proposals.load(std::sync::atomic::Ordering::Relaxed);
    for id in [2, 3, 1] {
        let before = proposals();
        requests.send(LeaseKeepAliveRequest { id }).unwrap();
        eventually("the renewal is proposed", async || proposals() > before).await;
    }
    drop(requests);
    server.replica.open_gate();
    let mut renewed = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        renewed.push((response.id, response.ttl));
    }
    assert_eq!(renewed, [(2, 120), (3, 0), (1, 60)]);
}

#[tokio::test]
async fn renewals_and_health_streams_end_when_the_server_stops() {
    let (server, channel) = start().await;
    let mut renewals =
        LeaseClient::new(channel.clone()).lease_keep_alive(tokio_stream::pending()).await.unwrap();
    let mut health = HealthClient::new(channel).watch(HealthCheckRequest::default()).await.unwrap();
    health.get_mut().message().await.unwrap();
    server.stop.send(()).unwrap();
    for error in
        [renewals.get_mut().message().await.unwrap_err(), health.get_mut().message().await.unwrap_err()]
    {
        assert_eq!(error.message(), "etcdserver: server stopped");
    }
}

#[tokio::test]
async fn an_alarm_or_a_peer_url_takes_effect_or_is_refused() {
    let (server, channel) = start().await;
    let alarm = async |action: AlarmAction, alarm: AlarmType| {
        let request = AlarmRequest { action: action.into(), member_id: 0, alarm: alarm.into() };
        let response = MaintenanceClient::new(channel.clone()).alarm(request).await;
        response.map(|response| response.get_ref().alarms.len()).map_err(|status| status.code())
    };
    let put = || PutRequest { key: "a".into(), ..PutRequest::default() };
    assert_eq!(alarm(AlarmAction::Activate, AlarmType::Corrupt).await, Ok(1));
    assert_eq!(KvClient::new(channel.clone()).put(put()).await.unwrap_err().code(), Code::DataLoss);
    assert_eq!(alarm(AlarmAction::Deactivate, AlarmType::Corrupt).await, Ok(1));
    assert_eq!(alarm(AlarmAction::Activate, AlarmType::Nospace).await, Ok(1));
    assert_eq!(alarm(AlarmAction::Get, AlarmType::None).await, Ok(1));
    let refusal = KvClient::new(channel.clone()).put(put()).await.unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
    assert_eq!(alarm(AlarmAction::Deactivate, AlarmType::Nospace).await, Ok(1));
    KvClient::new(channel.clone()).put(put()).await.unwrap();
    assert_eq!(alarm(AlarmAction::Deactivate, AlarmType::Nospace).await, Ok(0));
    server.replica.status.write().is_space_low = true;
    assert_eq!(alarm(AlarmAction::Get, AlarmType::None).await, Ok(1));
    assert_eq!(alarm(AlarmAction::Get, AlarmType::Corrupt).await, Ok(0));
    assert_eq!(alarm(AlarmAction::Deactivate, AlarmType::Nospace).await, Err(Code::FailedPrecondition));

    for (urls, cause) in [("http://localhost:1,unix://a", "Unix socket"), ("https://localhost:1", "TLS")] {
        let add =
            MemberAddRequest { peer_ur_ls: urls.split(',').map(Into::into).collect(), is_learner: false };
        let refused = ClusterClient::new(channel.clone()).member_add(add).await.unwrap_err();
        assert!(refused.message().contains(cause), "{refused}");
    }
}

#[tokio::test]
async fn a_write_waits_for_a_node_that_starts_unless_it_requires_a_leader() {
    let settings = ServiceSettings { request_timeout: Duration::from_hours(1), ..ServiceSettings::default() };
    let server = TestServer::start_without_replica(settings).await;
    let mut kv = KvClient::new(channel(&server).await);
    let mut impatient = kv.clone();
    let start = async {
        // It follows the other call on their connection.
        assert_eq!(impatient.put(with_leader(put("a", "2"))).await.unwrap_err().message(), NO_LEADER);
        server.service.start_on(&server.replica);
    };
    tokio::join!(biased; kv.put(put("a", "1")), start).0.unwrap();
}

#[tokio::test]
async fn a_burst_of_responses_above_the_memory_for_messages_is_paced_and_not_cut_off() {
    let settings =
        ConnectionSettings { stream_memory_bytes: Some(64 << 20), ..ConnectionSettings::default() };
    let server = TestServer::start_with(settings).await;
    let mut kv = KvClient::new(channel(&server).await);
    kv.put(put("a", &"x".repeat(15_000))).await.unwrap();
    let read = async |_| {
        kv.clone().range(RangeRequest { key: "a".into(), ..RangeRequest::default() }).await.map(drop)
    };
    try_join_all((0..4_000).map(read)).await.unwrap();
}
