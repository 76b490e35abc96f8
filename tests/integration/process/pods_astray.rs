//! Pods that are not what they seem: a volume to be recovered while its cluster lives, one of another cluster, one that
//! was left behind.

use std::fs;
use std::ops::ControlFlow;

use kuberaft_replica::storage::wal::Options;
use kuberaft_replica::storage::{DataDir, Place};
use rustix::process::Signal;

use crate::api_server::Fault;
use crate::harness::{Node, Pods, latch, stateful_set, until};

#[test]
fn no_twin_is_made_of_a_cluster_that_lives() {
    let mut pods = Pods::start(3);
    pods.write_keys();
    let original = pods.latched();
    pods.cluster.nodes[2].kill();

    let (code, told) = pods.recover(2, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains("no recovery is needed"), "{told}");
    assert!(told.contains("members of the old cluster are running: kv-"), "{told}");
    let (code, told) = pods.recover_unasked(2, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains("kv-0, kv-1 cannot be checked"), "{told}");
    assert!(told.contains("--kube-service"), "{told}");
    // Neither the API server nor DNS says where they are.
    pods.server.set_away(true);
    let (code, told) = pods.recover(2, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains("kv-0, kv-1 cannot be checked"), "{told}");
    pods.server.set_away(false);
    // They are there, and say nothing.
    for at in [0, 1] {
        pods.cluster.nodes[at].signal(Signal::STOP);
    }
    let (code, told) = pods.recover(2, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains("kv-0, kv-1 cannot be checked"), "{told}");
    for at in [0, 1] {
        pods.cluster.nodes[at].signal(Signal::CONT);
    }

    assert_eq!(pods.latched(), original);
    pods.cluster.nodes[2].start();
    pods.cluster.ready();
    pods.assert_keys(2);
}

#[test]
fn a_refused_connection_does_not_prove_that_a_pod_has_stopped() {
    let mut pods = Pods::start(3);
    pods.write_keys();
    pods.cluster.nodes.iter_mut().for_each(Node::kill);
    let report = |is_running: bool| {
        for name in ["kv-0", "kv-1"] {
            let mut pod = pods.server.get("pods", name).unwrap();
            pod["status"]["containerStatuses"] = serde_json::json!([
                {"name": "kuberaft", "ready": false, "started": is_running, "restartCount": 0, "image": "", "imageID": ""}
            ]);
            pods.server.put("pods", pod);
        }
    };
    // A network policy that rejects looks the same as these closed ports.
    report(true);
    let (code, told) = pods.recover(2, "ns", &["--yes"]);
    assert!(code == Some(1) && told.contains("kv-0, kv-1 cannot be checked"), "{told}");
    report(false);
    let (code, told) = pods.recover(2, "ns", &["--yes"]);
    assert_eq!(code, Some(0), "{told}");
}

/// Volumes of three pods that were stopped, with an empty latch; and the cluster that they are of.
fn sleeping_volumes() -> (Pods, String) {
    let mut pods = Pods::start(3);
    let cluster_id = pods.latched();
    for at in 0..3 {
        pods.stop(at);
    }
    pods.server.put("configmaps", latch(""));
    (pods, cluster_id)
}

#[test]
fn a_volume_that_started_with_an_empty_latch_is_refused_once_that_names_another_cluster() {
    let (mut pods, foreign) = sleeping_volumes();
    pods.cluster.nodes[2].start();
    pods.cluster.nodes[2].gives_reason("no leader");
    pods.server.put("configmaps", latch("0000000000000008"));
    assert_eq!(pods.cluster.nodes[2].ended().code(), Some(5));
    let log = pods.cluster.nodes[2].log();
    assert!(log.contains(&foreign) && log.contains("says that cluster 0000000000000008 was formed"), "{log}");
    assert!(pods.is_announced("OtherCluster"));
}

#[test]
fn a_volume_that_started_while_the_latch_was_unknown_is_refused_next_to_a_majority_of_another_cluster() {
    let (mut pods, foreign) = sleeping_volumes();
    for at in [0, 1] {
        fs::remove_dir_all(pods.cluster.nodes[at].data()).unwrap();
    }
    pods.server.put("statefulsets", stateful_set(2));
    for node in &mut pods.cluster.nodes[..2] {
        node.start();
    }
    pods.cluster.ready();
    assert_ne!(pods.latched(), foreign);
    pods.server.put("statefulsets", stateful_set(3));
    pods.server.fail("GET", "configmaps", Fault::Status(500), usize::MAX);
    pods.cluster.nodes[2].start();
    assert_eq!(pods.cluster.nodes[2].ended().code(), Some(5));
    let log = pods.cluster.nodes[2].log();
    let both = format!(
        "belongs to cluster {foreign}, but a majority of the expected members belong to cluster {}",
        pods.latched()
    );
    assert!(log.contains(&both), "{both} in {log}");
}

#[test]
fn a_learner_removed_before_it_had_received_anything_comes_back() {
    let mut pods = Pods::prepare(2);
    pods.server.put("statefulsets", stateful_set(1));
    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    // As if it was killed right after the leader's first contact.
    let root = pods.cluster.nodes[1].data();
    let mut data = DataDir::open(&root, "kv-1", Options::default(), &mut |_| ControlFlow::Break(())).unwrap();
    data.settle_in(&Place { namespace: "ns".into(), stateful_set: "kv".into() }).unwrap();
    data.join(pods.cluster.nodes[0].status().unwrap().cluster_id.unwrap(), None).unwrap();
    let id = data.identity().node_id.to_string();
    drop(data);
    pods.cluster.insist(&["member", "add", "kv-1", "--id", &id], &["was removed permanently"]);
    // Only one replica is wanted.
    until("it is removed", || pods.is_announced("MembersRemoved").then_some(()));
    pods.cluster.settled(&["kv-0"]);

    pods.server.put("statefulsets", stateful_set(2));
    pods.cluster.nodes[1].start();
    pods.cluster.settled(&["kv-0", "kv-1"]);
    assert!(root.join("data.removed").is_dir());
}

#[test]
fn a_pod_that_missed_its_removal_comes_back_after_all_others_were_replaced() {
    let mut pods = Pods::start(4);
    pods.cluster.settled(&["kv-0", "kv-1", "kv-2", "kv-3"]);
    pods.write_keys();
    pods.cluster.nodes[3].kill();
    pods.server.put("statefulsets", stateful_set(3));
    let remaining = ["kv-0", "kv-1", "kv-2"];
    pods.cluster.settled(&remaining);
    for at in 0..remaining.len() {
        let node = &pods.cluster.nodes[at];
        let id = node.status().unwrap().node_id.unwrap();
        pods.cluster.insist(&["member", "remove", &id.to_string()], &["was removed permanently"]);
        until("it is another node", || node.status()?.node_id.filter(|now| *now != id));
        pods.cluster.settled(&remaining);
        pods.cluster.nodes[at].ready();
    }

    pods.server.put("statefulsets", stateful_set(4));
    pods.cluster.nodes[3].start();
    pods.cluster.settled(&["kv-0", "kv-1", "kv-2", "kv-3"]);
    pods.cluster.ready();
    assert!(pods.cluster.nodes[3].data().join("data.removed").is_dir());
    pods.assert_keys(3);
}

#[test]
fn a_pod_removed_before_it_had_heard_of_the_cluster_joins_under_another_id() {
    let mut pods = Pods::prepare(2);
    pods.server.put("statefulsets", stateful_set(1));
    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    let root = pods.cluster.nodes[1].data();
    let data = DataDir::open(&root, "kv-1", Options::default(), &mut |_| ControlFlow::Break(())).unwrap();
    let id = data.identity().node_id.to_string();
    drop(data);
    pods.cluster.insist(&["member", "add", "kv-1", "--id", &id], &["was removed permanently"]);
    until("it is removed", || pods.is_announced("MembersRemoved").then_some(()));
    pods.cluster.settled(&["kv-0"]);

    pods.server.put("statefulsets", stateful_set(2));
    pods.cluster.nodes[1].start();
    pods.cluster.settled(&["kv-0", "kv-1"]);
    assert_ne!(pods.cluster.nodes[1].status().unwrap().node_id.unwrap().to_string(), id);
}

#[test]
fn an_intent_of_which_nobody_was_told_is_started_again_with_those_expected_now() {
    let mut pods = Pods::prepare(3);
    pods.server.fail("PATCH", "configmaps", Fault::Status(403), usize::MAX);
    pods.cluster.nodes.iter_mut().for_each(Node::start);
    until("the latch is to be filled", || (pods.server.count("PATCH configmaps") > 0).then_some(()));
    pods.cluster.nodes.iter_mut().for_each(Node::kill);
    pods.server.put("statefulsets", stateful_set(1));
    pods.server.heal();
    pods.cluster.nodes[0].start();
    pods.cluster.ready();
    pods.cluster.settled(&["kv-0"]);
    pods.assert_latched(0);
}

/// The StatefulSet wants its pod, and it has the pod's name: only the pod's uid tells it from the pod.
#[test]
fn a_node_that_has_the_name_of_a_wanted_pod_and_not_its_uid_does_not_join() {
    let mut pods = Pods::prepare(3);
    pods.server.put("statefulsets", stateful_set(2));
    pods.cluster.nodes[..2].iter_mut().for_each(Node::start);
    for at in [0, 1] {
        pods.cluster.nodes[at].ready();
    }
    pods.cluster.settled(&["kv-0", "kv-1"]);
    pods.server.put("statefulsets", stateful_set(3));

    let as_pod = pods.cluster.nodes[2].flags.clone();
    let own = as_pod.iter().take(3).cloned();
    let listed: Vec<_> =
        (0..3).map(|ordinal| format!("kv-{ordinal}/{}", pods.peer_address(ordinal))).collect();
    let list = [format!("--initial-cluster={}", listed.join(",")), "--join=always".into()];
    pods.cluster.nodes[2].flags = own.chain(list).collect();
    pods.cluster.nodes[2].start();
    let told = pods.cluster.nodes[2].gives_reason("is not the pod with that name");
    assert!(told.contains("kv-2"), "{told}");
    pods.cluster.nodes[2].kill();
    pods.cluster.settled(&["kv-0", "kv-1"]);

    fs::remove_dir_all(pods.cluster.nodes[2].data()).unwrap();
    pods.cluster.nodes[2].flags = as_pod;
    pods.cluster.nodes[2].start();
    pods.cluster.settled(&["kv-0", "kv-1", "kv-2"]);
}
