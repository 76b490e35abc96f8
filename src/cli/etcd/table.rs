//! Every flag of etcd 3.5 to 3.7, and what becomes of it here. The command line, the `ETCD_` variables and `--help` are all
//! made from this table.

use super::given::{GivenFlags, entries, parse_bool};

/// What becomes of a flag. A flag with an empty value counts as not given.
#[derive(Clone, Copy)]
pub(super) enum Support {
    /// It takes effect; `translate.rs` and `ports.rs` say how. With the name of its value, and its help.
    Applied(&'static str, &'static str),
    /// It cannot matter here, for this reason, which is logged.
    Noticed(&'static str),
    /// It asks for something that a node does not do, and etcd 3.7 starts with it. Unless it is `false`, that is a warning.
    Unmet(&'static str),
    /// It is refused for this reason, unless its value is one of these, which ask for nothing more than a node does anyway.
    Refused(&'static [&'static str], &'static str),
    /// As [`Support::Refused`], with a function that says whether the value asks for nothing more.
    RefusedUnless(fn(&str, &GivenFlags) -> bool, &'static str),
}

/// A flag of etcd.
#[derive(Clone, Copy)]
pub(super) struct EtcdFlag {
    pub(super) name: &'static str,
    pub(super) support: Support,
    /// It may stand without a value.
    pub(super) is_bool: bool,
    /// Its name in etcd 3.5 or 3.6.
    pub(super) older_name: Option<&'static str>,
}

impl EtcdFlag {
    const fn boolean(self) -> Self {
        Self { is_bool: true, ..self }
    }

    const fn formerly(self, name: &'static str) -> Self {
        Self { older_name: Some(name), ..self }
    }
}

const fn flag(name: &'static str, support: Support) -> EtcdFlag {
    EtcdFlag { name, support, is_bool: false, older_name: None }
}

const fn applied(name: &'static str, value_name: &'static str, help: &'static str) -> EtcdFlag {
    flag(name, Support::Applied(value_name, help))
}

const fn noticed(name: &'static str, why: &'static str) -> EtcdFlag {
    flag(name, Support::Noticed(why))
}

const fn unmet(name: &'static str, why: &'static str) -> EtcdFlag {
    flag(name, Support::Unmet(why))
}

const fn refused(name: &'static str, why: &'static str) -> EtcdFlag {
    refused_except(name, &[], why)
}

const fn refused_except(name: &'static str, values: &'static [&'static str], why: &'static str) -> EtcdFlag {
    flag(name, Support::Refused(values, why))
}

const fn refused_if_true(name: &'static str, why: &'static str) -> EtcdFlag {
    refused_except(name, &["false"], why).boolean()
}

const fn refused_unless(
    name: &'static str,
    is_met: fn(&str, &GivenFlags) -> bool,
    why: &'static str,
) -> EtcdFlag {
    flag(name, Support::RefusedUnless(is_met, why))
}

const NO_BBOLT: &str = "there is no bbolt database";
const NO_DEFRAG: &str = "there is nothing to defragment";
const NO_DISCOVERY: &str = "there is no discovery service; list the members in --initial-cluster";
const NO_TRACING: &str = "there is no distributed tracing";
const NO_PROXY: &str = "there is no proxy mode; every member accepts every request";
const NO_V2: &str = "only the v3 API is served";
const NO_ROTATION: &str = "the log is not rotated; use logrotate with copytruncate";
const OWN_GATEWAY: &str = "the JSON gateway does not connect to the client port";
const ALWAYS_COMPARED: &str = "members always compare digests of their states";
const LEASES_NOTED: &str = "the remaining TTL of leases is always persisted";
const COMPACTION: &str = "compaction has no batches to tune";
const LOG_TRIMMED: &str = "the Raft log is trimmed after each checkpoint, and checkpoints are time-based";
const PEER_TIMEOUTS: &str = "peer connections have their own timeouts";
const IGNORED_BY_ETCD: &str = "etcd also ignores it";

/// All flags but `--version`, which has no variable.
#[rustfmt::skip]
pub(super) const FLAGS: &[EtcdFlag] = &[
    // The member and its addresses.
    applied("name", "NAME", "Name of this member [default: default]"),
    applied("data-dir", "DIR", "Directory for this member's data [default: <name>.etcd]"),
    applied("listen-client-urls", "URL,…", "URLs to listen on for clients: http://, https://, unix:// or unixs:// [default: http://localhost:2379]"),
    applied("advertise-client-urls", "URL,…", "Client URLs to advertise"),
    applied("listen-peer-urls", "URL,…", "URLs to listen on for peers [default: http://localhost:2380]"),
    applied("initial-advertise-peer-urls", "URL,…", "Peer URLs to advertise"),
    applied("listen-metrics-urls", "URL,…", "Additional URLs for health and metrics; https:// has the TLS settings of clients"),
    applied("config-file", "FILE", "YAML file with these settings; overrides all flags and ETCD_ variables"),
    applied("wal-dir", "DIR", "Directory for the write-ahead log, which is moved there at the start"),
    applied("listen-client-http-urls", "URL,…", "Additional client URLs; every address serves both HTTP and gRPC"),
    applied("socket-reuse-port", "BOOL", "Set SO_REUSEPORT on all listeners").boolean(),
    noticed("socket-reuse-address", "SO_REUSEADDR is always set").boolean(),

    // The cluster.
    applied("initial-cluster", "NAME=URL,…", "Initial members [default: this member alone]"),
    applied("initial-cluster-state", "STATE", "new or existing; with existing, a member without data joins a cluster and never forms one"),
    applied("heartbeat-interval", "MS", "Interval between the leader's heartbeats, in milliseconds or with a unit [default: 100]"),
    applied("election-timeout", "MS", "Time without a leader before a member starts an election [default: 1000]"),
    applied("pre-vote", "BOOL", "Run a pre-vote before starting an election").boolean(),
    applied("snapshot-catchup-entries", "COUNT", "Number of Raft log entries to keep for a slow member")
        .formerly("experimental-snapshot-catchup-entries"),
    noticed("initial-cluster-token", "each new cluster gets a random ID, and a member with data rejects every other cluster"),
    noticed("initial-election-tick-advance", "elections have no ticks").boolean(),
    applied("strict-reconfig-check", "BOOL", "Allow membership changes only if a majority has been connected for five seconds [default: true]. A change that would lose quorum is always rejected").boolean(),
    noticed("raft-read-timeout", PEER_TIMEOUTS),
    noticed("raft-write-timeout", PEER_TIMEOUTS),
    noticed("downgrade-check-time", "the Downgrade RPC is not supported")
        .formerly("experimental-downgrade-check-time"),
    refused_unless("max-learners", allows_learners, "learners cannot be disabled; every new member starts as one"),
    applied("force-new-cluster", "BOOL", "Remove all other members, as `kuberaft recover` does; fails while any of them is running. It also takes a new --name").boolean(),
    refused("discovery", NO_DISCOVERY),
    refused("discovery-endpoints", NO_DISCOVERY),
    refused("discovery-token", NO_DISCOVERY),
    refused("discovery-srv", NO_DISCOVERY),
    noticed("discovery-srv-name", NO_DISCOVERY),
    noticed("discovery-fallback", NO_DISCOVERY),
    noticed("discovery-proxy", NO_DISCOVERY),
    noticed("discovery-dial-timeout", NO_DISCOVERY),
    noticed("discovery-request-timeout", NO_DISCOVERY),
    noticed("discovery-keepalive-time", NO_DISCOVERY),
    noticed("discovery-keepalive-timeout", NO_DISCOVERY),
    noticed("discovery-insecure-transport", NO_DISCOVERY).boolean(),
    noticed("discovery-insecure-skip-tls-verify", NO_DISCOVERY).boolean(),
    noticed("discovery-cert", NO_DISCOVERY),
    noticed("discovery-key", NO_DISCOVERY),
    noticed("discovery-cacert", NO_DISCOVERY),
    noticed("discovery-user", NO_DISCOVERY),
    noticed("discovery-password", NO_DISCOVERY),

    // TLS and access.
    applied("cert-file", "FILE", "Server certificate presented to clients"),
    applied("key-file", "FILE", "Private key for --cert-file"),
    applied("trusted-ca-file", "FILE", "Require client certificates signed by these CAs, even without --client-cert-auth"),
    applied("client-cert-auth", "BOOL", "Require client certificates; needs --trusted-ca-file").boolean(),
    applied("peer-cert-file", "FILE", "Certificate presented to peers"),
    applied("peer-key-file", "FILE", "Private key for --peer-cert-file"),
    applied("peer-trusted-ca-file", "FILE", "Require peer certificates signed by these CAs"),
    applied("peer-client-cert-auth", "BOOL", "Require peer certificates, which is always the case with TLS").boolean(),
    applied("peer-cert-allowed-hostname", "NAME,…", "The certificate of a connecting member must be valid for one of these names"),
    applied("auto-tls", "BOOL", "Serve https:// with a self-signed certificate, regenerated at each start").boolean(),
    applied("peer-auto-tls", "BOOL", "Encrypt peer traffic without authenticating peers; KUBERAFT_PEER_SECRET_FILE does both").boolean(),
    noticed("self-signed-cert-validity", "self-signed certificates are renewed automatically"),
    applied("client-crl-file", "FILE", "Revocation list for client certificates, in PEM or DER"),
    applied("peer-crl-file", "FILE", "Revocation list for the certificates of members, in PEM or DER"),
    applied("client-cert-allowed-hostname", "NAME,…", "A client's certificate must be valid for one of these names"),
    applied("peer-cert-allowed-cn", "NAME,…", "The certificate of a connecting member must have one of these common names"),
    applied("peer-client-cert-file", "FILE", "Certificate presented when connecting to a peer [default: --peer-cert-file]"),
    applied("peer-client-key-file", "FILE", "Private key for --peer-client-cert-file"),
    noticed("client-cert-file", OWN_GATEWAY),
    noticed("client-key-file", OWN_GATEWAY),
    noticed("peer-skip-client-san-verification", "a certificate for the host of a member is accepted from any address").boolean()
        .formerly("experimental-peer-skip-client-san-verification"),
    applied("tls-min-version", "VERSION", "Minimum TLS version for clients: TLS1.2 or TLS1.3 [default: TLS1.2]"),
    applied("tls-max-version", "VERSION", "Maximum TLS version for clients; peers always use TLS1.3"),
    applied("cipher-suites", "SUITE,…", "Cipher suites for TLS1.2; only ECDHE suites with AES-GCM or ChaCha20 are offered"),
    refused_except("cors", &["*"], "no CORS headers are sent, so cross-origin pages cannot read responses"),
    applied("host-whitelist", "HOST,…", "Host names allowed in HTTP requests, besides IP addresses and local names [default: *]"),
    refused_except("enable-grpc-gateway", &["true"], "the JSON gateway cannot be turned off").boolean(),
    applied("auth-token", "KIND", "Token type: simple, or jwt with its options"),
    applied("auth-token-ttl", "SECONDS", "How long a simple token stays valid after its last use"),
    applied("bcrypt-cost", "COST", "Cost factor for new password hashes, 4 to 31"),

    // Clients.
    applied("max-request-bytes", "BYTES", "Maximum request size; more than 10 MiB is lowered to that [default: 1572864]"),
    applied("max-concurrent-streams", "COUNT", "Maximum concurrent streams per connection; 0 means no limit"),
    applied("grpc-keepalive-interval", "DURATION", "Idle time before a client is pinged; 0 disables pings"),
    applied("grpc-keepalive-timeout", "DURATION", "Time to wait for a response to a ping; 0 means no limit"),
    applied("watch-progress-notify-interval", "DURATION", "Interval between progress notifications; 0 means ten minutes")
        .formerly("experimental-watch-progress-notify-interval"),
    noticed("grpc-keepalive-min-time", "clients are never disconnected for pinging too often"),
    applied("max-txn-ops", "COUNT", "Maximum operations per transaction branch; more than 16384 is lowered to that [default: 128]"),

    // Storage.
    applied("quota-backend-bytes", "BYTES", "Maximum size of all keys, above which nothing can be added; 0 derives it from the volume"),
    applied("auto-compaction-mode", "MODE", "periodic: the retention is a duration, or a number of hours; revision: a number of revisions"),
    applied("auto-compaction-retention", "DURATION|COUNT", "How much history to keep [default: 0, as much as fits]"),
    noticed("snapshot-count", LOG_TRIMMED),
    noticed("max-snapshots", LOG_TRIMMED),
    noticed("max-wals", LOG_TRIMMED),
    noticed("backend-batch-interval", NO_BBOLT),
    noticed("backend-batch-limit", NO_BBOLT),
    noticed("backend-bbolt-freelist-type", NO_BBOLT),
    noticed("experimental-txn-mode-write-with-shared-buffer", NO_BBOLT).boolean(),
    noticed("bootstrap-defrag-threshold-megabytes", NO_DEFRAG)
        .formerly("experimental-bootstrap-defrag-threshold-megabytes"),
    noticed("experimental-stop-grpc-service-on-defrag", NO_DEFRAG).boolean(),
    noticed("compaction-batch-limit", COMPACTION)
        .formerly("experimental-compaction-batch-limit"),
    noticed("compaction-sleep-interval", COMPACTION)
        .formerly("experimental-compaction-sleep-interval"),
    noticed("unsafe-no-fsync", "every write is flushed").boolean(),
    refused_if_true("memory-mlock", "memory is not locked; turn off swap instead")
        .formerly("experimental-memory-mlock"),
    noticed("corrupt-check-time", ALWAYS_COMPARED)
        .formerly("experimental-corrupt-check-time"),
    noticed("compact-hash-check-time", ALWAYS_COMPARED)
        .formerly("experimental-compact-hash-check-time"),
    noticed("experimental-compact-hash-check-enabled", ALWAYS_COMPARED).boolean(),
    noticed("experimental-initial-corrupt-check", ALWAYS_COMPARED).boolean(),
    noticed("experimental-enable-lease-checkpoint", LEASES_NOTED).boolean(),
    noticed("experimental-enable-lease-checkpoint-persist", LEASES_NOTED).boolean(),
    refused_unless("feature-gates", needs_no_feature, "SetMemberLocalAddr and AllAlpha cannot be enabled; the other gates of etcd 3.7 are accepted as NAME=true or NAME=false and have no effect"),

    // Logs and metrics.
    applied("log-level", "LEVEL", "Log level: debug, info, warn, error, panic or fatal"),
    applied("log-format", "FORMAT", "Log format: json or console [default: json]"),
    applied("warning-unary-request-duration", "DURATION", "Log requests that take at least this long")
        .formerly("experimental-warning-unary-request-duration"),
    applied("log-outputs", "OUTPUT,…", "stdout, stderr, and files to append the log to; default and systemd/journal mean stderr"),
    unmet("enable-log-rotation", NO_ROTATION).boolean(),
    noticed("log-rotation-config-json", NO_ROTATION),
    noticed("logger", "there is one logger"),
    noticed("warning-apply-duration", "slow requests are logged as a whole; see --warning-unary-request-duration")
        .formerly("experimental-warning-apply-duration"),
    noticed("metrics", "all metrics are always exported"),
    noticed("enable-pprof", "there is no Go runtime to profile").boolean(),
    refused_if_true("enable-distributed-tracing", NO_TRACING)
        .formerly("experimental-enable-distributed-tracing"),
    noticed("distributed-tracing-address", NO_TRACING)
        .formerly("experimental-distributed-tracing-address"),
    noticed("distributed-tracing-instance-id", NO_TRACING)
        .formerly("experimental-distributed-tracing-instance-id"),
    noticed("distributed-tracing-sampling-rate", NO_TRACING)
        .formerly("experimental-distributed-tracing-sampling-rate"),
    noticed("distributed-tracing-service-name", NO_TRACING)
        .formerly("experimental-distributed-tracing-service-name"),

    // Left over from etcd 2 and before.
    unmet("enable-v2", NO_V2).boolean(),
    unmet("experimental-enable-v2v3", NO_V2),
    noticed("v2-deprecation", NO_V2),
    refused_except("proxy", &["off"], NO_PROXY),
    noticed("proxy-dial-timeout", NO_PROXY),
    noticed("proxy-failure-wait", NO_PROXY),
    noticed("proxy-read-timeout", NO_PROXY),
    noticed("proxy-refresh-interval", NO_PROXY),
    noticed("proxy-write-timeout", NO_PROXY),
    noticed("cluster-active-size", IGNORED_BY_ETCD),
    noticed("cluster-remove-delay", IGNORED_BY_ETCD),
    noticed("cluster-sync-interval", IGNORED_BY_ETCD),
    noticed("max-result-buffer", IGNORED_BY_ETCD),
    noticed("max-retry-attempts", IGNORED_BY_ETCD),
    noticed("peer-heartbeat-interval", IGNORED_BY_ETCD),
    noticed("peer-election-timeout", IGNORED_BY_ETCD),
    noticed("retry-interval", IGNORED_BY_ETCD),
];

/// The flags that encrypt, or that limit who may connect. A node does not start if it would ignore one.
pub(super) const PROTECTIONS: &[&str] = &[
    "listen-client-urls",
    "listen-peer-urls",
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "client-crl-file",
    "client-cert-allowed-hostname",
    "auto-tls",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-cert-allowed-hostname",
    "peer-cert-allowed-cn",
    "peer-auto-tls",
    "tls-min-version",
    "cipher-suites",
    "host-whitelist",
];

fn allows_learners(count: &str, _: &GivenFlags) -> bool {
    count.parse::<u32>().is_ok_and(|count| count > 0)
}

fn needs_no_feature(list: &str, _: &GivenFlags) -> bool {
    /// Each is about what a node always does, or about tuning that it does not need.
    const HARMLESS: [&str; 9] = [
        "AllBeta",
        "CompactHashCheck",
        "FastLeaseKeepAlive",
        "InitialCorruptCheck",
        "LeaseCheckpoint",
        "LeaseCheckpointPersist",
        "PriorityRequest",
        "StopGRPCServiceOnDefrag",
        "TxnModeWriteWithSharedBuffer",
    ];
    entries(list).all(|gate| {
        let Some((name, value)) = gate.split_once('=') else { return false };
        match (name.trim(), parse_bool(value.trim())) {
            ("SetMemberLocalAddr" | "AllAlpha", is_on) => is_on == Some(false),
            (name, is_on) => HARMLESS.contains(&name) && is_on.is_some(),
        }
    })
}
