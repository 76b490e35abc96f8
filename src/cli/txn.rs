//! `kuberaft txn` and `kuberaft compact`.

use std::fs::File;
use std::io::{self, Read, stdin};
use std::path::PathBuf;

use clap::{Args, value_parser};
use kuberaft_client::client::wire::{OpRequest, TxnRequest};
use kuberaft_platform::input;
use kuberaft_types::Revision;

use super::client::{ClientFlags, block_on};
use super::file::input_name;
use super::keys::Once;
use super::outcome::Outcome;
use super::output::{AnswerFormat, Format};
use super::{CliError, print, terminal};

/// Most that is read of a transaction, in bytes: no server takes more.
const TXN_BYTES_MAX: u64 = 16 << 20;

const EXAMPLE: &str = r#"Example: create both keys if the first does not exist, otherwise read it

  kuberaft txn <<'JSON'
  {"compare": [{"key": "a", "target": "version", "operand": 0}],
   "then": [{"put": {"key": "a", "value": "1"}}, {"put": {"key": "b", "value": "2"}}],
   "else": [{"get": {"key": "a"}}]}
  JSON"#;

/// The flags of `txn`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLE)]
pub(super) struct Txn {
    /// File with the transaction in JSON, or - for standard input
    #[arg(default_value = "-")]
    file: PathBuf,

    /// Confirm that a delete with an empty prefix deletes all keys
    #[arg(short, long)]
    yes: bool,

    #[command(flatten)]
    once: Once,

    #[command(flatten)]
    client: ClientFlags,
}

/// The flags of `compact`.
#[derive(Clone, Debug, Args)]
pub(super) struct Compact {
    /// Oldest revision to keep readable
    #[arg(value_parser = value_parser!(u64).range(1..))]
    revision: u64,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Carries out a transaction and prints its results in JSON.
pub(super) fn txn(args: Txn) -> Result<(), CliError> {
    let shown = input_name(&args.file);
    let text = read(&args.file).map_err(|error| CliError::Failed(format!("cannot read {shown}: {error}")))?;
    let txn: TxnRequest = input::json(&text).map_err(|error| CliError::Usage(format!("{shown} {error}")))?;
    if may_delete_all_keys(&txn) {
        terminal::require_consent(
            args.yes,
            &format!("{shown} has a delete with an empty prefix, which deletes ALL keys"),
        )?;
    }
    let name = args.once.key()?;
    let report = block_on(async {
        let done = args.client.cluster()?.txn_once(&txn, &name).await;
        done.map_err(|error| args.client.explain_write(&error))
    })?;
    print::json(&report)?;
    if report.succeeded { Ok(()) } else { Err(CliError::Negative(Outcome::ConditionFailed)) }
}

fn may_delete_all_keys(txn: &TxnRequest) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|operation| match operation {
        OpRequest::Delete(delete) => delete.prefix.as_ref().is_some_and(|prefix| prefix.0.is_empty()),
        OpRequest::Txn(inner) => may_delete_all_keys(inner),
        OpRequest::Put(_) | OpRequest::Get(_) => false,
    })
}

fn read(file: &PathBuf) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> =
        if file.as_os_str() == "-" { Box::new(stdin().lock()) } else { Box::new(File::open(file)?) };
    let mut text = Vec::new();
    input.take(TXN_BYTES_MAX + 1).read_to_end(&mut text)?;
    if text.len() as u64 > TXN_BYTES_MAX {
        return Err(io::Error::other(format!("it is longer than {TXN_BYTES_MAX} bytes")));
    }
    Ok(text)
}

/// Drops the history before a revision.
pub(super) fn compact(args: &Compact) -> Result<(), CliError> {
    let report = block_on(async {
        let done = args.client.cluster()?.compact(Revision(args.revision)).await;
        done.map_err(|error| args.client.explain_write(&error))
    })?;
    match args.answer.output {
        Format::Text => print::text(&format!("oldest revision {}\n", report.compact_revision)),
        Format::Json => print::json(&report),
    }
}
