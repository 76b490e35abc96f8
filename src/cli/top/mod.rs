//! `kuberaft top`.

mod cells;
mod screen;
mod tables;

use std::io::{IsTerminal, stdout};
use std::time::Duration;

use clap::{Args, value_parser};
use console::Term;
use kuberaft_client::client::ClusterClient;
use kuberaft_client::client::internal::{TopReport, top};

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

const DETAILS: &str = "\
Shows the last minute of the whole cluster, and needs an administrator. The first table ranks the clients by work: the CPU time \
that they cause on all members. It refreshes on a terminal until Ctrl-C, and prints \
once into a pipe or with -o json. A count marked with ~ is an estimate, and may be too low.

Examples:
  kuberaft top
  kuberaft top --limit 20 | less";

/// The flags of `top`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
pub(super) struct TopFlags {
    /// Rows in each ranking; a small terminal shows fewer
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u8).range(1..=50))]
    limit: u8,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,
}

pub(super) fn run(args: &TopFlags) -> Result<(), CliError> {
    block_on(async {
        let mut cluster = args.client.cluster()?;
        let report = args.ask(&mut cluster).await?;
        match args.answer.output {
            Format::Json => print::json(&report),
            Format::Text if !stdout().is_terminal() => {
                print::text(&screen::whole(&report, args.limit.into()))
            }
            Format::Text => match unless_interrupted(args.refresh(&mut cluster, report)).await {
                Err(CliError::Interrupted(_)) => Ok(()),
                ended => ended,
            },
        }
    })
}

impl TopFlags {
    async fn ask(&self, cluster: &mut ClusterClient) -> Result<TopReport, CliError> {
        top(cluster, self.limit.into()).await.map_err(|error| self.client.explain_client_route(&error))
    }

    async fn refresh(&self, cluster: &mut ClusterClient, mut report: TopReport) -> Result<(), CliError> {
        let mut failure = None;
        loop {
            let (height, width) = Term::stdout().size();
            let lines =
                screen::fitted(&report, failure.as_deref(), self.limit.into(), height.into(), width.into());
            // Overwriting does not flicker as clearing would. The last screen stays, so that it can be copied.
            print::text(&format!("\x1b[H{}\x1b[K\n\x1b[J", lines.join("\x1b[K\n")))?;
            tokio::time::sleep(REFRESH_INTERVAL).await;
            // It is watched during trouble, so trouble does not end it.
            failure = self.ask(cluster).await.map(|next| report = next).err().map(|error| error.to_string());
        }
    }
}
