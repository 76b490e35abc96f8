//! A load like that of a Kubernetes API server.
//!
//! Of twenty objects, sixteen are leases of 500 bytes, three are pods of 2 to 6 KiB, and one is a node of 8 to 16 KiB. Each write
//! is a compare-and-swap on the revision that the writer saw last, and is repeated after a conflict. Meanwhile each resource
//! has a watch with previous values, the pods are listed in pages once a second, and the history is compacted every two.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kuberaft_node::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::response_op::Response;
use kuberaft_node::etcd::etcdserverpb::{
    CompactionRequest, CompactionResponse, Compare, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest, TxnResponse, WatchCreateRequest,
};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::grpc::GrpcStream;
use crate::http2::{Dialect, Http2Link};
use crate::tally::{OperationKind, RunCounters, Tally};
use crate::watchers::{BenchStream, WriteTimes};
use crate::{BenchSettings, CallError, key};

pub(super) const OBJECT_BYTES_MAX: usize = 16 << 10;
pub(super) const MEAN_OBJECT_BYTES: usize = (16 * 500 + 3 * (4 << 10) + (12 << 10)) / 20;
const RESOURCES: [&str; 3] = ["leases", "pods", "nodes"];
/// Objects in a page of a list, as in kubectl and client-go.
const PAGE_OBJECTS: i64 = 500;
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const LISTS_PER_COMPACTION: u32 = 2;

/// The resource and the size of an object.
fn object(number: u64) -> (&'static str, usize) {
    let step = usize::try_from(number / 20 % 5).expect("below 5");
    match number % 20 {
        0 => ("nodes", (8 + 2 * step) << 10),
        1..=3 => ("pods", (2 + step) << 10),
        _ => ("leases", 500),
    }
}

/// The first key of a resource, and the first one after it.
fn range_of(resource: &str) -> (Bytes, Bytes) {
    let [key, end] = ['/', '0'].map(|last| format!("{}registry/{resource}{last}", key::PREFIX).into());
    (key, end)
}

/// Reads the store's revision, with a key for which the load needs a permission anyway.
pub(super) async fn store_revision(
    settings: &BenchSettings,
    authorization: Option<&str>,
) -> Result<i64, String> {
    let identity = (settings.tls.as_ref(), authorization);
    let links = Http2Link::connect(&settings.endpoints, identity, Dialect::Grpc, 1, settings.timeout).await?;
    let head = links[0].head("POST", "/etcdserverpb.KV/Range");
    let request = RangeRequest { key: range_of("pods").0, ..RangeRequest::default() };
    let read =
        timeout(settings.timeout, GrpcStream::unary::<RangeResponse>(&links[0], &head, &request)).await;
    let response = read.unwrap_or_else(|_| Err(CallError::new("client_timeout")));
    let response = response.map_err(|error| format!("cannot read the store's revision: {error}"))?;
    response
        .header
        .map(|header| header.revision)
        .ok_or_else(|| "the store's response has no revision".to_owned())
}

/// The revision at which this thread's clients saw each object last.
pub(super) type KnownRevisions = Rc<RefCell<HashMap<u64, i64>>>;

/// A client that updates objects.
pub(super) struct ObjectWriter {
    links: Rc<[Http2Link]>,
    at: usize,
    head: Vec<u8>,
    /// Each value is a prefix of this.
    content: Bytes,
    revisions: KnownRevisions,
}

impl ObjectWriter {
    pub(super) fn new(links: Rc<[Http2Link]>, at: usize, content: Bytes, revisions: KnownRevisions) -> Self {
        let at = at % links.len();
        Self { head: links[at].head("POST", "/etcdserverpb.KV/Txn"), links, at, content, revisions }
    }

    /// The next call goes over the next connection.
    pub(super) fn fail_over(&mut self) {
        self.at = (self.at + 1) % self.links.len();
    }

    /// Creates or replaces an object.
    pub(super) async fn update(&mut self, number: u64) -> Result<(), CallError> {
        let (resource, bytes) = object(number);
        let key = Bytes::from(format!("{}registry/{resource}/default/{number:010}", key::PREFIX));
        loop {
            let known = self.revisions.borrow().get(&number).copied().unwrap_or(0);
            let request = swap(&key, known, self.content.slice(..bytes));
            let done = GrpcStream::unary(&self.links[self.at], &self.head, &request).await;
            if done.as_ref().is_err_and(CallError::is_unavailable) {
                self.fail_over();
            }
            let TxnResponse { header, succeeded, responses } = done?;
            let revision = match responses.into_iter().next().and_then(|op| op.response) {
                Some(Response::ResponseRange(found)) => found.kvs.first().map_or(0, |kv| kv.mod_revision),
                _ => header.unwrap_or_default().revision,
            };
            self.revisions.borrow_mut().insert(number, revision);
            if succeeded {
                return Ok(());
            }
        }
    }
}

/// Puts `value` if the key was last written at `revision`, and reads the key otherwise.
fn swap(key: &Bytes, revision: i64, value: Bytes) -> TxnRequest {
    let compare = Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        result: CompareResult::Equal.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    let only = |request| vec![RequestOp { request: Some(request) }];
    TxnRequest {
        compare: vec![compare],
        success: only(Request::RequestPut(PutRequest { key: key.clone(), value, ..PutRequest::default() })),
        failure: only(Request::RequestRange(RangeRequest { key: key.clone(), ..RangeRequest::default() })),
    }
}

/// The watches, lists and compactions next to the writes.
pub(super) struct Controllers {
    links: Rc<[Http2Link]>,
    watches: Vec<BenchStream>,
    timeout: Duration,
    /// The revision of the latest list.
    listed: Cell<i64>,
}

impl Controllers {
    /// Opens a connection and a watch for each resource.
    pub(super) async fn open(settings: &BenchSettings, authorization: Option<&str>) -> Result<Self, String> {
        let (identity, time) = ((settings.tls.as_ref(), authorization), settings.timeout);
        let links =
            Http2Link::connect(&settings.endpoints, identity, Dialect::Grpc, RESOURCES.len(), time).await?;
        let mut watches = Vec::new();
        for (resource, link) in RESOURCES.into_iter().zip(&*links) {
            let (key, range_end) = range_of(resource);
            let create =
                WatchCreateRequest { key, range_end, prev_kv: true, ..WatchCreateRequest::default() };
            let opened = timeout(time, BenchStream::of(link, create)).await;
            let opened = opened.map_err(|_| format!("the watch on {resource} was not created in time"))?;
            watches.push(opened.map_err(|error| format!("the watch on {resource} was refused: {error}"))?);
        }
        Ok(Self { links, watches, timeout: time, listed: Cell::new(0) })
    }

    /// Runs until the load ends. Each whole list counts as one read.
    pub(super) fn follow(
        mut self,
        shared: &Arc<RunCounters>,
        times: &Arc<WriteTimes>,
        tally: &Rc<RefCell<Tally>>,
        measured_from: Instant,
    ) {
        for watch in self.watches.drain(..) {
            watch.follow(Arc::clone(times), Rc::clone(tally), measured_from);
        }
        let (shared, tally) = (Arc::clone(shared), Rc::clone(tally));
        spawn_local(async move {
            let failed = |result: Result<Result<(), CallError>, _>| {
                let error = result.unwrap_or_else(|_| Err(CallError::new("client_timeout"))).err();
                error.map(|error| tally.borrow_mut().on_failed(&error.code)).is_some()
            };
            let mut compacted = 0;
            for round in 1..=u32::MAX {
                let (begin, earlier) = (Instant::now(), self.listed.get());
                if !failed(timeout(self.timeout, self.list()).await) && begin >= measured_from {
                    tally.borrow_mut().on_done(
                        &shared,
                        OperationKind::Get,
                        begin,
                        Instant::now(),
                        measured_from,
                    );
                }
                if round.is_multiple_of(LISTS_PER_COMPACTION) && earlier > compacted {
                    compacted = earlier;
                    failed(timeout(self.timeout, self.compact(earlier)).await);
                }
                sleep(LIST_INTERVAL.saturating_sub(begin.elapsed())).await;
            }
        });
    }

    /// Lists the pods. All pages are read at the revision of the first one.
    async fn list(&self) -> Result<(), CallError> {
        let (link, (key, range_end)) = (&self.links[1], range_of("pods"));
        let head = link.head("POST", "/etcdserverpb.KV/Range");
        let mut request = RangeRequest { key, range_end, limit: PAGE_OBJECTS, ..RangeRequest::default() };
        loop {
            let page: RangeResponse = GrpcStream::unary(link, &head, &request).await?;
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
                self.listed.set(request.revision);
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
            request.key = [&last.key[..], b"\0"].concat().into();
        }
    }

    async fn compact(&self, revision: i64) -> Result<(), CallError> {
        let (link, request) = (&self.links[0], CompactionRequest { revision, physical: false });
        let head = link.head("POST", "/etcdserverpb.KV/Compact");
        match GrpcStream::unary::<CompactionResponse>(link, &head, &request).await {
            // The server has compacted further by itself.
            Err(error) if error.code == "out_of_range" => Ok(()),
            done => done.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_objects_are_leases_and_the_reported_size_is_their_mean() {
        let objects: Vec<_> = (0..100).map(object).collect();
        assert_eq!(objects.iter().filter(|(resource, _)| *resource == "leases").count(), 80);
        assert_eq!(objects.iter().map(|(_, bytes)| bytes).sum::<usize>() / 100, MEAN_OBJECT_BYTES);
        assert_eq!(objects.iter().map(|(_, bytes)| *bytes).max(), Some(OBJECT_BYTES_MAX));
    }
}
