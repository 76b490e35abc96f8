//! A command that sees a likely mistake exits with 2, changes nothing, and names the way to confirm.

use std::fs;

use super::scripting::{check, shell};
use crate::harness::{Cluster, until};

/// Checks that `script` is refused without any effect on the store, and returns what it prints with `--yes`.
#[track_caller]
fn needs_yes(cluster: &Cluster, script: &str, cause: &str) -> String {
    let state = || shell(cluster, "$K list -o json; $K history --prefix ''; $K role list; $K quota list");
    let before = state();
    let (code, printed) = shell(cluster, script);
    assert!(code == 2 && printed.contains(cause) && printed.contains("--yes"), "{script}: {code}: {printed}");
    assert_eq!(state(), before, "{script}");
    let (code, printed) = shell(cluster, &format!("{script} --yes"));
    assert_eq!(code, 0, "{script}: {printed}");
    printed
}

#[test]
fn an_unset_variable_changes_nothing() {
    let cluster = Cluster::start(1);
    cluster.insist(&["role", "add", "team"], &["exists"]);
    let nested = r#"{"else": [{"txn": {"then": [{"delete": {"prefix": ""}}]}}]}"#;
    for (script, cause) in [
        (r#"$K del --prefix "$UNSET""#, "ALL keys"),
        (r#"echo '{"then": [{"delete": {"prefix": ""}}]}' | $K txn"#, "ALL keys"),
        (&format!("echo '{nested}' | $K txn"), "ALL keys"),
        (r#"$K role grant team read --prefix "$UNSET""#, "ALL keys"),
        ("$K quota set q --prefix 'team/*' --max-keys 9", "not a wildcard"),
    ] {
        check(&cluster, "$K put key value", 0, "");
        needs_yes(&cluster, script, cause);
    }
    for range in [r#"--from-key "$UNSET""#, r#""$UNSET" --to m"#, r#"a --to "$UNSET""#] {
        check(&cluster, &format!("$K role grant team write {range}"), 1, "must not be empty");
    }
    check(&cluster, r#"$K quota set q --prefix "$UNSET" --max-keys 9"#, 1, "a quota needs");
    needs_yes(
        &cluster,
        "echo 'quotas: [{name: d, prefix: a/*, maxKeys: 9}]' | $K auth apply -",
        "not a wildcard",
    );
}

#[test]
fn an_import_that_would_drop_a_key_with_a_ttl_writes_no_key() {
    let cluster = Cluster::start(1);
    // The key with the TTL comes after more keys than one transaction takes.
    let many = r#"seq 200 | sed 's/.*/{"key": "a&", "value": "v"}/' | $K import"#;
    check(&cluster, &format!("{many} && $K put z v --ttl 30d && $K export -o keys"), 0, "");
    for import in ["$K import keys", "cat keys | $K import"] {
        check(&cluster, "$K del --prefix '' --yes", 0, "");
        let printed = needs_yes(&cluster, import, "line 201");
        assert!(
            printed.contains("keys imported: 200, left out: 1") && printed.contains("warning"),
            "{printed}"
        );
    }
    check(&cluster, "$K import keys --dry-run", 0, "1 skipped");
}

#[test]
fn a_pipe_that_is_too_large_for_memory_is_checked_in_a_temporary_file() {
    let cluster = Cluster::start(1);
    let padded = r#"for n in 1 2 3; do echo '{"key": "k'$n'", "value": "v"}'; head -c 12000000 /dev/zero | tr '\0' ' '; done"#;
    check(&cluster, &format!("{padded} | TMPDIR=missing $K import"), 1, "Set TMPDIR");
    check(&cluster, &format!("{padded} | $K import"), 0, "keys imported: 3");
}

#[test]
fn the_kubernetes_load_keeps_the_history_of_a_store_that_has_been_used() {
    let cluster = Cluster::start(1);
    check(&cluster, "$K put app/config needed && $K del app/config", 0, "");
    needs_yes(&cluster, "$K bench --kubernetes --duration=0s --requests=5 --clients=1 --keys=5", "compacts");
}

#[test]
fn a_file_is_not_replaced_by_an_empty_export_or_by_a_report() {
    let cluster = Cluster::start(1);
    let read = || fs::read_to_string(cluster.directory.path().join("saved")).unwrap();
    check(&cluster, "$K put tmp/a v && $K export tmp/ -o saved && $K export -o saved && $K del tmp/a", 0, "");
    check(&cluster, "$K export tmp/ -o saved", 2, "--yes");
    check(&cluster, "$K report saved", 2, "is not a report");
    assert!(read().contains("tmp/a"));
    check(&cluster, "$K export tmp/ -o saved --yes && $K export tmp/ -o saved", 0, "");
    assert_eq!(read(), "");
}

#[test]
fn a_name_that_promises_encryption_never_gets_plain_text() {
    let cluster = Cluster::start(1);
    check(&cluster, "$K put k precious && $K snapshot keygen key && ln -s keys.age link", 0, "");
    for script in [
        "$K export -o keys.age",
        "KUBERAFT_ENCRYPTION_KEY_FILE=$UNSET $K export -o keys.AGE",
        "$K export --encryption-key-file key --plaintext -o keys.age",
        "$K export >keys.age",
        "$K export -o link",
        "$K snapshot save keys.age",
    ] {
        check(&cluster, script, 2, "named like an encrypted file");
    }
    assert_eq!(shell(&cluster, "cat keys.*"), (0, String::new()));
}

#[test]
fn tls_settings_that_no_endpoint_would_use_stop_the_command() {
    let cluster = Cluster::start(1);
    check(&cluster, "$K put k v --tls-ca ca.crt --endpoints http://$KUBERAFT_ENDPOINTS", 2, "Write https://");
    check(&cluster, "$K get k", 1, "there is no key");
}

#[test]
fn no_output_replaces_the_key_or_the_backup_that_the_command_reads() {
    let cluster = Cluster::start(1);
    check(
        &cluster,
        "$K put k v && $K snapshot keygen key && $K snapshot save backup && cat key backup > both",
        0,
        "",
    );
    for command in [
        "export --from backup -o ./backup",
        "export --encryption-key-file key -o key",
        "snapshot save key --encryption-key-file key",
    ] {
        check(&cluster, &format!("$K {command}"), 2, "choose another name");
    }
    check(&cluster, "cat key backup | cmp - both", 0, "");
}

#[test]
fn no_older_backup_stands_in_for_a_link_whose_target_is_missing() {
    let cluster = Cluster::start(1);
    check(&cluster, "$K put k old && $K snapshot save --to place && ls place > older", 0, "");
    // Backups are named by the second.
    let second = jiff::Timestamp::now().as_second();
    until("the next second", || (jiff::Timestamp::now().as_second() > second).then_some(()));
    check(&cluster, "$K put k new && $K snapshot save --to place", 0, "");
    check(&cluster, "ln -sf /nonexistent place/$(ls place | grep -vFf older)", 0, "");
    check(&cluster, "$K get k --from place", 1, "--accept-end");
    check(&cluster, "$K get k --from place --accept-end", 0, "old");
}
