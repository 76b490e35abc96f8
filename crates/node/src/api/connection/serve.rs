//! Accepts connections, bounds them, and lets them end in order.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::{HeaderValue, Request, Response, Version, header};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use kuberaft_platform::tls::{Idle, Watched};
use kuberaft_runtime::PortListener;
use kuberaft_types::internal::Backoff;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{interval, sleep, timeout};

use super::activity::{Activity, InProgress, ResponseBody};
use super::authority::ValidAuthorities;
use super::buffers::{Buffers, Output, StallTimer};
use super::executor::RequestExecutor;
use super::hangup::ClientSocket;
use super::keepalive::{PingTimer, TcpKeepalive};
use super::port::PortAccess;
use super::resets;
use super::small_frames::JoinedFrames;
use super::stream_memory::{self, CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::api::grpc::{Gateway, GrpcRoutes, MethodRoute};
use crate::api::http::gate::{Fragments, Gate, GateResult, RequestLines, is_grpc, seal};
use crate::api::http::request_metrics::RouteMetrics;
use crate::api::http::router::{HttpRoute, HttpRoutes};
use crate::api::http::routes::NO_PATH;
use crate::api::http::{ConnectionSettings, HttpSettings};
use crate::api::request::caller::ClientOrigin;
use crate::api::request::operation::Operation;
use crate::ledger::{PortConnections, Resource, StreamCharge};
use crate::service::Service;
use crate::traffic::{RequestName, RequestTrace};

/// Shortest time between two warnings that connections cannot be accepted.
const WARN_INTERVAL: Duration = Duration::from_secs(1);
/// A request's target and headers, in either protocol. HTTP/2 counts 32 bytes more for each header.
pub(in crate::api) const HEAD_BYTES_MAX: usize = 128 << 10;
/// What HTTP/2 keeps of an answer that its client does not take yet.
const H2_SEND_BUFFER_BYTES: usize = 64 << 10;

/// What connections are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServePhase {
    Serve,
    /// Finish what is under way, take nothing new.
    Drain,
    /// The same for the connections that are open now. New ones are served.
    Reconnect,
    /// End now.
    Abort,
}

/// Serves until `shutdown` completes; then stops accepting, finishes the requests under way and returns
/// when all connections have ended, or after [`HttpSettings::drain_timeout`]. Returns the number of
/// connections that had to be cut.
///
/// At most [`HttpSettings::connections_max`] connections are open at a time, or [`HttpSettings::operations_max`]. If one more
/// comes, another is closed: one without credentials, or one of the user that has most. Without authentication it is the one
/// that has been idle longest; if none is idle, further ones wait in the listen backlog.
///
/// A future is compiled in the crate that awaits it, unless it is boxed. This one must be compiled here, where it is optimized.
#[inline(never)]
pub fn serve_port(
    listener: PortListener,
    access: PortAccess,
    service: Arc<Service>,
    settings: HttpSettings,
    mut connections: ConnectionSettings,
    shutdown: BoxFuture<'_, ()>,
) -> BoxFuture<'_, usize> {
    if matches!(listener, PortListener::Unix(_)) {
        // The kernel closes the connection of a process that is gone.
        connections.keepalive_interval = Duration::ZERO;
    }
    Box::pin(run_port(listener, access, service, settings, connections, shutdown))
}

async fn run_port(
    listener: PortListener,
    access: PortAccess,
    service: Arc<Service>,
    settings: HttpSettings,
    connections: ConnectionSettings,
    shutdown: BoxFuture<'_, ()>,
) -> usize {
    if let Some(acceptor) = &access.tls {
        service.oversight.watch_certificate(acceptor.accepted_port());
    }
    let checked = CheckedRoutes::new(&access, &service, &settings, connections);
    let connections_max = if access.has_keys { settings.connections_max } else { settings.operations_max };
    let slots = PortConnections::new(&service.ledger, connections_max);
    let (phase, _) = watch::channel(ServePhase::Serve);
    tokio::select! {
        biased;
        () = shutdown => {}
        () = accept(&listener, &access, &checked, &settings, &slots, &phase) => {}
        () = send_clients_elsewhere(&service, &phase), if access.has_keys => {}
    }
    drop(listener);
    service.drain();
    phase.send_replace(ServePhase::Drain);
    if timeout(settings.drain_timeout, slots.all_closed()).await.is_ok() {
        return 0;
    }
    let cut = slots.count();
    phase.send_replace(ServePhase::Abort);
    cut
}

/// Asks clients to reconnect while this member is unfit. One that came through a load balancer has no other way to the others.
async fn send_clients_elsewhere(service: &Service, phase: &watch::Sender<ServePhase>) {
    // It takes several probes until the balancer stops sending them back here.
    const INTERVAL: Duration = Duration::from_secs(2);
    loop {
        service.oversight.unfit().await;
        sleep(INTERVAL).await;
        if service.oversight.check_fit().is_err() {
            phase.send_replace(ServePhase::Reconnect);
        }
    }
}

/// Accepts until it is dropped.
async fn accept(
    listener: &PortListener,
    access: &PortAccess,
    checked: &Arc<CheckedRoutes>,
    settings: &HttpSettings,
    slots: &Arc<PortConnections>,
    phase: &watch::Sender<ServePhase>,
) {
    let mut backoff = Backoff::LOCAL;
    let mut warned: Option<Instant> = None;
    loop {
        match listener.accept().await {
            Ok((tcp, from)) => {
                backoff.reset();
                let account = checked.service.access.open_account();
                account.work.turn_to(&RequestTrace::new(Some(from), b"", RequestName::default()));
                let activity = Activity::new(from, Buffers::new(Arc::clone(&account)));
                let slot = slots.admit(Arc::clone(&account), Arc::clone(&activity) as Arc<dyn Idle>).await;
                let (checked, mut phase, idle) = (checked.clone(), phase.subscribe(), settings.idle_timeout);
                let access = access.clone();
                let (measured, traffic) =
                    (Arc::clone(&account), Arc::clone(&checked.service.meters.state.traffic));
                let mut serving = Box::pin(async move {
                    // An answer is one write; waiting for more of it would only delay it.
                    let _ = tcp.set_nodelay(true);
                    let keepalive = TcpKeepalive::start(&tcp, &checked.connections);
                    let wire = tokio::select! {
                        biased;
                        wire = Box::pin(access.begin(tcp, from, idle)) => wire,
                        _ = phase.wait_for(|phase| matches!(phase, ServePhase::Drain | ServePhase::Abort)) => None,
                        _ = account.must_close() => None,
                    };
                    if let Some(wire) = wire {
                        let origin = ClientOrigin::new(from, &wire, account);
                        let socket = ClientSocket::new(wire, Arc::clone(&activity), keepalive, slot);
                        serve_connection(socket, (origin, Arc::clone(&activity)), checked, phase, idle).await;
                        activity.leave_http();
                    }
                });
                tokio::spawn(async move { measured.work.run(&traffic, serving.as_mut()).await });
            }
            Err(error) => {
                if warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
                    warned = Some(Instant::now());
                    tracing::warn!(%error, "cannot accept connections; retrying");
                }
                sleep(backoff.pause()).await;
            }
        }
    }
}

/// The routes behind the checks that all requests pass.
struct CheckedRoutes {
    gate: Gate,
    http: HttpRoutes,
    /// Only clients' ports have it.
    grpc: Option<Arc<GrpcRoutes>>,
    service: Arc<Service>,
    connections: ConnectionSettings,
}

/// Where a request leads. It is looked up once.
enum FoundRoute {
    Http(HttpRoute),
    Grpc(Arc<GrpcRoutes>, MethodRoute),
}

impl FoundRoute {
    fn operation(&self) -> &Operation {
        match self {
            Self::Http(route) => &route.operation,
            Self::Grpc(_, route) => route.operation(),
        }
    }
}

impl CheckedRoutes {
    fn new(
        access: &PortAccess,
        service: &Arc<Service>,
        settings: &HttpSettings,
        connections: ConnectionSettings,
    ) -> Arc<Self> {
        let grpc = access.has_keys.then(|| Arc::new(GrpcRoutes::new(Arc::clone(service))));
        let gateway = grpc.clone().map(Gateway::new);
        let http = HttpRoutes::new(Arc::clone(service), settings.scenarios.clone(), gateway);
        let refused = RouteMetrics::new(&NO_PATH.operation, &service.metrics);
        let gate = Gate::new(settings.allowed_hosts.clone(), access.tls.clone(), refused);
        let stream_memory =
            connections.stream_memory_bytes.unwrap_or(ConnectionSettings::STREAM_MEMORY_BYTES);
        service.ledger.set_stream_memory(&service.settings, stream_memory);
        Arc::new(Self { gate, http, grpc, service: Arc::clone(service), connections })
    }

    fn find(&self, request: &Request<Incoming>) -> FoundRoute {
        let path = request.uri().path();
        match &self.grpc {
            Some(grpc) if is_grpc(request) => FoundRoute::Grpc(Arc::clone(grpc), grpc.find(path)),
            _ => FoundRoute::Http(self.http.find(request.method(), path)),
        }
    }

    /// Charges a request and passes it through the gate. It is a function of its own so that its copies of the request take no room
    /// in the future of `answer`, which is allocated and copied for each request.
    fn let_in(
        &self,
        request: Request<Incoming>,
        origin: ClientOrigin,
        has_fragment: bool,
        in_progress: &InProgress,
    ) -> (GateResult, Option<StreamCharge>) {
        let (mut request, charge) = stream_memory::charge(in_progress.buffers(), request, in_progress.kind);
        // The rest of a burst would go on allocating until the end of the turn.
        let charge = origin.account.check_open().and(charge);
        let (charge, refusal) =
            charge.map_or_else(|refusal| (None, Some(refusal)), |charge| (Some(charge), None));
        request.extensions_mut().insert(origin);
        (self.gate.pass(request, has_fragment, refusal), charge)
    }

    async fn answer(
        self: Arc<Self>,
        route: FoundRoute,
        request: Request<Incoming>,
        origin: ClientOrigin,
        has_fragment: bool,
        in_progress: InProgress,
    ) -> Result<Response<ResponseBody>, Infallible> {
        let output = if route.operation().sends_events { Output::Events } else { Output::Replies };
        let version = request.version();
        // Here and not on arrival: of a burst on a new connection, the first request has authenticated by now.
        let (passed, charge) = self.let_in(request, origin, has_fragment, &in_progress);
        let response = match passed {
            Ok(request) => match route {
                FoundRoute::Grpc(grpc, route) => grpc.respond(route, request).await,
                FoundRoute::Http(route) => {
                    let mut response = seal(self.http.respond(route, request).await, version);
                    if version == Version::HTTP_11
                        && response.status().is_server_error()
                        && self.service.oversight.check_fit().is_err()
                    {
                        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                    }
                    response
                }
            },
            Err(response) => seal(*response, version),
        };
        Ok(response.map(|body| in_progress.answered(body, output, charge)))
    }
}

/// Serves clients of this machine that connect by other means than a socket.
#[cfg(any(test, feature = "fuzzing"))]
#[derive(Clone)]
pub struct MemoryPort(Arc<CheckedRoutes>);

#[cfg(any(test, feature = "fuzzing"))]
impl MemoryPort {
    /// A client port with the default settings.
    #[must_use]
    pub fn new(service: &Arc<Service>) -> Self {
        // Pings go by the system's clock, and a test may run on another one.
        let connections =
            ConnectionSettings { keepalive_interval: Duration::ZERO, ..ConnectionSettings::default() };
        Self(CheckedRoutes::new(&PortAccess::CLIENTS, service, &HttpSettings::default(), connections))
    }

    /// Serves a connection until it ends.
    pub fn serve(self, stream: tokio::io::DuplexStream) -> BoxFuture<'static, ()> {
        let address = (std::net::Ipv4Addr::LOCALHOST, 0).into();
        let origin = ClientOrigin {
            caller: crate::service::Caller::new(address, false),
            address,
            common_name: None,
            is_encrypted: false,
            account: self.0.service.access.open_account(),
        };
        Box::pin(async move {
            let (_phase, phase) = watch::channel(ServePhase::Serve);
            let activity = Activity::new(address, Buffers::new(Arc::clone(&origin.account)));
            serve_connection(stream, (origin, activity), self.0, phase, HttpSettings::default().idle_timeout)
                .await;
        })
    }
}

async fn serve_connection(
    wire: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    (origin, activity): (ClientOrigin, Arc<Activity>),
    checked: Arc<CheckedRoutes>,
    mut phase: watch::Receiver<ServePhase>,
    idle_timeout: Duration,
) {
    let mut must_close = pin!(activity.buffers.account.must_close());
    let (counted, routes) = (activity.clone(), checked.clone());
    let fragments = Fragments::default();
    let wire = Watched::new(wire, activity.moved(), RequestLines::new(fragments.clone()));
    let is_multiplexed = &AtomicBool::new(false);
    let service = service_fn(move |request: Request<Incoming>| {
        is_multiplexed.store(request.version() == Version::HTTP_2, Ordering::Relaxed);
        let (route, version) = (routes.find(&request), request.version());
        // HTTP/1 has its requests one after the other, in the order in which their heads came.
        let has_fragment = version != Version::HTTP_2 && fragments.is_in(counted.begun());
        let in_progress = InProgress::begin(&counted, route.operation().kind, version);
        // The HTTP library and the runtime move this future several times, and it is large.
        Box::pin(routes.clone().answer(route, request, origin.clone(), has_fragment, in_progress))
    });
    let executor = RequestExecutor::default();
    let builder = connection_builder(&checked.connections, &activity, executor.clone());
    let mut connection = pin!(builder.serve_connection_with_upgrades(
        TokioIo::new(JoinedFrames::new(ValidAuthorities::new(wire), Arc::clone(&activity.buffers))),
        service
    ));
    let mut idle_check = interval(idle_timeout.max(Duration::from_millis(1)));
    let held = [Resource::Responses, Resource::Translations];
    let memory_waits = || held.map(|resource| checked.service.budget(resource).waits());
    let (mut begun_before, mut waits_before) = (None, memory_waits());
    let serving = async {
        loop {
            tokio::select! {
                biased;
                ended = connection.as_mut() => return ended.unwrap_or_else(|error| log_failure(&*error, &activity)),
                reason = &mut must_close => return activity.log_close(reason),
                changed = phase.changed() => match *phase.borrow_and_update() {
                    // Over HTTP/1, the end of an idle connection could cross a write, whose outcome would then be unknown.
                    ServePhase::Reconnect if changed.is_ok() && !is_multiplexed.load(Ordering::Relaxed) => {}
                    ServePhase::Drain | ServePhase::Reconnect if changed.is_ok() => connection.as_mut().graceful_shutdown(),
                    _ => return activity.log_close("the node is stopping, and --shutdown-timeout has passed"),
                },
                // One coarse timer a connection instead of one a request.
                _ = idle_check.tick() => {
                    let waits = memory_waits();
                    if let Some(reason) = activity.idle_reason(begun_before, idle_timeout, waits != waits_before) {
                        return activity.log_close(reason);
                    }
                    (begun_before, waits_before) = (Some(activity.begun()), waits);
                }
            }
        }
    };
    let mut stall = StallTimer::default();
    executor.run(pin!(serving), |cx| activity.buffers.settle(&mut stall, cx)).await;
}

/// Logs the failures by which the node ends a connection. All others are the client's: a reset, a head that does not parse.
fn log_failure(error: &(dyn Error + 'static), activity: &Activity) {
    for cause in std::iter::successors(Some(error), |&error| error.source()) {
        let h2 = cause.downcast_ref::<h2::Error>();
        let io = cause.downcast_ref::<io::Error>().or_else(|| h2?.get_io());
        if let Some(error) = h2.filter(|error| error.is_go_away() && error.is_library()) {
            return activity.log_abort(error);
        }
        if io.is_some_and(|error| error.kind() == io::ErrorKind::QuotaExceeded) {
            return activity.log_abort("the client reset too many streams");
        }
        if cause.downcast_ref().is_some_and(hyper::Error::is_timeout)
            || io.is_some_and(|error| error.kind() == io::ErrorKind::TimedOut)
        {
            return activity.log_close("the client did not respond within --keepalive-timeout");
        }
    }
}

fn connection_builder(
    settings: &ConnectionSettings,
    activity: &Arc<Activity>,
    executor: RequestExecutor,
) -> auto::Builder<RequestExecutor> {
    let mut builder = auto::Builder::new(executor);
    // A client that has sent all that it will may still read its answers.
    builder.http1().max_buf_size(HEAD_BYTES_MAX).half_close(true);
    builder
        .http2()
        .auto_date_header(false)
        .max_header_list_size(u32::try_from(HEAD_BYTES_MAX).expect("far below 4 GiB"))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(H2_SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(resets::BURST_MAX)
        .max_concurrent_streams(settings.streams_max);
    if let Some((interval, timeout)) = settings.keepalive() {
        let timer = PingTimer { activity: Arc::clone(activity), interval };
        builder.http2().timer(timer).keep_alive_interval(interval).keep_alive_timeout(timeout);
    }
    builder
}
