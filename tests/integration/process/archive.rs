//! The archived log: restores to a revision or a time, through crashes of members and of the archiver.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Cluster, Folder, Node, Process, Random, fail, program, run, succeed, until};

/// `kuberaft archive` with short intervals. Its log is `archiver.log`.
pub(super) fn start_archiver(command: Command, cluster: &Cluster, flags: &[&str]) -> Process {
    start_archiver_at(command, cluster, &cluster.addresses().join(","), flags)
}

pub(super) fn start_archiver_at(
    mut command: Command,
    cluster: &Cluster,
    endpoints: &str,
    flags: &[&str],
) -> Process {
    let log = File::options().append(true).create(true).open(cluster.directory.path().join("archiver.log"));
    command.args(["archive", "--interval=200ms", "--endpoints", endpoints]).args(flags);
    Process::start(command.stderr(log.unwrap()))
}

pub(super) fn archiver(cluster: &Cluster, flags: &[&str]) -> Process {
    start_archiver(program(&[], cluster.directory.path()), cluster, &[&["--to=archive"], flags].concat())
}

/// The first and last revision that the newest base of a listing can restore.
pub(super) fn newest_range(listing: &[u8]) -> Option<(u64, u64)> {
    let newest = &serde_json::from_slice::<Value>(listing).ok()?[0];
    let base = newest["revision"].as_u64()?;
    Some((base, newest["restorable_to"]["revision"].as_u64().unwrap_or(base)))
}

/// Waits until the archive reaches `revision`. Returns the revision of its newest base.
pub(super) fn archived(cluster: &Cluster, revision: u64, flags: &[&str]) -> u64 {
    until(format!("revision {revision} is archived"), || {
        let listed = run(cluster.directory.path(), &[&["snapshot", "list", "archive"], flags].concat());
        newest_range(&listed.stdout).filter(|(_, end)| *end >= revision).map(|(base, _)| base)
    })
}

fn revision(cluster: &Cluster) -> u64 {
    until("the leader has a status", || cluster.nodes[cluster.leader()].status()).revision.0
}

/// The log objects below `place`, in order.
pub(super) fn objects(place: &Path) -> Vec<PathBuf> {
    let folder = fs::read_dir(place.join("log")).unwrap().next().unwrap().unwrap().path();
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect();
    paths.sort();
    paths
}

fn restore(directory: &Path, data: &str, flags: &[&str]) -> Value {
    let arguments = ["snapshot", "restore", "archive", "--name=1", "--data-dir", data];
    serde_json::from_str(&succeed(directory, &[&arguments, flags].concat())).unwrap()
}

#[test]
fn every_revision_of_a_cluster_under_faults_is_restored_as_it_was() {
    let mut cluster = Cluster::start_with(3, &["--bcrypt-cost=4"]);
    let directory = cluster.directory.path().to_owned();
    let mut archivers = [archiver(&cluster, &[]), Process::default()];
    archived(&cluster, 1, &[]);
    let load = [
        "bench",
        "--duration=1h",
        "--rate=200",
        "--clients=4",
        "--keys=50",
        "--value-bytes=20",
        "--endpoints",
    ];
    let mut load = Process::start(program(&[], &directory).args(load).arg(cluster.addresses().join(",")));
    for round in 0..4 {
        cluster.insist(&["user", "add", &format!("user-{round}"), "--no-password"], &["exists"]);
        cluster.insist(
            &["put", &format!("leased-{round}"), "v", "--ttl", if round == 0 { "1s" } else { "1h" }],
            &[],
        );
        cluster.insist(&["del", "--prefix", "bench-000000001"], &[]);
        let before = revision(&cluster);
        until("the load writes", || (revision(&cluster) > before + 50).then_some(()));
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        // From the second round on, two archivers write to the same place.
        archivers[round % 2].kill();
        cluster.leader();
        archivers[round % 2] = archiver(&cluster, &[]);
        cluster.nodes[leader].start();
        cluster.ready();
    }
    load.kill();
    until("the short lease has expired", || {
        (!cluster.command(&["get", "leased-0"]).status.success()).then_some(())
    });
    cluster.insist(&["put", "last", "v"], &[]);
    let end = revision(&cluster);
    archived(&cluster, end, &[]);
    drop(archivers);

    let mut random = Random(7);
    for at in (0..50).map(|_| (1 + random.below(end)).to_string()) {
        let live = cluster.command(&["export", "--revision", &at]);
        assert!(live.status.success(), "{}", String::from_utf8_lossy(&live.stderr));
        let replayed = succeed(&directory, &["export", "--from=archive", "--to-revision", &at]);
        assert_eq!(replayed, String::from_utf8(live.stdout).unwrap(), "revision {at}");
    }
    // The digest covers leases, users and history.
    let live: Value = serde_json::from_slice(&cluster.command(&["snapshot", "save", "live"]).stdout).unwrap();
    let mut restored = Cluster::prepare(1, &[]);
    let report = restore(&directory, restored.nodes[0].data().to_str().unwrap(), &[]);
    assert_eq!((&report["revision"], &report["state_hash"]), (&json!(end), &live["state_hash"]));
    restored.start_all();
    for list in [["user", "list"], ["export", "leased-"]] {
        assert_eq!(restored.command(&list).stdout, cluster.command(&list).stdout);
    }
}

#[test]
fn an_archiver_that_is_stopped_uploads_the_writes_that_it_has_not_received_yet() {
    let cluster = Cluster::start(1);
    let archiver = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    // More than the sockets can hold waits for the archiver when it gets the signal.
    archiver.signal(Signal::STOP);
    cluster.insist(&["bench", "--requests=40", "--clients=1", "--value-bytes=512KiB", "--warmup=0s"], &[]);
    archiver.signal(Signal::TERM);
    archiver.signal(Signal::CONT);
    assert!(archiver.output().status.success());
    assert_eq!(restore(cluster.directory.path(), "restored", &[])["revision"], revision(&cluster));
}

#[test]
fn an_encrypted_archive_undoes_a_mistake_by_its_time_and_outlives_the_cluster() {
    let mut cluster = Cluster::start(1);
    let (directory, key) = (cluster.directory.path().to_owned(), "--encryption-key-file=key");
    for file in ["key", "other"] {
        succeed(&directory, &["snapshot", "keygen", file]);
    }
    assert!(fail(&directory, &["snapshot", "keygen", "key"], 1).contains("exists"));
    let mut archiver = archiver(&cluster, &[key]);
    archived(&cluster, 1, &[key]);
    cluster.nodes[0].put("app/a", "precious").unwrap();
    let second = jiff::Timestamp::now().as_second() + 1;
    until("the next second", || (jiff::Timestamp::now().as_second() > second).then_some(()));
    let before = format!("--to-time={}", jiff::Timestamp::from_second(second).unwrap());
    cluster.insist(&["del", "--prefix", "app/"], &[]);
    archived(&cluster, 3, &[key]);

    succeed(&directory, &["export", "app/", "--from=archive", &before, key, "-o", "app.jsonl"]);
    cluster.insist(&["import", "app.jsonl", key], &[]);
    assert_eq!(cluster.nodes[0].fetch("/get?key=app/a"), (200, "precious".into()));
    archived(&cluster, 4, &[key]);
    cluster.nodes[0].kill();
    archiver.terminate();
    assert_eq!(restore(&directory, "at-the-end", &[key])["revision"], 4);
    assert_eq!(restore(&directory, "before", &[key, &before])["revision"], 2);

    for object in objects(&directory.join("archive")) {
        assert!(!fs::read(object).unwrap().windows(8).any(|part| part == b"precious"));
    }
    for (flags, code, part) in [
        (&["--encryption-key-file=other"][..], 1, "wrong key"),
        (&[], 1, "it is encrypted"),
        (&[key, "--to-revision=5"], 1, "ends at revision 4"),
        (&[key, "--to-time=2020-01-01T00:00:00Z"], 1, "begins later"),
        (&[key, "--to-time=2020-01-01T00:00:00"], 2, "a time zone"),
    ] {
        let restore = ["snapshot", "restore", "archive", "--name=1", "--data-dir=refused"];
        let told = fail(&directory, &[&restore, flags].concat(), code);
        assert!(told.contains(part) && !directory.join("refused").exists(), "{told}");
    }
}

/// With these, the members would drop an entry soon after they have applied it.
const SHORT_LOG: [&str; 4] = [
    "--log-segment-bytes=64KiB",
    "--trailing-entries=8",
    "--checkpoint-interval=20ms",
    "--compress-values=false",
];

/// Writes 200 values, and waits until all members have compacted their logs.
fn write_past_the_log(cluster: &Cluster, value_bytes: &str) {
    cluster.insist(
        &["bench", "--duration=0s", "--requests=200", "--clients=1", "--value-bytes", value_bytes],
        &[],
    );
    let applied = cluster.nodes[cluster.leader()].metric::<u64>("kuberaft_raft_applied_index");
    for node in &cluster.nodes {
        until("a checkpoint", || (node.metric("kuberaft_raft_snapshot_index") >= applied).then_some(()));
    }
}

fn segments(node: &Node) -> usize {
    fs::read_dir(node.data().join("data/wal")).unwrap().count()
}

#[test]
fn every_member_keeps_its_log_for_an_archiver_that_is_away_also_across_a_restart() {
    let mut cluster = Cluster::start_with(3, &SHORT_LOG);
    let directory = &cluster.directory.path().to_owned();
    let start = |cluster: &Cluster, member: usize| {
        start_archiver_at(program(&[], directory), cluster, &cluster.addresses()[member], &["--to=archive"])
    };
    let mut first = start(&cluster, 0);
    archived(&cluster, 1, &[]);
    for node in &cluster.nodes {
        until("the member has noted the archiver", || {
            fs::read_to_string(node.data().join("data/notes")).ok()?.contains("archivers").then_some(())
        });
    }
    first.kill();
    cluster.insist(&["put", "during", "v"], &[]);
    // A status can lag behind the response to a write.
    let during =
        until("the status has the put", || Some(revision(&cluster)).filter(|at| *at > 1)).to_string();
    write_past_the_log(&cluster, "8KiB");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.start_all();
    write_past_the_log(&cluster, "8KiB");
    let held = segments(&cluster.nodes[1]);

    let _second = start(&cluster, 2);
    assert_eq!(archived(&cluster, revision(&cluster), &[]), 1, "no second base is needed");
    assert_eq!(
        succeed(directory, &["get", "during", "--from=archive", "--to-revision", &during]).trim(),
        "v"
    );
    until("the idle members free the log", || (segments(&cluster.nodes[1]) < held / 2).then_some(()));
}

/// Stops the archiver while more segments are written than a member holds for it. Returns its log after it has caught up.
fn after_an_interruption(flags: &[&str]) -> (Cluster, String, u64) {
    let cluster = Cluster::start_with(1, &[&SHORT_LOG, flags].concat());
    let mut first = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("early", "v").unwrap();
    archived(&cluster, 2, &[]);
    first.kill();
    for _ in 0..2 {
        write_past_the_log(&cluster, "40KiB");
    }
    let _second = archiver(&cluster, &[]);
    let base = archived(&cluster, 402, &[]);
    let log = fs::read_to_string(cluster.directory.path().join("archiver.log")).unwrap();
    (cluster, log, base)
}

#[test]
fn a_gap_is_reported_and_closed_by_a_base_unless_the_members_retain_their_log() {
    let (_, log, base) = after_an_interruption(&["--log-retention-bytes=64MiB"]);
    assert!(base == 1 && !log.contains("gap"), "{log}");

    let (cluster, log, base) = after_an_interruption(&[]);
    assert!(base == 402 && log.contains("the archive has a gap"), "{log}");
    let directory = cluster.directory.path();
    assert!(succeed(directory, &["export", "--from=archive", "--to-revision=2"]).contains("early"));
    let told = fail(directory, &["export", "--from=archive", "--to-revision=3"], 1);
    assert!(told.contains("revision 2"), "{told}");
}

#[test]
fn retention_removes_only_what_no_kept_base_needs() {
    let cluster = Cluster::start(1);
    let _archiver = archiver(&cluster, &["--base-interval=1s", "--keep-for=1s"]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("first", "v").unwrap();
    archived(&cluster, 2, &[]);
    let directory = cluster.directory.path();
    let first = until("an object", || {
        directory.join("archive/log").exists().then(|| objects(&directory.join("archive")).pop())?
    });
    until("the first object is removed", || (!first.exists()).then_some(()));
    cluster.nodes[0].put("second", "v").unwrap();
    archived(&cluster, 3, &[]);
    assert!(fail(directory, &["export", "--from=archive", "--to-revision=1"], 1).contains("begins later"));
    assert_eq!(succeed(directory, &["export", "--from=archive", "--to-revision=3"]).lines().count(), 2);
}

/// `93a10ea7:tests/fixtures/record-archive` made it. The digests in its stamps prove that its entries are applied as they were then.
#[test]
fn the_archive_of_the_first_version_replays_to_the_same_state() {
    let (folder, fixture) =
        (Folder::new(), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1.0/archive"));
    std::os::unix::fs::symlink(fixture.join("objects"), folder.path().join("archive")).unwrap();
    let key = format!("--encryption-key-file={}", fixture.join("key").display());
    let expected: Value = serde_json::from_slice(&fs::read(fixture.join("expected.json")).unwrap()).unwrap();
    let restored = restore(folder.path(), "data", &[&key]);
    assert_eq!(
        (&restored["revision"], &restored["state_hash"]),
        (&expected["revision"], &expected["state_hash"])
    );
}
