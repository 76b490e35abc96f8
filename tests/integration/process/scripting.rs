//! The command line as shell scripts use it: exit codes, commands that it runs, and the wrong file or port.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::harness::{Cluster, program, until};

/// Runs a script in which `$K` is the program. Returns the exit code, and both outputs in order.
pub(super) fn shell(cluster: &Cluster, script: &str) -> (i32, String) {
    let home = cluster.directory.path();
    let script = format!("export K=\"$0\"; exec 2>&1 </dev/null; {script}");
    let mut command = program(&["/bin/sh".into(), "-c".into(), script], home);
    command.env_remove("KUBERAFT_EXIT_WITH_PARENT");
    command.env("KUBERAFT_ENDPOINTS", cluster.addresses().join(","));
    let output = command.env("XDG_CONFIG_HOME", home).env("TMPDIR", home).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

#[track_caller]
pub(super) fn check(cluster: &Cluster, script: &str, code: i32, part: &str) {
    let (ended, printed) = shell(cluster, script);
    assert!(ended == code && printed.contains(part), "{script}: {ended}: {printed}");
}

#[test]
fn exit_codes_are_detailed_only_on_request() {
    let mut cluster = Cluster::start(1);
    for (script, plain, detailed) in [
        ("$K put k v", 0, 0),
        ("$K status --wait 1m", 0, 0),
        ("$K get none", 1, 6),
        ("$K del none", 1, 6),
        ("$K put k v --if-absent", 1, 7),
        ("$K get k --expect w", 1, 7),
        (r#"echo '{"compare": [{"key": "k", "target": "version", "operand": 0}]}' | $K txn"#, 0, 7),
    ] {
        check(&cluster, script, plain, "");
        check(&cluster, &format!("{script} --detailed-exit-codes"), detailed, "");
    }
    cluster.nodes[0].kill();
    check(&cluster, "$K --detailed-exit-codes --timeout 100ms get k", 8, "");
    check(&cluster, "KUBERAFT_DETAILED_EXIT_CODES=1 $K status", 8, "");
    check(&cluster, "$K snapshot save backup --detailed-exit-codes", 8, "no node");
}

#[test]
fn a_dead_leader_has_no_lag_and_a_lost_quorum_has_an_exit_code() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    until("a new leader knows the lag of two members", || {
        (shell(&cluster, "$K member list").1.matches("lag_entries").count() == 2).then_some(())
    });
    let other = cluster.other(leader);
    cluster.nodes[other].kill();
    until("the quorum is missed", || {
        (shell(&cluster, "$K status --detailed-exit-codes").0 == 8).then_some(())
    });
    check(&cluster, "$K status", 0, "");
}

#[test]
fn the_holder_of_a_lock_can_guard_its_writes_and_others_can_give_up() {
    let cluster = Cluster::start(1);
    let guard = r#"sh -c '$K get $ETCD_LOCK_KEY -o json | grep "create_revision.:$ETCD_LOCK_REV,"'"#;
    check(&cluster, &format!("$K lock job --wait 0 -- {guard}"), 0, "job/");
    check(&cluster, &format!("$K elect job me -- {guard}"), 0, "leader me\n");
    check(&cluster, "$K elect job me -- $K lock job --wait 0 --detailed-exit-codes -- true", 7, "held by me");
    assert_eq!(shell(&cluster, "$K list job/").1, "");
}

/// `shell` returns only when every process has closed its output, so it sees what a survivor prints.
#[test]
fn a_command_and_its_children_end_with_the_lock() {
    let cluster = Cluster::start(1);
    for (end, code) in [("kill $PPID", 1), ("kill -HUP $PPID", 129), ("$K del $ETCD_LOCK_KEY", 6)] {
        let command = format!("({end}; for i in $(seq 60); do sleep 1; done; echo survived) | cat");
        let lock = "env --default-signal=HUP $K lock job --wait 0 --ttl 6 --detailed-exit-codes";
        let (ended, printed) = shell(&cluster, &format!("{lock} -- sh -c '{command}'"));
        assert!(ended == code && !printed.contains("survived"), "{end}: {ended}: {printed}");
    }
    let tidy = "trap \"echo cleaned; exit\" TERM; kill $PPID; while :; do sleep 0.1; done";
    check(&cluster, &format!("$K lock job -- sh -c '{tidy}'"), 1, "cleaned");
    check(&cluster, "nohup $K lock job -- sh -c 'kill -HUP $PPID $$; $K list job/'", 0, "job/");
}

#[test]
fn a_lock_is_given_up_after_its_ttl_even_if_a_request_may_take_longer() {
    let cluster = Cluster::start(1);
    let node = cluster.nodes[0].process_id();
    // The pipe closes when the command is killed, and the release then finds the node running again.
    let thaw = format!("mkfifo alive; (cat alive; kill -CONT {node}) &");
    let command = format!("exec 3>alive; kill -STOP {node}; sleep 50");
    let lock = "$K lock job --ttl 5 --timeout 60s --detailed-exit-codes";
    check(&cluster, &format!("{thaw} {lock} -- sh -c '{command}'"), 8, "was lost");
}

#[test]
fn what_a_user_may_not_see_is_not_reported_as_missing() {
    let cluster = Cluster::start(1);
    cluster.insist(&["role", "add", "probe"], &["exists"]);
    let users = "echo pw >pw; for u in root a; do $K user add $u --new-password-file pw; done";
    check(&cluster, &format!("{users}; $K user grant root root && $K auth enable"), 0, "");
    for lookup in ["user get root", "role get probe"] {
        check(&cluster, &format!("$K {lookup} --user a:pw --detailed-exit-codes"), 1, "permission denied");
    }
}

#[test]
fn a_redirected_value_reaches_a_watch_and_its_command_intact() {
    let cluster = Cluster::start(1);
    check(&cluster, r#"echo '"Köln"' | $K put k && $K del k && $K put -- -k v"#, 0, "");
    check(&cluster, "$K put k", 2, "<VALUE> is missing");
    let script = "$K watch k --since 1 --count 2 -- sh -c 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY; cat'";
    check(&cluster, script, 0, "2 put k \"Köln\"\\n\nPUT k\n\"Köln\"\n3 delete k\nDELETE k\n");
    check(&cluster, "$K watch k --since 1 -- sh -c 'exit 9'", 9, "");
    check(&cluster, "$K watch --since 1 --count 1 -- -k", 0, "4 put -k v");
    check(&cluster, "$K get Köln", 1, "`Köln`");
}

#[test]
fn an_interrupted_edit_waits_for_the_editor_and_leaves_no_file() {
    let cluster = Cluster::start(1);
    check(&cluster, "VISUAL='kill -INT $PPID $$; echo after >' $K edit k && $K get k", 0, "after");
    assert!(!shell(&cluster, "ls").1.contains("kuberaft-edit-"));
}

#[test]
fn ordinary_yaml_is_applied_and_likely_mistakes_are_named() {
    let cluster = Cluster::start(1);
    cluster.insist(&["role", "add", "probe"], &["exists"]);
    check(&cluster, "echo 'secret ' >pw; $K user add a --new-password-file pw", 0, "whitespace");
    check(&cluster, "$K role grant probe read --prefix '/team/*'", 0, "not a wildcard");
    check(&cluster, "$K role get probe", 0, "read on prefix /team/*");
    check(&cluster, "$K user grant a probe && $K user get a", 0, "User: a\nRoles: probe\n");
    check(&cluster, "$K user get none --detailed-exit-codes", 6, "no user none");
    for (document, code, part) in [
        ("---\nroles:\n- name: r\n  permissions:\nusers:\n# - name: b\n---", 0, ""),
        ("users: [{name: b, passwordFile: pw}]", 0, "whitespace"),
        ("roles: [{name: r, permissions: [{prefix: /team/*, access: read}]}]", 0, "not a wildcard"),
        ("quotas: [{name: q, prefix: a, maxKeys: 50k}]", 1, "a whole number"),
        ("users: bob", 1, "expected a list"),
        ("users: [bob]", 1, "`key: value`"),
    ] {
        check(&cluster, &format!("echo '{document}' | $K auth apply -"), code, part);
    }
}

#[test]
fn a_huge_file_is_refused_wherever_a_small_one_is_expected() {
    let cluster = Cluster::start(1);
    fs::File::create(cluster.directory.path().join("huge")).unwrap().set_len(17 << 20).unwrap();
    for line in [
        "auth apply",
        "auth apply - <",
        "user add u --new-password-file",
        "get a --token-file",
        "get a --tls-ca",
        "snapshot save a --encryption-key-file",
        "etcd --config-file",
        "serve --config",
    ] {
        check(&cluster, &format!("! $K {line} huge"), 0, "larger than 16 MiB");
    }
}

#[test]
fn an_error_names_the_likely_cause() {
    let cluster = Cluster::start(1);
    check(&cluster, "$K del shop/", 1, "kuberaft del --prefix 'shop/'");
    check(&cluster, "head -c 4096 /dev/zero >etcd.db; $K import etcd.db", 1, "kuberaft import-etcd");
    check(&cluster, "$K snapshot save backup; $K import backup", 1, "kuberaft snapshot restore");
    check(&cluster, &format!("$K status --endpoints {}", cluster.nodes[0].peer.address()), 1, "peer port");
    let etcd = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = etcd.local_addr().unwrap();
    std::thread::spawn(move || {
        for connection in etcd.incoming().flatten() {
            for _ in BufReader::new(&connection).lines().map_while(Result::ok).filter(String::is_empty) {
                let _ = (&connection).write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");
            }
        }
    });
    check(&cluster, &format!("$K export --endpoints {address}"), 1, "etcdctl get");
}

#[test]
fn a_key_in_the_way_of_a_lock_is_named_without_its_value() {
    let cluster = Cluster::start(1);
    for flags in ["", "--ttl 1h"] {
        let (code, printed) =
            shell(&cluster, &format!("$K put db/password hunter2 {flags}; $K lock db --wait 0 -- true"));
        assert!(code == 1 && printed.contains("`db/password` is in the way"), "{printed}");
        assert!(!printed.contains("hunter2"), "{printed}");
    }
}

#[test]
fn a_habit_from_etcdctl_gets_a_hint() {
    let cluster = Cluster::prepare(1, &[]);
    for (line, hint) in [
        ("get a -w json", "`-o json`"),
        ("get a --write-out=json", "`-o json`"),
        ("get --prefix a --keys-only", "`kuberaft list PREFIX`"),
        ("endpoint health", "`kuberaft status`"),
        ("--cacert ca.crt get a", "`--tls-ca`"),
    ] {
        check(&cluster, &format!("$K {line}"), 2, hint);
    }
}
