//! The examples and the long-running commands, through faults of real members.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use kuberaft_client::client::Consistency;
use rustix::process::Signal;

use crate::harness::{Cluster, Process, program, skip, until};

/// A client whose first endpoint is the leader.
struct Running {
    process: Process,
    log: PathBuf,
}

impl Running {
    fn start(cluster: &Cluster, command: &mut Command) -> Self {
        let mut endpoints = cluster.addresses();
        endpoints.swap(0, cluster.leader());
        let (file, log): (File, _) =
            tempfile::NamedTempFile::new_in(cluster.directory.path()).unwrap().keep().unwrap();
        command.env("KUBERAFT_ENDPOINTS", endpoints.join(",")).stderr(file.try_clone().unwrap()).stdout(file);
        Self { process: Process::start(command), log }
    }

    fn command(cluster: &Cluster, line: &str) -> Self {
        Self::start(cluster, program(&[], cluster.directory.path()).args(line.split(' ')))
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn says(&self, part: &str) {
        until(format!("{} has {part:?}", self.log.display()), || self.said().contains(part).then_some(()));
    }

    fn code(&mut self) -> Option<i32> {
        until("the client ends", || self.process.has_ended()).code()
    }
}

#[test]
fn the_examples_ride_out_a_leader_that_hangs() {
    let examples = Path::new(env!("CARGO_BIN_EXE_kuberaft")).with_file_name("examples");
    if !examples.join("election").exists() {
        return skip("needs the examples, which `cargo test` builds unless `--test` selects a target");
    }
    let mut cluster = Cluster::start(3);
    let start = |name: &str, argument: &str| {
        Running::start(&cluster, Command::new(examples.join(name)).arg(argument))
    };
    let (mut first, ann, config) = (start("store", ""), start("election", "ann"), start("config", ""));
    assert_eq!((first.code(), &*first.said()), (Some(0), "1 key changed\ntook invoice-17\n"));
    ann.says("ann leads");
    let (bob, staying, mut dying) =
        (start("election", "bob"), start("registry", "a:1"), start("registry", "b:1"));
    staying.says("instances: a:1 b:1");
    config.says("not set");

    let leader = cluster.leader();
    cluster.nodes[leader].pause();
    dying.process.kill();
    let live = &cluster.nodes[cluster.other(leader)];
    let written = until("a new leader serves", || live.put("config/color", "blue").ok());
    config.says("the color is blue");
    config.says("followed again");
    until("only the dead instance expires", || staying.said().ends_with("instances: a:1\n").then_some(()));
    until("the elected client writes again", || {
        let last_run = live.get("scheduler/last-run", Consistency::Linearizable).ok()??;
        (last_run.mod_revision > written.revision).then_some(())
    });
    assert!(!bob.said().contains("leads"), "{}", ann.said());
    ann.process.signal(Signal::INT);
    bob.says("bob leads");
}

#[test]
fn a_lock_is_taken_and_released_although_the_leader_hangs_just_then() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let at = format!("--timeout=30s --ttl=600 --endpoints={}", cluster.addresses()[cluster.other(leader)]);
    let mut ending = Running::command(&cluster, &format!("elect job first {at}"));
    ending.says("leader first");
    cluster.nodes[leader].pause();
    ending.process.signal(Signal::INT);
    let line = format!("lock job --wait=1m {at} -- true");
    let started = program(&[], cluster.directory.path()).args(line.split(' ')).output().unwrap();
    assert!(started.status.success(), "{}{}", ending.said(), String::from_utf8_lossy(&started.stderr));
    assert_eq!(ending.code(), Some(0));
}

#[test]
fn commands_that_wait_outlast_an_outage_unless_they_have_a_limit() {
    let mut cluster = Cluster::start(1);
    let holder = Running::command(&cluster, "elect job first --ttl=600");
    holder.says("leader first");
    let [waiter, listener, watch, mut limited] = [
        "elect job second --ttl=6",
        "elect job --listen",
        "watch --prefix job/ --since=1",
        "elect job --listen --outage-max=5s --detailed-exit-codes",
    ]
    .map(|line| Running::command(&cluster, line));
    for client in [&waiter, &listener, &watch, &limited] {
        client.says("first");
    }
    cluster.nodes[0].kill();
    assert_eq!(limited.code(), Some(8));
    for client in [&waiter, &listener, &watch] {
        client.says("warning: disconnected");
    }
    cluster.nodes[0].start();
    watch.says("connected to the cluster again");
    holder.process.signal(Signal::INT);
    watch.says("delete job/");
    waiter.says("leader second");
    listener.says("leader second");
}

#[test]
fn a_wait_that_ends_blames_the_holder_only_if_the_cluster_names_one() {
    let mut cluster = Cluster::start(1);
    let holder = Running::command(&cluster, "elect job first --ttl=600");
    holder.says("leader first");
    // With this TTL, no renewal reveals the outage.
    let flags = "--ttl=600 --detailed-exit-codes --timeout=2s";
    for wait in ["0", "100ms"] {
        assert_eq!(
            Running::command(&cluster, &format!("lock job {flags} --wait={wait} -- true")).code(),
            Some(7)
        );
    }
    let mut waiters =
        [format!("lock job {flags} --wait=8s -- true"), format!("elect job second {flags} --wait=8s")]
            .map(|line| Running::command(&cluster, &line));
    for waiter in &waiters {
        waiter.says("waiting for");
    }
    cluster.nodes[0].kill();
    for waiter in &mut waiters {
        assert_eq!(waiter.code(), Some(8), "{}", waiter.said());
    }
}

#[test]
fn a_wait_that_ends_takes_a_lock_that_was_released_while_its_member_hung() {
    let cluster = Cluster::start(3);
    let holder = Running::command(&cluster, "elect job first --ttl=600");
    holder.says("leader first");
    let hanging = (cluster.leader() + 1) % 3;
    let mut endpoints = cluster.addresses();
    endpoints.swap(0, hanging);
    let flags = format!("--ttl=600 --wait=5s --endpoints={}", endpoints.join(","));
    let mut waiter = Running::command(&cluster, &format!("lock job {flags} -- echo ran"));
    waiter.says("waiting for");
    cluster.nodes[hanging].signal(Signal::STOP);
    holder.process.signal(Signal::INT);
    assert!(waiter.code() == Some(0) && waiter.said().contains("ran\n"), "{}", waiter.said());
}

#[test]
fn a_new_cluster_at_the_same_address_ends_a_watch_and_refills_a_cache() {
    let mut cluster = Cluster::start(1);
    let _holder = Running::command(&cluster, "elect job first --ttl=600");
    let [listener, mut watch] =
        ["elect job --listen", "watch --since=1"].map(|line| Running::command(&cluster, line));
    watch.says("first");
    listener.says("first");
    cluster.nodes[0].kill_and_empty();
    cluster.nodes[0].start();
    assert!(watch.code() == Some(1) && watch.said().contains("another cluster"), "{}", watch.said());
    until("the listener starts over", || {
        listener.said().rsplit("first").next()?.contains("\nno leader").then_some(())
    });
}

#[test]
fn a_lock_is_renewed_through_a_failover_while_its_command_has_filled_standard_error() {
    let mut cluster = Cluster::start(3);
    let (hung, mut endpoints) = (cluster.other(cluster.leader()), cluster.addresses());
    endpoints.swap(0, hung);
    let mut command = program(&[], cluster.directory.path());
    command.args([
        "lock",
        "job",
        "--endpoints",
        &endpoints.join(","),
        "--",
        "sh",
        "-c",
        "touch runs; exec yes >&2",
    ]);
    let _holder = Process::start(command.stderr(std::process::Stdio::piped()));
    until("the command runs", || cluster.directory.path().join("runs").exists().then_some(()));
    cluster.nodes[hung].pause();
    let rival =
        ["lock", "job", "--wait=25s", "--detailed-exit-codes", "--endpoints", &endpoints[1], "--", "true"];
    assert_eq!(program(&[], cluster.directory.path()).args(rival).output().unwrap().status.code(), Some(7));
}
