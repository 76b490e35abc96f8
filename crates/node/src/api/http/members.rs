//! Members: who they are, changes of them, and another leader.

use axum::extract::Request;
use axum::http::Method;
use kuberaft_client::client::wire::{
    ChangeResult, MEMBERS_PREFIX, MemberDetail, MemberToAdd, MembersReport, TransferTo,
};
use kuberaft_core::membership::AdminRequest;
use kuberaft_runtime::driver::{Change, Configuration, Member, NewMember, ReplicaStatus};
use kuberaft_types::NodeId;
use tokio::time::Instant;

use super::json::{json, parse, read_json};
use super::problem::ProblemKinds;
use super::query::{Parameters, decode_key};
use super::status::leader_report;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::service::Service;

/// Longest body of an administrator's request: a few names.
const BODY_BYTES_MAX: usize = 64 << 10;

/// `GET /v1/members`.
pub(super) fn list(service: &Service, request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    Ok(json(&report(service, &service.handle()?.status())))
}

fn report(service: &Service, status: &ReplicaStatus) -> MembersReport {
    let Configuration { voters, learners, .. } = &*status.configuration;
    let details = |members: &std::collections::BTreeMap<NodeId, Member>| {
        let mut details: Vec<_> =
            members.iter().map(|(id, member)| detail(service, status, *id, member)).collect();
        details.sort_by(|a, b| a.name.cmp(&b.name));
        details
    };
    MembersReport {
        configuration_index: status.configuration_index,
        joint: status.configuration.is_joint(),
        leader: status.leader.map(|leader| leader_report(service, status, leader)),
        voters: details(voters),
        learners: details(learners),
    }
}

fn detail(service: &Service, status: &ReplicaStatus, id: NodeId, member: &Member) -> MemberDetail {
    let last = status.last_log_index;
    // The leader itself is not among its peers.
    let leads = status.leader == Some(status.node_id) && id == status.node_id;
    let peer = status.peers.iter().find(|peer| peer.id == id).map(|peer| (peer.match_index, peer.silent_for));
    let seen = peer.or_else(|| leads.then_some((last, std::time::Duration::ZERO)));
    MemberDetail {
        node_id: id,
        name: member.name.clone(),
        client_addr: service.find(status, id).and_then(|peer| peer.client_addr),
        peer_addr: member.peer_addr.clone(),
        stays_learner: member.stays_learner,
        match_index: seen.map(|(index, _)| index),
        // A new leader has index 0 for each member until that responds, whatever its log holds.
        lag_entries: seen.filter(|(index, _)| index.0 > 0).map(|(index, _)| last.0.saturating_sub(index.0)),
        silent_ms: seen.map(|(_, silent)| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
    }
}

/// `POST /v1/members`.
pub(super) async fn add(call: &Call, request: Request) -> HttpResult {
    let Parameters { timeout, expected, .. } =
        Parameters::parse(request.uri().query(), &["timeout", "expected"])?;
    let ReceivedBody { bytes: body, deadline, .. } =
        read_json(call, request, BODY_BYTES_MAX, call.time(timeout)).await?;
    let MemberToAdd { node_id: id, name, peer_addr, stays_learner } = parse(&body)?;
    call.permit.describe_change(|| {
        format!("add member {name} ({id}) at {}", peer_addr.as_deref().unwrap_or("its name"))
    });
    let new = NewMember { id, name, peer_addr, stays_learner };
    let change = Change { add: vec![new], ..Change::default() };
    carry_out(&call.service, AdminRequest::Change { change, expected }, deadline).await
}

/// `DELETE /v1/members/{id}`, `POST /v1/members/{id}/promote` and `POST /v1/members/{id}/demote`.
pub(super) async fn change(call: &Call, request: Request) -> HttpResult {
    let Parameters { timeout, expected, .. } =
        Parameters::parse(request.uri().query(), &["timeout", "expected"])?;
    let path = request.uri().path().strip_prefix(MEMBERS_PREFIX).unwrap_or_default();
    let (member, action) = path.split_once('/').unwrap_or((path, ""));
    let member = decode_key(member)?;
    let member = std::str::from_utf8(&member).map_err(|_| Problem::bad_request("the path is not UTF-8"))?;
    let ids = vec![call.service.members.resolve(member)?];
    call.permit
        .describe_change(|| format!("{} member {member}", if action.is_empty() { "remove" } else { action }));
    let change = match (request.method(), action) {
        (&Method::DELETE, "") => Change { remove: ids, ..Change::default() },
        (&Method::POST, "promote") => Change { promote: ids, ..Change::default() },
        (&Method::POST, "demote") => Change { demote: ids, ..Change::default() },
        _ => return Err(Problem::method_not_allowed()),
    };
    let deadline = call.time(timeout).deadline();
    carry_out(&call.service, AdminRequest::Change { change, expected }, deadline).await
}

/// `POST /v1/leader/transfer`.
pub(super) async fn transfer(call: &Call, request: Request) -> HttpResult {
    let Parameters { timeout, .. } = Parameters::parse(request.uri().query(), &["timeout"])?;
    let ReceivedBody { bytes: body, deadline, .. } =
        read_json(call, request, BODY_BYTES_MAX, call.time(timeout)).await?;
    let TransferTo { to } = if body.is_empty() { TransferTo::default() } else { parse(&body)? };
    call.permit
        .describe_change(|| format!("transfer leadership to {}", to.as_deref().unwrap_or("any voter")));
    let to = to.map(|member| call.service.members.resolve(&member)).transpose()?;
    carry_out(&call.service, AdminRequest::Transfer { to }, deadline).await
}

/// `POST /v1/upgrade/finalize`.
pub(super) async fn finalize(call: &Call, request: Request) -> HttpResult {
    let Parameters { timeout, .. } = Parameters::parse(request.uri().query(), &["timeout"])?;
    call.permit.describe_change(|| "finalize the upgrade".to_owned());
    let index = call.service.members.finalize_upgrade(call.time(timeout).deadline()).await?;
    Ok(json(&ChangeResult { index }))
}

async fn carry_out(service: &Service, request: AdminRequest, deadline: Instant) -> HttpResult {
    Ok(json(&ChangeResult { index: service.members.change_cluster(request, deadline).await? }))
}
