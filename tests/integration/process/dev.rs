//! `kuberaft dev`.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Folder, Process, fail, program, succeed, until};

/// The first of so many ports that are free, one after the other.
///
/// They lie below the range that the kernel hands out: a connection of another test could take one of those before its node listens.
fn base_port(count: u16) -> u16 {
    const BLOCK_PORTS: u16 = 20;
    static BLOCKS_TAKEN: AtomicU32 = AtomicU32::new(0);
    assert!(count <= BLOCK_PORTS);
    until("ports in a row are free", || {
        let block = (std::process::id() * 7 + BLOCKS_TAKEN.fetch_add(1, Ordering::Relaxed)) % 400;
        let first = 20_000 + u16::try_from(block).unwrap() * BLOCK_PORTS;
        (first..first + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()).then_some(first)
    })
}

/// A `dev` and its nodes, which end with it.
struct Dev(Process);

impl Dev {
    fn start(directory: &Path, base_port: u16) -> Self {
        let mut command = program(&[], directory);
        command.args(["dev", "--base-port", &base_port.to_string()]);
        let output = fs::File::create(directory.join("output")).unwrap();
        Self(Process::start(command.stdout(output).stderr(Stdio::null())))
    }

    /// Process ids of the nodes.
    fn nodes(&self) -> Vec<i32> {
        let id = self.0.id();
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        children.split_whitespace().map(|id| id.parse().unwrap()).collect()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.0.terminate();
    }
}

#[test]
fn fresh_deletes_nothing_before_all_ports_are_free() {
    let directory = Folder::new();
    let base = base_port(6);
    let folder = directory.path().join("kuberaft-dev");
    fs::create_dir_all(folder.join("1")).unwrap();
    fs::write(folder.join("dev.toml"), "nodes = 3\n").unwrap();
    fs::write(folder.join("1/data"), "precious").unwrap();
    let _taken = TcpListener::bind(("127.0.0.1", base + 5)).unwrap();
    let told = fail(directory.path(), &["dev", "--fresh", "--base-port", &base.to_string()], 1);
    assert!(told.contains("is in use by another process"), "{told}");
    assert_eq!(fs::read_to_string(folder.join("1/data")).unwrap(), "precious");
}

#[test]
fn a_node_that_was_killed_is_started_again() {
    let directory = Folder::new();
    let base = base_port(6);
    let endpoints = [1, 3, 5].map(|offset| format!("127.0.0.1:{}", base + offset)).join(",");
    let dev = Dev::start(directory.path(), base);
    let ready = ["status", "--members", "--wait", "60s", "--endpoints", &endpoints];
    succeed(directory.path(), &ready);
    let page = format!("look   http://127.0.0.1:{}/ui\n", base + 1);
    let output = || fs::read_to_string(directory.path().join("output")).unwrap();
    until("it prints the address of the web UI", || output().contains(&page).then_some(()));
    let before = dev.nodes();
    assert_eq!(before.len(), 3);
    kill_process(Pid::from_raw(before[0]).unwrap(), Signal::KILL).unwrap();
    until("another process takes its place", || {
        let now = dev.nodes();
        (now.len() == 3 && !now.contains(&before[0])).then_some(())
    });
    succeed(directory.path(), &ready);
}
