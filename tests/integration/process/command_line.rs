//! The commands that browse and edit keys.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use crate::harness::{Cluster, program, until};

/// Runs `line` with the endpoints before the command, as users of etcdctl write it.
fn run(cluster: &Cluster, line: &str, editor: &str) -> (i32, String, String) {
    let home = cluster.nodes[0].home();
    let mut command = program(&[], home);
    command.args(["--endpoints", &cluster.addresses()[0]]).args(line.split(' '));
    let Output { status, stdout, stderr } =
        command.env("VISUAL", editor).env("TMPDIR", home).output().unwrap();
    (status.code().unwrap(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

fn ok(cluster: &Cluster, line: &str) -> String {
    let (code, printed, errors) = run(cluster, line, "");
    assert_eq!(code, 0, "{line}: {errors}");
    printed
}

fn parsed(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, line)).unwrap()
}

#[test]
fn keys_are_browsed_by_prefix() {
    let cluster = Cluster::start(1);
    for line in [
        "set app/db/host h",
        "set app/db/port 5432",
        "set app/name a\nb",
        "set big/x 0123456789",
        "set top 1",
    ] {
        ok(&cluster, line);
    }
    assert_eq!(ok(&cluster, "get --prefix app/"), "app/db/host\nh\napp/db/port\n5432\napp/name\na\nb\n");
    assert_eq!(ok(&cluster, "get --prefix app/ --revision 2"), "app/db/host\nh\n");
    assert_eq!(ok(&cluster, "get --prefix big -o json"), ok(&cluster, "list big -o json"));
    assert_eq!(ok(&cluster, "ls --tree app/"), "app/\n├── db/\n│   ├── host\n│   └── port\n└── name\n");
    assert_eq!(run(&cluster, "ls --tree -o json", "").0, 2);
    let group = |name, bytes| json!([{"name": name, "keys": 1, "bytes": bytes}]);
    let app = json!({"prefix": "app/", "keys": 3, "bytes": 38, "prefixes": [{"prefix": "app/db/", "keys": 2, "bytes": 27}], "groups": group("app/name", 11)});
    let big = json!({"prefix": "big/", "keys": 1, "bytes": 15, "groups": group("big/x", 15)});
    let all =
        json!({"prefix": "", "keys": 5, "bytes": 57, "prefixes": [app, big], "groups": group("top", 4)});
    assert_eq!(parsed(&cluster, "du --depth 2 -o json"), all);
    assert_eq!(parsed(&cluster, "du --depth 0 -o json"), json!({"prefix": "", "keys": 5, "bytes": 57}));
    let table = ok(&cluster, "du").split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(table, "SIZE KEYS PREFIX 38 B 3 app/ 15 B 1 big/ 4 B 1 top 57 B 5 (total)");
    ok(&cluster, "rm top");
    until("the quota is set", || ok(&cluster, "status -o table").contains(" quota (0%)").then_some(()));
    until("the keys are counted", || {
        ok(&cluster, "status -o table").contains("\nRevision 7, 4 keys, ").then_some(())
    });
    assert_eq!(parsed(&cluster, "status")[0]["usage"]["keys"], 4);
    let (code, _, said) = run(&cluster, "export -o json", "");
    assert!(
        code == 2 && said.contains("-o ./json") && !cluster.nodes[0].home().join("json").exists(),
        "{said}"
    );
    let (code, printed, said) = run(&cluster, "del --yes --prefix ", "");
    assert!(code == 0 && printed.ends_with("keys deleted: 4\n") && said.is_empty(), "{said}");
}

#[test]
fn the_history_of_a_key_spans_deletions_pages_and_compactions() {
    let cluster = Cluster::start(1);
    for line in ["put k one", "put k2 other", "del k", "put k two", "put k2 other"] {
        ok(&cluster, line);
    }
    assert_eq!(ok(&cluster, "history k"), "2 put k one\n4 delete k\n5 put k two\n");
    for (revision, expected) in [(4, "4 delete k\n5 put k two\n"), (5, "5 put k two\n"), (6, "5 put k two\n")]
    {
        ok(&cluster, &format!("compact {revision}"));
        let (_, printed, note) = run(&cluster, "history k", "");
        assert!(
            printed == expected && note.contains(&format!("before revision {revision} ")),
            "{printed}{note}"
        );
    }
    assert_eq!(cluster.nodes[0].fetch("/v1/history?key=k&since=3").0, 410);
    assert_eq!(run(&cluster, "history none", "").0, 1);
    for byte in b'a'..=b'e' {
        cluster.nodes[0].put("large", vec![byte; 1 << 20]).unwrap();
    }
    let starts: Vec<String> =
        ok(&cluster, "history large").lines().map(|line| line[..12].to_owned()).collect();
    assert_eq!(starts, ["7 put large ", "8 put large ", "9 put large ", "10 put large", "11 put large"]);
}

#[test]
fn an_edit_keeps_the_lease_and_never_overwrites_another_write() {
    let cluster = Cluster::start(1);
    assert_eq!(run(&cluster, "edit new", "echo hello >").0, 0);
    assert_eq!(
        (ok(&cluster, "get new"), ok(&cluster, "ttl new")),
        ("hello".into(), "never expires\n".into())
    );
    assert_eq!(run(&cluster, "ttl none", "").0, 1);
    ok(&cluster, "put k red\n --ttl 1h");
    let time = parsed(&cluster, "ttl k -o json");
    assert!(time["ttl_seconds"] == 3_600 && time["remaining_seconds"].as_u64().unwrap() <= 3_600, "{time}");
    assert_eq!(run(&cluster, "edit k", "sed -i s/red/blue/").1, "revision 4\n");
    assert_eq!(
        (ok(&cluster, "get k"), &parsed(&cluster, "ttl k -o json")["lease"]),
        ("blue\n".into(), &time["lease"])
    );
    assert!(run(&cluster, "edit k", "true").2.contains("unchanged"));
    assert!(run(&cluster, "edit k", "false").2.contains("the editor `false` failed"));
    let (binary, endpoint) = (env!("CARGO_BIN_EXE_kuberaft"), &cluster.addresses()[0]);
    let (code, _, error) =
        run(&cluster, "edit k", &format!("'{binary}' put k theirs --endpoints {endpoint}; echo mine >"));
    assert!(code == 1 && error.contains("changed while you were editing"), "{error}");
    let kept = error.trim_end().rsplit("is kept in ").next().unwrap();
    assert_eq!(
        (fs::read_to_string(kept).unwrap(), ok(&cluster, "get k")),
        ("mine\n".into(), "theirs".into())
    );
}

#[test]
fn a_negative_number_is_a_value() {
    let cluster = Cluster::start(1);
    for number in ["-100", "-0.5"] {
        ok(&cluster, &format!("put count {number}"));
        assert_eq!(ok(&cluster, &format!("get count --expect {number}")), number);
    }
}

#[test]
fn the_status_of_separate_clusters_has_no_verdict_on_health() {
    let clusters = [Cluster::start(1), Cluster::start(1)];
    let endpoints = clusters.each_ref().map(|cluster| cluster.addresses().join(",")).join(",");
    let output = clusters[0].command(&["status", "-o", "table", "--endpoints", &endpoints]);
    let [table, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(table.lines().count(), 3, "only the headings and the two nodes: {table}");
    assert!(output.status.code() == Some(1) && error.contains("belong to 2 clusters"), "{error}");
}
