//! Corners of the etcd v3 API that other servers got wrong. `README.md` here lists them by these numbers. If there is an etcd
//! to compare with, it must pass the same checks.

use bytes::Bytes;
use kuberaft_node::etcd::etcdserverpb::cluster_client::ClusterClient;
use kuberaft_node::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::lease_client::LeaseClient;
use kuberaft_node::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use kuberaft_node::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::response_op::Response;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, MemberListRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, StatusRequest, TxnRequest, TxnResponse, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use kuberaft_node::etcd::mvccpb::event::EventType;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use super::start_etcd;
use crate::harness::{Cluster, Folder, Node, PATIENCE, Port, runtime};

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const FUTURE: &str = "etcdserver: mvcc: required revision is a future revision";
const DUPLICATE: &str = "etcdserver: duplicate key given in txn request";
const NO_LEASE: &str = "etcdserver: requested lease not found";

/// Clients of one server.
struct Api {
    kv: KvClient<Channel>,
    watch: WatchClient<Channel>,
    lease: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
    cluster: ClusterClient<Channel>,
}

/// A stream of watchers.
struct Watch {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

fn key(text: &str) -> Bytes {
    text.to_owned().into()
}

fn put(name: &str, value: &str) -> PutRequest {
    PutRequest { key: key(name), value: key(value), ..PutRequest::default() }
}

/// All keys with a prefix that ends in `/`.
fn below(prefix: &str) -> RangeRequest {
    let range_end = key(&prefix.replace('/', "0"));
    RangeRequest { key: key(prefix), range_end, ..RangeRequest::default() }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn delete(range: RangeRequest) -> DeleteRangeRequest {
    DeleteRangeRequest { key: range.key, range_end: range.range_end, ..DeleteRangeRequest::default() }
}

fn compare(name: &str, target: CompareTarget, value: TargetUnion) -> Compare {
    let mut compare = Compare { key: key(name), target_union: Some(value), ..Compare::default() };
    compare.set_result(CompareResult::Equal);
    compare.set_target(target);
    compare
}

fn refused<T: std::fmt::Debug>(answer: Result<T, Status>, code: Code, text: &str) {
    let status = answer.unwrap_err();
    assert_eq!((status.code(), status.message()), (code, text));
}

fn names(found: &RangeResponse) -> Vec<&str> {
    found.kvs.iter().map(|kv| std::str::from_utf8(&kv.key).unwrap()).collect()
}

impl Api {
    async fn connect(address: &str) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let channel = timeout(PATIENCE, async {
            loop {
                if let Ok(channel) = endpoint.connect().await {
                    return channel;
                }
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        });
        let channel = channel.await.unwrap();
        Self {
            kv: KvClient::new(channel.clone()),
            // As etcd's own client.
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(i32::MAX as usize),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel.clone()),
            cluster: ClusterClient::new(channel),
        }
    }

    async fn put(&mut self, name: &str, value: &str) -> i64 {
        self.put_with(put(name, value)).await.unwrap()
    }

    async fn put_with(&mut self, request: PutRequest) -> Result<i64, Status> {
        self.kv.put(request).await.map(|answer| answer.into_inner().header.unwrap().revision)
    }

    async fn range(&mut self, request: RangeRequest) -> RangeResponse {
        self.kv.range(request).await.unwrap().into_inner()
    }

    async fn revision(&mut self) -> i64 {
        self.range(below("none/")).await.header.unwrap().revision
    }

    async fn delete(&mut self, range: RangeRequest) -> i64 {
        self.kv.delete_range(delete(range)).await.unwrap().into_inner().header.unwrap().revision
    }

    async fn txn(&mut self, compare: Vec<Compare>, success: Vec<Request>) -> Result<TxnResponse, Status> {
        let success = success.into_iter().map(op).collect();
        let request = TxnRequest { compare, success, ..TxnRequest::default() };
        self.kv.txn(request).await.map(tonic::Response::into_inner)
    }

    async fn compact(&mut self, revision: i64) -> Result<(), Status> {
        self.kv.compact(CompactionRequest { revision, physical: true }).await.map(drop)
    }

    async fn grant(&mut self, id: i64) -> Result<i64, Status> {
        let granted = self.lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await;
        granted.map(|granted| granted.into_inner().id)
    }

    async fn watch(&mut self, range: RangeRequest, start_revision: i64) -> Watch {
        let (requests, received) = mpsc::channel(8);
        let create = WatchCreateRequest {
            key: range.key,
            range_end: range.range_end,
            start_revision,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let first = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        requests.send(first).await.unwrap();
        let responses = self.watch.watch(ReceiverStream::new(received)).await.unwrap().into_inner();
        Watch { requests, responses }
    }
}

impl Watch {
    async fn next(&mut self) -> WatchResponse {
        timeout(PATIENCE, self.responses.message()).await.expect("an answer in time").unwrap().unwrap()
    }

    /// The next response with events.
    async fn events(&mut self) -> WatchResponse {
        loop {
            let response = self.next().await;
            if !response.events.is_empty() {
                return response;
            }
        }
    }

    async fn ask(&mut self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
    }
}

/// 1 to 7: ranges.
async fn ranges(api: &mut Api) {
    // 2
    assert_eq!(api.revision().await, 1);
    assert_eq!(api.put("r/a", "1").await, 2);
    let old = api.put("r/b", "1").await;
    let now = api.put("r/c", "1").await;
    // 1
    let earlier = api.range(RangeRequest { revision: old, ..below("r/") }).await;
    assert_eq!((earlier.header.as_ref().unwrap().revision, names(&earlier)), (now, vec!["r/a", "r/b"]));
    // 3
    api.compact(old).await.unwrap();
    api.range(RangeRequest { revision: old, ..below("r/") }).await;
    let at = |revision| RangeRequest { revision, ..below("r/") };
    refused(api.kv.range(at(old - 1)).await, Code::OutOfRange, COMPACTED);
    refused(api.kv.range(at(now + 1)).await, Code::OutOfRange, FUTURE);
    // 4
    for (limit, more) in [(2, true), (3, false), (4, false)] {
        let found = api.range(RangeRequest { limit, ..below("r/") }).await;
        assert_eq!((found.count, found.more), (3, more), "limit {limit}");
    }
    // 5
    let next = RangeRequest { key: key("r/a\0"), ..below("r/") };
    assert_eq!(names(&api.range(next).await), ["r/b", "r/c"]);
    // 6
    api.put("r/", "one").await;
    let one = RangeRequest { key: key("r/"), ..RangeRequest::default() };
    assert_eq!(names(&api.range(one).await), ["r/"]);
    // 7
    for raw in [&b"\0"[..], b"\xff", b"\xff\xff"] {
        let request = PutRequest { key: Bytes::copy_from_slice(raw), ..PutRequest::default() };
        api.put_with(request).await.unwrap();
    }
    let open =
        |from: &'static [u8]| RangeRequest { key: from.into(), range_end: b"\0"[..].into(), ..below("") };
    assert_eq!(api.range(open(b"\xff")).await.count, 2);
    assert_eq!(api.range(open(b"\0")).await.count, 7);
}

/// 8: filters come before the order, and the limit last.
async fn orders(api: &mut Api) {
    for (name, value) in [("s/a", "3"), ("s/b", "1"), ("s/c", "2"), ("s/a", "0")] {
        api.put(name, value).await;
    }
    let mut request = RangeRequest { limit: 1, ..below("s/") };
    request.set_sort_order(SortOrder::Descend);
    for (target, first) in [
        (SortTarget::Version, "s/a"),
        (SortTarget::Create, "s/c"),
        (SortTarget::Mod, "s/a"),
        (SortTarget::Value, "s/c"),
    ] {
        request.set_sort_target(target);
        let found = api.range(request.clone()).await;
        assert_eq!((names(&found), found.count), (vec![first], 3), "{target:?}");
    }
    let newest = api.revision().await;
    request.set_sort_target(SortTarget::Mod);
    request.max_mod_revision = newest - 1;
    let found = api.range(request).await;
    assert_eq!((names(&found), found.count), (vec!["s/c"], 3));
}

/// 9 to 14: transactions.
async fn transactions(api: &mut Api) {
    let [one, two] = ["1", "2"].map(|value| Request::RequestPut(put("t/a", value)));
    let all = Request::RequestDeleteRange(delete(below("t/")));
    let inner = |success, failure| {
        let [success, failure] = [success, failure].map(|request| vec![op(request)]);
        Request::RequestTxn(TxnRequest { success, failure, ..TxnRequest::default() })
    };
    // 9
    refused(api.txn(vec![], vec![one.clone(), two.clone()]).await, Code::InvalidArgument, DUPLICATE);
    let nested = vec![one.clone(), inner(two.clone(), all.clone())];
    refused(api.txn(vec![], nested).await, Code::InvalidArgument, DUPLICATE);
    api.txn(vec![], vec![inner(one.clone(), two.clone())]).await.unwrap();
    // 10
    for both in [[one.clone(), all.clone()], [all.clone(), one.clone()]] {
        refused(api.txn(vec![], both.to_vec()).await, Code::InvalidArgument, DUPLICATE);
    }
    api.txn(vec![], vec![all.clone(), all.clone()]).await.unwrap();
    // 11
    let is_new = || compare("t/a", CompareTarget::Version, TargetUnion::Version(0));
    let look = TxnRequest { compare: vec![is_new()], ..TxnRequest::default() };
    let done = api.txn(vec![is_new()], vec![one.clone(), Request::RequestTxn(look)]).await.unwrap();
    let Some(Response::ResponseTxn(seen)) = &done.responses[1].response else { panic!("{done:?}") };
    assert!(seen.succeeded, "it compares with what was there before the transaction");
    // 12
    let before = api.revision().await;
    let leased = Request::RequestPut(PutRequest { lease: 99, ..put("t/b", "1") });
    refused(api.txn(vec![], vec![two, leased]).await, Code::NotFound, NO_LEASE);
    assert_eq!(api.revision().await, before, "nothing was written");
    // 13
    for (target, value, holds) in [
        (CompareTarget::Value, TargetUnion::Value(Bytes::new()), false),
        (CompareTarget::Version, TargetUnion::Version(0), true),
        (CompareTarget::Create, TargetUnion::CreateRevision(0), true),
        (CompareTarget::Lease, TargetUnion::Lease(0), true),
    ] {
        let done = api.txn(vec![compare("t/missing", target, value)], vec![]).await.unwrap();
        assert_eq!(done.succeeded, holds, "{target:?}");
    }
    // 14
    api.put("t/b", "1").await;
    api.put("t/b", "2").await;
    for (prefix, version, holds) in [("t/", 1, false), ("t/nothing/", 0, true), ("t/nothing/", 1, false)] {
        let range_end = below(prefix).range_end;
        let version = TargetUnion::Version(version);
        let all = Compare { range_end, ..compare(prefix, CompareTarget::Version, version) };
        assert_eq!(api.txn(vec![all], vec![]).await.unwrap().succeeded, holds, "{prefix}");
    }
}

/// 15 and 29 to 34: leases.
async fn leases(api: &mut Api) {
    // 33
    assert_eq!(api.grant(7).await.unwrap(), 7);
    refused(api.grant(7).await, Code::FailedPrecondition, "etcdserver: lease already exists");
    let other = api.grant(0).await.unwrap();
    assert!(other > 0);
    // 15
    let attached = |lease| PutRequest { lease, ..put("l/a", "1") };
    let keys = async |api: &mut Api, id| {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        api.lease.lease_time_to_live(request).await.unwrap().into_inner().keys.len()
    };
    api.put_with(attached(7)).await.unwrap();
    api.put_with(PutRequest { ignore_lease: true, ..put("l/a", "2") }).await.unwrap();
    assert_eq!(keys(api, 7).await, 1, "it kept its lease");
    api.put_with(attached(other)).await.unwrap();
    assert_eq!((keys(api, 7).await, keys(api, other).await), (0, 1), "it moved");
    api.put("l/a", "3").await;
    assert_eq!(keys(api, other).await, 0, "it has none");
    // 31
    for name in ["l/c", "l/b"] {
        api.put_with(PutRequest { lease: 7, ..put(name, "1") }).await.unwrap();
    }
    let before = api.revision().await;
    let mut watch = api.watch(below("l/"), before + 1).await;
    let revoke = |id| LeaseRevokeRequest { id };
    api.lease.lease_revoke(revoke(7)).await.unwrap();
    let seen = watch.events().await.events;
    let seen: Vec<_> = seen.iter().map(|event| event.kv.as_ref().unwrap()).collect();
    assert_eq!(seen.iter().map(|kv| &kv.key[..]).collect::<Vec<_>>(), [b"l/b", b"l/c"]);
    assert!(seen.iter().all(|kv| kv.mod_revision == before + 1));
    api.lease.lease_revoke(revoke(other)).await.unwrap();
    assert_eq!(api.revision().await, before + 1, "no keys, no revision");
    // 29, 34
    refused(api.lease.lease_revoke(revoke(7)).await, Code::NotFound, NO_LEASE);
    let gone = api.lease.lease_time_to_live(LeaseTimeToLiveRequest { id: 7, keys: false }).await.unwrap();
    assert_eq!(gone.into_inner().ttl, -1);
    let renewals = tokio_stream::iter([LeaseKeepAliveRequest { id: 7 }]);
    let mut answers = api.lease.lease_keep_alive(renewals).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl, 0);
}

/// 16 to 19 and 21 to 27: watchers.
async fn watchers(api: &mut Api) {
    let first = api.put("w/a", "1").await;
    let mut watch = api.watch(below("w/"), first).await;
    // 16, 17, 19
    let deleted = api.delete(below("w/")).await;
    let again = api.put("w/a", "2").await;
    let mut events = Vec::new();
    while events.len() < 3 {
        events.extend(watch.events().await.events);
    }
    let gone = events[1].kv.as_ref().unwrap();
    assert_eq!(events[1].r#type(), EventType::Delete);
    assert_eq!((gone.mod_revision, gone.version, gone.create_revision), (deleted, 0, 0));
    assert_eq!(events[1].prev_kv.as_ref().unwrap().value, "1");
    let new = events[2].kv.as_ref().unwrap();
    assert_eq!((new.version, new.create_revision, new.mod_revision), (1, again, again));
    assert!(events[2].prev_kv.is_none());
    // 18
    let both = ["w/z", "w/b"].map(|name| Request::RequestPut(put(name, "1"))).to_vec();
    api.txn(vec![], both).await.unwrap();
    let seen = watch.events().await.events;
    assert_eq!(
        seen.iter().map(|event| &event.kv.as_ref().unwrap().key[..]).collect::<Vec<_>>(),
        [b"w/z", b"w/b"]
    );
    // 21, 22
    let last = api.put("w/a", "3").await;
    let elsewhere = api.put("v/a", "1").await;
    watch.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
    assert_eq!(watch.next().await.events[0].kv.as_ref().unwrap().mod_revision, last);
    let progress = watch.next().await;
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, elsewhere));
    // 26: nobody answers, and the stream continues.
    watch.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 77 })).await;
    watch.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
    assert_eq!(watch.next().await.watch_id, -1);
    // 25
    let refused = api.watch(below("w/"), -1).await.next().await;
    assert!(refused.created && refused.canceled && refused.watch_id == -1, "{refused:?}");
    // 24
    api.compact(last).await.unwrap();
    let mut served = api.watch(below("w/"), last).await;
    assert_eq!(served.events().await.events[0].kv.as_ref().unwrap().mod_revision, last);
    let mut compacted = api.watch(below("w/"), last - 1).await;
    assert!(compacted.next().await.created);
    let end = compacted.next().await;
    assert!(end.canceled && end.compact_revision == last, "{end:?}");
    // 27, 23: a client that takes nothing for long receives all, and then the progress that it asked for.
    let value = "x".repeat(10_000);
    for _ in 0..1_000 {
        api.put("w/slow", &value).await;
    }
    watch.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
    let mut count = 0;
    while count < 1_000 {
        count += watch.events().await.events.len();
    }
    assert_eq!(count, 1_000);
}

/// 20 and 35 to 38: the store and its members.
async fn administration(api: &mut Api) {
    // 20
    let now = api.put("a/a", "1").await;
    let mut hash =
        async |revision| api.maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner().hash;
    let before = hash(0).await;
    api.kv.put(put("a/a", "2")).await.unwrap();
    let mut hash =
        async |revision| api.maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner().hash;
    assert_eq!(hash(now).await, before);
    assert_ne!(hash(0).await, before);
    // 36
    api.compact(now).await.unwrap();
    refused(api.compact(now).await, Code::OutOfRange, COMPACTED);
    refused(api.compact(now + 100).await, Code::OutOfRange, FUTURE);
    // 37
    api.put("compact_rev_key", "42").await;
    let found = api.range(RangeRequest { key: key("compact_rev_key"), ..RangeRequest::default() }).await;
    assert_eq!(found.kvs[0].value, "42");
    // 35
    let header = found.header.unwrap();
    assert!(header.cluster_id > 0 && header.member_id > 0 && header.raft_term > 0, "{header:?}");
    let members =
        api.cluster.member_list(MemberListRequest { linearizable: true }).await.unwrap().into_inner();
    let listed = members.header.unwrap();
    assert_eq!((listed.cluster_id, listed.revision), (header.cluster_id, 0));
    assert_eq!(members.members[0].id, header.member_id);
    // 38
    let version = api.maintenance.status(StatusRequest {}).await.unwrap().into_inner().version;
    let numbers: Vec<u32> = version.split('.').map(|part| part.parse().unwrap()).collect();
    assert!(numbers >= vec![3, 5, 13], "{version}");
}

async fn check(address: &str) {
    let api = &mut Api::connect(address).await;
    ranges(api).await;
    orders(api).await;
    transactions(api).await;
    leases(api).await;
    watchers(api).await;
    administration(api).await;
}

#[test]
fn what_other_servers_got_wrong_is_right() {
    let folder = Folder::new();
    let ports: [Port; 4] = std::array::from_fn(|_| Port::reserve());
    // A real etcd shows that the expectations are right.
    if let Some(server) = super::etcd_or_skip() {
        let _etcd = start_etcd(&server, &folder, &ports[0], &ports[1]);
        runtime().block_on(check(&ports[0].address()));
    }
    let [_, _, client, peer] = ports;
    let members = format!("1/{}", peer.address());
    let mut node = Node::new(&folder, "1", (client, peer), &members, &[]);
    node.start();
    node.ready();
    runtime().block_on(check(&node.client.address()));
}

/// 30: a lease can be renewed at another member as soon as it is granted.
#[test]
fn a_new_lease_can_be_renewed_through_any_member() {
    let cluster = Cluster::start(3);
    runtime().block_on(async {
        let mut members = Vec::new();
        for address in cluster.addresses() {
            members.push(Api::connect(&address).await);
        }
        for round in 0..30 {
            let id = members[round % 3].grant(0).await.unwrap();
            let renewals = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
            let mut answers =
                members[(round + 1) % 3].lease.lease_keep_alive(renewals).await.unwrap().into_inner();
            assert_eq!(answers.message().await.unwrap().unwrap().ttl, 600, "round {round}");
        }
    });
}
