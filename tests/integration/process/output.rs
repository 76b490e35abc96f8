//! Logs and results that nobody reads, or that cannot be written.

use std::fs::{File, OpenOptions};
use std::io::{PipeReader, PipeWriter, Write, pipe};
use std::process::Stdio;

use rustix::fs::OFlags;
use rustix::process::Signal;

use crate::harness::{Cluster, program, succeed, until};

fn full() -> File {
    OpenOptions::new().write(true).open("/dev/full").unwrap()
}

/// A pipe without room for one more byte.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().unwrap();
    rustix::fs::fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    for size in [1 << 12, 1] {
        while writer.write(&vec![b'x'; size]).is_ok() {}
    }
    rustix::fs::fcntl_setfl(&writer, OFlags::empty()).unwrap();
    (reader, writer)
}

/// One node that logs all it can to `log`.
fn talkative(log: impl Into<Stdio>) -> Cluster {
    let mut cluster = Cluster::prepare(1, &["--log-level=trace"]);
    cluster.nodes[0].start_logging_to(log);
    cluster.ready();
    cluster
}

/// It serves while lines are dropped, and ends in order.
fn serves_and_ends(cluster: &mut Cluster) {
    let node = &mut cluster.nodes[0];
    until("lines are dropped", || {
        node.put("key", "value").unwrap();
        node.metric::<u64>("kuberaft_log_lines_dropped_total").filter(|dropped| *dropped > 0)
    });
    node.put("key", "value").unwrap();
    assert_eq!(node.fetch("/livez").0, 200);
    node.signal(Signal::HUP);
    node.put("key", "value").unwrap();
    node.stop();
}

#[test]
fn a_node_whose_log_goes_to_a_full_device_serves() {
    serves_and_ends(&mut talkative(full()));
}

#[test]
fn a_node_whose_log_reader_went_away_serves() {
    let (reader, writer) = pipe().unwrap();
    drop(reader);
    serves_and_ends(&mut talkative(writer));
}

#[test]
fn a_node_whose_log_nobody_drains_serves() {
    let (reader, writer) = full_pipe();
    let mut cluster = talkative(writer);
    let node = &mut cluster.nodes[0];
    node.put("key", "value").unwrap();
    node.signal(Signal::HUP);
    node.put("key", "value").unwrap();
    assert_eq!(node.fetch("/livez").0, 200);
    node.stop();
    drop(reader);
}

#[test]
fn a_node_that_cannot_start_says_so_and_ends_even_if_nobody_reads_that() {
    let mut cluster = Cluster::prepare(1, &["--data-dir=/dev/null/nowhere"]);
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(1));
    let log = cluster.nodes[0].log();
    assert!(log.lines().last().unwrap().starts_with("error: "), "{log}");
    cluster.nodes[0].start_logging_to(full());
    assert_eq!(cluster.nodes[0].ended().code(), Some(1));
    let (reader, writer) = full_pipe();
    cluster.nodes[0].start_logging_to(writer);
    assert_eq!(cluster.nodes[0].ended().code(), Some(1));
    drop(reader);
}

#[test]
fn the_log_level_changes_while_a_node_runs() {
    let cluster = Cluster::start(2);
    let (node, endpoint) = (&cluster.nodes[0], cluster.nodes[0].client.address());
    let level = |level: &[&str]| {
        succeed(node.home(), &[&["log-level", "-o", "text", "--endpoints", &endpoint], level].concat())
    };
    let debug_lines = || node.log().matches(" DEBUG ").count();
    assert_eq!(level(&[]), format!("{endpoint}: info\n"));
    assert_eq!(debug_lines(), 0);
    assert_eq!(level(&["debug"]), format!("{endpoint}: debug\n"));
    until("there are such lines", || (debug_lines() > 0).then_some(()));
    let refused = cluster.command(&["log-level", "loud"]);
    let output = String::from_utf8_lossy(&refused.stdout);
    assert_eq!(refused.status.code(), Some(1), "{output}");
    assert!(output.contains("expected error, warn, info, debug or trace"), "{output}");
    assert_eq!(level(&[]), format!("{endpoint}: debug\n"));
}

#[test]
fn a_request_that_takes_long_is_logged_with_its_key_and_without_its_value() {
    let mut cluster = Cluster::prepare(1, &["--slow-request=0s"]);
    cluster.start_all();
    cluster.ready();
    cluster.insist(&["put", "my-key", "my-secret"], &[]);
    // Other requests may have had the line of this second.
    let line = until("a write is logged", || {
        cluster.nodes[0].put("my-key", "my-secret").unwrap();
        let log = cluster.nodes[0].log();
        log.lines().find(|line| line.contains("slow request") && line.contains("PUT")).map(str::to_owned)
    });
    assert!(line.contains("request=PUT /v1/kv/{key} status=200 took_ms="), "{line}");
    assert!(line.contains("my-key"), "{line}");
    assert!(!cluster.nodes[0].log().contains("my-secret"));
}

#[test]
fn a_result_that_cannot_be_printed_is_an_error() {
    let cluster = Cluster::start(1);
    cluster.insist(&["put", "key", "value"], &[]);
    let endpoint = cluster.nodes[0].client.address();
    let commands: [&[&str]; 11] = [
        &["status"],
        &["status", "-o", "json"],
        &["get", "key"],
        &["get", "key", "-o", "json"],
        &["put", "key", "value"],
        &["member", "list"],
        &["scenario", "--list"],
        &["scenario", "election-1"],
        &["sim", "--seeds", "1..2", "--time", "1s"],
        &["--help"],
        &["--version"],
    ];
    let run = |arguments: &[&str], stdout: Stdio| {
        let mut command = program(&[], cluster.directory.path());
        command.args(arguments).env("KUBERAFT_ENDPOINTS", &endpoint);
        let output = command.stdout(stdout).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    for arguments in commands {
        let (code, error) = run(arguments, full().into());
        assert_eq!(code, Some(1), "{arguments:?}: {error}");
        assert!(
            error.contains("cannot write to standard output: No space left on device"),
            "{arguments:?}: {error}"
        );
        let (reader, writer) = pipe().unwrap();
        drop(reader);
        let (code, error) = run(arguments, writer.into());
        assert_eq!((code, error.as_str()), (Some(0), ""), "{arguments:?}");
    }
}
