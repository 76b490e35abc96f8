//! How streams share the hub with each other, and with the task that publishes changes.

use std::thread;

use futures_util::FutureExt;
use kuberaft_core::kv::{Condition, Op, Txn};
use kuberaft_runtime::driver::MemoryReplica;

use super::*;
use crate::service::{Service, ServiceSettings, TXN_OPS_MAX};

#[tokio::test]
async fn a_watcher_that_is_cancelled_while_it_is_woken_is_not_delivered_to() {
    let (service, replica) = (Service::sample(ServiceSettings::default()), MemoryReplica::leader());
    service.start_on(&replica);
    let mut stream = service.watches.stream(Permit::default()).unwrap();
    let id = stream.add_watcher(Keys::One("key".into()), None).unwrap();
    let put = Txn::put("key".into(), "value".into(), Condition::Always);
    service
        .keys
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
        service.keys.write(&Permit::default(), txn.into(), deadline).await.unwrap();
    };
    let put = |key: &String| Op::Put {
        key: key.clone().into(),
        value: Some("".into()),
        lease: Some(kuberaft_types::LeaseId(0)),
    };
    let keys: Vec<_> = (0..10_000).map(|number| format!("many/{number}")).collect();
    for chunk in keys.chunks(TXN_OPS_MAX) {
        write(chunk.iter().map(put).collect()).await;
    }
    let watch = |prefix: &str, after| {
        let stream = service.watches.stream(Permit::default()).unwrap();
        Watch::new(stream, Keys::prefix(prefix.as_bytes()), after).unwrap()
    };
    let large = [(); 3].map(|()| watch("many/", None));
    write(vec![Op::Delete(Keys::prefix(b"many/"))]).await;
    let deleted = large[0].stream.revision();
    write(vec![put(&"other".into())]).await;
    drop(large[0].stream.published());

    let mut small = watch("other", Some(deleted));
    let at_once =
        small.next_changes().now_or_never().expect("it has no large revision, although it reads the history");
    assert_eq!(at_once.unwrap().unwrap().changes.len(), 1);

    let order = Mutex::new(Vec::new());
    let receive = async |(number, mut watch): (usize, Watch)| {
        let mut received = 0;
        loop {
            assert_eq!(watch.stream.progress(), None, "a watcher that waits has not received the revision");
            let part = watch.next_changes().await.unwrap().unwrap();
            order.lock().push(number);
            received += part.changes.len();
            if !part.is_partial {
                return received;
            }
        }
    };
    assert_eq!(
        futures_util::future::join_all(large.into_iter().enumerate().map(receive)).await,
        [keys.len(); 3]
    );
    let order = order.into_inner();
    assert!(order.len() > 3 && order.chunks(3).all(|round| round == [0, 1, 2]), "{order:?}");
}
