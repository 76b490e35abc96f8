//! Listings, transactions, watches, leases and locks of real processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kuberaft_client::client::wire::{ChangeEntry, OpRequest, PutRequest, Text, TxnRequest};
use kuberaft_client::client::{ClientError, ClusterClient, Consistency, Listing};
use kuberaft_types::{Condition, IdempotencyKey, Revision};
use rustix::process::Signal;

use crate::harness::{Cluster, PATIENCE, Process, program, runtime, until};

/// Each transaction sets both keys to its number.
fn pair(number: u64) -> TxnRequest {
    let put = |key: &str| {
        let (key, value) = (Text(key.to_owned().into()), Text(number.to_string().into()));
        OpRequest::Put(PutRequest { key, value, lease: None })
    };
    TxnRequest { then: vec![put("pair/a"), put("pair/b")], ..TxnRequest::default() }
}

/// Writes until `count` transactions are acknowledged. Each takes effect once, although nodes are killed.
async fn write(addresses: Vec<String>, count: u64, done: Arc<AtomicU64>) {
    let mut client = ClusterClient::new(addresses, PATIENCE).unwrap();
    for number in 0..count {
        let name = IdempotencyKey::new(format!("pair-{number}")).unwrap();
        client.txn_once(&pair(number), &name).await.unwrap();
        done.fetch_add(1, Ordering::SeqCst);
    }
}

#[test]
fn a_watch_shows_every_transaction_once_and_whole_while_leaders_are_killed() {
    const WRITES: u64 = 300;
    let mut cluster = Cluster::start_with(3, &["--request-timeout=2s"]);
    let done = Arc::<AtomicU64>::default();
    let writer = runtime().spawn(write(cluster.addresses(), WRITES, Arc::clone(&done)));
    let watcher = {
        let client = ClusterClient::new(cluster.addresses(), PATIENCE).unwrap();
        runtime().spawn(async move {
            let mut watch = client.watch(b"pair/", Some(Revision(1)));
            let mut last = Revision(1);
            for number in 0..WRITES {
                let event = watch.next().await.unwrap();
                assert!(event.revision > last, "{event:?} after {last}");
                last = event.revision;
                let shown: Vec<_> = event.changes.iter().map(shown).collect();
                assert_eq!(shown, [format!("pair/a={number}"), format!("pair/b={number}")]);
            }
        })
    };
    for kills in 1..=2 {
        let wanted = kills * WRITES / 3;
        until("writes are answered", || (done.load(Ordering::SeqCst) >= wanted).then_some(()));
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        cluster.nodes[leader].restart();
    }
    runtime().block_on(writer).unwrap();
    runtime().block_on(watcher).unwrap();
}

fn shown(change: &ChangeEntry) -> String {
    match change {
        ChangeEntry::Put(entry) => {
            let text = |text: &Text| String::from_utf8(text.0.to_vec()).unwrap();
            format!("{}={}", text(&entry.key), entry.value.as_ref().map_or_default(text))
        }
        ChangeEntry::Delete { key, .. } => panic!("{key:?} was never deleted"),
    }
}

#[test]
fn the_history_survives_a_restart_of_all_nodes_and_a_compaction_holds_everywhere() {
    let mut cluster = Cluster::start(3);
    runtime().block_on(write(cluster.addresses(), 5, Arc::default()));
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all();
    let mut client = ClusterClient::new(cluster.addresses(), PATIENCE).unwrap();
    // The first transaction made revision 2.
    let then = Listing { revision: Some(Revision(3)), ..Listing::default() };
    let page = runtime().block_on(client.list(&then, None)).unwrap();
    let values: Vec<_> = page.keys.iter().map(|entry| entry.value.clone().unwrap().0).collect();
    assert_eq!((page.count, values), (2, vec![Bytes::from_static(b"1"); 2]));
    runtime().block_on(client.compact(Revision(4))).unwrap();
    for address in cluster.addresses() {
        let mut client = ClusterClient::new([address], PATIENCE).unwrap();
        let error = runtime().block_on(client.list(&then, None)).unwrap_err();
        assert!(matches!(&error, ClientError::Problem(problem) if problem.code == "compacted"), "{error}");
    }
}

#[test]
fn the_commands_list_watch_and_change_many_keys() {
    let cluster = Cluster::start(1);
    let run = |arguments: &[&str]| {
        let output = cluster.command(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    for key in ["app/a", "app/b", "other"] {
        run(&["put", key, "1"]);
    }
    assert_eq!(run(&["list", "app/"]), "app/a\napp/b\n");
    assert_eq!(run(&["list", "--prefix", "app/"]), "app/a\napp/b\n");
    assert_eq!(run(&["list", "--limit=1", "-o", "json"]).lines().count(), 1);
    assert_eq!(run(&["del", "--prefix", "app/"]), "revision 5, keys deleted: 2\n");
    assert_eq!(run(&["get", "app/a", "--revision=4"]), "1");
    assert_eq!(run(&["watch", "app/b", "--since=2", "--count=1"]), "3 put app/b 1\n");
    let changes = run(&["watch", "--prefix", "app/", "--since=2", "--count=2"]);
    assert_eq!(changes, "3 put app/b 1\n5 delete app/a\n5 delete app/b\n");
    assert_eq!(run(&["compact", "5"]), "oldest revision 5\n");
    let output = cluster.command(&["get", "app/a", "--revision=4"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("410 compacted"));
}

#[test]
fn what_is_exported_can_be_imported_whatever_its_bytes_are() {
    let cluster = Cluster::start(1);
    let run = |arguments: &[&str]| {
        let output = cluster.command(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let write = |name: &str, lines: &str| std::fs::write(cluster.directory.path().join(name), lines).unwrap();
    // More keys than a transaction has, one of them twice, and a value that is too long for JSON.
    let mut lines: Vec<String> =
        (0..300).map(|key| format!("{{\"key\":\"key-{key:03}\",\"value\":\"{key}\"}}")).collect();
    lines.push("{\"key\":\"key-299\",\"value\":\"last\"}\n".into());
    lines.push("{\"key\":{\"base64\":\"/wA=\"},\"value\":{\"base64\":\"AP8K\"},\"mod_revision\":7}".into());
    lines.push(format!("{{\"key\":\"long\",\"value\":{{\"base64\":\"{}\"}}}}", "////".repeat(500_000)));
    lines.push("{\"key\":\"alive\",\"value\":\"\",\"lease\":\"00000000000000ab\"}\n".into());
    write("given", &lines.join("\n"));
    assert_eq!(run(&["import", "given", "--yes"]), "revision 6, keys imported: 303, left out: 1\n");
    let exported = run(&["export"]);
    assert_eq!(exported.lines().count(), 302);
    assert!(exported.contains("{\"key\":\"key-299\",\"value\":\"last\"}\n"));
    run(&["export", "-o", "exported"]);
    run(&["del", "--prefix", "", "--yes"]);
    run(&["import", "exported"]);
    assert_eq!(run(&["export"]), exported);

    write("wrong", "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}\n");
    let output = cluster.command(&["import", "wrong"]);
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("line 2 of wrong: missing field `value`"), "{error}");
}

#[test]
fn an_election_has_one_leader_who_resigns_when_it_is_told_to_end() {
    let cluster = Cluster::start(3);
    let start = |name: &str, arguments: &[&str]| {
        let output = std::fs::File::create(cluster.directory.path().join(name)).unwrap();
        let mut command = program(&[], cluster.directory.path());
        command.args(["elect", "jobs"]).args(arguments).stdout(output);
        Process::start(command.env("KUBERAFT_ENDPOINTS", cluster.addresses().join(",")))
    };
    let prints = |name: &str, text: &str| {
        let path = cluster.directory.path().join(name);
        until(format!("{name} prints {text:?}"), || {
            (std::fs::read_to_string(&path).unwrap() == text).then_some(())
        });
    };
    let _observer = start("observer", &["--listen"]);
    prints("observer", "no leader\n");
    let mut one = start("one", &["1"]);
    prints("one", "leader 1\n");
    let _two = start("two", &["2"]);
    until("the second candidate waits", || {
        (cluster.command(&["list", "jobs/"]).stdout.split(|byte| *byte == b'\n').count() == 3).then_some(())
    });
    one.signal(Signal::INT);
    let status = until("the first candidate ends", || one.has_ended());
    assert_eq!(status.code(), Some(0));
    prints("two", "leader 2\n");
    prints("observer", "no leader\nleader 1\nleader 2\n");
}

#[test]
fn a_lease_ends_under_another_leader_unless_it_is_renewed() {
    let mut cluster = Cluster::start(3);
    let mut client = ClusterClient::new(cluster.addresses(), PATIENCE).unwrap();
    let put = |client: &mut ClusterClient, key: &str, lease| {
        let name = IdempotencyKey::new(key.to_owned()).unwrap();
        let put = client.put_leased_once(key.as_bytes(), Bytes::new(), Condition::Always, lease, &name);
        runtime().block_on(put).unwrap();
    };
    let [short, kept] = [2, 10].map(|seconds| runtime().block_on(client.grant_lease(seconds)).unwrap());
    put(&mut client, "short", short.lease);
    put(&mut client, "kept", kept.lease);
    let keeper = {
        let mut client = ClusterClient::new(cluster.addresses(), PATIENCE).unwrap();
        runtime().spawn(async move { client.keep_lease(kept).await })
    };
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    let other = cluster.other(leader);
    let get = |key| cluster.nodes[other].get(key, Consistency::Linearizable);
    until("the lease that nobody renews ends", || matches!(get("short"), Ok(None)).then_some(()));
    assert!(get("kept").unwrap().is_some());
    runtime().block_on(client.revoke_lease(kept.lease)).unwrap();
    assert_eq!(get("kept").unwrap(), None);
    let error = runtime().block_on(keeper).unwrap();
    assert!(matches!(&error, ClientError::Problem(problem) if problem.code == "lease_not_found"), "{error}");
}

#[test]
fn a_lock_is_held_by_one_command_at_a_time() {
    let cluster = Cluster::start(3);
    let shared = cluster.directory.path().join("counter");
    std::fs::write(&shared, "0").unwrap();
    // Without the lock, two of them would read the same number.
    let script = format!("n=$(cat {0}); sleep 0.05; echo $((n + 1)) > {0}", shared.display());
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let output = cluster.command(&["lock", "jobs", "--", "sh", "-c", &script]);
                assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            });
        }
    });
    assert_eq!(std::fs::read_to_string(&shared).unwrap().trim(), "8");
    assert_eq!(cluster.command(&["lock", "jobs", "--", "sh", "-c", "exit 7"]).status.code(), Some(7));
    assert_eq!(cluster.command(&["list", "jobs/"]).stdout, b"");
}
