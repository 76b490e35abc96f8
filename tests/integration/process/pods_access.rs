//! Nodes as pods: the leader applies the users that a ConfigMap declares.

use serde_json::{Value, json};

use crate::harness::{Pods, said, until};

/// "sesame".
const PASSWORD_BASE64: &str = "c2VzYW1l";

fn declare(pods: &Pods, names: &[&str]) {
    let user = |name: &&str| json!({"name": name, "roles": ["root"], "passwordSecret": {"name": name}});
    let users: Vec<Value> = names.iter().map(user).collect();
    let data = json!({"access.yaml": json!({"enabled": true, "users": users}).to_string()});
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kv-access"}, "data": data});
    pods.server.put("configmaps", map);
}

fn put_secret(pods: &Pods, name: &str) {
    let data = json!({"password": PASSWORD_BASE64});
    pods.server.put(
        "secrets",
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}),
    );
}

fn write_as(pods: &Pods, name: &str) -> (Option<i32>, String) {
    said(&pods.cluster.command(&["put", "key", "value", "--user", &format!("{name}:sesame")]))
}

#[test]
fn a_missing_secret_does_not_hold_up_a_revocation() {
    let mut pods = Pods::prepare(1);
    pods.cluster.nodes[0].flags.extend(["--auth-configmap=kv-access", "--bcrypt-cost=4"].map(String::from));
    put_secret(&pods, "leaves");
    put_secret(&pods, "stays");
    declare(&pods, &["leaves", "stays"]);
    pods.cluster.start_all();
    until("the users are declared", || pods.is_announced("AccessApplied").then_some(()));
    assert_eq!(write_as(&pods, "leaves").0, Some(0));

    pods.server.remove("secrets", "stays");
    declare(&pods, &["stays", "comes"]);
    until("the removed user is refused", || write_as(&pods, "leaves").1.contains("401").then_some(()));
    assert_eq!(write_as(&pods, "stays").0, Some(0), "it keeps its password");
    assert!(write_as(&pods, "comes").1.contains("401"));
    until("the log names the Secret", || pods.cluster.nodes[0].log().contains("Secret comes").then_some(()));

    put_secret(&pods, "comes");
    until("the new user writes", || (write_as(&pods, "comes").0 == Some(0)).then_some(()));
}
