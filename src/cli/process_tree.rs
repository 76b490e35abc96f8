//! A child process with all that it has started, such as the stages of a shell's pipeline.
//!
//! A process group would be simpler, but a command in a group of its own can no longer read from the terminal. So the
//! descendants are looked up in `/proc`.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::{Pid, Signal, kill_process};

/// The start time tells a process from a later one with the same number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ProcessId {
    pid: i32,
    start_ticks: u64,
}

struct ProcessStat {
    id: ProcessId,
    parent: i32,
    is_in_foreground: bool,
}

/// Returns `None` if the process has ended.
fn read_stat(pid: i32) -> Option<ProcessStat> {
    let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    // The name, in parentheses, may contain anything. proc_pid_stat(5) lists the fields.
    let fields: Vec<_> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let [state, parent, group, _, _, foreground_group, ..] = fields[..] else { return None };
    let stat = ProcessStat {
        id: ProcessId { pid, start_ticks: fields.get(19)?.parse().ok()? },
        parent: parent.parse().ok()?,
        is_in_foreground: group == foreground_group,
    };
    (state != "Z").then_some(stat)
}

/// Kills its processes when it is dropped.
pub(super) struct ProcessTree(BTreeSet<ProcessId>);

impl ProcessTree {
    pub(super) fn of(child: Option<u32>) -> Self {
        Self(child.and_then(|pid| read_stat(pid.cast_signed())).map(|stat| stat.id).into_iter().collect())
    }

    /// Lets the processes that remain run on.
    pub(super) fn release(mut self) {
        self.0.clear();
    }

    /// Whether Ctrl-C at a terminal reaches these processes directly.
    pub(super) fn is_in_foreground(&self) -> bool {
        self.0.iter().filter_map(|id| read_stat(id.pid)).any(|stat| stat.is_in_foreground)
    }

    /// Adds new descendants and forgets those that have ended. Returns whether any are left.
    pub(super) fn refresh(&mut self) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let all: Vec<_> =
            entries.filter_map(|entry| read_stat(entry.file_name().to_str()?.parse().ok()?)).collect();
        let known = std::mem::take(&mut self.0);
        let mut found: Vec<_> = all.iter().map(|stat| stat.id).filter(|id| known.contains(id)).collect();
        while let Some(id) = found.pop() {
            if self.0.insert(id) {
                found.extend(all.iter().filter(|stat| stat.parent == id.pid).map(|stat| stat.id));
            }
        }
        !self.0.is_empty()
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        self.refresh();
        for pid in self.0.iter().filter_map(|id| Pid::from_raw(id.pid)) {
            // It may have ended meanwhile, or belong to another user.
            let _ = kill_process(pid, signal);
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        // Otherwise a shell could start its next command when the current one is killed.
        self.signal(Signal::STOP);
        self.signal(Signal::KILL);
    }
}
