//! `kuberaft snapshot save`.

use std::fs;
use std::io::{BufReader, IsTerminal, stderr};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use http_body_util::BodyExt;

use super::super::CliError;
use super::super::client::{ClientFlags, block_on, unless_interrupted};
use super::super::file::{Destination, Partial, failed};
use super::super::output::Output;
use super::super::progress::{self, ProgressUnit};
use super::keyring::{KeyFlags, Keyring, Sealer};
use super::names::{Backup, Retention};
use super::shelf::Shelf;
use super::sink::SnapshotSink;
use super::{SnapshotReport, folder, read, report, table};
use crate::client::{Client, ClientError, Credentials, Endpoint};
use crate::replica::snapshot::file::{About, FileError, Totals};
use crate::tls::Connector;

/// A node may pause its snapshot for so long, whatever the time limit of its first word is.
const PIECE_TIMEOUT_MIN: Duration = Duration::from_secs(30);

pub(super) const OBJECT_STORES: &str =
    "Object stores: s3://BUCKET/PATH (Amazon S3 or compatible), gs://BUCKET/PATH (Google Cloud Storage),
az://CONTAINER/PATH (Azure). Credentials come from the usual variables (AWS_…, GOOGLE_…, AZURE_…),
or from the identity of the machine or pod.";

/// The flags of `snapshot save`.
#[derive(Clone, Debug, Args)]
#[command(after_help = OBJECT_STORES)]
pub(in crate::cli) struct SaveSnapshot {
    /// Output file, or - for standard output. An existing file is replaced once the backup is complete
    #[arg(value_name = "FILE", required_unless_present = "to", conflicts_with = "to")]
    file: Option<PathBuf>,

    /// Write to this directory or object store, with the cluster ID and the time in the name:
    /// kuberaft-ID-20260131T120000Z.snapshot
    #[arg(long, value_name = "DIR|URL", visible_alias = "dir")]
    to: Option<PathBuf>,

    #[command(flatten)]
    retention: Retention,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    output: Output,
}

/// A snapshot that is where it was to go.
pub(super) struct Saved {
    /// Path or URL.
    pub(super) path: PathBuf,
    pub(super) about: About,
    totals: Totals,
    pub(super) bytes: u64,
}

/// Saves a snapshot, then removes older ones, if that is asked for.
pub(super) fn save(args: &SaveSnapshot) -> Result<(), CliError> {
    block_on(async {
        let (shelf, keyring) = (args.to.as_deref().map(Shelf::at).transpose()?, args.keys.read()?);
        let mut sink = match (&args.file, &shelf) {
            (_, Some(shelf)) => sink_in(shelf)?,
            (Some(file), None) => SnapshotSink::open(Destination::of(file)?)?,
            (None, None) => return Err(CliError::Usage("pass a file, or a directory with --to".to_owned())),
        };
        if let Err(error) = unless_interrupted(download(&args.client, &mut sink, &keyring)).await {
            sink.abort().await;
            return Err(error);
        }
        let is_output = matches!(&sink, SnapshotSink::Streams(stream) if stream.is_output);
        let Saved { path, about, totals, bytes } =
            finish(args.file.as_deref(), shelf.as_ref(), sink, &keyring).await?;
        let removed = match &shelf {
            Some(shelf) => prune(shelf, &args.retention, &path, &about).await?,
            None => Vec::new(),
        };
        let told = SnapshotReport { removed, ..SnapshotReport::new(&path, bytes, &about, totals) };
        if is_output {
            // Standard output holds the snapshot.
            note_part!("{}", table(&told));
            return Ok(());
        }
        report(&told, args.output)
    })
}

/// Saves a snapshot under its own name.
pub(super) async fn save_to(
    client: &ClientFlags,
    shelf: &Shelf,
    keyring: &Keyring,
) -> Result<Saved, CliError> {
    let mut sink = sink_in(shelf)?;
    if let Err(error) = download(client, &mut sink, keyring).await {
        sink.abort().await;
        return Err(error);
    }
    finish(None, Some(shelf), sink, keyring).await
}

fn sink_in(shelf: &Shelf) -> Result<SnapshotSink, CliError> {
    shelf.create()?;
    match shelf {
        Shelf::Folder(folder) => folder::begin(folder).map(SnapshotSink::Replaces),
        Shelf::Bucket(bucket) => SnapshotSink::upload(bucket.clone()),
    }
}

/// Checks what came, and gives it its name.
async fn finish(
    file: Option<&Path>,
    shelf: Option<&Shelf>,
    sink: SnapshotSink,
    keyring: &Keyring,
) -> Result<Saved, CliError> {
    let named = |about: &About| match shelf {
        Some(shelf) => shelf.join(&Backup::name_of(about)),
        None => file.unwrap_or(Path::new("-")).to_owned(),
    };
    let (about, totals, bytes) = match sink {
        SnapshotSink::Streams(stream) => stream.finish()?,
        SnapshotSink::Uploads(upload) => upload.finish().await?,
        SnapshotSink::Replaces(partial) => {
            let (about, totals) = verify(&partial, keyring)
                .map_err(|error| CliError::Failed(format!("the snapshot {error}; nothing was saved")))?;
            let target = named(&about);
            let Destination::Regular(place) = Destination::of(&target)? else {
                return Err(CliError::Failed(format!("{} was replaced during the backup", target.display())));
            };
            partial.publish(&place)?;
            let metadata = fs::metadata(&place).map_err(|error| failed("inspect", &place, &error))?;
            (about, totals, metadata.len())
        }
    };
    Ok(Saved { path: named(&about), about, totals, bytes })
}

/// Removes backups that need not be kept, and returns which.
async fn prune(
    shelf: &Shelf,
    retention: &Retention,
    saved: &Path,
    about: &About,
) -> Result<Vec<PathBuf>, CliError> {
    if retention.keep.is_none() && retention.keep_for.is_none() {
        return Ok(Vec::new());
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_unix_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let pruned = async {
        let backups = shelf.backups().await?;
        let new = Backup::new(&Backup::name_of(about), 0);
        let mut removed = Vec::new();
        for old in new.iter().flat_map(|new| retention.expired(&backups, new, now_unix_ms)) {
            shelf.remove(&old.name).await?;
            removed.push(shelf.join(&old.name));
        }
        Ok(removed)
    };
    pruned.await.map_err(|error: CliError| {
        CliError::Failed(format!(
            "{} was saved, but an older backup could not be removed: {error}",
            saved.display()
        ))
    })
}

/// The first endpoint that hands out a snapshot is the one.
async fn download(flags: &ClientFlags, sink: &mut SnapshotSink, keyring: &Keyring) -> Result<(), CliError> {
    let mut refusals = Vec::new();
    let (tls, credentials) = (flags.endpoints.connector()?, flags.endpoints.credentials()?);
    for endpoint in flags.endpoints.all()? {
        match tokio::time::timeout(flags.timeout.0, ask(&endpoint, tls.as_ref(), credentials.clone())).await {
            Ok(Ok((body, bytes))) => {
                return receive(body, bytes, sink, keyring.sealer(), flags.timeout.0.max(PIECE_TIMEOUT_MIN))
                    .await;
            }
            Ok(Err(error)) => refusals.push(format!("{endpoint}: {error}")),
            Err(_) => refusals.push(format!("{endpoint}: no response within {:?}", flags.timeout.0)),
        }
    }
    Err(CliError::Failed(format!(
        "no node provided a snapshot; check --endpoints\n  {}",
        refusals.join("\n  ")
    )))
}

/// Connects with the credentials that the files of `flags` hold now.
pub(super) async fn connect(flags: &ClientFlags, endpoint: &Endpoint) -> Result<Client, CliError> {
    let tls = flags.endpoints.connector()?.filter(|_| endpoint.is_tls);
    let client = Client::connect_with(&endpoint.address.to_string(), tls.as_ref()).await;
    Ok(client
        .map_err(|error| CliError::Failed(error.to_string()))?
        .with_credentials(flags.endpoints.credentials()?))
}

/// Returns the snapshot, and about how many bytes it has.
async fn ask(
    endpoint: &Endpoint,
    tls: Option<&Connector>,
    credentials: Option<Credentials>,
) -> Result<(hyper::body::Incoming, Option<u64>), ClientError> {
    let tls = tls.filter(|_| endpoint.is_tls);
    let mut client = Client::connect_with(&endpoint.address.to_string(), tls).await?;
    // Only a progress bar needs the size.
    let usage = if stderr().is_terminal() { client.status_and_usage().await?.1 } else { None };
    let body = client.with_credentials(credentials).snapshot().await?.into_body();
    Ok((body, usage.map(|usage| usage.bytes + usage.history_bytes)))
}

async fn receive(
    mut body: hyper::body::Incoming,
    expected_bytes: Option<u64>,
    sink: &mut SnapshotSink,
    mut sealer: Sealer,
    timeout: Duration,
) -> Result<(), CliError> {
    let broken =
        |why: String| CliError::Failed(format!("the snapshot was interrupted: {why}; nothing was saved"));
    let progress = progress::bar("Saving", ProgressUnit::Bytes, expected_bytes.is_some());
    loop {
        let piece = tokio::time::timeout(timeout, body.frame()).await;
        let piece = piece.map_err(|_| broken(format!("no data for {timeout:?}")))?;
        let Some(piece) = piece else { break };
        let piece = piece.map_err(|error| broken(error.to_string()))?;
        if let Ok(bytes) = piece.into_data() {
            sink.write(&bytes, &sealer.seal(&bytes)).await?;
            progress.set_length(expected_bytes.unwrap_or(0).max(progress.position() + bytes.len() as u64));
            progress.inc(bytes.len() as u64);
        }
    }
    sink.write(&[], &sealer.finish()).await
}

/// Reads a snapshot to its end.
fn verify(partial: &Partial, keyring: &Keyring) -> Result<(About, Totals), FileError> {
    let file = partial.reread().and_then(|file| keyring.open(file)).map_err(FileError::Io)?;
    read(BufReader::with_capacity(1 << 20, file), |reader| {
        while reader.next_chunk()?.is_some() {}
        Ok(())
    })
}
