//! The clients' watches, leases and locks over real sockets. The crate `chaos` tests them under faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use kuberaft_client::Store;
use kuberaft_client::client::ClusterClient;
use kuberaft_client::client::wire::Text;
use kuberaft_types::Condition;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::{TestServer, eventually};

const TIMEOUT: Duration = Duration::from_mins(1);

async fn start() -> (TestServer, ClusterClient) {
    let server = TestServer::start().await;
    let cluster = ClusterClient::new([server.addr.to_string()], TIMEOUT).unwrap();
    (server, cluster)
}

#[tokio::test]
async fn one_lease_holds_two_locks_and_takes_one_again() {
    let (_server, mut cluster) = start().await;
    let lease = cluster.grant_lease(600).await.unwrap();
    for name in ["a", "b", "b"] {
        let own =
            cluster.join_lock(name, Text::default(), lease).await.unwrap().wait(&cluster).await.unwrap();
        if name == "b" {
            cluster.delete(&own.key.0, Condition::Always).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_watch_from_now_on_sees_a_put_before_its_first_next() {
    let (_server, mut cluster) = start().await;
    for _ in 0..10 {
        let mut watch = cluster.another().watch(b"a", None);
        let written = cluster.put(b"a", "1".into(), Condition::Always).await.unwrap();
        let event = tokio::time::timeout(TIMEOUT, watch.next()).await.expect("the put was missed");
        assert_eq!(event.unwrap().revision, written.revision);
    }
}

#[tokio::test]
async fn a_lease_of_unknown_age_is_renewed_at_once() {
    let (server, mut cluster) = start().await;
    let lease = cluster.grant_lease(6_000).await.unwrap();
    let mut keeper = ClusterClient::new([server.addr.to_string()], TIMEOUT).unwrap();
    tokio::spawn(async move { keeper.keep_lease(lease).await });
    eventually("the lease is renewed", async || server.replica.proposals.load(Ordering::SeqCst) == 2).await;
}

#[tokio::test]
async fn an_event_above_64_mib_arrives() {
    let (server, mut cluster) = start().await;
    // JSON spells each of these bytes with six.
    for key in 0..11 {
        cluster.put(&[b'a', key], vec![1; 1 << 20].into(), Condition::Always).await.unwrap();
    }
    let store = Store::connect([server.addr.to_string()]).await.unwrap();
    let mut watch = store.watch_prefix("a").await.unwrap();
    assert_eq!(store.delete_prefix("a").await.unwrap(), 11);
    let changes = watch.next().await.unwrap().unwrap().changes;
    assert_eq!(
        changes.into_iter().map(|change| change.deleted.unwrap().value.len()).sum::<usize>(),
        11 << 20
    );
}

#[tokio::test]
async fn calls_and_watches_share_a_connection_unless_a_proxy_knows_only_http1() {
    for knows_http2 in [true, false] {
        let (server, listener) = (TestServer::start().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (proxy, connections) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&connections);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                counted.fetch_add(1, Ordering::SeqCst);
                tokio::spawn(async move {
                    let mut method = [0; 3];
                    client.peek(&mut method).await?;
                    if &method == b"PRI" && !knows_http2 {
                        return client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
                    }
                    copy_bidirectional(&mut client, &mut TcpStream::connect(server.addr).await?)
                        .await
                        .map(drop)
                });
            }
        });
        let store = Store::builder([proxy.to_string()]).timeout(TIMEOUT).connect().await.unwrap();
        let mut watch = store.watch("a").await.unwrap();
        for _ in try_join_all((0..20).map(|_| store.put("a", "1"))).await.unwrap() {
            watch.next().await.unwrap().unwrap();
        }
        assert_eq!(connections.load(Ordering::SeqCst) < 10, knows_http2);
    }
}

#[tokio::test]
async fn an_interval_of_progress_that_cannot_be_honoured_is_refused() {
    let server = TestServer::start().await;
    for seconds in ["0", "16", "2s"] {
        let header = format!("X-Kuberaft-Progress-Interval: {seconds}");
        assert_eq!(server.call("GET", "/v1/watch", &[&header], &[]).await.code(400), "bad_request");
    }
}
