//! `kuberaft snapshot save`.

use std::io::stdout;
use std::path::{Path, PathBuf};

use clap::Args;
use kuberaft_archiver::{ClusterAccess, Shelf, SnapshotSink, confirm, download, finish, prune};
use kuberaft_backup::Retention;
use kuberaft_client::client::Consistency;
use kuberaft_server::config::Span;

use super::super::CliError;
use super::super::client::{ClientFlags, ReadMode, block_on, unless_interrupted};
use super::super::file::{Destination, refuse_encrypted_name};
use super::super::output::Output;
use super::keys::KeyFlags;
use super::notices::StderrObserver;
use super::{SnapshotReport, report, table};

pub(super) const OBJECT_STORES: &str =
    "Object stores: s3://BUCKET/PATH (Amazon S3 or compatible), gs://BUCKET/PATH (Google Cloud Storage),
az://CONTAINER/PATH (Azure). Credentials come from variables (AWS_…, GOOGLE_…, AZURE_…), from the
access keys of a profile in ~/.aws, or from the identity of the machine or pod.";

/// The flags of `snapshot save`.
#[derive(Clone, Debug, Args)]
#[command(after_help = OBJECT_STORES)]
pub(in crate::cli) struct SaveSnapshot {
    /// Output file, or - for standard output. An existing file is replaced once the backup is complete
    #[arg(value_name = "FILE", required_unless_present = "to", conflicts_with = "to")]
    file: Option<PathBuf>,

    /// Write to this directory or object store, with the cluster ID and the time in the name:
    /// kuberaft-ID-20260131T120000Z.snapshot
    #[arg(long, value_name = "DIR|URL")]
    to: Option<PathBuf>,

    /// linearizable, or stale to save the state of the first member that responds, even without a quorum
    #[arg(long, value_enum, default_value_t, value_name = "NAME", hide_possible_values = true)]
    consistency: ReadMode,

    #[command(flatten)]
    retention: RetentionFlags,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    output: Output,
}

/// The flags that say which backups stay.
#[derive(Clone, Copy, Debug, Default, Args)]
struct RetentionFlags {
    /// After saving, delete all but this many of the cluster's newest backups at the destination [default:
    /// keep all]
    #[arg(long, value_name = "COUNT", requires = "to", conflicts_with = "file", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,

    /// After saving, delete the cluster's backups at the destination that are older than this, such as 30d
    /// [default: keep all]
    #[arg(long, value_name = "DURATION", requires = "to", conflicts_with = "file")]
    keep_for: Option<Span>,
}

/// Saves a snapshot, then removes older ones, if that is asked for.
pub(super) fn save(args: &SaveSnapshot) -> Result<(), CliError> {
    let consistency = Consistency::from(args.consistency);
    if consistency == Consistency::Stale && args.to.is_some() {
        let why =
            "--consistency stale needs a FILE: under --to, an old state would pass for the newest backup";
        return Err(CliError::Usage(why.to_owned()));
    }
    block_on(async {
        let (shelf, keyring) = (args.to.as_deref().map(Shelf::at).transpose()?, args.keys.read()?);
        if let Some(path) = args.file.as_deref().filter(|_| keyring.is_empty()) {
            refuse_encrypted_name(path, "pass --encryption-key-file")?;
        }
        args.file.as_deref().map_or(Ok(()), |path| args.keys.protect_from(path))?;
        let destination = args.file.as_deref().map(Destination::of).transpose()?;
        let is_output = matches!(destination, Some(Destination::Output));
        let mut sink = match (destination, &shelf) {
            (_, Some(shelf)) => SnapshotSink::on(shelf, &StderrObserver)?,
            (Some(Destination::File(file)), None) => SnapshotSink::file(file)?,
            (Some(Destination::Output), None) => SnapshotSink::stream(Path::new("-"), Box::new(stdout()))?,
            (None, None) => return Err(CliError::Usage("pass a file, or a directory with --to".to_owned())),
        };
        // Nothing shows what the reader of a pipe does with it.
        let is_stored = !matches!(sink, SnapshotSink::Streams(_));
        let downloaded = async {
            let access = access(&args.client)?;
            let sender = download(&access, consistency, &mut sink, &keyring, &StderrObserver).await?;
            Ok((access, sender))
        };
        let (access, sender) = match unless_interrupted(downloaded).await {
            Ok(downloaded) => downloaded,
            Err(error) => {
                sink.abort(&StderrObserver).await;
                return Err(error);
            }
        };
        let saved = finish(args.file.as_deref(), shelf.as_ref(), sink, &keyring, &StderrObserver).await?;
        if consistency == Consistency::Stale {
            note!("warning: no quorum has confirmed this backup; another member may have a later revision");
        } else if is_stored {
            confirm(&access, &sender, &saved).await;
        }
        let RetentionFlags { keep, keep_for } = args.retention;
        let removed = match &shelf {
            Some(shelf) => {
                prune(
                    shelf,
                    Retention { keep, keep_for: keep_for.map(|age| age.0) },
                    &saved,
                    &keyring,
                    &StderrObserver,
                )
                .await?
            }
            None => Vec::new(),
        };
        let told = SnapshotReport {
            removed,
            ..SnapshotReport::new(&saved.path, saved.bytes, &saved.about, saved.totals)
        };
        if is_output {
            // Standard output holds the snapshot.
            note_part!("{}", table(&told));
            return Ok(());
        }
        report(&told, args.output)
    })
}

/// Reads the certificates and credentials that the files of `flags` hold now.
pub(in crate::cli) fn access(flags: &ClientFlags) -> Result<ClusterAccess, CliError> {
    Ok(ClusterAccess {
        tls: flags.endpoints.connector()?,
        credentials: flags.endpoints.credentials()?,
        endpoints: flags.endpoints.all()?,
        timeout: flags.timeout.0,
    })
}
