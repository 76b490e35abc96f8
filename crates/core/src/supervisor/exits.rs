//! When a replica ends because something has failed.
//!
//! ```text
//! the log, the votes, the digest, the cluster's identity  ──▶ exit at once
//! a checkpoint, a snapshot, reads of values ─┬─ the others can spare it ──▶ tell them, then exit
//!                                            └─ they cannot ──▶ keep voting; start again once the files work
//! ```

use std::fmt;
use std::path::PathBuf;

use kuberaft_types::{Instant, LogIndex};

use super::timers::{LEAVE_NOTICE, RENEWED_LEAVE_NOTICE, REREAD_INTERVAL, Timer};
use super::{Action, Ending, Errand, RepairGuard, Step};
use crate::kv::ValueError;

/// A start takes the member's vote away for a moment, so the pause before it doubles with each one that has not helped.
const REOPEN_DOUBLINGS_MAX: u32 = 5;

/// An operation that a disk has refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFault {
    pub operation: &'static str,
    pub path: PathBuf,
    pub what: String,
}

impl From<ValueError> for DiskFault {
    fn from(error: ValueError) -> Self {
        Self { operation: "read", path: error.path, what: error.what }
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.operation, self.path.display(), self.what)
    }
}

/// Why a replica cannot go on as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// Its log has failed, its state differs from the others', or it has met a bug.
    Fatal,
    /// Its files are not what it wrote.
    Damage,
    /// The disk has failed while a snapshot replaced the state. The log is sound.
    Installation,
    /// This entry has removed it.
    Removed(LogIndex),
    /// Its data is of another cluster.
    Foreign,
}

pub(super) struct Exits {
    repairs: bool,
    /// When a failed disk ends the process, if the others can spare it until then.
    leave_at: Option<Instant>,
    /// Why it stays although its disk has failed.
    pub(super) blocked: Option<RepairGuard>,
    reopenings: u32,
    reread: Reread,
}

/// The look at files that have failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reread {
    Unwanted,
    Resting,
    Running,
    Succeeded,
}

impl Exits {
    pub(super) fn new(repairs: bool, reopenings: u32) -> Self {
        Self { repairs, leave_at: None, blocked: None, reopenings, reread: Reread::Unwanted }
    }

    pub(super) fn take_halt(&self, step: &mut Step<'_>, halt: Halt, is_spared: bool) {
        step.actions.push(Action::End(match halt {
            Halt::Removed(index) => Ending::Removed(index),
            Halt::Damage if self.repairs => Ending::Examine,
            // A start that fails too goes on without a state.
            Halt::Installation if self.repairs && !is_spared => Ending::Reopen,
            Halt::Fatal | Halt::Foreign | Halt::Damage | Halt::Installation => Ending::Exit,
        }));
    }

    /// Ends the process if its disk has failed and the others can do without it. Returns whether it would like to.
    pub(super) fn leave_failed_disk(&mut self, step: &mut Step<'_>, is_spared: bool) -> bool {
        let storage = step.storage;
        let failed_read = || storage.failed_disk.clone().map(DiskFault::from);
        let fault =
            storage.failed_state.clone().or_else(|| storage.intake.failure.clone()).or_else(failed_read);
        self.blocked =
            fault.as_ref().filter(|_| !is_spared).map(|fault| RepairGuard::DiskFailing(fault.to_string()));
        let Some(fault) = fault else {
            self.leave_at = None;
            return false;
        };
        if storage.failed_state.is_some() && step.replica.is_sole_voter() {
            // Nobody needs its vote, and whatever has started it should learn of the failure.
            self.leave_at = Some(step.now);
        } else if !is_spared {
            self.leave_at = Some(step.now.after(RENEWED_LEAVE_NOTICE));
        }
        // It tells the others first. So two members with failed disks never count on each other.
        if *self.leave_at.get_or_insert(step.now.after(LEAVE_NOTICE)) <= step.now {
            step.actions.push(Action::End(Ending::DiskFailed(fault)));
        }
        true
    }

    /// Starts the replica again once the files of `fault` work. A storage that all members share may have failed only for a moment.
    pub(super) fn reopen_after(&mut self, step: &mut Step<'_>, fault: Option<&DiskFault>) {
        let is_resting = step.timers.is_pending(Timer::Reread, step.now);
        self.reread = match (self.reread, fault) {
            (Reread::Running, _) => Reread::Running,
            (_, None) => Reread::Unwanted,
            (Reread::Unwanted, Some(_)) => {
                step.set(Timer::Reread, REREAD_INTERVAL * (1 << self.reopenings.min(REOPEN_DOUBLINGS_MAX)));
                Reread::Resting
            }
            (Reread::Resting, Some(_)) if is_resting => Reread::Resting,
            (Reread::Resting, Some(fault)) => {
                step.start(Errand::Reread(fault.path.clone()));
                Reread::Running
            }
            (Reread::Succeeded, Some(_)) => {
                step.actions.push(Action::End(Ending::Reopen));
                Reread::Resting
            }
        };
    }

    pub(super) fn end_reread(&mut self, step: &mut Step<'_>, works: bool) {
        self.reread = if works { Reread::Succeeded } else { Reread::Resting };
        step.set(Timer::Reread, REREAD_INTERVAL);
    }
}
