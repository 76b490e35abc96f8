//! The fault `slow`: a process runs for a tenth of the time, as under a tight CPU limit.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Shorter than the default election timeout, so that the member is slow and not absent.
const FROZEN: Duration = Duration::from_millis(180);
const RUNNING: Duration = Duration::from_millis(20);

/// Throttles processes until it is ended or dropped. They may be left stopped.
pub(super) struct Throttle(JoinHandle<()>);

impl Throttle {
    pub(super) fn start(mut processes: Vec<Pid>) -> Self {
        Self(tokio::spawn(async move {
            for (signal, time) in [(Signal::STOP, FROZEN), (Signal::CONT, RUNNING)].into_iter().cycle() {
                // The ID of one that has ended could be given to another process.
                processes.retain(|id| kill_process(*id, signal).is_ok());
                sleep(time).await;
            }
        }))
    }

    /// Returns once no further signal can follow.
    pub(super) async fn end(mut self) {
        self.0.abort();
        let _ = (&mut self.0).await;
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        self.0.abort();
    }
}
