//! The routes below `/v1/auth`: logins, users, roles and tenant quotas.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Response, header};
use bytes::Bytes;
use kuberaft_client::client::internal::X_TOKEN;
use kuberaft_client::client::wire::{
    AccessChangeReport, AccessRequest, AuthReport, CheckReport, CheckRequest, LoginReport, LoginRequest,
    QuotaEntry, QuotaLimits, RoleEntry, UserEntry,
};
use kuberaft_core::kv::access::{AccessChange, Principal, Right, Rights, TenantUsage};
use kuberaft_core::kv::{role_named, user_named};
use kuberaft_types::Password;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::Instant;

use super::declaration::{desired_access, permission, permission_entry, quota};
use super::json::{json, json_held, parse, read_json};
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::credentials::Login;
use crate::service::Service;

/// Longest body but that of a declaration: some names and keys.
const BODY_BYTES_MAX: usize = 16 << 10;

fn deadline(call: &Call, request: &Request) -> Result<Instant, Problem> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    Ok(call.time(parameters.timeout).deadline())
}

async fn body<T: DeserializeOwned>(call: &Call, request: Request) -> Result<(T, Instant), Problem> {
    let time = call.time(Parameters::parse(request.uri().query(), &["timeout"])?.timeout);
    let ReceivedBody { bytes, deadline, .. } = read_json(call, request, BODY_BYTES_MAX, time).await?;
    Ok((parse(&bytes)?, deadline))
}

/// `GET /v1/auth`. A caller without credentials learns whether it needs some.
pub(super) async fn whoami(call: &Call, request: Request) -> HttpResult {
    let deadline = deadline(call, &request)?;
    let view = call.service.access.latest(deadline).await?;
    let access = view.access();
    let mut report = AuthReport::default();
    (report.enabled, report.auth_revision) = (access.is_enabled(), access.revision());
    (report.method, report.root) =
        (call.permit.method().as_str().into(), *call.permit.principal() == Principal::Member);
    if let Some((leases, outcomes)) = call.service.proposals.holdings_of(&call.permit) {
        let usage = report.usage.get_or_insert_default();
        (usage.leases, usage.max_leases) = (leases.held, leases.limit);
        (usage.outcome_bytes, usage.max_outcome_bytes) = (outcomes.held, outcomes.limit);
    }
    if let Principal::User { name, .. } = call.permit.principal() {
        report.user = Some(name.to_string());
        if let Some(user) = user_named(access, name) {
            let roles = user.roles().iter().filter_map(|role| role_named(access, role));
            report.permissions =
                roles.flat_map(|role| role.permissions().iter().map(permission_entry)).collect();
            (report.root, report.roles) = (user.is_root(), user.roles().iter().cloned().collect());
        }
    }
    json_held(call, &report, deadline).await
}

/// `POST /v1/auth/login`.
pub(super) async fn login(call: &Call, request: Request) -> HttpResult {
    let (LoginRequest { name, password }, deadline) = body(call, request).await?;
    Ok(json(&LoginReport {
        token: call.service.access.login(&call.permit, &name, &password, deadline).await?,
    }))
}

/// `POST /v1/auth/logout`.
pub(super) async fn logout(call: &Call, request: Request) -> HttpResult {
    let deadline = deadline(call, &request)?;
    call.service.access.log_out(&call.permit, token_in(request.headers()), deadline).await?;
    Ok(json(&json!({})))
}

/// `POST /v1/auth/check`.
pub(super) async fn check(call: &Call, request: Request) -> HttpResult {
    let (CheckRequest { permission: asked, user }, deadline) = body(call, request).await?;
    let asked = permission(&asked).map_err(Problem::bad_request)?;
    let rights: &[Right] = match asked.rights {
        Rights::Read => &[Right::Read],
        Rights::Write => &[Right::Write],
        Rights::ReadWrite => &[Right::Read, Right::Write],
    };
    let allowed = call
        .service
        .users
        .would_allow(&call.permit, user.as_deref(), (rights, &asked.keys), deadline)
        .await?;
    Ok(json(&CheckReport { allowed }))
}

/// `GET /v1/auth/users`.
pub(super) async fn users(call: &Call, request: Request) -> HttpResult {
    let deadline = deadline(call, &request)?;
    let visible = call.service.users.visible(&call.permit, deadline).await?;
    let users = visible.users().map(|(name, user)| {
        let mut entry = UserEntry::default();
        (entry.name, entry.roles) = (name.clone(), user.roles().iter().cloned().collect());
        (entry.has_password, entry.declared) = (user.password_hash().is_some(), user.is_declared());
        entry
    });
    json_held(call, &json!({ "users": users.collect::<Vec<_>>() }), deadline).await
}

/// `GET /v1/auth/roles`.
pub(super) async fn roles(call: &Call, request: Request) -> HttpResult {
    let deadline = deadline(call, &request)?;
    let visible = call.service.users.visible(&call.permit, deadline).await?;
    let roles = visible.roles().map(|(name, role)| {
        let mut entry = RoleEntry::default();
        (entry.name, entry.declared) = (name.clone(), role.is_declared());
        entry.permissions = role.permissions().iter().map(permission_entry).collect();
        entry
    });
    json_held(call, &json!({ "roles": roles.collect::<Vec<_>>() }), deadline).await
}

/// `GET /v1/auth/quotas`.
pub(super) async fn quotas(call: &Call, request: Request) -> HttpResult {
    let deadline = deadline(call, &request)?;
    let visible = call.service.users.visible(&call.permit, deadline).await?;
    let quotas = visible.quotas().map(|TenantUsage { name, quota, bytes, keys }| {
        let mut entry = QuotaEntry::default();
        entry.quota = QuotaLimits::new(name, &quota.prefix, quota.bytes_max, quota.keys_max);
        (entry.bytes, entry.keys, entry.declared) =
            (bytes, keys, visible.view.access().is_quota_declared(name));
        entry
    });
    json_held(call, &json!({ "quotas": quotas.collect::<Vec<_>>() }), deadline).await
}

/// `POST /v1/auth/changes`.
pub(super) async fn change(call: &Call, request: Request) -> HttpResult {
    let (wanted, deadline) = body(call, request).await?;
    let keys = |entry| permission(&entry).map_err(Problem::bad_request);
    let change = match wanted {
        AccessRequest::SetEnabled(true) => AccessChange::Enable,
        AccessRequest::SetEnabled(false) => AccessChange::Disable,
        AccessRequest::AddUser { name, password: None } => AccessChange::AddUser(name, None),
        AccessRequest::AddUser { name, password: Some(password) } => {
            AccessChange::AddUser(name, Some(hash(&call.service, &password, deadline).await?))
        }
        AccessRequest::DeleteUser { name } => AccessChange::DeleteUser(name),
        AccessRequest::SetPassword { name, password } => {
            AccessChange::SetPassword(name, hash(&call.service, &password, deadline).await?)
        }
        AccessRequest::GrantRole { user, role } => AccessChange::GrantRole(user, role),
        AccessRequest::RevokeRole { user, role } => AccessChange::RevokeRole(user, role),
        AccessRequest::AddRole { name } => AccessChange::AddRole(name),
        AccessRequest::DeleteRole { name } => AccessChange::DeleteRole(name),
        AccessRequest::GrantPermission { role, permission } => {
            AccessChange::GrantPermission(role, keys(permission)?)
        }
        AccessRequest::RevokePermission { role, permission } => {
            AccessChange::RevokePermission(role, keys(permission)?.keys)
        }
        AccessRequest::SetQuota(limits) => AccessChange::SetQuota(limits.name.clone(), quota(&limits)),
        AccessRequest::DeleteQuota { name } => AccessChange::DeleteQuota(name),
        _ => return Err(Problem::bad_request("this node does not support the requested change")),
    };
    call.service.users.change(&call.permit, change, deadline).await?;
    Ok(json(&AccessChangeReport::default()))
}

async fn hash(service: &Service, password: &Password, deadline: Instant) -> Result<Bytes, Problem> {
    if password.expose().is_empty() {
        return Err(Problem::bad_request("the password is empty"));
    }
    Ok(service.users.hash_password(password, deadline).await?)
}

/// `PUT /v1/auth/declared`. It takes as long as its passwords take to hash.
pub(super) async fn declare(call: &Call, request: Request) -> HttpResult {
    let is_dry_run = Parameters::parse(request.uri().query(), &["dry_run"])?.is_dry_run;
    let received = read_json(call, request, call.service.settings.request_bytes_max, call.time(None)).await?;
    let desired = desired_access(&parse(&received.bytes)?).map_err(Problem::bad_request)?;
    drop(received);
    let mut report = AccessChangeReport::default();
    report.changes = call.service.users.declare(&call.permit, &desired, is_dry_run).await?;
    Ok(json(&report))
}

/// Returns the login of a request's token, if its client has asked for a successor and one is due.
pub(super) fn ageing_token(call: &Call, headers: &HeaderMap) -> Option<Login> {
    headers.get(X_TOKEN)?;
    call.service.access.ageing_login(&call.permit, token_in(headers)?)
}

/// As in etcd, a token may come without the name of a scheme.
fn token_in(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_whitespace().next_back()
}

/// The response stands if no token can be issued, and the next request asks again.
pub(super) async fn add_successor(call: &Call, login: Login, response: &mut Response<Body>) {
    let issued = call.service.access.issue_successor(&login, call.time(None).deadline()).await;
    if let Some(mut token) = issued.and_then(|token| HeaderValue::try_from(token).ok()) {
        token.set_sensitive(true);
        response.headers_mut().insert(X_TOKEN, token);
    }
}
