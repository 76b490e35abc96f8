//! A member starts with an empty disk, or with an earlier copy of its own.

use std::fs;
use std::path::PathBuf;

use kuberaft_client::client::Consistency;

use crate::harness::{Cluster, Node, copy, succeed, until};

const QUICKLY_REPLACED: &str = "--replace-after=2s";

/// Stops a node and copies its directory.
fn take_copy(node: &mut Node) -> PathBuf {
    node.kill();
    let path = node.data().with_extension("copy");
    copy(&node.data(), &path);
    path
}

fn put_back(node: &mut Node, copy: PathBuf) {
    node.kill_and_empty();
    fs::rename(copy, node.data()).unwrap();
}

fn write(node: &Node, key: &str) {
    until(format!("node {} takes {key}", node.name), || node.put(key, "v").ok());
}

fn holds(node: &Node, key: &str) -> bool {
    until(format!("node {} serves", node.name), || node.get(key, Consistency::Linearizable).ok()).is_some()
}

fn lead(cluster: &Cluster, at: usize) {
    until(format!("node {} leads", cluster.nodes[at].name), || {
        cluster.command(&["transfer-leader", "--to", &cluster.nodes[at].name]);
        (cluster.leader() == at).then_some(())
    });
}

/// Without repairs, the node stops with the reason. With them, it sets its data aside and rejoins.
fn check_stops_and_rejoins(cluster: &mut Cluster, at: usize) {
    let node = &mut cluster.nodes[at];
    let before = node.log().len();
    node.flags.push("--auto-repair=false".into());
    node.start();
    assert_eq!(node.ended().code(), Some(3));
    let log = node.log().split_off(before);
    assert!(log.contains("is an earlier copy") && log.contains("move the directory aside"), "{log}");
    node.flags.pop();
    node.start();
    assert!(holds(node, "later"));
    assert!(node.data().join("data.damaged").is_dir());
}

#[test]
fn a_follower_or_a_leader_that_goes_back_past_an_election_stops() {
    for (first, second) in [(0, 1), (2, 0), (0, 2)] {
        let mut cluster = Cluster::start_with(3, &[QUICKLY_REPLACED]);
        lead(&cluster, first);
        let copy = take_copy(&mut cluster.nodes[2]);
        cluster.nodes[2].start();
        cluster.ready();
        lead(&cluster, second);
        write(&cluster.nodes[0], "later");
        assert!(holds(&cluster.nodes[2], "later"));
        put_back(&mut cluster.nodes[2], copy);
        check_stops_and_rejoins(&mut cluster, 2);
    }
}

#[test]
fn a_member_that_goes_back_to_before_it_joined_stops() {
    let mut cluster = Cluster::prepare(3, &[QUICKLY_REPLACED]);
    cluster.nodes[2].start();
    cluster.nodes[2].gives_reason("waiting for 1, 2 to respond");
    let copy = take_copy(&mut cluster.nodes[2]);
    cluster.start_all();
    write(&cluster.nodes[0], "later");
    assert!(holds(&cluster.nodes[2], "later"));
    put_back(&mut cluster.nodes[2], copy);
    check_stops_and_rejoins(&mut cluster, 2);
}

#[test]
fn a_majority_that_goes_back_elects_the_member_that_did_not() {
    let mut cluster = Cluster::start(3);
    let copies = [1, 2].map(|at| (at, take_copy(&mut cluster.nodes[at])));
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    // The second write records in the log that the first is committed.
    for key in ["later", "last"] {
        write(&cluster.nodes[0], key);
    }
    for (at, copy) in copies {
        put_back(&mut cluster.nodes[at], copy);
    }
    // It forgets what the others promised, and would be the last to start an election.
    cluster.nodes[0].flags.push("--election-timeout=3s".into());
    cluster.nodes[0].restart();
    cluster.nodes[0].gives_reason("no leader");
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        assert!(holds(node, "later"), "node {}", node.name);
    }
}

#[test]
fn a_member_whose_majority_went_back_and_wrote_on_stops_and_keeps_its_data() {
    let mut cluster = Cluster::start(3);
    let copies = [0, 1].map(|at| (at, take_copy(&mut cluster.nodes[at])));
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    // The majority will be in an earlier term, like a leader that was deposed.
    for at in [0, 1, 2, 0, 1, 2, 0, 1] {
        lead(&cluster, at);
    }
    for key in ["only", "last"] {
        write(&cluster.nodes[2], key);
    }
    cluster.nodes[2].stop();
    for (at, copy) in copies {
        put_back(&mut cluster.nodes[at], copy);
    }
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    for number in 0..30 {
        write(&cluster.nodes[0], &format!("other-{number}"));
    }

    cluster.nodes[2].start();
    assert_eq!(cluster.nodes[2].ended().code(), Some(5));
    assert!(cluster.nodes[2].log().contains("may hold the only copy of later writes"));
    assert!(!holds(&cluster.nodes[0], "only"));

    // It needs no witness to stop again.
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    let node = &mut cluster.nodes[2];
    node.start();
    assert_eq!(node.ended().code(), Some(5));
    succeed(node.home(), &["recover", &format!("--data-dir={}", node.data().display()), "--yes", "--force"]);
    node.start();
    assert!(holds(node, "only"));
}

/// One node that lists only itself, and holds a key.
fn founded() -> Cluster {
    let cluster = Cluster::start_with(1, &[QUICKLY_REPLACED, "--admit=anyone"]);
    write(&cluster.nodes[0], "first");
    cluster
}

fn grow(cluster: &mut Cluster) {
    for _ in 0..2 {
        let at = cluster.prepare_later(&[0], &["--join=auto", QUICKLY_REPLACED]);
        cluster.nodes[at].start();
    }
    cluster.settled(&["1", "2", "3"]);
    write(&cluster.nodes[1], "later");
    assert!(holds(&cluster.nodes[2], "later"));
}

/// The founder starts while the others are down, so it takes a write on its own. Then they return.
fn check_founder_makes_way(mut cluster: Cluster) {
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    write(&cluster.nodes[0], "alone");
    cluster.nodes[1].start();
    let aside = cluster.nodes[0].data().join("data.displaced");
    until("the founder sets its data aside", || aside.is_dir().then_some(()));

    // It founds nothing again, although its flags still name nobody else.
    cluster.nodes[1].kill();
    cluster.nodes[0].restart();
    cluster.nodes[0].gives_reason("waiting for 2, 3 to respond");
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        assert!(holds(node, "first") && holds(node, "later") && !holds(node, "alone"), "node {}", node.name);
    }
    cluster.settled(&["1", "2", "3"]);

    // What it acknowledged can be read from the data that was set aside.
    let mut rescue = Cluster::prepare(1, &[]);
    copy(&aside, &rescue.nodes[0].data().join("data"));
    rescue.nodes[0].start();
    assert!(holds(&rescue.nodes[0], "alone"));
}

#[test]
fn a_wiped_founder_makes_way_for_its_cluster_and_keeps_what_it_acknowledged() {
    let mut cluster = founded();
    grow(&mut cluster);
    cluster.nodes[0].kill_and_empty();
    check_founder_makes_way(cluster);
}

#[test]
fn a_founder_that_goes_back_to_when_it_was_alone_makes_way_for_its_cluster() {
    let mut cluster = founded();
    let copy = take_copy(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    grow(&mut cluster);
    put_back(&mut cluster.nodes[0], copy);
    check_founder_makes_way(cluster);
}

#[test]
fn a_sole_voter_that_went_back_and_can_ask_a_member_never_serves_on_its_own() {
    let mut cluster = founded();
    let copy = take_copy(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    grow(&mut cluster);
    put_back(&mut cluster.nodes[0], copy);
    let second = format!(",2/{}", cluster.nodes[1].peer.address());
    cluster.nodes[0].flags[3].push_str(&second);
    cluster.nodes[0].start();
    assert!(holds(&cluster.nodes[0], "later"), "its first response is the cluster's");
    assert!(cluster.nodes[0].data().join("data.displaced").is_dir());
}
