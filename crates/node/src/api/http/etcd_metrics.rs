//! Metrics once more, under the names by which etcd's dashboards and alerts look for them.

use std::fmt::Write as _;

use kuberaft_platform::metrics::{Metrics, Scrape};
use kuberaft_runtime::driver::ReplicaStatus;

use crate::service::Service;

/// A metric, etcd's name for it, and etcd's name for the label `peer`.
const ALIASES: &[(&str, &str, &str)] = &[
    ("kuberaft_raft_has_leader", "etcd_server_has_leader", ""),
    ("kuberaft_raft_is_leader", "etcd_server_is_leader", ""),
    ("kuberaft_raft_leader_changes_total", "etcd_server_leader_changes_seen_total", ""),
    ("kuberaft_raft_commit_index", "etcd_server_proposals_committed_total", ""),
    ("kuberaft_raft_applied_index", "etcd_server_proposals_applied_total", ""),
    ("kuberaft_raft_proposals_pending", "etcd_server_proposals_pending", ""),
    ("kuberaft_raft_peer_send_failures_total", "etcd_network_peer_sent_failures_total", "To"),
    ("kuberaft_storage_flush_duration_seconds", "etcd_disk_wal_fsync_duration_seconds", ""),
    ("kuberaft_raft_apply_duration_seconds", "etcd_server_apply_duration_seconds", ""),
    ("kuberaft_raft_snapshots_sent_total", "etcd_network_snapshot_send_success", ""),
    ("kuberaft_raft_snapshots_received_total", "etcd_network_snapshot_receive_success", ""),
    ("kuberaft_kv_compact_revision", "etcd_debugging_mvcc_compact_revision", ""),
    ("process_open_fds", "os_fd_used", ""),
    ("process_max_fds", "os_fd_limit", ""),
    ("kuberaft_kv_keys", "etcd_debugging_mvcc_keys_total", ""),
    ("kuberaft_kv_watchers", "etcd_debugging_mvcc_watcher_total", ""),
];

/// In Prometheus' text format.
pub(super) fn render(
    service: &Service,
    scrape: Scrape,
    status: Option<&ReplicaStatus>,
) -> Result<Vec<u8>, String> {
    let metrics = &service.metrics;
    let mut text = String::new();
    let mut add = |name: &str, labels: &str, kind: &str, value: &dyn std::fmt::Display| {
        let head = format!("# TYPE {name} {kind}\n");
        let head = if text.contains(&head) { "" } else { &head };
        let _ = writeln!(text, "{head}{name}{labels} {value}");
    };
    let version = format!("{{server_version=\"{}\"}}", service.settings.etcd_version);
    add("etcd_server_version", &version, "gauge", &1);
    let (minor, _patch) = service.settings.etcd_version.rsplit_once('.').unwrap_or_default();
    add("etcd_cluster_version", &format!("{{cluster_version=\"{minor}\"}}"), "gauge", &1);
    if let Some((replica, status)) = service.handle().ok().zip(status) {
        add("etcd_debugging_mvcc_current_revision", "", "gauge", &replica.summary().revision);
        let (own, members) = (status.node_id, status.configuration.members());
        let pair = |remote: u64| format!("{{Local=\"{:x}\",Remote=\"{remote:x}\"}}", own.0);
        for id in members.keys() {
            add("etcd_network_known_peers", &pair(id.0), "gauge", &1);
        }
        for id in members.keys().filter(|id| **id != own) {
            let is_connected =
                service.members.connected_for.as_ref().is_some_and(|connected| connected(*id).is_some());
            add("etcd_network_active_peers", &pair(id.0), "gauge", &u8::from(is_connected));
        }
        add(
            "etcd_server_snapshot_apply_in_progress_total",
            "",
            "gauge",
            &u8::from(replica.store().is_none()),
        );
        add("etcd_server_id", &format!("{{server_id=\"{:x}\"}}", status.node_id.0), "gauge", &1);
        add(
            "etcd_server_is_learner",
            "",
            "gauge",
            &u8::from(status.configuration.is_learner(status.node_id)),
        );
    }
    let size = metrics.kv_bytes.get() + metrics.kv_history_bytes.get();
    add("etcd_mvcc_db_total_size_in_bytes", "", "gauge", &size);
    add("etcd_mvcc_db_total_size_in_use_in_bytes", "", "gauge", &size);
    add(
        "etcd_server_proposals_failed_total",
        "",
        "counter",
        &Metrics::total(&metrics.raft_proposals_failed_total),
    );
    // Before a leader has set the quota, alerts would divide by zero.
    if let quota @ 1.. = metrics.kv_quota_bytes.get() {
        add("etcd_server_quota_backend_bytes", "", "gauge", &quota);
    }
    let aliases = scrape.render_as(ALIASES).map_err(|error| error.to_string())?;
    Ok([aliases, text.into_bytes()].concat())
}
