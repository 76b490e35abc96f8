//! The times of revisions, reads at a time, and encrypted exports.

use std::fs;

use serde_json::Value;

use super::archive::{archived, archiver};
use super::archive_faults::{keys, now, start_node};
use crate::harness::{Cluster, fail, program, succeed};

fn printed(cluster: &Cluster, arguments: &[&str]) -> String {
    succeed(cluster.directory.path(), &[arguments, &["--endpoints", &cluster.addresses().join(",")]].concat())
}

fn refused(cluster: &Cluster, arguments: &[&str]) -> String {
    fail(cluster.directory.path(), &[arguments, &["--endpoints", &cluster.addresses().join(",")]].concat(), 1)
}

#[test]
fn a_cluster_its_backup_and_its_archive_know_when_each_revision_was_made() {
    let mut cluster = start_node();
    let _process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    cluster.nodes[0].put("k", "first").unwrap();
    let between = now();
    cluster.nodes[0].put("k", "second").unwrap();
    printed(&cluster, &["del", "k"]);
    let history = printed(&cluster, &["history", "k", "-o=json"]);
    let time = |line| serde_json::from_str::<Value>(line).unwrap()["time"].as_str().unwrap().to_owned();
    let times: Vec<String> = history.lines().map(time).collect();
    assert!(printed(&cluster, &["history", "k", "--times"]).ends_with(&format!("{} 4 delete k\n", times[2])));
    printed(&cluster, &["snapshot", "save", "backup"]);
    assert_eq!(printed(&cluster, &["history", "k", "-o=json", "--from=backup"]), history);
    archived(&cluster, 4, &[]);
    cluster.nodes[0].stop();
    cluster.start_all();

    for source in [&[][..], &["--from=archive"]] {
        let read = |arguments: &[&str]| printed(&cluster, &[arguments, source].concat());
        assert_eq!(read(&["history", "k", "-o=json"]), history);
        assert_eq!(read(&["get", "k", "--time", &between]), "first");
        assert_eq!(read(&["get", "--prefix", "", "--revision", &times[1]]), "k\nsecond\n");
        assert_eq!(keys(&read(&["export", "--time", &times[0]])), "k");
        assert_eq!(read(&["export", "--to-time", &times[2]]), "");
    }
    assert_eq!(printed(&cluster, &["list", "--time", &between]), "k\n");
    assert!(refused(&cluster, &["get", "k", "--time=2999-01-01T00:00:00Z"]).contains("in the future"));
    printed(&cluster, &["compact", "3"]);
    for time in [&between, "10m ago"] {
        assert!(refused(&cluster, &["get", "k", "--time", time]).contains(&times[1]));
    }
    assert_eq!(cluster.nodes[0].fetch("/v1/revision?revision=2").1.trim(), r#"{"revision":2,"time":null}"#);
}

#[test]
fn an_export_with_a_key_is_encrypted_and_import_reads_it() {
    let cluster = start_node();
    let directory = cluster.directory.path();
    let key = "--encryption-key-file=key";
    succeed(directory, &["snapshot", "keygen", "key"]);
    cluster.nodes[0].put("k", "precious").unwrap();
    printed(&cluster, &["export", key, "-o=out"]);
    assert!(fs::read(directory.join("out")).unwrap().starts_with(b"age-encryption.org/"));
    printed(&cluster, &["del", "k"]);
    assert!(refused(&cluster, &["import", "out"]).contains("it is encrypted"));
    printed(&cluster, &["import", "out", key]);
    assert_eq!(printed(&cluster, &["get", "k"]), "precious");

    printed(&cluster, &["snapshot", "save", "backup", key]);
    for (flags, is_encrypted) in [
        (&[][..], true),
        (&["--plaintext"], false),
        (&[key], true),
        (&["--encrypt"], true),
        (&["--from=backup"], true),
        (&["--from=backup", key, "--plaintext"], false),
        (&["--from=backup", "--encrypt"], true),
    ] {
        let mut command = program(&[], directory);
        command.env("KUBERAFT_ENCRYPTION_KEY_FILE", "key").args([
            "export",
            "--endpoints",
            &cluster.addresses()[0],
        ]);
        let output = command.args(flags).output().unwrap();
        let is_readable = String::from_utf8_lossy(&output.stdout).contains("precious");
        assert_eq!(
            (output.stdout.starts_with(b"age-"), is_readable),
            (is_encrypted, !is_encrypted),
            "{flags:?}"
        );
    }
}
