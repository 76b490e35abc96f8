//! `GET /metrics`.

use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::IntoResponse;

use super::problem::ProblemKinds;
use super::{Call, HttpResult, Problem, etcd_metrics};
use crate::driver::internal::{ElectionCause, InternalHandle};
use crate::driver::{Handle, unix_ms};
use crate::metrics::internal::ClusterMetrics;
use crate::service::Service;

// Each list has beginnings of names.
const OF_TENANTS: &[&str] = &["kuberaft_tenant_"];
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
    let mut text = Vec::new();
    for part in [call.service.metrics.render(), of_cluster(&call.service).render()] {
        text.extend(part.map_err(|error| Problem::internal(error.to_string()))?);
    }
    text.extend(call.service.ledger.render_metrics().into_bytes());
    text.extend(etcd_metrics::render(&call.service).map_err(Problem::internal)?);
    if is_client_port && !call.service.access().may_see_tenants(&call.permit) {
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
    let groups: [(bool, &[&str]); 7] = [
        (has_run, OF_REPLICA),
        (service.local().check_state().is_ok(), OF_STATE),
        (service.local().has_caught_up(), OF_PROGRESS),
        (metrics.raft_term.get() > 0, &["kuberaft_raft_term"]),
        (metrics.storage_bytes.get() > 0, &["kuberaft_storage_bytes"]),
        (metrics.kv_quota_bytes.get() > 0, &["kuberaft_kv_quota_bytes"]),
        (metrics.kv_memory_quota_bytes.get() > 0, &["kuberaft_kv_memory_quota_bytes"]),
    ];
    groups.into_iter().filter(|(is_known, _)| !is_known).flat_map(|(_, names)| names).copied().collect()
}

fn of_cluster(service: &Service) -> ClusterMetrics {
    const NO_LABELS: &[&str] = &[];
    let metrics = ClusterMetrics::new();
    let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
    let health = service.health().report(service.handle().ok().map(Handle::status).as_ref());
    metrics.health_state.with_label_values(&[&health.state]).set(1);
    for finding in &health.findings {
        let labels = [&finding.code, finding.severity.as_str(), &finding.subject, &finding.summary];
        metrics.health_finding.with_label_values(&labels).set(1);
    }
    if let Ok(replica) = service.handle() {
        let repairs = &service.oversight.state().repairs;
        for kind in kuberaft_core::internal::RepairKind::ALL {
            metrics.repairs_total.with_label_values(&[kind.as_str()]).inc_by(repairs.total(kind));
        }
        metrics
            .damaged_values
            .with_label_values::<&str>(&[])
            .set(i64::try_from(replica.damaged_values()).unwrap_or(i64::MAX));
    }
    if let Some(elections) = &service.oversight.state().facts.elections {
        for cause in ElectionCause::ALL {
            metrics.elections_total.with_label_values(&[cause.as_str()]);
        }
        for (cause, count) in elections.totals() {
            metrics.elections_total.with_label_values(&[cause]).inc_by(count);
        }
        for election in elections.latest() {
            let labels = [&election.term.to_string(), &election.from, &election.to, &election.cause];
            metrics.election_timestamp_seconds.with_label_values(&labels).set(seconds(election.unix_ms));
            if let Some(ms) = election.leaderless_ms {
                metrics.election_leaderless_seconds.with_label_values(&labels).set(seconds(ms));
            }
        }
    }
    if service.local().has_caught_up()
        && let (Some(status), Some(rollback)) = service.members().status_and_rollback()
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
