//! `kuberaft snapshot list`.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use kuberaft_archiver::{Shelf, ShelfStore};
use kuberaft_backup::{Inventory, ListedBackup, LogReach, inventory};
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::Revision;
use serde::Serialize;

use super::super::client::block_on;
use super::super::output::{Layout, Output, utc};
use super::super::{CliError, print};
use super::keys::KeyFlags;
use super::notices::StderrObserver;

/// The flags of `snapshot list`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct ListSnapshots {
    /// The directory or URL that `snapshot save --to` or `archive --to` writes to
    #[arg(value_name = "DIR|URL")]
    place: PathBuf,

    /// Read every backup and log object to its end, and fail if one is damaged or missing
    #[arg(long)]
    verify: bool,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    output: Output,
}

/// What is told of one backup of a folder.
#[derive(Debug, Serialize)]
struct Listed {
    file: PathBuf,
    file_bytes: u64,
    #[serde(flatten)]
    about: Option<About>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// How far the archived log continues it, in the newest timeline that does.
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable_to: Option<RestorableTo>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    earlier_timelines: Vec<RestorableTo>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct RestorableTo {
    revision: Revision,
    unix_ms: u64,
    timeline: u32,
    abandoned: bool,
}

impl Listed {
    fn new(shelf: &Shelf, ListedBackup { backup, about, error, reaches }: ListedBackup) -> Self {
        let end = |LogReach { timeline, is_abandoned, revision, unix_ms }| RestorableTo {
            revision,
            unix_ms,
            timeline,
            abandoned: is_abandoned,
        };
        let mut ends: Vec<RestorableTo> = reaches.into_iter().map(end).collect();
        Self {
            file: shelf.join(&backup.name),
            file_bytes: backup.bytes,
            about,
            error: error.map(|error| error.to_string()),
            restorable_to: ends.pop(),
            earlier_timelines: ends,
        }
    }

    fn lines(&self) -> String {
        let file = self.file.display();
        let Some(About { taken_unix_ms, revision, keys, .. }) = &self.about else {
            return format!("{file}  {}\n", self.error.as_deref().unwrap_or_default());
        };
        let mut text = format!(
            "{file}  {}  {} bytes  revision {revision}  {keys} keys\n",
            utc(*taken_unix_ms),
            self.file_bytes
        );
        for end in self.restorable_to.iter().chain(self.earlier_timelines.iter().rev()) {
            let timeline = match (end.timeline, end.abandoned) {
                (1, false) => String::new(),
                (number, false) => format!(", in timeline {number}"),
                (number, true) => format!(", in the abandoned timeline {number}"),
            };
            let _ = writeln!(
                text,
                "  restorable up to revision {} at {}{timeline}",
                end.revision,
                utc(end.unix_ms)
            );
        }
        text + &self.error.as_ref().map_or_default(|error| format!("  {error}\n"))
    }
}

pub(super) fn list(args: &ListSnapshots) -> Result<(), CliError> {
    let shelf = Shelf::at(&args.place)?;
    let keyring = args.keys.read()?;
    let Inventory { backups, failures, broken, gaps } = block_on(async {
        let store = ShelfStore::open(&shelf, &keyring, &StderrObserver)?;
        inventory(&store, args.verify).await.map_err(|failure| CliError::Failed(failure.to_string()))
    })?;
    let listed: Vec<Listed> = backups.into_iter().map(|backup| Listed::new(&shelf, backup)).collect();
    match args.output.layout() {
        Layout::Table => print::text(&listed.iter().map(Listed::lines).collect::<String>())?,
        Layout::Json => print::json(&listed)?,
    }
    let broken = broken
        .iter()
        .map(|cluster| format!("no backup leads to the end of the archived log of cluster {cluster}"));
    let gaps = gaps.iter().map(|(cluster, first, last)| {
        format!("the archived log of cluster {cluster} lacks entries {first} to {last}")
    });
    let broken = gaps.chain(broken);
    if !args.verify {
        broken.for_each(|problem| note!("warning: {problem}"));
        return Ok(());
    }
    let empty = listed.is_empty().then(|| "there is no backup".to_owned());
    let problems: Vec<String> = failures.iter().map(ToString::to_string).chain(broken).chain(empty).collect();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::Failed(format!("the verification failed:\n  {}", problems.join("\n  "))))
    }
}
