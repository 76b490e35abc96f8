//! `kuberaft export`.

use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use kuberaft_archiver::{FileTarget, is_standard_output};
use kuberaft_backup::{Keyring, Sealer};
use kuberaft_client::client::Listing;
use kuberaft_client::client::wire::{KeyEntry, Text};
use kuberaft_core::kv::View;
use kuberaft_types::LeaseId;
use serde::Serialize;

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::file::{Destination, FileWriter, refuse_encrypted_name, refuse_to_replace};
use super::moment::{ChosenState, MomentFlags, SourceFlags, entries};
use super::progress::{self, ProgressUnit};
use super::{CliError, terminal};

/// Most keys that are asked for at a time. The server ends a page earlier if it gets long.
const PAGE_KEYS: u64 = 10_000;

const EXAMPLES: &str = "Examples:
  kuberaft export -o keys.jsonl
  kuberaft export app/ | gzip > app.jsonl.gz
  kuberaft export app/ --time '5m ago' --encryption-key-file backup.key -o app.jsonl.age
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

    #[command(flatten)]
    moment: MomentFlags,

    /// Fail if no encryption key is given, instead of writing plain text
    #[arg(long, requires = "encryption_key_file")]
    encrypt: bool,

    /// Write plain text although an encryption key is given, which then only decrypts --from
    #[arg(long, conflicts_with = "encrypt")]
    plaintext: bool,

    /// Confirm that an export without keys replaces an existing file
    #[arg(short, long)]
    yes: bool,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    source: SourceFlags,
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
    if let Some(name @ ("json" | "text" | "table")) = args.output.to_str() {
        return Err(CliError::Usage(format!(
            "`export -o` takes a file name, and the format is always JSON Lines: leave it out, or pass `-o ./{name}` for a file"
        )));
    }
    let is_output = is_standard_output(&args.output);
    refuse_to_replace(&args.output, args.source.from.as_deref(), "--from")?;
    args.source.point.archive.keys.protect_from(&args.output)?;
    let keyring = output_keys(&args, is_output)?;
    // Unlike a snapshot, lines of text may go to a terminal.
    let target = if is_output { Destination::Output } else { Destination::of(&args.output)? };
    let at_risk = match &target {
        Destination::File(FileTarget::Regular(path)) if !args.yes => {
            path.metadata().is_ok_and(|file| file.len() > 0).then(|| path.clone())
        }
        _ => None,
    };
    let mut file = ExportWriter { file: FileWriter::open(target)?, sealer: keyring.sealer(), at_risk };
    let prefix: Bytes = args.prefix.into_vec().into();
    let revision = match args.moment.choose(&args.source, &args.client)? {
        ChosenState::Live(revision) => revision,
        ChosenState::Stored(view) => return export_view(&view, &prefix, file),
    };
    let progress = (!is_output || !stdout().is_terminal())
        .then(|| progress::bar("Exporting", ProgressUnit::Items("keys"), true));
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
            file.write(page.keys.into_iter())?;
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok((keys, page.revision));
            }
        }
    }))?;
    // Off the screen before a question.
    let is_shown = progress.map(drop).is_some();
    file.finish()?;
    if is_shown {
        note!("revision {revision}, keys exported: {keys}");
    }
    Ok(())
}

/// Returns the keys that encrypt the output, or none.
fn output_keys(args: &ExportFlags, is_output: bool) -> Result<Keyring, CliError> {
    let keys = &args.source.point.archive.keys;
    if args.plaintext || !keys.is_given() {
        let remedy = if keys.is_given() { "leave out --plaintext" } else { "pass --encryption-key-file" };
        refuse_encrypted_name(&args.output, remedy)?;
        return Ok(Keyring::default());
    }
    if is_output && stdout().is_terminal() {
        return Err(CliError::Usage(
            "with an encryption key, the export is encrypted: redirect it, or pass --plaintext to read it here".to_owned(),
        ));
    }
    keys.read()
}

fn export_view(view: &View, prefix: &[u8], mut file: ExportWriter) -> Result<(), CliError> {
    let mut entries = entries(view, prefix);
    let count = entries.len();
    while entries.len() > 0 {
        // Few at a time, since each may have megabytes.
        file.write(entries.by_ref().take(32).collect::<Result<Vec<_>, _>>()?.into_iter())?;
    }
    file.finish()?;
    note!("revision {}, keys exported: {count}", view.revision());
    Ok(())
}

struct ExportWriter {
    file: FileWriter,
    sealer: Sealer,
    /// The file that would be lost, until a key is written. Exporting a prefix again after its deletion must not destroy the only copy.
    at_risk: Option<PathBuf>,
}

impl ExportWriter {
    fn write(&mut self, entries: impl Iterator<Item = KeyEntry>) -> Result<(), CliError> {
        let mut lines = Vec::new();
        for KeyEntry { key, value, lease, .. } in entries {
            let line = KeyLine { key, value: value.unwrap_or_default(), lease };
            serde_json::to_writer(&mut lines, &line).expect("a line has only string keys");
            lines.push(b'\n');
            self.at_risk = None;
        }
        self.file.write(&self.sealer.seal(&lines))
    }

    fn finish(mut self) -> Result<(), CliError> {
        if let Some(path) = &self.at_risk {
            let hazard = format!("no key matches, so an empty export would replace {}", path.display());
            terminal::require_consent(false, &hazard)?;
        }
        self.file.write(&self.sealer.finish())?;
        self.file.finish()
    }
}
