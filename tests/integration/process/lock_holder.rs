//! The command of `lock` or `elect` ends before its lock does, whatever becomes of the holder.

use std::fs;
use std::os::unix::process::CommandExt;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::harness::{Cluster, Process, program, until};

/// Records its own ID, a child's, and that of an orphan in another session. All end by themselves once the test's folder is gone.
const FAMILY: &str = r#"
    stay='echo $$ >>pids; while [ -e pids ]; do sleep 0.1; done'
    (setsid sh -c "$stay" &)
    env -i PATH="$PATH" sh -c "$stay" &
    eval "$stay"
"#;
/// Prints the recorded processes that still run. A zombie has an empty command line.
const SURVIVORS: &str = "for pid in $(cat pids); do grep -qs . /proc/$pid/cmdline && echo $pid; done; true";

/// Returns the holder, which leads a process group as a shell's job does, and the ID of its command.
fn hold(cluster: &Cluster, line: &str) -> (Process, Pid) {
    let folder = cluster.directory.path();
    let _ = fs::remove_file(folder.join("pids"));
    let mut command = program(&[], folder);
    command.env("KUBERAFT_ENDPOINTS", cluster.addresses().join(",")).process_group(0);
    command.args(line.split(' ')).args(["--detailed-exit-codes", "--", "sh", "-c"]);
    let holder = Process::start(command.arg(format!("echo $$ >command; {FAMILY}")));
    until("all three run", || {
        (fs::read_to_string(folder.join("pids")).ok()?.lines().count() == 3).then_some(())
    });
    (holder, pid(&fs::read_to_string(folder.join("command")).unwrap()))
}

fn pid(text: &str) -> Pid {
    Pid::from_raw(text.trim().parse().unwrap()).unwrap()
}

#[track_caller]
fn assert_next_holder_is_alone(cluster: &Cluster) {
    let mut command = program(&[], cluster.directory.path());
    command.env("KUBERAFT_ENDPOINTS", cluster.addresses().join(","));
    let next = command.args(["lock", "job", "--wait=2m", "--", "sh", "-c", SURVIVORS]).output().unwrap();
    assert!(next.status.success(), "{}", String::from_utf8_lossy(&next.stderr));
    assert_eq!(String::from_utf8_lossy(&next.stdout), "");
}

#[test]
fn a_command_ends_before_the_lock_of_a_holder_that_was_killed() {
    let cluster = Cluster::start(1);
    for line in ["lock job --ttl=6", "elect job me --ttl=6"] {
        hold(&cluster, line).0.kill();
        assert_next_holder_is_alone(&cluster);
    }
}

#[test]
fn a_command_ends_before_the_lock_of_a_holder_that_was_stopped() {
    let cluster = Cluster::start(1);
    // The cluster leaves the watchdog a twentieth of the TTL.
    let (mut holder, _) = hold(&cluster, "lock job --ttl=20");
    // As Ctrl-Z does, this stops the command too, but not the orphan.
    kill_process_group(pid(&holder.id().to_string()), Signal::STOP).unwrap();
    assert_next_holder_is_alone(&cluster);
    holder.signal(Signal::CONT);
    let code = until("the holder ends", || holder.has_ended()).code();
    assert!(matches!(code, Some(6 | 8)), "{code:?}");
}

#[test]
fn the_children_of_a_command_that_was_killed_end_before_its_lock() {
    let cluster = Cluster::start(1);
    let mut command = program(&[], cluster.directory.path());
    command.env("KUBERAFT_ENDPOINTS", cluster.addresses().join(","));
    let script =
        "touch pids; while [ -e pids ]; do sleep 0.1; done >/dev/null 2>&1 & echo $! >pids; kill -9 $$";
    assert_eq!(
        command.args(["lock", "job", "--", "sh", "-c", script]).output().unwrap().status.code(),
        Some(137)
    );
    assert_next_holder_is_alone(&cluster);
}

#[test]
fn a_command_does_not_run_on_without_its_watchdog() {
    let cluster = Cluster::start(1);
    let (mut holder, command) = hold(&cluster, "lock job --ttl=6");
    let is_watchdog = |other: &Pid| {
        let status = fs::read_to_string(format!("/proc/{}/status", other.as_raw_pid())).unwrap_or_default();
        *other != command && status.contains(&format!("\nPPid:\t{}\n", holder.id()))
    };
    let all = fs::read_dir("/proc").unwrap().flatten();
    let mut all = all.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    kill_process(all.find(is_watchdog).unwrap(), Signal::KILL).unwrap();
    assert_eq!(until("the holder ends", || holder.has_ended()).code(), Some(1));
    assert_next_holder_is_alone(&cluster);
}
