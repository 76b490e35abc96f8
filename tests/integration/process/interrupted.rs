//! A restore, an import, a recovery or a migration is killed, and followed by a plain start or by the same command.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};

use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::harness::{Cluster, Node, Process, can_trace, copy, fail, is_quick, program, succeed, until};

const DATA: &str = "--data-dir=kuberaft-data/1";
const RESTORE: [&str; 5] = ["snapshot", "restore", "backup", DATA, "--name=1"];

/// Returns the number of keys that the node serves after a plain start, or the message with which it refuses to start.
fn plain_start(node: &mut Node) -> Result<u64, String> {
    let logged = node.log().len();
    node.start();
    let ended = until("the node is ready, or has ended", || match node.has_ended() {
        Some(status) => Some(Some(status)),
        None => node.status().filter(|status| status.healthy).map(|_| None),
    });
    if let Some(status) = ended {
        assert_eq!(status.code(), Some(5), "{}", node.log());
        return Err(node.log().split_off(logged));
    }
    let status: Value = serde_json::from_str(&node.fetch("/v1/status").1).unwrap();
    node.kill();
    Ok(status["usage"]["keys"].as_u64().unwrap())
}

/// Replaces the node's directory by a copy of `from`, or by nothing if that does not exist.
fn reset(node: &Node, from: &Path) {
    if node.data().exists() {
        fs::remove_dir_all(node.data()).unwrap();
    }
    if from.exists() {
        copy(from, &node.data());
    }
}

/// What runs a program, and kills it when it is about to make a system call for the `count`th time.
fn killed_at(calls: &str, count: usize) -> Vec<String> {
    let (trace, inject) = (format!("trace={calls}"), format!("inject={calls}:signal=KILL:when={count}"));
    ["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", &trace, "-e", &inject].map(str::to_owned).into()
}

/// Calls `attempt` for each point between two durable steps, until it returns that the program was not killed there.
fn at_each_step(mut attempt: impl FnMut(Vec<String>) -> bool) {
    for (calls, stride) in [("/^rename", 1), ("fsync", if is_quick() { 6 } else { 1 })] {
        let kills = (1..).step_by(stride).take_while(|count| attempt(killed_at(calls, *count))).count();
        assert!(kills > 0, "it was never killed at {calls}");
    }
}

/// Checks what follows a kill of `command`: a plain start serves all `keys` or names the command, and `repeat` works.
fn check_after_kill(node: &mut Node, command: &[&str], keys: u64, repeat: impl Fn(&Node)) {
    let left = node.home().join("left");
    copy(&node.data(), &left);
    match plain_start(node) {
        Ok(found) => assert_eq!(found, keys),
        Err(refusal) => {
            let is_named = refusal.contains(&format!("  kuberaft {}\n", command.join(" ")));
            assert!(is_named, "{refusal}");
        }
    }
    reset(node, &left);
    fs::remove_dir_all(left).unwrap();
    repeat(node);
    assert_eq!(plain_start(node), Ok(keys));
}

/// Kills `command` at each step of its work on what the node's directory holds now.
fn survives_kills(node: &mut Node, command: &[&str], keys: u64) {
    let before = node.home().join("before");
    if node.data().exists() {
        copy(&node.data(), &before);
    }
    at_each_step(|wrapper| {
        reset(node, &before);
        let output = program(&wrapper, node.home()).args(command).output().unwrap();
        if output.status.signal().is_none() {
            assert!(output.status.success(), "{output:?}");
            return false;
        }
        check_after_kill(node, command, keys, |node| drop(succeed(node.home(), command)));
        true
    });
}

/// A stopped node without a directory, next to a backup of one key.
fn with_backup() -> Cluster {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].put("key", "saved").unwrap();
    assert!(cluster.command(&["snapshot", "save", "backup"]).status.success());
    cluster.nodes[0].kill_and_empty();
    cluster
}

/// A stopped cluster of two with one key. Its first node cannot become ready unless it is recovered.
fn without_quorum() -> Cluster {
    let mut cluster = Cluster::start(2);
    cluster.nodes[0].put("key", "saved").unwrap();
    cluster.nodes.iter_mut().for_each(Node::stop);
    cluster
}

/// Kills a restore while it waits for the first byte of its backup.
fn kill_before_the_backup_arrives(home: &Path, command: &[&str]) {
    let (backup, kept) = (home.join("backup"), home.join("kept"));
    fs::rename(&backup, &kept).unwrap();
    assert!(Command::new("mkfifo").arg(&backup).status().unwrap().success());
    let mut restore = Process::start(program(&[], home).args(command));
    // This blocks until the restore opens the other end.
    let pipe = File::options().write(true).open(&backup).unwrap();
    restore.kill();
    drop(pipe);
    fs::rename(kept, backup).unwrap();
}

#[test]
fn a_node_refuses_to_start_after_a_restore_was_killed_before_its_backup_arrived() {
    let mut cluster = with_backup();
    let node = &mut cluster.nodes[0];
    // As the chart's init container runs it.
    let command = [&RESTORE[..], &["--if-new"]].concat();
    kill_before_the_backup_arrives(node.home(), &command);
    // A second attempt that fails does not undo the first one's intent.
    fail(node.home(), &["snapshot", "restore", "mistyped", DATA, "--name=1"], 1);
    let refusal = plain_start(node).unwrap_err();
    assert!(refusal.contains(&format!("  kuberaft {}\n", command.join(" "))), "{refusal}");
    succeed(node.home(), &command);
    assert_eq!(plain_start(node), Ok(1));
}

#[test]
fn a_killed_restore_can_be_given_up_as_the_refusal_says() {
    let mut cluster = with_backup();
    let node = &mut cluster.nodes[0];
    kill_before_the_backup_arrives(node.home(), &RESTORE);
    let refusal = plain_start(node).unwrap_err();
    let advice = refusal.lines().find(|line| line.starts_with("  rm ")).unwrap();
    assert!(Command::new("sh").args(["-c", advice]).current_dir(node.home()).status().unwrap().success());
    assert_eq!(plain_start(node), Ok(0));
}

#[test]
fn a_command_that_refuses_its_input_leaves_the_directory_as_it_was() {
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    fs::write(node.home().join("backup"), "something else").unwrap();
    for command in [&RESTORE[..], &["import-etcd", "backup", DATA, "--name=1"], &["recover", DATA, "--yes"]] {
        fail(node.home(), command, 1);
        assert!(!node.home().join("kuberaft-data").exists(), "{command:?}");
    }
    assert_eq!(plain_start(node), Ok(0));
    let told = fail(node.home(), &["recover", DATA, "--yes"], 1);
    assert!(told.contains("no recovery is needed") && !told.contains("aside"), "{told}");
    fail(node.home(), &["recover", DATA, "--yes", "--name=other"], 5);
    fail(node.home(), &RESTORE, 5);
    assert_eq!(plain_start(node), Ok(0));
}

#[test]
fn a_restore_is_killed_at_each_step() {
    if can_trace() {
        survives_kills(&mut with_backup().nodes[0], &RESTORE, 1);
    }
}

#[test]
fn an_import_from_etcd_is_killed_at_each_step() {
    if !can_trace() {
        return;
    }
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    let saved = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/backup/src/etcd/saved.db");
    fs::copy(saved, node.home().join("etcd.db")).unwrap();
    let about = succeed(node.home(), &["snapshot", "inspect", "etcd.db", "-o", "json"]);
    let keys = serde_json::from_str::<Value>(&about).unwrap()["keys"].clone();
    assert_ne!(keys, json!(0));
    survives_kills(node, &["import-etcd", "etcd.db", DATA, "--name=1"], keys.as_u64().unwrap());
}

#[test]
fn a_recovery_is_killed_at_each_step() {
    if can_trace() {
        survives_kills(&mut without_quorum().nodes[0], &["recover", DATA, "--yes"], 1);
    }
}

#[test]
fn a_start_that_forces_a_new_cluster_is_killed_at_each_step() {
    if !can_trace() {
        return;
    }
    let mut cluster = without_quorum();
    let node = &mut cluster.nodes[0];
    // The server fails to listen there, so the process ends by itself after the recovery.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let clients = format!("--listen-client-urls=http://{}", taken.local_addr().unwrap());
    let peers = format!("--listen-peer-urls=http://{}", node.peer.address());
    let command = ["etcd", "--name=1", DATA, "--force-new-cluster", &clients, &peers];
    let before = node.home().join("before");
    copy(&node.data(), &before);
    at_each_step(|wrapper| {
        reset(node, &before);
        let status = program(&wrapper, node.home()).args(command).stderr(Stdio::null()).status().unwrap();
        if status.signal().is_some() {
            let repeat = |node: &Node| assert!(fail(node.home(), &command, 1).contains("cannot listen"));
            check_after_kill(node, &command, 1, repeat);
        }
        status.signal().is_some()
    });
}

#[test]
fn the_next_start_completes_a_migration_that_is_killed_at_any_step() {
    if !can_trace() {
        return;
    }
    let mut cluster = Cluster::prepare(1, &["--log-segment-bytes=1MiB"]);
    let node = &mut cluster.nodes[0];
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1.0/d7f9d58-one-node/1.tar.gz");
    let before = node.home().join("before");
    tar::Archive::new(GzDecoder::new(File::open(archive).unwrap())).unpack(&before).unwrap();
    reset(node, &before);
    let keys = plain_start(node).unwrap();
    assert!(keys > 0);
    at_each_step(|wrapper| {
        reset(node, &before);
        // It migrates the directory as a start does, and then refuses to do more.
        let output = program(&wrapper, node.home()).args(["recover", DATA]).output().unwrap();
        assert_eq!(plain_start(node), Ok(keys));
        output.status.signal().is_some()
    });
}
