//! Flags, variables and files: each takes effect as people write it, or is refused with the reason.

use std::fs;

use kuberaft_client::client::Consistency;

use crate::harness::{Authority, Cluster, Folder, Node, program, until};

/// Has the node start as `kuberaft etcd` on its own ports, with these variables and further flags.
fn as_etcd(node: &mut Node, variables: &str, flags: &str) {
    let scheme = if node.tls.is_some() { "https" } else { "http" };
    let (name, client, peer) = (&node.name, node.client.address(), node.peer.address());
    let script = format!(
        "{variables} exec \"$0\" etcd --name={name} --data-dir='{}' --listen-client-urls={scheme}://{client} \
         --listen-peer-urls=http://{peer} {flags}",
        node.data().display()
    );
    node.wrapper = ["sh", "-c", &script].map(str::to_owned).into();
}

#[test]
fn a_trusted_authority_alone_demands_client_certificates() {
    let authority = Authority::new();
    authority.sign("node", 2100);
    let [cert, key, ca] =
        ["node.crt", "node.key", "ca.crt"].map(|file| authority.path(file).display().to_string());
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    node.tls = Some(authority.connector(Some("node")));
    as_etcd(node, "", &format!("--cert-file={cert} --key-file={key} --trusted-ca-file={ca}"));
    node.start();
    node.ready();
    node.tls = Some(authority.connector(None));
    node.put("key", "anonymous").unwrap_err();
    node.tls = Some(authority.connector(Some("node")));
    assert_eq!(node.get("key", Consistency::Linearizable).unwrap(), None);
}

#[test]
fn a_variable_of_etcd_that_cannot_be_honoured_ends_the_start() {
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    as_etcd(node, "ETCD_DISCOVERY_SRV=example.test ETCD_MEMORY_MLOCK=true", "");
    node.start();
    assert_eq!(node.ended().code(), Some(2));
    for variable in ["ETCD_DISCOVERY_SRV", "ETCD_MEMORY_MLOCK"] {
        assert!(node.log().contains(&format!("{variable} is not supported")), "{}", node.log());
    }
    assert!(!node.data().exists());
}

#[test]
fn a_member_of_an_existing_cluster_never_forms_a_new_one() {
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    as_etcd(node, "ETCD_INITIAL_CLUSTER_STATE=existing", "");
    node.start();
    node.gives_reason("--initial-cluster-state=new");
    node.kill();
    // Once it has data, the state does not matter.
    for state in ["new", "existing"] {
        as_etcd(node, "", &format!("--initial-cluster-state={state}"));
        node.start();
        node.ready();
        node.kill();
    }
}

#[test]
fn settings_without_effect_are_logged() {
    let mut cluster = Cluster::prepare(1, &[]);
    let node = &mut cluster.nodes[0];
    as_etcd(node, "KUBERAFT_QUOTA=1", "--snapshot-count=10000");
    node.start();
    node.ready();
    for line in ["did you mean KUBERAFT_QUOTA_BYTES?", "--snapshot-count has no effect"] {
        until(line, || node.log().contains(line).then_some(()));
    }
    let mut command = program(&[], cluster.directory.path());
    command.args(["get", "key", "--endpoints", &format!(":{}", cluster.nodes[0].client.number)]);
    let said =
        String::from_utf8(command.env("KUBERAFT_TIMEOUT_SECONDS", "1").output().unwrap().stderr).unwrap();
    assert!(said.contains("has no effect; did you mean KUBERAFT_TIMEOUT?"), "{said}");
}

#[test]
fn a_protection_that_would_be_ignored_stops_every_command() {
    let folder = Folder::new();
    // Each command would fail at once for another reason too, so that none keeps running or connects if the check is lost.
    for (arguments, variable, step) in [
        (["serve", "--config=missing"], "KUBERAFT_AUTH_REQUIRE", "did you mean KUBERAFT_AUTH_REQUIRED?"),
        (["serve", "--config=missing"], "ETCD_ROOT_PASSWORD", "auth enable"),
        (["etcd", "--config-file=missing"], "ETCD_ROOT_PASSWORD_FILE", "auth enable"),
        (
            ["etcd", "--config-file=missing"],
            "KUBERAFT_PEER_SECRET_FLE",
            "did you mean KUBERAFT_PEER_SECRET_FILE?",
        ),
        (
            ["status", "--tls-ca=missing"],
            "KUBERAFT_ENCRYPTION_KEYFILE",
            "did you mean KUBERAFT_ENCRYPTION_KEY_FILE?",
        ),
    ] {
        let output = program(&[], folder.path()).args(arguments).env(variable, "hush").output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(2) && said.contains(step) && !said.contains("hush"),
            "{variable}: {said}"
        );
    }
}

#[test]
fn data_in_a_folder_that_is_called_tilde_stays_in_use() {
    let (mut cluster, home) = (Cluster::prepare(1, &[]), Folder::new());
    let node = &mut cluster.nodes[0];
    node.wrapper = vec!["env".into(), format!("HOME={}", home.path().display())];
    node.flags.retain(|flag| !flag.starts_with("--data-dir"));
    // The folder `~`; the home folder, where another cluster begins; and the folder `~` again.
    for (path, is_there) in [("./~/kv", false), ("~/other", false), ("~/kv", true)] {
        node.flags.push(format!("--data-dir={path}"));
        node.start();
        node.ready();
        assert_eq!(node.get("key", Consistency::Linearizable).unwrap().is_some(), is_there, "{path}");
        node.put("key", "value").unwrap();
        node.stop();
        node.flags.pop();
    }
    assert!(home.path().join("other").exists() && !home.path().join("kv").exists());
    assert!(node.log().contains("`~` is not expanded to the home directory"), "{}", node.log());
}

/// Imports a file into the emptied store. Returns the exit code, the keys with their values, and standard error.
fn import(cluster: &Cluster, file: impl AsRef<[u8]>, flags: &[&str]) -> (i32, String, String) {
    assert!(cluster.command(&["del", "--prefix", "", "--yes"]).status.success());
    fs::write(cluster.directory.path().join("file"), file).unwrap();
    let output = cluster.command(&[&["import", "file"], flags].concat());
    let exported = String::from_utf8(cluster.command(&["export"]).stdout).unwrap();
    let pair = |line: &str| {
        let object: serde_json::Value = serde_json::from_str(line).unwrap();
        format!("{}={}", object["key"].as_str().unwrap(), object["value"].as_str().unwrap())
    };
    let keys = exported.lines().map(pair).collect::<Vec<_>>().join(" ");
    (output.status.code().unwrap(), keys, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn import_and_txn_read_json_however_it_was_saved() {
    let cluster = Cluster::start(1);
    let lines = "\u{feff}{\"key\":\"a\",\"value\":\"M\u{fc}ller\"}\r\n{\"key\":\"b\",\"value\":8080}\r\n";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let array = "[\n  {\n    \"key\": \"a\",\n    \"value\": \"M\u{fc}ller\"\n  },\n  {\"key\": \"b\", \"value\": \"8080\"}\n]";
    for file in [lines.as_bytes(), &utf16(lines), array.as_bytes()] {
        assert_eq!(import(&cluster, file, &[]), (0, "a=M\u{fc}ller b=8080".into(), String::new()));
    }
    let (code, keys, said) = import(&cluster, b"{\"key\":\"a\",\"value\":\"M\xfcller\"}", &[]);
    assert!(code == 1 && keys.is_empty() && said.contains("Latin-1"), "{said}");

    fs::write(cluster.directory.path().join("txn"), utf16("\u{feff}{\"then\":\r\n[]}")).unwrap();
    assert!(cluster.command(&["txn", "txn"]).status.success());
}

#[test]
fn import_stops_at_a_field_that_it_would_drop_and_names_it_once() {
    let cluster = Cluster::start(1);
    let lines = r#"{"key":"a","value":"1","ttl":null}
                   {"key":"b","value":"2","ttl":30}
                   {"key":"c","value":"3","ttl":60}"#;
    let (code, keys, said) = import(&cluster, lines, &[]);
    assert!(code == 2 && keys.is_empty() && said.contains("`ttl`") && said.contains("--yes"), "{said}");
    let (code, keys, said) = import(&cluster, lines, &["--yes"]);
    assert_eq!((code, &*keys, said.lines().count()), (0, "a=1 b=2 c=3", 1), "{said}");
    assert!(said.contains("line 2 of file: the unknown field `ttl` is dropped"), "{said}");
    for command in [&["get", "a", "-o", "json"][..], &["list", "-o", "json"], &["export"]] {
        assert_eq!(import(&cluster, cluster.command(command).stdout, &[]).2, "", "{command:?}");
    }
    let lines: Vec<_> = (0..50).map(|at| format!(r#"{{"key":"a","value":"1","field{at}":1}}"#)).collect();
    assert_eq!(import(&cluster, lines.join("\n"), &["--yes"]).2.lines().count(), 10);
}

#[test]
fn import_decodes_the_base64_of_etcdctl_and_consul_or_stops() {
    let cluster = Cluster::start(1);
    let etcd = r#"{"key":"Y29sb3I=","create_revision":2,"mod_revision":2,"version":1,"value":"Ymx1ZQ=="}"#;
    let consul = r#"[{"key":"color","flags":0,"value":"Ymx1ZQ=="}]"#;
    let consul_api = r#"[{"LockIndex":0,"Key":"color","Flags":0,"Value":"Ymx1ZQ=="}]"#;
    for (file, from) in [(etcd, "etcd"), (consul, "consul"), (consul_api, "consul")] {
        assert_eq!(import(&cluster, file, &["--from", from]), (0, "color=blue".into(), String::new()));
        let (code, keys, said) = import(&cluster, file, &[]);
        assert!(code != 0 && keys.is_empty() && said.contains(&format!("--from {from}")), "{said}");
    }
    assert_eq!(import(&cluster, etcd, &["--from=kuberaft"]), (0, "Y29sb3I==Ymx1ZQ==".into(), String::new()));
    let (empty, leased) = (r#"{"key":"ZW1wdHk="}"#, r#"{"key":"bG9jaw==","lease":7587869437216}"#);
    let whole =
        format!(r#"{{"header":{{"revision":4}},"kvs":[{etcd},{empty},{leased}],"more":true,"count":9}}"#);
    let (code, keys, said) = import(&cluster, &whole, &[]);
    assert!(code == 2 && keys.is_empty() && said.contains("only a part") && said.contains("lease"), "{said}");
    let (code, keys, said) = import(&cluster, whole, &["--yes"]);
    assert!(code == 0 && keys == "color=blue empty=" && !said.contains("--keys-only"), "{keys} {said}");
    let flagged = r#"{"key":"color","flags":7,"value":"Ymx1ZQ=="}"#;
    for (file, from, cause) in [(empty, "etcd", "--keys-only"), (flagged, "consul", "`flags`")] {
        let (code, keys, said) = import(&cluster, file, &["--from", from]);
        assert!(code == 2 && keys.is_empty() && said.contains(cause), "{said}");
    }
    // Its second key shows that this listing is not base64.
    let listing =
        r#"{"key":"test","value":"blue","create_revision":2} {"key":"z","value":"1","create_revision":3}"#;
    assert_eq!(import(&cluster, listing, &[]), (0, "test=blue z=1".into(), String::new()));
}

#[test]
fn import_sets_no_key_of_a_malformed_file_and_exactly_those_before_a_rejected_one() {
    let cluster = Cluster::start(1);
    let line = |key: &str| format!("{{\"key\":\"{key}\",\"value\":\"1\"}}\n");
    for (bad, is_malformed) in [
        ("oops\n".to_owned(), true),
        ("{\"header\":\"c\"}\n".to_owned(), true),
        ("{\"key\":\"c\",\"value\":\"1\"\n".to_owned(), true),
        (line(""), false),
        (line(&"k".repeat(5000)), false),
    ] {
        let file = [line("a"), line("b"), bad, line("d")].concat();
        let (code, keys, said) = import(&cluster, &file, &[]);
        assert_eq!((code, keys.as_str()), (1, if is_malformed { "" } else { "a=1 b=1" }), "{said}");
        assert!(said.contains("error: line 3"), "{said}");
        let (code, keys, said) = import(&cluster, &file, &["--yes"]);
        assert_eq!((code, keys.as_str()), (1, "a=1 b=1"), "{said}");
        assert!(said.contains("error: line 3") && said.contains("keys imported before that: 2"), "{said}");
    }
}
