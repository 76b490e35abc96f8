//! Every setting that has a flag. Its row also defines its `KUBERAFT_` variable, its key in the TOML file, and its help.
//!
//! To add a setting, give [`NodeSettings`](super::settings::NodeSettings) a field and a default, and add a row that assigns
//! the field. The order of the rows is that of the help.

use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use clap::value_parser;
use kuberaft_core::bulletin::{TEST_LEVEL, is_supported};
use kuberaft_node::api::http::AllowedHost;
use kuberaft_types::{FeatureLevel, Name};

use super::cluster::InitialCluster;
use super::definition::{Definition, address, boolean, choice, duration, list, path, size, text, value};

const ACCESS: &str = "Access";
const ACCESS_CONTROL: &str = "Access control";
const ADDRESSES: &str = "Addresses";
const CLUSTER: &str = "Cluster";
const FOLLOWING: &str = "Following another cluster";
const KUBERNETES: &str = "Kubernetes";
const LIMITS: &str = "Limits";
const PROCESS: &str = "Process";
const STORAGE: &str = "Storage";
const TIMING: &str = "Timing";
const TLS: &str = "TLS";

/// Makes [`Setting`] of the rows. A row's doc comment is its help, and the first paragraph is the help of `-h`.
macro_rules! settings {
    ($($(#[doc = $help:literal])+ $variant:ident($name:literal) => $definition:expr,)+) => {
        /// Identifies a setting, whichever flag, variable or key gave its value.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the help describes them")]
        pub enum Setting {
            $($variant,)+
        }

        impl Setting {
            /// All settings, in the order of the help.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns its flag of `serve`, with the dashes.
            #[must_use]
            pub fn flag(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!("--", $name),)+
                }
            }

            pub(super) fn help_lines(self) -> &'static [&'static str] {
                match self {
                    $(Self::$variant => &[$($help),+],)+
                }
            }

            pub(super) fn definition(self) -> Definition {
                match self {
                    $(Self::$variant => $definition,)+
                }
            }
        }
    };
}

settings! {
    /// TOML file with the same settings, for example client-addr = "0.0.0.0:7001"
    ConfigFile("config") => path("FILE", |s, v| s.file = Some(v)),

    /// Name of this node [default: 1 for a single-node cluster]
    ///
    /// Must be listed in --initial-cluster, if that is set, unless --join is also set.
    Name("name") => value("NAME", Name::from_str, |s, v| s.name = Some(v)).alias("raft_id").under(CLUSTER),

    /// Initial members, including this node, as name/host:port [default: this node alone]
    ///
    /// The port is that of --peer-addr. The first member forms the cluster once all have responded. For a
    /// node that joins later, list some existing members to contact.
    InitialCluster("initial-cluster") =>
        value("NAME/HOST:PORT,…", InitialCluster::from_str, |s, v| s.initial_cluster = Some(v))
            .alias("raft_cluster").takes_array().under(CLUSTER),

    /// How a node without data joins an existing cluster: auto, always or wait [default: auto]
    ///
    /// auto asks to be added, unless the node was removed from the cluster. always asks even after a removal.
    /// wait waits until an administrator adds it.
    Join("join") => choice("HOW", |s, v| s.node.join = Some(v)).under(CLUSTER),

    /// Allow a node without data to form a new cluster (true or false) [default: true on loopback; elsewhere
    /// the node waits for `kuberaft form-cluster`]
    ///
    /// Pass true only for a cluster's first start: with it, members that have lost their volumes form a healthy,
    /// empty store. If false, the node only joins its peers' cluster; that cannot be used with --discovery kube.
    FormCluster("form-cluster") => boolean(|s, v| s.node.may_form_cluster = Some(v)).under(CLUSTER),

    /// Repair damaged data from memory or from the other members
    ///
    /// If false, damage is only reported, and the node exits with code 3 if it needs the data.
    AutoRepair("auto-repair") => boolean(|s, v| s.node.repairs = v).default("true").under(CLUSTER),

    /// How to discover the other members: static (--initial-cluster) or kube (this pod's StatefulSet)
    Discovery("discovery") => choice("HOW", |s, v| s.discovery = v).default("static").under(CLUSTER),

    /// Directory for this node's persistent data [default: ./kuberaft-data/<name>]
    DataDir("data-dir") => path("DIR", |s, v| s.data_dir = Some(v)).under(CLUSTER),

    /// Address to listen on for clients (HTTP)
    ClientAddr("client-addr") =>
        address(|s, v| s.node.client_addr = v).default("127.0.0.1:7001").alias("http_addr").under(ADDRESSES),

    /// Address to listen on for peers
    PeerAddr("peer-addr") =>
        address(|s, v| s.node.peer_addr = v).default("127.0.0.1:7000").alias("raft_addr").under(ADDRESSES),

    /// Additional address that serves /livez, /readyz, /metrics, /ui and the status, never with TLS [default:
    /// none]
    OpsAddr("ops-addr") => address(|s, v| s.node.ops_addr = Some(v)).under(ADDRESSES),

    /// Additional client address with all APIs, for etcd clients that expect port 2379 [default: none]
    EtcdAddr("etcd-addr") => address(|s, v| s.node.etcd_addr = Some(v)).under(ADDRESSES),

    /// Client address to advertise [default: --client-addr; if that is a wildcard such as 0.0.0.0, this
    /// node's host in --initial-cluster]
    AdvertiseClientAddr("advertise-client-addr") =>
        address(|s, v| s.advertise_client_addr = Some(v)).under(ADDRESSES),

    /// Peer address to advertise [default: this node's entry in --initial-cluster, otherwise --peer-addr]
    AdvertisePeerAddr("advertise-peer-addr") =>
        address(|s, v| s.advertise_peer_addr = Some(v)).under(ADDRESSES),

    /// Advertise no peer address, so each peer uses its own --initial-cluster entry, as `chaos` requires
    HidePeerAddr("hide-peer-addr") =>
        boolean(|s, v| s.hides_peer_addr = v).value_name("HIDE_PEER_ADDR").hidden(),

    /// Time without a leader before a node starts an election
    ///
    /// Each timeout is randomized between one and two times this value, and extended when links or disks are
    /// slow.
    ElectionTimeout("election-timeout") =>
        duration(|s, v| s.node.raft.election_timeout = v).default("300ms").under(TIMING),

    /// Interval between the leader's heartbeats; at most half the election timeout
    HeartbeatInterval("heartbeat-interval") =>
        duration(|s, v| s.node.raft.heartbeat_interval = v).default("60ms").under(TIMING),

    /// Run a pre-vote, to check that an election can be won before starting it (true or false)
    PreVote("pre-vote") => boolean(|s, v| s.node.raft.pre_vote = v).default("true").under(TIMING),

    /// Make the leader step down when it loses contact with a quorum (true or false)
    CheckQuorum("check-quorum") => boolean(|s, v| s.node.raft.check_quorum = v).default("true").under(TIMING),

    /// Treat the disk as stalled when it does not respond for this long: a leader hands over
    ///
    /// The effective timeout is at least twice the election timeout.
    DiskStallTimeout("disk-stall-timeout") =>
        duration(|s, v| s.node.raft.disk_stall_timeout = v).default("3s").under(TIMING),

    /// Serve reads under a leader lease, without a quorum round trip for each (true or false)
    ///
    /// The lease holds while a majority has promised not to elect another leader, and relies on
    /// --clock-drift-ppm. Set this on all nodes or on none.
    LeaseReads("lease-reads") => boolean(|s, v| s.node.raft.lease_reads = v).default("false").under(TIMING),

    /// Maximum clock drift between nodes, in parts per million, for --lease-reads
    ClockDriftPpm("clock-drift-ppm") =>
        value("PPM", value_parser!(u32), |s, v| s.node.raft.clock_drift_ppm = v)
            .default("100000").under(TIMING),

    /// Maximum time a client request may take before it fails with 503 or 504
    RequestTimeout("request-timeout") =>
        duration(|s, v| s.node.service.request_timeout = v).default("5s").under(TIMING),

    /// Maximum time to finish in-flight requests after SIGTERM
    ShutdownTimeout("shutdown-timeout") =>
        duration(|s, v| s.node.shutdown_timeout = v).default("10s").under(TIMING),

    /// How long to keep serving after SIGTERM, so that clients can be routed elsewhere
    ///
    /// During this time the node reports not ready, and leads only if no other can.
    ShutdownDelay("shutdown-delay") => duration(|s, v| s.node.shutdown_delay = v).default("0s").under(TIMING),

    /// How long to wait for another process to release the data directory [default: 10s; unlimited in
    /// Kubernetes]
    LockTimeout("lock-timeout") => duration(|s, v| s.lock_timeout = Some(v)).under(TIMING),

    /// Maximum interval between checkpoints of the applied state
    ///
    /// A restart replays the log from the latest checkpoint.
    CheckpointInterval("checkpoint-interval") =>
        duration(|s, v| s.node.driver.checkpoint_interval = v).default("5s").under(TIMING),

    /// Interval between scrubs, which slowly reread all stored data to detect corruption; 0 disables them
    LogScrubInterval("log-scrub-interval") =>
        duration(|s, v| s.node.driver.log_scrub_interval = v).default("24h").under(TIMING),

    /// Stop accepting log entries when free space on the data disk falls below this; 0 disables the reserve
    DiskReserve("disk-reserve") =>
        size(|s, v| s.node.driver.disk_reserve_bytes = v as u64).default("192MiB").under(LIMITS),

    /// Maximum key size, up to 20KiB
    KeyBytesMax("key-bytes-max") =>
        size(|s, v| s.node.service.key_bytes_max = v).default("4KiB").under(LIMITS),

    /// Maximum value size
    ValueBytesMax("value-bytes-max") =>
        size(|s, v| s.node.service.value_bytes_max = v).default("1536KiB").under(LIMITS),

    /// Maximum request size, including key, value and overhead, up to 11MiB
    RequestBytesMax("request-bytes-max") =>
        size(|s, v| s.node.service.request_bytes_max = v).default("2MiB").under(LIMITS),

    /// Maximum compares in a transaction, and operations in each of its branches, up to 16384
    TxnOpsMax("txn-ops-max") =>
        value("COUNT", value_parser!(u16).range(1..=16_384), |s, v| s.node.service.txn_ops_max = usize::from(v))
            .default("128").under(LIMITS),

    /// Accept keys as long as --value-bytes-max, whatever --key-bytes-max is, as etcd does (true or false)
    ///
    /// A URL of the HTTP API cannot name a key above 20KiB.
    LongKeys("long-keys") => boolean(|s, v| s.node.has_long_keys = v).default("false").under(LIMITS),

    /// Number of log entries to keep behind the last checkpoint
    ///
    /// A node that lags by no more than this catches up from the log; otherwise it receives a snapshot.
    TrailingEntries("trailing-entries") =>
        value("COUNT", value_parser!(u64), |s, v| s.node.raft.trailing_entries = v)
            .default("10000").under(STORAGE),

    /// Maximum size of those entries, rounded up to whole log segments
    TrailingBytes("trailing-bytes") =>
        size(|s, v| s.node.trailing_bytes = v as u64).default("64MiB").under(STORAGE),

    /// Maximum number of additional entries to keep for a node that responds but makes no progress
    ///
    /// For a node that receives a snapshot or catches up, only free disk space limits the log.
    TransferLogEntriesMax("transfer-log-entries-max") =>
        value("COUNT", value_parser!(u64), |s, v| s.node.raft.transfer_log_entries_max = v)
            .default("1000000").under(STORAGE),

    /// Size of each log segment file; the log is trimmed one segment at a time
    LogSegmentBytes("log-segment-bytes") =>
        size(|s, v| s.log_segment_bytes = Some(v)).default("64MiB").under(STORAGE),

    /// Maximum size of all keys and values [default: what fits the volume, at most 8GiB]
    ///
    /// Above it, nothing can be added until a tenth of the quota is free again. The leader's value applies.
    QuotaBytes("quota-bytes") => size(|s, v| s.node.retention.quota_bytes = Some(v as u64)).under(STORAGE),

    /// Maximum size of what stays in memory: keys, values below 512 bytes, and leases [default: a quarter of the memory
    /// limit, or more with a larger --quota-bytes]
    MemoryQuotaBytes("memory-quota-bytes") => size(|s, v| s.node.memory_quota_bytes = Some(v as u64)).under(STORAGE),

    /// Size of the cache for values of 512 bytes or more [default: an eighth of the memory limit, at most 1GiB]
    ValueMemory("value-memory") => size(|s, v| s.node.value_memory_bytes = Some(v)).under(STORAGE),

    /// Compress values of 1KiB or more in the writes that this member takes (true or false)
    ///
    /// Clients see no difference, and limits and quotas count the bytes that were put. Values that are stored already stay as they are.
    CompressValues("compress-values") =>
        boolean(|s, v| s.node.service.compresses = v).default("true").under(STORAGE),

    /// Minimum amount of log to retain while disk space allows, so that `kuberaft archive` can catch up after
    /// an interruption
    LogRetentionBytes("log-retention-bytes") =>
        size(|s, v| s.node.log_retention_bytes = v as u64).default("0").under(STORAGE),

    /// How to interpret --auto-compaction-retention: periodic (a duration) or revision (a number of
    /// revisions)
    AutoCompactionMode("auto-compaction-mode") =>
        choice("MODE", |s, v| s.history.mode = v).default("periodic").under(STORAGE),

    /// How much history to keep for watches and reads at earlier revisions; 0 keeps as much as fits [default: 10m]
    ///
    /// A full quota cuts it short. Unless this is set, so does a full disk.
    AutoCompactionRetention("auto-compaction-retention") =>
        text("DURATION|COUNT", |s, v| s.history.retention = Some(v)).under(STORAGE),

    /// Additional host names that clients may use: a name, *.name for all subdomains, or * for any
    ///
    /// Always allowed: IP addresses, single-label names, names in advertised addresses and certificates, and
    /// names under localhost, local, internal and svc.
    AllowedHosts("allowed-hosts") =>
        list("HOST,…", AllowedHost::from_str, |s| &mut s.node.allowed_hosts).under(ACCESS),

    /// Who may change membership, transfer leadership and take snapshots
    ///
    /// loopback allows requests from this machine, and administrators with a client certificate or token.
    /// network allows all clients.
    AdminAccess("admin-access") =>
        choice("WHO", |s, v| s.node.service.admin_access = v).default("loopback").under(ACCESS),

    /// Memory for in-flight request bodies [default: 1/64 of the memory limit, between 8MiB and 20MiB]
    ///
    /// When it is used up, requests wait, and fail with 429 at their deadline.
    RequestMemory("request-memory") =>
        size(|s, v| s.node.request_memory_bytes = Some(v)).under(LIMITS),

    /// Memory for large values in in-flight responses [default: 1/32 of the memory limit, between 16MiB and
    /// 256MiB]
    ///
    /// When it is used up, requests wait, and fail with 429 at their deadline.
    AnswerMemory("answer-memory") => size(|s, v| s.node.answer_memory_bytes = Some(v)).under(LIMITS),

    /// Interval between progress notifications to idle etcd v3 watchers that request them; minimum 100ms
    WatchProgressInterval("watch-progress-interval") =>
        duration(|s, v| s.node.service.watch_progress_interval = v).default("10m").under(TIMING),

    /// Log client requests that take at least this long, at most one line per second
    SlowRequest("slow-request") =>
        duration(|s, v| s.node.service.slow_request = v).default("1s").under(PROCESS),

    /// etcd version to report to clients, which use it to detect supported features
    EtcdVersion("etcd-version") =>
        value("VERSION", version, |s, v| s.node.service.etcd_version = v).default("3.6.0").under(ACCESS),

    /// Maximum concurrent streams, such as watches, per HTTP/2 connection
    StreamsMax("streams-max") =>
        value("COUNT", value_parser!(u32).range(1..), |s, v| s.node.connections.streams_max = v)
            .default("65536").under(LIMITS),

    /// Memory for HTTP/2 streams and queued request bodies [default: 1/8 of the memory limit,
    /// between 96MiB and 1GiB]
    StreamMemory("stream-memory") =>
        size(|s, v| s.node.connections.stream_memory_bytes = Some(v)).under(LIMITS),

    /// Idle time before a client is probed with TCP keep-alive and HTTP/2 ping; 0 disables probes
    KeepaliveInterval("keepalive-interval") =>
        duration(|s, v| s.node.connections.keepalive_interval = v).default("30s").under(TIMING),

    /// Time to wait for a response to a probe before closing the connection; 0 disables probes
    KeepaliveTimeout("keepalive-timeout") =>
        duration(|s, v| s.node.connections.keepalive_timeout = v).default("20s").under(TIMING),

    /// Which nodes may join without `kuberaft member add`
    ///
    /// Either those named in the members' --initial-cluster (in Kubernetes, the pods within the StatefulSet's
    /// replica count), or anyone.
    Admit("admit") => choice("WHO", |s, v| s.node.admit = v).default("names").lists_choices().under(CLUSTER),

    /// How long a member must be silent before a new node with the same name replaces it
    ///
    /// In Kubernetes, a new pod with that name replaces it after ten election timeouts.
    ReplaceAfter("replace-after") => duration(|s, v| s.node.replace_after = v).default("60s").under(CLUSTER),

    /// How long an upgrade can be rolled back once all members have it, or `manual`
    ///
    /// The cluster keeps its feature level and its formats until then. `kuberaft member finalize-upgrade` ends that time early.
    FinalizeAfter("finalize-after") =>
        value("DURATION", window, |s, v| s.node.finalize_after = v).default("24h").under(CLUSTER),

    /// Reject all key requests while authentication is disabled (true or false) [default: only those from
    /// other hosts, unless they need a certificate]
    ///
    /// With false, every host that reaches the client port can read and delete all keys.
    AuthRequired("auth-required") => boolean(|s, v| s.access.is_required = Some(v)).under(ACCESS_CONTROL),

    /// Type of token issued for password logins: simple or jwt
    ///
    /// As in etcd, jwt takes options: jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=5m]. With only
    /// pub-key, this member verifies tokens but does not issue them.
    AuthToken("auth-token") =>
        text("KIND", |s, v| s.access.token = Some(v)).default("simple").under(ACCESS_CONTROL),

    /// How long a simple token stays valid after its last use
    AuthTokenTtl("auth-token-ttl") =>
        duration(|s, v| s.node.access.auth.token_ttl = v).default("5m").under(ACCESS_CONTROL),

    /// Cost factor for new password hashes; each increment doubles the time of a first login
    BcryptCost("bcrypt-cost") =>
        value("COST", value_parser!(u32).range(4..=31), |s, v| s.node.access.auth.bcrypt_cost = v)
            .default("10").under(ACCESS_CONTROL),

    /// ConfigMap whose access.yaml key declares users, roles and quotas
    ///
    /// The leader applies it. Requires --discovery kube.
    AuthConfigmap("auth-configmap") =>
        text("NAME", |s, v| s.node.access.config_map = Some(v)).under(ACCESS_CONTROL),

    /// Accept Kubernetes service account tokens projected for this audience
    ServiceAccountAudience("service-account-audience") =>
        text("NAME", |s, v| s.node.access.audience = Some(v)).under(ACCESS_CONTROL),

    /// Public keys of the token issuer, as a JSON Web Key Set or PEM [default: from the API server]
    ServiceAccountKeys("service-account-keys") =>
        path("FILE", |s, v| s.access.issuer_keys = Some(v)).under(ACCESS_CONTROL),

    /// Issuer that --service-account-keys belongs to
    ///
    /// Tokens that Kubernetes has signed with these keys are also accepted under its other issuers.
    ServiceAccountIssuer("service-account-issuer") =>
        text("URL", |s, v| s.access.issuer = Some(v)).under(ACCESS_CONTROL),

    /// Have the API server validate each token, every 30 s (true or false)
    ///
    /// This detects deleted pods, but service accounts cannot authenticate while the API server is
    /// unavailable.
    TokenReview("token-review") =>
        boolean(|s, v| s.node.access.reviews_tokens = v).default("false").under(ACCESS_CONTROL),

    /// Append an audit log to this file (- for standard output), one JSON object per line
    AuditLog("audit-log") => path("FILE", |s, v| s.node.access.audit_log = Some(v)).under(ACCESS_CONTROL),

    /// What to audit: admin (administration and denied requests), writes (also writes) or all [default:
    /// admin]
    AuditLevel("audit-level") => choice("LEVEL", |s, v| s.access.audit_level = Some(v)).under(ACCESS_CONTROL),

    /// Seed a new cluster from the etcd or kuberaft at these client URLs, and follow it until `kuberaft follow promote`
    Follow("follow") =>
        value("URL,…", super::follow::endpoints, |s, v| s.source.endpoints = v).takes_array().under(FOLLOWING),

    /// CA certificates that verify the source [default: the system's]
    FollowTlsCa("follow-tls-ca") =>
        path("FILE", |s, v| s.source.tls.ca = Some(v)).under(FOLLOWING),

    /// Client certificate for the source
    FollowTlsCert("follow-tls-cert") =>
        path("FILE", |s, v| s.source.cert = Some(v)).under(FOLLOWING),

    /// Private key of that certificate
    FollowTlsKey("follow-tls-key") =>
        path("FILE", |s, v| s.source.key = Some(v)).under(FOLLOWING),

    /// Name to expect in the source's certificates [default: the host of each URL]
    FollowTlsServerName("follow-tls-server-name") =>
        text("NAME", |s, v| s.source.tls.server_name = Some(v)).under(FOLLOWING),

    /// User at the source, which needs the role root
    FollowUser("follow-user") =>
        text("NAME", |s, v| s.source.user = Some(v)).under(FOLLOWING),

    /// File with that user's password
    FollowPasswordFile("follow-password-file") =>
        path("FILE", |s, v| s.source.password_file = Some(v)).under(FOLLOWING),

    /// File with the peer secret of a kuberaft source, instead of a user
    FollowSecretFile("follow-secret-file") =>
        path("FILE", |s, v| s.source.secret_file = Some(v)).under(FOLLOWING),

    /// Time between comparisons of the hashes; each makes one member of the source read all its data [default: 5m for
    /// each 64MiB of data, and at least 5m]
    FollowVerifyInterval("follow-verify-interval") =>
        duration(|s, v| s.source.verify_interval = Some(v)).under(FOLLOWING),

    /// File with a secret shared by all members, which enables peer TLS with no further setup
    ///
    /// Each member derives its own certificate from the secret. Use at least 32 random bytes, for example
    /// from `openssl rand -base64 32`. A second line holds a second secret that is also trusted; lines
    /// starting with # are comments. See docs/tls.md for how to rotate the secret.
    PeerSecretFile("peer-secret-file") =>
        path("FILE", |s, v| s.tls.peer.secret_file = Some(v))
            .also_for_recover("KUBERAFT_PEER_SECRET_FILE").under(TLS),

    /// Peer certificate of this node (PEM, followed by its chain)
    ///
    /// Together with --peer-tls-key and --peer-tls-ca, enables peer TLS, which all members must then use.
    PeerTlsCert("peer-tls-cert") =>
        path("FILE", |s, v| s.tls.peer.cert = Some(v)).also_for_recover("KUBERAFT_PEER_TLS_CERT").under(TLS),

    /// Private key for --peer-tls-cert (PEM)
    PeerTlsKey("peer-tls-key") =>
        path("FILE", |s, v| s.tls.peer.key = Some(v)).also_for_recover("KUBERAFT_PEER_TLS_KEY").under(TLS),

    /// CA certificates used to verify peers (PEM)
    PeerTlsCa("peer-tls-ca") =>
        path("FILE", |s, v| s.tls.peer.ca = Some(v)).also_for_recover("KUBERAFT_PEER_TLS_CA").under(TLS),

    /// DNS name that every connecting peer's certificate must be valid for [default: the host of any member]
    ///
    /// Choose a name that only the members' certificates have.
    PeerTlsAllowedName("peer-tls-allowed-name") =>
        text("NAME", |s, v| s.tls.peer.allowed_name = Some(v))
            .also_for_recover("KUBERAFT_PEER_TLS_ALLOWED_NAME").under(TLS),

    /// Kubernetes Secret that holds the peer secret under the key `secret`; if empty, the first member fills
    /// it
    KubePeerSecret("kube-peer-secret") =>
        text("NAME", |s, v| s.tls.kube_peer_secret = Some(v)).under(KUBERNETES),

    /// Allow peer traffic without TLS on an address that other machines can reach (true or false)
    ///
    /// Anyone who can connect to --peer-addr can then change or delete all data. On loopback, it admits
    /// the processes of other users.
    InsecurePeers("insecure-peers") =>
        boolean(|s, v| {
            s.allows_insecure_peers = v;
            s.node.ports.has_open_peer_port = v;
        }).default("false").under(TLS),

    /// Lifetime of certificates derived from the peer secret; they are renewed at half of it
    PeerCertificateLifetime("peer-certificate-lifetime") =>
        duration(|s, v| s.tls.peer_certificate_lifetime = Some(v)).hidden(),

    /// Server certificate presented to clients (PEM, followed by its chain)
    ///
    /// Together with --client-tls-key, makes the client port serve HTTPS only. --ops-addr stays plain HTTP,
    /// for probes.
    ClientTlsCert("client-tls-cert") => path("FILE", |s, v| s.tls.client_cert = Some(v)).under(TLS),

    /// Private key for --client-tls-cert (PEM)
    ClientTlsKey("client-tls-key") => path("FILE", |s, v| s.tls.client_key = Some(v)).under(TLS),

    /// CA certificates used to verify clients (PEM) [default: no client certificate required]
    ClientTlsClientCa("client-tls-client-ca") => path("FILE", |s, v| s.tls.client_ca = Some(v)).under(TLS),

    /// What clients must use: nothing, tls or certificate [default: certificate with --client-tls-client-ca,
    /// otherwise tls with --client-tls-cert]
    ///
    /// With nothing, the client port also serves plain text. A client certificate that is not required is still
    /// verified if it is offered.
    ClientTlsRequire("client-tls-require") => choice("WHAT", |s, v| s.tls.required = Some(v)).under(TLS),

    /// How often to check the TLS files for changes; SIGHUP reloads them immediately
    TlsReloadInterval("tls-reload-interval") =>
        duration(|s, v| s.node.tls.reload_interval = v).default("30s").under(TLS),

    /// Highest feature level that this node supports, for upgrade tests; levels 1 and 1000 exist only for such tests
    FeatureLevel("feature-level") =>
        value("LEVEL", known_level, |s, v| s.node.raft.feature_level = v).hidden(),

    /// Namespace of this pod
    KubeNamespace("kube-namespace") =>
        text("NAME", |s, v| s.pod.namespace = v).under(KUBERNETES),

    /// StatefulSet of this pod, whose name is given by --name
    KubeStatefulset("kube-statefulset") =>
        text("NAME", |s, v| s.pod.stateful_set = v).under(KUBERNETES),

    /// Headless Service of the StatefulSet
    KubeService("kube-service") => text("NAME", |s, v| s.pod.service = v).under(KUBERNETES),

    /// Latch ConfigMap, which records the ID of the formed cluster; it must exist
    KubeLatch("kube-latch") => text("NAME", |s, v| s.pod.latch = v).under(KUBERNETES),

    /// Secret in which the members keep what they generate: a CA, the administrators' secret and the
    /// applications' passwords
    ///
    /// With it, authentication is on unless the declaration disables it. Requires --auth-configmap.
    KubeCredentials("kube-credentials") => text("NAME", |s, v| s.node.release.secret = Some(v)).under(KUBERNETES),

    /// Names for the client port's certificate, which each member issues with the CA in --kube-credentials
    KubeTlsNames("kube-tls-names") =>
        list("HOST,…", String::from_str, |s| &mut s.node.release.tls_names).under(KUBERNETES),

    /// Maximum number of pods that become members
    KubeMaxMembers("kube-max-members") =>
        value("COUNT", value_parser!(u32).range(1..=9), |s, v| s.pod.members_max = Some(v))
            .default("9").under(KUBERNETES),

    /// IP address of this pod, advertised unless --advertise-client-addr is set
    PodIp("pod-ip") =>
        value("IP", IpAddr::from_str, |s, v| s.pod.ip = Some(v)).under(KUBERNETES),

    /// Number of cores to use, if fewer than are available; sets the default of --worker-threads
    Cpus("cpus") =>
        value("COUNT", value_parser!(u16).range(1..), |s, v| s.cpus = Some(v))
            .under(PROCESS),

    /// Number of threads serving clients [default: half the cores, from 2 to 16; 1 on a single core]
    ///
    /// The same number of threads serves peers, but at most four, and at most half the cores.
    WorkerThreads("worker-threads") =>
        value("COUNT", value_parser!(u16).range(1..=256), |s, v| s.worker_threads = Some(v)).under(PROCESS),

    /// How far above its minimum a busy user or connection may raise the commit latency of the others' small writes
    ///
    /// A higher value gives the busy one more throughput while others write.
    FairnessSlack("fairness-slack") =>
        value("PERCENT", value_parser!(u16).range(10..=10_000), |s, v| s.node.fairness_slack_percent = v)
            .default("50").under(PROCESS),

    /// Format of the log on standard error: text, or json (one object per line)
    LogFormat("log-format") => choice("FORMAT", |s, v| s.node.log.format = v).default("text").under(PROCESS),

    /// Log level: error, warn, info, debug or trace, optionally per module, as in warn,kuberaft=debug
    LogLevel("log-level") =>
        text("LEVEL", |s, v| s.log_level = Some(v)).default("info").takes_array().under(PROCESS),

    /// Exit when the parent process with this ID exits; used by `dev`
    ExitWithParent("exit-with-parent") =>
        value("PID", value_parser!(u32), |s, v| s.node.exit_with_parent = Some(v)).hidden(),
}

impl Setting {
    /// Returns its key in the TOML file, which is its flag without the dashes.
    pub(crate) fn name(self) -> &'static str {
        &self.flag()[2..]
    }

    /// Returns its environment variable: `--client-addr` has `KUBERAFT_CLIENT_ADDR`.
    #[must_use]
    pub fn variable(self) -> String {
        format!("KUBERAFT_{}", self.name().replace('-', "_").to_ascii_uppercase())
    }
}

fn known_level(text: &str) -> Result<FeatureLevel, String> {
    let level = text.parse().ok().map(FeatureLevel);
    let known = level.filter(|level| is_supported(*level));
    known.ok_or_else(|| {
        format!("expected 0 to {}, or {TEST_LEVEL} for tests", kuberaft_core::consensus::FEATURE_LEVEL)
    })
}

fn window(text: &str) -> Result<Option<Duration>, &'static str> {
    if text.trim().eq_ignore_ascii_case("manual") {
        return Ok(None);
    }
    kuberaft_platform::input::duration(text)
        .map(Some)
        .ok_or("expected `manual`, or a duration such as 0s, 30m or 7d")
}

#[derive(Debug, thiserror::Error)]
#[error("expected three numbers such as 3.6.0")]
struct NotAVersion;

/// Some clients take the version apart into its numbers.
fn version(text: &str) -> Result<String, NotAVersion> {
    let is_number =
        |part: &str| part.parse::<u32>().is_ok() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_version = text.split('.').count() == 3 && text.split('.').all(is_number);
    if is_version { Ok(text.to_owned()) } else { Err(NotAVersion) }
}
