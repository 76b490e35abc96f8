//! Takes an HTTP request from its path to its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Response, header};
use axum::response::IntoResponse;
use kuberaft_client::client::internal::X_APPLIED;
use kuberaft_client::client::wire::KV_PREFIX;
use tokio::time::Instant;

use super::auth::{add_successor, ageing_token};
use super::problem::ProblemKinds;
use super::query::{Parameters, parse_bound};
use super::request_metrics::RouteMetrics;
use super::routes::{FOR_CLIENTS, NO_METHOD, NO_PATH, OPTIONS, REPORTS, Route, RouteHandler};
use super::{HttpResult, Problem, Scenarios};
use crate::api::grpc::Gateway;
use crate::api::request::body::discarded_if_unread;
use crate::api::request::call::{CallTerms, admit};
use crate::api::request::leader::{check_leader, while_led};
use crate::api::request::operation::{Operation, RequestKind};
use crate::api::request::record::{RequestEnd, RequestRecord, trace_of};
use crate::service::{RouteNeed, Service};

/// Everything that an HTTP request can reach on one port.
pub(in crate::api) struct HttpRoutes {
    service: Arc<Service>,
    pub(in crate::api) scenarios: Scenarios,
    /// Only clients' ports have it.
    gateway: Option<Gateway>,
    /// Begins with the three that have no path of their own.
    rows: Vec<(&'static Route, RouteMetrics)>,
    /// The numbers of a path's rows, and all their methods.
    paths: matchit::Router<(Vec<usize>, HeaderValue)>,
}

/// Where a request leads.
pub(in crate::api) struct HttpRoute {
    pub(in crate::api) operation: Operation,
    row: usize,
    /// The methods of its path, if its own is not one of them.
    allowed: Option<HeaderValue>,
}

const NO_PATH_ROW: usize = 0;
const NO_METHOD_ROW: usize = 1;
const OPTIONS_ROW: usize = 2;

impl HttpRoutes {
    pub(in crate::api) fn new(service: Arc<Service>, scenarios: Scenarios, gateway: Option<Gateway>) -> Self {
        let for_clients = FOR_CLIENTS.iter().filter(|_| gateway.is_some());
        let routes = [&NO_PATH, &NO_METHOD, &OPTIONS].into_iter().chain(REPORTS).chain(for_clients);
        let rows: Vec<_> =
            routes.map(|route| (route, RouteMetrics::new(&route.operation, &service.metrics))).collect();
        let mut numbers = BTreeMap::<&str, Vec<usize>>::new();
        for (number, (route, _)) in rows.iter().enumerate().skip(OPTIONS_ROW + 1) {
            numbers.entry(route.path).or_default().push(number);
            // The wildcard does not match an empty key. The handlers say what is wrong with it.
            if route.path.starts_with(KV_PREFIX) {
                numbers.entry(KV_PREFIX).or_default().push(number);
            }
        }
        let mut paths = matchit::Router::new();
        for (path, numbers) in numbers {
            let methods: Vec<_> = numbers.iter().map(|number| rows[*number].0.methods).collect();
            let methods = methods.join(",").parse().expect("methods are ASCII");
            paths.insert(path, (numbers, methods)).expect("the table's paths do not overlap");
        }
        Self { service, scenarios, gateway, rows, paths }
    }

    pub(in crate::api) fn has_keys(&self) -> bool {
        self.gateway.is_some()
    }

    pub(in crate::api) fn find(&self, method: &Method, path: &str) -> HttpRoute {
        let takes_method = |row: &&usize| self.rows[**row].0.methods.split(',').any(|taken| taken == method);
        let (row, allowed) = match self.paths.at(path).map(|found| found.value) {
            Ok((rows, methods)) => rows
                .iter()
                .find(takes_method)
                .map_or_else(|| (NO_METHOD_ROW, Some(methods.clone())), |row| (*row, None)),
            Err(_) => (NO_PATH_ROW, None),
        };
        let row = if method == Method::OPTIONS { OPTIONS_ROW } else { row };
        let route = self.rows[row].0;
        let operation = match (&self.gateway, route.handler) {
            // The operations port is plain text, so it takes no credentials.
            (None, _) => Operation { need: RouteNeed::Nothing, ..route.operation },
            (Some(gateway), RouteHandler::Gateway) => route.operation.lasting(gateway.kind_of(path)),
            _ => route.operation,
        };
        HttpRoute { operation, row, allowed }
    }

    /// There is no tracing span: at tens of thousands of requests a second it would cost more than the request.
    pub(in crate::api) async fn respond(&self, found: HttpRoute, request: Request) -> Response<Body> {
        let (route, metrics) = &self.rows[found.row];
        let operation = &found.operation;
        let request = request.map(discarded_if_unread);
        let method = request.method().clone();
        // A client's first request is often a probe, so its first write has a bound too.
        let names_index = request.headers().contains_key(X_APPLIED) || route.path == "/readyz";
        let started = Instant::now();
        let pending = metrics.begin(started);
        let (mut response, took) = match (route.handler, &self.gateway) {
            // Its gRPC call has the record.
            (RouteHandler::Gateway, Some(gateway)) => {
                (Box::pin(translate(gateway, request)).await, started.elapsed())
            }
            (handler, _) => {
                let (head, body) = request.into_parts();
                let trace = trace_of(&head, operation, Some(&method));
                let mut record = RequestRecord::new(&self.service, operation, Some(&method), trace, started);
                let response = self.run(operation, handler, head, body, &record).await.into_response();
                record.trace.note(|notes| notes.response_bytes += response.size_hint().lower());
                let took = record.finish(RequestEnd::Http(response.status()));
                (response, took)
            }
        };
        pending.finish(response.status(), took);
        if names_index && let Ok(replica) = self.service.handle() {
            response.headers_mut().insert(X_APPLIED, replica.status().applied_index.0.into());
        }
        response.headers_mut().extend(found.allowed.map(|methods| (header::ALLOW, methods)));
        if operation.kind == RequestKind::Events && response.status().is_success() {
            // nginx would hold events back until its buffer is full.
            response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        }
        // A response to HEAD keeps the length of the body that it omits.
        if let Some(bytes) = response.size_hint().exact() {
            response.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(|| bytes.into());
        }
        if method == Method::HEAD { response.map(|_| Body::empty()) } else { response }
    }

    async fn run(
        &self,
        operation: &Operation,
        handler: RouteHandler,
        head: Parts,
        body: Body,
        record: &RequestRecord<'_>,
    ) -> HttpResult {
        let service = &self.service;
        // The handler parses the query. Only the wait for a state is long enough to need the client's timeout before that.
        let timeout = head.uri.query().filter(|_| !service.local.knows_access()).and_then(timeout_in);
        let terms =
            CallTerms { kind: operation.kind, started: record.started, timeout, requires_leader: false };
        let mut call = admit(service, operation, (head.method.as_str(), &head), terms, &record.trace).await?;
        call.terms.requires_leader = check_leader(service, &head.headers, operation.kind)?;
        call.permit.bound = parse_bound(&head.headers)?;
        let ageing_token = ageing_token(&call, &head.headers);
        let request = Request::from_parts(head, body);
        let line = service.audit.begin_route(&call.permit, operation.need);
        let result = match handler {
            RouteHandler::Now(handler) => handler(self, &call, &request),
            RouteHandler::Later(handler) => handler(self, &call, request).await,
            RouteHandler::Gateway => unreachable!("a port has the gateway's rows only if it has a gateway"),
        };
        if let Some(line) = line {
            line.end_route(result.as_ref().err().map(|problem| &*problem.detail));
        }
        let mut response = match result {
            Ok(response) if call.terms.requires_leader && operation.kind == RequestKind::Events => {
                response.map(|events| while_led(events, Arc::clone(service)))
            }
            result => result.into_response(),
        };
        // Also with an error, because a client may do nothing but poll a key that is missing.
        if let Some(login) = ageing_token {
            Box::pin(add_successor(&call, login, &mut response)).await;
        }
        Ok(response)
    }
}

async fn translate(gateway: &Gateway, request: Request) -> Response<Body> {
    if request.method() == Method::POST || request.headers().contains_key(header::SEC_WEBSOCKET_KEY) {
        return gateway.answer(request).await;
    }
    ([(header::ALLOW, "POST")], Problem::method_not_allowed()).into_response()
}

fn timeout_in(query: &str) -> Option<Duration> {
    Parameters::parse(query.split('&').find(|pair| pair.starts_with("timeout=")), &["timeout"]).ok()?.timeout
}
