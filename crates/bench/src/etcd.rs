//! A client of the etcd v3 API. As in etcd's own benchmark, many clients share few connections.

use std::rc::Rc;

use bytes::Bytes;
use kuberaft_client::client::Consistency;
use kuberaft_node::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kuberaft_node::etcd::etcdserverpb::request_op::Request;
use kuberaft_node::etcd::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};

use crate::grpc::GrpcStream;
use crate::http2::Http2Link;
use crate::tally::OperationKind;
use crate::{BenchOperation, CallError, key};

/// The leases of a run expire this long after its end.
const TTL_SECONDS: i64 = 60;

/// A client: one of the shared connections, and the next one after a failure.
pub(super) struct Etcd {
    links: Rc<[Http2Link]>,
    at: usize,
    /// Says what a write is.
    op: BenchOperation,
    value: Bytes,
    serializable: bool,
    write_head: Vec<u8>,
    read_head: Vec<u8>,
    /// A lease, and the stream that renews it.
    session: Option<(i64, GrpcStream)>,
}

impl Etcd {
    /// A client that begins with connection `at` (modulo their number).
    pub(super) fn new(
        links: Rc<[Http2Link]>,
        at: usize,
        op: BenchOperation,
        (value, consistency): (Bytes, Consistency),
    ) -> Self {
        let at = at % links.len();
        let write = match op {
            BenchOperation::Txn => "/etcdserverpb.KV/Txn",
            BenchOperation::Renew => "/etcdserverpb.Lease/LeaseGrant",
            BenchOperation::Put | BenchOperation::Get | BenchOperation::Mixed => "/etcdserverpb.KV/Put",
        };
        let [write_head, read_head] =
            [write, "/etcdserverpb.KV/Range"].map(|path| links[at].head("POST", path));
        let serializable = consistency == Consistency::Stale;
        Self { links, at, op, value, serializable, write_head, read_head, session: None }
    }

    /// The next call goes over the next connection.
    pub(super) fn fail_over(&mut self) {
        self.at = (self.at + 1) % self.links.len();
    }

    /// Writes or reads the key of this number.
    ///
    /// # Errors
    /// The gRPC code, or what happened to the connection.
    pub(super) async fn call(&mut self, kind: OperationKind, number: u64) -> Result<(), CallError> {
        let key = Bytes::copy_from_slice(&key::of(number));
        let done = match (kind, self.op) {
            (OperationKind::Get, _) => self.get(key).await,
            (OperationKind::Put, BenchOperation::Txn) => self.txn(key).await,
            (OperationKind::Put, BenchOperation::Renew) => self.renew().await,
            (OperationKind::Put, _) => {
                GrpcStream::unary(&self.links[self.at], &self.write_head, &self.put(key)).await
            }
        };
        if done.as_ref().is_err_and(CallError::is_unavailable) {
            self.fail_over();
        }
        done
    }

    fn put(&self, key: Bytes) -> PutRequest {
        PutRequest { key, value: self.value.clone(), ..PutRequest::default() }
    }

    async fn get(&self, key: Bytes) -> Result<(), CallError> {
        let request = RangeRequest { key, serializable: self.serializable, ..RangeRequest::default() };
        let found: RangeResponse = GrpcStream::unary(&self.links[self.at], &self.read_head, &request).await?;
        if found.kvs.is_empty() { Err(CallError::new("key_not_found")) } else { Ok(()) }
    }

    /// The transaction of Kubernetes' API server: compare `mod_revision`, then put, else read. This comparison always holds.
    async fn txn(&self, key: Bytes) -> Result<(), CallError> {
        let compare = Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            result: CompareResult::Greater.into(),
            target_union: Some(TargetUnion::ModRevision(-1)),
            ..Compare::default()
        };
        let only = |request| vec![RequestOp { request: Some(request) }];
        let request = TxnRequest {
            compare: vec![compare],
            success: only(Request::RequestPut(self.put(key.clone()))),
            failure: only(Request::RequestRange(RangeRequest { key, ..RangeRequest::default() })),
        };
        let done: TxnResponse = GrpcStream::unary(&self.links[self.at], &self.write_head, &request).await?;
        if done.succeeded { Ok(()) } else { Err(CallError::new("precondition_failed")) }
    }

    /// Renews this client's lease. The first call grants one, and so does the call after a failure or a timeout.
    async fn renew(&mut self) -> Result<(), CallError> {
        let link = &self.links[self.at];
        let (id, mut stream) = if let Some(session) = self.session.take() {
            session
        } else {
            let grant = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
            let granted: LeaseGrantResponse = GrpcStream::unary(link, &self.write_head, &grant).await?;
            (granted.id, GrpcStream::open(link, "/etcdserverpb.Lease/LeaseKeepAlive").await?)
        };
        stream.send(&LeaseKeepAliveRequest { id });
        if stream.message::<LeaseKeepAliveResponse>().await?.ttl <= 0 {
            return Err(CallError::new("lease_not_found"));
        }
        self.session = Some((id, stream));
        Ok(())
    }
}
