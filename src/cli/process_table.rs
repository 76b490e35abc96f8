//! Lists the processes of this machine: from `/proc`, or with `ps` on a system such as macOS.

use std::fs;
use std::process::Command;

use serde::{Deserialize, Serialize};

/// The start time tells a process from a later one with the same number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ProcessId {
    pub(super) pid: i32,
    started: String,
}

pub(super) struct ProcessStat {
    pub(super) id: ProcessId,
    pub(super) parent: i32,
    pub(super) is_in_foreground: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum ProcessTable {
    Proc,
    Ps,
}

impl ProcessTable {
    /// Returns the first that shows this process.
    pub(super) fn find() -> Option<Self> {
        [Self::Proc, Self::Ps].into_iter().find(|table| table.one(std::process::id().cast_signed()).is_some())
    }

    /// Returns `None` if the process has ended.
    pub(super) fn one(self, pid: i32) -> Option<ProcessStat> {
        match self {
            Self::Proc => read_stat(pid),
            Self::Ps => run_ps(&["-p", &pid.to_string()]).pop(),
        }
    }

    pub(super) fn all(self) -> Vec<ProcessStat> {
        match self {
            Self::Proc => {
                let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
                entries.filter_map(|entry| read_stat(entry.file_name().to_str()?.parse().ok()?)).collect()
            }
            Self::Ps => run_ps(&["-A"]),
        }
    }

    /// Whether a process was started with the variable `name`, and not before `ancestor`. Only `/proc` shows that.
    pub(super) fn has_inherited(self, process: &ProcessId, name: &str, ancestor: &ProcessId) -> bool {
        let ticks = |id: &ProcessId| id.started.parse::<u64>().ok();
        // The read blocks while a process hangs in the kernel, so those that cannot be descendants are left alone.
        if matches!(self, Self::Ps) || ticks(process) < ticks(ancestor) {
            return false;
        }
        let environment = fs::read(format!("/proc/{}/environ", process.pid)).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|variable| variable.starts_with(name.as_bytes()))
    }
}

fn read_stat(pid: i32) -> Option<ProcessStat> {
    let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    // The name, in parentheses, may contain anything. proc_pid_stat(5) lists the fields.
    let fields: Vec<_> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let [state, parent, group, _, _, foreground_group, ..] = fields[..] else { return None };
    let id = ProcessId { pid, started: (*fields.get(19)?).to_owned() };
    (state != "Z").then_some(ProcessStat {
        id,
        parent: parent.parse().ok()?,
        is_in_foreground: group == foreground_group,
    })
}

fn run_ps(selection: &[&str]) -> Vec<ProcessStat> {
    // One option for each column, because some versions take all that follows a `=` for its heading.
    let columns = ["pid=", "ppid=", "stat=", "lstart="].into_iter().flat_map(|column| ["-o", column]);
    let listing = Command::new("/bin/ps").args(selection).args(columns).output().map(|output| output.stdout);
    String::from_utf8_lossy(&listing.unwrap_or_default()).lines().filter_map(parse_ps).collect()
}

fn parse_ps(line: &str) -> Option<ProcessStat> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let [pid, parent, state, started @ ..] = &fields[..] else { return None };
    let id = ProcessId { pid: pid.parse().ok()?, started: started.join(" ") };
    (!state.starts_with('Z')).then_some(ProcessStat {
        id,
        parent: parent.parse().ok()?,
        is_in_foreground: state.contains('+'),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_ps_gives_the_parent_and_the_start_of_a_process_that_runs() {
        let stat = parse_ps("  412   398 S+   Sat Jan  2 12:43:43 2027   ").unwrap();
        assert_eq!(stat.id, ProcessId { pid: 412, started: "Sat Jan 2 12:43:43 2027".into() });
        assert_eq!((stat.parent, stat.is_in_foreground), (398, true));
        assert!(parse_ps("  413   412 Z+   Sat Jan  2 12:43:44 2027").is_none());
    }
}
