//! `kuberaft history`.

use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use kuberaft_backup::{RestorePoint, rfc3339};
use kuberaft_client::client::internal::{ChangesFrom, KeyChange, changes};
use kuberaft_client::client::wire::{ChangeEntry, Text, WatchEvent};
use kuberaft_types::Revision;
use kuberaft_types::internal::on_one_line;
use serde::Serialize;

use super::client::{ClientFlags, block_on};
use super::keys::{key, no_such_key};
use super::moment::entry;
use super::output::{AnswerFormat, Format};
use super::snapshot::{ArchiveChoice, read_stored};
use super::{CliError, print, watch};

const DETAILS: &str =
    "Prints one change per line, oldest first: its time, and then the format of `watch`. A cluster's history
reaches back to the last compaction, ten minutes by default. An archive has older changes.

Examples:
  kuberaft history color
  kuberaft history --prefix app/ --deleted
  kuberaft history color --from s3://backups/kv
  kuberaft get color --revision 7 | kuberaft put color -  # restore an earlier value";

/// The flags of `history`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct HistoryFlags {
    /// The key
    key: OsString,

    /// List the changes of all keys that start with KEY, without their values; pass '' for all keys
    #[arg(long, conflicts_with = "from")]
    prefix: bool,

    /// With --prefix, list only deletes
    #[arg(long, requires = "prefix", conflicts_with = "from")]
    deleted: bool,

    /// With --prefix, list only the last N changes
    #[arg(long, value_name = "N", requires = "prefix", conflicts_with = "from", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,

    /// Show the times also if standard output is not a terminal; JSON always has them
    #[arg(long)]
    times: bool,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,

    /// Read a backup or an archive instead of a running cluster
    #[arg(long, value_name = "FILE|URL", help_heading = "Archive")]
    from: Option<PathBuf>,

    #[command(flatten)]
    archive: ArchiveChoice,
}

#[derive(Serialize)]
struct TimedEvent<'a> {
    #[serde(flatten)]
    event: &'a WatchEvent,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<&'a str>,
}

pub(super) fn run(args: &HistoryFlags) -> Result<(), CliError> {
    let key = || key(args.key.clone());
    match &args.from {
        Some(path) => args.show_stored(path, &key()?),
        None if args.archive.point() != RestorePoint::default() => {
            Err(CliError::Usage("--cluster and --timeline need --from".into()))
        }
        None if args.prefix => block_on(args.show_prefix()),
        None => block_on(args.show_live(&key()?)),
    }
}

fn note_compaction(revision: Revision) {
    if revision > Revision::EMPTY_STORE {
        note!("note: the history before revision {revision} has been compacted");
    }
}

impl HistoryFlags {
    async fn show_prefix(&self) -> Result<(), CliError> {
        let mut cluster = self.client.cluster()?;
        let mut read = async |from| {
            changes(&mut cluster, self.key.as_bytes(), self.deleted, &from)
                .await
                .map_err(|error| self.client.explain_client_route(&error))
        };
        let mut page = read(self.limit.map_or(ChangesFrom::Oldest, ChangesFrom::Last)).await?;
        let end = page.revision;
        note_compaction(page.compact_revision);
        if page.changes.is_empty() {
            note!(
                "note: the history has no {} below this prefix",
                if self.deleted { "delete" } else { "change" }
            );
        }
        loop {
            for change in &page.changes {
                if change.revision > end {
                    return Ok(());
                }
                self.show_change(change)?;
            }
            let Some(cursor) = page.cursor else { return Ok(()) };
            page = read(ChangesFrom::Cursor(cursor)).await?;
        }
    }

    fn show_change(&self, change: &KeyChange) -> Result<(), CliError> {
        if self.answer.output == Format::Json {
            return print::json(change);
        }
        self.show_time(change.time.as_deref())?;
        let kind = if change.deleted { "delete" } else { "put" };
        print::text(&format!("{} {kind} {}\n", change.revision, on_one_line(&change.key.0)))
    }

    async fn show_live(&self, key: &[u8]) -> Result<(), CliError> {
        let mut cluster = self.client.cluster()?;
        let mut page = cluster.history(key, None).await.map_err(|error| self.client.explain(&error))?;
        // A key that is written all the time must not keep the command running.
        let end = page.revision;
        note_compaction(page.compact_revision);
        if page.events.is_empty() {
            return Err(
                no_such_key(key).reworded(|message| message + "; for the keys below it, add --prefix")
            );
        }
        loop {
            for event in page.events.iter().filter(|event| event.revision <= end) {
                self.show(event, page.times.get(&event.revision).map(String::as_str))?;
            }
            let Some(since) = page.next.filter(|since| *since < end) else { return Ok(()) };
            page = cluster.history(key, Some(since)).await.map_err(|error| self.client.explain(&error))?;
        }
    }

    fn show_stored(&self, path: &Path, key: &[u8]) -> Result<(), CliError> {
        let keyring = self.archive.keys.read()?;
        let rows = read_stored(path, None, self.archive.point(), &keyring, async |stored| {
            stored.history(key.to_vec().into()).await
        })?;
        let mut previous = None;
        for (row, time) in &rows {
            let change = if row.is_deletion() {
                ChangeEntry::Delete { key: Text::new(key), previous: previous.take() }
            } else {
                ChangeEntry::Put(previous.insert(entry(row)?).clone())
            };
            self.show(
                &WatchEvent { revision: row.mod_revision(), changes: vec![change] },
                time.map(rfc3339).as_deref(),
            )?;
        }
        if rows.is_empty() { Err(no_such_key(key)) } else { Ok(()) }
    }

    fn show(&self, event: &WatchEvent, time: Option<&str>) -> Result<(), CliError> {
        if self.answer.output == Format::Json {
            return print::json(&TimedEvent { event, time });
        }
        self.show_time(time)?;
        watch::show(event, Format::Text)
    }

    fn show_time(&self, time: Option<&str>) -> Result<(), CliError> {
        // Scripts count on the revision being the first column, and on the value being the rest of the line.
        if self.times || stdout().is_terminal() {
            print::text(&format!("{:27} ", time.unwrap_or("-")))?;
        }
        Ok(())
    }
}
