//! Disks that fill up: what is acknowledged stays, reads continue, and everything comes back with the space.

use kuberaft_client::client::{ClientError, Consistency};
use serde_json::{Value, json};

use crate::harness::{Cluster, Load, Node, Plan, SmallDisk, report, until};

const DISK_BYTES: u64 = 256 << 20;
const RESERVE_BYTES: u64 = 96 << 20;
const BALLAST_BYTES: u64 = RESERVE_BYTES / 2;
const FLAGS: [&str; 3] = ["--log-segment-bytes=4MiB", "--disk-reserve=96MiB", "--checkpoint-interval=200ms"];

/// Nodes on small disks of their own that are ready for them to fill up. `None` where there are no such disks.
fn on_small_disks(size: usize) -> Option<(Cluster, Vec<SmallDisk>)> {
    let mut cluster = Cluster::prepare(size, &FLAGS);
    let disks: Option<Vec<_>> =
        cluster.nodes.iter_mut().map(|node| SmallDisk::hold(node, DISK_BYTES)).collect();
    let disks = disks?;
    cluster.start_all();
    disks.iter().for_each(has_ballast);
    Some((cluster, disks))
}

fn refuses_writes(node: &Node) {
    until(format!("node {} takes no writes for lack of space", node.name), || match node.put("more", "x") {
        Err(ClientError::Problem(problem)) if problem.code == "no_space" => Some(()),
        _ => None,
    });
}

fn takes_writes(node: &Node) {
    until(format!("node {} takes writes again", node.name), || node.put("more", "x").ok());
}

fn serves_reads(node: &Node) {
    until(format!("node {} serves reads", node.name), || {
        node.get("shared/0", Consistency::Linearizable).ok()
    });
}

fn has_ballast(disk: &SmallDisk) {
    until("the ballast is there", || {
        std::fs::metadata(disk.path("ballast")).ok().filter(|found| found.len() == BALLAST_BYTES)
    });
}

#[test]
fn a_node_starts_on_a_full_disk_serves_reads_and_takes_writes_once_there_is_space() {
    let Some((mut cluster, disks)) = on_small_disks(1) else { return };
    let disk = &disks[0];
    let load = Load::start(&Plan { value_bytes: 1000, ..Plan::new(&cluster) });
    load.progress(1000);
    disk.fill_but(0);
    refuses_writes(&cluster.nodes[0]);
    let mut history = load.stop();
    let node = &mut cluster.nodes[0];
    serves_reads(node);

    for _ in 0..3 {
        node.restart();
        serves_reads(node);
        refuses_writes(node);
    }
    report(format!("{} bytes are left of the ballast after three starts on a full disk", disk.free_bytes()));
    assert!(!disk.path("ballast").exists());
    history.read_back([&*node]);

    disk.free();
    takes_writes(node);
    has_ballast(disk);
    history.check(&cluster.nodes);
}

#[test]
fn a_start_that_finds_no_space_at_all_waits_for_some() {
    let Some((mut cluster, disks)) = on_small_disks(1) else { return };
    let disk = &disks[0];
    let load = Load::start(&Plan::new(&cluster));
    load.progress(300);
    let history = load.stop();
    let node = &mut cluster.nodes[0];
    node.kill();
    std::fs::remove_file(disk.path("ballast")).unwrap();
    disk.fill_but(0);

    node.start();
    let reason = node.gives_reason("waiting for disk space");
    assert!(reason.contains("0 bytes are free"), "{reason}");
    assert!(node.has_ended().is_none());
    disk.free();
    takes_writes(node);
    history.check(&cluster.nodes);
}

#[test]
fn a_leader_below_its_reserve_hands_over_and_takes_part_again_once_there_is_space() {
    let Some((mut cluster, disks)) = on_small_disks(3) else { return };
    let load = Load::start(&Plan::new(&cluster));
    load.progress(300);
    let full = cluster.leader();
    disks[full].fill_but(RESERVE_BYTES / 2);
    let next = until("another node leads", || Some(cluster.leader()).filter(|leader| *leader != full));
    load.progress(300);
    assert_ne!(cluster.leader(), full, "a node without space stays out of elections");

    // What it missed comes once there is space, also over a restart with none.
    disks[full].fill_but(0);
    cluster.nodes[full].restart();
    let node = &cluster.nodes[full];
    until("it serves what it has", || node.get("shared/0", Consistency::Stale).ok());
    load.progress(300);
    disks[full].free();
    let applied = cluster.nodes[next].status().unwrap().applied_index;
    until("it has caught up", || node.status().filter(|status| status.applied_index >= applied));
    load.stop().check(&cluster.nodes);
}

#[test]
fn a_lease_loses_no_time_while_a_low_disk_refuses_logged_renewals() {
    let Some((cluster, disks)) = on_small_disks(1) else { return };
    let node = &cluster.nodes[0];
    let (active, idle) = (json!({"ID": 6, "TTL": 600}), json!({"ID": 7, "TTL": 24}));
    for lease in [&active, &idle] {
        assert_eq!(node.call_etcd("lease/grant", lease).0, 200);
    }
    let remaining = || {
        let (_, body) = node.call_etcd("lease/timetolive", &idle);
        serde_json::from_str::<Value>(&body).unwrap()["TTL"].as_str().unwrap().parse::<u64>().unwrap()
    };
    until("half of its time is over", || (remaining() < 11).then_some(()));
    disks[0].fill_but(RESERVE_BYTES / 2);
    refuses_writes(node);
    assert!(node.call_etcd("lease/keepalive", &idle).1.contains("error"));
    assert!(node.call_etcd("lease/keepalive", &active).1.contains(r#""TTL":"600""#));

    let before = remaining();
    // However much longer this takes, none of it may count.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(remaining() + 1 >= before, "{} of {before} seconds are left", remaining());
    disks[0].free();
    until("its time runs again", || (remaining() + 1 < before).then_some(()));
}
