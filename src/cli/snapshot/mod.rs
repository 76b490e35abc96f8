//! `kuberaft snapshot`: backups. `save` asks a running cluster, `inspect` and `restore` need none.

mod archive;
mod keys;
mod list;
mod notices;
mod point;
mod save;

use std::fmt::Write as _;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use kuberaft_archiver::{ArchiveNotice, ArchiveObserver, Restorable, open_either, resolve};
use kuberaft_backup::{OpenBackup, Restoration, RestoreError, Restored, as_backup, verify_state};
use kuberaft_core::membership::LONG_REVISION;
use kuberaft_replica::parts::snapshot::file::{About, Totals};
use kuberaft_replica::storage::{abandon_restore, is_empty};
use kuberaft_types::internal::{Column, Table};
use kuberaft_types::{ClusterId, Name, Revision};
use serde::Serialize;

pub(super) use self::archive::{ArchiveFlags, archive};
pub(super) use self::keys::KeyFlags;
use self::list::ListSnapshots;
use self::notices::StderrObserver;
pub(super) use self::point::{ArchiveChoice, PointFlags, read_stored};
use self::save::SaveSnapshot;
pub(super) use self::save::access;
use super::client::block_on;
use super::output::{Layout, Output, utc};
use super::place::PlaceFlags;
use super::{CliError, invocation, print};

/// The commands below `snapshot`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum SnapshotCommand {
    /// Save a consistent backup of a running cluster to a file or an object store
    Save(Box<SaveSnapshot>),
    /// List the backups in a directory or object store, and how far each can be restored
    List(ListSnapshots),
    /// Verify a backup and show what it contains
    Inspect(Inspect),
    /// Restore a backup, or an archive to a revision or time, as a new single-node cluster
    Restore(Box<Restore>),
    /// Generate a key for --encryption-key-file
    Keygen {
        /// The file to create. Keep a copy outside the cluster: without it, encrypted backups cannot be read
        file: PathBuf,
    },
}

/// The flags of `snapshot inspect`.
#[derive(Clone, Debug, Args)]
pub(super) struct Inspect {
    /// A kuberaft or etcd backup, - for standard input, or a backup location: its newest backup
    #[arg(value_name = "FILE|URL")]
    file: PathBuf,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    output: Output,
}

/// The flags of `snapshot restore`.
#[derive(Clone, Debug, Args)]
pub(super) struct Restore {
    /// A kuberaft or etcd backup, - for standard input, or a backup location: its newest backup and the archived log after it
    #[arg(value_name = "FILE|URL")]
    file: PathBuf,

    /// Skip the restore if the directory has data, the latch names a cluster, or this is not the first pod of its StatefulSet
    #[arg(long, conflicts_with = "force")]
    if_new: bool,

    #[command(flatten)]
    target: RestoreTarget,

    #[command(flatten)]
    point: PointFlags,
}

/// What is made of a state.
#[derive(Clone, Debug, Args)]
pub(super) struct RestoreTarget {
    /// Data directory for the new node; must be empty or not exist
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,

    /// Name of the new node, which starts as the only voter
    #[arg(long, value_name = "NAME")]
    name: Name,

    /// Restore even if the latch names a different cluster than the backup
    #[arg(long)]
    force: bool,

    /// Start above this revision, the highest that clients may have seen
    ///
    /// Only needed if a clock is wrong, or if the old cluster reached 16-digit revisions after the backup.
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(..1 << 61))]
    above_revision: Option<u64>,

    #[command(flatten)]
    place: PlaceFlags,

    #[command(flatten)]
    output: Output,
}

/// What is told of a file.
#[derive(Debug, Serialize)]
struct SnapshotReport<'a> {
    file: &'a Path,
    file_bytes: u64,
    #[serde(flatten)]
    about: &'a About,
    #[serde(flatten)]
    totals: Totals,
    #[serde(skip_serializing_if = "Option::is_none")]
    restored: Option<New>,
    /// Older backups that were removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removed: Vec<PathBuf>,
}

/// What was made of a file.
#[derive(Debug, Serialize)]
struct New {
    cluster_id: String,
    node_id: String,
    name: String,
    data_dir: PathBuf,
    /// The revision that it begins with.
    revision: Revision,
    /// What became of the latch, or is to be done about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    latch: Option<String>,
}

/// Does what `snapshot` is asked for.
pub(super) fn run(args: &SnapshotCommand) -> Result<(), CliError> {
    match args {
        SnapshotCommand::Save(args) => save::save(args),
        SnapshotCommand::List(args) => list::list(args),
        SnapshotCommand::Inspect(args) => inspect(args),
        SnapshotCommand::Restore(args) => restore_file(args),
        SnapshotCommand::Keygen { file } => keys::generate(file),
    }
}

fn inspect(args: &Inspect) -> Result<(), CliError> {
    let file = block_on(async { Ok(resolve(&args.file, &StderrObserver).await?) })?;
    let (from, bytes) =
        open_either(&file, None, &point::temporary_directory(), &args.keys.read()?, &StderrObserver)?;
    let (about, totals) = verify_state(from).map_err(|error| RestoreError::file(&file, error))?;
    report(&SnapshotReport::new(&file, bytes.so_far(), &about, totals), args.output)
}

fn restore_file(args: &Restore) -> Result<(), CliError> {
    // Before the backup is looked for: a pod that was restored once starts without it.
    if args.if_new
        && let Some(why) = no_new_cluster(&args.target)?
    {
        note!("skipping the restore: {why}");
        return Ok(());
    }
    args.target.restore_with(|restoration| {
        let keyring = args.point.archive.keys.read()?;
        let scratch = &args.target.data_dir;
        match read_stored(&args.file, Some(scratch), args.point.point(), &keyring, async |stored| {
            stored.find().await
        })? {
            Restorable::File(file) => {
                let (from, bytes) = open_either(&file, scratch.parent(), scratch, &keyring, &StderrObserver)?;
                let restored = restore_backup(restoration, &file, from, &args.target, || bytes.so_far());
                if file != args.file && matches!(restored, Err(CliError::Restore(RestoreError::File { .. })))
                {
                    StderrObserver.notice(ArchiveNotice::NewestUnreadable);
                }
                restored
            }
            Restorable::Replayed(file, state) => {
                let from = as_backup(&state.base, state.replayed).map_err(RestoreError::System)?;
                restore_backup(restoration, &file, Box::new(from), &args.target, || state.base_bytes)
            }
        }
    })
}

/// Why no cluster begins in the folder.
fn no_new_cluster(target: &RestoreTarget) -> Result<Option<String>, CliError> {
    if !is_empty(&target.data_dir)? {
        return Ok(Some(format!("{} has data", target.data_dir.display())));
    }
    let why = target.place.no_new_cluster(target.name.as_str())?;
    if why.is_some() {
        // The pod is to join a cluster. It would refuse to, and name a command that does nothing.
        abandon_restore(&target.data_dir)?;
    }
    Ok(why)
}

impl RestoreTarget {
    /// Runs `work` while the directory is marked, so that no node starts on it if this process is killed.
    pub(super) fn restore_with(
        &self,
        work: impl FnOnce(&Restoration) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        self.place.check_name(self.name.as_str())?;

        Restoration::run(&self.data_dir, invocation::current(), work)
    }
}

/// Makes a new cluster of the backup `from`, and prints what was made. `file_bytes` is asked once all is read.
pub(super) fn restore_backup(
    restoration: &Restoration,
    file: &Path,
    from: Box<dyn Read>,
    args: &RestoreTarget,
    file_bytes: impl FnOnce() -> u64,
) -> Result<(), CliError> {
    let latch = args.place.latch();
    // An interrupted attempt may have got as far as the latch. No node has run in the cluster that it wrote there.
    let is_own = latch.as_ref().zip(restoration.earlier_cluster()).is_some_and(|(latch, id)| latch.names(id));
    let backup = OpenBackup::new(file, from)?;
    if let Some(latch) = &latch {
        latch.check(backup.cluster_id(), args.force || is_own)?;
    }
    let issued = Revision(args.above_revision.unwrap_or_default());
    let restored = backup.restore(restoration.directory(), issued, args.name.as_str(), args.place.place())?;
    let Restored { about, totals, cluster_id, node_id, revision, warning } = restored;
    if let Some(warning) = warning {
        note!("warning: {warning}");
    }
    if revision >= LONG_REVISION {
        note!(
            "warning: the new cluster begins at revision {revision}, to stay above the old one or because this machine's clock \
             is ahead. Lua clients round numbers of more than 14 digits"
        );
    }
    if let Some(latch) = &latch {
        latch.note_new_cluster();
    }
    let new = New {
        cluster_id: cluster_id.to_string(),
        node_id: node_id.to_string(),
        name: args.name.to_string(),
        data_dir: args.data_dir.clone(),
        revision,
        latch: latch.map(|latch| latch.replace(cluster_id).told()),
    };
    let told = SnapshotReport::new(file, file_bytes(), &about, totals);
    report(&SnapshotReport { restored: Some(new), ..told }, args.output)
}

impl<'a> SnapshotReport<'a> {
    fn new(file: &'a Path, file_bytes: u64, about: &'a About, totals: Totals) -> Self {
        Self { file, file_bytes, about, totals, restored: None, removed: Vec::new() }
    }
}

fn report(report: &SnapshotReport, output: Output) -> Result<(), CliError> {
    match output.layout() {
        Layout::Table => print::text(&table(report)),
        Layout::Json => print::json(report),
    }
}

fn table(report: &SnapshotReport) -> String {
    let SnapshotReport { file, file_bytes, about, totals, restored, removed } = report;
    let members: Vec<&str> =
        about.configuration.members().into_values().map(|member| member.name.as_str()).collect();
    let mut rows = vec![("FILE", format!("{} ({file_bytes} bytes, verified)", file.display()))];
    // What an etcd wrote is of no cluster of kuberaft.
    if about.cluster_id != ClusterId(0) {
        let taken = utc(about.taken_unix_ms);
        rows.extend([
            ("TAKEN", format!("{taken} by node {}, version {}", about.node_id, about.version)),
            ("CLUSTER", format!("{} of {}", about.cluster_id, members.join(", "))),
            ("ENTRY", about.position.to_string()),
        ]);
    }
    rows.extend([
        ("REVISION", about.revision.to_string()),
        ("KEYS", about.keys.to_string()),
        ("RECORDS", format!("{}, including history and leases", totals.records)),
        ("DIGEST", about.state_hash.clone()),
        ("NEEDS", format!("feature level {}", about.configuration.feature_level)),
    ]);
    rows.extend(removed.iter().map(|file| ("REMOVED", file.display().to_string())));
    let rows = rows.into_iter().map(|(name, value)| [name.to_owned(), value]);
    let mut text = Table::new([Column::left(""), Column::left("")], rows).to_string();
    if let Some(New { cluster_id, node_id, name, data_dir, revision, latch }) = restored {
        let data_dir = data_dir.display();
        let _ = write!(
            text,
            "\nRestored to {data_dir}: node {node_id}, the only voter of the new cluster {cluster_id}.\n\
             It starts at revision {revision}, above every revision of the old cluster.\n\
             Next: kuberaft serve --name {name} --data-dir {data_dir}\n\
             To add members, start them with empty data directories and this node in their --initial-cluster.\n{}",
            latch.as_deref().unwrap_or_default()
        );
    }
    text
}
