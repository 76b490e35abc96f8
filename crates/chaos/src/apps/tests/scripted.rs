//! Situations that a seed meets rarely, or cannot judge.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::Request;
use kuberaft_client::client::Client;
use kuberaft_client::store::{ErrorKind, Session, Store, delete, get, get_prefix, missing, put};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::world::{Faults, Health, World};
use crate::apps::TTL;

const SECOND: Duration = Duration::from_secs(1);

/// Returns clients that begin at each member. The first member leads.
fn start() -> (Arc<World>, [Store; 3]) {
    let world = World::start(0, None);
    let stores = [0, 1, 2].map(|number| world.client(number, false, false).store);
    (world, stores)
}

/// Calls etcd's `Lock` or `Campaign` for `job` at one member. Returns whether it succeeded within so many seconds.
async fn etcd(world: &Arc<World>, path: &str, member: usize, session: &Session, seconds: u64) -> bool {
    let stream = world.client(0, false, true).dial.dial(member).await.unwrap();
    let body = json!({"name": "am9i", "lease": session.lease().0.to_string()}).to_string();
    let request = Request::post(format!("/v3/{path}")).header("grpc-timeout", format!("{seconds}S"));
    Client::over(stream, "member")
        .await
        .unwrap()
        .request(request.body(Full::from(body)).unwrap())
        .await
        .is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_call_that_fails_at_a_cut_off_member_leaves_the_queue_unless_it_was_repeated() {
    for path in ["lock/lock", "election/campaign"] {
        // The member is cut off before the call's first write, or while it waits.
        for (cut_after, is_repeated) in [(0, true), (1, true), (0, false), (1, false)] {
            let (world, [store, ..]) = start();
            let (holder, waiter) = (store.session(TTL).await.unwrap(), store.session(TTL).await.unwrap());
            let guard = holder.lock("job").await.unwrap();
            let cut = async {
                sleep(cut_after * SECOND).await;
                world.set_member(1, Health::CutOff);
            };
            assert!(!tokio::join!(cut, etcd(&world, path, 1, &waiter, 3)).1);
            guard.unlock().await.unwrap();
            assert!(!is_repeated || etcd(&world, path, 0, &waiter, 3).await);
            sleep(2 * TTL).await;
            world.set_member(1, Health::Up);
            sleep(TTL).await;
            assert_eq!(holder.try_lock("job").await.unwrap().is_none(), is_repeated, "{path} {cut_after}");
        }
    }
}

async fn versions_in_queue(store: &Store) -> Vec<u64> {
    store.list("job/").await.unwrap().entries.iter().map(|entry| entry.version).collect()
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_repeats_its_call_keeps_its_key_unless_a_silent_member_could_delete_it() {
    // Member 1 grants the lock. Some members then restart, and one may stay away.
    let cases: [(&[usize], Option<Health>, u64); 7] = [
        (&[], None, 1),
        (&[], Some(Health::Down), 1),
        (&[], Some(Health::Hung), 1),
        (&[], Some(Health::CutOff), 1),
        (&[2], Some(Health::Down), 1),
        (&[0, 1, 2], None, 1),
        (&[0, 2], Some(Health::CutOff), 2),
    ];
    for path in ["lock/lock", "election/campaign"] {
        for (restarted, absence, version) in cases {
            let (world, [store, ..]) = start();
            let holder = store.session(10 * TTL).await.unwrap();
            assert!(etcd(&world, path, 1, &holder, 3).await);
            for member in restarted {
                sleep(SECOND).await;
                world.set_member(*member, Health::Down);
                world.set_member(*member, Health::Up);
            }
            sleep(SECOND).await;
            world.set_member(1, absence.unwrap_or_default());
            for member in [2, 0] {
                assert!(etcd(&world, path, member, &holder, 9).await);
            }
            assert_eq!(versions_in_queue(&store).await, [version], "{path} {restarted:?} {absence:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_call_that_gives_up_around_its_retry_never_releases_the_lock() {
    // The earlier call ends at 3 s. Its delete is sent before, while or after the retry asks its member.
    for retry_at_ms in (2_850..3_100).step_by(5) {
        let (world, [store, ..]) = start();
        let (holder, waiter) = (store.session(TTL).await.unwrap(), store.session(TTL).await.unwrap());
        let guard = holder.lock("job").await.unwrap();
        let retry = async {
            sleep(Duration::from_millis(retry_at_ms)).await;
            tokio::join!(guard.unlock(), etcd(&world, "lock/lock", 2, &waiter, 9)).1
        };
        assert!(tokio::join!(etcd(&world, "lock/lock", 1, &waiter, 3), retry).1);
        sleep(SECOND).await;
        assert_eq!(versions_in_queue(&store).await.len(), 1, "{retry_at_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_call_outlasts_an_earlier_or_later_one_that_gives_up() {
    for delays in [[0, 1], [1, 0]] {
        let (world, [store, ..]) = start();
        let (holder, waiter) = (store.session(TTL).await.unwrap(), store.session(TTL).await.unwrap());
        let guard = holder.lock("job").await.unwrap();
        let call = async |member: usize, seconds| {
            sleep(delays[member] * SECOND).await;
            etcd(&world, "lock/lock", member, &waiter, seconds).await
        };
        let release = async {
            sleep(5 * SECOND).await;
            guard.unlock().await.unwrap();
        };
        assert_eq!(tokio::join!(call(0, 2), call(1, 20), release), (false, true, ()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_response_is_lost_gets_its_reads_or_says_that_they_are_gone() {
    for compacts in [false, true] {
        let (world, [other, store, _]) = start();
        store.put("job", "invoice").await.unwrap();
        let mut jobs = other.watch("job").await.unwrap();
        let lose_response = async {
            sleep(Duration::from_millis(15)).await;
            world.set(Faults { isolated: 1 << 1, ..Faults::default() });
            jobs.next().await.unwrap().unwrap();
            world.set_member(1, Health::Down);
            other.put("job", "later").await.unwrap();
            if compacts {
                world.compact();
            }
            world.set(Faults::default());
        };
        let (taken, ()) =
            tokio::join!(store.txn().then([get("job"), delete("job")]).into_future(), lose_response);
        let taken = taken.map(|done| done.results[0].entries[0].value.clone()).map_err(|error| error.kind());
        assert_eq!(taken, if compacts { Err(ErrorKind::ReadsGone) } else { Ok("invoice".into()) });
        assert_eq!(store.get("job").await.unwrap().unwrap().value, "later");
    }
}

#[tokio::test(start_paused = true)]
async fn what_lives_long_outlasts_an_outage_and_says_so() {
    for health in [Health::Down, Health::Hung, Health::CutOff] {
        let (world, [one, two, _]) = start();
        let guard = one.session(TTL).await.unwrap().campaign("job", "one").await.unwrap();
        let (waiter, mut observer) = (two.session(3 * TTL).await.unwrap(), two.observe("job").await.unwrap());
        let statuses = [waiter.status(), observer.status()];
        let waiting = tokio::spawn(async move { waiter.campaign("job", "two").await });
        assert_eq!(observer.leader().unwrap().value, "one");
        sleep(SECOND).await;
        world.set(Faults { members: [health; 3], ..Faults::default() });
        assert_eq!(timeout(TTL, guard.lost()).await.unwrap().kind(), ErrorKind::LeaseLost);
        drop(guard);
        sleep(5 * TTL).await;
        assert!(!statuses.iter().any(kuberaft_client::store::Status::is_connected));
        world.set(Faults::default());
        let guard = timeout(2 * TTL, waiting).await.unwrap().unwrap().unwrap();
        observer.changed().await.unwrap();
        assert_eq!(observer.leader().unwrap().value, "two");
        sleep(TTL).await;
        assert!(guard.is_held() && statuses.iter().all(kuberaft_client::store::Status::is_connected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_has_many_locks_and_a_deleted_key_fences_both_branches() {
    let (_world, [store, ..]) = start();
    let session = store.session(TTL).await.unwrap();
    let (first, other) = (session.lock("a").await.unwrap(), session.lock("b").await.unwrap());
    assert!(session.try_lock("a").await.unwrap().is_none());
    first.proclaim("still held").await.unwrap();
    assert!(timeout(TTL, first.lost()).await.is_err());
    assert!(store.delete(&first.entry().key).await.unwrap());
    assert_eq!(timeout(SECOND, first.lost()).await.unwrap().kind(), ErrorKind::LockLost);
    let second = session.lock("a").await.unwrap();
    let late = first.txn().when(missing("x")).then([put("x", "")]).otherwise([put("x", "")]).await;
    assert_eq!((late.unwrap_err().kind(), store.get("x").await.unwrap()), (ErrorKind::LockLost, None));
    assert!(second.fencing_token() > first.fencing_token());
    assert_eq!(first.unlock().await.unwrap_err().kind(), ErrorKind::LockLost);
    drop((session, other));
    sleep(2 * TTL).await;
    assert_eq!(store.list("").await.unwrap().entries, [second.entry().clone()]);
}

#[tokio::test(start_paused = true)]
async fn an_update_keeps_the_lease_and_refuses_a_key_that_has_changed() {
    let (_world, [store, ..]) = start();
    let session = store.session(TTL).await.unwrap();
    session.put("a", "1").await.unwrap();
    let read = store.get("a").await.unwrap().unwrap();
    assert!(store.update(&read, "2").await.unwrap() && !store.update(&read, "3").await.unwrap());
    session.close().await.unwrap();
    assert_eq!(store.get("a").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_nobody_reads_holds_up_no_other_and_misses_nothing() {
    let (_world, [store, ..]) = start();
    let (mut unread, mut other) = (store.watch("large").await.unwrap(), store.watch("small").await.unwrap());
    let mut revisions = Vec::new();
    for _ in 0..8 {
        revisions.push(store.put("large", vec![b'x'; 1 << 20]).await.unwrap());
    }
    sleep(TTL).await;
    let written = store.put("small", "").await.unwrap();
    assert_eq!(timeout(SECOND, other.next()).await.unwrap().unwrap().unwrap().revision, written);
    for revision in revisions {
        assert_eq!(unread.next().await.unwrap().unwrap().revision, revision);
    }
}

#[tokio::test(start_paused = true)]
async fn reads_that_do_not_fit_a_response_are_whole_and_as_of_their_place_in_the_transaction() {
    let (_world, [store, ..]) = start();
    for key in ["a", "b", "c"] {
        store.put(key, vec![b'x'; 600 << 10]).await.unwrap();
    }
    let ops = [get_prefix(""), delete("a"), put("b", ""), get_prefix(""), get("c"), delete("c")];
    let done = store.txn().then(ops).await.unwrap();
    let read: Vec<_> = done.entries().map(|entry| format!("{}{}", entry.key_text(), entry.version)).collect();
    assert_eq!(read, ["a1", "b1", "c1", "b2", "c1", "c1"]);
}

#[tokio::test(start_paused = true)]
async fn a_released_lock_that_a_restore_brings_back_is_released_again() {
    let (_world, [store, ..]) = start();
    let session = store.session(TTL).await.unwrap();
    for name in ["a", "b"] {
        let guard = session.lock(name).await.unwrap();
        let key = guard.entry().key.clone();
        guard.unlock().await.unwrap();
        session.put(key, "").await.unwrap();
    }
    let _held = session.lock("c").await.unwrap();
    session.put(format!("d/{}", session.lease()), "").await.unwrap();
    sleep(7 * TTL).await;
    assert_eq!(
        store.list("").await.unwrap().entries.iter().map(|entry| entry.key[0]).collect::<Vec<_>>(),
        b"cd"
    );
}

#[tokio::test(start_paused = true)]
async fn a_large_write_gets_past_a_member_that_hangs() {
    for is_balanced in [false, true] {
        let (world, _) = start();
        let store = world.client(1, is_balanced, false).store;
        store.put("a", "").await.unwrap();
        world.set_member(1, Health::Hung);
        store.put("a", vec![0; 100 << 10]).await.unwrap();
    }
}
