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
}
