//! Finding out what takes the room and what was deleted, and the errors that a new user meets on the way.

use serde_json::json;

use crate::harness::{Cluster, Folder, fail, succeed, until};

/// Returns the lines of the output, with single spaces.
fn lines(cluster: &Cluster, line: &str) -> Vec<String> {
    let output = cluster.command(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect()
}

#[test]
fn du_accounts_for_keys_without_a_slash_and_for_the_history() {
    let cluster = Cluster::start(1);
    let put = |key: &str, bytes: usize| cluster.nodes[0].put(key, vec![0; bytes - key.len()]).unwrap();
    put("app/color", 13);
    put("session:1", 600);
    put("session:2", 200);
    for letter in 'a'..='l' {
        put(&letter.to_string(), 2);
    }
    let rows = lines(&cluster, "du --depth 2");
    assert_eq!(rows[1..5], ["800 B 2 session:*", "13 B 1 app/", "13 B 1 app/color", "2 B 1 a"]);
    assert_eq!(rows[13..], ["6 B 3 (other)", "837 B 15 (total)"]);
    assert_eq!(
        lines(&cluster, "du --largest 2")[1..],
        ["600 B 1 session:1", "200 B 1 session:2", "37 B 13 (other)", "837 B 15 (total)"]
    );
    put("app/color", 20);
    put("app/color", 30);
    lines(&cluster, "del --prefix session:");
    assert_eq!(lines(&cluster, "du --history")[1..], ["800 B 2 session:*", "33 B 2 app/", "833 B 4 (total)"]);
    assert_eq!(lines(&cluster, "du app/ --history --largest 1")[1..], ["33 B 2 app/color", "33 B 2 (total)"]);
    lines(&cluster, &format!("compact {}", put("last", 9).revision));
    assert_eq!(lines(&cluster, "du --history")[1..], ["0 B 0 (total)"]);
}

#[test]
fn a_delete_of_more_keys_than_a_page_holds_is_listed_and_its_undo_is_previewed() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let keys: Vec<_> = (0..5_100).map(|at| json!({ "key": format!("app/{at:04}"), "value": "v" })).collect();
    std::fs::write(cluster.directory.path().join("keys"), json!(keys).to_string()).unwrap();
    lines(&cluster, "import keys");
    let deleted_at = node.put("other", "v").unwrap().revision.0 + 1;
    lines(&cluster, "del --prefix app/");
    let deletes: Vec<_> = (0..5_100).map(|at| format!("{deleted_at} delete app/{at:04}")).collect();
    assert_eq!(lines(&cluster, "history --prefix app/ --limit 5050"), deletes[50..]);
    // Together, these do not fit into one response.
    for at in 0..9 {
        node.put(&format!("app/{at:04}"), vec![0; 1 << 20]).unwrap();
    }
    assert_eq!(lines(&cluster, "du --history --prefix app/")[1], "8.79 KiB 1,000 app/0*");
    let last = node.put("app/0009", "v").unwrap().revision;
    assert_eq!(lines(&cluster, "history --prefix app/ --deleted"), deletes);
    assert_eq!(lines(&cluster, "history --prefix app/").len(), 10_210);
    let preview = lines(&cluster, "import keys --dry-run");
    assert_eq!(preview[8..10], ["overwrite app/0008", "create app/0010"]);
    assert!(preview[5_099].contains("5090 to create, 9 to overwrite, 1 unchanged"), "{}", preview[5_099]);
    assert_eq!(lines(&cluster, "history --prefix app/ --limit 1"), [format!("{last} put app/0009")]);
}

#[test]
fn no_listing_lets_a_key_reverse_its_line() {
    let cluster = Cluster::start(1);
    cluster.nodes[0].put("a\u{202e}gnp.exe", "v").unwrap();
    for command in [
        "list",
        "list --tree",
        "du",
        "du --largest 1",
        "history --prefix a",
        "watch --since 1 --count 1",
        "top",
    ] {
        let text = lines(&cluster, command).concat();
        assert!(text.contains(r"a\u{202e}gnp") && !text.contains('\u{202e}'), "{command}: {text}");
    }
}

#[test]
fn a_mistake_gets_a_short_message_that_leads_on() {
    let folder = Folder::new();
    let long = "x".repeat(1 << 20);
    for (name, text) in [
        ("syntax", format!("{{\"{long}\"}}")),
        ("value", format!("join = '{long}'")),
        ("key", format!("{long} = 1")),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    for (line, part) in [
        ("backup", "kuberaft snapshot save"),
        ("restore file", "kuberaft snapshot restore"),
        ("quota set a --prefix a --max-keys 50k", "whole number in plain digits, such as 50000"),
        ("serve --config syntax", "line 1, column 1"),
        ("serve --config value", "use one of auto"),
        ("serve --config key", "unknown key"),
    ] {
        let said = fail(folder.path(), &line.split(' ').collect::<Vec<_>>(), 2);
        assert!(
            said.len() < 3_000 && said.contains(part) && !said.contains("similar"),
            "{line}: {said:.3000}"
        );
    }
    let help = succeed(folder.path(), &["serve", "-h"]);
    assert!(help.lines().count() <= 40 && help.contains("--data-dir"), "{help}");
    assert!(succeed(folder.path(), &["serve", "--help"]).contains("--pre-vote"));
}

#[test]
fn du_tells_applications_apart_below_a_leading_slash_and_among_binary_keys() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for key in ["/registry/pods/a/1", "/registry/pods/b/1", "/registry/leases/1"] {
        node.put(key, "").unwrap();
    }
    assert_eq!(
        lines(&cluster, "du")[1..],
        ["36 B 2 /registry/pods/", "18 B 1 /registry/leases/", "54 B 3 (total)"]
    );
    node.put("/calico/a/b", "").unwrap();
    // The last byte of the second key is a slash.
    for key in ["dm9sMf0B", "dm9sMf0v", "dm9sMf0C", "dm9sMv0B", "dm9sMv0C"] {
        assert_eq!(node.call_etcd("kv/put", &json!({ "key": key })).0, 200);
    }
    let rows = ["54 B 3 /registry/", "18 B 3 vol1*", "12 B 2 vol2*", "11 B 1 /calico/", "95 B 9 (total)"];
    assert_eq!(lines(&cluster, "du")[1..], rows);
    assert_eq!(lines(&cluster, "du --depth 1")[1], "65 B 4 /");
}

#[test]
fn leases_that_fill_the_quota_are_named_by_status_du_and_the_finding() {
    let cluster = Cluster::start_with(1, &["--quota-bytes=4KiB"]);
    let node = &cluster.nodes[0];
    until("the quota is set", || node.metric::<u64>("kuberaft_kv_quota_bytes").filter(|bytes| *bytes > 0));
    let grant = |_: &usize| node.call_etcd("lease/grant", &json!({ "TTL": 3600 })).0 == 200;
    let named = format!("{} leases take", (0..1_000).take_while(grant).count());
    let status = lines(&cluster, "status -o table");
    for start in ["Revision ", "Detail: "] {
        assert!(status.iter().any(|line| line.starts_with(start) && line.contains(&named)), "{status:#?}");
    }
    assert!(!status.concat().to_lowercase().contains("delete keys"), "{status:#?}");
    assert!(String::from_utf8(cluster.command(&["du"]).stderr).unwrap().contains(&named));
}

#[test]
fn an_error_shows_the_users_text_as_it_was_spelled_and_shortens_it() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for long in ["x".repeat(6_000), "x y".repeat(2_000)] {
        let encoded = long.replace(' ', "%20");
        let responses = [
            node.fetch(&format!("/v1/kv?{encoded}=1")),
            node.fetch(&format!("/v1/leases/{encoded}")),
            node.call_etcd("kv/range", &json!({ "sort_order": long })),
            node.call_etcd("kv/range", &json!({ "limit": long })),
        ];
        for (status, body) in responses {
            assert!(status == 400 && body.len() < 1_000, "{status} {body}");
        }
    }
    let refused = cluster.command(&["member", "remove", r"CORP\größe"]);
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains(r#""CORP\größe""#), "{said}");
}

#[test]
fn du_looks_below_a_common_name_and_keeps_a_group_of_many_small_keys() {
    let cluster = Cluster::start(1);
    let put = |key: &str, bytes: usize| cluster.nodes[0].put(key, vec![0; bytes]).unwrap();
    for key in ["prod:billing:1", "prod:billing:2", "prod:search:1", "prod:search:a/b"] {
        put(key, 0);
    }
    assert_eq!(
        lines(&cluster, "du")[1..],
        ["28 B 2 prod:billing:*", "28 B 2 prod:search:*", "56 B 4 (total)"]
    );
    for letter in 'a'..='k' {
        put(&letter.to_string(), 99);
    }
    assert_eq!(lines(&cluster, "du")[11..13], ["56 B 4 prod:*", "100 B 1 (other)"]);
}

#[test]
fn du_lists_many_folders_in_one_pass_and_folds_the_small_ones_on_a_terminal() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for number in 0..120 {
        node.put(&format!("{number:03}/state"), vec![0; if number == 77 { 91 } else { 1 }]).unwrap();
    }
    let rows = lines(&cluster, "du --depth 2");
    assert_eq!(rows[1..3], ["100 B 1 077/", "100 B 1 077/state"]);
    assert_eq!(rows[240..], ["10 B 1 119/state", "1.26 KiB 120 (total)"]);
    let metrics = node.fetch("/metrics").1;
    let served = metrics
        .lines()
        .filter(|line| line.starts_with("kuberaft_http_requests_total") && line.contains("/v1/folders"));
    assert_eq!(served.map(|line| line.rsplit(' ').next().unwrap()).collect::<Vec<_>>(), ["1"]);
    assert_eq!(lines(&cluster, "du --depth 2 -o json").concat().matches("/state").count(), 120);

    let (_, shown) = super::terminal::on_terminal(&cluster, &["du", "--depth", "2"], "");
    let rows: Vec<_> =
        shown.lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(rows[61..], ["900 B 90 (other)", "1.26 KiB 120 (total)"]);
}

#[test]
fn empty_leases_are_told_from_the_one_in_use_and_revoked_together() {
    let cluster = Cluster::start(1);
    for line in
        ["lease grant 1h", "put alive yes --ttl 24h", "put alive yes --ttl 24h", "put alive yes --ttl 24h"]
    {
        lines(&cluster, line);
    }
    let by_keys = || {
        ["keys: 0, left: ", "keys: 1, left: "]
            .map(|keys| lines(&cluster, "lease list").concat().matches(keys).count())
    };
    assert_eq!(by_keys(), [3, 1]);
    assert_eq!(lines(&cluster, "lease revoke --empty --min-ttl 24h"), ["leases revoked: 2"]);
    assert_eq!(lines(&cluster, "lease revoke --empty"), ["leases revoked: 1"]);
    assert_eq!((by_keys(), lines(&cluster, "get alive")), ([0, 1], vec!["yes".to_owned()]));
}
