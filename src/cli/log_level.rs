//! `kuberaft log-level`: what nodes log, shown or changed while they run.

use clap::Args;
use kuberaft_client::client::{Client, ClientError, Endpoint};
use serde::Serialize;

use super::client::{ClientFlags, block_on};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

/// The flags of `log-level`.
#[derive(Clone, Debug, Args)]
pub(super) struct LogLevelFlags {
    /// Log level until the next restart: error, warn, info, debug or trace; omit to print the current level
    ///
    /// Levels can be set per module, as in warn,kuberaft=debug.
    level: Option<String>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

/// What one node logs.
#[derive(Serialize)]
struct NodeLevel {
    endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Asks every endpoint, one after the other.
pub(super) fn run(args: &LogLevelFlags) -> Result<(), CliError> {
    let endpoints = args.client.endpoints.all()?;
    let levels = block_on(async {
        let mut levels = Vec::new();
        for endpoint in &endpoints {
            let asked = tokio::time::timeout(args.client.timeout.0, ask(args, endpoint)).await;
            let (level, error) = match asked.unwrap_or(Ok(Err(ClientError::Timeout { sent: true })))? {
                Ok(level) => (Some(level), None),
                Err(error) => (None, Some(error.to_string())),
            };
            levels.push(NodeLevel { endpoint: endpoint.to_string(), level, error });
        }
        Ok(levels)
    })?;
    match args.answer.output {
        Format::Json => print::json(&levels)?,
        Format::Text => {
            let line = |node: &NodeLevel| {
                let told = node.level.as_deref().or(node.error.as_deref()).unwrap_or_default();
                format!("{}: {told}\n", node.endpoint)
            };
            print::text(&levels.iter().map(line).collect::<String>())?;
        }
    }
    let failed = levels.iter().filter(|node| node.level.is_none()).count();
    if failed == 0 {
        return Ok(());
    }
    Err(CliError::Failed(format!("the request failed on {failed} of {} nodes", levels.len())))
}

async fn ask(args: &LogLevelFlags, endpoint: &Endpoint) -> Result<Result<String, ClientError>, CliError> {
    let (tls, credentials) = (args.client.endpoints.connector()?, args.client.endpoints.credentials()?);
    let tls = tls.as_ref().filter(|_| endpoint.is_tls);
    let client = match Client::connect_with(&endpoint.address.to_string(), tls).await {
        Ok(client) => client,
        Err(error) => return Ok(Err(error)),
    };
    Ok(client.with_credentials(credentials).log_level(args.level.as_deref()).await)
}
