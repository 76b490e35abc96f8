//! Watching keys, as a program sees it that uses the client's library.

use std::time::Duration;

use bytes::Bytes;
use kuberaft_client::client::wire::{ChangeEntry, WatchEvent};
use kuberaft_client::client::{ClientError, ClusterClient, KeyWatch};
use kuberaft_types::{Condition, Revision};

use super::*;
use crate::service::{Permit, Watch};

fn cluster(server: &TestServer) -> ClusterClient {
    ClusterClient::new([server.addr.to_string()], Duration::from_secs(20)).unwrap()
}

async fn put(server: &TestServer, key: &str, value: &str) -> Revision {
    let put = cluster(server).put(key.as_bytes(), Bytes::from(value.to_owned()), Condition::Always).await;
    put.unwrap().revision
}

/// Revision, and `key=value` or `-key` for each change.
async fn next(watch: &mut KeyWatch) -> (u64, Vec<String>) {
    let WatchEvent { revision, changes } = watch.next().await.unwrap();
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let shown = |change: &ChangeEntry| match change {
        ChangeEntry::Put(entry) => {
            format!("{}={}", text(&entry.key.0), text(&entry.value.as_ref().unwrap().0))
        }
        ChangeEntry::Delete { key, .. } => format!("-{}", text(&key.0)),
    };
    (revision.0, changes.iter().map(shown).collect())
}

#[tokio::test]
async fn a_watch_shows_each_change_once_and_in_order() {
    let server = TestServer::start().await;
    put(&server, "a/1", "old").await;
    let since = put(&server, "a/2", "old").await;
    let mut all = cluster(&server).watch(b"a/", Some(Revision(1)));
    assert_eq!(next(&mut all).await, (2, vec!["a/1=old".to_owned()]));
    let mut one = cluster(&server).watch_key(b"a/1", Some(Revision(1)));
    let mut later = cluster(&server).watch(b"a/", Some(since));
    put(&server, "a/12", "another").await;
    put(&server, "a/1", "new").await;
    cluster(&server).delete(b"a/2", Condition::Always).await.unwrap();
    assert_eq!(next(&mut one).await, (2, vec!["a/1=old".to_owned()]));
    assert_eq!(next(&mut one).await, (5, vec!["a/1=new".to_owned()]));
    assert_eq!(next(&mut later).await, (4, vec!["a/12=another".to_owned()]));
    assert_eq!(next(&mut later).await, (5, vec!["a/1=new".to_owned()]));
    assert_eq!(next(&mut later).await, (6, vec!["-a/2".to_owned()]));
    assert_eq!(next(&mut all).await, (3, vec!["a/2=old".to_owned()]));
    assert_eq!(next(&mut all).await, (4, vec!["a/12=another".to_owned()]));
    assert_eq!(next(&mut all).await, (5, vec!["a/1=new".to_owned()]));
}

#[tokio::test]
async fn a_watch_continues_at_another_node_where_it_broke() {
    let (one, two) = (TestServer::start().await, TestServer::start().await);
    for server in [&one, &two] {
        put(server, "a", "1").await;
    }
    let endpoints = [one.addr.to_string(), two.addr.to_string()];
    let cluster = ClusterClient::new(&endpoints, Duration::from_secs(20)).unwrap();
    let mut watch = cluster.watch(b"", Some(Revision(1)));
    assert_eq!(next(&mut watch).await, (2, vec!["a=1".to_owned()]));
    put(&two, "a", "2").await;
    one.stop.send(()).unwrap();
    one.served.await.unwrap();
    assert_eq!(next(&mut watch).await, (3, vec!["a=2".to_owned()]));
}

#[tokio::test]
async fn a_watch_from_the_last_revision_of_all_waits() {
    let server = TestServer::start().await;
    let watch = Watch::new(
        server.service.watches.stream(Permit::default()).unwrap(),
        kuberaft_core::kv::Keys::prefix(b""),
        Some(Revision(u64::MAX)),
    )
    .unwrap();
    assert_eq!(watch.through(), Revision(u64::MAX - 1));
}

#[tokio::test]
async fn a_watch_whose_history_is_compacted_says_so() {
    let server = TestServer::start().await;
    for value in ["1", "2", "3"] {
        put(&server, "a", value).await;
    }
    cluster(&server).compact(Revision(4)).await.unwrap();
    let mut watch = cluster(&server).watch(b"", Some(Revision(2)));
    let error = watch.next().await.unwrap_err();
    assert!(matches!(&error, ClientError::Problem(problem) if problem.code == "compacted"), "{error}");
    // The compact revision itself can still be received.
    let mut watch = cluster(&server).watch(b"", Some(Revision(3)));
    assert_eq!(next(&mut watch).await, (4, vec!["a=3".to_owned()]));
}
