//! How streams share the hub with each other, and with the task that publishes changes.

use std::thread;

use futures_util::FutureExt;

use super::*;
use crate::driver::MemoryReplica;
use crate::kv::{Condition, Op, Txn};
use crate::service::{Service, ServiceSettings, TXN_OPS_MAX};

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

#[tokio::test]
async fn watchers_of_a_large_revision_take_turns_and_others_do_not_wait() {
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    service.start_on(&replica);
    let write = async |ops: Vec<Op>| {
        let txn = Txn { success: ops.into_iter().collect(), ..Txn::delete("".into(), Condition::Always) };
        let deadline = Instant::now() + Duration::from_mins(1);
        service.keys().write(&Permit::default(), txn.into(), deadline).await.unwrap();
    };
    let put = |key: &String| Op::Put {
        key: key.clone().into(),
        value: Some("".into()),
        lease: Some(types::LeaseId(0)),
    };
    let keys: Vec<_> = (0..=LARGE_DELIVERY_CHANGES).map(|number| format!("many/{number}")).collect();
    for chunk in keys.chunks(TXN_OPS_MAX) {
        write(chunk.iter().map(put).collect()).await;
    }
    let [mut first, mut second, mut other] = ["many/", "many/", "other"].map(|prefix| {
        let stream = service.watches().stream(Permit::default()).unwrap();
        Watch::new(stream, Keys::prefix(prefix.as_bytes()), None).unwrap()
    });
    write(vec![Op::Delete(Keys::prefix(b"many/"))]).await;
    write(vec![put(&"other".into())]).await;
    drop(first.stream.published());
    tokio::time::pause();

    let at_once =
        |watch: &mut Watch| Some(watch.next_changes().now_or_never()?.unwrap().unwrap().changes.len());
    assert_eq!(at_once(&mut first), Some(keys.len()));
    assert_eq!(at_once(&mut second), None);
    assert_eq!(second.stream.progress(), None, "a watcher that waits has not received the revision");
    assert_eq!(at_once(&mut other), Some(1));
    assert_eq!(second.next_changes().await.unwrap().unwrap().changes.len(), keys.len());
}
