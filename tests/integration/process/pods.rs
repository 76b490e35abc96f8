//! Nodes as pods: real processes with a fake API server, which goes away, says something else than a volume
//! does, and is told of recoveries.

use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;

use crate::api_server::Fault;
use crate::harness::{Node, Pods, latch, said, stateful_set, succeed, until};

#[test]
fn a_cluster_serves_and_elects_while_the_api_server_is_away() {
    let mut pods = Pods::start(3);
    pods.assert_latched(0);
    let before = pods.cluster.leader();
    until("the label is at the leader", || (pods.role(before).as_deref() == Some("leader")).then_some(()));
    pods.server.set_away(true);
    pods.write_keys();
    pods.cluster.nodes[before].kill();
    let after = pods.cluster.leader();
    assert_ne!(before, after);
    pods.write_keys();
    pods.assert_keys(after);
    assert_eq!(pods.role(before).as_deref(), Some("leader"), "nobody can move it");
    pods.server.set_away(false);
    pods.cluster.nodes[before].start();
    pods.cluster.ready();
    until("the label is at the new leader alone", || {
        let leader = pods.cluster.leader();
        let others = (0..3).filter(|at| *at != leader).all(|at| pods.role(at).as_deref() == Some("follower"));
        (pods.role(leader).as_deref() == Some("leader") && others).then_some(())
    });
    until("Events say who leads", || pods.is_announced("LeaderElected").then_some(()));
}

#[test]
fn a_pod_waits_for_the_latch_and_refuses_another_ones() {
    let mut pods = Pods::prepare(1);
    pods.server.remove("configmaps", "kv-cluster");
    pods.cluster.nodes[0].start();
    pods.cluster.nodes[0].gives_reason("ConfigMap kv-cluster not found");
    pods.server.put("configmaps", latch("0000000000000008"));
    let why = pods.cluster.nodes[0].gives_reason("cluster 0000000000000008 was formed");
    assert!(why.contains("(data-kv-0 hold none of its data)"), "{why}");
    until("an Event says so", || pods.is_announced("WaitsForCluster").then_some(()));
    pods.server.fail("GET", "configmaps", Fault::Status(403), usize::MAX);
    pods.cluster.nodes[0].gives_reason("denies access to ConfigMap kv-cluster (HTTP 403)");
    pods.server.heal();
    pods.server.put("configmaps", latch("mine"));
    pods.cluster.nodes[0].gives_reason("was edited and holds an invalid cluster id");
    pods.server.put("configmaps", latch(""));
    pods.cluster.ready();
    pods.stop(0);
    pods.server.put("configmaps", latch("0000000000000008"));
    let said = pods.refused(0);
    assert!(said.contains("says that cluster 0000000000000008 was formed"), "{said}");
    assert!(pods.is_announced("OtherCluster"), "before the process has ended");
}

#[test]
fn a_copied_volume_is_refused_until_it_is_adopted_as_a_cluster_of_its_own() {
    let mut pods = Pods::start(1);
    pods.write_keys();
    let original = pods.latched();
    pods.stop(0);
    pods.live_in("elsewhere");
    let told = pods.refused(0);
    assert!(told.contains("belongs to StatefulSet kv in namespace ns"), "{told}");
    assert!(pods.is_announced("IdentityRefused"));

    let (code, told) = pods.recover(0, "elsewhere", &["--yes"]);
    assert!(code == Some(5) && told.contains("recover --adopt"), "{told}");
    let (code, told) = pods.recover(0, "elsewhere", &["--adopt"]);
    assert!(
        code == Some(1) && told.contains("It will be kv-0 of StatefulSet kv in namespace elsewhere"),
        "{told}"
    );
    assert_eq!(pods.latched(), original, "nothing is done unasked");
    let (code, told) = pods.recover(0, "elsewhere", &["--adopt", "--yes"]);
    assert!(code == Some(0) && told.contains("ConfigMap kv-cluster now records this cluster"), "{told}");
    assert_ne!(pods.latched(), original);
    let (code, told) = pods.recover(0, "elsewhere", &["--adopt", "--yes"]);
    assert!(code == Some(1) && told.contains("nothing to adopt"), "{told}");
    let data = pods.cluster.nodes[0].data();
    let verified = succeed(Path::new("/"), &["debug", "verify", data.to_str().unwrap()]);
    assert!(verified.contains(&format!("adopted from cluster {original}")), "{verified}");

    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    pods.assert_keys(0);
    pods.assert_latched(0);
}

#[test]
fn a_lost_quorum_is_recovered_together_with_the_latch() {
    let mut pods = Pods::start(3);
    pods.write_keys();
    // The leader has all that was acknowledged.
    let survivor = pods.cluster.leader();
    let (old_one, lost) = ((survivor + 1) % 3, (survivor + 2) % 3);
    pods.cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(pods.cluster.nodes[lost].data()).unwrap();

    pods.server.set_away(true);
    let (code, told) = pods.recover(survivor, "ns", &[]);
    assert!(code == Some(1) && told.contains("cannot be read from here"), "{told}");
    assert!(!told.contains("It will be"), "it stays where it is: {told}");
    // Nor does it say that the others are gone.
    let (code, told) = pods.recover(survivor, "ns", &["--yes", "--force"]);
    let patch = "kubectl --namespace ns patch configmap kv-cluster --type merge --patch '{\"data\":{\"cluster-id\":\"";
    assert!(code == Some(0) && told.contains(patch), "{told}");
    // As that command does.
    let id = told.split_once(patch).unwrap().1.split('"').next().unwrap().to_owned();
    pods.server.set_away(false);
    let (code, told) = pods.recover(survivor, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains(&id) && told.contains(patch), "once is enough: {told}");
    let (code, told) = pods.recover(survivor, "ns", &["--yes", "-o", "json"]);
    let document: Value = serde_json::from_str(told.lines().next().unwrap()).unwrap();
    let command = document["latch"]["command"].as_str().unwrap_or_default();
    assert!(
        code == Some(1) && document["done"] == false && command.contains(&format!("{patch}{id}")),
        "{told}"
    );
    pods.server.put("configmaps", latch(&id));

    let told = pods.refused(old_one);
    assert!(told.contains(&format!("cluster {id} was formed")), "{told}");
    fs::remove_dir_all(pods.cluster.nodes[old_one].data()).unwrap();
    pods.cluster.nodes.iter_mut().for_each(Node::start);
    pods.cluster.ready();
    pods.cluster.settled(&["kv-0", "kv-1", "kv-2"]);
    pods.assert_keys(old_one);
}

/// A pod with keys, the cluster that its latch names, and a backup.
fn saved() -> (Pods, String, String) {
    let pods = Pods::start(1);
    pods.write_keys();
    let (original, backup) = (pods.latched(), pods.cluster.directory.path().join("backup"));
    let backup = backup.to_str().unwrap().to_owned();
    assert!(pods.cluster.command(&["snapshot", "save", &backup]).status.success());
    (pods, original, backup)
}

#[test]
fn a_backup_is_restored_together_with_the_latch() {
    let (mut pods, original, backup) = saved();
    pods.cluster.nodes[0].kill_and_empty();

    let restore =
        |more: &[&str]| said(&pods.command(0, &["snapshot", "restore", &backup, "-o", "table"], "ns", more));
    let (code, told) = restore(&["--name", "other-0"]);
    assert!(code == Some(2) && told.contains("not a pod of StatefulSet kv"), "{told}");
    pods.server.put("configmaps", latch("0000000000000008"));
    let (code, told) = restore(&["--name", "kv-0"]);
    assert!(code == Some(5) && told.contains("--force"), "{told}");
    assert!(!pods.cluster.nodes[0].data().join("data").exists());
    pods.server.put("configmaps", latch(&original));
    let (code, told) = restore(&["--name", "kv-0"]);
    assert!(code == Some(0) && told.contains("ConfigMap kv-cluster now records this cluster"), "{told}");

    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    pods.assert_keys(0);
    assert_ne!(pods.latched(), original);
    pods.assert_latched(0);
}

#[test]
fn a_restore_by_values_happens_once_and_only_where_a_cluster_begins() {
    let (mut pods, original, backup) = saved();
    let restore = |pods: &Pods, file: &str, name: &str| {
        said(&pods.command(
            0,
            &["snapshot", "restore", file, "--if-new", "-o", "table"],
            "ns",
            &["--name", name],
        ))
    };
    // The backup may be gone by then.
    let (code, told) = restore(&pods, "nowhere", "kv-0");
    assert!(code == Some(0) && told.contains("has data"), "{told}");
    pods.cluster.nodes[0].kill_and_empty();
    let (code, told) = restore(&pods, "nowhere", "kv-0");
    assert!(code == Some(0) && told.contains(&format!("cluster {original} was formed")), "{told}");

    pods.server.put("configmaps", latch(""));
    let (code, told) = restore(&pods, "nowhere", "kv-1");
    assert!(code == Some(0) && told.contains("is formed by pod kv-0"), "{told}");
    let (code, told) = restore(&pods, &backup, "kv-0");
    assert!(code == Some(0) && told.contains("ConfigMap kv-cluster now records this cluster"), "{told}");
    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    pods.assert_keys(0);
    pods.assert_latched(0);
}

#[test]
fn a_pod_that_is_removed_while_it_stops_sets_its_data_aside() {
    let mut pods = Pods::prepare(2);
    // The signal must come before the removal, so the pod has to outlast the time in which it is still wanted.
    let flags = &mut pods.cluster.nodes[1].flags;
    flags.retain(|flag| !flag.starts_with("--shutdown-delay"));
    flags.push("--shutdown-delay=5m".into());
    pods.cluster.start_all();
    pods.cluster.settled(&["kv-0", "kv-1"]);
    let surplus = &mut pods.cluster.nodes[1];
    surplus.signal(Signal::TERM);
    surplus.gives_reason("this node is stopping");

    pods.server.put("statefulsets", stateful_set(1));
    assert_eq!(surplus.ended().code(), Some(0), "{}", surplus.log());
    assert!(surplus.data().join("data.removed").is_dir());
    pods.cluster.settled(&["kv-0"]);
}
