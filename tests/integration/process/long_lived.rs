//! A `Store` outlives its credentials and its member, and notices another cluster at its address.

use std::fs;
use std::time::{Duration, SystemTime};

use kuberaft_client::client::Credentials;
use kuberaft_client::store::{ErrorKind, Store};

use super::access::declare_tenants;
use crate::harness::{Authority, Cluster, Node, PATIENCE, runtime, until};

fn within<T>(work: impl IntoFuture<Output = T>) -> T {
    runtime().block_on(async { tokio::time::timeout(PATIENCE, work).await.unwrap() })
}

#[test]
fn a_watch_reconnects_with_the_certificate_and_the_ca_that_its_files_have_now() {
    let (old, mut cluster) = Authority::start(1, true, &[]);
    old.sign("app", 2100);
    let builder = Store::builder([format!("https://{}", cluster.addresses()[0])]);
    let store = within(builder.tls(old.connector(Some("app"))).connect()).unwrap();
    let mut watch = within(store.watch("color")).unwrap();

    // Neither side accepts what the other had before.
    let new = Authority::new();
    new.sign("node", 2100);
    new.sign("app", 2100);
    cluster.nodes[0].kill();
    for file in ["ca.crt", "node.crt", "node.key", "app.crt", "app.key"] {
        fs::copy(new.path(file), old.path(file)).unwrap();
    }
    cluster.start_all();
    let written = within(store.put("color", "blue")).unwrap();
    assert_eq!(within(watch.next()).unwrap().unwrap().revision, written);
}

#[test]
fn a_token_that_is_in_use_is_accepted_by_a_member_that_never_saw_it() {
    const TTL: Duration = Duration::from_secs(8);
    let mut cluster = Cluster::start_with(1, &["--bcrypt-cost=4", "--auth-token-ttl=8s"]);
    declare_tenants(&cluster);
    let token = cluster.command(&["auth", "login", "--user=ann:ann-sesame"]).stdout;
    let issued = SystemTime::now();
    let connect = |cluster: &Cluster| {
        let credentials = Credentials::token(str::from_utf8(&token).unwrap().trim()).unwrap();
        within(Store::builder(cluster.addresses()).credentials(credentials).connect())
    };
    // One client makes requests, and the other only watches.
    let [store, watcher] = [(); 2].map(|()| connect(&cluster).unwrap());
    let mut watch = within(watcher.watch_prefix("a/")).unwrap();
    until("the signed expiry has passed", || {
        within(store.get("a/key")).unwrap();
        (issued.elapsed().unwrap() > TTL + Duration::from_secs(2)).then_some(())
    });
    // A restart makes it forget which tokens were in use.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    within(store.delete_prefix("a/")).unwrap();
    assert!(!within(watch.next()).unwrap().unwrap().changes.is_empty());
    assert_eq!(connect(&cluster).unwrap_err().kind(), ErrorKind::Unauthenticated);
}

#[test]
fn a_watch_ends_when_its_address_leads_to_a_cluster_that_was_filled_beforehand() {
    let [mut old, mut new] = [(); 2].map(|()| Cluster::start(1));
    let store = within(Store::connect(old.addresses())).unwrap();
    let mut watch = within(store.watch("color")).unwrap();
    for key in ["color", "size", "shape"] {
        new.nodes[0].put(key, "blue").unwrap();
    }
    old.nodes.iter_mut().chain(&mut new.nodes).for_each(Node::stop);
    fs::remove_dir_all(old.nodes[0].data()).unwrap();
    fs::rename(new.nodes[0].data(), old.nodes[0].data()).unwrap();
    old.start_all();
    let error = within(watch.next()).unwrap().unwrap_err();
    assert!(error.kind() == ErrorKind::Compacted && error.to_string().contains("another cluster"), "{error}");
}

#[test]
fn a_session_whose_runtime_has_shut_down_says_so() {
    let cluster = Cluster::start(1);
    let opening = async { Store::connect(cluster.addresses()).await?.session(Duration::from_secs(2)).await };
    let session = tokio::runtime::Runtime::new().unwrap().block_on(opening).unwrap();
    let lost = runtime().block_on(session.lost());
    assert!(lost.to_string().contains("runtime that opened the session has shut down"), "{lost}");
}
