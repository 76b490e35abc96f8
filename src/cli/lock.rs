//! `kuberaft lock`, and what it shares with `kuberaft elect`.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;

use clap::Args;
use tokio::process::Command;

use super::CliError;
use super::client::{ClientFlags, block_on, unless_interrupted};
use super::lease::ttl;
use crate::client::wire::{KeyEntry, Text};

const EXAMPLES: &str = "Examples:
  kuberaft lock backup -- ./backup.sh
  kuberaft lock backup --ttl 60 -- sh -c 'dump | upload'";

/// The flags of `lock`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LockFlags {
    /// Name of the lock; its keys have the prefix NAME/
    name: String,

    /// Command to run while holding the lock
    #[arg(last = true, required = true)]
    command: Vec<OsString>,

    #[command(flatten)]
    hold: HoldFlags,
}

/// The flags of commands that hold a lock.
#[derive(Clone, Debug, Args)]
pub(super) struct HoldFlags {
    /// Time until the lock is released if this machine fails, such as 30, 30s or 5m
    #[arg(long, value_name = "TTL", default_value_t = 15, value_parser = ttl(2))]
    ttl: u64,

    #[command(flatten)]
    pub(super) client: ClientFlags,
}

/// Runs a command while a lock is held. Ends with the command's exit code.
pub(super) fn lock(args: &LockFlags) -> Result<(), CliError> {
    let host = Text::new(format!("process {}", std::process::id()).as_bytes());
    let code = args.hold.hold(&args.name, host, async |_| run(&args.command).await)?;
    if code == 0 { Ok(()) } else { Err(CliError::Reported(code)) }
}

impl HoldFlags {
    /// Waits for a lock, does `work` while this client holds it with that key, and releases it. `value` says who wants it.
    /// The work is cancelled if the lock is lost or a signal comes.
    pub(super) fn hold<T>(
        &self,
        name: &str,
        value: Text,
        work: impl AsyncFnOnce(KeyEntry) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let explain = |error| self.client.explain(&error);
        let mut client = self.client.cluster()?;
        block_on(async {
            let lease = client.grant_lease(self.ttl).await.map_err(explain)?;
            let mut keeper = client.another();
            let held = async {
                let ticket = client.join_lock(name, value, lease).await.map_err(explain)?;
                work(ticket.wait(&client).await.map_err(explain)?).await
            };
            let ended = unless_interrupted(Box::pin(async {
                tokio::select! {
                    done = held => done,
                    lost = keeper.keep_lease(lease) => {
                        Err(CliError::Failed(format!("the lock `{name}` was lost: {lost}")))
                    }
                }
            }))
            .await;
            // The work has ended, too: a command is killed when its future is dropped.
            let revoked = client.another().revoke_lease(lease.lease).await;
            if let (Ok(_) | Err(CliError::Interrupted(_)), Err(error)) = (&ended, revoked) {
                note!("warning: cannot release the lock; it expires in {} s: {error}", self.ttl);
            }
            ended
        })
    }
}

/// Runs a command to its end and returns its exit code; as shells have it, 128 and its number for a signal.
async fn run(command: &[OsString]) -> Result<u8, CliError> {
    let program = command[0].display();
    let status = Command::new(&command[0]).args(&command[1..]).kill_on_drop(true).status().await;
    let status = status.map_err(|error| CliError::Failed(format!("cannot run {program}: {error}")))?;
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    Ok(u8::try_from(code).unwrap_or(1))
}
