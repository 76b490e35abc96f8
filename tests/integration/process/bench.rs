//! The load generator against a real node.

use crate::harness::{Cluster, Folder, Process, program, until};

/// An event of the first watcher came before the confirmation of the second one, and counted as a refusal.
#[test]
fn bench_adds_watchers_while_their_keys_are_written() {
    let (cluster, folder) = (Cluster::start(1), Folder::new());
    let writes = ["bench", "--op=put", "--duration=1h", "--clients=4", "--keys=20", "--endpoints"];
    let _writer = Process::start(program(&[], folder.path()).args(writes).args(cluster.addresses()));
    until("the keys are written", || cluster.nodes[0].status().filter(|status| status.revision.0 > 100));

    let load = ["bench", "--op=put", "--duration=0s", "--requests=10", "--clients=1", "--keys=20"];
    let done = cluster.command(&[&load[..], &["--watch-streams=5", "--watchers=10"]].concat());
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    assert_eq!(String::from_utf8_lossy(&done.stderr).contains("--release"), cfg!(debug_assertions));
}

#[test]
fn the_kubernetes_load_swaps_objects_that_exist_already_and_watches_them() {
    let cluster = Cluster::start(1);
    let load =
        ["bench", "--kubernetes", "--duration=0s", "--requests=300", "--clients=8", "--keys=40", "-o=json"];
    // The second run knows no revision, so each of its first writes meets a conflict.
    for run in 1..=2 {
        // Only a new store may be compacted without confirmation.
        let confirmation: &[&str] = if run == 1 { &[] } else { &["--yes"] };
        let done = cluster.command(&[&load, confirmation].concat());
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        let report: serde_json::Value = serde_json::from_slice(&done.stdout).unwrap();
        assert_eq!((&report["op"], &report["writes"]["count"]), (&"kubernetes".into(), &300.into()));
        assert!(report["events"]["count"].as_u64().unwrap() > 0 && report["errors"] == serde_json::json!({}));
        assert_eq!(cluster.nodes[0].status().unwrap().revision.0, 1 + run * 340);
    }
    assert_eq!(cluster.command(&["bench", "--kubernetes", "--value-bytes=5"]).status.code(), Some(2));
}
