//! `kuberaft import --missing`.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};

use super::archive::{archived, archiver};
use super::archive_faults::now;
use crate::harness::{Cluster, Process, program, until};

fn stdout(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.command(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Writes a file that sets `app/000` and so on to `value`.
fn write_keys(cluster: &Cluster, file: &str, count: usize, value: &str) {
    let line = |key| json!({ "key": format!("app/{key:03}"), "value": value }).to_string();
    fs::write(cluster.directory.path().join(file), (0..count).map(line).collect::<Vec<_>>().join("\n"))
        .unwrap();
}

#[test]
fn a_pipe_from_the_archive_undoes_a_delete_and_keeps_later_writes() {
    let cluster = Cluster::start(1);
    let _archiver = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    // More keys than two transactions hold.
    write_keys(&cluster, "old", 300, "old");
    stdout(&cluster, &["import", "old"]);
    let export = ["export", "app/", "--from", "archive", "--time", &now()];
    until("that time is archived", || cluster.command(&export).status.success().then_some(()));
    stdout(&cluster, &["del", "--prefix", "app/", "--yes"]);
    for key in ["app/000", "app/126", "app/127"] {
        cluster.nodes[0].put(key, "new").unwrap();
    }
    let undo = |flags: &[&str]| {
        let (reader, writer) = std::io::pipe().unwrap();
        let exporting = Process::start(program(&[], cluster.directory.path()).args(export).stdout(writer));
        let mut import = program(&[], cluster.directory.path());
        import.args(["import", "-", "--missing", "--endpoints", &cluster.addresses()[0]]).args(flags);
        let output = import.stdin(reader).output().unwrap();
        assert!(exporting.output().status.success() && output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    let preview = undo(&["--dry-run"]);
    assert!(preview.starts_with("create app/001\n") && !preview.contains("app/126"), "{preview}");
    assert!(preview.ends_with(": 297 to create, 3 already exist, 0 skipped for their lease\n"), "{preview}");
    assert_eq!(stdout(&cluster, &["export"]).lines().count(), 3);
    let report = undo(&[]);
    assert!(report.ends_with(", keys created: 297, already existed: 3\n"), "{report}");
    let keys = stdout(&cluster, &["export"]);
    assert_eq!((keys.matches("\"old\"").count(), keys.matches("\"new\"").count()), (297, 3));
    let again: Value = serde_json::from_str(&undo(&["-o", "json"])).unwrap();
    assert_eq!(again, json!({ "revision": null, "imported": 0, "existing": 300, "left_out": 0 }));
}

#[test]
fn of_two_imports_at_once_exactly_one_creates_each_key() {
    let cluster = Cluster::start(1);
    let values = ["one", "two"];
    for value in values {
        write_keys(&cluster, value, 1_000, value);
    }
    let imports = values.map(|file| {
        let mut import = program(&[], cluster.directory.path());
        import.args(["import", file, "--missing", "-o", "json", "--endpoints", &cluster.addresses()[0]]);
        Process::start(import.stdout(Stdio::piped()))
    });
    let reports = imports.map(|import| serde_json::from_slice::<Value>(&import.output().stdout).unwrap());
    let keys = stdout(&cluster, &["export"]);
    assert_eq!(keys.lines().count(), 1_000);
    for (value, report) in values.into_iter().zip(reports) {
        let stored = keys.matches(value).count();
        assert_eq!((&report["imported"], &report["existing"]), (&json!(stored), &json!(1_000 - stored)));
    }
}

#[test]
fn a_key_that_is_sent_alone_or_twice_is_not_overwritten_either() {
    let cluster = Cluster::start(1);
    cluster.nodes[0].put("long", "kept").unwrap();
    let lines = [("twice", "first".into()), ("twice", "second".into()), ("long", "x".repeat(600_000))];
    let lines = lines.map(|(key, value): (_, String)| json!({ "key": key, "value": value }).to_string());
    fs::write(cluster.directory.path().join("keys"), lines.join("\n")).unwrap();
    let preview = stdout(&cluster, &["import", "keys", "--missing", "--dry-run"]);
    assert!(preview.contains(": 1 to create, 2 already exist"), "{preview}");
    assert_eq!(
        stdout(&cluster, &["import", "keys", "--missing"]),
        "revision 3, keys created: 1, already existed: 2\n"
    );
    let expected = "{\"key\":\"long\",\"value\":\"kept\"}\n{\"key\":\"twice\",\"value\":\"first\"}\n";
    assert_eq!(stdout(&cluster, &["export"]), expected);
}
