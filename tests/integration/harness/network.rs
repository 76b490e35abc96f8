//! A network namespace, in which a node may listen on all addresses.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{Process, program, said, skip, until};

pub(crate) const UNSHARE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/harness/unshare");

/// It has only a loopback device, with one more address.
pub(crate) struct Network {
    /// The program and its arguments that run a command in it.
    pub(crate) enter: Vec<String>,
    _holder: Process,
}

impl Network {
    /// A client that connects to this address also comes from it, and so from another host as far as a node can tell.
    pub(crate) const OTHER_HOST: &str = "192.0.2.1";

    /// Returns `None`, and skips the test, where the system does not allow one.
    pub(crate) fn new() -> Option<Self> {
        let set_up = format!("ip link set lo up && ip address add {}/32 dev lo", Self::OTHER_HOST);
        let unshare = |script: &str| {
            let mut command = Command::new(UNSHARE);
            command.args(["--net", "sh", "-c", script]).stdin(Stdio::piped()).stdout(Stdio::null());
            command
        };
        if !unshare(&set_up).status().is_ok_and(|status| status.success()) {
            skip("needs ip, and the right to create a network namespace");
            return None;
        }
        // It ends when its input closes, also if this process is killed.
        let holder = Process::start(&mut unshare(&format!("{set_up} && exec cat")));
        let id = holder.id().to_string();
        until("the namespace is set up", || {
            fs::read_to_string(format!("/proc/{id}/comm")).ok().filter(|name| name == "cat\n")
        });
        let users = |id: &str| fs::read_link(format!("/proc/{id}/ns/user")).unwrap();
        let mut enter = vec!["nsenter", "--net", "--target", &id];
        if users(&id) != users("self") {
            enter.extend(["--user", "--preserve-credentials"]);
        }
        Some(Self { enter: enter.into_iter().map(str::to_owned).collect(), _holder: holder })
    }

    /// Runs a command line of the program in it. Returns the exit code, and what it wrote.
    pub(crate) fn run(&self, directory: &Path, line: &str) -> (Option<i32>, String) {
        said(&program(&self.enter, directory).args(line.split_whitespace()).output().unwrap())
    }
}
