//! How long history is kept, and that the node says so when it is not.

use crate::harness::{Cluster, Node, succeed, until};

/// Overwrites one key with 100 MiB.
fn overwrite(node: &Node) {
    for number in 0..100 {
        node.put("key", vec![number; 1 << 20]).unwrap();
    }
}

fn cuts(node: &Node, cause: &str) -> u64 {
    node.metric(&format!("kuberaft_kv_history_cuts_total{{cause=\"{cause}\"}}")).unwrap()
}

#[test]
fn a_large_delete_can_be_undone_while_the_quotas_have_room() {
    let cluster = Cluster::start_with(1, &["--quota-bytes=2GiB"]);
    // Without a memory quota, the size of the history is bounded. By the time that this one has compacted, the other would have.
    let old = Cluster::start_with(1, &["--quota-bytes=2GiB", "--feature-level=6"]);
    let (node, old) = (&cluster.nodes[0], &old.nodes[0]);
    overwrite(node);
    assert!(cluster.command(&["del", "--prefix", "k"]).status.success());
    overwrite(old);
    until("the cut is counted", || (cuts(old, "size") > 0).then_some(()));
    node.put("key", "last").unwrap();
    assert_eq!(node.fetch("/v1/kv/key?revision=2").0, 200);
    assert_eq!((cuts(node, "size"), cuts(node, "quota")), (0, 0));
}

#[test]
fn a_read_of_a_compacted_revision_names_the_first_one_and_the_archive() {
    let cluster = Cluster::start(1);
    for _ in 0..5 {
        cluster.nodes[0].put("key", "v").unwrap();
    }
    assert!(cluster.command(&["compact", "5"]).status.success());
    for command in [&["export"][..], &["get", "key"], &["list"]] {
        let said = String::from_utf8(cluster.command(&[command, &["--revision=3"]].concat()).stderr).unwrap();
        assert!(said.contains("begins at revision 5") && said.contains("archive"), "{command:?}: {said}");
    }
}

#[test]
fn the_revision_of_a_backup_stays_readable_through_restores_without_a_write() {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].put("key", "v").unwrap();
    let (backup, data) = (cluster.directory.path().join("backup"), cluster.nodes[0].data());
    let mut saved = Vec::new();
    for _ in 0..3 {
        saved.push(cluster.nodes[0].status().unwrap().revision.0);
        assert!(cluster.command(&["snapshot", "save", backup.to_str().unwrap()]).status.success());
        cluster.nodes[0].kill_and_empty();
        succeed(
            cluster.directory.path(),
            &["snapshot", "restore", "backup", "--name=1", "--data-dir", data.to_str().unwrap()],
        );
        cluster.start_all();
    }
    for revision in saved {
        let read = |revision: u64| cluster.nodes[0].fetch(&format!("/v1/kv/key?revision={revision}")).0;
        assert_eq!([read(revision), read(revision + 1)], [200, 410], "{revision}");
    }
}

#[test]
fn history_that_the_quota_cuts_short_is_counted() {
    let cluster = Cluster::start_with(1, &["--auto-compaction-retention=10m", "--quota-bytes=20MiB"]);
    overwrite(&cluster.nodes[0]);
    until("the cut is counted", || (cuts(&cluster.nodes[0], "quota") > 0).then_some(()));
}
