//! Runs the user's command for `lock`, `elect` and `watch`, and makes sure that it ends before they do.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use kuberaft_client::store::Session;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

use super::CliError;
use super::process_table::ProcessTable;
use super::process_tree::{Members, ProcessTree};
use super::watchdog::Watchdog;

/// How long a command may clean up after a signal. `docker stop` kills after twice as long.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Listens for signals all the time, so that none is lost between two steps.
pub(super) struct Runner {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: Option<unix::Signal>,
}

impl Runner {
    pub(super) fn new() -> Result<Self, CliError> {
        let listen = |kind| {
            unix::signal(kind)
                .map_err(|error| CliError::Failed(format!("cannot listen for signals: {error}")))
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: is_hangup_fatal().then(|| listen(SignalKind::hangup())).transpose()?,
        })
    }

    async fn next_signal(&mut self) -> (Signal, CliError) {
        tokio::select! {
            _ = self.interrupt.recv() => (Signal::INT, CliError::Interrupted("SIGINT")),
            _ = self.terminate.recv() => (Signal::TERM, CliError::Interrupted("SIGTERM")),
            // The code that a shell shows if the signal is not handled.
            Some(()) = async { self.hangup.as_mut()?.recv().await } => (Signal::HUP, CliError::Reported(129)),
        }
    }

    /// Does work between commands, unless a signal comes.
    pub(super) async fn wait_for<T>(
        &mut self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        tokio::select! {
            biased;
            (_, error) = self.next_signal() => Err(error),
            done = work => done,
        }
    }

    /// Runs a command to its end, and fails with its exit code; as shells have it, 128 and its number for a signal.
    /// Dropping the future kills the command and its descendants.
    pub(super) async fn run(&mut self, command: &mut Command) -> Result<(), CliError> {
        let tree =
            Members::new(ProcessTable::find()).and_then(|members| ProcessTree::spawn(command, members));
        self.wait_for_end(tree.map_err(|error| cannot_run(command, &error))?, command).await
    }

    /// As [`Runner::run`], but the command does not outlive `session`, even if this process is killed or stopped.
    pub(super) async fn run_within(
        &mut self,
        command: &mut Command,
        session: &Session,
    ) -> Result<(), CliError> {
        let members = Members::new(ProcessTable::find()).map_err(|error| cannot_run(command, &error))?;
        // It comes first, so that the command never runs without it.
        let mut watchdog = Watchdog::start(&members, session).await?;
        let ended = async {
            let tree = ProcessTree::spawn(command, members).map_err(|error| cannot_run(command, &error))?;
            let members = tree.members.clone();
            tokio::select! {
                biased;
                error = watchdog.feed(&members, session) => Err(error),
                ended = self.wait_for_end(tree, command) => ended,
            }
        };
        let ended = ended.await;
        watchdog.dismiss().await;
        ended
    }

    async fn wait_for_end(&mut self, mut tree: ProcessTree, command: &Command) -> Result<(), CliError> {
        let status = tokio::select! {
            biased;
            (signal, error) = self.next_signal() => {
                // Many programs take a second Ctrl-C as the order to skip their clean-up.
                if signal != Signal::INT || !tree.is_in_foreground() {
                    tree.signal(signal);
                }
                kill_after_grace(tree).await;
                return Err(error);
            }
            status = tree.child.wait() => status.map_err(|error| cannot_run(command, &error))?,
        };
        if status.signal().is_some() {
            // A shell that is killed leaves its pipeline at work.
            tree.signal(Signal::TERM);
            kill_after_grace(tree).await;
        } else {
            // A command may start a daemon on purpose.
            tree.release();
        }
        let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(1);
        if code == 0 { Ok(()) } else { Err(CliError::Reported(u8::try_from(code).unwrap_or(1))) }
    }
}

async fn kill_after_grace(mut tree: ProcessTree) {
    let deadline = Instant::now() + GRACE;
    while tree.refresh() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

fn cannot_run(command: &Command, error: &io::Error) -> CliError {
    CliError::Failed(format!("cannot run {}: {error}", command.as_std().get_program().display()))
}

/// It is not under `nohup`, whose effect a handler would undo.
fn is_hangup_fatal() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // A child inherits that the signal is ignored.
        let probe = std::process::Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status();
        return probe.is_ok_and(|status| status.signal().is_some());
    };
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is that of signal 1.
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 0)
}
