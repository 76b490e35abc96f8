//! `kuberaft lock`, and what it shares with `kuberaft elect`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::Args;
use tokio::process::Command;

use super::CliError;
use super::client::{ClientFlags, block_on};
use super::lease::ttl;
use super::listing::shown;
use super::outcome::Outcome;
use super::runner::Runner;
use crate::client::wire::{KeyEntry, Text};
use crate::client::{ClientError, ClusterClient, LockObserver, LockTicket};
use crate::config::Span;

const EXAMPLES: &str = "Examples:
  kuberaft lock backup -- ./backup.sh
  kuberaft lock backup --ttl 60 -- sh -c 'dump | upload'";

/// The flags of `lock`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LockFlags {
    /// Name of the lock; its keys have the prefix NAME/
    name: String,

    /// Command to run while holding the lock; it gets `ETCD_LOCK_KEY` and `ETCD_LOCK_REV`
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

    /// Give up after waiting this long for other clients; 0 does not wait [default: no limit]
    #[arg(long, value_name = "DURATION")]
    wait: Option<Span>,

    #[command(flatten)]
    pub(super) client: ClientFlags,
}

/// Runs a command while a lock is held. Ends with the command's exit code.
pub(super) fn lock(args: &LockFlags) -> Result<(), CliError> {
    let host = Text::new(format!("process {}", std::process::id()).as_bytes());
    args.hold.hold(&args.name, host, async |runner, own| run_holding(runner, &args.command, &own).await)
}

impl HoldFlags {
    /// Waits for a lock, does `work` while this client holds it with that key, and releases it. `value` says who wants it.
    /// The work is cancelled if the lock is lost. It must handle signals with the runner.
    pub(super) fn hold<T>(
        &self,
        name: &str,
        value: Text,
        work: impl AsyncFnOnce(&mut Runner, KeyEntry) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let explain = |error| self.client.explain(&error);
        let mut client = self.client.cluster()?;
        block_on(async {
            let lease = client.grant_lease(self.ttl).await.map_err(explain)?;
            let mut keeper = client.another();
            let mut runner = Runner::new()?;
            let checker = client.another();
            let acquired = async {
                let ticket = client.join_lock(name, value, lease).await.map_err(explain)?;
                let holder = LockObserver::new(name, client.another()).next().await.map_err(explain)?;
                let turn = async { ticket.wait(&client).await.map_err(explain) };
                let own = match holder {
                    Some(holder) if holder.lease == Some(lease.lease) => holder,
                    Some(holder) => self.wait_behind(name, &holder, turn).await?,
                    None => turn.await?,
                };
                Ok((ticket.clone(), own))
            };
            let held = async {
                let (ticket, own) = Box::pin(runner.wait_for(acquired)).await?;
                tokio::select! {
                    done = work(&mut runner, own) => done,
                    () = self.key_deleted(&ticket, &checker) => {
                        let message = format!("the lock `{name}` was lost: its key or lease is gone");
                        Err(CliError::Detailed(Outcome::NotFound, message))
                    }
                }
            };
            let ended = Box::pin(async {
                tokio::select! {
                    done = held => done,
                    lost = keeper.keep_lease(lease) => {
                        Err(explain(lost).reworded(|why| format!("the lock `{name}` was lost: {why}")))
                    }
                }
            })
            .await;
            // The work has ended, too: a command is killed when its future is dropped.
            let revoked = client.another().revoke_lease(lease.lease).await;
            if let (Ok(_) | Err(CliError::Interrupted(_) | CliError::Reported(_)), Err(error)) =
                (&ended, revoked)
            {
                note!("warning: cannot release the lock; it expires in {} s: {error}", self.ttl);
            }
            ended
        })
    }

    /// Returns when somebody has broken the lock by deleting its key, which leaves the lease alive.
    async fn key_deleted(&self, ticket: &LockTicket, client: &ClusterClient) {
        loop {
            tokio::time::sleep(Duration::from_secs(self.ttl) / 3).await;
            // In an outage, the renewals decide when to give up.
            if let Err(ClientError::Problem(problem)) = ticket.wait(client).await
                && problem.code == "lease_not_found"
            {
                return;
            }
        }
    }

    async fn wait_behind(
        &self,
        name: &str,
        holder: &KeyEntry,
        turn: impl Future<Output = Result<KeyEntry, CliError>>,
    ) -> Result<KeyEntry, CliError> {
        let holder =
            shown(&holder.value.as_ref().filter(|value| !value.0.is_empty()).unwrap_or(&holder.key).0);
        note!("waiting for `{name}`, which is held by {holder}");
        let Some(Span(longest)) = self.wait else { return turn.await };
        tokio::time::timeout(longest, turn).await.map_err(|_| {
            CliError::Detailed(Outcome::ConditionFailed, format!("`{name}` was not released within --wait"))
        })?
    }
}

/// Runs a command with what it needs to guard its writes, under the names that etcdctl uses.
pub(super) async fn run_holding(
    runner: &mut Runner,
    words: &[OsString],
    own: &KeyEntry,
) -> Result<(), CliError> {
    let mut command = Command::new(&words[0]);
    command.env("ETCD_LOCK_KEY", OsStr::from_bytes(&own.key.0));
    command.env("ETCD_LOCK_REV", own.create_revision.to_string());
    runner.run(command.args(&words[1..])).await
}
