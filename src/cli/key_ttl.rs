//! `kuberaft ttl`.

use std::ffi::OsString;

use clap::Args;
use kuberaft_client::client::ClientError;
use kuberaft_client::client::wire::Text;
use serde_json::json;

use super::client::{ClientFlags, block_on};
use super::keys::{key, no_such_key};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

/// The flags of `ttl`.
#[derive(Clone, Debug, Args)]
pub(super) struct TtlFlags {
    /// The key
    key: OsString,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,
}

pub(super) fn run(args: &TtlFlags) -> Result<(), CliError> {
    let key = key(args.key.clone())?;
    let time = block_on(async {
        let (mut cluster, mut ended) = (args.client.cluster()?, None);
        loop {
            let entry = cluster.entry(&key).await.map_err(|error| args.client.explain(&error))?;
            let Some(lease) = entry.ok_or_else(|| no_such_key(&key))?.lease else { return Ok(None) };
            match cluster.lease_time(lease).await {
                // It expired between the two reads, so the key is gone or has another lease.
                Err(ClientError::Problem(problem))
                    if problem.code == "lease_not_found" && ended != Some(lease) =>
                {
                    ended = Some(lease);
                }
                time => return time.map(Some).map_err(|error| args.client.explain(&error)),
            }
        }
    })?;
    match (args.answer.output, time) {
        (Format::Json, _) => print::json(&json!({
            "key": Text::new(&key),
            "lease": time.map(|time| time.lease),
            "ttl_seconds": time.map(|time| time.ttl_seconds),
            "remaining_seconds": time.map(|time| time.remaining_seconds),
        })),
        (Format::Text, None) => print::text("never expires\n"),
        (Format::Text, Some(time)) => print::text(&format!(
            "{} s left of {} s, lease {}\n",
            time.remaining_seconds, time.ttl_seconds, time.lease
        )),
    }
}
