//! A running cluster of the last release is upgraded and rolled back member by member, under load. `scripts/released` builds that release.

use std::env;
use std::process::Command;

use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_types::FeatureLevel;

use super::access::{check_tenants, declare_tenants};
use super::archive::{archived, archiver, start_archiver_at};
use super::archive_faults::{now, restored, until_restored};
use super::released::{converge, request};
use crate::harness::{Cluster, Load, Plan, noise, until};

/// Writes that must be acknowledged in each mixture of versions.
const WRITES: u64 = 300;

/// Starts three nodes of the release in `KUBERAFT_RELEASED`. Clearing a node's `wrapper` upgrades it at its next start.
fn start_released(flags: &[&str]) -> Cluster {
    let released = env::var("KUBERAFT_RELEASED").expect("set KUBERAFT_RELEASED=$(scripts/released COMMIT)");
    let released = std::path::absolute(released).unwrap().display().to_string();
    let mut cluster = Cluster::prepare(3, flags);
    for node in &mut cluster.nodes {
        // The shell drops the path of the current program, and runs the old one with its arguments.
        node.wrapper = ["sh", "-c", r#"shift; exec "$0" "$@""#, &released].map(str::to_owned).into();
    }
    cluster.start_all();
    cluster
}

/// Leases that the Rust client renews at any member.
struct Holders {
    sessions: Vec<kuberaft_client::store::Session>,
    _runtime: tokio::runtime::Runtime,
}

impl Holders {
    fn start(cluster: &Cluster) -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let sessions = (0..12).map(|number| {
            runtime.block_on(async {
                let mut endpoints = cluster.addresses();
                endpoints.rotate_left(number % 3);
                let store = kuberaft_client::Store::connect(endpoints).await.unwrap();
                store.session(std::time::Duration::from_secs(6)).await.unwrap()
            })
        });
        Self { sessions: sessions.collect(), _runtime: runtime }
    }

    /// Waits until a lease that nobody renews has ended, and checks that none of the others has.
    fn check(self, cluster: &Cluster) {
        assert_eq!(request(&cluster.nodes[0], "PUT", "abandoned?ttl=8s", "", "").0, 200);
        until("the abandoned lease ends", || {
            (cluster.nodes[0].fetch("/v1/kv/abandoned").0 == 404).then_some(())
        });
        for session in &self.sessions {
            assert_eq!(cluster.nodes[0].fetch(&format!("/v1/leases/{}", session.lease())).0, 200);
        }
    }
}

fn until_level(cluster: &Cluster, expected: FeatureLevel) {
    until("the cluster has the level of its members", || {
        let levels =
            cluster.nodes.iter().map(|node| node.status().map(|status| status.cluster_feature_level));
        levels.into_iter().all(|level| level == Some(expected)).then_some(())
    });
}

#[test]
#[ignore = "needs the build of a release; scripts/test --long runs it"]
fn a_cluster_of_a_release_is_upgraded_member_by_member_under_load() {
    let mut cluster = start_released(&[]);
    let released_level = cluster.nodes[0].status().unwrap().feature_level;
    let leased = |cluster: &Cluster| {
        request(&cluster.nodes[0], "PUT", "leased?ttl=3600s", "Idempotency-Key: once\r\n", "alive")
    };
    let first = leased(&cluster);
    assert_eq!(first.0, 200, "{first:?}");
    let before = cluster.nodes[0].put("large", vec![b'x'; 1 << 20]).unwrap().revision;
    cluster.nodes[0].put("large", "small").unwrap();

    let holders = Holders::start(&cluster);
    let load = Load::start(&Plan::new(&cluster));
    load.progress(WRITES);
    for at in 0..3 {
        let level = cluster.nodes[at].status().unwrap().cluster_feature_level;
        assert_eq!(level, released_level, "a member still runs the old program");
        cluster.nodes[at].stop();
        load.progress(WRITES);
        cluster.nodes[at].wrapper.clear();
        cluster.nodes[at].start();
        cluster.ready();
        // Both versions lead while the other one follows.
        for name in [cluster.nodes[at].name.clone(), cluster.nodes[2].name.clone()] {
            cluster.insist(&["transfer-leader", "--to", &name], &["already"]);
            load.progress(WRITES);
        }
    }
    cluster.insist(&["member", "finalize-upgrade"], &[]);
    until_level(&cluster, FEATURE_LEVEL);
    load.progress(WRITES);
    load.stop().check(&cluster.nodes);
    holders.check(&cluster);

    assert_eq!(leased(&cluster), first, "the outcome is remembered");
    for node in &cluster.nodes {
        assert!(node.fetch("/v1/leases").1.contains("3600"));
        assert_eq!(node.fetch(&format!("/v1/kv/large?revision={before}")).1.len(), 1 << 20);
    }
    converge(&cluster);
    declare_tenants(&cluster);
    check_tenants(&cluster);
}

#[test]
#[ignore = "needs the build of the last release; scripts/test --long runs it"]
fn a_rollback_under_load_keeps_every_write_and_its_outcome() {
    let mut cluster = start_released(&[]);
    let released_level = cluster.nodes[0].status().unwrap().feature_level;
    until_level(&cluster, released_level);
    let wrapper = cluster.nodes[0].wrapper.clone();
    let holders = Holders::start(&cluster);
    let load = Load::start(&Plan::new(&cluster));
    // Each member leads after its restart, so each version leads the other.
    let replace_all = |cluster: &mut Cluster, wrapper: &[String]| {
        for at in 0..3 {
            cluster.nodes[at].stop();
            cluster.nodes[at].wrapper = wrapper.to_vec();
            cluster.nodes[at].start();
            cluster.ready();
            cluster.insist(&["transfer-leader", "--to", &cluster.nodes[at].name], &["already"]);
            load.progress(WRITES);
        }
    };
    let leased = |cluster: &Cluster| {
        request(&cluster.nodes[2], "PUT", "leased?ttl=3600s", "Idempotency-Key: once\r\n", "alive")
    };
    let levels = |cluster: &Cluster| {
        let statuses = cluster.nodes.iter().map(|node| node.status().unwrap());
        statuses.map(|status| (status.feature_level, status.cluster_feature_level)).collect::<Vec<_>>()
    };

    replace_all(&mut cluster, &[]);
    assert_eq!(levels(&cluster), [(FEATURE_LEVEL, released_level); 3], "the upgrade is not final");
    let first = leased(&cluster);
    assert_eq!(first.0, 200, "{first:?}");

    replace_all(&mut cluster, &wrapper);
    assert_eq!(levels(&cluster), [(released_level, released_level); 3]);
    load.stop().check(&cluster.nodes);
    holders.check(&cluster);
    assert_eq!(leased(&cluster), first, "the outcome is remembered");
    converge(&cluster);
}

/// The digests cover the history, so they differ if the versions apply a deletion or a compaction differently.
#[test]
#[ignore = "needs the build of the last release; scripts/test --long runs it"]
fn the_last_release_and_this_version_reach_equal_states_by_the_log_and_by_snapshots() {
    let mut cluster = start_released(&[
        "--log-segment-bytes=256KiB",
        "--trailing-entries=2",
        "--checkpoint-interval=100ms",
    ]);
    cluster.nodes[0].stop();
    cluster.nodes[0].wrapper.clear();
    cluster.nodes[0].start();
    cluster.ready();
    // Each version leads, and sends a snapshot to the other one.
    for (leader, away) in [(0, 1), (1, 0)] {
        cluster.insist(&["transfer-leader", "--to", &cluster.nodes[leader].name], &["already"]);
        cluster.nodes[away].stop();
        let write = |key: &str, byte: u8| {
            until("a write", || cluster.nodes[leader].put(key, noise(byte.into(), 200_000)).ok()).revision
        };
        let first = write("kept", 0);
        for byte in 1..20 {
            write(["overwritten", "deleted"][usize::from(byte % 2)], byte);
        }
        cluster.insist(&["compact", &(first.0 + 10).to_string()], &["compacted"]);
        for node in [&cluster.nodes[leader], &cluster.nodes[2]] {
            let applied = cluster.nodes[leader].metric::<u64>("kuberaft_raft_applied_index");
            until("a checkpoint", || (node.metric("kuberaft_raft_snapshot_index") >= applied).then_some(()));
        }
        cluster.nodes[away].start();
        converge(&cluster);
        assert!(cluster.nodes[away].metric("kuberaft_raft_snapshots_received_total") >= Some(1_u64));

        cluster.insist(&["del", "deleted"], &["not found"]);
        converge(&cluster);
        let deleted_at = cluster.nodes[leader].status().unwrap().revision;
        cluster.insist(&["compact", &deleted_at.0.to_string()], &["compacted"]);
        converge(&cluster);
    }
}

#[test]
#[ignore = "needs the build of the last release; scripts/test --long runs it"]
fn an_archive_of_the_last_release_is_continued_through_an_upgrade() {
    let mut cluster = start_released(&[]);
    let released_level = cluster.nodes[0].status().unwrap().feature_level;
    until_level(&cluster, released_level);
    let directory = &cluster.directory.path().to_owned();
    let released_archiver = |cluster: &Cluster| {
        let mut command = Command::new(cluster.nodes[0].wrapper.last().unwrap());
        command.current_dir(directory);
        // Only the member that restarts: another one would still know when it first applied each write.
        start_archiver_at(command, cluster, &cluster.addresses()[0], &["--to=archive"])
    };
    // Times are given to the second, so each keeps its distance from the writes.
    let write = |cluster: &Cluster, key: &str| {
        cluster.insist(&["put", key, "v"], &[]);
        let second = jiff::Timestamp::now().as_second() + 2;
        until("that second has passed", || (jiff::Timestamp::now().as_second() > second).then_some(()));
        jiff::Timestamp::from_second(second).unwrap().to_string()
    };
    let mut process = released_archiver(&cluster);
    archived(&cluster, 1, &[]);
    let mut times = vec![(write(&cluster, "a"), "a")];
    archived(&cluster, 2, &[]);
    process.terminate();
    let before_restart = write(&cluster, "b");
    cluster.nodes[0].restart();
    cluster.ready();
    process = released_archiver(&cluster);
    archived(&cluster, 3, &[]);
    process.terminate();

    let _process = archiver(&cluster, &[]);
    for (at, keys) in ["a b c", "a b c d", "a b c d e"].into_iter().enumerate() {
        cluster.nodes[at].stop();
        cluster.nodes[at].wrapper.clear();
        cluster.nodes[at].start();
        cluster.ready();
        times.push((write(&cluster, &keys[keys.len() - 1..]), keys));
        until_restored(directory, &["--to-time", &now()], keys);
    }
    for (time, keys) in times {
        assert_eq!(restored(directory, &["--to-time", &time]), keys);
    }
    assert_eq!(restored(directory, &["--to-time", &before_restart]), "a b");
    assert_eq!(restored(directory, &["--to-revision=3"]), "a b");
}

#[test]
#[ignore = "needs the build of the last release; scripts/test --long runs it"]
fn a_rollback_finds_all_that_was_written_meanwhile_in_the_formats_of_the_last_release() {
    let mut cluster = start_released(&["--replace-after=2s"]);
    let directory = &cluster.directory.path().to_owned();
    let wrapper = cluster.nodes[0].wrapper.clone();
    for at in 0..3 {
        let node = &mut cluster.nodes[at];
        // The new version makes the last directory.
        if at == 2 {
            node.kill_and_empty();
        } else {
            node.stop();
        }
        node.wrapper.clear();
        node.start();
        cluster.ready();
    }
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    let value = "large".repeat(1000);
    cluster.insist(&["put", "meanwhile", &value], &[]);
    archived(&cluster, 2, &[]);
    process.terminate();
    cluster.insist(&["snapshot", "save", "backup"], &[]);

    for at in 0..3 {
        let node = &mut cluster.nodes[at];
        node.stop();
        node.wrapper.clone_from(&wrapper);
        node.start();
        cluster.ready();
        assert_eq!(cluster.nodes[at].fetch("/get?key=meanwhile"), (200, value.clone()));
    }
    converge(&cluster);
    for source in ["backup", "archive"] {
        let mut export = Command::new(wrapper.last().unwrap());
        let output = export.current_dir(directory).args(["export", "--from", source]).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(&value), "{source}: {output:?}");
    }
}
