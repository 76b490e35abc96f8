//! strace: it answers in the place of the kernel, and shows what the kernel is asked for.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{Node, Process, skip};

/// Whether strace can be used here; says so if not.
pub(crate) fn can_trace() -> bool {
    let tried = Command::new("strace")
        .args(["-f", "-e", "inject=fdatasync:error=EIO", "true"])
        .stderr(Stdio::null())
        .status();
    let usable = tried.is_ok_and(|status| status.success());
    if !usable {
        skip("needs strace, and the right to trace");
    }
    usable
}

/// What runs a program so that its `calls` are written into `trace`, each with the path of its file.
pub(crate) fn traced(calls: &str, trace: &Path) -> Vec<String> {
    let calls = format!("trace={calls}");
    let words = ["strace", "-D", "-f", "-y", "-s", "12", "-e", "signal=none", "-e", &calls, "-o"];
    words.map(str::to_owned).into_iter().chain([trace.display().to_string()]).collect()
}

/// strace on a running node: what it injects happens from now until this is dropped.
pub(crate) struct Injected {
    strace: Process,
    trace: PathBuf,
}

impl Injected {
    /// Into every `call` of the node on `file`.
    pub(crate) fn into(node: &Node, call: &str, file: &Path, fault: &str) -> Self {
        let trace = node.home().join(format!("injected-{}", node.process_id()));
        let process = node.process_id().to_string();
        let mut strace = Command::new("strace");
        strace
            .args(["-f", "-qq", "-e", "signal=none", "-e", &format!("trace={call}")])
            .args(["-e", &format!("inject={call}:{fault}"), "-p", &process])
            .arg("-P")
            .arg(file.canonicalize().unwrap())
            .arg("-o")
            .arg(&trace)
            .stderr(Stdio::null());
        Self { strace: Process::start(&mut strace), trace }
    }

    /// Calls so far that were answered in the kernel's place.
    pub(crate) fn count(&self) -> usize {
        fs::read_to_string(&self.trace).unwrap_or_default().matches("(INJECTED)").count()
    }
}

impl Drop for Injected {
    fn drop(&mut self) {
        // Told to end, it detaches from the node, which continues.
        self.strace.terminate();
    }
}
