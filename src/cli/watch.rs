//! `kuberaft watch`.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use clap::{Args, value_parser};

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::listing::shown;
use super::output::{AnswerFormat, Format};
use super::{CliError, print};
use crate::client::wire::{ChangeEntry, WatchEvent};
use crate::types::Revision;

const EXAMPLES: &str = "Examples:
  kuberaft watch color
  kuberaft watch --prefix app/ --since 7  # replay the changes after revision 7 first";

/// The flags of `watch`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("output", |output| {
    output.help("Output format: text (one change per line) or json (one revision per line)")
}))]
pub(super) struct WatchFlags {
    /// The key [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    key: OsString,

    /// Watch all keys that start with KEY
    #[arg(long)]
    prefix: bool,

    /// Start after this revision [default: now]
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    since: Option<u64>,

    /// Exit after this many revisions
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Prints changes of keys until it is interrupted.
pub(super) fn watch(args: WatchFlags) -> Result<(), CliError> {
    block_on(unless_interrupted(async {
        let (cluster, since) = (args.client.cluster()?, args.since.map(Revision));
        let mut watch = if args.prefix || args.key.is_empty() {
            cluster.watch(&args.key.into_vec(), since)
        } else {
            cluster.watch_key(args.key.as_bytes(), since)
        };
        let mut left = args.count;
        while left != Some(0) {
            let event = watch.next().await.map_err(|error| args.client.explain(&error))?;
            show(&event, args.answer.output)?;
            left = left.map(|left| left - 1);
        }
        Ok(())
    }))
}

/// Prints the changes of one revision.
pub(super) fn show(event: &WatchEvent, format: Format) -> Result<(), CliError> {
    match format {
        Format::Json => print::json(event),
        Format::Text => print::text(&lines(event)),
    }
}

fn lines(event: &WatchEvent) -> String {
    let line = |change: &ChangeEntry| match change {
        ChangeEntry::Put(entry) => {
            let value = entry.value.as_ref().map_or_else(String::new, |value| shown(&value.0));
            format!("{} put {} {value}\n", event.revision, shown(&entry.key.0))
        }
        ChangeEntry::Delete { key, .. } => format!("{} delete {}\n", event.revision, shown(&key.0)),
    };
    event.changes.iter().map(line).collect()
}
