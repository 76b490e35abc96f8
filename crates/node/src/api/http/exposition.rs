//! `GET /metrics`.

use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::IntoResponse;
use kuberaft_client::client::internal::ElectionsReport;
use kuberaft_platform::metrics::{ClusterMetrics, Scrape};
use kuberaft_runtime::driver::{Handle, ReplicaStatus, RoleName, unix_ms};
use kuberaft_types::internal::HealthReport;

use super::problem::ProblemKinds;
use super::{Call, HttpResult, Problem, elections, etcd_metrics};
use crate::service::Service;

// Each list has beginnings of names.
const OF_TENANTS: &[&str] = &["kuberaft_tenant_"];
const OF_LEADER: &[&str] = &["kuberaft_raft_peer_lag_entries", "kuberaft_raft_peer_rtt_seconds"];
const OF_REPLICA: &[&str] = &[
    "kuberaft_raft_differing_members",
    "kuberaft_raft_election_timeout_seconds",
    "kuberaft_raft_failure_tolerance",
    "kuberaft_raft_leader_last_contact_seconds",
    "kuberaft_raft_term",
    "kuberaft_storage_free_bytes",
    "kuberaft_storage_held_bytes",
    "kuberaft_storage_value_cache_",
];
const OF_STATE: &[&str] = &[
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_keys_total",
    "etcd_mvcc_db_total_size_",
    "kuberaft_auth_enabled",
    "kuberaft_follow_lag_",
    "kuberaft_follow_phase",
    "kuberaft_follow_verified_revision",
    "kuberaft_kv_bytes",
    "kuberaft_kv_compact_revision",
    "kuberaft_kv_history_bytes",
    "kuberaft_kv_keys",
    "kuberaft_kv_leases",
    "kuberaft_kv_memory_bytes",
    "kuberaft_raft_learners",
    "kuberaft_raft_snapshot_index",
    "kuberaft_raft_voters",
    "kuberaft_tenant_",
];
/// After a restart these begin below their last value, which `rate` would take for the reset of a counter.
const OF_PROGRESS: &[&str] = &[
    "etcd_debugging_mvcc_current_revision",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "kuberaft_raft_applied_index",
    "kuberaft_raft_commit_index",
    "kuberaft_raft_last_log_index",
];

pub(super) fn metrics(call: &Call, is_client_port: bool) -> HttpResult {
    // Decided first: what is known now is known while the text is rendered.
    let mut withheld = unknown(&call.service);
    call.service.measure_memory();
    call.service.measure_access();
    // The record is read before the status, so that it has no election of a later term.
    let state = call.service.oversight.state();
    let status = call.service.handle().ok().map(Handle::status);
    let status = status.as_ref();
    let health = call.service.health.report(status);
    let mut scrape = Scrape::of(&call.service.metrics);
    withheld.extend(show_one_moment(&mut scrape, status, &health));
    let cluster = of_cluster(&call.service, &health);
    // A counter that has fallen would look like a reset.
    if state.facts.are_elections_compared {
        show_elections(&cluster, &elections::report(&state, status));
    }
    let mut text = Vec::new();
    for part in [scrape.render(), cluster.render()] {
        text.extend(part.map_err(|error| Problem::internal(error.to_string()))?);
    }
    text.extend(call.service.ledger.render_metrics().into_bytes());
    text.extend(etcd_metrics::render(&call.service, scrape, status).map_err(Problem::internal)?);
    if is_client_port && !call.service.access.may_see_tenants(&call.permit) {
        withheld.extend(OF_TENANTS);
    }
    // All ports share one registry. A label's line breaks are escaped, so each series is one line.
    let is_shown = |line: &&[u8]| !withheld.iter().any(|name| line.starts_with(name.as_bytes()));
    let text = text.split_inclusive(|byte| *byte == b'\n').filter(is_shown).collect::<Vec<_>>().concat();
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    Ok(([(header::CONTENT_TYPE, kind)], text).into_response())
}

/// Returns the gauges whose values this member does not know yet.
fn unknown(service: &Service) -> Vec<&'static str> {
    let metrics = &service.metrics;
    // The core sets it at the end of its first turn.
    let has_run = metrics.raft_election_timeout_seconds.get() > 0.0;
    let groups: [(bool, &[&str]); 6] = [
        (has_run, OF_REPLICA),
        (service.local.check_state().is_ok(), OF_STATE),
        (service.local.has_caught_up(), OF_PROGRESS),
        (metrics.storage_bytes.get() > 0, &["kuberaft_storage_bytes"]),
        (metrics.kv_quota_bytes.get() > 0, &["kuberaft_kv_quota_bytes"]),
        (metrics.kv_memory_quota_bytes.get() > 0, &["kuberaft_kv_memory_quota_bytes"]),
    ];
    groups.into_iter().filter(|(is_known, _)| !is_known).flat_map(|(_, names)| names).copied().collect()
}

/// Takes the gauges of consensus from one status. The core sets them one by one while they are read, so a leader that learns of
/// its successor could show the new term with its old role. Returns those that have no value in this status.
fn show_one_moment(
    scrape: &mut Scrape,
    status: Option<&ReplicaStatus>,
    health: &HealthReport,
) -> Vec<&'static str> {
    let role = status.map_or(RoleName::Follower, |status| status.role);
    let leads = role == RoleName::Leader;
    let of_status = |value: fn(&ReplicaStatus) -> u64| status.map_or(0, value);
    let term = of_status(|status| status.term.0);
    // Followers report 0, so that the maximum over the members is the leader's figure.
    let tolerance = health.failure_tolerance.filter(|_| leads).unwrap_or(0);
    for (name, value) in [
        ("kuberaft_raft_term", term),
        ("kuberaft_raft_is_leader", leads.into()),
        ("kuberaft_raft_has_leader", of_status(|status| status.leader.is_some().into())),
        ("kuberaft_raft_failure_tolerance", tolerance as u64),
        ("kuberaft_raft_voters", of_status(|status| status.configuration.voters.len() as u64)),
        ("kuberaft_raft_learners", of_status(|status| status.configuration.learners.len() as u64)),
        ("kuberaft_raft_last_log_index", of_status(|status| status.last_log_index.0)),
        ("kuberaft_raft_commit_index", of_status(|status| status.commit_index.0)),
        ("kuberaft_raft_applied_index", of_status(|status| status.applied_index.0)),
    ] {
        scrape.set(name, |_| value);
    }
    scrape.set("kuberaft_raft_role", |name| (name == role.as_str()).into());
    let mut withheld = if leads { Vec::new() } else { OF_LEADER.to_vec() };
    withheld.extend((term == 0).then_some("kuberaft_raft_term"));
    withheld
}

fn show_elections(metrics: &ClusterMetrics, record: &ElectionsReport) {
    let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
    for (cause, count) in &record.totals {
        metrics.elections_total.with_label_values(&[cause]).inc_by(*count);
    }
    for election in &record.elections {
        let term = election.term.to_string();
        let labels =
            [term.as_str(), election.from.as_deref().unwrap_or_default(), &election.to, &election.cause];
        metrics.election_timestamp_seconds.with_label_values(&labels).set(seconds(election.time_ms));
        if let Some(ms) = election.leaderless_ms {
            metrics.election_leaderless_seconds.with_label_values(&labels).set(seconds(ms));
        }
    }
}

fn of_cluster(service: &Service, health: &HealthReport) -> ClusterMetrics {
    const NO_LABELS: &[&str] = &[];
    let metrics = ClusterMetrics::new();
    metrics.health_state.with_label_values(&[&health.state]).set(1);
    for finding in &health.findings {
        let labels = [&finding.code, finding.severity.as_str(), &finding.subject, &finding.summary];
        metrics.health_finding.with_label_values(&labels).set(1);
    }
    if let Ok(replica) = service.handle() {
        let repairs = &service.oversight.state().repairs;
        for kind in kuberaft_core::health::RepairKind::ALL {
            metrics.repairs_total.with_label_values(&[kind.as_str()]).inc_by(repairs.total(kind));
        }
        metrics
            .damaged_values
            .with_label_values::<&str>(&[])
            .set(i64::try_from(replica.damaged_values()).unwrap_or(i64::MAX));
    }
    if service.local.has_caught_up()
        && let (Some(status), Some(rollback)) = service.members.status_and_rollback()
    {
        let gauge = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        metrics.feature_level.with_label_values(NO_LABELS).set(gauge(status.configuration.feature_level.0));
        metrics.rollback_possible.with_label_values(NO_LABELS).set(rollback.possible.into());
        if let Some(left_s) = rollback.finalizes_in_s {
            metrics
                .finalize_timestamp_seconds
                .with_label_values(NO_LABELS)
                .set(gauge(unix_ms() / 1000 + left_s));
        }
    }
    metrics
}
