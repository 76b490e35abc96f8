//! A child process with all that it has started, such as the stages of a shell's pipeline.
//!
//! A process group would be simpler, but a command in a group of its own can no longer read from the terminal. So the
//! descendants are looked up, and a group is only used on a system that cannot list its processes.
//!
//! A process whose parent has ended is nobody's descendant any more. It is found by a variable that it has inherited.

use std::collections::BTreeSet;
use std::io;

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};

use super::process_table::{ProcessId, ProcessTable};

/// How often new descendants are looked for before all are killed. Those of another user cannot be stopped, and may fork for ever.
const STOP_PASSES_MAX: usize = 10;

/// Kills its processes when it is dropped.
pub(super) struct ProcessTree {
    /// It is dropped after the descendants are killed, so that they still have their parent when they are looked up.
    pub(super) child: Child,
    pub(super) members: Members,
}

/// How to find the processes of a tree, also from another process.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Members {
    Listed {
        table: ProcessTable,
        known: BTreeSet<ProcessId>,
        /// The name of the variable. Each tree has its own, so that trees can be nested.
        marker: String,
        /// The process that starts the tree.
        owner: ProcessId,
    },
    Group(i32),
    None,
}

impl Members {
    /// Prepares for a tree that has not started yet.
    pub(super) fn new(table: Option<ProcessTable>) -> io::Result<Self> {
        let own = |table: ProcessTable| Some((table, table.one(std::process::id().cast_signed())?.id));
        let Some((table, owner)) = table.and_then(own) else { return Ok(Self::None) };
        let marker = format!("STARTED_BY_KUBERAFT_{:016X}", getrandom::u64().map_err(io::Error::other)?);
        Ok(Self::Listed { table, known: BTreeSet::new(), marker, owner })
    }

    /// Adds new descendants and forgets those that have ended. Returns whether there were new ones.
    fn refresh(&mut self) -> bool {
        let Self::Listed { table, known, marker, owner } = self else { return false };
        let (all, before) = (table.all(), std::mem::take(known));
        let is_member = |id: &&ProcessId| before.contains(id) || table.has_inherited(id, marker, owner);
        let mut found: Vec<_> = all.iter().map(|stat| &stat.id).filter(is_member).collect();
        while let Some(id) = found.pop() {
            if known.insert(id.clone()) {
                found.extend(all.iter().filter(|stat| stat.parent == id.pid).map(|stat| &stat.id));
            }
        }
        !known.is_subset(&before)
    }

    fn signal_known(&self, signal: Signal) {
        // They may have ended meanwhile, or belong to another user.
        match self {
            Self::Listed { known, .. } => {
                known
                    .iter()
                    .filter_map(|id| Pid::from_raw(id.pid))
                    .for_each(|pid| _ = kill_process(pid, signal));
            }
            Self::Group(group) => _ = Pid::from_raw(*group).map(|group| kill_process_group(group, signal)),
            Self::None => {}
        }
    }

    pub(super) fn kill(&mut self) {
        self.refresh();
        // Otherwise a shell could start its next command when the current one is killed.
        for _ in 0..STOP_PASSES_MAX {
            self.signal_known(Signal::STOP);
            if !self.refresh() {
                break;
            }
        }
        self.signal_known(Signal::KILL);
    }
}

impl ProcessTree {
    /// Starts a command, with `members` from [`Members::new`].
    pub(super) fn spawn(command: &mut Command, mut members: Members) -> io::Result<Self> {
        match &members {
            Members::Listed { marker, .. } => command.env(marker, "1"),
            Members::Group(_) | Members::None => command.process_group(0),
        };
        #[expect(clippy::disallowed_methods, reason = "this is not a test")]
        let child = command.kill_on_drop(true).spawn()?;
        let pid = child.id().map(u32::cast_signed);
        match &mut members {
            Members::Listed { table, known, .. } => {
                known.extend(pid.and_then(|pid| table.one(pid)).map(|stat| stat.id));
            }
            other => *other = pid.map_or(Members::None, Members::Group),
        }
        Ok(Self { child, members })
    }

    /// Lets the processes that remain run on.
    pub(super) fn release(mut self) {
        self.members = Members::None;
    }

    /// Whether Ctrl-C at a terminal reaches these processes directly.
    pub(super) fn is_in_foreground(&self) -> bool {
        let Members::Listed { table, known, .. } = &self.members else { return false };
        known.iter().filter_map(|id| table.one(id.pid)).any(|stat| stat.is_in_foreground)
    }

    /// Adds new descendants and forgets those that have ended. Returns whether any are left.
    pub(super) fn refresh(&mut self) -> bool {
        self.members.refresh();
        match &self.members {
            Members::Listed { known, .. } => !known.is_empty(),
            Members::Group(group) => {
                // A child that has ended stays in its group until it is waited for.
                let _ = self.child.try_wait();
                let exists =
                    Pid::from_raw(*group).is_some_and(|group| test_kill_process_group(group).is_ok());
                if !exists {
                    // Another group may get its number.
                    self.members = Members::None;
                }
                exists
            }
            Members::None => false,
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        self.refresh();
        self.members.signal_known(signal);
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        self.members.kill();
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn the_stages_of_a_pipeline_end_with_it_even_if_processes_cannot_be_listed() {
        for table in [ProcessTable::find(), None] {
            let mut command = Command::new("sh");
            command.args(["-c", "(printf x; exec sleep 30) | (cat; echo outlived)"]).stdout(Stdio::piped());
            let mut tree = ProcessTree::spawn(&mut command, Members::new(table).unwrap()).unwrap();
            let (mut output, mut rest) = (tree.child.stdout.take().unwrap(), String::new());
            assert_eq!(output.read_u8().await.unwrap(), b'x');
            drop(tree);
            output.read_to_string(&mut rest).await.unwrap();
            assert_eq!(rest, "");
        }
    }
}
