//! The directories, the backup and the archive that `tests/fixtures/record-release` recorded open whole: with every key at every
//! retained revision, the users and the leases. So does the follower of `tests/fixtures/record-follower`.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

use super::access::check_tenants;
use super::archive::archiver;
use super::released::converge;
use crate::harness::{Cluster, Node, fail, is_quick, run, succeed, until};

/// Add a folder at the end after recording it.
const RECORDED: [&str; 14] = [
    "0.1.0/68e99d8-three-nodes",
    "0.1.0/format-7-three-nodes",
    "0.1.0/level-5-three-nodes",
    "0.1.0/level-6-three-nodes",
    "0.1.0/level-7-three-nodes",
    "0.1.0/542dbfd-three-nodes",
    "0.1.1/63e98ed1-three-nodes",
    "0.1.1/level-9-three-nodes",
    "0.1.2/f7ae5c32-three-nodes",
    "0.1.3/level-10-three-nodes",
    "0.1.3/30c8a0f1-three-nodes",
    "0.1.3/level-11-three-nodes",
    "0.1.4/93a10ea7-three-nodes",
    "0.1.4/level-12-three-nodes",
];
const ROOT: &str = "--user=root:root-sesame";

/// What the release served.
#[derive(Deserialize)]
struct Expected {
    revision: u64,
    compacted: u64,
    state_hash: Value,
    /// The SHA-256 of `kuberaft export`, by revision.
    exports: BTreeMap<u64, String>,
    /// The lines of `kuberaft NAME list`, by name.
    lists: BTreeMap<String, Value>,
    /// Recorded from 0.1.4 on.
    #[serde(default)]
    keyed_writes: Vec<KeyedWrite>,
}

/// A command with an idempotency key, and what it printed.
#[derive(Deserialize)]
struct KeyedWrite {
    words: Vec<String>,
    response: Value,
}

struct Fixture {
    folder: PathBuf,
    expected: Expected,
}

/// A quick run omits those that were recorded between two releases, except for the newest.
fn fixtures() -> impl Iterator<Item = Fixture> {
    let is_superseded = |name: &&str| {
        (name.contains("/level-") || name.contains("/format-")) && Some(name) != RECORDED.last()
    };
    RECORDED.into_iter().filter(move |name| !(is_quick() && is_superseded(name))).map(|name| {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name);
        let expected = serde_json::from_slice(&fs::read(folder.join("expected.json")).unwrap()).unwrap();
        Fixture { folder, expected }
    })
}

/// Returns what a command prints when root sends it to this node.
fn ask(node: &Node, words: &[&str]) -> String {
    let at = format!("--endpoints={}", node.client.address());
    succeed(node.home(), &[words, &[ROOT, &at, "--timeout=30s"]].concat())
}

fn sha256(text: &str) -> String {
    digest(&SHA256, text.as_bytes()).as_ref().iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").unwrap();
        hex
    })
}

/// Whether `found` has all that was `recorded`. A later version may add fields.
fn includes(found: &Value, recorded: &Value) -> bool {
    match (found, recorded) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, value)| includes(&found[name], value))
        }
        (Value::Array(found), Value::Array(items)) => {
            found.len() == items.len() && found.iter().zip(items).all(|(found, item)| includes(found, item))
        }
        _ => found == recorded,
    }
}

impl Fixture {
    fn open(&self, file: &str) -> GzDecoder<File> {
        GzDecoder::new(File::open(self.folder.join(file)).unwrap())
    }

    fn unpack(&self, name: &str, to: &Path) {
        tar::Archive::new(self.open(&format!("{name}.tar.gz"))).unpack(to).unwrap();
    }

    /// Prepares nodes on the recorded directories.
    fn cluster(&self) -> Cluster {
        let cluster = Cluster::prepare(3, &["--log-segment-bytes=1MiB", "--admit=anyone"]);
        for node in &cluster.nodes {
            self.unpack(&node.name, &node.data());
        }
        cluster
    }

    /// Checks that the node serves what the release served, and remembers its outcomes.
    fn check(&self, node: &Node) {
        for (revision, expected) in &self.expected.exports {
            let found = sha256(&ask(node, &["export", &format!("--revision={revision}")]));
            assert_eq!(found, *expected, "node {} at revision {revision}", node.name);
        }
        let before = format!("--revision={}", self.expected.compacted - 1);
        let at = format!("--endpoints={}", node.client.address());
        assert!(fail(node.home(), &["export", &before, ROOT, &at], 1).contains("410 compacted"));
        self.check_lists(node);
        for write in &self.expected.keyed_writes {
            let words: Vec<_> =
                write.words.iter().map(String::as_str).chain([&*at, "--timeout=30s"]).collect();
            let retried: Value = serde_json::from_str(&succeed(node.home(), &words)).unwrap();
            assert!(includes(&retried, &write.response), "node {}: {words:?} gave {retried}", node.name);
        }
    }

    /// Checks all members, or only the one at `sample` in a quick run. Their state hashes are compared in any run.
    fn check_members(&self, cluster: &Cluster, sample: usize) {
        let nodes = if is_quick() { &cluster.nodes[sample..=sample] } else { &cluster.nodes[..] };
        for node in nodes {
            self.check(node);
        }
    }

    fn check_lists(&self, node: &Node) {
        for (name, recorded) in &self.expected.lists {
            let listed = ask(node, &[name, "list", "--output=json"]);
            let found: Value =
                listed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect();
            assert!(includes(&found, recorded), "node {}: {found} and not {recorded}", node.name);
        }
    }

    /// Restores `source`, which is in the cluster's directory, and checks the new cluster.
    fn check_restore(&self, cluster: &mut Cluster, source: &str) {
        let data = format!("--data-dir={}", cluster.nodes[0].data().display());
        let report = succeed(cluster.directory.path(), &["snapshot", "restore", source, "--name=1", &data]);
        let report: Value = serde_json::from_str(&report).unwrap();
        assert_eq!(report["revision"], self.expected.revision);
        assert_eq!(report["state_hash"], self.expected.state_hash);
        cluster.start_all();
        self.check(&cluster.nodes[0]);
        check_tenants(cluster);
    }
}

#[test]
fn the_recorded_members_continue_and_keep_everything_through_a_restart() {
    for fixture in fixtures() {
        let mut cluster = fixture.cluster();
        for node in &cluster.nodes {
            let verified = succeed(node.home(), &["debug", "verify", node.data().to_str().unwrap()]);
            assert!(verified.contains("No damage found"), "{verified}");
        }
        cluster.start_all();
        converge(&cluster);
        fixture.check_members(&cluster, 0);
        for node in &cluster.nodes {
            assert_eq!(node.status().unwrap().revision.0, fixture.expected.revision);
        }
        check_tenants(&cluster);

        // The feature level has risen, so this version may have converted the directories. A checkpoint then mixes old and new values.
        let value = "new".repeat(10_000);
        cluster.insist(&["put", "overwritten", &value, ROOT], &[]);
        converge(&cluster);
        cluster.nodes.iter_mut().for_each(Node::stop);
        cluster.start_all();
        converge(&cluster);
        fixture.check_members(&cluster, 1);
        assert!(cluster.command(&["get", "overwritten", ROOT]).stdout.starts_with(value.as_bytes()));
    }
}

#[test]
fn a_recorded_member_is_recovered_alone() {
    for fixture in fixtures() {
        let mut cluster = fixture.cluster();
        let data = format!("--data-dir={}", cluster.nodes[0].data().display());
        succeed(cluster.directory.path(), &["recover", &data, "--yes", "--force"]);
        cluster.nodes[0].start();
        cluster.ready();
        // A recovery compacts the history.
        let latest = sha256(&ask(&cluster.nodes[0], &["export"]));
        assert_eq!(latest, fixture.expected.exports[&fixture.expected.revision]);
        fixture.check_lists(&cluster.nodes[0]);
    }
}

#[test]
fn the_recorded_backup_is_restored() {
    for fixture in fixtures() {
        let mut cluster = Cluster::prepare(1, &[]);
        let mut backup = File::create(cluster.directory.path().join("backup")).unwrap();
        io::copy(&mut fixture.open("backup.gz"), &mut backup).unwrap();
        fixture.check_restore(&mut cluster, "backup");
    }
}

#[test]
fn the_recorded_archive_replays_to_each_revision_and_is_restored() {
    for fixture in fixtures() {
        let mut cluster = Cluster::prepare(1, &[]);
        let directory = cluster.directory.path().to_owned();
        fixture.unpack("archive", &directory.join("archive"));
        for (revision, expected) in &fixture.expected.exports {
            let replayed =
                succeed(&directory, &["export", "--from=archive", &format!("--to-revision={revision}")]);
            assert_eq!(sha256(&replayed), *expected, "revision {revision}");
        }
        fixture.check_restore(&mut cluster, "archive");
    }
}

#[test]
fn the_recorded_followers_keep_their_phase_and_are_promoted() {
    check_follower("0.1.0/542dbfd-follower.tar.gz");
    check_follower("0.1.1/63e98ed1-follower.tar.gz");
    check_follower("0.1.2/f7ae5c32-follower.tar.gz");
    check_follower("0.1.3/30c8a0f1-follower.tar.gz");
    check_follower("0.1.4/93a10ea7-follower.tar.gz");
}

fn check_follower(name: &str) {
    let mut cluster = Cluster::prepare(1, &[]);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name);
    tar::Archive::new(GzDecoder::new(File::open(file).unwrap())).unpack(cluster.nodes[0].data()).unwrap();
    cluster.start_all();
    let printed = |words: &[&str]| String::from_utf8(cluster.command(words).stdout).unwrap();
    let status = printed(&["follow", "status", "--output=text"]);
    assert!(status.contains("forwarding") && status.contains("at revision 5"), "{status}");

    // Its source is gone.
    cluster.insist(&["follow", "promote", "--force", "--yes"], &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.fetch("/v1/kv/seeded"), (200, "1".to_owned()));
    assert_eq!(node.fetch("/v1/kv/leased"), (200, "3".to_owned()));
    assert_eq!(node.fetch("/v1/kv/deleted").0, 404);
    assert!(node.fetch("/v1/leases").1.contains(":600"));
    assert!(printed(&["role", "list"]).contains("reader"));
    node.put("new", "value").unwrap();
}

#[test]
fn an_archive_of_format_1_is_continued() {
    let fixture = fixtures().next().unwrap();
    let mut cluster = fixture.cluster();
    let directory = cluster.directory.path().to_owned();
    fixture.unpack("archive", &directory.join("archive"));
    cluster.start_all();
    let mut archiver = archiver(&cluster, &[ROOT]);
    ask(&cluster.nodes[0], &["put", "upgraded", "yes"]);
    let revision = cluster.nodes[0].status().unwrap().revision.0;
    let new_base = until("a new base is taken, and the log continues the recorded one", || {
        let listed = run(&directory, &["snapshot", "list", "archive"]);
        let [new, recorded]: [Value; 2] = serde_json::from_slice(&listed.stdout).ok()?;
        (recorded["restorable_to"]["revision"] == revision).then_some(new)
    });
    archiver.kill();
    // It could hide a gap between the two formats.
    fs::remove_file(directory.join(new_base["file"].as_str().unwrap())).unwrap();

    let export = |revision: u64| {
        succeed(&directory, &["export", "--from=archive", &format!("--to-revision={revision}")])
    };
    assert_eq!(export(revision), ask(&cluster.nodes[0], &["export", &format!("--revision={revision}")]));
    let recorded = fixture.expected.revision;
    assert_eq!(sha256(&export(recorded)), fixture.expected.exports[&recorded]);
}
