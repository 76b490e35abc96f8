//! The way from an etcd to kuberaft, and backups by etcd's own clients.

use std::env;

use kuberaft::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use kuberaft::etcd::etcdserverpb::{HashKvRequest, SnapshotRequest};
use tonic::transport::Channel;

use super::generator::{Generator, Operation};
use super::side::Side;
use super::start_etcd;
use crate::harness::{Folder, Node, Port, fail, report, runtime, succeed};

/// Asked of the etcd before its snapshot is saved.
const OPERATIONS: usize = 1_000;

async fn maintenance(address: &str) -> MaintenanceClient<Channel> {
    MaintenanceClient::connect(format!("http://{address}")).await.unwrap()
}

/// What `etcdctl snapshot save` writes to a file.
async fn save(address: &str) -> Vec<u8> {
    let mut pieces = maintenance(address).await.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let mut file = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        file.extend_from_slice(&piece.blob);
    }
    assert_eq!(file.len() % 512, 32, "a checksum follows whole sectors");
    file
}

async fn hash(address: &str, revision: i64) -> (u32, i64) {
    let hashed = maintenance(address).await.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
    (hashed.hash, hashed.header.unwrap().revision)
}

#[test]
fn a_snapshot_of_etcd_becomes_a_cluster_with_the_same_keys_and_history() {
    let Ok(server) = env::var("ETCD") else {
        return report("ETCD names no etcd server: no snapshot of one was imported");
    };
    let folder = Folder::new();
    let ports: [Port; 4] = std::array::from_fn(|_| Port::reserve());
    let etcd = start_etcd(&server, &folder, &ports[0], &ports[1]);
    let address = ports[0].address();
    let (snapshot, before, revision) = runtime().block_on(async {
        let (mut side, mut generator) = (Side::connect(&address, None).await, Generator::new(7));
        for _ in 0..OPERATIONS {
            let operation = generator.next();
            let is_watch = matches!(operation, Operation::Watch(_) | Operation::Cancel(_));
            if !is_watch {
                let answer = side.call(&operation).await;
                generator.learn(&operation, &answer);
            }
        }
        let (before, revision) = hash(&address, 0).await;
        (save(&address).await, before, revision)
    });
    drop(etcd);
    let file = folder.path().join("etcd.db");
    std::fs::write(&file, &snapshot).unwrap();
    std::fs::write(folder.path().join("cut.db"), &snapshot[..snapshot.len() - 32]).unwrap();

    let [_, _, client, peer] = ports;
    let members = format!("1/{}", peer.address());
    let mut node = Node::new(&folder, "1", (client, peer), &members, &[]);
    let data = node.data();
    let target = ["--name", "1", "--data-dir", data.to_str().unwrap()];
    let refused = fail(folder.path(), &[&["import-etcd", "cut.db"][..], &target].concat(), 1);
    assert!(refused.contains("--skip-hash-check"), "{refused}");
    succeed(folder.path(), &[&["import-etcd", "etcd.db"][..], &target].concat());
    node.start();
    node.ready();
    let (after, now) = runtime().block_on(hash(&node.client.address(), revision));
    assert_eq!(after, before, "the stores have the same hash at revision {revision}");
    assert!(now > revision + 1_000_000_000, "no revision that clients of the etcd saw comes again");

    // The other way: etcd's clients save a backup that kuberaft restores.
    let backup = runtime().block_on(save(&node.client.address()));
    std::fs::write(folder.path().join("own.db"), backup).unwrap();
    let told = succeed(folder.path(), &["snapshot", "inspect", "own.db", "-o", "json"]);
    assert!(told.contains("\"keys\""), "{told}");
    report(format!("imported {} bytes of etcd, with revisions up to {revision}", snapshot.len()));
}
