//! `kuberaft chaos`: load on a real cluster while faults are injected, judged.

mod report;
mod strike;
mod watch;

use clap::{Args, Subcommand};
use kuberaft_chaos::{FindError, PrepareError};

use super::CliError;

/// The arguments of `chaos`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct Chaos {
    #[command(subcommand)]
    command: Option<ChaosCommand>,

    #[command(flatten)]
    strike: strike::StrikeFlags,
}

#[derive(Clone, Debug, Subcommand)]
enum ChaosCommand {
    /// Run a workload against a cluster and check the results
    ///
    /// Faults are injected externally, in rounds that are marked over HTTP.
    Watch(Box<watch::Watch>),
}

/// Does what it says.
pub(super) fn run(args: &Chaos) -> Result<(), CliError> {
    match &args.command {
        Some(ChaosCommand::Watch(args)) => watch::run(args),
        None => strike::run(&args.strike),
    }
}

impl From<PrepareError> for CliError {
    fn from(error: PrepareError) -> Self {
        match error {
            PrepareError::FolderNotEmpty { .. } => Self::Usage(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<FindError> for CliError {
    fn from(error: FindError) -> Self {
        match error {
            FindError::Failed(what) => Self::Failed(what),
            FindError::Several(what) => Self::Usage(what),
        }
    }
}
