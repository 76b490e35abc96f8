//! The archiver and a backup behind an address that always leads to the same member, as a Service with `trafficDistribution` does.

use std::time::Duration;

use kuberaft_chaos::RelayMode;

use super::archive::{archived, start_archiver_at};
use crate::harness::{Cluster, Relayed, program, succeed, until};

#[test]
fn the_archiver_fetches_from_another_member_what_its_own_no_longer_has() {
    let flags = [
        "--log-retention-bytes=256MiB",
        "--trailing-entries=10",
        "--replace-after=1s",
        "--checkpoint-interval=200ms",
    ];
    let mut cluster = Cluster::start_with(3, &flags);
    let near = cluster.other(cluster.leader());
    let far = cluster.other(near);
    let start = |cluster: &Cluster| {
        start_archiver_at(
            program(&[], cluster.directory.path()),
            cluster,
            &cluster.addresses()[near],
            &["--to=archive"],
        )
    };
    let mut archiver = start(&cluster);
    archived(&cluster, cluster.nodes[far].put("first", "v").unwrap().revision.0, &[]);
    archiver.terminate();

    let missed: Vec<_> =
        (0..100).map(|key| cluster.nodes[far].put(&key.to_string(), "v").unwrap().revision.0).collect();
    cluster.nodes[near].kill_and_empty();
    cluster.nodes[near].start();
    cluster.ready();
    let _archiver = start(&cluster);
    archived(&cluster, missed[99], &[]);
    let within = missed[50].to_string();
    succeed(
        cluster.directory.path(),
        &["snapshot", "restore", "archive", "--name=new", "--data-dir=new", "--to-revision", &within],
    );
}

#[test]
fn a_backup_and_the_archive_come_from_another_member_if_their_own_is_cut_off() {
    let relayed = Relayed::start(Duration::ZERO, &[]);
    let cluster = &relayed.cluster;
    let near = cluster.other(cluster.leader());
    for other in (0..3).filter(|other| *other != near) {
        relayed.set(near, other, RelayMode::Silent);
        relayed.set(other, near, RelayMode::Silent);
    }
    let revision =
        until("a write succeeds", || cluster.nodes[cluster.other(near)].put("k", "v").ok()).revision;
    let saved = succeed(
        cluster.directory.path(),
        &["snapshot", "save", "backup", "--endpoints", &cluster.addresses()[near]],
    );
    assert_eq!(serde_json::from_str::<serde_json::Value>(&saved).unwrap()["revision"], revision.0);

    let command = program(&[], cluster.directory.path());
    let _archiver =
        start_archiver_at(command, cluster, &cluster.addresses()[near], &["--to=archive", "--timeout=2s"]);
    archived(cluster, revision.0, &[]);
}
