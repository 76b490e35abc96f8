//! `kuberaft elect`.

use std::ffi::OsString;
use std::future::pending;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kuberaft_client::client::wire::KeyEntry;

use super::client::{block_on, unless_interrupted};
use super::listing::shown;
use super::lock::{HoldFlags, in_the_way, run_holding};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

const EXAMPLES: &str = r#"Examples:
  kuberaft elect scheduler "$(hostname)"  # campaign, and print a line when elected
  kuberaft elect scheduler a -- ./run.sh  # lead for as long as a command runs
  kuberaft elect scheduler --listen       # print the leader and every change"#;

/// The flags of `elect`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ElectFlags {
    /// Name of the election; its keys have the prefix NAME/
    #[arg(required_unless_present = "command")]
    name: Option<String>,

    /// Value to publish for this candidate, such as its address
    #[arg(required_unless_present_any = ["listen", "command"], conflicts_with = "listen")]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,

    /// Command to run once elected, as with `lock`
    #[arg(last = true)]
    command: Vec<OsString>,

    /// Print the current leader and every change, without campaigning
    #[arg(short, long, conflicts_with = "wait")]
    listen: bool,

    #[command(flatten)]
    hold: HoldFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// Leads, or shows who does, until a signal comes.
pub(super) fn elect(args: ElectFlags) -> Result<(), CliError> {
    let format = args.answer.output;
    // `--` also protects a name or a value that starts with a dash.
    let has_value = args.value.is_some();
    let mut words = args.command.into_iter();
    let name = args.name.or_else(|| words.next()?.into_string().ok());
    let value = args.value.or_else(|| words.next());
    let command: Vec<_> = words.collect();
    let is_valid = value.is_some() != args.listen && (has_value || command.is_empty());
    let Some(name) = name.filter(|_| is_valid) else {
        return Err(CliError::Usage("expected NAME VALUE [-- COMMAND], or NAME --listen".into()));
    };
    let ended = match value {
        Some(value) => args.hold.hold(&name, &value.into_vec(), async |runner, own, session| {
            show(Some(&own.clone().into()), format)?;
            // The output may have been blocked for longer than the lock has lasted.
            tokio::task::yield_now().await;
            if command.is_empty() {
                runner.wait_for(pending()).await
            } else {
                run_holding(runner, &command, own, session).await
            }
        }),
        None => listen(&name, &args.hold, format),
    };
    match ended {
        // That is how it is told to end.
        Err(CliError::Interrupted(_)) if command.is_empty() => Ok(()),
        ended => ended,
    }
}

fn listen(name: &str, flags: &HoldFlags, format: Format) -> Result<(), CliError> {
    let (store, explain) = (flags.client.store()?, |error| flags.client.explain_store(&error));
    block_on(unless_interrupted(async {
        let mut observer = store.observe(name).await.map_err(explain)?;
        let mut outage = std::pin::pin!(flags.outage.report(observer.status()));
        loop {
            let mut leader = observer.leader();
            // Other libraries name their keys differently, but every candidate has a lease.
            if let Some(stray) = leader.take_if(|leader| leader.lease.is_none()) {
                note!("warning: {}", in_the_way(name, &stray));
            }
            show(leader.map(KeyEntry::from).as_ref(), format)?;
            tokio::select! {
                biased;
                changed = observer.changed() => changed.map_err(explain)?,
                error = &mut outage => return Err(error),
            }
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
