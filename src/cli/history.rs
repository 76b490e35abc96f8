//! `kuberaft history`.

use std::ffi::OsString;

use clap::Args;

use super::client::{ClientFlags, block_on};
use super::keys::{key, no_such_key};
use super::output::AnswerFormat;
use super::{CliError, watch};
use crate::types::Revision;

const DETAILS: &str =
    "Prints one change per line, oldest first, in the format of `watch`. The history reaches back to
the last compaction: ten minutes by default. For older values, use `export --from` with an archive.

Examples:
  kuberaft history color
  kuberaft get color --revision 7 | kuberaft put color -  # restore an earlier value";

/// The flags of `history`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct HistoryFlags {
    /// The key
    key: OsString,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,
}

pub(super) fn run(args: &HistoryFlags) -> Result<(), CliError> {
    let key = key(args.key.clone())?;
    block_on(async {
        let mut cluster = args.client.cluster()?;
        let mut page = cluster.history(&key, None).await.map_err(|error| args.client.explain(&error))?;
        // A key that is written all the time must not keep the command running.
        let end = page.revision;
        if page.compact_revision > Revision::EMPTY_STORE {
            note!("note: the history before revision {} has been compacted", page.compact_revision);
        }
        if page.events.is_empty() {
            return Err(no_such_key(&key));
        }
        loop {
            for event in page.events.iter().filter(|event| event.revision <= end) {
                watch::show(event, args.answer.output)?;
            }
            let Some(since) = page.next.filter(|since| *since < end) else { return Ok(()) };
            page = cluster.history(&key, Some(since)).await.map_err(|error| args.client.explain(&error))?;
        }
    })
}
