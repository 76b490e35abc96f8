//! `kuberaft lock`, and what it shares with `kuberaft elect`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::Args;
use kuberaft_client::store;
use kuberaft_client::store::internal::QueuePlace;
use kuberaft_client::store::{Entry, ErrorKind, LockGuard, Session, Store};
use kuberaft_server::config::Span;
use kuberaft_types::internal::Backoff;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::CliError;
use super::client::{ClientFlags, block_on};
use super::lease::ttl;
use super::listing::shown;
use super::outage::OutageFlags;
use super::outcome::Outcome;
use super::runner::Runner;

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
    pub(super) outage: OutageFlags,

    #[command(flatten)]
    pub(super) client: ClientFlags,
}

/// Runs a command while a lock is held. Ends with the command's exit code.
pub(super) fn lock(args: &LockFlags) -> Result<(), CliError> {
    let host = format!("process {}", std::process::id());
    args.hold.hold(&args.name, host.as_bytes(), async |runner, own, session| {
        run_holding(runner, &args.command, own, session).await
    })
}

impl HoldFlags {
    /// Waits for a lock, does `work` while this client holds it with that key, and releases it. `value` says who wants it.
    /// The work is cancelled if the lock is lost. It must handle signals with the runner.
    pub(super) fn hold<T>(
        &self,
        name: &str,
        value: &[u8],
        work: impl AsyncFnOnce(&mut Runner, &Entry, &Session) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let store = self.client.store()?;
        block_on(async {
            let session = store.session(Duration::from_secs(self.ttl)).await;
            let session = session.map_err(|error| self.client.explain_store(&error))?;
            let (mut runner, mut waiter) =
                (Runner::new()?, Waiter { flags: self, store, session, name, value });
            // Closing the session releases the lock, so the guard lives until then.
            let (ended, _guard) = match Box::pin(runner.wait_for(waiter.acquire())).await {
                Ok(guard) => {
                    let ended = tokio::select! {
                        biased;
                        error = guard.lost() => Err(waiter.lost(&error)),
                        done = work(&mut runner, guard.entry(), &waiter.session) => match done {
                            // The watchdog has the same deadline, and may have been first.
                            Err(_) if !guard.is_held() => Err(waiter.lost(&guard.lost().await)),
                            done => done,
                        },
                    };
                    (ended, Some(guard))
                }
                Err(error) => (Err(error), None),
            };
            // The work has ended, too: a command is killed when its future is dropped.
            if let (Ok(_) | Err(CliError::Interrupted(_) | CliError::Reported(_)), Err(error)) =
                (&ended, waiter.session.close().await)
            {
                note!("warning: cannot release the lock; it expires in {} s: {error}", self.ttl);
            }
            ended
        })
    }
}

struct Waiter<'a> {
    flags: &'a HoldFlags,
    store: Store,
    session: Session,
    name: &'a str,
    value: &'a [u8],
}

impl Waiter<'_> {
    async fn acquire(&mut self) -> Result<LockGuard, CliError> {
        let (name, explain) = (self.name, |error| self.flags.client.explain_store(&error));
        let mut place = QueuePlace::join(&self.session, name, self.value).await.map_err(explain)?;
        let Some(holder) = place.holder().await.map_err(explain)? else { return self.wait(place).await };
        if is_contender(name, &holder) {
            let who = if holder.value.is_empty() { &holder.key } else { &holder.value };
            note!("waiting for `{name}`, which is held by {}", shown(who));
        } else {
            note!("waiting: {}", in_the_way(name, &holder));
        }
        let Some(Span(longest)) = self.flags.wait else { return self.wait(place).await };
        match timeout(longest, self.wait(place)).await {
            Ok(ended) => ended,
            Err(_elapsed) if longest.is_zero() => Err(self.not_released()),
            Err(_elapsed) => self.after_wait().await,
        }
    }

    /// Asks the cluster, because a waiter hears nothing from a holder that goes on, and nothing in an outage either.
    async fn after_wait(&mut self) -> Result<LockGuard, CliError> {
        // Its lease was not renewed for a while, so the outage has cost this client its turn.
        let was_cut_off = !self.session.status().is_connected() || store::internal::has_lapsed(&self.session);
        let unknown = |why| {
            format!("--wait has ended, and it is not known whether `{}` was released: {why}", self.name)
        };
        Err(match store::internal::first_in_queue(&self.store, self.name).await {
            Ok(Some(first)) if first.lease != Some(self.session.lease()) => self.not_released(),
            Ok(_) if was_cut_off => CliError::Detailed(
                Outcome::Unavailable,
                format!("`{}` is free, but the cluster was unavailable until --wait had ended", self.name),
            ),
            // The news is still on its way, or the member that was to bring it hangs.
            Ok(_) => return self.take_if_free().await,
            Err(error) => self.flags.client.explain_store(&error).reworded(unknown),
        })
    }

    async fn take_if_free(&mut self) -> Result<LockGuard, CliError> {
        let flags = self.flags;
        let explain = |error| flags.client.explain_store(&error);
        let mut place = QueuePlace::join(&self.session, self.name, self.value).await.map_err(explain)?;
        // The key that has waited may still be there. It is being deleted.
        let holder = place.holder().await.map_err(explain)?;
        if holder.is_some_and(|holder| holder.lease != Some(self.session.lease())) {
            return Err(self.not_released());
        }
        timeout(flags.client.timeout.0, self.wait(place)).await.unwrap_or_else(|_| Err(self.not_released()))
    }

    fn not_released(&self) -> CliError {
        CliError::Detailed(
            Outcome::ConditionFailed,
            format!("`{}` was not released within --wait", self.name),
        )
    }

    async fn wait(&mut self, mut place: QueuePlace) -> Result<LockGuard, CliError> {
        loop {
            let error = tokio::select! {
                biased;
                held = place.wait() => match held {
                    Ok(guard) => return Ok(guard),
                    Err(error) => error,
                },
                error = self.flags.outage.report(self.session.status()) => return Err(error),
            };
            // Otherwise somebody has revoked the lease or deleted the key, to end the wait.
            if !store::internal::has_lapsed(&self.session) {
                return Err(self.lost(&error));
            }
            note!("warning: the place in the queue for `{}` has expired; joining it again", self.name);
            place = self.rejoin().await.map_err(|error| self.flags.client.explain_store(&error))?;
        }
    }

    async fn rejoin(&mut self) -> Result<QueuePlace, store::Error> {
        let began = Instant::now();
        loop {
            let joined = async {
                self.session = self.store.session(Duration::from_secs(self.flags.ttl)).await?;
                QueuePlace::join(&self.session, self.name, self.value).await
            };
            match joined.await {
                Err(error)
                    if error.kind() == ErrorKind::Unavailable
                        && began.elapsed() < self.flags.outage.limit() =>
                {
                    sleep(Backoff::REQUEST.first()).await;
                }
                joined => return joined,
            }
        }
    }

    fn lost(&self, error: &store::Error) -> CliError {
        self.flags
            .client
            .explain_store(error)
            .reworded(|why| format!("the lock `{}` was lost: {why}", self.name))
    }
}

/// Whether a key is named after its lease, as those of this client and of etcd's are. Any other one may hold a secret.
fn is_contender(name: &str, entry: &Entry) -> bool {
    let key = entry.key_text();
    let lease =
        key.get(name.len() + 1..).and_then(|rest| u64::from_str_radix(rest.split('-').next()?, 16).ok());
    entry.lease.is_some_and(|own| Some(own.0) == lease)
}

pub(super) fn in_the_way(name: &str, entry: &Entry) -> String {
    format!(
        "the key `{}` is in the way, because `{name}` uses all keys below `{name}/` as its queue; choose a name with no other keys below it",
        shown(&entry.key)
    )
}

/// Runs a command with what it needs to guard its writes, under the names that etcdctl uses.
pub(super) async fn run_holding(
    runner: &mut Runner,
    words: &[OsString],
    own: &Entry,
    session: &Session,
) -> Result<(), CliError> {
    let mut command = Command::new(&words[0]);
    command.env("ETCD_LOCK_KEY", OsStr::from_bytes(&own.key));
    command.env("ETCD_LOCK_REV", own.create_revision.to_string());
    runner.run_within(command.args(&words[1..]), session).await
}
