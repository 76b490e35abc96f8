//! Every metric, in one struct that is handed to all that count. Simulated nodes must not share counters,
//! so nothing here is static.

mod scrape;

use std::ops::{Deref, DerefMut};
use std::time::Instant;

use prometheus::{
    Counter, CounterVec, Encoder, Gauge, GaugeVec, HistogramOpts, HistogramVec, IntGaugeVec, Opts, Registry,
    TextEncoder,
};
/// Handles that other modules resolve once and keep; prometheus itself is used only here.
pub use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};

/// Durations from 50 µs to 13 s, doubling.
const DURATION_BUCKETS_S: [f64; 18] = [
    0.000_05, 0.000_1, 0.000_2, 0.000_4, 0.000_8, 0.001_6, 0.003_2, 0.006_4, 0.012_8, 0.025_6, 0.051_2,
    0.102_4, 0.204_8, 0.409_6, 0.819_2, 1.638_4, 3.276_8, 13.107_2,
];

/// Counts from 1 to 4096, doubling.
const COUNT_BUCKETS: [f64; 13] =
    [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 2048.0, 4096.0];

macro_rules! metrics {
    ($(#[$about:meta])* struct $type:ident; $( $(#[$doc:meta])* $field:ident : $kind:ident = $name:literal, $help:literal $(, [$($label:literal),+])? ; )+) => {
        $(#[$about])*
        #[derive(Clone)]
        pub struct $type {
            registry: Registry,
            $( $(#[$doc])* #[doc = $help] pub $field: $kind, )+
        }

        impl $type {
            /// Name, kind, labels and meaning of each metric, in the order above.
            #[cfg(test)]
            const DESCRIPTIONS: &[(&str, &str, &[&str], &str)] =
                &[$( ($name, stringify!($kind), &[$($($label),+)?], $help) ),+];

            /// Registers every metric in a registry of its own.
            ///
            /// # Panics
            /// Never in practice: names are checked by the tests.
            #[must_use]
            pub fn new() -> Self {
                let registry = Registry::new();
                $(
                    let $field = <$kind as Make>::make($name, $help, &[$($($label),+)?]);
                    registry.register(Box::new($field.clone())).expect("metric names are unique");
                )+
                Self { registry, $($field),+ }
            }

            /// The text exposition of all metrics, those of the process included.
            ///
            /// # Errors
            /// A metric that cannot be encoded.
            pub fn render(&self) -> Result<Vec<u8>, prometheus::Error> {
                let mut text = Vec::new();
                TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
                Ok(text)
            }
        }

        impl Default for $type {
            fn default() -> Self {
                Self::new()
            }
        }
    };
}

metrics! {
    /// All metrics of one node. Field names are the metric names without the `kuberaft_` prefix.
    struct Metrics;
    raft_term: IntGauge = "kuberaft_raft_term", "Current term";
    raft_role: IntGaugeVec = "kuberaft_raft_role", "1 for this node's current role, 0 for the others", ["role"];
    raft_is_leader: IntGauge = "kuberaft_raft_is_leader", "1 while this node is the leader";
    raft_has_leader: IntGauge = "kuberaft_raft_has_leader", "1 while this node knows a leader";
    raft_leader_changes_total: IntCounter = "kuberaft_raft_leader_changes_total", "Leader changes seen by this node";
    raft_elections_started_total: IntCounter = "kuberaft_raft_elections_started_total", "Elections started by this node";
    raft_elections_won_total: IntCounter = "kuberaft_raft_elections_won_total", "Elections won by this node";
    raft_prevotes_total: IntCounterVec = "kuberaft_raft_prevotes_total", "Pre-vote requests handled, by outcome", ["outcome"];
    raft_votes_total: IntCounterVec = "kuberaft_raft_votes_total", "Vote requests handled, by outcome", ["outcome"];
    raft_commit_index: IntGauge = "kuberaft_raft_commit_index", "Latest index known to be committed";
    raft_applied_index: IntGauge = "kuberaft_raft_applied_index", "Latest index applied to the state machine";
    raft_last_log_index: IntGauge = "kuberaft_raft_last_log_index", "Last index of the log";
    raft_snapshot_index: IntGauge = "kuberaft_raft_snapshot_index", "Latest index covered by the durable checkpoint";
    raft_snapshots_sent_total: IntCounter = "kuberaft_raft_snapshots_sent_total", "Snapshots sent to peers in full";
    raft_snapshots_received_total: IntCounter = "kuberaft_raft_snapshots_received_total", "Snapshots received in full";
    raft_snapshots_refused_total: IntCounter = "kuberaft_raft_snapshots_refused_total", "Snapshots rejected, or discarded mid-transfer, for lack of disk space";
    raft_snapshot_bytes_total: IntCounterVec = "kuberaft_raft_snapshot_bytes_total", "Snapshot payload bytes sent or received", ["direction"];
    raft_messages_ignored_total: IntCounterVec = "kuberaft_raft_messages_ignored_total", "Seconds in which this node ignored messages that a correct peer would not send to it, by reason", ["why"];
    raft_messages_refused_total: IntCounterVec = "kuberaft_raft_messages_refused_total", "Peer streams closed because of a malformed message", ["peer"];
    raft_proposals_pending: IntGauge = "kuberaft_raft_proposals_pending", "Writes on this node that are waiting for their outcome";
    raft_proposals_failed_total: IntCounterVec = "kuberaft_raft_proposals_failed_total", "Writes that were rejected or whose outcome is unknown, by reason", ["reason"];
    raft_commit_duration_seconds: Histogram = "kuberaft_raft_commit_duration_seconds", "Time from append on the leader to commit";
    raft_apply_duration_seconds: Histogram = "kuberaft_raft_apply_duration_seconds", "Time to apply one batch";
    storage_flush_duration_seconds: Histogram = "kuberaft_storage_flush_duration_seconds", "Time for one write and fdatasync of the log";
    storage_flush_entries: Histogram = "kuberaft_storage_flush_entries", "Entries made durable by one flush";
    storage_bytes: IntGauge = "kuberaft_storage_bytes", "Size of the log and state files in the data directory";
    storage_free_bytes: IntGauge = "kuberaft_storage_free_bytes", "Free space on the data directory's disk";
    storage_held_bytes: IntGauge = "kuberaft_storage_held_bytes", "Free space that is held for the next rewrite of small rows, in addition to the disk reserve";
    storage_scrubbed_bytes_total: IntCounter = "kuberaft_storage_scrubbed_bytes_total", "Bytes that the scrub has read";
    storage_scrub_end_seconds: IntGauge = "kuberaft_storage_scrub_end_seconds", "Unix time of the last scrub that found the log intact; 0 before the first";
    storage_damaged_segments: IntGauge = "kuberaft_storage_damaged_segments", "Log segments that are damaged, and not dropped yet";
    raft_peer_rtt_seconds: GaugeVec = "kuberaft_raft_peer_rtt_seconds", "Latest heartbeat round-trip time, measured by the leader", ["peer"];
    raft_peer_lag_entries: IntGaugeVec = "kuberaft_raft_peer_lag_entries", "Entries of the leader's log that the peer has not acknowledged", ["peer"];
    raft_peer_send_failures_total: IntCounterVec = "kuberaft_raft_peer_send_failures_total", "Messages dropped before they were sent", ["peer"];
    raft_peer_receive_drops_total: IntCounterVec = "kuberaft_raft_peer_receive_drops_total", "Messages received from the peer and dropped because the queue was full", ["peer"];
    raft_election_timeout_seconds: Gauge = "kuberaft_raft_election_timeout_seconds", "Effective election timeout: the configured value, or twice the time of a quorum response plus a flush, if that is longer";
    raft_leader_last_contact_seconds: Gauge = "kuberaft_raft_leader_last_contact_seconds", "Time since the last contact with a leader, or since startup; 0 on the leader";
    raft_voters: IntGauge = "kuberaft_raft_voters", "Voters in the latest configuration";
    raft_learners: IntGauge = "kuberaft_raft_learners", "Learners in the latest configuration";
    raft_failure_tolerance: IntGauge = "kuberaft_raft_failure_tolerance", "At the leader: voters that can fail without stopping writes, as in `kuberaft status`";
    raft_differing_members: IntGauge = "kuberaft_raft_differing_members", "Members whose state differs from this node's after the same entry";
    kube_majority_on_one_node: IntGauge = "kuberaft_kube_majority_on_one_node", "1 on a leader that has a majority of its voters on one Kubernetes node";
    queue_length: IntGaugeVec = "kuberaft_queue_length", "Items waiting in a queue between threads", ["queue"];
    write_stage_duration_seconds: HistogramVec = "kuberaft_write_stage_duration_seconds", "Time that this node's writes spent in each stage; `memory` counts only requests that had to wait", ["stage"];
    mutex_acquisitions_total: IntCounterVec = "kuberaft_mutex_acquisitions_total", "Acquisitions of a mutex shared by all requests", ["mutex"];
    mutex_held_seconds_total: CounterVec = "kuberaft_mutex_held_seconds_total", "Time that a mutex shared by all requests was held, estimated by sampling", ["mutex"];
    mvcc_put_total: IntCounter = "etcd_mvcc_put_total", "Puts applied by this node";
    mvcc_delete_total: IntCounter = "etcd_mvcc_delete_total", "Keys deleted by this node, also by the end of their lease";
    mvcc_txn_total: IntCounter = "etcd_mvcc_txn_total", "Revisions applied by this node that changed several keys";
    mvcc_range_total: IntCounter = "etcd_mvcc_range_total", "Reads served by this node, without those in transactions that write";
    slow_apply_total: IntCounter = "etcd_server_slow_apply_total", "Batches of entries that took more than 100 ms to apply";
    read_indexes_failed_total: IntCounter = "etcd_server_read_indexes_failed_total", "Linearizable reads that no leader confirmed";
    slow_read_indexes_total: IntCounter = "etcd_server_slow_read_indexes_total", "Linearizable reads that waited more than 500 ms for their confirmation";
    health_success: IntCounter = "etcd_server_health_success", "Checks of `/health` that passed";
    health_failures: IntCounter = "etcd_server_health_failures", "Checks of `/health` that failed";
    learner_promote_successes: IntCounter = "etcd_server_learner_promote_successes", "Learners promoted by `MemberPromote` at this node";
    client_requests_total: IntCounterVec = "etcd_server_client_requests_total", "gRPC calls, as `unary` or `stream`", ["type"];
    request_duration_seconds: HistogramVec = "etcd_server_request_duration_seconds", "Time to serve a unary gRPC call, by method", ["type", "success"];
    range_duration_seconds: HistogramVec = "etcd_server_range_duration_seconds", "Time to serve `Range`", ["success"];
    hash_duration_seconds: Histogram = "etcd_mvcc_hash_duration_seconds", "Time to serve `Hash`";
    hash_rev_duration_seconds: Histogram = "etcd_mvcc_hash_rev_duration_seconds", "Time to serve `HashKV`";
    snapshot_duration_seconds: Histogram = "etcd_disk_backend_snapshot_duration_seconds", "Time to serve `Snapshot`";
    wal_write_bytes_total: IntCounter = "etcd_disk_wal_write_bytes_total", "Bytes written to the log";
    kv_keys: IntGauge = "kuberaft_kv_keys", "Keys in the store";
    kv_bytes: IntGauge = "kuberaft_kv_bytes", "Bytes of keys, values and leases, as counted against the quota";
    kv_quota_bytes: IntGauge = "kuberaft_kv_quota_bytes", "Quota for keys and leases in bytes, once a leader has set it";
    kv_memory_bytes: IntGauge = "kuberaft_kv_memory_bytes", "Bytes of keys, small values, leases, users and roles, as counted against the memory quota";
    kv_memory_quota_bytes: IntGauge = "kuberaft_kv_memory_quota_bytes", "Memory quota in bytes, once a leader has set it";
    storage_value_cache_bytes: IntGauge = "kuberaft_storage_value_cache_bytes", "Memory of the cached large values";
    storage_value_cache_max_bytes: IntGauge = "kuberaft_storage_value_cache_max_bytes", "Limit of that memory: --value-memory";
    storage_value_reads_total: IntCounter = "kuberaft_storage_value_reads_total", "Values that requests read from the disk, because they were not cached";
    storage_value_read_failures_total: IntCounter = "kuberaft_storage_value_read_failures_total", "Reads of value files that met damage or a disk error, including those of the scrub and those that were repaired";
    kv_history_bytes: IntGauge = "kuberaft_kv_history_bytes", "Bytes of MVCC history";
    kv_history_cuts_total: IntCounterVec = "kuberaft_kv_history_cuts_total", "Compactions of history ahead of its retention, by cause: `quota`, `size` or `disk`", ["cause"];
    kv_compact_revision: IntGauge = "kuberaft_kv_compact_revision", "Oldest revision that can still be read; 0 before the first compaction";
    kv_leases: IntGauge = "kuberaft_kv_leases", "Active leases";
    kv_watchers: IntGauge = "kuberaft_kv_watchers", "Active client watches";
    auth_enabled: IntGauge = "kuberaft_auth_enabled", "1 while authentication is enabled";
    auth_refusals_total: IntCounterVec = "kuberaft_auth_refusals_total", "Requests denied by access control, by reason", ["reason"];
    auth_declaration_failing: IntGauge = "kuberaft_auth_declaration_failing", "1 while this node is the leader and cannot apply the access declaration";
    audit_lines_dropped_total: IntCounter = "kuberaft_audit_lines_dropped_total", "Audit log lines dropped because the queue was full or the write failed";
    tenant_bytes: IntGaugeVec = "kuberaft_tenant_bytes", "Bytes of keys and values under the prefix of a tenant quota", ["quota"];
    tenant_keys: IntGaugeVec = "kuberaft_tenant_keys", "Keys under the prefix of a tenant quota", ["quota"];
    tenant_max_bytes: IntGaugeVec = "kuberaft_tenant_max_bytes", "Byte limit of a tenant quota", ["quota"];
    tenant_max_keys: IntGaugeVec = "kuberaft_tenant_max_keys", "Key limit of a tenant quota", ["quota"];
    http_requests_total: IntCounterVec = "kuberaft_http_requests_total", "HTTP requests by route and status code", ["route", "code"];
    http_request_duration_seconds: HistogramVec = "kuberaft_http_request_duration_seconds", "HTTP request latency, until the response is ready", ["route"];
    http_memory_bytes: IntGaugeVec = "kuberaft_http_memory_bytes", "Memory used by in-flight request bodies or large responses", ["kind"];
    http_memory_max_bytes: IntGaugeVec = "kuberaft_http_memory_max_bytes", "Memory limit for request bodies or large responses; further ones wait", ["kind"];
    tls_certificate_expiry_seconds: IntGaugeVec = "kuberaft_tls_certificate_expiry_seconds", "Unix time at which a port's certificate chain (`client`, `peer`) or the next CA in its CA file (`client_ca`, `peer_ca`) expires; `peer_secret` is the certificate derived from the peer secret", ["use"];
    tls_handshakes_failed_total: IntCounterVec = "kuberaft_tls_handshakes_failed_total", "Connections rejected for lack of TLS or a certificate, by port", ["use"];
    log_lines_dropped_total: IntCounter = "kuberaft_log_lines_dropped_total", "Log lines dropped because their reader was slow or gone";
    follow_phase: IntGaugeVec = "kuberaft_follow_phase", "1 for the cluster's phase of following, 0 for the others", ["phase"];
    follow_has_problem: IntGauge = "kuberaft_follow_has_problem", "1 while this node knows of a problem with following";
    follow_lag_revisions: IntGauge = "kuberaft_follow_lag_revisions", "At the leader: revisions that it has seen at the source, and lacks";
    follow_lag_seconds: IntGauge = "kuberaft_follow_lag_seconds", "At the leader: time since it last confirmed that it has all of the source; checked each second";
    follow_verified_revision: IntGauge = "kuberaft_follow_verified_revision", "Last revision at which the hash was equal to the source's";
    cluster_info: IntGaugeVec = "kuberaft_cluster_info", "Always 1; the cluster that this node belongs to", ["cluster_id"];
    grpc_server_started_total: IntCounterVec = "grpc_server_started_total", "gRPC calls started", ["grpc_type", "grpc_service", "grpc_method"];
    grpc_server_msg_received_total: IntCounterVec = "grpc_server_msg_received_total", "gRPC messages received", ["grpc_type", "grpc_service", "grpc_method"];
    grpc_server_msg_sent_total: IntCounterVec = "grpc_server_msg_sent_total", "gRPC messages sent", ["grpc_type", "grpc_service", "grpc_method"];
    grpc_server_handled_total: IntCounterVec = "grpc_server_handled_total", "gRPC calls completed, by status", ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
    etcd_network_client_grpc_received_bytes_total: IntCounter = "etcd_network_client_grpc_received_bytes_total", "Bytes received in gRPC requests";
    etcd_network_client_grpc_sent_bytes_total: IntCounter = "etcd_network_client_grpc_sent_bytes_total", "Bytes sent in gRPC responses";
    etcd_network_peer_received_bytes_total: IntCounterVec = "etcd_network_peer_received_bytes_total", "Bytes of Raft messages received from a member, excluding snapshots", ["From"];
    etcd_network_peer_sent_bytes_total: IntCounterVec = "etcd_network_peer_sent_bytes_total", "Bytes of Raft messages sent to a member, excluding snapshots", ["To"];
    etcd_network_peer_round_trip_time_seconds: HistogramVec = "etcd_network_peer_round_trip_time_seconds", "Heartbeat round-trip times, measured by the leader", ["To"];
    etcd_disk_backend_commit_duration_seconds: Histogram = "etcd_disk_backend_commit_duration_seconds", "Time to write one checkpoint of the applied state";
    build_info: IntGaugeVec = "kuberaft_build_info", "Always 1; what runs", ["version", "revision"];
}
pub use crate::metrics::scrape::Scrape;

metrics! {
    /// What outlasts the process, or is computed on demand. It is filled anew for each scrape, and a vector that was not set has no series.
    struct ClusterMetrics;
    elections_total: IntCounterVec = "kuberaft_cluster_elections_total", "Elections won in the whole cluster, by cause; survives restarts", ["cause"];
    election_timestamp_seconds: GaugeVec = "kuberaft_election_timestamp_seconds", "Unix time of each of the cluster's last 16 elections", ["term", "from", "to", "cause"];
    election_leaderless_seconds: GaugeVec = "kuberaft_election_leaderless_seconds", "Time from the old leader's last message to each of those elections", ["term", "from", "to", "cause"];
    health_state: IntGaugeVec = "kuberaft_health_state", "1 for the cluster's state, as this member sees it", ["state"];
    health_finding: IntGaugeVec = "kuberaft_health_finding", "1 for each finding; `subject` is a member's name, or empty for the cluster", ["code", "severity", "subject", "summary"];
    repairs_total: IntCounterVec = "kuberaft_storage_repairs_total", "Repairs of this member's data, by kind; survives restarts", ["kind"];
    damaged_values: IntGaugeVec = "kuberaft_storage_damaged_values", "Values and value files that are known to be damaged, and are not repaired yet";
    feature_level: IntGaugeVec = "kuberaft_cluster_feature_level", "The cluster's feature level";
    rollback_possible: IntGaugeVec = "kuberaft_rollback_possible", "1 while the previous version can run in this cluster";
    finalize_timestamp_seconds: IntGaugeVec = "kuberaft_upgrade_finalize_timestamp_seconds", "Unix time at which the upgrade becomes final, while that is scheduled";
}

impl Metrics {
    /// The sum of a counter over all values of its labels.
    #[must_use]
    pub fn total(counters: &IntCounterVec) -> f64 {
        let families = prometheus::core::Collector::collect(counters);
        families
            .iter()
            .flat_map(prometheus::proto::MetricFamily::get_metric)
            .map(|metric| metric.get_counter().get_value())
            .sum::<f64>()
            + 0.0
    }

    /// Adds the metrics of this operating system process; once for each process, not for each node in it. Only
    /// Linux has them.
    ///
    /// # Errors
    /// They are there already.
    pub fn add_process(&self) -> Result<(), prometheus::Error> {
        #[cfg(target_os = "linux")]
        self.registry.register(Box::new(prometheus::process_collector::ProcessCollector::for_self()))?;
        Ok(())
    }
}

/// Counts the acquisitions of a lock, and estimates for how long it is held.
#[derive(Clone, Debug)]
pub struct MutexMeter {
    acquisitions: IntCounter,
    held_seconds: Counter,
}

/// A lock's guard, whose lifetime a [`MutexMeter`] may be measuring.
pub struct Metered<'a, G> {
    guard: G,
    sample: Option<(&'a Counter, Instant)>,
}

impl MutexMeter {
    /// One acquisition in this many is timed. A prime does not fall into step with batches.
    const SAMPLE_EVERY: u32 = 61;

    /// Creates the meter of the lock with this label.
    #[must_use]
    pub fn new(metrics: &Metrics, mutex: &str) -> Self {
        Self {
            acquisitions: metrics.mutex_acquisitions_total.with_label_values(&[mutex]),
            held_seconds: metrics.mutex_held_seconds_total.with_label_values(&[mutex]),
        }
    }

    /// Counts an acquisition that lasts as long as the returned guard.
    pub fn hold<G>(&self, guard: G) -> Metered<'_, G> {
        self.acquisitions.inc();
        let is_sampled = self.acquisitions.get().is_multiple_of(Self::SAMPLE_EVERY.into());
        Metered { guard, sample: is_sampled.then(|| (&self.held_seconds, Instant::now())) }
    }
}

impl<G: Deref> Deref for Metered<'_, G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Metered<'_, G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

impl<G> Drop for Metered<'_, G> {
    fn drop(&mut self) {
        if let Some((held_seconds, since)) = self.sample {
            held_seconds.inc_by(since.elapsed().as_secs_f64() * f64::from(MutexMeter::SAMPLE_EVERY));
        }
    }
}

/// Builds one kind of metric.
trait Make {
    fn make(name: &str, help: &str, labels: &[&str]) -> Self;
}

macro_rules! make {
    ($kind:ident, |$name:ident, $help:ident, $labels:ident| $body:expr) => {
        impl Make for $kind {
            fn make($name: &str, $help: &str, $labels: &[&str]) -> Self {
                $body.expect("metric names and labels are valid")
            }
        }
    };
}

make!(IntGauge, |name, help, _labels| IntGauge::new(name, help));
make!(Gauge, |name, help, _labels| Gauge::new(name, help));
make!(IntCounter, |name, help, _labels| IntCounter::new(name, help));
make!(IntGaugeVec, |name, help, labels| IntGaugeVec::new(Opts::new(name, help), labels));
make!(GaugeVec, |name, help, labels| GaugeVec::new(Opts::new(name, help), labels));
make!(IntCounterVec, |name, help, labels| IntCounterVec::new(Opts::new(name, help), labels));
make!(CounterVec, |name, help, labels| CounterVec::new(Opts::new(name, help), labels));
make!(Histogram, |name, help, _labels| Histogram::with_opts(
    HistogramOpts::new(name, help).buckets(buckets(name))
));
make!(HistogramVec, |name, help, labels| HistogramVec::new(
    HistogramOpts::new(name, help).buckets(buckets(name)),
    labels
));

fn buckets(name: &str) -> Vec<f64> {
    if name.ends_with("_seconds") { DURATION_BUCKETS_S.to_vec() } else { COUNT_BUCKETS.to_vec() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn renders_a_counter_under_its_name() {
        let metrics = Metrics::new();
        metrics.raft_elections_won_total.inc();
        let text = String::from_utf8(metrics.render().unwrap()).unwrap();
        assert!(text.contains("kuberaft_raft_elections_won_total 1"), "{text}");
    }

    /// The row of `docs/metrics.md` for one metric.
    fn row((name, kind, labels, help): &(&str, &str, &[&str], &str)) -> String {
        let kind = if kind.contains("Counter") {
            "counter"
        } else if kind.contains("Gauge") {
            "gauge"
        } else {
            "histogram"
        };
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}` | {kind} | {} | {help} |", labels.join(", "))
    }

    #[test]
    fn the_reference_lists_every_metric_and_no_other() {
        let page = include_str!("../../../docs/metrics.md");
        let is_own = |line: &&str| {
            // The node renders the metrics of its limits, and the dashboard suite compares them with the page.
            line.starts_with("| `kuberaft_") && !line.starts_with("| `kuberaft_limit_")
                || Metrics::DESCRIPTIONS.iter().any(|(name, ..)| line.starts_with(&format!("| `{name}`")))
        };
        let listed: BTreeSet<_> = page.lines().filter(is_own).map(str::to_owned).collect();
        let wanted: BTreeSet<_> =
            Metrics::DESCRIPTIONS.iter().chain(ClusterMetrics::DESCRIPTIONS).map(row).collect();
        let join =
            |one: &BTreeSet<String>, other| one.difference(other).cloned().collect::<Vec<_>>().join("\n");
        let (missing, extra) = (join(&wanted, &listed), join(&listed, &wanted));
        assert!(
            missing.is_empty() && extra.is_empty(),
            "docs/metrics.md lacks:\n{missing}\nand should not have:\n{extra}"
        );
    }

    #[test]
    fn two_nodes_do_not_share_counters() {
        let (one, two) = (Metrics::new(), Metrics::new());
        one.raft_elections_won_total.inc();
        assert_eq!(two.raft_elections_won_total.get(), 0);
    }
}
