//! One of the two servers, and what it answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use kuberaft_client::tls::Connector;
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::lease_client::LeaseClient;
use kuberaft_node::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use kuberaft_node::etcd::etcdserverpb::range_request::SortTarget;
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::response_op::Response;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{
    CompactionResponse, DeleteRangeResponse, HashKvResponse, LeaseGrantResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseTimeToLiveResponse, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
    ResponseOp, TxnResponse, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use kuberaft_node::etcd::mvccpb::KeyValue;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint, Uri};

use super::generator::Operation;
use crate::harness::PATIENCE;

/// etcd does not answer a question about progress while a watcher is behind. It is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Code and text of an error.
pub(super) type Refused = (tonic::Code, String);

/// What is in an answer, without what says who answered.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Answer {
    Range(RangeResponse),
    Put(PutResponse),
    Delete(DeleteRangeResponse),
    Txn(TxnResponse),
    Compact(CompactionResponse),
    Hash(HashKvResponse),
    Grant(LeaseGrantResponse),
    Revoke(LeaseRevokeResponse),
    TimeToLive(LeaseTimeToLiveResponse),
    Leases(LeaseLeasesResponse),
    /// All that was heard of watchers until then is in the log of the side.
    Watch,
}

pub(super) struct Side {
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// What each watcher saw since the last comparison.
    seen: BTreeMap<i64, Vec<String>>,
    compacted: i64,
    /// The highest of the answers so far.
    revision: i64,
    /// Revisions that transactions in transactions made.
    nested: BTreeSet<i64>,
    /// Watchers that have ended because of a compaction. etcd confirms their cancellation, too.
    compacted_watchers: BTreeSet<i64>,
}

async fn open(address: &str, tls: Option<&Connector>) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let Some(tls) = tls.map(Connector::with_http2) else { return endpoint.connect().await };
    let dial = move |uri: Uri| {
        let tls = tls.clone();
        async move {
            let tcp = TcpStream::connect(uri.authority().unwrap().as_str()).await?;
            tcp.set_nodelay(true)?;
            tls.over("localhost", tcp).await.map(TokioIo::new)
        }
    };
    endpoint.connect_with_connector(tower::service_fn(dial)).await
}

impl Side {
    /// Waits until the server answers.
    pub(super) async fn connect(address: &str, tls: Option<&Connector>) -> Self {
        let channel = timeout(PATIENCE, async {
            loop {
                if let Ok(channel) = open(address, tls).await {
                    return channel;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        let channel = channel.await.unwrap();
        let (requests, received) = mpsc::channel(16);
        let mut watch = WatchClient::new(channel.clone());
        // etcd opens the stream with its first response.
        let first =
            RequestUnion::CreateRequest(WatchCreateRequest { key: "none".into(), ..Default::default() });
        requests.send(WatchRequest { request_union: Some(first) }).await.unwrap();
        let responses = timeout(PATIENCE, watch.watch(ReceiverStream::new(received))).await.unwrap();
        let mut side = Self {
            kv: KvClient::new(channel.clone()),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
            requests,
            responses: responses.unwrap().into_inner(),
            seen: BTreeMap::new(),
            compacted: 0,
            revision: 0,
            nested: BTreeSet::new(),
            compacted_watchers: BTreeSet::new(),
        };
        // Otherwise the next watch would take this response for its own, and race the write that follows it.
        while !side.hear().await.created {}
        side
    }

    /// Ends all watchers, and keeps what is known of the store.
    pub(super) async fn reconnect(self, address: &str, tls: Option<&Connector>) -> Self {
        let Self { compacted, revision, nested, .. } = self;
        Self { compacted, revision, nested, ..Self::connect(address, tls).await }
    }

    pub(super) async fn call(&mut self, operation: &Operation) -> Result<Answer, Refused> {
        let answer = match operation.clone() {
            Operation::Range(request) => {
                self.kv.range(request).await.map(|it| Answer::Range(it.into_inner()))
            }
            Operation::Put(request) => self.kv.put(request).await.map(|it| Answer::Put(it.into_inner())),
            Operation::Delete(request) => {
                self.kv.delete_range(request).await.map(|it| Answer::Delete(it.into_inner()))
            }
            Operation::Txn(request) => {
                let mut ops = request.success.iter().chain(&request.failure);
                let is_nested = ops.any(|op| matches!(op.request, Some(Request::RequestTxn(_))));
                let answer = self.kv.txn(request).await.map(|it| Answer::Txn(it.into_inner()));
                let revision = answer.as_ref().map_or(0, Answer::revision);
                if is_nested && revision > self.revision {
                    self.nested.insert(revision);
                }
                answer
            }
            Operation::Compact(request) => {
                let compacted = self.kv.compact(request).await;
                if compacted.is_ok() {
                    self.compacted = request.revision;
                }
                compacted.map(|it| Answer::Compact(it.into_inner()))
            }
            Operation::Hash(request) => {
                self.maintenance.hash_kv(request).await.map(|it| Answer::Hash(it.into_inner()))
            }
            Operation::Grant(request) => {
                self.lease.lease_grant(request).await.map(|it| Answer::Grant(it.into_inner()))
            }
            Operation::Revoke(request) => {
                self.lease.lease_revoke(request).await.map(|it| Answer::Revoke(it.into_inner()))
            }
            Operation::TimeToLive(request) => {
                self.lease.lease_time_to_live(request).await.map(|it| Answer::TimeToLive(it.into_inner()))
            }
            Operation::Leases(request) => {
                self.lease.lease_leases(request).await.map(|it| Answer::Leases(it.into_inner()))
            }
            Operation::Watch(request) => {
                self.watch(request).await;
                return Ok(Answer::Watch);
            }
            Operation::Cancel(watch_id) => {
                self.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })).await;
                // There may be no such watcher, and then no answer. Progress can overtake the answer; a refused watch cannot.
                self.watch(WatchCreateRequest { start_revision: -1, ..Default::default() }).await;
                return Ok(Answer::Watch);
            }
        };
        self.revision = self.revision.max(answer.as_ref().map_or(0, Answer::revision));
        answer.map(Answer::normal).map_err(|status| (status.code(), status.message().to_owned()))
    }

    async fn ask(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
    }

    /// Returns when the server has told of the watcher, so that it begins at the same revision on both sides.
    async fn watch(&mut self, request: WatchCreateRequest) {
        self.ask(RequestUnion::CreateRequest(request)).await;
        while !self.hear().await.created {}
    }

    async fn hear(&mut self) -> WatchResponse {
        let heard = timeout(PATIENCE, self.responses.message()).await;
        let response = heard.expect("the watch continues").unwrap().expect("the stream is open");
        if response.canceled && response.compact_revision > 0 {
            // As etcd's own client does: etcd says nothing of progress while it still has such a watcher.
            let watch_id = response.watch_id;
            self.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })).await;
            self.compacted_watchers.insert(watch_id);
        } else if response.canceled && self.compacted_watchers.remove(&response.watch_id) {
            return response;
        }
        if response.created {
            self.compacted_watchers.remove(&response.watch_id);
        }
        let seen = self.seen.entry(response.watch_id).or_default();
        if response.created || response.canceled {
            // A watcher ends some time after the request.
            let header = response.header.as_ref().filter(|_| response.created);
            let revision = header.map_or(0, |header| header.revision);
            let WatchResponse { created, canceled, compact_revision, cancel_reason, .. } = &response;
            seen.push(format!("{revision}: {created} {canceled} {compact_revision} {cancel_reason}"));
        }
        for event in &response.events {
            let kv = event.kv.as_ref().unwrap();
            // etcd reads what was before at the revision before. That may be compacted, and it is not what an earlier operation
            // of the same transaction wrote.
            let is_known = kv.mod_revision > self.compacted && !self.nested.contains(&kv.mod_revision);
            let prev_kv = event.prev_kv.as_ref().filter(|_| is_known);
            seen.push(format!("{:?} {kv:?} {prev_kv:?}", event.r#type()));
        }
        response
    }

    /// Waits until all watchers have seen everything; returns what they saw since the last call.
    pub(super) async fn sync(&mut self) -> BTreeMap<i64, Vec<String>> {
        self.settle().await;
        std::mem::take(&mut self.seen)
    }

    async fn settle(&mut self) {
        let is_progress = |response: &WatchResponse| {
            response.watch_id == -1 && !response.created && !response.canceled && response.events.is_empty()
        };
        let started = Instant::now();
        loop {
            assert!(started.elapsed() < PATIENCE, "no progress is heard; so far: {:?}", self.seen);
            self.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
            // Nothing is lost if the time is over: what was received stays in the stream.
            while let Ok(response) = timeout(ASK_AGAIN, self.hear()).await {
                // An earlier call may have asked twice, and left an old answer.
                if is_progress(&response)
                    && response.header.is_some_and(|header| header.revision >= self.revision)
                {
                    return;
                }
            }
        }
    }
}

/// Only the revision says something of the store.
fn strip(header: &mut Option<ResponseHeader>) {
    if let Some(ResponseHeader { cluster_id, member_id, raft_term, .. }) = header {
        (*cluster_id, *member_id, *raft_term) = (0, 0, 0);
    }
}

impl Answer {
    fn header(&mut self) -> Option<&mut Option<ResponseHeader>> {
        Some(match self {
            Self::Range(answer) => &mut answer.header,
            Self::Put(answer) => &mut answer.header,
            Self::Delete(answer) => &mut answer.header,
            Self::Txn(answer) => &mut answer.header,
            Self::Compact(answer) => &mut answer.header,
            Self::Hash(answer) => &mut answer.header,
            Self::Grant(answer) => &mut answer.header,
            Self::Revoke(answer) => &mut answer.header,
            Self::TimeToLive(answer) => &mut answer.header,
            Self::Leases(answer) => &mut answer.header,
            Self::Watch => return None,
        })
    }

    fn normal(mut self) -> Self {
        if let Some(header) = self.header() {
            strip(header);
        }
        match &mut self {
            // The server chose it.
            Self::Grant(answer) if answer.id > 5 => answer.id = 0,
            // Time passes between the two.
            Self::TimeToLive(answer) => {
                answer.ttl = answer.ttl.signum();
                // etcd's order is any.
                answer.keys.sort();
            }
            Self::Range(answer) => strip_leases(&mut answer.kvs),
            Self::Txn(answer) => normalize(answer),
            Self::Leases(answer) => {
                answer.leases.retain(|lease| lease.id <= 5);
                answer.leases.sort_by_key(|lease| lease.id);
            }
            _ => {}
        }
        self
    }

    pub(super) fn revision(&self) -> i64 {
        self.clone().header().and_then(|header| header.as_ref().map(|header| header.revision)).unwrap_or(0)
    }

    /// Whether two answers to the same operation are equal. etcd's order of keys that are equal by what they are sorted by is
    /// any.
    pub(super) fn are_equal(operation: &Operation, ours: &Self, theirs: &Self) -> bool {
        match (operation, ours, theirs) {
            (Operation::Range(request), Self::Range(ours), Self::Range(theirs)) => {
                ranges_are_equal(request, ours, theirs)
            }
            _ => ours == theirs,
        }
    }
}

/// Leaves out what differs by intention in the answers of a transaction, also in the inner ones.
fn normalize(txn: &mut TxnResponse) {
    for ResponseOp { response } in &mut txn.responses {
        match response {
            Some(Response::ResponseRange(range)) => {
                strip_leases(&mut range.kvs);
                // The order of keys that are equal by what they are sorted by is any.
                range.kvs.sort_by(|a, b| a.key.cmp(&b.key));
            }
            Some(Response::ResponseTxn(txn)) => normalize(txn),
            _ => {}
        }
    }
}

/// From version 3.7 on, etcd does not look up the lease of a key when nobody wants the value.
fn strip_leases(found: &mut [KeyValue]) {
    for kv in found.iter_mut().filter(|kv| kv.value.is_empty()) {
        kv.lease = 0;
    }
}

fn ranges_are_equal(request: &RangeRequest, ours: &RangeResponse, theirs: &RangeResponse) -> bool {
    let sorted_by = |kv: &KeyValue| match request.sort_target() {
        SortTarget::Key => kv.key.clone(),
        SortTarget::Version => kv.version.to_string().into(),
        SortTarget::Create => kv.create_revision.to_string().into(),
        SortTarget::Mod => kv.mod_revision.to_string().into(),
        SortTarget::Value => kv.value.clone(),
    };
    let order = |range: &RangeResponse| range.kvs.iter().map(sorted_by).collect::<Vec<_>>();
    // The limit may cut between equal ones.
    let content = |range: &RangeResponse| {
        let mut range = range.clone();
        range.kvs.sort_by(|a, b| a.key.cmp(&b.key));
        if request.limit > 0 && request.sort_target() != SortTarget::Key {
            range.kvs.clear();
        }
        range
    };
    order(ours) == order(theirs) && content(ours) == content(theirs)
}
