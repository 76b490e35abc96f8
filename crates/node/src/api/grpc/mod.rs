//! The etcd v3 API over gRPC. It translates between etcd's messages and the [`Service`], which does the work.
//!
//! What etcd's clients rely on are the codes and texts of errors ([`status`]), the revisions in the headers, and the order
//! of what a stream delivers. `docs/etcd.md` says what is served, and what differs from etcd.

mod auth;
mod cluster;
mod counters;
mod election;
mod gateway;

mod keep_alive;
mod keys;
mod kv;
mod late;
mod leases;
mod lock;
mod maintenance;
mod memory;
mod needs;
mod probes;
mod sending;
mod status;
mod terms;
#[cfg(test)]
mod tests;
mod unary;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, Response};
use futures_util::future::BoxFuture;
use prost::Message;
use tokio::time::Instant;
use tonic::service::Routes;
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;
use tower::ServiceExt;

use self::counters::{CallCounters, status_in};
pub(super) use self::gateway::Gateway;
use self::memory::HeldAnswer;
use self::needs::need_of;
use self::status::status;
use self::terms::CallTerms;
use super::request::body::{Framing, ReceivedBody, STREAMED_BYTES_MAX, discard, receive};
use super::request::caller::credentials;
use super::request::kind::RequestKind;
use crate::etcd::DESCRIPTORS;
use crate::etcd::etcdserverpb::ResponseHeader;
use crate::etcd::etcdserverpb::auth_server::AuthServer;
use crate::etcd::etcdserverpb::cluster_server::ClusterServer;
use crate::etcd::etcdserverpb::lease_server::LeaseServer;
use crate::etcd::etcdserverpb::maintenance_server::MaintenanceServer;
use crate::etcd::v3electionpb::election_server::ElectionServer;
use crate::etcd::v3lockpb::lock_server::LockServer;
use crate::service::{Credentials, Permit, RequestError, RouteNeed, Service};
use crate::source::ACCESS_CALL;
use crate::types::Revision;

/// What gRPC puts in front of a message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// What the paths of gRPC's own services begin with: health and reflection.
const STANDARD_SERVICES: &str = "/grpc.";
/// The same for etcd's services.
const ETCD_SERVICES: [&str; 4] = [ACCESS_CALL, "/etcdserverpb.", "/v3lockpb.", "/v3electionpb."];
/// The other calls with a stream of requests. Each request is small; the bodies of all other calls are read as a whole.
const STREAMS: [&str; 2] = [KEEP_ALIVE, REFLECTION];
pub(super) const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
/// A lock or campaign up to this size holds no share of the memory for requests while it waits.
const QUEUED_FREE_BYTES: usize = 2 << 10;
/// Smaller answers need no share of the memory for answers.
const SMALL_BYTES: usize = 16 << 10;

/// The etcd v3 API of a node.
#[derive(Clone)]
pub(super) struct EtcdApi {
    service: Arc<Service>,
}

/// The scheme of a request's URL.
#[derive(Clone, Copy)]
struct Scheme(&'static str);

impl Default for Scheme {
    fn default() -> Self {
        Self("http")
    }
}

/// The result of a check that the gateway has made before it read the body.
#[derive(Clone)]
struct Authorized(Result<(CallTerms, Permit), Status>);

/// Everything that a gRPC request can reach.
#[derive(Clone)]
pub(super) struct GrpcRoutes {
    api: EtcdApi,
    router: Router,
    counters: Arc<CallCounters>,
}

impl GrpcRoutes {
    pub(super) fn new(service: Arc<Service>) -> Self {
        let counters = Arc::new(CallCounters::new(&service.metrics));
        service.hash_compactions_with(|view, at| kuberaft_backup::internal::etcd_hash(view, at).ok());
        let api = EtcdApi { service };
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .expect("the build has made the descriptors");
        let routes = Routes::new(LeaseServer::new(api.clone()).max_decoding_message_size(STREAMED_BYTES_MAX))
            .add_service(ClusterServer::new(api.clone()))
            .add_service(MaintenanceServer::new(api.clone()))
            .add_service(AuthServer::new(api.clone()))
            .add_service(LockServer::new(api.clone()))
            .add_service(ElectionServer::new(api.clone()))
            .add_service(HealthServer::new(api.clone()))
            .add_service(reflection);
        Self { api, router: routes.prepare().into_axum_router(), counters }
    }

    /// Answers a request. Its message, and a large answer, take their share of the node's memory for these.
    pub(super) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let call = self.counters.begin(request.uri().path());
        let timed = counters::class_of(request.uri().path()).map(|class| (class, Instant::now()));
        let mut response = self.admit(request).await;
        if let Some((class, started)) = timed {
            self.api.service.count_request(
                class,
                started.elapsed(),
                counters::has_failed(response.headers()),
            );
        }
        let headers = response.headers_mut();
        if status_in(headers).is_some_and(|code| code == "12") {
            // The library gives no text for a method that it lacks.
            headers
                .entry(Status::GRPC_MESSAGE)
                .or_insert(HeaderValue::from_static("this method is not served"));
        }
        match call {
            Some(call) => call.respond(response),
            None => response,
        }
    }

    /// Checks all that the head of a call says.
    async fn authorize(&self, parts: &Parts) -> Result<(CallTerms, Permit), Status> {
        let (service, path) = (&self.api.service, parts.uri.path());
        let is_of_etcd = ETCD_SERVICES.iter().any(|start| path.starts_with(start));
        if !is_of_etcd && !path.starts_with(STANDARD_SERVICES) {
            // A peer that dials a client port learns its mistake from this, even before the node can check credentials.
            return Err(Status::unimplemented(""));
        }
        let mut terms = CallTerms::admit(service, RequestKind::of(path), &parts.headers)?;
        if service.is_starting() && is_of_etcd {
            Box::pin(terms.await_start(service)).await?;
        }
        let is_for_stream = [WATCH, KEEP_ALIVE].contains(&path);
        let credentials =
            Credentials { is_for_stream, ..credentials(&parts.headers, parts.extensions.get()) };
        let deadline = service.time(terms.started, terms.timeout).deadline();
        if !is_for_stream && is_of_etcd {
            // A restarted node listens while it reads its log, and etcd's clients send it their next writes at once. They do not
            // repeat one that is refused. A call with `hasleader` has been refused above.
            service.await_replica(deadline).await;
        }
        let admitted = service.admit(credentials, ("", path), need_of(path), deadline).await;
        let mut permit = admitted.map_err(|error| terms.explain(error.into()))?;
        permit.waits_for_leader = !terms.requires_leader;
        Ok((terms, permit))
    }

    async fn admit(&self, request: Request<Body>) -> Response<Body> {
        let (service, (mut parts, body)) = (&self.api.service, request.into_parts());
        let authorized = match parts.extensions.remove() {
            Some(Authorized(result)) => result,
            None => self.authorize(&parts).await,
        };
        let (terms, permit) = match authorized {
            Ok(both) => both,
            Err(status) => return Self::refuse(body, status),
        };
        let need = need_of(parts.uri.path());
        let line = need.audit_level().map(|level| service.begin_route(&permit, level));
        let response = self.call(parts, body, terms, (need, &permit)).await;
        if let Some(line) = line {
            let failure =
                Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok);
            line.end_with_status(failure.is_none(), failure.as_ref().map_or("", Status::message));
        }
        response
    }

    async fn call(
        &self,
        parts: Parts,
        body: Body,
        terms: CallTerms,
        (need, permit): (RouteNeed, &Permit),
    ) -> Response<Body> {
        let service = &self.api.service;
        if parts.uri.path() == WATCH {
            return self.api.watch(
                permit.clone(),
                terms,
                self.counters.count_requests(parts.uri.path(), body),
            );
        }
        if STREAMS.contains(&parts.uri.path()) {
            // The gateway has received all requests, so the call ends by itself.
            let is_complete = body.size_hint().exact().is_some();
            let body = self.counters.count_requests(parts.uri.path(), body);
            let terms = if is_complete { terms.bounded() } else { terms };
            if parts.uri.path() == KEEP_ALIVE {
                return self.api.keep_alive(permit.clone(), terms, body);
            }
            return self.route(parts, permit, body, terms).await;
        }
        let (started, uri) = (terms.started, parts.uri.clone());
        let time = service.time(started, terms.timeout);
        let bytes_max = if matches!(need, RouteNeed::Nothing | RouteNeed::Optional) {
            STREAMED_BYTES_MAX
        } else {
            service.settings.request_bytes_max + PREFIX_BYTES
        };
        let ReceivedBody { bytes, share, deadline } =
            match receive(body, Framing::Grpc, bytes_max, time, (service, permit.holder())).await {
                Ok(received) => received,
                Err(error) => return terms.explain(status(&error)).into_http(),
            };
        self.counters.count_request(bytes.len());
        // Thousands of calls may wait for a lock, for hours. The memory for streams accounts for small ones.
        let _share = (terms.kind != RequestKind::Queued || bytes.len() > QUEUED_FREE_BYTES).then_some(share);
        let mut response = match uri.path().strip_prefix(kv::SERVICE) {
            Some(method) => {
                drop(parts);
                let answer = self.api.kv(permit, method, bytes, deadline).await;
                answer.unwrap_or_else(|status| terms.explain(status).into_http())
            }
            None if uri.path() == ACCESS_CALL => Box::pin(self.api.access_for_standby(permit, deadline))
                .await
                .unwrap_or_else(Status::into_http),
            None => self.route(parts, permit, bytes.into(), terms).await,
        };
        if terms.kind != RequestKind::Queued {
            let code = status_in(response.headers()).and_then(|code| code.to_str().ok());
            service.note_duration(uri.path(), code.unwrap_or("0"), started.elapsed());
        }
        match response.extensions_mut().remove::<HeldAnswer>() {
            Some(held) => response.map(|body| memory::hold(body, held)),
            None => response,
        }
    }

    /// Refuses a call whose body was not read. Frames for a stream that is already closed would count as errors of the
    /// connection, so the body is discarded.
    pub(super) fn refuse(body: Body, status: impl Into<Status>) -> Response<Body> {
        discard(body);
        status.into().into_http()
    }

    /// Has the gRPC library answer. Its future is boxed, so that the calls of `KV` do not carry its size.
    fn route(
        &self,
        mut parts: Parts,
        permit: &Permit,
        body: Body,
        terms: CallTerms,
    ) -> BoxFuture<'static, Response<Body>> {
        parts.extensions.insert(permit.clone());
        if parts.uri.scheme_str() == Some("https") {
            parts.extensions.insert(Scheme("https"));
        }
        let answer = self.router.clone().oneshot(Request::from_parts(parts, body));
        let answer = async { answer.await.unwrap_or_else(|never| match never {}) };
        Box::pin(terms.enforce(Arc::clone(&self.api.service), answer))
    }
}

impl EtcdApi {
    /// When a call that came just now must be answered.
    fn deadline(&self) -> Instant {
        self.service.time(Instant::now(), None).deadline()
    }

    /// What answers begin with. `revision` is the store's.
    fn header(&self, revision: Revision) -> Result<Option<ResponseHeader>, Status> {
        let (cluster_id, node_id, term) = self.service.handle()?.identity();
        Ok(Some(ResponseHeader {
            cluster_id: cluster_id.0,
            member_id: node_id.0,
            revision: keys::signed(revision.0),
            raft_term: term.0,
        }))
    }

    /// As [`EtcdApi::header`], with the store's revision now.
    fn header_now(&self) -> Result<Option<ResponseHeader>, Status> {
        let revision = self.service.handle()?.summary().revision;
        self.header(revision)
    }

    /// An answer that may be large: it is sent as soon as the memory for answers has room for it.
    async fn large<M: Message>(
        &self,
        permit: &Permit,
        message: M,
        deadline: Instant,
    ) -> Result<tonic::Response<M>, Status> {
        let bytes = message.encoded_len();
        let mut response = tonic::Response::new(message);
        if bytes > SMALL_BYTES {
            let share = self.service.response_share(permit.holder(), bytes, bytes, deadline).await?;
            response.extensions_mut().insert(HeldAnswer::new(share));
        }
        Ok(response)
    }
}

/// Tells the audit log what a call changes.
fn describe_change<M>(request: &tonic::Request<M>, change: impl FnOnce(&M) -> String) {
    if let Some(permit) = request.extensions().get::<Permit>() {
        permit.describe_change(|| change(request.get_ref()));
    }
}

/// The permit that a call was admitted with, and its message.
fn permitted<M>(request: tonic::Request<M>) -> (Permit, M) {
    let (_, mut extensions, message) = request.into_parts();
    (extensions.remove().unwrap_or_default(), message)
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        status(&error)
    }
}
