//! `kuberaft import`.

mod input;
mod losses;
mod missing;
mod preview;
mod source;

use std::io::Read;
use std::path::PathBuf;

use clap::Args;
use input::RereadableInput;
use kuberaft_client::client::wire::TxnRequest;
use kuberaft_client::client::{ClientError, ClusterClient};
use kuberaft_node::service::TXN_OPS_MAX;
use kuberaft_types::internal::shown_key;
use kuberaft_types::{Condition, IdempotencyKey, Revision};
use preview::{ImportPreview, current_entries};
use serde::Serialize;
use source::{Exporter, KeySource, SourceKey};

use super::client::{ClientFlags, block_on};
use super::keys::random_idempotency_key;
use super::output::{AnswerFormat, Format};
use super::snapshot::KeyFlags;
use super::{CliError, file, print, progress, terminal};

/// A transaction has objects of at most this length in total, in bytes, or a single object.
const TXN_BYTES: usize = 512 << 10;

const DETAILS: &str = "\
The input is a sequence or an array of JSON objects. Each has a `key` and a `value`: a string, or \
{\"base64\": \"…\"} for binary data. The output of `list -o json` works too.

The whole input is checked first. Nothing is written if it is malformed, or if something would be lost: keys with a \
TTL or a lease, which are skipped, or unknown fields.

Keys are written in transactions of up to 128. If the import fails, earlier keys stay imported, and it is safe to \
run it again.

Examples:
  kuberaft import keys.jsonl
  kuberaft export app/ --revision 7 | kuberaft import --dry-run
  kuberaft export app/ --from /archive --time '5m ago' | kuberaft import --missing
  etcdctl get --prefix '' -w json | kuberaft import --from etcd
  consul kv export | kuberaft import --from consul";

/// The flags of `import`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct ImportFlags {
    /// Input file, or - for standard input
    #[arg(default_value = "-")]
    file: PathBuf,

    /// The program that wrote the file [default: kuberaft, unless the file looks like another format]
    #[arg(long, value_enum, value_name = "PROGRAM")]
    from: Option<Exporter>,

    /// Create only the keys that do not exist, and leave the others as they are
    #[arg(long)]
    missing: bool,

    /// Write nothing, and list the keys that would be created, overwritten or skipped
    #[arg(long)]
    dry_run: bool,

    /// Import without checking the input first, and only warn of what is lost, such as keys with a TTL or a lease
    #[arg(short, long)]
    yes: bool,

    #[command(flatten)]
    keys: KeyFlags,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// What an import did.
#[derive(Default, Serialize)]
struct ImportReport {
    /// Of the last write, if there was one.
    revision: Option<Revision>,
    imported: u64,
    /// With `--missing`: the keys that were left as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    existing: Option<u64>,
    /// Keys that had a lease.
    left_out: u64,
}

/// What one request has written.
struct Written {
    /// `None` if it wrote nothing.
    revision: Option<Revision>,
    keys: u64,
}

/// Sets the keys of a file.
pub(super) fn import(args: &ImportFlags) -> Result<(), CliError> {
    import_keys(args).map_err(|error| match other_command(&args.file) {
        Some(hint) => error.reworded(|message| format!("{message}\n{hint}")),
        None => error,
    })
}

/// Suggests the command for a file that is a whole database instead of an export.
fn other_command(path: &std::path::Path) -> Option<&'static str> {
    if path.join("member").is_dir() {
        return Some("this looks like a data directory of etcd: use `kuberaft import-etcd`");
    }
    // Opening a pipe again would block.
    let mut file = path.is_file().then(|| std::fs::File::open(path))?.ok()?;
    let mut head = [0; 8];
    std::io::Read::read_exact(&mut file, &mut head).ok()?;
    match &head {
        b"kuberaft" => Some("this looks like a backup: use `kuberaft snapshot restore`"),
        [0, 0, 0, 0, 0, 0, 0, 0] => Some("if this is a snapshot of etcd, use `kuberaft import-etcd`"),
        _ => None,
    }
}

fn keys_of(
    args: &ImportFlags,
    input: Box<dyn Read + Send>,
    verb: &'static str,
) -> Result<KeySource, CliError> {
    let input = Box::new(progress::file_bar(verb, &args.file).wrap_read(input));
    KeySource::new(&file::input_name(&args.file), input, args.from, &args.keys)
}

/// Reads the input to its end, and returns it from its start unless it is malformed or something would be lost.
fn checked_input(args: &ImportFlags) -> Result<Box<dyn Read + Send>, CliError> {
    let input = RereadableInput::open(&args.file)?;
    let mut source = keys_of(args, input.reader()?, "Checking")?;
    let stopped =
        |error: CliError| error.reworded(|message| format!("{message}\nkeys imported before that: 0"));
    while source.next().map_err(stopped)?.is_some() {}
    let losses = source.into_losses();
    if !losses.is_empty() {
        terminal::require_consent(args.yes, &losses.join("\n"))?;
    }
    input.reader()
}

fn import_keys(args: &ImportFlags) -> Result<(), CliError> {
    let mut importer = Importer {
        flags: &args.client,
        cluster: args.client.cluster()?,
        pending: Vec::new(),
        only_missing: args.missing,
        report: ImportReport { existing: args.missing.then_some(0), ..ImportReport::default() },
        preview: args.dry_run.then(|| ImportPreview::new(args.answer.output, args.missing)),
    };
    let is_checked = !args.yes && !args.dry_run;
    let input = if is_checked { checked_input(args)? } else { input::open(&args.file)? };
    let mut source = keys_of(args, input, "Importing")?;
    let ended = block_on(async {
        loop {
            match source.next() {
                Ok(Some(key)) => importer.add(key).await?,
                // The keys before a bad line are set, too.
                end => return importer.flush().await.and(end.map(drop)),
            }
        }
    });
    let losses = source.into_losses();
    if !is_checked {
        for loss in losses {
            note!("warning: {loss}");
        }
    }
    if let Some(preview) = &importer.preview {
        return ended.and_then(|()| preview.show_summary());
    }
    let ImportReport { revision, imported, existing, left_out } = &importer.report;
    ended.map_err(|error| CliError::Failed(format!("{error}\nkeys imported before that: {imported}")))?;
    match args.answer.output {
        Format::Json => print::json(&importer.report),
        Format::Text => {
            let revision = revision.map_or_else(String::new, |revision| format!("revision {revision}, "));
            let left_out = if *left_out == 0 { String::new() } else { format!(", left out: {left_out}") };
            let counts = match existing {
                Some(existing) => format!("keys created: {imported}, already existed: {existing}"),
                None => format!("keys imported: {imported}"),
            };
            print::text(&format!("{revision}{counts}{left_out}\n"))
        }
    }
}

/// Collects keys for transactions.
struct Importer<'a> {
    flags: &'a ClientFlags,
    cluster: ClusterClient,
    /// The next transaction.
    pending: Vec<SourceKey>,
    only_missing: bool,
    report: ImportReport,
    /// Only in a dry run.
    preview: Option<ImportPreview>,
}

impl Importer<'_> {
    /// Adds a key. If there is no room for it in the transaction, that is sent first.
    async fn add(&mut self, key: SourceKey) -> Result<(), CliError> {
        if key.has_lease {
            self.report.left_out += 1;
            return self.preview.as_mut().map_or(Ok(()), |preview| preview.skip(&key.key));
        }
        // A transaction cannot set a key twice.
        let is_twice = self.pending.iter().any(|other| other.key == key.key);
        let bytes: usize = self.pending.iter().map(|other| other.bytes).sum();
        let keys_max = if self.only_missing { missing::KEYS_MAX } else { TXN_OPS_MAX };
        if is_twice || self.pending.len() == keys_max || bytes + key.bytes > TXN_BYTES {
            self.flush().await?;
        }
        self.pending.push(key);
        Ok(())
    }

    /// Sets the pending keys, up to the first that the server refuses.
    async fn flush(&mut self) -> Result<(), CliError> {
        let keys = std::mem::take(&mut self.pending);
        match self.send(&keys).await? {
            // One empty or oversized key fails the whole transaction. Sending them one by one finds it.
            Err(ClientError::Problem(problem)) if keys.len() > 1 && matches!(problem.status, 400 | 413) => {
                for key in keys.chunks(1) {
                    self.send(key).await?.map_err(|error| self.failure(key, &error))?;
                }
                Ok(())
            }
            sent => sent.map_err(|error| self.failure(&keys, &error)),
        }
    }

    /// Sends one request. Its idempotency key makes it safe to repeat. The inner result is the cluster's.
    async fn send(&mut self, keys: &[SourceKey]) -> Result<Result<(), ClientError>, CliError> {
        if keys.is_empty() {
            return Ok(Ok(()));
        }
        let name = random_idempotency_key()?;
        if let Some(preview) = &mut self.preview {
            return match current_entries(&mut self.cluster, keys, &name).await {
                Ok(entries) => {
                    keys.iter().zip(entries).try_for_each(|(key, entry)| preview.compare(key, entry)).map(Ok)
                }
                Err(error) => Ok(Err(error)),
            };
        }
        let written = if self.only_missing {
            missing::create(&mut self.cluster, keys, &name).await
        } else {
            overwrite(&mut self.cluster, keys, &name).await
        };
        Ok(written.map(|written| {
            self.report.revision = written.revision.or(self.report.revision);
            self.report.imported += written.keys;
            if let Some(existing) = &mut self.report.existing {
                *existing += keys.len() as u64 - written.keys;
            }
        }))
    }

    fn failure(&self, keys: &[SourceKey], error: &ClientError) -> CliError {
        let place = match keys {
            [first, .., last] if first.line < last.line => format!("lines {} to {}", first.line, last.line),
            // An array may have all keys in one line.
            [first, ..] => {
                format!("line {}, at the key \"{}\"", first.line, shown_key(&first.key.0))
            }
            [] => "the end".to_owned(),
        };
        let explained =
            if self.preview.is_some() { self.flags.explain(error) } else { self.flags.explain_write(error) };
        explained.reworded(|message| format!("{place}: {message}"))
    }
}

/// Sets all of `keys` in one request.
async fn overwrite(
    cluster: &mut ClusterClient,
    keys: &[SourceKey],
    name: &IdempotencyKey,
) -> Result<Written, ClientError> {
    // As bytes, a long value takes less than in JSON.
    let revision = if let [SourceKey { key, value, .. }] = keys {
        cluster.put_once(&key.0, value.0.clone(), Condition::Always, name).await?.revision
    } else {
        let txn = TxnRequest { then: keys.iter().map(SourceKey::put).collect(), ..TxnRequest::default() };
        cluster.txn_once(&txn, name).await?.revision
    };
    Ok(Written { revision: Some(revision), keys: keys.len() as u64 })
}
