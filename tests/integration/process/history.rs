//! How long history is kept, and that the node says so when it is not.

use crate::harness::{Cluster, Node, until};

/// Overwrites one key with 100 MiB, which is more than the default retention keeps.
fn overwrite(node: &Node) {
    for number in 0..100 {
        node.put("key", vec![number; 1 << 20]).unwrap();
    }
}

fn cuts(node: &Node, cause: &str) -> u64 {
    node.metric(&format!("kuberaft_kv_history_cuts_total{{cause=\"{cause}\"}}")).unwrap()
}

#[test]
fn a_retention_that_is_set_is_cut_short_only_by_the_quota_and_the_default_also_by_size() {
    let set = Cluster::start_with(1, &["--auto-compaction-retention=10m", "--quota-bytes=2GiB"]);
    let default = Cluster::start_with(1, &["--quota-bytes=2GiB"]);
    let (set, default) = (&set.nodes[0], &default.nodes[0]);
    overwrite(set);
    // By the time that this one has compacted, the first one would have, too.
    overwrite(default);
    until("the cut is counted", || (cuts(default, "size") > 0).then_some(()));
    set.put("key", "last").unwrap();
    assert_eq!(set.fetch("/v1/kv/key?revision=2").0, 200);
    assert_eq!((cuts(set, "size"), cuts(set, "quota"), cuts(default, "quota")), (0, 0, 0));
}

#[test]
fn history_that_the_quota_cuts_short_is_counted() {
    let cluster = Cluster::start_with(1, &["--auto-compaction-retention=10m", "--quota-bytes=20MiB"]);
    overwrite(&cluster.nodes[0]);
    until("the cut is counted", || (cuts(&cluster.nodes[0], "quota") > 0).then_some(()));
}
