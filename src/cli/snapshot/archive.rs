//! `kuberaft archive`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use kuberaft_archiver::internal::{Archiver, ArchiverSettings, Shelf};

use super::super::CliError;
use super::super::client::{ClientFlags, block_on, unless_interrupted};
use super::keys::KeyFlags;
use super::notices::StderrObserver;
use super::save::{OBJECT_STORES, access};
use crate::config::Span;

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
    let (shelf, keyring, endpoints) =
        (Shelf::at(&flags.to)?, flags.keys.read()?, flags.client.endpoints.all()?);
    // Mistakes in these would otherwise be retried for ever.
    flags.client.cluster()?;
    shelf.create()?;
    // Cloned only now, so that it has the password that was typed and the ports that were forwarded.
    let client = flags.client.clone();
    let mut archiver = Archiver::new(ArchiverSettings {
        shelf,
        to: flags.to.clone(),
        interval: flags.interval.0,
        base_interval: flags.base_interval.0,
        keep_for: flags.keep_for.map(|age| age.0),
        keyring,
        endpoints,
        reconnect: Arc::new(move || Ok(access(&client)?)),
        observer: Arc::new(StderrObserver),
    });
    block_on(async {
        if let Some(address) = flags.metrics_addr {
            let served = archiver.serve_metrics(address).await;
            served.map_err(|error| CliError::Failed(format!("cannot listen on {address}: {error}")))?;
        }
        let running = async {
            archiver.run().await;
            Ok(())
        };
        match unless_interrupted(running).await {
            Err(CliError::Interrupted(_)) => unless_interrupted(async { Ok(archiver.finish().await?) }).await,
            ended => ended,
        }
    })
}
