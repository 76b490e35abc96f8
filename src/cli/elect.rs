//! `kuberaft elect`.

use std::ffi::OsString;
use std::future::pending;
use std::os::unix::ffi::OsStringExt;

use clap::Args;

use super::client::{block_on, unless_interrupted};
use super::listing::shown;
use super::lock::HoldFlags;
use super::output::{AnswerFormat, Format};
use super::{CliError, print};
use crate::client::LockObserver;
use crate::client::wire::{KeyEntry, Text};

const EXAMPLES: &str = r#"Examples:
  kuberaft elect scheduler "$(hostname)"  # campaign, and print a line when elected
  kuberaft elect scheduler --listen       # print the leader and every change"#;

/// The flags of `elect`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ElectFlags {
    /// Name of the election; its keys have the prefix NAME/
    name: String,

    /// Value to publish for this candidate, such as its address
    #[arg(required_unless_present = "listen", conflicts_with = "listen")]
    value: Option<OsString>,

    /// Print the current leader and every change, without campaigning
    #[arg(short, long)]
    listen: bool,

    #[command(flatten)]
    hold: HoldFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Leads, or shows who does, until a signal comes.
pub(super) fn elect(args: ElectFlags) -> Result<(), CliError> {
    let format = args.answer.output;
    let ended = match args.value {
        Some(value) => args.hold.hold(&args.name, Text(value.into_vec().into()), async |own| {
            show(Some(&own), format)?;
            pending().await
        }),
        None => listen(&args.name, &args.hold, format),
    };
    match ended {
        // That is how it is told to end.
        Err(CliError::Interrupted(_)) => Ok(()),
        ended => ended,
    }
}

fn listen(name: &str, flags: &HoldFlags, format: Format) -> Result<(), CliError> {
    let mut observer = LockObserver::new(name, flags.client.cluster()?);
    block_on(unless_interrupted(async {
        loop {
            let leader = observer.next().await.map_err(|error| flags.client.explain(&error))?;
            show(leader.as_ref(), format)?;
        }
    }))
}

fn show(leader: Option<&KeyEntry>, format: Format) -> Result<(), CliError> {
    match (format, leader) {
        (Format::Json, leader) => print::json(&leader),
        (Format::Text, None) => print::text("no leader\n"),
        (Format::Text, Some(leader)) => {
            let value = leader.value.as_ref().map_or_else(String::new, |value| shown(&value.0));
            print::text(&format!("leader {value}\n"))
        }
    }
}
