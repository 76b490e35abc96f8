//! [`ConfigError`], whose variants cannot name every setting.

use std::path::PathBuf;

use clap::error::ErrorKind;

use crate::config::error::{SettingError, SettingProblem};
use crate::config::limits::{KEY_BYTES_MAX, REQUEST_BYTES_MAX, REQUEST_OVERHEAD_BYTES};
use crate::config::{Size, Span};
use crate::raft;
use crate::types::{Address, Name};

/// Settings that cannot work; each says what to change. All of them are usage errors, exit code 2.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The command line is wrong; also carries `--help` and `--version`.
    #[error(transparent)]
    Flags(#[from] clap::Error),
    /// An environment variable's value is wrong.
    #[error("environment variable {variable}: {message}")]
    Environment {
        /// Which.
        variable: String,
        /// What is wrong.
        message: String,
    },
    /// The file cannot be read.
    #[error("cannot read the configuration file {path}: {error}", path = path.display())]
    FileRead {
        /// Which.
        path: PathBuf,
        /// Why.
        error: std::io::Error,
    },
    /// The file is not TOML, or a key or value in it is wrong.
    #[error("configuration file {path}: {message}", path = path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        message: String,
    },
    /// A cluster of several, but not which of them this is.
    #[error("--initial-cluster needs --name: specify which of its members this node is ({0})")]
    NameMissing(String),
    /// The node is not among the members.
    #[error(
        "--name {name} is not in --initial-cluster, which lists {members}: add {name}/host:port to it, \
         correct the name, or pass --join to add this node to that cluster"
    )]
    NotAMember {
        /// This node's name.
        name: Name,
        /// Those listed.
        members: String,
    },
    /// A pod must say who it is.
    #[error("--discovery kube needs --{0}, which the Helm chart sets")]
    KubeFlagMissing(&'static str),
    /// In Kubernetes the StatefulSet lists the members.
    #[error("--discovery kube cannot be used with --initial-cluster: the StatefulSet determines the members")]
    KubeInitialCluster,
    /// Only pods read Secrets.
    #[error("--kube-peer-secret needs --discovery kube; outside Kubernetes, use --peer-secret-file")]
    KubeSecretOutside,
    /// No pod of the StatefulSet.
    #[error("--name {name} is not a pod of StatefulSet {stateful_set}: expected {stateful_set}-<ordinal>")]
    KubeName {
        /// As given.
        name: Name,
        /// As given.
        stateful_set: String,
    },
    /// Others would have to dial port 0.
    #[error("--peer-addr {0} has port 0: specify a port, or list this node's address in --initial-cluster")]
    PeerPortZero(Address),
    /// Two of the node's own addresses are one.
    #[error("{first} and {second} are both {address}: each needs its own port")]
    SameAddress {
        /// One flag.
        first: &'static str,
        /// The other.
        second: &'static str,
        /// The address of both.
        address: Address,
    },
    /// Nobody can connect to a wildcard.
    #[error(
        "--{flag} {address} is a wildcard or has port 0: specify the address at which {who} reach this node"
    )]
    Advertise {
        /// Which.
        flag: &'static str,
        /// As given.
        address: Address,
        /// Those who are told it.
        who: &'static str,
    },
    /// Others would not know how to reach it.
    #[error(
        "--peer-addr {0} cannot be advertised: set --advertise-peer-addr, or list this node in \
         --initial-cluster"
    )]
    PeerAddress(Address),
    /// See [`raft::Settings::check`].
    #[error("invalid Raft settings: {0}")]
    Raft(#[from] raft::SettingsError),
    /// Certificate, key and authority make sense together only.
    #[error("--{given} also needs --{missing}")]
    TlsPart {
        /// Which is there.
        given: &'static str,
        /// Which is not.
        missing: &'static str,
    },
    /// Two ways to the same end.
    #[error("--{one} cannot be used with --{other}: choose one way to authenticate peers")]
    PeersTwice {
        /// One flag.
        one: &'static str,
        /// The other.
        other: &'static str,
    },
    /// Anybody could speak as a member.
    #[error(
        "--peer-addr {0} is reachable from other machines, and without TLS anyone who connects to it can \
         change or delete all data. Give all members the same secret with --peer-secret-file (generate one \
         with `openssl rand -base64 32`), or certificates with --peer-tls-cert, --peer-tls-key and \
         --peer-tls-ca. Pass --insecure-peers only if nobody else can connect to this address"
    )]
    InsecurePeers(Address),
    /// Progress so often would be most of what is sent.
    #[error("--watch-progress-interval {0} is too short: the minimum is 100ms")]
    ProgressInterval(Span),
    /// A duration of zero.
    #[error("--{0} must be greater than zero")]
    Zero(&'static str),
    /// The limits contradict each other.
    #[error(
        "--request-bytes-max {request} is too small for the maximum key size ({key}) plus the maximum value \
         size ({value}) and {REQUEST_OVERHEAD_BYTES} bytes of overhead: raise it or lower the other limits"
    )]
    Limits {
        /// As given.
        request: Size,
        /// As given.
        key: Size,
        /// As given.
        value: Size,
    },
    /// Entries would not fit into a message between peers.
    #[error(
        "--request-bytes-max {0} exceeds {max}, the maximum size of a message between members",
        max = Size(REQUEST_BYTES_MAX)
    )]
    RequestTooLarge(Size),
    /// Such keys would not fit into a request's target.
    #[error(
        "--key-bytes-max {0} exceeds {max}: once percent-encoded, a larger key may not fit in the 64KiB \
         request target",
        max = Size(KEY_BYTES_MAX)
    )]
    KeyTooLarge(Size),
    /// Files of the log that are too small or too large to be of use.
    #[error("--log-segment-bytes {0} is not between 64KiB and 1GiB")]
    SegmentBytes(Size),
    /// Neither a duration nor a number of revisions.
    #[error(
        "invalid --auto-compaction-retention `{0}`: expected a duration such as 10m or, with \
         --auto-compaction-mode revision, a number of revisions such as 10000"
    )]
    Retention(String),
    /// No log filter.
    #[error("--log-level: {0}")]
    LogLevel(String),
}

impl ConfigError {
    pub(super) fn of(error: SettingError) -> Self {
        use SettingProblem as P;
        let message = format!("{error}\n");
        let setting = error.setting;
        match error.problem {
            P::Variable(error) => {
                Self::Environment { variable: setting.variable(), message: error.to_string() }
            }
            P::FileRead { path, error } => Self::FileRead { path, error },
            P::File { path, error } => Self::File { path, message: error.to_string() },
            P::Zero => Self::Zero(setting.name()),
            P::ProgressInterval(span) => Self::ProgressInterval(span),
            P::KeyTooLarge(size) => Self::KeyTooLarge(size),
            P::RequestTooLarge(size) => Self::RequestTooLarge(size),
            P::RequestTooSmall { request, key, value } => Self::Limits { request, key, value },
            P::SegmentBytes(size) => Self::SegmentBytes(size),
            P::Retention(text) => Self::Retention(text),
            P::Raft(error) => Self::Raft(error),
            P::LogFilter(error) => Self::LogLevel(error.to_string()),
            P::NeedsName { members } => Self::NameMissing(members),
            P::NotListed { name, members } => Self::NotAMember { name, members },
            P::PortZero(address) => Self::PeerPortZero(address),
            P::SameAddress { other, address } => {
                Self::SameAddress { first: setting.flag(), second: other.flag(), address }
            }
            P::Undialable { address, who } => Self::Advertise { flag: setting.name(), address, who },
            P::NotAdvertisable(address) => Self::PeerAddress(address),
            P::InsecurePeers(address) => Self::InsecurePeers(address),
            P::TlsPart(missing) => Self::TlsPart { given: setting.name(), missing: missing.name() },
            P::PeersTwice(other) => Self::PeersTwice { one: setting.name(), other: other.name() },
            P::SecretOutsidePod => Self::KubeSecretOutside,
            P::RequiredInPod => Self::KubeFlagMissing(setting.name()),
            P::NotAPod { name, stateful_set } => Self::KubeName { name, stateful_set },
            P::StatefulSetDecides => Self::KubeInitialCluster,
            // A problem without a variant of its own is an error of the command line.
            P::LatchDecides => clap::Error::raw(ErrorKind::ArgumentConflict, message).into(),
            _ => clap::Error::raw(ErrorKind::ValueValidation, message).into(),
        }
    }
}
