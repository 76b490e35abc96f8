//! Backups: saved under load, verified, restored as another cluster; damaged ones refused.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{fs, thread};

use kuberaft_client::client::Consistency;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest};
use kuberaft_types::{ClusterId, Condition, Revision};
use serde_json::Value;
use tokio_stream::StreamExt;

use crate::harness::{Cluster, Node, PATIENCE, fail, noise, report, run, runtime, succeed, until};

/// Writes that are acknowledged before a backup is taken under load.
const WRITES_BEFORE: u64 = 50;

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// One key after the other, until told to stop; `acknowledged` counts.
fn write(cluster: &Cluster, stop: &AtomicBool, acknowledged: &AtomicU64) {
    let leader = cluster.leader();
    for number in 1.. {
        if stop.load(Ordering::SeqCst) {
            return;
        }
        cluster.nodes[leader].put(&format!("load-{number}"), vec![b'v'; 3_000]).unwrap();
        acknowledged.store(number, Ordering::SeqCst);
    }
}

#[test]
fn a_backup_taken_under_load_is_restored_as_a_new_cluster_with_every_acknowledged_write() {
    let cluster = Cluster::start(3);
    let directory = cluster.directory.path();
    let follower = cluster.other(cluster.leader());
    let (stop, acknowledged) = (AtomicBool::new(false), AtomicU64::new(0));
    let (saved, before) = thread::scope(|scope| {
        scope.spawn(|| write(&cluster, &stop, &acknowledged));
        let before = until("some writes are acknowledged", || {
            Some(acknowledged.load(Ordering::SeqCst)).filter(|count| *count >= WRITES_BEFORE)
        });
        let endpoint = cluster.nodes[follower].client.address();
        let saved = run(directory, &["snapshot", "save", "a.snapshot", "--endpoints", &endpoint]);
        stop.store(true, Ordering::SeqCst);
        assert!(saved.status.success(), "{}", String::from_utf8_lossy(&saved.stderr));
        (json(&String::from_utf8_lossy(&saved.stdout)), before)
    });
    report(format!("saved {} keys in {} bytes under load", saved["keys"], saved["file_bytes"]));
    assert!(saved["keys"].as_u64().unwrap() >= before, "{saved}");
    let inspected = json(&succeed(directory, &["snapshot", "inspect", "a.snapshot"]));
    assert_eq!(inspected, saved);
    let table = succeed(directory, &["snapshot", "inspect", "a.snapshot", "-o", "table"]);
    assert!(
        table.contains("bytes, verified)") && table.contains(saved["state_hash"].as_str().unwrap()),
        "{table}"
    );

    // Another cluster, with the same content.
    let mut restored = Cluster::prepare(1, &[]);
    let (file, data) = (directory.join("a.snapshot"), restored.nodes[0].data());
    let (file, data) = (file.to_str().unwrap(), data.to_str().unwrap());
    let told =
        succeed(directory, &["snapshot", "restore", file, "--data-dir", data, "--name", "1", "-o", "table"]);
    assert!(told.contains("Next: kuberaft serve --name 1"), "{told}");
    restored.nodes[0].start();
    restored.ready();
    let status = restored.nodes[0].status().unwrap();
    // No revision from before fits anything that is written from now on.
    assert!(status.revision.0 > saved["revision"].as_u64().unwrap() + 1_000_000_000, "{status:?}");
    let old = cluster.nodes[0].status().unwrap().cluster_id;
    assert!(status.cluster_id.is_some() && status.cluster_id != old, "{old:?}");
    for number in 1..=before {
        let found = restored.nodes[0].get(&format!("load-{number}"), Consistency::Linearizable).unwrap();
        assert_eq!(found.unwrap().value.len(), 3_000, "load-{number}");
    }
    let written = restored.nodes[0].put("after", "restored").unwrap();
    assert_eq!(written.revision, Revision(status.revision.0 + 1));

    // It stays so, and says where it is from.
    restored.nodes[0].kill();
    let verified = succeed(directory, &["debug", "verify", data]);
    let told = format!("restored from cluster {}", old.unwrap());
    assert!(verified.contains(&told), "{told} in {verified}");
    restored.nodes[0].start();
    restored.ready();
    assert_eq!(restored.nodes[0].fetch("/get?key=after"), (200, "restored".into()));
    assert_eq!(restored.nodes[0].status().unwrap().revision, written.revision);
}

#[test]
fn no_revision_from_before_a_restore_fits_a_write_behind_it() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    let endpoint = cluster.nodes[0].client.address();
    cluster.nodes[0].put("key", "saved").unwrap();
    succeed(directory, &["snapshot", "save", "a.snapshot", "--endpoints", &endpoint]);
    let mut seen = vec![cluster.nodes[0].put("key", "after the backup").unwrap().revision];
    let file = directory.join("a.snapshot");
    // The same backup twice: nor do those of the first restored cluster fit in the second one.
    for _ in 0..2 {
        let mut restored = Cluster::prepare(1, &[]);
        let (data, name) = (restored.nodes[0].data(), "1");
        let arguments = ["--data-dir", data.to_str().unwrap(), "--name", name];
        succeed(directory, &[&["snapshot", "restore", file.to_str().unwrap()][..], &arguments].concat());
        restored.nodes[0].start();
        restored.ready();
        let written = restored.nodes[0].put("key", "of another client").unwrap().revision;
        for revision in &seen {
            let condition = Condition::ModRevision(*revision);
            let put = restored.nodes[0]
                .ask(async |mut client| client.put(b"key", "lost update".into(), condition).await);
            let error = put.unwrap_err().to_string();
            assert!(error.contains("precondition") || error.contains("412"), "{error}");
        }
        seen.push(written);
    }
}

#[test]
fn damaged_backups_are_refused_and_leave_nothing_behind() {
    let mut cluster = Cluster::start(1);
    let directory = cluster.directory.path().to_owned();
    for number in 0..20 {
        cluster.nodes[0].put(&format!("key-{number}"), noise(number, 50_000)).unwrap();
    }
    let endpoint = cluster.nodes[0].client.address();
    succeed(&directory, &["snapshot", "save", "a.snapshot", "--endpoints", &endpoint]);
    cluster.nodes[0].kill();

    let whole = fs::read(directory.join("a.snapshot")).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 4;
    let damaged: [(&[u8], &str); 4] = [
        (&flipped, "is damaged at byte"),
        (&whole[..whole.len() - 1], "is truncated at byte"),
        (&whole[..whole.len() / 2], "is truncated at byte"),
        (b"something else", "is not a kuberaft or etcd snapshot"),
    ];
    for (content, what) in damaged {
        fs::write(directory.join("bad.snapshot"), content).unwrap();
        let told = fail(&directory, &["snapshot", "inspect", "bad.snapshot"], 1);
        assert!(told.contains(what), "{told}");
        let restore = ["snapshot", "restore", "bad.snapshot", "--data-dir", "new", "--name", "n"];
        let told = fail(&directory, &restore, 1);
        assert!(told.contains(what), "{told}");
        assert!(!directory.join("new/data").exists() && !directory.join("new/data.new").exists());
    }

    // The next one is taken all the same, and then the directory is not empty any more.
    let restore = ["snapshot", "restore", "a.snapshot", "--data-dir", "new", "--name", "n"];
    succeed(&directory, &restore);
    let told = fail(&directory, &restore, 5);
    assert!(told.contains("not empty"), "{told}");
    let told = fail(&directory, &["snapshot", "save", "b.snapshot", "--endpoints", &endpoint], 1);
    assert!(told.contains("no node provided a snapshot"), "{told}");
    let left = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name());
    let left: Vec<_> = left.filter(|name| name.to_string_lossy().contains("b.snapshot")).collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn a_folder_of_backups_is_kept_short_and_stands_for_its_newest() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    let endpoint = cluster.nodes[0].client.address();
    succeed(directory, &["status", "--wait", "60s", "--endpoints", &endpoint]);
    let save = ["snapshot", "save", "--to", "backups", "--keep", "2", "--endpoints", &endpoint];
    let first = json(&succeed(directory, &save));
    let folder = directory.join("backups");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "a new folder is created");
    fs::remove_file(directory.join(first["file"].as_str().unwrap())).unwrap();
    // Of an older time, of another cluster, and of somebody else.
    let id = cluster.nodes[0].status().unwrap().cluster_id.unwrap();
    let older = [1, 2, 3].map(|day| format!("kuberaft-{id}-2020010{day}T000000Z.snapshot"));
    let others = ["kuberaft-00000000000000aa-20200101T000000Z.snapshot", "notes.txt"];
    for name in older.iter().map(String::as_str).chain(others) {
        fs::write(folder.join(name), "older").unwrap();
    }
    cluster.nodes[0].put("key", "saved").unwrap();
    let saved = json(&succeed(directory, &save));
    assert_eq!(saved["removed"].as_array().unwrap().len(), 2, "{saved}");
    let name = Path::new(saved["file"].as_str().unwrap()).file_name().unwrap().to_str().unwrap().to_owned();
    assert!(name.starts_with(&format!("kuberaft-{id}-2")), "{name}");
    let mut left: Vec<String> = fs::read_dir(&folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    left.sort();
    let mut expected = vec![older[2].clone(), name.clone(), others[0].to_owned(), others[1].to_owned()];
    expected.sort();
    assert_eq!(left, expected);

    let listed = json(&succeed(directory, &["snapshot", "list", "backups"]));
    assert_eq!(listed[0]["file"], saved["file"], "{listed}");
    assert!(listed.as_array().unwrap().len() == 3 && listed[1]["error"].is_string(), "{listed}");
    // Which of two clusters' is meant is not guessed.
    let told = fail(directory, &["snapshot", "inspect", "backups"], 2);
    assert!(told.contains("several clusters"), "{told}");
    fs::remove_file(folder.join(others[0])).unwrap();
    let inspected = json(&succeed(directory, &["snapshot", "inspect", "backups"]));
    assert_eq!(inspected["state_hash"], saved["state_hash"]);
    let restored =
        json(&succeed(directory, &["snapshot", "restore", "backups", "--data-dir", "new", "--name", "n"]));
    assert_eq!(restored["file"], saved["file"], "{restored}");
}

#[test]
fn nodes_join_a_restored_cluster_and_the_old_one_stays_away() {
    let mut cluster = Cluster::start(3);
    let directory = cluster.directory.path().to_owned();
    cluster.nodes[0].put("key", "saved").unwrap();
    let old: ClusterId = cluster.nodes[0].status().unwrap().cluster_id.unwrap();
    let endpoint = cluster.nodes[1].client.address();
    succeed(&directory, &["snapshot", "save", "a.snapshot", "--endpoints", &endpoint]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    for node in &cluster.nodes {
        fs::remove_dir_all(node.data()).unwrap();
    }
    let data = cluster.nodes[1].data();
    let data = data.to_str().unwrap();
    succeed(&directory, &["snapshot", "restore", "a.snapshot", "--data-dir", data, "--name", "2"]);
    cluster.start_all();
    until("all are voters", || (cluster.nodes[1].status()?.voters.len() == 3).then_some(()));
    for node in &cluster.nodes {
        assert_eq!(node.fetch("/get?key=key"), (200, "saved".into()));
        assert_ne!(node.status().unwrap().cluster_id, Some(old));
    }
}

#[test]
fn watches_and_reads_at_a_revision_that_a_restore_lost_get_compacted() {
    let cluster = Cluster::start(1);
    let (directory, old) = (cluster.directory.path(), &cluster.nodes[0]);
    let saved = old.put("config", "old").unwrap().revision;
    succeed(directory, &["snapshot", "save", "a.snapshot", "--endpoints", &old.client.address()]);
    let lost = old.put("config", "new").unwrap().revision;

    let mut restored = Cluster::prepare(1, &[]);
    let data = restored.nodes[0].data();
    succeed(
        directory,
        &["snapshot", "restore", "a.snapshot", "--name", "1", "--data-dir", data.to_str().unwrap()],
    );
    restored.start_all();
    let node = &restored.nodes[0];
    let base = node.status().unwrap().revision;
    assert!(base.0 < 10_u64.pow(14), "Lua prints {base} with 14 digits");
    let written = node.put("config", "restored").unwrap().revision;
    for revision in [lost, lost.next(), base.prev()] {
        assert_eq!(watch_from(node, revision, 1), Err(base), "{revision}");
        assert_eq!(node.fetch(&format!("/v1/kv/config?revision={revision}")).0, 410);
        assert_eq!(node.fetch(&format!("/v1/kv?prefix=c&revision={revision}")).0, 410);
        let read = serde_json::json!({"request_range": {"key": "Y29uZmln", "revision": revision.0}});
        let txn = serde_json::json!({"success": [read, {"request_put": {"key": "YQ=="}}]});
        let (status, body) = node.call_etcd("kv/txn", &txn);
        assert!(status == 400 && body.contains("compacted"), "{revision}: {status} {body}");
    }
    // The history that the backup has is kept, and leads over the gap.
    assert_eq!(watch_from(node, saved, 2), Ok(vec![saved, written]));
    assert_eq!(watch_from(node, base, 1), Ok(vec![written]));
}

#[test]
fn a_restore_begins_above_a_revision_that_it_is_told_of() {
    let cluster = Cluster::start(1);
    let directory = cluster.directory.path();
    succeed(
        directory,
        &["snapshot", "save", "a.snapshot", "--endpoints", &cluster.nodes[0].client.address()],
    );
    let restore = ["snapshot", "restore", "a.snapshot", "--name", "1", "--data-dir", "new"];
    let output = run(directory, &[&restore[..], &["--above-revision", "9000000000000000"]].concat());
    let report = json(&String::from_utf8_lossy(&output.stdout));
    assert!(report["restored"]["revision"].as_u64().unwrap() > 9_000_000_000_000_000, "{report}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("Lua"));
}

#[test]
fn a_watch_that_resumes_after_a_recovery_gets_compacted() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let survivor = cluster.other(leader);
    cluster.nodes[survivor].put("config", "old").unwrap();
    cluster.nodes[survivor].kill();
    let lost = cluster.nodes[leader].put("config", "new").unwrap().revision;
    cluster.nodes.iter_mut().for_each(Node::kill);
    let data = cluster.nodes[survivor].data();
    succeed(cluster.directory.path(), &["recover", "--data-dir", data.to_str().unwrap(), "--yes", "--force"]);
    cluster.nodes[survivor].start();
    cluster.ready();
    let base = cluster.nodes[survivor].status().unwrap().revision;
    assert!(base.0 < 10_u64.pow(14), "{base}");
    assert_eq!(watch_from(&cluster.nodes[survivor], lost.next(), 1), Err(base));
}

/// Watches the key `config` through etcd's API. Returns the revisions of `count` events, or the compact revision.
fn watch_from(node: &Node, start: Revision, count: usize) -> Result<Vec<Revision>, Revision> {
    let create = WatchCreateRequest {
        key: "config".into(),
        start_revision: start.0.cast_signed(),
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let watch = async {
        let mut client = WatchClient::connect(format!("http://{}", node.client.address())).await.unwrap();
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let (mut responses, mut seen) = (client.watch(requests).await.unwrap().into_inner(), Vec::new());
        while seen.len() < count {
            let response = responses.message().await.unwrap().unwrap();
            if response.canceled {
                return Err(Revision(response.compact_revision.cast_unsigned()));
            }
            seen.extend(
                response
                    .events
                    .into_iter()
                    .map(|event| Revision(event.kv.unwrap().mod_revision.cast_unsigned())),
            );
        }
        Ok(seen)
    };
    runtime()
        .block_on(async { tokio::time::timeout(PATIENCE, watch).await })
        .expect("the watcher hears nothing")
}

#[test]
fn etcds_snapshot_call_fails_without_a_quorum_and_names_the_way_to_a_stale_backup() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let survivor = &cluster.nodes[0];
    until("the call is refused for good", || {
        let (_, response) = survivor.call_etcd("maintenance/snapshot", &serde_json::json!({}));
        assert!(!response.contains("blob"), "a backup was sent");
        response.contains("--consistency stale").then_some(())
    });
}

#[test]
fn a_backup_of_a_standby_has_the_writes_of_its_source_or_fails() {
    let mut primary = Cluster::start(1);
    let standby = Cluster::start_with(1, &["--follow", &primary.addresses()[0]]);
    let written = primary.nodes[0].put("a", "v").unwrap().revision;
    let saved = standby.command(&["snapshot", "save", "backup"]);
    assert_eq!(json(&String::from_utf8_lossy(&saved.stdout))["revision"], written.0);

    primary.nodes[0].kill();
    let refused = standby.command(&["snapshot", "save", "backup", "--timeout=2s"]);
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && told.contains("--consistency stale"), "{told}");
    standby.insist(&["snapshot", "save", "backup", "--consistency=stale"], &[]);
}

#[test]
fn a_member_that_runs_as_etcd_sends_its_own_state_without_a_quorum() {
    let mut cluster = Cluster::prepare(3, &[]);
    let peers: Vec<_> =
        cluster.nodes.iter().map(|node| format!("{}=http://{}", node.name, node.peer.address())).collect();
    for node in &mut cluster.nodes {
        let (name, client, peer) = (&node.name, node.client.address(), node.peer.address());
        let script = format!(
            "exec \"$0\" etcd --name={name} --data-dir='{}' --listen-client-urls=http://{client} \
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} --initial-cluster={}",
            node.data().display(),
            peers.join(",")
        );
        node.wrapper = ["sh", "-c", &script].map(str::to_owned).into();
    }
    cluster.start_all();
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    until("the survivor sends a backup", || {
        cluster.nodes[0]
            .call_etcd("maintenance/snapshot", &serde_json::json!({}))
            .1
            .contains("blob")
            .then_some(())
    });
}
