//! Nodes as pods: the latch outlasts its ConfigMap for as long as the release has a claim.

use serde_json::{Value, json};

use crate::harness::{Node, Pods, latch, said, stateful_set, until};

const FIRST_INSTALL: &str = "2026-01-01T00:00:00Z";
const SECOND_INSTALL: &str = "2026-02-01T00:00:00Z";

fn put_claim(pods: &Pods, name: &str, created: &str) {
    let metadata = json!({"name": name, "creationTimestamp": created});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata});
    pods.server.put("persistentvolumeclaims", claim);
}

/// Creates the ConfigMap as the chart renders it.
fn install(pods: &Pods, created: &str) {
    let metadata = json!({"name": "kv-cluster", "creationTimestamp": created});
    pods.server.put("configmaps", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
}

/// Three members have run, and the release was installed again over their claims. Also returns the id of their cluster.
fn reinstalled() -> (Pods, String) {
    let mut pods = Pods::prepare(3);
    install(&pods, FIRST_INSTALL);
    for name in ["data-kv-0", "data-kv-1", "data-kv-2", "kv-backup"] {
        put_claim(&pods, name, FIRST_INSTALL);
    }
    pods.cluster.start_all();
    pods.write_keys();
    let id = pods.latched();
    let has_id = |claim: &&Value| claim["metadata"]["annotations"]["kuberaft.io/cluster-id"] == id;
    until("the members' claims have the id", || {
        (pods.server.list("persistentvolumeclaims").iter().filter(has_id).count() == 3).then_some(())
    });
    pods.cluster.nodes.iter_mut().for_each(Node::kill);
    install(&pods, SECOND_INSTALL);
    (pods, id)
}

#[test]
fn a_reinstall_with_only_an_emptied_volume_in_use_waits_and_rejoins() {
    let (mut pods, id) = reinstalled();
    pods.cluster.nodes[0].kill_and_empty();
    put_claim(&pods, "data-kv-0", SECOND_INSTALL);
    pods.server.put("statefulsets", stateful_set(1));
    let restore = ["snapshot", "restore", "nowhere", "--if-new", "--name=kv-0"];
    let (code, told) = said(&pods.command(0, &restore, "ns", &[]));
    assert!(code == Some(5) && told.contains("nothing was restored"), "{told}");
    pods.cluster.nodes[0].start();
    pods.cluster.nodes[0].gives_reason(&format!("data-kv-1, data-kv-2 says that cluster {id} was formed"));

    pods.server.put("statefulsets", stateful_set(3));
    pods.cluster.nodes[1].start();
    until("one volume fills the latch, without a quorum", || {
        (pods.server.get("configmaps", "kv-cluster")?["data"]["cluster-id"] == id).then_some(())
    });
    pods.cluster.nodes[2].start();
    pods.cluster.ready();
    pods.assert_keys(0);
}

#[test]
fn emptied_volumes_and_then_the_backups_alone_hold_the_latch_until_it_is_cleared() {
    let (mut pods, id) = reinstalled();
    pods.cluster.nodes.iter_mut().for_each(Node::kill_and_empty);
    pods.cluster.nodes.iter_mut().for_each(Node::start);
    pods.cluster.nodes[0].gives_reason(&format!("says that cluster {id} was formed"));
    for name in ["data-kv-0", "data-kv-1", "data-kv-2"] {
        put_claim(&pods, name, SECOND_INSTALL);
    }
    let why = pods.cluster.nodes[0].gives_reason("the claim kv-backup is left from an earlier cluster");
    assert!(why.contains("kubectl --namespace ns patch configmap kv-cluster"), "{why}");
    pods.server.put("configmaps", latch(""));
    pods.cluster.ready();
    assert_ne!(pods.latched(), id);
}

#[test]
fn the_claims_of_an_install_that_never_had_a_cluster_hold_nothing_up() {
    let mut pods = Pods::prepare(1);
    put_claim(&pods, "data-kv-0", FIRST_INSTALL);
    put_claim(&pods, "kv-backup", FIRST_INSTALL);
    install(&pods, SECOND_INSTALL);
    pods.cluster.start_all();
    pods.assert_latched(0);
}
