//! Writes whose outcomes the cluster has evicted before their last attempt arrives.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::store::internal::ClientBug;
use kuberaft_client::store::{ErrorKind, Store};
use tokio::time::{sleep, timeout};

use super::world::{Bug, Faults, Health, World};

/// Returns the result of a put whose response is lost, and how often it was applied.
async fn put_across_a_flood(bug: Option<Bug>) -> (Result<(), ErrorKind>, u64) {
    let world = World::start(0, bug);
    let [other, store] = [0, 1].map(|number| world.client(number, false, false).store);
    store.get("job").await.unwrap();
    let mut jobs = other.watch("job").await.unwrap();
    let lose_response = async {
        sleep(Duration::from_millis(15)).await;
        world.set(Faults { isolated: 1 << 1, ..Faults::default() });
        jobs.next().await.unwrap().unwrap();
        world.set_member(1, Health::Down);
        world.flood_outcomes();
        // The client gives up that attempt, whose response would otherwise arrive after all.
        sleep(Duration::from_secs(4)).await;
        world.set(Faults::default());
    };
    let (result, ()) = tokio::join!(store.put("job", "invoice"), lose_response);
    (result.map(drop).map_err(|error| error.kind()), version(&other).await)
}

async fn version(store: &Store) -> u64 {
    store.get("job").await.unwrap().unwrap().version
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_may_have_been_forgotten_has_an_unknown_outcome() {
    assert_eq!(put_across_a_flood(None).await, (Err(ErrorKind::OutcomeUnknown), 1));
    assert_eq!(put_across_a_flood(Some(Bug::Client(ClientBug::RetryHasNoBound))).await, (Ok(()), 2));
}

/// Returns how often a put is applied whose first attempt waits at a member that is cut off, until long after its retry.
async fn put_with_a_late_first_attempt(world: Arc<World>) -> u64 {
    let store = world.client(1, false, false).store;
    store.get("job").await.unwrap();
    world.set_member(1, Health::CutOff);
    store.put("job", "invoice").await.unwrap();
    world.flood_outcomes();
    world.set_member(1, Health::Up);
    sleep(Duration::from_secs(1)).await;
    version(&store).await
}

#[tokio::test(start_paused = true)]
async fn a_first_attempt_that_arrives_after_its_retry_was_forgotten_does_nothing() {
    assert_eq!(put_with_a_late_first_attempt(World::start(0, None)).await, 1);
    assert_eq!(
        put_with_a_late_first_attempt(World::start(0, Some(Bug::Client(ClientBug::RetryHasNoBound)))).await,
        2
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_write_is_applied_although_its_client_has_slept_through_a_flood() {
    let world = World::start(0, None);
    let store = world.client(0, false, false).store;
    store.put("job", "first").await.unwrap();
    world.flood_outcomes();
    store.put("job", "second").await.unwrap();
    assert_eq!(version(&store).await, 2);
}

/// Returns the result of a put that meets a flood before each of its first three attempts, and how often it was applied.
async fn put_among_floods(is_cut_off: bool) -> (Result<(), ErrorKind>, u64) {
    let world = World::start(0, None);
    let store = world.client(1, false, false).store;
    store.get("job").await.unwrap();
    let floods = async {
        for _ in 0..3 {
            world.flood_outcomes();
            world.next_write().await;
            // The refusal names an index from before the next flood.
            world.next_tick().await;
        }
        if is_cut_off {
            world.set_member(1, Health::CutOff);
        }
    };
    let floods = timeout(Duration::from_secs(1), floods);
    let (were_refused, result) = tokio::join!(biased; floods, store.put("job", "invoice"));
    were_refused.unwrap();
    world.flood_outcomes();
    world.set_member(1, Health::Up);
    sleep(Duration::from_secs(1)).await;
    (result.map(drop).map_err(|error| error.kind()), version(&store).await)
}

#[tokio::test(start_paused = true)]
async fn a_write_is_neither_starved_by_floods_nor_applied_twice() {
    assert_eq!(put_among_floods(false).await, (Ok(()), 1));
    assert_eq!(put_among_floods(true).await, (Err(ErrorKind::OutcomeUnknown), 1));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_write_of_a_new_or_idle_client_is_not_blamed_for_an_earlier_flood() {
    for has_written_before in [false, true] {
        let world = World::start(0, None);
        // As the CLI with one address, which has no other reason for a probe.
        let store = world.client(1, true, true).store;
        if has_written_before {
            store.put("other", "").await.unwrap();
        }
        world.flood_outcomes();
        sleep(Duration::from_secs(20)).await;
        world.set_member(1, Health::CutOff);
        let crash = async {
            sleep(Duration::from_millis(100)).await;
            world.set_member(1, Health::Down);
        };
        let (result, ()) = tokio::join!(store.put("job", "invoice"), crash);
        assert_eq!(result.map(drop).map_err(|error| error.kind()), Ok(()), "{has_written_before}");
        assert_eq!(version(&store).await, 1);
    }
}
