//! The way from an etcd to kuberaft, and backups by etcd's own clients.

use std::fs;
use std::path::Path;

use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::lease_client::LeaseClient;
use kuberaft_node::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use kuberaft_node::etcd::etcdserverpb::{
    DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, SnapshotRequest,
};
use serde_json::{Value, json};
use tonic::transport::Channel;

use super::generator::{Generator, Operation};
use super::side::Side;
use super::{start_etcd, start_etcd_with};
use crate::harness::{
    Cluster, Folder, Node, Port, Process, fail, program, report, run, runtime, succeed, until,
};

/// Asked of the etcd before its snapshot is saved.
const OPERATIONS: usize = 1_000;

async fn maintenance(address: &str) -> MaintenanceClient<Channel> {
    MaintenanceClient::connect(format!("http://{address}")).await.unwrap()
}

/// What `etcdctl snapshot save` writes to a file.
pub(crate) async fn save(address: &str) -> Vec<u8> {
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
    let Some(server) = super::etcd_or_skip() else { return };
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
    fs::write(&file, &snapshot).unwrap();
    fs::write(folder.path().join("cut.db"), &snapshot[..snapshot.len() - 32]).unwrap();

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

    until("the member has its peer URL", || {
        node.call_etcd("cluster/member/list", &json!({})).1.contains(&node.peer.address()).then_some(())
    });
    report(format!("imported {} bytes of etcd, with revisions up to {revision}", snapshot.len()));
}

#[test]
fn a_snapshot_in_etcds_format_restores_what_etcd_has_no_place_for() {
    let (cluster, mut restored) = (Cluster::start(1), Cluster::prepare(1, &[]));
    let (folder, node) = (cluster.directory.path(), &cluster.nodes[0]);
    // Enough for two levels of branches, and for leaves of one large item.
    for number in 0..300 {
        node.put(&format!("t/{}", number % 200), vec![b'x'; 10_000 + number * 100]).unwrap();
    }
    for line in ["del t/7", "compact 100", "lease grant 600", "quota set t --prefix t/ --max-keys 500"] {
        cluster.insist(&line.split(' ').collect::<Vec<_>>(), &[]);
    }
    let (before, revision) = runtime().block_on(hash(&node.client.address(), 0));
    let saved = runtime().block_on(save(&node.client.address()));
    fs::write(folder.join("etcd.db"), &saved).unwrap();
    let told: Value =
        serde_json::from_str(&succeed(folder, &["snapshot", "inspect", "etcd.db", "-o", "json"])).unwrap();
    assert_eq!((&told["keys"], &told["revision"]), (&json!(199), &json!(revision)));
    assert_eq!(told["cluster_id"], node.status().unwrap().cluster_id.unwrap().to_string());

    let data = restored.nodes[0].data();
    let restore = ["snapshot", "restore", "-", "--name=1", "--data-dir", data.to_str().unwrap()];
    fs::write(folder.join("cut.db"), &saved[..saved.len() - 4096]).unwrap();
    for (file, is_whole) in [("cut.db", false), ("etcd.db", true)] {
        let output = program(&[], folder)
            .args(restore)
            .stdin(fs::File::open(folder.join(file)).unwrap())
            .output()
            .unwrap();
        assert_eq!((output.status.success(), data.exists()), (is_whole, is_whole), "{output:?}");
    }
    restored.start_all();
    assert_eq!(runtime().block_on(hash(&restored.nodes[0].client.address(), revision)).0, before);
    assert!(String::from_utf8_lossy(&restored.command(&["quota", "list"]).stdout).contains("500"));
    assert!(restored.nodes[0].call_etcd("lease/leases", &json!({})).1.contains("\"ID\""));
}

#[test]
fn a_data_directory_is_imported_only_if_its_database_has_all_that_its_log_has() {
    let Some(server) = super::etcd_or_skip() else { return };
    let mut cluster = Cluster::prepare(1, &[]);
    let (folder, client, peer, data) =
        (Folder::new(), Port::reserve(), Port::reserve(), cluster.nodes[0].data());
    let import = ["import-etcd", "etcd", "--name=1", "--data-dir", data.to_str().unwrap()];
    let run_and_put = |key: &str| {
        // Its database gets a write only when etcd stops in order.
        let log = folder.path().join(format!("{key}.log"));
        let to_log = format!("--log-outputs={}", log.display());
        let flags = ["--unsafe-no-fsync=false", "--backend-batch-interval=1h", "--log-level=info", &to_log];
        let etcd = start_etcd_with(&server, &folder, (&client, &peer), &flags);
        // It serves clients a moment earlier, and SIGTERM would then end it at once.
        until("etcd handles signals", || {
            fs::read_to_string(&log).ok()?.contains("notifying init daemon").then_some(())
        });
        let mut kv = until("etcd listens", || {
            runtime().block_on(KvClient::connect(format!("http://{}", client.address()))).ok()
        });
        let put = PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
        until("etcd writes", || runtime().block_on(kv.put(put.clone())).ok());
        etcd
    };
    let mut etcd = run_and_put("only-in-the-log");
    assert!(fail(folder.path(), &import, 1).contains("etcd is running"));
    etcd.kill();
    assert!(fail(folder.path(), &import, 1).contains("not shut down cleanly"));
    let database = [&["import-etcd", "etcd/member/snap/db", "--skip-hash-check"], &import[2..]].concat();
    assert!(fail(folder.path(), &database, 1).contains("not shut down cleanly") && !data.exists());

    run_and_put("later").terminate();
    let before = fs::read(folder.path().join("etcd/member/snap/db")).unwrap();
    succeed(folder.path(), &import);
    assert!(fs::read(folder.path().join("etcd/member/snap/db")).unwrap() == before);
    cluster.start_all();
    for key in ["only-in-the-log", "later"] {
        assert_eq!(cluster.nodes[0].fetch(&format!("/v1/kv/{key}")), (200, "v".into()));
    }
}

/// Lays out a data directory of etcd, with a real database and without the checksum that only a snapshot has.
fn lay_out_etcd(root: &Path) {
    let saved =
        fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/backup/src/etcd/saved.db")).unwrap();
    for (name, content) in
        [("snap/db", &saved[..saved.len() - 32]), ("wal/0000000000000000-0000000000000000.wal", &[])]
    {
        let path = root.join("member").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

#[test]
fn a_data_directory_of_etcd_is_refused_with_the_command_that_imports_it() {
    let mut cluster = Cluster::prepare(1, &[]);
    let (directory, node) = (cluster.directory.path().to_owned(), &mut cluster.nodes[0]);
    let etcd = directory.join("var lib/default.etcd");
    lay_out_etcd(&etcd);
    let urls = [&node.client, &node.peer].map(|port| format!("http://{}", port.address()));
    let as_etcd = ["etcd", "--listen-client-urls", &urls[0], "--listen-peer-urls", &urls[1], "--data-dir"];
    for inside in ["..", "member", "member/snap", "member/wal"] {
        let refused = fail(&directory, &[&as_etcd[..], &[etcd.join(inside).to_str().unwrap()]].concat(), 5);
        assert!(refused.contains("kuberaft import-etcd"), "{inside}: {refused}");
    }
    node.flags.push(format!("--data-dir={}", etcd.display()));
    node.start();
    assert_eq!(node.ended().code(), Some(5));
    assert_eq!(fs::read_dir(&etcd).unwrap().count(), 1, "nothing was added");

    let log = node.log();
    let command =
        log.lines().rfind(|line| line.contains("kuberaft import-etcd")).unwrap().replace("NAME", "1");
    let shell = ["sh", "-c", &format!("kuberaft() {{ \"$0\" \"$@\"; }}\n{command}")].map(str::to_owned);
    assert!(program(&shell, &directory).output().unwrap().status.success(), "{command}");
    node.flags.last_mut().unwrap().push_str("-kuberaft");
    cluster.start_all();
    assert_eq!(cluster.nodes[0].fetch("/v1/kv/a"), (200, "3".into()));
}

#[test]
fn a_node_that_started_on_top_of_etcd_is_refused_until_it_has_data_of_its_own() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    node.kill();
    lay_out_etcd(&node.data());
    node.start();
    assert_eq!(node.ended().code(), Some(5));

    fs::remove_dir_all(node.data().join("member")).unwrap();
    node.start();
    node.ready();
    node.put("own", "value").unwrap();
    node.kill();
    lay_out_etcd(&node.data());
    node.start();
    node.ready();
    assert_eq!(node.fetch("/v1/kv/own"), (200, "value".into()));
    until("it warns", || node.log().contains("data that this node does not serve").then_some(()));
}

/// Starts an etcd that takes requests of 16 MiB, at these URLs.
fn start_generous_etcd(server: &str, directory: &Path, client: &str, peer: &str) -> Process {
    let mut command = std::process::Command::new(server);
    command.current_dir(directory).args([
        "--max-request-bytes=16777216",
        "--unsafe-no-fsync",
        "--log-level=fatal",
    ]);
    command.args([
        "--listen-client-urls",
        client,
        "--advertise-client-urls",
        client,
        "--listen-peer-urls",
        peer,
    ]);
    Process::start(&mut command)
}

#[test]
fn an_import_takes_what_a_sound_etcd_holds_or_names_the_key_and_the_limit() {
    let Some(server) = super::etcd_or_skip() else { return };
    let mut cluster = Cluster::prepare(1, &["--key-bytes-max=8KiB"]);
    let (directory, data) = (cluster.directory.path().to_owned(), cluster.nodes[0].data());
    let [client, peer] =
        [Port::reserve(), Port::reserve()].map(|port| (format!("http://{}", port.address()), port));
    let _etcd = start_generous_etcd(&server, &directory, &client.0, &peer.0);
    let mut kv = until("etcd listens", || runtime().block_on(KvClient::connect(client.0.clone())).ok());
    let mut put = |key: &str, bytes: usize, lease| {
        let request = PutRequest {
            key: key.to_owned().into(),
            value: vec![b'x'; bytes].into(),
            lease,
            ..Default::default()
        };
        runtime().block_on(kv.put(request)).unwrap();
    };
    let import = |flags: &[&str]| {
        fs::write(directory.join("etcd.db"), runtime().block_on(save(&client.1.address()))).unwrap();
        let arguments = ["import-etcd", "etcd.db", "--name", "1", "--data-dir", data.to_str().unwrap()];
        let output = run(&directory, &[&arguments[..], flags].concat());
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!said.contains("damaged"), "{said}");
        (output.status.success(), said)
    };

    put("the-large-one", 12 << 20, 0);
    let (is_imported, said) = import(&[]);
    assert!(!is_imported && said.contains("the-large-one") && said.contains("11534336"), "{said}");
    let long = format!("long/{}", "k".repeat(5_000));
    let mut leases = runtime().block_on(LeaseClient::connect(client.0.clone())).unwrap();
    runtime().block_on(leases.lease_grant(LeaseGrantRequest { id: -7, ttl: 9_000_000_000 })).unwrap();
    put("leased", 1, -7);
    put("largest", (11 << 20) - "largest".len(), 0);
    put(&long, 1, 0);
    put("the-large-one", 1, 0);
    let (is_imported, said) = import(&[]);
    assert!(!is_imported && said.contains("long/kkk") && said.contains("--key-bytes-max"), "{said}");
    let (is_imported, said) = import(&["--key-bytes-max", "8KiB"]);
    assert!(!is_imported && said.contains("history") && said.contains("--yes"), "{said}");
    let (is_imported, said) = import(&["--key-bytes-max", "8KiB", "--yes"]);
    assert!(is_imported && said.contains("history") && said.contains("the-large-one"), "{said}");

    cluster.start_all();
    let node = &cluster.nodes[0];
    assert_eq!(
        (node.fetch("/v1/kv/the-large-one").1, node.fetch("/v1/kv/leased").1),
        ("x".into(), "x".into())
    );
    runtime().block_on(async {
        let url = format!("http://{}", node.client.address());
        let mut kv = KvClient::connect(url.clone()).await.unwrap();
        for key in [long, "largest".into()] {
            let deleted =
                kv.delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }).await.unwrap();
            assert_eq!(deleted.into_inner().deleted, 1);
        }
        LeaseClient::connect(url).await.unwrap().lease_revoke(LeaseRevokeRequest { id: -7 }).await.unwrap();
    });
    assert_eq!(node.fetch("/v1/kv/leased").0, 404);
}
