//! `kuberaft archive`.

use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use futures_util::FutureExt;
use kuberaft_archiver::{ArchiveMetrics, ArchiveRunError, ArchiverSettings, Shelf, run_archiver};
use kuberaft_backup::ArchiveSchedule;
use kuberaft_server::config::{Size, Span};
use tokio::sync::Notify;

use super::super::CliError;
use super::super::client::{ClientFlags, block_on, unless_interrupted};
use super::keys::KeyFlags;
use super::notices::StderrObserver;
use super::save::{OBJECT_STORES, access};

/// The flags of `archive`.
#[derive(Clone, Debug, Args)]
#[command(after_help = OBJECT_STORES)]
pub(in crate::cli) struct ArchiveFlags {
    /// Folder, or part of an object store, for the base backups and the log
    #[arg(long, value_name = "DIR|URL")]
    to: PathBuf,

    /// Longest time between two uploads; a disaster loses at most the writes of this time and of one upload
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    interval: Span,

    /// Longest time between two base backups; one is also taken when the log outgrows the last one
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    base_interval: Span,

    /// How far back the archive stays restorable; what is not needed for that is removed [default: nothing is removed]
    #[arg(long, value_name = "DURATION")]
    keep_for: Option<Span>,

    /// Remove the oldest states early, to keep the archive within this size and within its volume's free space. The newest state always stays [default: no limit]
    #[arg(long, value_name = "SIZE")]
    max_bytes: Option<Size>,

    /// Serve Prometheus metrics at this address, such as 0.0.0.0:9090
    #[arg(long, value_name = "IP:PORT")]
    metrics_addr: Option<SocketAddr>,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    client: ClientFlags,
}

/// Runs until a signal ends it. Other failures are logged and retried.
pub(in crate::cli) fn archive(flags: &ArchiveFlags) -> Result<(), CliError> {
    if flags.interval.0.is_zero() || flags.base_interval.0.is_zero() {
        return Err(CliError::Usage("--interval and --base-interval must be above zero".into()));
    }
    if flags.max_bytes.is_some_and(|size| size.0 == 0) {
        return Err(CliError::Usage("--max-bytes must be above zero; leave it out for no limit".into()));
    }
    let (shelf, keyring, endpoints) =
        (Shelf::at(&flags.to)?, flags.keys.read()?, flags.client.endpoints.all()?);
    // Mistakes in these would otherwise be retried for ever.
    flags.client.cluster()?;
    shelf.create()?;
    // Cloned only now, so that it has the password that was typed and the ports that were forwarded.
    let client = flags.client.clone();
    let schedule = ArchiveSchedule {
        interval: flags.interval.0,
        base_interval: flags.base_interval.0,
        keep_for: flags.keep_for.map(|age| age.0),
        bytes_max: flags.max_bytes.map(|size| size.0 as u64),
    };
    let settings = ArchiverSettings {
        shelf,
        schedule,
        keyring,
        endpoints,
        reconnect: Arc::new(move || Ok(access(&client)?)),
        observer: Arc::new(StderrObserver),
    };
    let metrics = Arc::new(ArchiveMetrics::default());
    block_on(async {
        if let Some(address) = flags.metrics_addr {
            let served = Arc::clone(&metrics).serve(address).await;
            served.map_err(|error| CliError::Failed(format!("cannot listen on {address}: {error}")))?;
        }
        let stop = Notify::new();
        // The first signal lets it store the last writes, and the second ends it at once.
        let signals = async {
            match unless_interrupted(pending()).await {
                Err(CliError::Interrupted(_)) => {
                    note!("storing the last writes; a second signal stops at once");
                    stop.notify_one();
                }
                failed => return failed,
            }
            unless_interrupted(pending()).await
        };
        tokio::select! {
            biased;
            interrupted = signals => interrupted,
            ended = run_archiver(settings, &metrics, stop.notified().boxed_local()) => ended.map_err(|error| match error {
                ArchiveRunError::Store(error) => error.into(),
                ArchiveRunError::Stop(error) => CliError::Failed(error.to_string()),
            }),
        }
    })
}
