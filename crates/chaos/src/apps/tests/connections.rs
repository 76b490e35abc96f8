//! How many connections a client keeps behind a load balancer that closes some.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kuberaft_client::store::internal::{Dial, Dialing};
use tokio::io::{copy_bidirectional, duplex};
use tokio::time::sleep;

use super::world::{ClientSetup, Health, World};
use crate::apps::access::AppClient;

struct Balancer {
    members: Arc<dyn Dial>,
    /// So many of the next connections are accepted and closed.
    closing: AtomicUsize,
    /// Each open connection holds a clone.
    open: Arc<()>,
}

impl Dial for Balancer {
    fn dial(&self, endpoint: usize) -> Dialing<'_> {
        Box::pin(async move {
            let (client, mut near) = duplex(1 << 16);
            if self
                .closing
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
                .is_err()
            {
                let (mut far, open) = (self.members.dial(endpoint).await?, Arc::clone(&self.open));
                tokio::spawn(async move { drop((copy_bidirectional(&mut near, &mut far).await, open)) });
            }
            Ok(Box::new(client) as _)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn watches_share_a_connection_after_one_was_closed_and_again_after_a_fallback() {
    for (closing, at_first) in [(1, 1), (3, 10)] {
        let world = World::start(0, None);
        let members = world.client(0, false, false).dial;
        let balancer = Arc::new(Balancer { members, closing: closing.into(), open: Arc::default() });
        let store = AppClient::new(balancer.clone(), 1, false, None).store;
        let open = || Arc::strong_count(&balancer.open) - 1;
        let mut watches = Vec::new();
        for _ in 0..10 {
            watches.push(store.watch("key").await.unwrap());
        }
        assert_eq!(open(), at_first);
        sleep(Duration::from_secs(90)).await;
        assert_eq!(open(), 1);
        let written = store.put("key", "value").await.unwrap();
        for watch in &mut watches {
            assert_eq!(watch.next().await.unwrap().unwrap().revision, written);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_guard_that_is_dropped_on_a_plain_thread_releases_its_lock() {
    let store = World::start(0, None).client(0, false, false).store;
    let session = store.session(Duration::from_mins(10)).await.unwrap();
    let guard = session.lock("job").await.unwrap();
    std::thread::spawn(move || drop(guard)).join().unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(session.try_lock("job").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_watch_outlives_its_member_while_its_certificate_is_half_replaced() {
    let world = World::start(0, None);
    let setup = ClientSetup { is_balanced: false, is_http1: false, has_certificate: true };
    let mut watch = world.client_with(0, setup).store.watch("key").await.unwrap();
    // The certificate of its connection has expired by then.
    sleep(Duration::from_secs(30)).await;
    world.certificates.half_replaced().await;
    world.set_member(0, Health::Down);
    let written = world.client(1, false, false).store.put("key", "value").await.unwrap();
    assert_eq!(watch.next().await.unwrap().unwrap().revision, written);
}
