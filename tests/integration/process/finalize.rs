//! The rollback window, with the feature level for tests as the new version.

use serde_json::Value;

use crate::harness::{Cluster, Node, fail, succeed, until};

const OLD: &str = "--feature-level=7";
const NEW: &str = "--feature-level=1000";

fn switch(node: &mut Node, flags: &[&str]) {
    node.flags.retain(|flag| !flag.starts_with("--feature-level") && !flag.starts_with("--finalize-after"));
    node.flags.extend(flags.iter().map(ToString::to_string));
    node.stop();
    node.start();
}

fn roll(cluster: &mut Cluster, flags: &[&str]) {
    for at in 0..cluster.nodes.len() {
        switch(&mut cluster.nodes[at], flags);
        cluster.ready();
    }
}

/// Waits until the status of every member says so, and compares the metric and the command with it.
fn all_say(cluster: &Cluster, level: u64, part: &str) {
    for node in &cluster.nodes {
        let status = until(format!("a status says {part:?}"), || {
            let status: Value = serde_json::from_str(&node.fetch("/v1/status").1).unwrap();
            status["rollback"]["summary"].as_str()?.contains(part).then_some(status)
        });
        assert_eq!(status["cluster_feature_level"], level);
        assert_eq!(status["rollback"]["possible"], level == 7);
        assert_eq!(node.metric("kuberaft_rollback_possible"), Some(u8::from(level == 7)));
    }
    until("the command says so", || {
        String::from_utf8(cluster.command(&["status"]).stdout).unwrap().contains(part).then_some(())
    });
}

fn finalize_is_refused(cluster: &Cluster, why: &str) {
    until(format!("it is refused with {why:?}"), || {
        let output = cluster.command(&["member", "finalize-upgrade"]);
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap().contains(why).then_some(())
    });
}

/// When the member's own window began.
fn window_start(node: &Node) -> u64 {
    until("the window is stored", || {
        let notes: Value =
            serde_json::from_slice(&std::fs::read(node.data().join("data/notes")).ok()?).unwrap();
        notes["notes"]["window"]["running"]["since_unix_ms"].as_u64()
    })
}

#[test]
fn an_upgrade_can_be_rolled_back_until_an_administrator_finalizes_it() {
    let mut cluster = Cluster::start_with(3, &[OLD, "--replace-after=2s"]);
    switch(&mut cluster.nodes[0], &[NEW]);
    cluster.ready();
    finalize_is_refused(&cluster, "upgrade all members first");
    roll(&mut cluster, &[NEW]);
    all_say(&cluster, 7, "possible for another 23 hours");
    cluster.insist(&["put", "key", "meanwhile"], &[]);

    let began = window_start(&cluster.nodes[0]);
    roll(&mut cluster, &[NEW]);
    cluster.nodes[2].kill_and_empty();
    finalize_is_refused(&cluster, "member 3 is not responding");
    cluster.nodes[2].start();
    cluster.ready();
    all_say(&cluster, 7, "possible for another 23 hours");
    assert_eq!(window_start(&cluster.nodes[0]), began);

    roll(&mut cluster, &[OLD]);
    roll(&mut cluster, &[NEW, "--finalize-after=manual"]);
    all_say(&cluster, 7, "until an administrator finalizes");
    until("the window has begun anew", || (window_start(&cluster.nodes[0]) > began).then_some(()));

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    cluster.nodes[0].gives_reason("no leader is known");
    assert!(cluster.nodes[0].fetch("/v1/status").1.contains("unless the upgrade was finalized"));
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.ready();
    all_say(&cluster, 7, "until an administrator finalizes");

    let follower = cluster.other(cluster.leader());
    let address = cluster.nodes[follower].client.address();
    for _ in 0..2 {
        succeed(cluster.directory.path(), &["member", "finalize-upgrade", "--endpoints", &address]);
    }
    all_say(&cluster, 1000, "is not possible");
    switch(&mut cluster.nodes[follower], &[OLD]);
    assert_eq!(cluster.nodes[follower].ended().code(), Some(5));
    assert_eq!(cluster.nodes[cluster.leader()].fetch("/get?key=key"), (200, "meanwhile".into()));
}

#[test]
fn released_levels_rise_at_once_and_new_ones_when_the_time_is_up() {
    let mut cluster = Cluster::start_with(3, &["--feature-level=3"]);
    roll(&mut cluster, &[NEW]);
    all_say(&cluster, 7, "level 11 is possible for another 23 hours");
    roll(&mut cluster, &[NEW, "--finalize-after=1s"]);
    all_say(&cluster, 1000, "is not possible");
}

#[test]
fn a_new_cluster_starts_at_the_highest_level_and_its_status_says_nothing_of_a_rollback() {
    let mut cluster = Cluster::start_with(1, &[NEW, "--finalize-after=manual"]);
    for _ in 0..2 {
        let status = until("the level has risen", || {
            let status: Value = serde_json::from_str(&cluster.nodes[0].fetch("/v1/status").1).unwrap();
            (status["rollback"]["possible"] == false).then_some(status)
        });
        assert_eq!(status["cluster_feature_level"], 1000);
        assert_eq!(cluster.nodes[0].metric("kuberaft_rollback_possible"), Some(0));
        let table = String::from_utf8(cluster.command(&["status", "-o", "table"]).stdout).unwrap();
        assert!(table.contains("Revision") && !table.contains("rollback"), "{table}");
        cluster.nodes[0].restart();
        cluster.ready();
    }
}

#[test]
fn a_damaged_time_does_not_close_the_window() {
    let mut cluster = Cluster::start_with(1, &[OLD]);
    roll(&mut cluster, &[NEW]);
    let node = &mut cluster.nodes[0];
    let began = window_start(node).to_string();
    node.stop();
    let path = node.data().join("data/notes");
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace(&began, "1")).unwrap();
    node.start();
    node.ready();
    all_say(&cluster, 7, "possible for another 23 hours");
}

#[test]
fn a_backup_of_a_later_version_is_not_restored() {
    let cluster = Cluster::start_with(1, &[NEW]);
    let directory = cluster.directory.path();
    cluster.insist(&["snapshot", "save", "backup"], &[]);
    let mut bytes = std::fs::read(directory.join("backup")).unwrap();
    let at = bytes.windows(11).position(|text| text == b"level\":1000").unwrap();
    bytes[at + 10] = b'1';
    std::fs::write(directory.join("backup"), bytes).unwrap();
    let told = fail(directory, &["snapshot", "restore", "backup", "--name=1", "--data-dir=new"], 1);
    assert!(told.contains("needs feature level 1001"), "{told}");
    assert!(!directory.join("new/data").exists());
}
