//! A few metrics once more, under the names by which tools for etcd look for them.

use std::fmt::Write as _;

use crate::service::Service;

/// In Prometheus' text format.
pub(super) fn render(service: &Service) -> String {
    let metrics = &service.metrics;
    let (keys, history) = (metrics.kv_bytes.get(), metrics.kv_history_bytes.get());
    let version = format!("{{server_version=\"{}\"}}", service.settings.etcd_version);
    let changes = i64::try_from(metrics.raft_leader_changes_total.get()).unwrap_or(i64::MAX);
    let values = [
        ("etcd_server_has_leader", "gauge", "", metrics.raft_has_leader.get()),
        ("etcd_server_is_leader", "gauge", "", metrics.raft_is_leader.get()),
        ("etcd_server_leader_changes_seen_total", "counter", "", changes),
        ("etcd_server_version", "gauge", &version, 1),
        ("etcd_mvcc_db_total_size_in_bytes", "gauge", "", keys + history),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge", "", keys + history),
    ];
    let mut text = String::new();
    for (name, kind, labels, value) in values {
        let _ = writeln!(text, "# TYPE {name} {kind}\n{name}{labels} {value}");
    }
    text
}
