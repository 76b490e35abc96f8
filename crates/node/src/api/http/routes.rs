//! Which path and method leads where.

use std::future::{Future, ready};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, Response, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{MethodFilter, MethodRouter, any, on};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::problem::ProblemKinds;
use super::query::Parameters;
use super::request_metrics::{RequestMetrics, Route};
use super::{
    HttpResult, Problem, Scenarios, access, auth, cluster, compact, events, exposition, folders, kv, leases,
    listing, log, log_level, members, snapshot, status, txn, watch,
};
use crate::api::grpc::Gateway;
use crate::api::request::body::discard;
use crate::api::request::kind::RequestKind;
use crate::api::request::leader::{check_leader, while_led};
use crate::client::wire::KV_PREFIX;
use crate::service::{RouteNeed, Service};

const PAGE: &str = include_str!("../../ui/index.html");
const PAGE_STYLE: &str = include_str!("../../ui/page.css");
const PAGE_SCRIPT: &str = include_str!("../../ui/page.js");
const OPENAPI: &str = include_str!("../openapi.json");
/// The page loads its style and script from the node that serves it, and asks no other node.
const PAGE_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const GET: MethodFilter = MethodFilter::GET;
const POST: MethodFilter = MethodFilter::POST;

/// What all routes share.
#[derive(Clone)]
pub(super) struct RouteState {
    pub(super) service: Arc<Service>,
    pub(super) requests: Arc<RequestMetrics>,
    pub(super) scenarios: Scenarios,
}

/// All routes.
pub(super) fn router(shared: RouteState, gateway: &Gateway) -> Router {
    let keys =
        || {
            route(GET, Route::Kv, kv::kv_get)
                .merge(route(MethodFilter::PUT, Route::Kv, kv::kv_put))
                .merge(route(MethodFilter::DELETE, Route::Kv, kv::kv_delete))
        };
    let router = about(&shared.scenarios, true)
        .route("/set", any(set))
        .route("/get", route(GET, Route::Get, kv::get))
        .route("/v1/kv/{*key}", keys())
        // The wildcard does not match nothing; the handlers say what is wrong with it.
        .route(KV_PREFIX, keys())
        .route(
            "/v1/kv",
            route(GET, Route::Listing, listing::list).merge(route(
                MethodFilter::DELETE,
                Route::Listing,
                listing::delete,
            )),
        )
        .route("/v1/folders", route(GET, Route::Folders, folders::folders))
        .route(
            "/v1/leases",
            route(GET, Route::Leases, leases::list).merge(route(POST, Route::Leases, leases::grant)),
        )
        .route(
            "/v1/leases/{id}",
            route(GET, Route::Lease, leases::time).merge(route(
                MethodFilter::DELETE,
                Route::Lease,
                leases::revoke,
            )),
        )
        .route("/v1/history", route(GET, Route::History, super::history::history))
        .route("/v1/revision", route(GET, Route::Revision, super::history::revision))
        .route("/v1/leases/{id}/keepalive", route(POST, Route::Lease, leases::renew))
        .route("/v1/log", route(GET, Route::Log, log::log))
        .route("/v1/txn", route(POST, Route::Txn, txn::txn))
        .route("/v1/watch", route(GET, Route::Watch, watch::watch))
        .route("/v1/compact", route(POST, Route::Compact, compact::compact))
        .route("/v1/log-level", route(GET.or(MethodFilter::PUT), Route::LogLevel, log_level::log_level))
        .route("/v1/members", guarded(RouteNeed::Membership, POST, Route::Members, members::add))
        .route("/v1/members/{id}", route(MethodFilter::DELETE, Route::Member, members::change))
        .route("/v1/members/{id}/promote", route(POST, Route::Member, members::change))
        .route("/v1/members/{id}/demote", route(POST, Route::Member, members::change))
        .route("/v1/leader/transfer", route(POST, Route::Transfer, members::transfer))
        .route("/v1/upgrade/finalize", route(POST, Route::Finalize, members::finalize))
        .route(
            "/v1/follow",
            route(GET, Route::Follow, super::follow::status).merge(guarded(
                RouteNeed::Change,
                POST,
                Route::Follow,
                super::follow::command,
            )),
        )
        .route("/v1/snapshot", route(GET, Route::Snapshot, snapshot::snapshot))
        .route("/v1/archive", route(GET, Route::Archive, snapshot::archive))
        .route("/v1/archive/progress", route(MethodFilter::PUT, Route::ArchiveProgress, snapshot::progress))
        .route("/v3/{*call}", etcd_call(gateway, "/v3/"))
        .route("/v3beta/{*call}", etcd_call(gateway, "/v3beta/"));
    complete(router.merge(access_control()), shared)
}

fn access_control() -> Router<RouteState> {
    Router::new()
        .route("/v1/auth", guarded(RouteNeed::Optional, GET, Route::Auth, auth::whoami))
        .route("/v1/auth/login", guarded(RouteNeed::Nothing, POST, Route::Auth, auth::login))
        .route("/v1/auth/check", route(POST, Route::Auth, auth::check))
        .route("/v1/auth/users", route(GET, Route::Auth, auth::users))
        .route("/v1/auth/roles", route(GET, Route::Auth, auth::roles))
        .route("/v1/auth/quotas", route(GET, Route::Auth, auth::quotas))
        .route("/v1/auth/changes", guarded(RouteNeed::Change, POST, Route::Auth, auth::change))
        .route("/v1/auth/declared", guarded(RouteNeed::Change, MethodFilter::PUT, Route::Auth, auth::declare))
}

/// What a route needs unless it says otherwise. Those that need nothing show no key, and the operations port has them too.
fn need_of(route: Route) -> RouteNeed {
    use Route as R;
    match route {
        R::Set | R::Get | R::Kv | R::Listing | R::Folders | R::Txn | R::Watch | R::History | R::Leases | R::Lease
        | R::Revision | R::Auth => RouteNeed::User,
        R::Log | R::Follow => RouteNeed::Root,
        R::LogLevel | R::Snapshot | R::Archive => RouteNeed::Administrator,
        R::ArchiveProgress => RouteNeed::Report,
        R::Member | R::Transfer | R::Finalize => RouteNeed::Membership,
        R::Compact => RouteNeed::Change,
        R::Status | R::Alarms | R::Members | R::Events | R::Cluster | R::ClusterEvents | R::Scenarios | R::Scenario
        | R::OpenApi | R::Livez | R::Readyz | R::Metrics | R::Ui | R::Version | R::Health | R::Other
        // It becomes a gRPC call, which is checked.
        | R::Gateway => RouteNeed::Nothing,
    }
}

/// Routes that report on the node and its cluster and on no key; none of them changes anything.
pub(super) fn operations(shared: RouteState) -> Router {
    complete(about(&shared.scenarios, false), shared)
}

/// What reports on the node and its cluster, on a port that serves keys or not.
fn about(scenarios: &Scenarios, has_keys: bool) -> Router<RouteState> {
    let (listed, told) = (scenarios.clone(), scenarios.clone());
    let for_cluster = if has_keys { RouteNeed::Deferred } else { RouteNeed::Nothing };
    let open = if has_keys { RouteNeed::Open } else { RouteNeed::Nothing };
    Router::new()
        .route(
            "/v1/status",
            route(GET, Route::Status, |service, request, _| ready(status::status(&service, &request))),
        )
        .route(
            "/v1/alarms",
            route(GET, Route::Alarms, |service, request, _| ready(status::alarms(&service, &request))),
        )
        .route(
            "/v1/members",
            route(GET, Route::Members, |service, request, _| ready(members::list(&service, &request))),
        )
        .route(
            "/v1/events",
            guarded(open, GET, Route::Events, |service, request, _| {
                ready(events::events(&service, &request))
            }),
        )
        .route(
            "/v1/cluster",
            guarded(for_cluster, GET, Route::Cluster, move |service, request, _| {
                cluster::cluster(service, request, has_keys)
            }),
        )
        .route(
            "/v1/cluster/events",
            guarded(open, GET, Route::ClusterEvents, |service, request, _| {
                ready(cluster::events(&service, &request))
            }),
        )
        .route(
            "/v1/scenarios",
            route(GET, Route::Scenarios, move |_, request, _| ready(listed.list(&request))),
        )
        .route(
            "/v1/scenarios/{name}",
            route(GET, Route::Scenario, move |_, request, _| {
                let told = told.clone();
                async move { told.tell(request).await }
            }),
        )
        .route("/v1/openapi.json", route(GET, Route::OpenApi, |_, request, _| ready(openapi(&request))))
        .merge(probes())
        .route(
            "/metrics",
            guarded(open, GET, Route::Metrics, move |service, request, _| {
                ready(exposition::metrics(&service, &request, has_keys))
            }),
        )
        .route("/ui", page("text/html; charset=utf-8", PAGE))
        .route("/ui/page.css", page("text/css; charset=utf-8", PAGE_STYLE))
        .route("/ui/page.js", page("text/javascript; charset=utf-8", PAGE_SCRIPT))
}

fn probes() -> Router<RouteState> {
    Router::new()
        .route(
            "/livez",
            route(GET, Route::Livez, |service, request, _| ready(Ok(status::livez(&service, &request)))),
        )
        .route(
            "/readyz",
            route(GET, Route::Readyz, |service, request, _| ready(Ok(status::readyz(&service, &request)))),
        )
        .route(
            "/livez/{name}",
            route(GET, Route::Livez, |service, request, _| ready(status::check(&service, &request))),
        )
        .route(
            "/readyz/{name}",
            route(GET, Route::Readyz, |service, request, _| ready(status::check(&service, &request))),
        )
        .route("/version", route(GET, Route::Version, |service, _, _| ready(Ok(status::version(&service)))))
        .route("/health", route(GET, Route::Health, status::health))
}

/// All routes are there: what answers where none fits.
fn complete(router: Router<RouteState>, shared: RouteState) -> Router {
    router
        .fallback(async |State(shared): State<RouteState>, request: Request| {
            refuse(shared, request, || Problem::not_found("no such path")).await
        })
        .method_not_allowed_fallback(async |State(shared): State<RouteState>, request: Request| {
            refuse(shared, request, Problem::method_not_allowed).await
        })
        .with_state(shared)
}

async fn refuse(shared: RouteState, request: Request, problem: fn() -> Problem) -> Response<Body> {
    let handler = boxed(move |_, _, _| ready(Err(problem())));
    measure(shared, request, (Route::Other, RouteNeed::Nothing), handler).await
}

/// `/set`, which changes something by GET: so HEAD is not GET without the body there, and is refused.
async fn set(State(shared): State<RouteState>, request: Request) -> Response<Body> {
    if matches!(*request.method(), Method::GET | Method::POST) {
        return measure(shared, request, (Route::Set, need_of(Route::Set)), boxed(kv::set)).await;
    }
    let mut response = refuse(shared, request, Problem::method_not_allowed).await;
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET,POST"));
    response
}

/// One path's handler for some methods.
fn route<H, F>(methods: MethodFilter, route: Route, handler: H) -> MethodRouter<RouteState>
where
    H: Fn(Arc<Service>, Request, Instant) -> F + Send + Sync + 'static,
    F: Future<Output = HttpResult> + Send + 'static,
{
    guarded(need_of(route), methods, route, handler)
}

/// One path's handler for some methods, for those who meet `need`.
fn guarded<H, F>(need: RouteNeed, methods: MethodFilter, route: Route, handler: H) -> MethodRouter<RouteState>
where
    H: Fn(Arc<Service>, Request, Instant) -> F + Send + Sync + 'static,
    F: Future<Output = HttpResult> + Send + 'static,
{
    dispatch(need, methods, route, boxed(handler))
}

/// A handler of any route. With a type for each, [`measure`] and axum's layers would be compiled once per route.
type BoxedHandler =
    Arc<dyn Fn(Arc<Service>, Request, Instant) -> BoxFuture<'static, HttpResult> + Send + Sync>;

fn boxed<H, F>(handler: H) -> BoxedHandler
where
    H: Fn(Arc<Service>, Request, Instant) -> F + Send + Sync + 'static,
    F: Future<Output = HttpResult> + Send + 'static,
{
    Arc::new(move |service, request, started| Box::pin(handler(service, request, started)))
}

fn dispatch(
    need: RouteNeed,
    methods: MethodFilter,
    route: Route,
    handler: BoxedHandler,
) -> MethodRouter<RouteState> {
    on(methods, async move |State(shared): State<RouteState>, request: Request| {
        measure(shared, request, (route, need), handler).await
    })
}

/// Checks and answers a request, counted and timed. There is no tracing span: at tens of thousands of requests a
/// second it would cost more than the request.
async fn measure(
    shared: RouteState,
    request: Request,
    (route, need): (Route, RouteNeed),
    handler: BoxedHandler,
) -> Response<Body> {
    let (started, method, (mut parts, body)) =
        (Instant::now(), request.method().clone(), request.into_parts());
    let pending = shared.requests.begin(route, started);
    // The gateway checks for itself, and refuses as etcd does.
    let checked = if matches!(route, Route::Gateway) {
        Ok(false)
    } else {
        let admitted = access::admit(&shared.service, &mut parts, need, started).await;
        admitted
            .and_then(|()| check_leader(&shared.service, &parts.headers, RequestKind::of(parts.uri.path())))
    };
    let answer = match checked {
        Ok(requires_leader) => {
            let request = Request::from_parts(parts, body);
            let is_led = requires_leader && RequestKind::of(request.uri().path()) == RequestKind::Events;
            let audited = need.audit_level().map(|level| (access::permit(&request), level));
            let line = audited.as_ref().map(|(permit, level)| shared.service.begin_route(permit, *level));
            let answer = handler(Arc::clone(&shared.service), request, started).await;
            if let Some(line) = line {
                line.end_with_status(
                    answer.is_ok(),
                    answer.as_ref().err().map_or("", |problem| &problem.detail),
                );
            }
            let service = is_led.then(|| Arc::clone(&shared.service));
            answer.map(|response| match service {
                Some(service) => response.map(|events| while_led(events, service)),
                None => response,
            })
        }
        Err(error) => {
            discard(body);
            Err(error.into())
        }
    };
    let (response, duration) = (answer.unwrap_or_else(IntoResponse::into_response), started.elapsed());
    pending.finish(response.status(), duration);
    if let Some(class) = route.class(&method) {
        let has_failed =
            response.status().is_server_error() || response.status() == StatusCode::TOO_MANY_REQUESTS;
        shared.service.count_request(class, duration, has_failed);
    }
    shared.service.note_duration(format_args!("{method} {route}"), response.status().as_u16(), duration);
    response
}

/// A call of the etcd v3 API, as JSON.
fn etcd_call(gateway: &Gateway, below: &'static str) -> MethodRouter<RouteState> {
    let gateway = gateway.clone();
    route(POST.or(MethodFilter::GET), Route::Gateway, move |_, request: Request, _| {
        let gateway = gateway.clone();
        async move {
            let call = request.uri().path().strip_prefix(below).unwrap_or_default().to_owned();
            if request.method() == Method::POST || request.headers().contains_key(header::SEC_WEBSOCKET_KEY) {
                return Ok(gateway.answer(&call, request).await);
            }
            Ok(([(header::ALLOW, "POST")], Problem::method_not_allowed()).into_response())
        }
    })
}

/// `GET /v1/openapi.json`: the description of these routes.
fn openapi(request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
}

/// A file of the page.
fn page(kind: &'static str, content: &'static str) -> MethodRouter<RouteState> {
    route(GET, Route::Ui, move |_, _, _| {
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CONTENT_SECURITY_POLICY, PAGE_POLICY),
            (header::CACHE_CONTROL, "no-cache"),
        ];
        ready(Ok((headers, content).into_response()))
    })
}
