//! What this node knows of itself and of its cluster.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use kuberaft_client::client::internal::StatusExtras;
use kuberaft_client::client::wire::{
    AlarmEntry, AlarmsReport, LeaderReport, MemberReport, StatusReport, StoreUsage,
};
use kuberaft_core::health::Ailment;
use kuberaft_runtime::driver::{Handle, Member, ReplicaStatus, SupervisedReplica};
use kuberaft_types::internal::HealthReport;
use kuberaft_types::{FeatureLevel, LogIndex, NodeId, Revision, Term};
use serde::Serialize;

use super::json::json;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};
use crate::service::{Alarm, ReasonCode, RequestError, Service};

/// `GET /v1/status`.
pub(super) fn status(service: &Service, request: &Request) -> HttpResult {
    #[derive(Serialize)]
    struct FullStatus {
        #[serde(flatten)]
        status: StatusReport,
        #[serde(flatten)]
        extras: StatusExtras,
    }
    Parameters::parse(request.uri().query(), &[])?;
    let (metrics, mut usage) = (&service.metrics, StoreUsage::default());
    [usage.keys, usage.bytes, usage.history_bytes, usage.quota_bytes] =
        [&metrics.kv_keys, &metrics.kv_bytes, &metrics.kv_history_bytes, &metrics.kv_quota_bytes]
            .map(|gauge| gauge.get().unsigned_abs());
    let (replica, rollback) = service.members.status_and_rollback();
    let (status, _, health) = report(service, replica.as_ref());
    let extras = StatusExtras {
        usage: Some(usage),
        quota: service.health.fuller_quota(),
        health: Some(health),
        rollback,
        awaits_auth: service.access.awaits_auth(),
        notes_exposed_clients: service.access.prepares_closing(),
    };
    Ok(json(&FullStatus { status, extras }))
}

/// `GET /v1/alarms`.
pub(super) fn alarms(service: &Service, request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    let entry = |Alarm { name, member, detail }| AlarmEntry { name: name.into(), member, detail };
    Ok(json(&AlarmsReport { alarms: service.alarms().into_iter().map(entry).collect() }))
}

/// `GET /readyz`: whether requests should be sent here.
pub(super) fn readyz(service: &Service, request: &Request) -> Response<Body> {
    let status = service.handle().ok().map(Handle::status);
    let checks = [
        (SERIALIZABLE_READ, service.own_reasons(status.as_ref())),
        (LINEARIZABLE_READ, service.cluster_reasons(status.as_ref())),
    ];
    probe(request, &checks)
}

/// `GET /livez`: whether every thread of the process turns. A restart helps against what it names.
pub(super) fn livez(service: &Service, request: &Request) -> Response<Body> {
    probe(request, &[(SERIALIZABLE_READ, service.troubles())])
}

/// `GET /readyz/NAME` and `GET /livez/NAME`: one of etcd's checks.
pub(super) fn check(service: &Service, request: &Request) -> HttpResult {
    let status = service.handle().ok().map(Handle::status);
    let reason = |is_so: bool, why: &str| Vec::from_iter(is_so.then(|| why.to_owned()));
    let (kind, name) = request.uri().path().rsplit_once('/').unwrap_or_default();
    let reasons = match (kind, name) {
        ("/livez", SERIALIZABLE_READ) => service.troubles(),
        ("/readyz", SERIALIZABLE_READ) => service.own_reasons(status.as_ref()),
        ("/readyz", LINEARIZABLE_READ) => service.reasons(status.as_ref()),
        ("/readyz", "data_corruption") => reason(
            service.handle().is_ok_and(|replica| SupervisedReplica(replica).damage().state_differs),
            "the state differs from another member's",
        ),
        ("/readyz", "non_learner") => {
            let is_voter = status.is_some_and(|status| status.configuration.is_voter(status.node_id));
            reason(!is_voter || service.local.awaits_promotion(), "this node is not a voter")
        }
        _ => return Err(Problem::not_found("no such check")),
    };
    Ok(probe(request, &[(name, reasons)]))
}

/// Checks have the names of etcd's.
const SERIALIZABLE_READ: &str = "serializable_read";
const LINEARIZABLE_READ: &str = "linearizable_read";

/// `GET /version`: that of the etcd whose API this is, for programs that look for one.
pub(super) fn version(service: &Service) -> Response<Body> {
    let version = &service.settings.etcd_version;
    json(&serde_json::json!({"etcdserver": version, "etcdcluster": version, "storage": version}))
}

/// `GET /health`, as etcd has it: whether there is no alarm, a leader confirms a read, and the node is ready.
/// `?exclude=NOSPACE` looks over that alarm, and `?serializable=true` asks only whether stale reads are served, as a liveness
/// probe needs it. Other parameters of probes are not looked at.
pub(super) async fn health(call: &Call, request: Request) -> HttpResult {
    let query = request.uri().query().unwrap_or_default();
    let has = |wanted: &str| query.split('&').any(|parameter| parameter == wanted);
    // A liveness probe must not restart a follower because its source is away.
    let excluded = |alarm: &Alarm| {
        has(&format!("exclude={}", alarm.name)) || alarm.name == "FOLLOW" && has("serializable=true")
    };
    let alarm = call.service.alarms().into_iter().find(|alarm| !excluded(alarm));
    let failure = |error: RequestError| format!("RANGE ERROR:{}", error.detail);
    let unfit = call.service.oversight.state().remedies.unfit.map_or("", Ailment::as_reason);
    let reason = match alarm {
        Some(alarm) => format!("ALARM {}", alarm.name),
        None if has("serializable=true") => {
            call.service.local.check_state().err().map_or_else(String::new, failure)
        }
        None if !call.service.health.has_leader() => "RAFT NO LEADER".into(),
        None if !unfit.is_empty() => unfit.into(),
        None => {
            let read = tokio::select! {
                read = call.service.local.read_barrier(call.time(None).deadline()) => read,
                error = call.service.oversight.unfit() => Err(error),
            };
            read.map_or_else(failure, |()| call.service.health.reasons_now().join("; "))
        }
    };
    let is_healthy = reason.is_empty();
    let checks =
        if is_healthy { &call.service.metrics.health_success } else { &call.service.metrics.health_failures };
    checks.inc();
    let mut response = json(&serde_json::json!({"health": is_healthy.to_string(), "reason": reason}));
    if !is_healthy {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

/// Answers a probe by its checks, each with what is wrong. As with etcd, `?verbose` names them all, and `?exclude=` leaves one
/// out. Other parameters of probes are not looked at.
fn probe(request: &Request, checks: &[(&str, Vec<String>)]) -> Response<Body> {
    let query = request.uri().query().unwrap_or_default();
    let has = |wanted: &str| query.split('&').any(|parameter| parameter == wanted);
    let checks = checks.iter().filter(|(name, _)| !has(&format!("exclude={name}")));
    let (mut text, mut is_fine) = (String::new(), true);
    for (name, reasons) in checks {
        is_fine &= reasons.is_empty();
        if !has("verbose") && !has("verbose=true") {
            text.extend(reasons.iter().flat_map(|reason| [reason, "\n"]));
        } else if reasons.is_empty() {
            text.extend(["[+]", name, " ok\n"]);
        } else {
            text.extend(["[-]", name, " failed: ", &reasons.join("; "), "\n"]);
        }
    }
    if is_fine {
        return (text + "ok\n").into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
}

/// Returns the status, the code of each of its reasons, and the cluster's health.
pub(super) fn report(
    service: &Service,
    status: Option<&ReplicaStatus>,
) -> (StatusReport, Vec<Option<ReasonCode>>, HealthReport) {
    let replica = service.handle().ok();
    let obstacles = service.health.coded_reasons(status);
    let health = service.health.report(status);
    let healthy = obstacles.is_empty();
    let alarms = service.health.coded_alarms().map(|(alarm, code)| (alarm.detail, Some(code)));
    let mentioned = service.mentioned().map(|text| (text, None));
    let (reasons, codes) = obstacles.into_iter().chain(alarms).chain(mentioned).unzip();
    let mut report = StatusReport {
        cluster_id: None,
        node_id: service.node_id(),
        name: service.node.name.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        feature_level: service.settings.feature_level,
        cluster_feature_level: FeatureLevel(0),
        role: "follower".into(),
        term: Term(0),
        leader: None,
        commit_index: LogIndex(0),
        applied_index: LogIndex(0),
        last_log_index: LogIndex(0),
        snapshot_index: LogIndex(u64::try_from(service.metrics.raft_snapshot_index.get()).unwrap_or(0)),
        revision: Revision(0),
        state_hash: format!("{:016x}", 0),
        voters: Vec::new(),
        learners: Vec::new(),
        healthy,
        reasons,
    };
    if let Some(status) = status {
        report.cluster_id = Some(status.cluster_id);
        report.node_id = Some(status.node_id);
        report.role = status.role.as_str().into();
        report.term = status.term;
        report.cluster_feature_level = status.configuration.feature_level;
        report.commit_index = status.commit_index;
        report.applied_index = status.applied_index;
        report.last_log_index = status.last_log_index;
        report.leader = status.leader.map(|leader| leader_report(service, status, leader));
        report.voters = members(service, status, &status.configuration.voters);
        report.learners = members(service, status, &status.configuration.learners);
    }
    // The core learns of an applied batch later. Whoever compares members needs the index, revision and digest of one moment.
    if let Some(stamp) = replica.and_then(Handle::applied_stamp) {
        report.applied_index = stamp.index;
        report.commit_index = report.commit_index.max(stamp.index);
        report.last_log_index = report.last_log_index.max(stamp.index);
        report.revision = stamp.revision;
        report.state_hash = format!("{:016x}", stamp.digest.value);
    } else if let Some(replica) = replica {
        let store = replica.summary();
        report.revision = store.revision;
        report.state_hash = format!("{:016x}", store.hash);
    }
    (report, codes, health)
}

fn members(
    service: &Service,
    status: &ReplicaStatus,
    members: &BTreeMap<NodeId, Member>,
) -> Vec<MemberReport> {
    let mut members: Vec<MemberReport> = members
        .iter()
        .map(|(node_id, member)| MemberReport {
            node_id: *node_id,
            name: member.name.clone(),
            client_addr: service.find(status, *node_id).and_then(|peer| peer.client_addr),
        })
        .collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

pub(super) fn leader_report(service: &Service, status: &ReplicaStatus, node_id: NodeId) -> LeaderReport {
    let member = status.configuration.member(node_id);
    let (name, client_addr) =
        service.find(status, node_id).map_or((None, None), |peer| (Some(peer.name), peer.client_addr));
    LeaderReport { node_id, name: member.map(|member| member.name.clone()).or(name), client_addr }
}
