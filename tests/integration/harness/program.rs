//! The program's commands, and processes that end with the test that started them.

use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// The program, in `directory`, with an environment without settings, tied to the life of this thread. `wrapper` are the
/// program and its arguments that run it, if any.
pub(crate) fn program(wrapper: &[String], directory: &Path) -> Command {
    let mut words = wrapper.iter().map(String::as_str).chain([env!("CARGO_BIN_EXE_kuberaft")]);
    let mut command = Command::new(words.next().unwrap());
    command.args(words).current_dir(directory).stdin(Stdio::null());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KUBERAFT_")) {
        command.env_remove(name);
    }
    command.env("KUBERAFT_EXIT_WITH_PARENT", std::process::id().to_string());
    command
}

/// Whether no thread of a process can run. The state follows the name, which is in parentheses.
fn has_stopped(id: Pid) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", id.as_raw_nonzero())).into_iter().flatten();
    let mut stats =
        threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    stats.all(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['T', 't', 'Z', 'X'])))
}

/// Runs a command of the program to its end.
pub(crate) fn run(directory: &Path, arguments: &[&str]) -> Output {
    program(&[], directory).args(arguments).output().unwrap()
}

/// What a command that must succeed prints.
pub(crate) fn succeed(directory: &Path, arguments: &[&str]) -> String {
    let Output { status, stdout, stderr } = run(directory, arguments);
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{arguments:?}: {status}\n{stdout}\n{stderr}");
    stdout.into_owned()
}

/// What a command that must fail prints to standard error.
pub(crate) fn fail(directory: &Path, arguments: &[&str], code: i32) -> String {
    let Output { status, stdout, stderr } = run(directory, arguments);
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert_eq!(status.code(), Some(code), "{arguments:?}\n{stdout}\n{stderr}");
    stderr.into_owned()
}

/// A process that a test started, or none. It ends with this, also if the test panics.
#[derive(Default)]
pub(crate) struct Process(
    /// None once it was waited for: the system may then give its id to another process.
    Option<Child>,
);

impl Process {
    #[expect(clippy::disallowed_methods, reason = "dropping this ends the process")]
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(Some(command.spawn().unwrap()))
    }

    fn child(&self) -> &Child {
        self.0.as_ref().expect("the process is running")
    }

    pub(crate) fn id(&self) -> u32 {
        self.child().id()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let id = i32::try_from(self.id()).ok().and_then(Pid::from_raw).unwrap();
        kill_process(id, signal).unwrap();
        if signal == Signal::STOP {
            // The kernel wakes one thread, which then stops the others. On a busy machine they go on serving until it has run.
            super::until("the process has stopped", || has_stopped(id).then_some(()));
        }
    }

    /// How it ended, if it has since the last call.
    pub(crate) fn has_ended(&mut self) -> Option<ExitStatus> {
        let status = self.0.as_mut()?.try_wait().unwrap()?;
        self.0 = None;
        Some(status)
    }

    /// Waits until it ends. Returns what it wrote to its pipes.
    pub(crate) fn output(mut self) -> Output {
        self.0.take().expect("the process is running").wait_with_output().unwrap()
    }

    /// `kill -9`, unless it has ended.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.0.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Sends SIGTERM and waits until it has ended.
    pub(crate) fn terminate(&mut self) {
        if self.is_running() {
            self.signal(Signal::TERM);
        }
        if let Some(mut child) = self.0.take() {
            child.wait().unwrap();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
