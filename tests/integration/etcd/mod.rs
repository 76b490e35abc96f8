//! The etcd v3 API next to a real etcd: both get the same random operations, and every answer, every change that a watcher
//! sees and the hashes of both stores must be equal. What differs by intention is left out by the generator or the comparison,
//! with the reason there.
//!
//! `ETCD` names the server to compare with; `scripts/etcd` builds one. `KUBERAFT_ETCD_OPERATIONS` and `KUBERAFT_ETCD_SEED` ask
//! for more operations, or for others. `KUBERAFT_ETCD_AT=leader` or `follower` uses that node of three instead of a single one.
//! `KUBERAFT_ETCD_TLS=1` reaches kuberaft under TLS, with a client certificate.

mod command;
mod corners;
mod earlier_versions;
mod fences;
mod follow;
mod following;
mod generator;
mod installers;
mod last_leader;
mod members;
pub(crate) mod migration;
mod shadow;
mod side;
mod stream_errors;
mod users;

use std::env;
use std::process::{Command, Stdio};

use generator::{Generator, Operation};
use side::{Answer, Side};

use crate::harness::{Authority, Cluster, Folder, Port, Process, program_or_skip, report, runtime};

/// The stores' hashes and the watchers are compared after so many operations.
const SYNC_INTERVAL: u64 = 100;
/// More watchers are created than cancelled, so on one connection the time would grow with the square of the operations.
const OPERATIONS_PER_CONNECTION: u64 = 2_000;
/// These tests do not repeat a request, so a busy machine must not cause an election.
const STEADY: &str = "--election-timeout=3s";

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is no number: {text}")))
}

fn etcd_or_skip() -> Option<String> {
    program_or_skip("ETCD", "scripts/etcd")
}

/// An etcd of one member that keeps nothing when power fails.
fn start_etcd(server: &str, folder: &Folder, client: &Port, peer: &Port) -> Process {
    start_etcd_with(server, folder, (client, peer), &[])
}

fn start_etcd_with(server: &str, folder: &Folder, (client, peer): (&Port, &Port), flags: &[&str]) -> Process {
    let [client, peer] = [client, peer].map(|port| format!("http://{}", port.address()));
    let mut command = Command::new(server);
    command.current_dir(folder.path()).args(["--data-dir=etcd", "--unsafe-no-fsync", "--log-level=error"]);
    command.args(["--listen-client-urls", "--advertise-client-urls"].map(|flag| format!("{flag}={client}")));
    command
        .args(["--listen-peer-urls", "--initial-advertise-peer-urls"].map(|flag| format!("{flag}={peer}")));
    command.arg(format!("--initial-cluster=default={peer}")).args(flags);
    Process::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
}

#[test]
fn the_same_operations_have_the_same_answers_as_in_etcd() {
    let Some(server) = etcd_or_skip() else { return };
    let (operations, seed) =
        (number("KUBERAFT_ETCD_OPERATIONS").unwrap_or(2_000), number("KUBERAFT_ETCD_SEED").unwrap_or(1));
    let folder = Folder::new();
    let ports: [Port; 2] = std::array::from_fn(|_| Port::reserve());
    let _etcd = start_etcd(&server, &folder, &ports[0], &ports[1]);
    let etcd_address = ports[0].address();
    let at = env::var("KUBERAFT_ETCD_AT").ok();
    let size = if at.is_some() { 3 } else { 1 };
    let has_tls = number("KUBERAFT_ETCD_TLS") == Some(1);
    // Most large values are read from the disk.
    let flags = [STEADY, "--value-memory=2KiB", "--checkpoint-interval=100ms"];
    let (_authority, cluster) = has_tls.then(|| Authority::start(size, true, &flags)).unzip();
    let cluster = cluster.unwrap_or_else(|| Cluster::start_with(size, &flags));
    let node = &cluster.nodes[match at.as_deref() {
        None | Some("leader") => cluster.leader(),
        Some("follower") => cluster.other(cluster.leader()),
        Some(other) => panic!("KUBERAFT_ETCD_AT is neither leader nor follower: {other}"),
    }];
    runtime().block_on(async {
        let mut ours = Side::connect(&node.client.address(), node.tls.as_ref()).await;
        let mut theirs = Side::connect(&etcd_address, None).await;
        let mut generator = Generator::new(seed);
        for done in (0..operations).step_by(OPERATIONS_PER_CONNECTION.try_into().unwrap()) {
            let numbers = done + 1..=operations.min(done + OPERATIONS_PER_CONNECTION);
            compare(&mut ours, &mut theirs, &mut generator, numbers, seed).await;
            ours = ours.reconnect(&node.client.address(), node.tls.as_ref()).await;
            theirs = theirs.reconnect(&etcd_address, None).await;
            generator.forget_watchers();
        }
    });
    report(format!("{operations} operations of seed {seed} had the same answers as in etcd"));
}

async fn compare(
    ours: &mut Side,
    theirs: &mut Side,
    generator: &mut Generator,
    numbers: impl Iterator<Item = u64>,
    seed: u64,
) {
    for number in numbers {
        let operation = generator.next();
        // etcd delivers old changes when it comes to it, and then lacks what was compacted meanwhile. What was not delivered to
        // a watcher before its end is not delivered at all.
        let is_end = matches!(operation, Operation::Compact(_) | Operation::Cancel(_));
        if is_end || number % SYNC_INTERVAL == 0 {
            let (our, their) = (ours.sync().await, theirs.sync().await);
            assert_eq!(our, their, "what watchers saw before operation {number} of seed {seed}");
        }
        let (our, their) = tokio::join!(ours.call(&operation), theirs.call(&operation));
        generator.learn(&operation, &their);
        let is_equal = match (&our, &their) {
            (Ok(our), Ok(their)) => Answer::are_equal(&operation, our, their),
            (our, their) => our == their,
        };
        assert!(
            is_equal,
            "operation {number} of seed {seed}: {operation:#?}\nkuberaft: {our:#?}\netcd: {their:#?}"
        );
    }
    assert_eq!(ours.sync().await, theirs.sync().await, "what watchers saw at their end, with seed {seed}");
}
