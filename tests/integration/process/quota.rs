//! Clients that write without end: the members' memory is bounded, and deletions make room again.

use kuberaft_client::client::{ClientError, WriteOutcome};

use crate::harness::{Cluster, Node, Port, fail, is_quick, report, until};

const QUOTA_MIB: u64 = 128;

/// Waits until a node shows the alarm, or does not.
fn has_alarm(node: &Node, wanted: bool) {
    until(format!("node {}: the alarm stands is {wanted}", node.name), || {
        (node.fetch("/v1/alarms").1.contains("NOSPACE") == wanted).then_some(())
    });
}

#[test]
fn a_client_that_writes_without_end_is_refused_until_keys_are_deleted() {
    let cluster = Cluster::start_with(3, &["--quota-bytes=128MiB"]);
    let node = &cluster.nodes[cluster.other(cluster.leader())];
    // A debug build spends its time per request, not per byte.
    let value_bytes: usize = if is_quick() { 256 << 10 } else { 64 << 10 };
    let values_in_quota = (QUOTA_MIB << 20) / value_bytes as u64;
    let put = |key: String| node.put(&key, vec![b'v'; value_bytes]);
    for number in 0..2 * values_in_quota {
        put(format!("few/{}", number % 10)).unwrap();
    }
    let refused = (0..values_in_quota).find_map(|number| put(format!("many/{number}")).err());
    let Some(ClientError::Problem(problem)) = refused else { panic!("{refused:?}") };
    assert_eq!((problem.status, &*problem.code), (503, "no_space"));
    assert_eq!(problem.outcome, Some(WriteOutcome::NotApplied));
    cluster.nodes.iter().for_each(|node| has_alarm(node, true));
    let peaks: Vec<_> = cluster.nodes.iter().map(Node::peak_mib).collect();
    report(format!("the nodes held {peaks:?} MiB at most, with a quota of {QUOTA_MIB} MiB"));
    assert!(peaks.iter().all(|peak| *peak < 4 * QUOTA_MIB), "{peaks:?} MiB");
    let down = Port::reserve();
    let endpoints = format!("{},{}", node.client.address(), down.address());
    let told = fail(node.home(), &["put", "more", "value", "--endpoints", &endpoints], 1);
    assert!(told.contains("no_space"), "a node that is down does not hide the reason: {told}");
    let status = cluster.command(&["status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains("--quota-bytes"), "{status:?}");

    assert!(cluster.command(&["del", "--prefix", "many/"]).status.success());
    put("more".to_owned()).unwrap();
    cluster.nodes.iter().for_each(|node| has_alarm(node, false));
}
