//! `kuberaft export`.

use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use clap::{Args, value_parser};
use serde::Serialize;

use super::CliError;
use super::client::{ClientFlags, block_on, unless_interrupted};
use super::file::{Destination, FileWriter};
use super::progress::{self, ProgressUnit};
use super::snapshot::PointFlags;
use crate::client::Listing;
use crate::client::wire::{KeyEntry, Text};
use crate::kv::{Keys, RangeRequest, Row, View};
use crate::types::{LeaseId, Revision};

/// Most keys that are asked for at a time. The server ends a page earlier if it gets long.
const PAGE_KEYS: u64 = 10_000;

const EXAMPLES: &str = "Examples:
  kuberaft export -o keys.jsonl
  kuberaft export app/ | gzip > app.jsonl.gz
  kuberaft export app/ --from s3://backups/kv --to-revision 4711 -o app.jsonl";

/// The flags of `export`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ExportFlags {
    /// Only export keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,

    /// Output file, or - for standard output. An existing file is replaced once the export is complete
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,

    /// Export as of this revision [default: the latest]
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    revision: Option<u64>,

    /// Read a backup or an archive instead of a running cluster
    #[arg(long, value_name = "FILE|URL", conflicts_with = "revision", help_heading = "Archive")]
    from: Option<PathBuf>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    point: PointFlags,
}

/// A line of the file.
#[derive(Serialize)]
struct KeyLine {
    key: Text,
    value: Text,
    /// The lease that the key is attached to.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseId>,
}

/// Writes the keys with a prefix, all of one revision, page by page.
pub(super) fn export(args: ExportFlags) -> Result<(), CliError> {
    // In all other commands, `-o` is a format.
    let format =
        args.output.to_str().filter(|name| ["json", "text", "table"].contains(name)).map(str::to_owned);
    write(args)?;
    if let Some(name) = format {
        note!(
            "note: wrote a file named `{name}`; `export -o` takes a file name, and the format is always JSON Lines"
        );
    }
    Ok(())
}

fn write(args: ExportFlags) -> Result<(), CliError> {
    let is_output = args.output.as_os_str() == "-";
    // Unlike a snapshot, lines of text may go to a terminal.
    let target = if is_output { Destination::Output } else { Destination::of(&args.output)? };
    if args.from.is_none() && args.point.is_given() {
        return Err(CliError::Usage(
            "--to-revision, --to-time and --cluster need --from; a running cluster takes --revision".into(),
        ));
    }
    let mut file = FileWriter::open(target)?;
    if let Some(from) = &args.from {
        return export_view(&args.point.view(from)?, &args.prefix.into_vec(), file);
    }
    let progress = (!is_output || !stdout().is_terminal())
        .then(|| progress::bar("Exporting", ProgressUnit::Items("keys"), true));
    let (prefix, revision) = (args.prefix.into_vec().into(), args.revision.map(Revision));
    let listing = Listing { prefix, revision, limit: Some(PAGE_KEYS), ..Listing::default() };
    let (keys, revision) = block_on(unless_interrupted(async {
        let (mut cluster, mut cursor, mut keys) = (args.client.cluster()?, None, 0);
        loop {
            let page = cluster.list(&listing, cursor.as_deref()).await;
            let page = page.map_err(|error| args.client.explain(&error))?;
            if let Some(progress) = &progress {
                // A page counts the keys from its own first one on.
                progress.set_length(keys + page.count);
                progress.inc(page.keys.len() as u64);
            }
            keys += page.keys.len() as u64;
            let line =
                |KeyEntry { key, value, lease, .. }| KeyLine { key, value: value.unwrap_or_default(), lease };
            file.write(&lines(page.keys.into_iter().map(line)))?;
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok((keys, page.revision));
            }
        }
    }))?;
    file.finish()?;
    if let Some(progress) = progress {
        drop(progress);
        note!("revision {revision}, keys exported: {keys}");
    }
    Ok(())
}

fn export_view(view: &View, prefix: &[u8], mut file: FileWriter) -> Result<(), CliError> {
    let rows = view.range(&RangeRequest::new(Keys::prefix(prefix))).expect("the present can be read").rows;
    for rows in rows.chunks(1_000) {
        let lease = |row: &Row| Some(row.lease()).filter(|lease| *lease != LeaseId::NONE);
        let line = |row: &Row| KeyLine {
            key: Text::new(row.key()),
            value: Text::new(row.value()),
            lease: lease(row),
        };
        file.write(&lines(rows.iter().map(line)))?;
    }
    file.finish()?;
    note!("revision {}, keys exported: {}", view.revision(), rows.len());
    Ok(())
}

fn lines(keys: impl Iterator<Item = KeyLine>) -> Vec<u8> {
    let mut lines = Vec::new();
    for line in keys {
        serde_json::to_writer(&mut lines, &line).expect("a line has only string keys");
        lines.push(b'\n');
    }
    lines
}
