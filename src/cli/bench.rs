//! `kuberaft bench`: its flags, progress and results.

use std::fs;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kuberaft_bench::{BenchOperation, BenchProgress, BenchSettings, Protocol, WatchSettings, WatchedKeys};
use kuberaft_client::client::{Client, Endpoint};
use kuberaft_client::tls::Connector;
use kuberaft_server::config::{Size, Span};

use super::client::{ReadMode, block_on, warn_of_silence};
use super::endpoints::Endpoints;
use super::output::Format;
use super::{CliError, print, terminal};

/// The flags of `bench`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    endpoints: Endpoints,

    /// Protocol to use: http or http2 (kuberaft's own API), or etcd (the etcd v3 API over gRPC)
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    protocol: Protocol,

    /// Operation to run: put, get, mixed, txn (compare and put) or renew (one lease per client)
    ///
    /// txn and renew require --protocol etcd and count as writes.
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    op: BenchOperation,

    /// Simulate the workload of a Kubernetes API server; compacts the whole store every two seconds
    ///
    /// Runs compare-and-swap on leases, pods and nodes, with watches and paginated lists, over the etcd v3
    /// API.
    #[arg(long, conflicts_with_all = ["protocol", "op", "read_percent", "consistency", "value_bytes", "watch_streams", "stalled_streams", "watchers", "watch"])]
    kubernetes: bool,

    /// Confirm that --kubernetes discards the history of a store that is not new
    #[arg(short, long)]
    yes: bool,

    /// Percentage of reads in a mixed workload
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u8).range(0..=100))]
    read_percent: u8,

    /// Read consistency: linearizable, or stale (served from the node's local state)
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    consistency: ReadMode,

    /// Number of concurrent clients, each with one operation in flight
    #[arg(long, value_name = "COUNT", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,

    /// Number of HTTP/2 connections shared by the clients [default: one per ten clients, at least one per
    /// endpoint]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    connections: Option<u16>,

    /// How long to run; 0s runs until --requests is reached
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    duration: Span,

    /// Maximum total number of operations
    #[arg(long, value_name = "COUNT")]
    requests: Option<u64>,

    /// Target operations per second (open loop) [default: closed loop]
    ///
    /// In an open loop, operations start on schedule without waiting for earlier responses, as long as a
    /// client is free. In a closed loop, each client sends its next request as soon as it has a response.
    #[arg(long, value_name = "COUNT", value_parser = parse_rate)]
    rate: Option<f64>,

    /// Warm-up time before measuring starts
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    warmup: Span,

    /// Size of each value, which consists of random bytes
    #[arg(long, value_name = "SIZE", default_value = "128")]
    value_bytes: Size,

    /// Write the files of this directory as values, to measure with data that compresses as yours does
    ///
    /// Each client takes one file, in the order of their names.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["value_bytes", "kubernetes"])]
    values: Option<PathBuf>,

    /// Number of distinct keys, chosen at random
    ///
    /// Workloads that read write all keys first.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    keys: u64,

    /// Do not write the keys before reading them
    #[arg(long)]
    no_fill: bool,

    /// Timeout for each operation
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    timeout: Span,

    /// Number of load generator threads
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    threads: u16,

    /// Number of watch streams to open during the run, over the etcd v3 API
    ///
    /// What they receive is reported as events, with the latency measured from the start of the write.
    #[arg(long, value_name = "COUNT", default_value_t = 0, help_heading = "Watchers")]
    watch_streams: u16,

    /// Number of additional watch streams whose responses are never read
    #[arg(long, value_name = "COUNT", default_value_t = 0, help_heading = "Watchers")]
    stalled_streams: u16,

    /// Number of watchers per stream
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..), help_heading = "Watchers")]
    watchers: u16,

    /// What each watcher watches: all (every key of the workload) or quiet (one key that is never written)
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "NAME",
        hide_possible_values = true,
        help_heading = "Watchers"
    )]
    watch: WatchedKeys,

    /// Output format: text or json
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    output: Format,
}

fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(rate) if (0.001..=10_000_000.0).contains(&rate) => Ok(rate),
        _ => Err("expected a number of operations per second, above zero".to_owned()),
    }
}

/// Whether the endpoint stays silent for `timeout`. An error is a sign of life: the endpoint may be an etcd.
async fn hangs(endpoint: &Endpoint, tls: Option<&Connector>, timeout: Duration) -> bool {
    let tls = tls.filter(|_| endpoint.is_tls);
    let asking = async { Client::connect_with(&endpoint.address.to_string(), tls).await?.status().await };
    tokio::time::timeout(timeout, asking).await.is_err()
}

impl Args {
    /// Returns the endpoints without those that hang. Clients are spread over all of them, and theirs would only time out.
    fn responsive_endpoints(&self) -> Result<Vec<Endpoint>, CliError> {
        let endpoints = self.endpoints.all()?;
        if endpoints.len() == 1 {
            return Ok(endpoints);
        }
        let tls = self.endpoints.connector()?;
        let probes = endpoints.iter().map(|endpoint| hangs(endpoint, tls.as_ref(), self.timeout.0));
        let silences = block_on(async { Ok(join_all(probes).await) })?;
        let mut responsive = Vec::new();
        for (endpoint, is_silent) in endpoints.into_iter().zip(silences) {
            if is_silent {
                warn_of_silence(&endpoint.address.to_string(), self.timeout.0);
            } else {
                responsive.push(endpoint);
            }
        }
        if responsive.is_empty() {
            return Err(CliError::Failed("no node responded in time".to_owned()));
        }
        Ok(responsive)
    }

    fn settings(&self) -> Result<BenchSettings, CliError> {
        Ok(BenchSettings {
            endpoints: self.responsive_endpoints()?,
            tls: self.endpoints.connector()?,
            protocol: self.protocol,
            op: self.op,
            read_percent: self.read_percent,
            consistency: self.consistency.into(),
            clients: self.clients,
            connections: self.connections,
            duration: self.duration.0,
            requests: self.requests,
            rate: self.rate,
            warmup: self.warmup.0,
            value_bytes: self.value_bytes.0,
            keys: self.keys,
            no_fill: self.no_fill,
            timeout: self.timeout.0,
            threads: self.threads,
            watch: WatchSettings {
                streams: self.watch_streams,
                stalled_streams: self.stalled_streams,
                watchers: self.watchers,
                keys: self.watch,
            },
        })
    }
}

/// Returns the contents of the first files in `directory`, one for each client at most.
fn read_values(directory: &Path, clients: u16) -> Result<Vec<Bytes>, CliError> {
    let failed =
        |path: &Path, error: io::Error| CliError::Failed(format!("cannot read {}: {error}", path.display()));
    let listed = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(|error| failed(directory, error))?;
    // A pipe or a device might never end.
    paths.retain(|path| path.is_file());
    if paths.is_empty() {
        return Err(CliError::Usage(format!("--values: {} has no files", directory.display())));
    }
    paths.sort();
    let read = |path: &PathBuf| fs::read(path).map(Bytes::from).map_err(|error| failed(path, error));
    paths.iter().take(clients.into()).map(read).collect()
}

/// Stops unless the store has never been written to. That it has no keys is not enough: their deletion can still be undone.
fn confirm_compaction(settings: &BenchSettings, authorization: Option<&str>) -> Result<(), CliError> {
    /// The revision of a new store, in etcd too.
    const FIRST_REVISION: i64 = 1;
    let revision = block_on(async {
        let revision = kuberaft_bench::store_revision(settings, authorization).await;
        revision.map_err(|error| CliError::Failed(error.to_string()))
    })?;
    if revision <= FIRST_REVISION {
        return Ok(());
    }
    let hazard = format!(
        "--kubernetes compacts the whole store, and this one has been written to (revision {revision}). \
         All keys lose their history, and watchers that are behind fail"
    );
    terminal::require_consent(false, &hazard)
}

/// Runs the load and prints the results.
pub(super) fn run(args: &Args) -> Result<(), CliError> {
    if args.duration.0.is_zero() && args.requests.is_none() {
        return Err(CliError::Usage("--duration 0s needs --requests, or the run would never end".to_owned()));
    }
    if matches!(args.op, BenchOperation::Txn | BenchOperation::Renew) && args.protocol != Protocol::Etcd {
        return Err(CliError::Usage(format!("--op {} needs --protocol etcd", args.op.name())));
    }
    if cfg!(debug_assertions) {
        note!(
            "warning: this is a debug build, which is many times slower. To measure, build it and the members with --release"
        );
    }
    let is_terminal = std::io::stderr().is_terminal();
    let name = args.op.name();
    let mut is_shown = false;
    let mut show = |BenchProgress { seconds, done, failed }| {
        if is_terminal {
            is_shown = true;
            note_part!("\r{seconds:>4} s  {done:>8} {name}/s  {failed} errors ");
        }
    };
    let authorization = args.endpoints.credentials()?.map(|credentials| credentials.header());
    let authorization = authorization.as_ref().and_then(|header| header.to_str().ok());
    let values = args.values.as_ref().map(|directory| read_values(directory, args.clients)).transpose()?;
    let settings = args.settings()?;
    if args.kubernetes && !args.yes {
        confirm_compaction(&settings, authorization)?;
    }
    let report = if args.kubernetes {
        kuberaft_bench::run_kubernetes(&settings, authorization, show)
    } else {
        kuberaft_bench::run(&settings, &values.unwrap_or_default(), authorization, &mut show)
    };
    if is_shown {
        note_part!("\r{:60}\r", "");
    }
    let report = report.map_err(|error| CliError::Failed(error.to_string()))?;
    let printed = match args.output {
        Format::Text => print::text(&report.text()),
        Format::Json => print::json(&report),
    };
    if report.any_done() { printed } else { Err(CliError::Failed("no operation succeeded".to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_must_be_above_zero() {
        assert_eq!(parse_rate("2.5"), Ok(2.5));
        for text in ["0", "-1", "NaN", "inf", "many"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }
}
