//! Takes a gRPC call from its path to its response.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{Request, Response};
use tokio::time::Instant;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::counters::{CountedCall, MethodCounters, count_requests};
use super::methods::{METHODS, Method, MethodHandler, UNKNOWN};
use super::{Call, CallTerms, GrpcResult, PREFIX_BYTES, gzip};
use crate::api::request::body::{Framing, STREAMED_BYTES_MAX, discard, receive};
use crate::api::request::call::admit;
use crate::api::request::operation::{Operation, RequestKind};
use crate::api::request::record::{RequestEnd, RequestRecord, trace_of};
use crate::etcd::DESCRIPTORS;
use crate::service::{RequestClass, RouteNeed, Service, Share};
use crate::traffic::{RequestStage, RequestTrace};

/// The charge of its stream covers a lock or a campaign up to this size.
const QUEUED_FREE_BYTES: usize = 2 << 10;

/// Everything that a gRPC request can reach.
pub(in crate::api) struct GrpcRoutes {
    pub(super) service: Arc<Service>,
    methods: HashMap<&'static str, MethodRoute, foldhash::fast::RandomState>,
    reflection: OnceLock<Routes>,
}

/// A row of the table, with this node's counters if it is one of etcd's methods.
#[derive(Clone)]
pub(in crate::api) struct MethodRoute {
    method: &'static Method,
    counters: Option<Arc<MethodCounters>>,
}

/// A call that counts as begun.
pub(super) struct BegunCall<'a> {
    method: &'static Method,
    counted: Option<CountedCall>,
    record: RequestRecord<'a>,
}

impl MethodRoute {
    pub(in crate::api) fn operation(&self) -> &'static Operation {
        &self.method.operation
    }

    pub(super) fn begin(
        self,
        service: &Arc<Service>,
        trace: RequestTrace,
        arrived: Instant,
    ) -> BegunCall<'_> {
        BegunCall {
            method: self.method,
            counted: self.counters.map(|counters| counters.begin(arrived)),
            record: RequestRecord::new(service, &self.method.operation, None, trace, arrived),
        }
    }
}

impl Call {
    /// Charges for a request that may wait for a lock for hours. It is in memory twice while its key is written.
    pub(super) fn charge_wait(&self, request_bytes: usize) -> Result<Share, Status> {
        if request_bytes <= QUEUED_FREE_BYTES {
            return Ok(Share::default());
        }
        Ok(self.service.watches.charge_wait(self.permit.holder(), 2 * request_bytes)?)
    }
}

impl GrpcRoutes {
    pub(in crate::api) fn new(service: Arc<Service>) -> Self {
        service
            .maintenance
            .hash_compactions_with(|view, at| kuberaft_backup::etcd_compaction_hash(view, at).ok());
        let (described, metrics) = (super::descriptors(), Arc::new(service.metrics.clone()));
        let route = |method: &'static Method| {
            let path = method.operation.name;
            let counters =
                described.get(path).map(|described| Arc::new(MethodCounters::new(described, &metrics)));
            (path, MethodRoute { method, counters })
        };
        Self { service, methods: METHODS.iter().map(route).collect(), reflection: OnceLock::new() }
    }

    pub(in crate::api) fn find(&self, path: &str) -> MethodRoute {
        self.methods.get(path).cloned().unwrap_or(MethodRoute { method: &UNKNOWN, counters: None })
    }

    pub(in crate::api) async fn respond(&self, route: MethodRoute, request: Request<Body>) -> Response<Body> {
        let (head, mut body) = request.into_parts();
        if route.operation().takes_stream && gzip::is_announced(&head.headers) {
            body = gzip::expand_stream(body);
        }
        let trace = trace_of(&head, route.operation(), None);
        let begun = route.begin(&self.service, trace, Instant::now());
        let admitted =
            self.check_head(&begun.method.operation, &head, &begun.record.trace, begun.record.started).await;
        drop(head);
        self.run(begun, admitted, body).await.unwrap_or_else(Status::into_http)
    }

    /// The gateway calls this by itself, because it must not translate the body of a call that is refused.
    pub(super) async fn check_head(
        &self,
        operation: &Operation,
        head: &Parts,
        trace: &RequestTrace,
        arrived: Instant,
    ) -> Result<Call, Status> {
        gzip::check_announced(&head.headers)?;
        let terms = CallTerms::of_metadata(&self.service, operation.kind, &head.headers, arrived)?;
        let admitted = admit(&self.service, operation, ("", head), terms, trace).await;
        let mut call = admitted.map_err(|error| terms.explain(error.into()))?;
        call.permit.waits_for_leader = !terms.requires_leader;
        Ok(call)
    }

    /// Runs the handler of a call if it was admitted, and records the outcome.
    pub(super) async fn run(
        &self,
        mut begun: BegunCall<'_>,
        mut admitted: Result<Call, Status>,
        mut body: Body,
    ) -> GrpcResult {
        let operation = &begun.method.operation;
        let result = match &mut admitted {
            Ok(call) => {
                if operation.takes_stream {
                    // The gateway has received all requests, so the call ends by itself. Only a watch goes on.
                    if body.size_hint().exact().is_some() && !operation.sends_events {
                        call.terms.kind = RequestKind::Bounded;
                    }
                    body = count_requests(&self.service.metrics, begun.counted.as_ref(), body);
                }
                let line = self.service.audit.begin_route(&call.permit, operation.need);
                let result = self.handle(begun.method, call, body).await;
                if let Some(line) = line {
                    line.end_route(result.as_ref().err().map(Status::message));
                }
                result
            }
            Err(status) => Err(Self::refuse(body, status.clone())),
        };
        begun.record.finish(RequestEnd::Grpc(result.as_ref().map_or_else(Status::code, |_| Code::Ok)));
        match begun.counted {
            Some(counted) => counted.respond(result),
            None => result,
        }
    }

    async fn handle(
        &self,
        Method { operation, handler, .. }: &Method,
        call: &Call,
        body: Body,
    ) -> GrpcResult {
        let Call { service, permit, terms, .. } = call;
        let receive = async |body| {
            let bytes_max = if matches!(operation.need, RouteNeed::Nothing | RouteNeed::Optional) {
                STREAMED_BYTES_MAX
            } else {
                service.settings.request_bytes_max + PREFIX_BYTES
            };
            let received =
                receive(body, Framing::Grpc, bytes_max, call.time(terms.timeout), (service, permit));
            let received = received.await.map_err(|error| terms.explain(error.into()))?;
            service.metrics.etcd_network_client_grpc_received_bytes_total.inc_by(received.bytes.len() as u64);
            match gzip::claimed_bytes(&received.bytes) {
                // The box keeps the future of each other call small.
                Some(claimed) => Box::pin(call.expand_request(received, claimed, bytes_max))
                    .await
                    .map_err(|status| terms.explain(status)),
                None => Ok(received),
            }
        };
        match handler {
            MethodHandler::Keys(handler) => {
                let request = receive(body).await?;
                let message = handler(call, request.bytes, request.deadline)
                    .await
                    .map_err(|status| terms.explain(status))?;
                permit.trace.note(|notes| notes.response_bytes += message.size_bytes() as u64);
                call.reply(message, request.deadline).await.map_err(|error| {
                    let may_have_written =
                        matches!(operation.class, Some(RequestClass::Write | RequestClass::Txn));
                    terms.explain(if may_have_written { error.after_write() } else { error }.into())
                })
            }
            MethodHandler::Request(handler) => {
                let request = receive(body).await?;
                permit.trace.enter(RequestStage::Response);
                let _share = if operation.kind == RequestKind::Queued {
                    drop(request.share);
                    call.charge_wait(request.bytes.len())?
                } else {
                    request.share
                };
                terms.enforce(Arc::clone(service), handler(call, request.bytes)).await
            }
            MethodHandler::Requests(handler) => handler(call, body),
            MethodHandler::Reflection => {
                terms.enforce(Arc::clone(service), Box::pin(self.reflect(operation.name, body))).await
            }
            MethodHandler::Unknown => {
                Err(Self::refuse(body, Status::unimplemented("this method is not served")))
            }
        }
    }

    async fn reflect(&self, path: &str, body: Body) -> GrpcResult {
        let routes = self.reflection.get_or_init(|| {
            let reflection = tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
            Routes::new(reflection.build_v1().expect("the build has made the descriptors"))
        });
        let Ok(response) =
            routes.clone().oneshot(Request::post(path).body(body).expect("the path is valid")).await;
        Ok(response.map(Body::new))
    }

    /// Refuses a call whose body was not read. Frames for a stream that is already closed would count as errors of the
    /// connection, so the body is discarded.
    pub(in crate::api) fn refuse(body: Body, status: impl Into<Status>) -> Status {
        discard(body);
        status.into()
    }
}
