//! Lost members return with their data after a recovery or a restore: they stop, and the new cluster stays.

use std::fs;
use std::process::Stdio;

use kuberaft_client::client::Consistency;

use crate::harness::{Cluster, Node, Process, copy, program, succeed, until};

/// Three members that all hold `color=old`.
fn written() -> Cluster {
    let cluster = Cluster::start(3);
    cluster.nodes[0].put("color", "old").unwrap();
    for node in &cluster.nodes {
        check_color(node, "old");
    }
    cluster
}

fn check_color(node: &Node, expected: &str) {
    let found =
        until(format!("node {} serves", node.name), || node.get("color", Consistency::Linearizable).ok());
    assert_eq!(found.unwrap().value, expected);
}

/// With `--force`, since a member that is alone needs no recovery.
fn recover(node: &mut Node) {
    node.kill();
    succeed(node.home(), &["recover", "--data-dir", node.data().to_str().unwrap(), "--yes", "--force"]);
    node.start();
    node.ready();
}

fn write_new(node: &Node) {
    until("the survivor takes a write", || node.put("color", "new").ok());
}

/// Starts the nodes together, so that they could form a quorum. Each stops before it has served anybody.
fn check_stop(nodes: &mut [Node]) {
    let before: Vec<usize> = nodes.iter().map(|node| node.log().len()).collect();
    nodes.iter_mut().for_each(Node::start);
    for (node, before) in nodes.iter_mut().zip(before) {
        assert_eq!(node.ended().code(), Some(5), "node {}", node.name);
        let log = node.log().split_off(before);
        assert!(
            log.contains("which was replaced by cluster") && log.contains("move the directory aside"),
            "{log}"
        );
        assert!(!log.contains("ready to serve"), "{log}");
        assert!(node.data().join("data/wal").is_dir());
    }
}

fn move_aside(node: &Node) {
    fs::rename(node.data(), node.data().with_extension("aside")).unwrap();
}

#[test]
fn old_members_stop_for_a_forced_cluster() {
    let mut cluster = written();
    cluster.nodes.iter_mut().for_each(Node::kill);
    let url = |node: &Node| format!("http://{}", node.peer.address());
    let members: Vec<_> = cluster.nodes.iter().map(|node| format!("{}={}", node.name, url(node))).collect();
    let survivor = &cluster.nodes[0];
    let mut command = program(&[], survivor.home());
    command.args(["etcd", "--name=1", "--force-new-cluster"]).arg("--data-dir").arg(survivor.data());
    command.arg(format!("--initial-cluster={}", members.join(",")));
    command.args(
        ["listen-peer", "initial-advertise-peer"].map(|flag| format!("--{flag}-urls={}", url(survivor))),
    );
    let client = survivor.client.address();
    command.args(["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=http://{client}")));
    let mut forced = Process::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
    write_new(survivor);

    check_stop(&mut cluster.nodes[1..]);
    check_color(&cluster.nodes[0], "new");
    assert_eq!(forced.has_ended(), None);
}

#[test]
fn old_members_stop_for_a_cluster_that_was_recovered_twice_and_stay_stopped_while_it_is_down() {
    let mut cluster = written();
    cluster.nodes.iter_mut().for_each(Node::kill);
    recover(&mut cluster.nodes[0]);
    write_new(&cluster.nodes[0]);
    recover(&mut cluster.nodes[0]);
    check_stop(&mut cluster.nodes[1..]);
    cluster.nodes[0].kill();
    check_stop(&mut cluster.nodes[1..]);

    // As the message says.
    cluster.nodes[1..].iter().for_each(move_aside);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.settled(&["1", "2", "3"]);
    check_color(&cluster.nodes[2], "new");
}

#[test]
fn old_members_that_already_serve_stop_when_the_restored_cluster_starts_and_can_be_returned_to() {
    let mut cluster = written();
    let backup = cluster.directory.path().join("backup");
    cluster.insist(&["snapshot", "save", backup.to_str().unwrap()], &[]);
    cluster.nodes[0].kill();
    move_aside(&cluster.nodes[0]);
    until("the old majority serves", || cluster.nodes[1].put("color", "later").ok());
    let data = cluster.nodes[0].data();
    let restore = ["snapshot", "restore", "backup", "--data-dir", data.to_str().unwrap(), "--name", "1"];
    succeed(cluster.directory.path(), &restore);
    cluster.nodes[0].start();
    for node in &mut cluster.nodes[1..] {
        assert_eq!(node.ended().code(), Some(5));
    }
    cluster.nodes[0].ready();
    check_color(&cluster.nodes[0], "old");

    // The restore was a mistake.
    cluster.nodes[0].kill();
    for node in &mut cluster.nodes[1..] {
        assert!(node.log().contains("data/superseded"), "{}", node.log());
        fs::remove_file(node.data().join("data/superseded")).unwrap();
        node.start();
    }
    check_color(&cluster.nodes[2], "later");
}

#[test]
fn old_members_stop_for_a_member_that_joined_the_recovered_cluster_later() {
    let mut cluster = written();
    cluster.nodes.iter_mut().for_each(Node::kill);
    let before_recovery = cluster.directory.path().join("before-recovery");
    copy(&cluster.nodes[0].data(), &before_recovery);
    recover(&mut cluster.nodes[0]);
    move_aside(&cluster.nodes[1]);
    cluster.nodes[1].start();
    cluster.settled(&["1", "2"]);
    check_color(&cluster.nodes[1], "old");

    // The survivor's volume goes back, too. Node 2 is all that is left of the new cluster.
    cluster.nodes[0].kill_and_empty();
    copy(&before_recovery, &cluster.nodes[0].data());
    check_stop(&mut cluster.nodes[2..]);
    check_stop(&mut cluster.nodes[..1]);
    assert_eq!(cluster.nodes[1].has_ended(), None);
}

#[test]
fn a_member_does_not_give_way_to_a_cluster_that_only_occupies_its_addresses() {
    let mut cluster = written();
    cluster.nodes.iter_mut().for_each(Node::kill);
    let list =
        format!("--raft_cluster=2/{},3/{}", cluster.nodes[1].peer.address(), cluster.nodes[2].peer.address());
    for node in &mut cluster.nodes[1..] {
        move_aside(node);
        node.flags[3].clone_from(&list);
        node.start();
    }
    cluster.ready();
    cluster.nodes[0].start();
    cluster.nodes[0].gives_reason("which is not its successor");

    for node in &mut cluster.nodes[1..] {
        node.kill_and_empty();
        fs::rename(node.data().with_extension("aside"), node.data()).unwrap();
    }
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.ready();
    check_color(&cluster.nodes[0], "old");
}

#[test]
fn old_members_stop_for_a_successor_with_authentication_that_lists_only_itself() {
    let mut cluster = written();
    super::access::declare_tenants(&cluster);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let survivor = &mut cluster.nodes[0];
    survivor.flags.retain(|flag| !flag.starts_with("--raft_cluster"));
    recover(survivor);
    check_stop(&mut cluster.nodes[1..]);
}
