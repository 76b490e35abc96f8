//! `kuberaft etcd`, and this program under the name `etcd`: a node for scripts, manifests and test suites that start an etcd. Its
//! flags become those of `serve`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::{ArgAction, Args};

use super::{CliError, print, serve};
use crate::types::{Address, Name};

const SETTINGS: &str = "What etcd has no flag for is set by the environment variables of `kuberaft serve`, such as KUBERAFT_PEER_SECRET_FILE.
Each flag is also an environment variable, as etcd has it: --data-dir is ETCD_DATA_DIR.";

/// The flags of etcd that this program understands.
#[derive(Clone, Debug, Args)]
#[command(after_help = SETTINGS, next_line_help = true)]
pub(super) struct EtcdFlags {
    /// Name of this member
    #[arg(long, env = "ETCD_NAME", value_name = "NAME", default_value = "default")]
    name: Name,

    /// Folder for this member's data [default: <name>.etcd]
    #[arg(long, env = "ETCD_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Where clients connect: one or two addresses
    #[arg(
        long,
        env = "ETCD_LISTEN_CLIENT_URLS",
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = "http://localhost:2379"
    )]
    listen_client_urls: Vec<Url>,

    /// Where clients are told to connect; the first one counts
    #[arg(long, env = "ETCD_ADVERTISE_CLIENT_URLS", value_name = "URL,…", value_delimiter = ',')]
    advertise_client_urls: Vec<Url>,

    /// Where the other members connect: one address
    #[arg(
        long,
        env = "ETCD_LISTEN_PEER_URLS",
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = "http://localhost:2380"
    )]
    listen_peer_urls: Vec<Url>,

    /// Where the other members are told to connect; the first one counts
    #[arg(long, env = "ETCD_INITIAL_ADVERTISE_PEER_URLS", value_name = "URL,…", value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<Url>,

    /// All first members [default: this one alone]
    #[arg(long, env = "ETCD_INITIAL_CLUSTER", value_name = "NAME=URL,…", value_delimiter = ',')]
    initial_cluster: Vec<MemberUrl>,

    /// Where health and metrics are served besides; the first address counts, and is never under TLS
    #[arg(long, env = "ETCD_LISTEN_METRICS_URLS", value_name = "URL,…", value_delimiter = ',')]
    listen_metrics_urls: Vec<Url>,

    /// The certificate for clients
    #[arg(long, env = "ETCD_CERT_FILE", value_name = "FILE")]
    cert_file: Option<PathBuf>,

    /// The key of that certificate
    #[arg(long, env = "ETCD_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// Authorities of clients' certificates
    #[arg(long, env = "ETCD_TRUSTED_CA_FILE", value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,

    /// Clients must show a certificate
    #[arg(long, env = "ETCD_CLIENT_CERT_AUTH", value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    client_cert_auth: bool,

    /// The certificate for the other members
    #[arg(long, env = "ETCD_PEER_CERT_FILE", value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,

    /// The key of that certificate
    #[arg(long, env = "ETCD_PEER_KEY_FILE", value_name = "FILE")]
    peer_key_file: Option<PathBuf>,

    /// Authorities of members' certificates
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE", value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,

    /// Time between a leader's heartbeats, in milliseconds
    #[arg(long, env = "ETCD_HEARTBEAT_INTERVAL", value_name = "MS")]
    heartbeat_interval: Option<u32>,

    /// Time without a leader after which a member starts an election, in milliseconds
    #[arg(long, env = "ETCD_ELECTION_TIMEOUT", value_name = "MS")]
    election_timeout: Option<u32>,

    /// What --auto-compaction-retention is: periodic, a duration, or a number of hours; revision, a number of revisions
    #[arg(
        long,
        env = "ETCD_AUTO_COMPACTION_MODE",
        value_name = "MODE",
        default_value = "periodic",
        value_parser = ["periodic", "revision"]
    )]
    auto_compaction_mode: String,

    /// How much history is kept; 0: as much as there is room for
    #[arg(long, env = "ETCD_AUTO_COMPACTION_RETENTION", value_name = "DURATION|COUNT", default_value = "0")]
    auto_compaction_retention: String,

    /// Bytes of all keys above which nothing can be added; 0: by the memory that there is
    #[arg(long, env = "ETCD_QUOTA_BACKEND_BYTES", value_name = "BYTES", default_value_t = 0)]
    quota_backend_bytes: u64,

    /// Largest request in bytes
    #[arg(long, env = "ETCD_MAX_REQUEST_BYTES", value_name = "BYTES")]
    max_request_bytes: Option<u64>,

    /// After this time without changes, a watcher that asked for it hears how far it is; 0: after ten minutes
    #[arg(
        long,
        env = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL",
        value_name = "DURATION",
        alias = "experimental-watch-progress-notify-interval"
    )]
    watch_progress_notify_interval: Option<String>,

    /// What is logged: debug, info, warn or error
    #[arg(long, env = "ETCD_LOG_LEVEL", value_name = "LEVEL", default_value = "info", value_parser = ["debug", "info", "warn", "error", "panic", "fatal"])]
    log_level: String,

    /// Print the version of etcd whose API this is
    #[arg(long)]
    version: bool,

    #[command(flatten)]
    without_effect: WithoutEffect,
}

/// Flags that manifests and scripts give, and that mean nothing here.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Without effect here")]
struct WithoutEffect {
    /// A node looks for the others' cluster by itself
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_STATE", value_parser = ["new", "existing"])]
    initial_cluster_state: Option<String>,
    /// A cluster has an id that nobody chooses
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_TOKEN")]
    initial_cluster_token: Option<String>,
    /// Members always show certificates to each other
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_AUTH", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    peer_client_cert_auth: Option<String>,
    /// Checkpoints come by time
    #[arg(long, env = "ETCD_SNAPSHOT_COUNT")]
    snapshot_count: Option<u64>,
    /// There is one logger
    #[arg(long, env = "ETCD_LOGGER")]
    logger: Option<String>,
    /// The log goes to standard error
    #[arg(long, env = "ETCD_LOG_OUTPUTS")]
    log_outputs: Option<String>,
    /// Members always compare their states
    #[arg(long, env = "ETCD_FEATURE_GATES")]
    feature_gates: Option<String>,
    /// Members always compare their states
    #[arg(long, env = "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    experimental_initial_corrupt_check: Option<String>,
}

/// An address as etcd's flags have it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    is_tls: bool,
    address: Address,
}

/// A member of --initial-cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberUrl {
    name: Name,
    address: Address,
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (is_tls, rest) = match text.split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            _ => return Err("expected http://host:port or https://host:port".into()),
        };
        let address: Address = rest.trim_end_matches('/').parse().map_err(|error| format!("{error}"))?;
        Ok(Self { is_tls, address })
    }
}

impl FromStr for MemberUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, url) = text.split_once('=').ok_or("expected name=http://host:port")?;
        let name = name.parse().map_err(|error| format!("{error}"))?;
        Ok(Self { name, address: url.parse::<Url>()?.address })
    }
}

/// The process's arguments. If it was started as `etcd`, or for `kuberaft etcd`, flags may have one dash, as Go takes them.
pub(super) fn arguments(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let is_etcd = |name: &OsString| Path::new(name).file_name() == Some(OsStr::new("etcd"));
    if arguments.first().is_some_and(is_etcd) {
        arguments.insert(1, "etcd".into());
    }
    if arguments.get(1).is_none_or(|command| command != "etcd") {
        return arguments;
    }
    for argument in arguments.iter_mut().skip(2) {
        let text = argument.to_string_lossy();
        if text.len() > 2 && text.starts_with('-') && !text.starts_with("--") {
            *argument = format!("-{text}").into();
        }
    }
    arguments
}

/// Runs the node.
pub(super) fn etcd(flags: &EtcdFlags) -> Result<(), CliError> {
    if flags.version {
        let version = env!("CARGO_PKG_VERSION");
        return print::text(&format!("etcd Version: 3.6.0\nServed by: kuberaft {version}\n"));
    }
    serve::run(flags.to_serve()?, serve::Notices::default())
}

impl EtcdFlags {
    /// The same as flags of `serve`.
    fn to_serve(&self) -> Result<Vec<OsString>, CliError> {
        let mut flags = Vec::new();
        let mut set = |flag: &str, value: &dyn AsRef<OsStr>| {
            let mut argument = OsString::from(format!("--{flag}="));
            argument.push(value);
            flags.push(argument);
        };
        let data_dir = self.data_dir.clone().unwrap_or_else(|| format!("{}.etcd", self.name).into());
        set("name", &self.name.as_str());
        set("data-dir", &data_dir);
        set(
            "log-level",
            &if ["panic", "fatal"].contains(&&*self.log_level) { "error" } else { &*self.log_level },
        );
        self.set_addresses(&mut set)?;
        self.set_tls(&mut set)?;
        let milliseconds =
            [("heartbeat-interval", self.heartbeat_interval), ("election-timeout", self.election_timeout)];
        for (flag, value) in milliseconds {
            if let Some(value) = value {
                set(flag, &format!("{value}ms"));
            }
        }
        set("auto-compaction-mode", &self.auto_compaction_mode);
        let retention = &self.auto_compaction_retention;
        let is_hours = self.auto_compaction_mode == "periodic" && retention.parse::<u32>().is_ok();
        set("auto-compaction-retention", &if is_hours { format!("{retention}h") } else { retention.clone() });
        if self.quota_backend_bytes > 0 {
            set("quota-bytes", &self.quota_backend_bytes.to_string());
        }
        if let Some(bytes) = self.max_request_bytes {
            // etcd allows for as much around a request.
            const AROUND_BYTES: u64 = 512 << 10;
            set("value-bytes-max", &bytes.to_string());
            set("request-bytes-max", &bytes.saturating_add(AROUND_BYTES).to_string());
        }
        let is_above_zero = |interval: &&String| interval.bytes().any(|byte| (b'1'..=b'9').contains(&byte));
        if let Some(interval) = self.watch_progress_notify_interval.as_ref().filter(is_above_zero) {
            set("watch-progress-interval", interval);
        }
        Ok(flags)
    }

    fn set_addresses(&self, set: &mut dyn FnMut(&str, &dyn AsRef<OsStr>)) -> Result<(), CliError> {
        let address = |urls: &[Url]| urls.first().map(|url| url.address.to_string());
        let [client, further @ ..] = &self.listen_client_urls[..] else {
            return Err(CliError::Usage("--listen-client-urls needs an address".into()));
        };
        if further.len() > 1 || self.listen_peer_urls.len() != 1 {
            let what = "at most two --listen-client-urls and one of --listen-peer-urls are possible; use a wildcard such as \
                        http://0.0.0.0:2379 to listen on all addresses";
            return Err(CliError::Usage(what.into()));
        }
        set("client-addr", &client.address.to_string());
        let rest = [
            ("etcd-addr", address(further)),
            ("peer-addr", address(&self.listen_peer_urls)),
            ("ops-addr", address(&self.listen_metrics_urls)),
            ("advertise-client-addr", address(&self.advertise_client_urls)),
            ("advertise-peer-addr", address(&self.initial_advertise_peer_urls)),
        ];
        for (flag, address) in rest {
            if let Some(address) = address {
                set(flag, &address);
            }
        }
        if !self.initial_cluster.is_empty() {
            let member = |member: &MemberUrl| format!("{}/{}", member.name, member.address);
            set("initial-cluster", &self.initial_cluster.iter().map(member).collect::<Vec<_>>().join(","));
        }
        Ok(())
    }

    fn set_tls(&self, set: &mut dyn FnMut(&str, &dyn AsRef<OsStr>)) -> Result<(), CliError> {
        if self.listen_client_urls.iter().any(|url| url.is_tls != self.cert_file.is_some()) {
            let what = "clients' addresses have https:// if there is --cert-file, and http:// otherwise";
            return Err(CliError::Usage(what.into()));
        }
        let client_ca = self.trusted_ca_file.as_ref().filter(|_| self.client_cert_auth);
        if self.client_cert_auth && client_ca.is_none() {
            return Err(CliError::Usage("--client-cert-auth needs --trusted-ca-file".into()));
        }
        let files = [
            ("client-tls-cert", self.cert_file.as_ref()),
            ("client-tls-key", self.key_file.as_ref()),
            ("client-tls-client-ca", client_ca),
            ("peer-tls-cert", self.peer_cert_file.as_ref()),
            ("peer-tls-key", self.peer_key_file.as_ref()),
            ("peer-tls-ca", self.peer_trusted_ca_file.as_ref()),
        ];
        for (flag, file) in files {
            if let Some(file) = file {
                set(flag, file);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::{Cli, CliCommand};
    use super::*;

    fn serve(line: &str) -> Result<String, String> {
        let line = arguments(line.split_whitespace().map(OsString::from).collect());
        let cli = Cli::try_parse_from(line).map_err(|error| error.to_string())?;
        let CliCommand::Etcd(flags) = cli.command else { panic!("{:?}", cli.command) };
        let flags = flags.to_serve().map_err(|error| error.to_string())?;
        Ok(flags.join(OsStr::new(" ")).into_string().unwrap())
    }

    #[test]
    fn the_flags_of_etcd_become_those_of_serve() {
        let alone = "--name=default --data-dir=default.etcd --log-level=info --client-addr=localhost:2379 \
                     --peer-addr=localhost:2380 --auto-compaction-mode=periodic --auto-compaction-retention=0h";
        assert_eq!(serve("/usr/bin/etcd").unwrap(), alone);
        assert_eq!(serve("kuberaft etcd -name default").unwrap(), alone);
        let kubeadm = "etcd --advertise-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --client-cert-auth=true \
                       --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true \
                       --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=n1=https://10.0.0.1:2380 \
                       --key-file=s.key --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 \
                       --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://10.0.0.1:2380 --name=n1 \
                       --peer-cert-file=p.crt --peer-client-cert-auth=true --peer-key-file=p.key \
                       --peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt \
                       --watch-progress-notify-interval=5s";
        let expected = "--name=n1 --data-dir=/var/lib/etcd --log-level=info --client-addr=127.0.0.1:2379 \
                        --etcd-addr=10.0.0.1:2379 --peer-addr=10.0.0.1:2380 --ops-addr=127.0.0.1:2381 \
                        --advertise-client-addr=10.0.0.1:2379 --advertise-peer-addr=10.0.0.1:2380 \
                        --initial-cluster=n1/10.0.0.1:2380 --client-tls-cert=s.crt --client-tls-key=s.key \
                        --client-tls-client-ca=ca.crt --peer-tls-cert=p.crt --peer-tls-key=p.key --peer-tls-ca=ca.crt \
                        --auto-compaction-mode=periodic --auto-compaction-retention=0h --watch-progress-interval=5s";
        assert_eq!(serve(kubeadm).unwrap(), expected);
    }

    #[test]
    fn what_cannot_be_done_is_an_error_that_names_it() {
        for (line, part) in [
            ("etcd --no-such-flag", "--no-such-flag"),
            ("etcd --listen-client-urls unix://a", "http://host:port"),
            ("etcd --listen-client-urls https://localhost:2379", "--cert-file"),
            ("etcd --listen-client-urls http://a:1,http://a:2,http://a:3", "at most two"),
            ("etcd --initial-cluster a", "name=http://host:port"),
            ("etcd --client-cert-auth --cert-file a --listen-client-urls https://a:1", "--trusted-ca-file"),
        ] {
            let error = serve(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
