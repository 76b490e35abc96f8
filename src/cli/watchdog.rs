//! A second process that kills the command of `lock` or `elect` when kuberaft itself cannot.
//!
//! ```text
//! kuberaft lock ──┬── command ── its descendants
//!       │ pipe    │
//!       └──────▶  └── lock-watchdog, in a process group of its own
//! ```
//!
//! After each renewal, the holder writes to the pipe until when its lease is safe. If the holder is killed, the pipe closes. If it is
//! stopped, that time passes. Either way, the watchdog kills the command before the lease can expire.
//!
//! The watchdog is the command's sibling and not its parent, so the command's terminal, signals and exit code do not pass through it.

use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use kuberaft_client::store::Session;
use kuberaft_client::store::internal::valid_beyond;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, timeout};

use super::CliError;
use super::client::block_on;
use super::process_tree::Members;
use super::signals::StopSignals;

/// The name under which the program is the watchdog. It lacks "kuberaft", so that `pkill -9 kuberaft` spares it.
const NAME: &str = "lock-watchdog";

/// A line in the pipe. Each replaces the one before.
#[derive(Serialize, Deserialize)]
struct Order {
    /// When to kill, by [`monotonic_now`]. A time span would grow by however long the holder is stopped before it writes.
    deadline: Duration,
    members: Members,
}

/// Returns the time on a clock that all processes share.
fn monotonic_now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).expect("the monotonic clock is not negative")
}

/// The holder's handle. Dropping it ends the watchdog, and leaves the command alone.
pub(super) struct Watchdog {
    /// It is dropped, and so killed, before the pipe closes.
    process: Child,
    pipe: ChildStdin,
}

impl Watchdog {
    /// Starts the watchdog for a command that is about to start.
    pub(super) async fn start(members: &Members, session: &Session) -> Result<Self, CliError> {
        let valid_until = valid_beyond(session, Instant::now()).await;
        let started = async {
            let mut command = Command::new(own_program()?);
            // Ctrl-Z and `kill -9 %1` go to the holder's whole group.
            command.arg0(NAME).process_group(0).kill_on_drop(true);
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
            #[expect(clippy::disallowed_methods, reason = "this is not a test")]
            let mut process = command.spawn()?;
            let pipe = process.stdin.take().expect("standard input is piped");
            let mut watchdog = Self { process, pipe };
            watchdog.send(members, valid_until).await?;
            Ok::<_, io::Error>(watchdog)
        };
        started.await.map_err(|error| CliError::Failed(format!("cannot start the process {NAME}: {error}")))
    }

    /// Passes on each renewal. Returns only if the watchdog has ended, after which the command must not run on.
    pub(super) async fn feed(&mut self, members: &Members, session: &Session) -> CliError {
        let mut valid_until = Instant::now();
        loop {
            valid_until = tokio::select! {
                biased;
                _ = self.process.wait() => break,
                later = valid_beyond(session, valid_until) => later,
            };
            if self.send(members, valid_until).await.is_err() {
                break;
            }
        }
        CliError::Failed(format!("the command was killed, because the process {NAME} has ended"))
    }

    /// Ends the watchdog and waits for it. In a container, there may be no other process to reap it.
    pub(super) async fn dismiss(mut self) {
        let _ = self.process.kill().await;
    }

    async fn send(&mut self, members: &Members, valid_until: Instant) -> io::Result<()> {
        // In this order, a pause between the two readings of the clock makes the deadline earlier.
        let now = monotonic_now();
        let deadline = now + valid_until.saturating_duration_since(Instant::now());
        let mut line = serde_json::to_vec(&Order { deadline, members: members.clone() })?;
        line.push(b'\n');
        self.pipe.write_all(&line).await
    }
}

fn own_program() -> io::Result<PathBuf> {
    // This link still works if an upgrade has replaced the file during the wait for the lock.
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { std::env::current_exe() }
}

/// Whether this process was started as the watchdog.
pub(super) fn is_this_process() -> bool {
    std::env::args_os().next().is_some_and(|program| program == NAME)
}

/// Reads orders until they end or one is overdue, and then kills the command.
pub(super) fn run() -> Result<(), CliError> {
    block_on(async {
        // A service manager sends SIGTERM to all processes, and the command then has time to clean up.
        let _ignored = StopSignals::new()?;
        let pipe = io::stdin().as_fd().try_clone_to_owned().and_then(pipe::Receiver::from_owned_fd);
        let pipe = pipe.map_err(|error| CliError::Failed(format!("cannot read standard input: {error}")))?;
        let mut lines = BufReader::new(pipe).lines();
        let mut next = async || serde_json::from_str::<Order>(&lines.next_line().await.ok()??).ok();
        let Some(mut order) = next().await else { return Ok(()) };
        while let Ok(Some(later)) = timeout(order.deadline.saturating_sub(monotonic_now()), next()).await {
            order = later;
        }
        order.members.kill();
        Ok(())
    })
}
