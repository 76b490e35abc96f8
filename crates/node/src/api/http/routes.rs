//! The table of HTTP routes. A new one needs a row here, its handler, and its description in `openapi.json`.

use axum::extract::Request;
use futures_util::future::BoxFuture;

use self::RouteHandler::{Gateway, Later, Now};
use super::page::{self, PAGE, PAGE_SCRIPT, PAGE_STYLE};
use super::problem::ProblemKinds;
use super::router::HttpRoutes;
use super::{
    Call, HttpResult, Problem, auth, cluster, compact, diagnosis, elections, events, exposition, folders,
    follow, history, kv, leases, listing, log, log_level, members, snapshot, status, txn, watch,
};
use crate::api::request::operation::RequestKind::{self, Events, Snapshot, Stream};
use crate::api::request::operation::{Operation, StartWait};
use crate::service::RequestClass::{self, Read, Txn, Write};
use crate::service::RouteNeed::{
    self, Administrator, Change, Deferred, Membership, Nothing, Open, Optional, Report, Root, User,
};

pub(in crate::api) struct Route {
    /// As the header `Allow` lists them.
    pub(in crate::api) methods: &'static str,
    pub(in crate::api) path: &'static str,
    /// Its name is the label `route` of the metrics.
    pub(in crate::api) operation: Operation,
    pub(in crate::api) handler: RouteHandler,
}

#[derive(Clone, Copy)]
pub(in crate::api) enum RouteHandler {
    Now(fn(&HttpRoutes, &Call, &Request) -> HttpResult),
    Later(for<'a> fn(&'a HttpRoutes, &'a Call, Request) -> BoxFuture<'a, HttpResult>),
    /// It becomes a gRPC call, which is admitted and refused as in etcd.
    Gateway,
}

macro_rules! later {
    ($handler:path) => {
        Later(|_, call, request| Box::pin($handler(call, request)))
    };
}

const GET: &str = "GET,HEAD";
const KEY: &str = "/v1/kv/{key}";
const AUTH: &str = "/v1/auth";

/// What reports on the node and its cluster. None shows a key or changes anything, so the operations port has them too.
#[rustfmt::skip]
pub(in crate::api) const REPORTS: &[Route] = &[
    report("/v1/status", Nothing, Now(|_, call, request| status::status(&call.service, request))),
    report("/v1/alarms", Nothing, Now(|_, call, request| status::alarms(&call.service, request))),
    report("/v1/members", Nothing, Now(|_, call, request| members::list(&call.service, request))),
    report("/v1/elections", Nothing, Now(|_, call, request| elections::list(&call.service, request))),
    report("/v1/events", Open, Now(|_, call, request| events::events(call, request))).lasting(Events),
    report("/v1/cluster", Deferred, Later(|port, call, request| Box::pin(cluster::cluster(call, request, port.has_keys())))),
    report("/v1/cluster/events", Open, Now(|_, call, request| cluster::events(call, request))).lasting(Events),
    report("/v1/scenarios", Nothing, Now(|port, _, request| port.scenarios.list(request))),
    route(GET, "/v1/scenarios/{name}", Open, Later(|port, call, request| Box::pin(port.scenarios.tell(call, request)))),
    route(GET, "/v1/playground", Open, Later(|port, call, request| Box::pin(port.scenarios.playground(call, request)))),
    report("/v1/openapi.json", Nothing, Now(|_, _, request| page::openapi(request))),
    report("/livez", Nothing, Now(|_, call, request| Ok(status::livez(&call.service, request)))),
    report("/readyz", Nothing, Now(|_, call, request| Ok(status::readyz(&call.service, request)))),
    report("/livez/{name}", Nothing, Now(|_, call, request| status::check(&call.service, request))).named("/livez"),
    report("/readyz/{name}", Nothing, Now(|_, call, request| status::check(&call.service, request))).named("/readyz"),
    report("/version", Nothing, Now(|_, call, _| Ok(status::version(&call.service)))),
    report("/health", Nothing, later!(status::health)),
    report("/metrics", Open, Now(|port, call, _| exposition::metrics(call, port.has_keys()))),
    report("/ui", Nothing, Now(|_, _, _| Ok(page::file("text/html; charset=utf-8", PAGE)))),
    report("/ui/page.css", Nothing, Now(|_, _, _| Ok(page::file("text/css; charset=utf-8", PAGE_STYLE)))).named("/ui"),
    report("/ui/page.js", Nothing, Now(|_, _, _| Ok(page::file("text/javascript; charset=utf-8", PAGE_SCRIPT)))).named("/ui"),
    report("/ui/worker.js", Nothing, Now(|_, _, _| Ok(page::file("text/javascript; charset=utf-8", page::WORKER_SCRIPT)))).named("/ui"),
];

/// What only the clients' port has.
#[rustfmt::skip]
pub(in crate::api) const FOR_CLIENTS: &[Route] = &[
    // It writes by GET, so HEAD is not GET without the body here.
    route("GET,POST", "/set", User, later!(kv::set)).counted(Write),
    route(GET, "/get", User, later!(kv::get)).counted(Read),
    route(GET, "/v1/kv/{*key}", User, later!(kv::kv_get)).named(KEY).counted(Read),
    route("PUT", "/v1/kv/{*key}", User, later!(kv::kv_put)).named(KEY).counted(Write),
    route("DELETE", "/v1/kv/{*key}", User, later!(kv::kv_delete)).named(KEY).counted(Write),
    route(GET, "/v1/kv", User, later!(listing::list)).counted(Read),
    route("DELETE", "/v1/kv", User, later!(listing::delete)).counted(Write),
    route("POST", "/v1/txn", User, later!(txn::txn)).counted(Txn),
    route(GET, "/v1/watch", User, later!(watch::watch)).lasting(Events),
    route(GET, "/v1/folders", User, later!(folders::folders)),
    route(GET, "/v1/history", User, later!(history::history)),
    route(GET, "/v1/changes", User, later!(diagnosis::changes)),
    route(GET, "/v1/sizes", User, later!(diagnosis::sizes)),
    report("/v1/top", Report, later!(diagnosis::top)),
    route(GET, "/v1/revision", User, later!(history::revision)),
    route("POST", "/v1/compact", Change, later!(compact::compact)),
    route(GET, "/v1/leases", User, later!(leases::list)),
    route("POST", "/v1/leases", User, later!(leases::grant)),
    route("DELETE", "/v1/leases", Change, later!(leases::revoke_empty)),
    route(GET, "/v1/leases/{id}", User, later!(leases::time)),
    route("DELETE", "/v1/leases/{id}", User, later!(leases::revoke)),
    route("POST", "/v1/leases/{id}/keepalive", User, later!(leases::renew)).named("/v1/leases/{id}"),
    route(GET, "/v1/log", Root, later!(log::log)),
    route("GET,HEAD,PUT", "/v1/log-level", Administrator, later!(log_level::log_level)),
    route("POST", "/v1/members", Membership, later!(members::add)),
    route("DELETE", "/v1/members/{id}", Membership, later!(members::change)),
    route("POST", "/v1/members/{id}/promote", Membership, later!(members::change)).named("/v1/members/{id}"),
    route("POST", "/v1/members/{id}/demote", Membership, later!(members::change)).named("/v1/members/{id}"),
    route("POST", "/v1/leader/transfer", Membership, later!(members::transfer)),
    route("POST", "/v1/upgrade/finalize", Membership, later!(members::finalize)),
    route(GET, "/v1/follow", Root, later!(follow::status)),
    route("POST", "/v1/follow", Change, later!(follow::command)),
    route(GET, "/v1/snapshot", Administrator, later!(snapshot::snapshot)).lasting(Snapshot),
    route("PUT", "/v1/snapshot/stored", Report, later!(snapshot::stored)),
    route(GET, "/v1/archive", Administrator, later!(snapshot::archive)).lasting(Stream),
    route("PUT", "/v1/archive/progress", Report, later!(snapshot::progress)),
    route(GET, AUTH, Optional, later!(auth::whoami)),
    route("POST", "/v1/auth/login", Nothing, later!(auth::login)).named(AUTH),
    route("POST", "/v1/auth/logout", User, later!(auth::logout)).named(AUTH),
    route("POST", "/v1/auth/check", User, later!(auth::check)).named(AUTH),
    route(GET, "/v1/auth/users", User, later!(auth::users)).named(AUTH),
    route(GET, "/v1/auth/roles", User, later!(auth::roles)).named(AUTH),
    route(GET, "/v1/auth/quotas", User, later!(auth::quotas)).named(AUTH),
    route("POST", "/v1/auth/changes", Change, later!(auth::change)).named(AUTH),
    route("PUT", "/v1/auth/declared", Change, later!(auth::declare)).named(AUTH),
    route("GET,HEAD,POST", "/v3/{*call}", Nothing, Gateway).named("/v3/{call}"),
    route("GET,HEAD,POST", "/v3beta/{*call}", Nothing, Gateway).named("/v3/{call}"),
];

pub(in crate::api) const NO_PATH: Route =
    route("", "other", Nothing, Now(|_, _, request| page::unknown_path(request)));
pub(in crate::api) const NO_METHOD: Route =
    route("", "other", Nothing, Now(|_, _, _| Err(Problem::method_not_allowed())));

/// `OPTIONS`, of any path. It is the default health check of `HAProxy`, which etcd passes. The response has no CORS headers,
/// so a browser's preflight still fails.
pub(in crate::api) const OPTIONS: Route = Route {
    methods: "OPTIONS",
    ..report("/readyz", Nothing, Now(|_, call, request| Ok(status::readyz(&call.service, request))))
};

const fn route(methods: &'static str, path: &'static str, need: RouteNeed, handler: RouteHandler) -> Route {
    Route { methods, path, operation: Operation::new(path, need, StartWait::Nothing), handler }
}

const fn report(path: &'static str, need: RouteNeed, handler: RouteHandler) -> Route {
    let mut row = route(GET, path, need, handler);
    row.operation.is_monitoring = true;
    row
}

impl Route {
    const fn named(self, name: &'static str) -> Self {
        Self { operation: Operation { name, ..self.operation }, ..self }
    }

    const fn lasting(self, kind: RequestKind) -> Self {
        Self { operation: self.operation.lasting(kind), ..self }
    }

    const fn counted(self, class: RequestClass) -> Self {
        Self { operation: Operation { class: Some(class), ..self.operation }, ..self }
    }
}

/// Returns the methods and the path of each row. The gateway's are those of gRPC.
#[cfg(test)]
pub(in crate::api) fn all_routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let routes = REPORTS.iter().chain(FOR_CLIENTS).filter(|route| !matches!(route.handler, Gateway));
    routes.map(|route| (route.methods, route.path))
}
