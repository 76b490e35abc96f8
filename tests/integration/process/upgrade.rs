//! A running cluster of the last release is upgraded member by member, under load. `scripts/released` builds that release.

use std::env;

use kuberaft::raft::FEATURE_LEVEL;

use super::access::{check_tenants, declare_tenants};
use super::released::{converge, request};
use crate::harness::{Cluster, Load, Plan, report, until};

/// Writes that must be acknowledged in each mixture of versions.
const WRITES: u64 = 300;

#[test]
fn a_cluster_of_the_last_release_is_upgraded_member_by_member_under_load() {
    let Ok(released) = env::var("KUBERAFT_RELEASED") else {
        return report(
            "SKIPPED: no rolling upgrade was tested. Set KUBERAFT_RELEASED=$(scripts/released c044eec), or run scripts/test --long",
        );
    };
    let released = std::path::absolute(released).unwrap().display().to_string();
    let mut cluster = Cluster::prepare(3, &[]);
    for node in &mut cluster.nodes {
        // The shell drops the path of the current program, and runs the old one with its arguments.
        node.wrapper = ["sh", "-c", r#"shift; exec "$0" "$@""#, &released].map(str::to_owned).into();
    }
    cluster.start_all();
    let leased = |cluster: &Cluster| {
        request(&cluster.nodes[0], "PUT", "leased?ttl=3600s", "Idempotency-Key: once\r\n", "alive")
    };
    let first = leased(&cluster);
    assert_eq!(first.0, 200, "{first:?}");
    let before = cluster.nodes[0].put("large", vec![b'x'; 1 << 20]).unwrap().revision;
    cluster.nodes[0].put("large", "small").unwrap();

    let load = Load::start(&Plan::new(&cluster));
    load.progress(WRITES);
    for at in 0..3 {
        let level = cluster.nodes[at].status().unwrap().cluster_feature_level;
        assert_eq!(level.0, 0, "a member still runs the old program");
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
    until("the cluster has the level of the new program", || {
        let levels =
            cluster.nodes.iter().map(|node| node.status().map(|status| status.cluster_feature_level));
        levels.into_iter().all(|level| level == Some(FEATURE_LEVEL)).then_some(())
    });
    load.progress(WRITES);
    load.stop().check(&cluster.nodes);

    assert_eq!(leased(&cluster), first, "the outcome is remembered");
    for node in &cluster.nodes {
        assert!(node.fetch("/v1/leases").1.contains("3600"));
        assert_eq!(node.fetch(&format!("/v1/kv/large?revision={before}")).1.len(), 1 << 20);
    }
    converge(&cluster);
    declare_tenants(&cluster);
    check_tenants(&cluster);
}
