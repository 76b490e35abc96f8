//! Races between a stream and the task that publishes changes.

use std::thread;

use futures_util::FutureExt;

use super::*;
use crate::driver::MemoryReplica;
use crate::kv::{Condition, Txn};
use crate::service::{Service, ServiceSettings};

#[tokio::test]
async fn a_watcher_that_is_cancelled_while_it_is_woken_is_not_delivered_to() {
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    service.start_on(&replica);
    let mut stream = service.watches().stream(Permit::default()).unwrap();
    let id = stream.add_watcher(Keys::One("key".into()), None).unwrap();
    let put = Txn::put("key".into(), "value".into(), Condition::Always);
    service
        .keys()
        .write(&Permit::default(), put.into(), Instant::now() + Duration::from_mins(1))
        .await
        .unwrap();

    // This thread plays the publisher, which holds the lock when the cancellation begins.
    let (watchers, ready) = (Arc::clone(&stream.watchers), Arc::clone(&stream.ready));
    thread::scope(|scope| {
        let state = watchers.state();
        let cancelling = scope.spawn(|| stream.cancel(id));
        // Lets it get as far as it can without the lock. The outcome must be the same however far that is.
        for _ in 0..200 {
            if ready.ids().is_empty() {
                break;
            }
            thread::sleep(Duration::from_millis(1));
        }
        state.streams[&id].0.add(id);
        drop(state);
        assert!(cancelling.join().unwrap());
    });
    assert!(stream.next_or_why().now_or_never().is_none());
    assert!(stream.progress().is_some(), "no watcher has anything left to take");
}
