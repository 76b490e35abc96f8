//! A holder repeats etcd's `Lock` or `Campaign`. `apps` in `chaos` has the races, on virtual time.

use serde_json::{Value, json};

use crate::harness::{Cluster, Node, until};

/// `job` in base64.
const NAME: &str = "am9i";

fn call(node: &Node, path: &str, request: &Value) -> Value {
    let (status, body) = node.call_etcd(path, request);
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn lock_request(node: &Node) -> Value {
    json!({"name": NAME, "lease": call(node, "lease/grant", &json!({"TTL": 600}))["ID"]})
}

fn entry(node: &Node, key: &Value) -> Value {
    call(node, "kv/range", &json!({"key": key}))["kvs"][0].take()
}

#[test]
fn the_key_stays_as_it_is_at_every_member_and_after_all_have_restarted() {
    let mut cluster = Cluster::start(3);
    let request = lock_request(&cluster.nodes[0]);
    let key = call(&cluster.nodes[0], "lock/lock", &request)["key"].take();
    let first = entry(&cluster.nodes[0], &key);
    let repeat_at = |node: &Node| {
        assert_eq!(call(node, "lock/lock", &request)["key"], key);
        assert_eq!(entry(node, &key), first);
    };
    cluster.nodes.iter().for_each(repeat_at);

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.start_all();
    cluster.nodes.iter().for_each(repeat_at);
}

#[test]
fn a_repeated_campaign_writes_only_a_new_value() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut request = lock_request(node);
    for (value, version) in [("YQ==", "1"), ("YQ==", "1"), ("Yg==", "2"), ("Yg==", "2")] {
        request["value"] = value.into();
        let found = entry(node, &call(node, "election/campaign", &request)["leader"]["key"]);
        assert_eq!((&found["value"], &found["version"]), (&value.into(), &version.into()));
    }
}

#[test]
fn a_holder_and_a_waiter_repeat_their_calls_at_a_full_store() {
    let cluster = Cluster::start_with(1, &["--quota-bytes=16MiB"]);
    let node = &cluster.nodes[0];
    let (holder, waiter) = (lock_request(node), lock_request(node));
    let held = call(node, "lock/lock", &holder)["key"].take();
    // As if the waiter's first call had been at a member that crashed.
    let lease: u64 = waiter["lease"].as_str().unwrap().parse().unwrap();
    cluster.insist(&["put", &format!("job/{lease:x}"), "", &format!("--lease={lease:016x}")], &[]);
    assert!((0..100).any(|number| node.put(&format!("fill/{number}"), vec![0; 1 << 20]).is_err()));
    until("no key fits", || node.put("small", "").err());

    assert_eq!(call(node, "lock/lock", &holder)["key"], held);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| call(node, "lock/lock", &waiter)["key"].take());
        until("the waiter watches", || node.metric::<u64>("kuberaft_kv_watchers").filter(|count| *count > 0));
        call(node, "lock/unlock", &json!({"key": held}));
        assert_eq!(entry(node, &waiting.join().unwrap())["version"], "1");
    });
}
