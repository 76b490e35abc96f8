//! Who gets what while others take all they can.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, prop, proptest};
use tokio::time::Instant;

use super::connections::choose_victim;
use super::*;

fn ledger() -> Arc<Ledger> {
    Arc::new(Ledger::new(&ServiceSettings::default(), &Metrics::new()))
}

fn user(name: &str) -> Holder {
    Holder::User(name.into())
}

fn never() -> Instant {
    Instant::now() + Duration::from_hours(1)
}

fn take_all(budget: &Budget, holder: &Holder) -> Vec<Share> {
    let amounts = (0..30).rev().map(|power| 1 << power);
    amounts.flat_map(|amount| std::iter::from_fn(move || budget.take_if_free(holder, amount))).collect()
}

#[test]
fn above_the_total_the_limits_shrink_and_the_reserves_stay() {
    let (ledger, greedy) = (ledger(), user("greedy"));
    let sockets = ledger.of(Resource::Connections).overdraw(&greedy, ledger.total.limit() / (32 << 10) + 1);
    let budget = ledger.of(Resource::Watchers);
    assert!(budget.try_acquire(&greedy, budget.bound()).is_ok(), "a lone request may be as large as ever");
    let held: Vec<_> = std::iter::from_fn(|| budget.take_if_free(&greedy, 1 << 20)).collect();
    assert_eq!(held.len(), 256 / 8 + 32 / 4, "an eighth of the limit, and a quarter of the reserve");
    assert!(budget.try_acquire(&greedy, 1).unwrap_err().detail.contains("too much memory in total"));
    assert!(budget.try_acquire(&user("other"), 1 << 20).is_ok());
    drop(sockets);
    assert!(budget.try_acquire(&greedy, 100 << 20).is_ok());
    drop(held);
    assert_eq!(ledger.total.used(), 0);
}

#[test]
fn a_large_process_halves_the_total() {
    for (used, resident, expected) in
        [(336, 700, false), (337, 0, true), (169, 770, true), (168, 5_000, false)]
    {
        assert_eq!(total::exceeds(used, 336, || resident), expected, "{used} of {resident}");
    }
}

#[test]
fn nobody_can_take_all_of_any_resource() {
    let ledger = ledger();
    // Connections are closed and not refused, and the holders of old state are ended.
    let refuses = |resource: &Resource| ![Resource::Connections, Resource::CompactedRows].contains(resource);
    for resource in Resource::ALL.into_iter().filter(refuses) {
        let budget = ledger.of(resource);
        let mut held = take_all(budget, &Holder::Strangers);
        held.extend(take_all(budget, &user("greedy")));
        assert!(budget.held_and_room(&user("greedy")).0 >= budget.bound(), "{resource:?}");
        let refusal = budget.try_acquire(&user("greedy"), 1).unwrap_err().detail;
        for part in [resource.row().name, &budget.bound().to_string(), "user \"greedy\""] {
            assert!(refusal.contains(part), "{refusal}");
        }
        assert_eq!(
            budget.try_acquire(&user("other"), 1).is_ok(),
            resource != Resource::Snapshots,
            "{resource:?}"
        );
        held.extend((0..20).flat_map(|number| take_all(budget, &user(&number.to_string()))));
        assert!(budget.try_acquire(&Holder::Members, 1).is_ok(), "{resource:?}");
        drop(held);
        assert_eq!(budget.usage().used, 0);
    }
}

#[tokio::test]
async fn waiters_take_turns_by_holder() {
    let (budget, greedy, other) = (Budget::new(Resource::Snapshots, 1, None), user("greedy"), user("other"));
    let held = budget.try_acquire(&greedy, 1).unwrap();
    let mut waiters = [&greedy, &greedy, &greedy, &other].map(|who| budget.acquire(who, 1, never()).boxed());
    assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
    drop(held);
    for next in [0, 3, 1, 2] {
        (&mut waiters[next]).now_or_never().unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_large_request_is_not_starved_and_a_waiter_that_leaves_returns_its_grant() {
    let (budget, small, large) = (Budget::new(Resource::Snapshots, 4, None), user("small"), user("large"));
    let held = budget.try_acquire(&small, 1).unwrap();
    let mut waiting = budget.acquire(&large, 4, never()).boxed();
    assert!((&mut waiting).now_or_never().is_none());
    let mut later = pin!(budget.acquire(&small, 1, never()));
    assert!((&mut later).now_or_never().is_none());
    drop(held);
    assert_eq!(budget.held_and_room(&large).0, 4);
    drop(waiting);
    later.now_or_never().unwrap().unwrap();
    assert_eq!(budget.usage().used, 0);
}

#[test]
fn a_new_connection_displaces_the_oldest_without_credentials_and_then_belongs_to_its_user() {
    let ledger = ledger();
    let [old, new, newest] = [(); 3].map(|()| ConnectionAccount::open(&ledger, true));
    let fill = |account: &Arc<ConnectionAccount>| {
        std::iter::from_fn(|| account.charge_stream(8 << 10).ok()).collect::<Vec<_>>()
    };
    let mut held = fill(&old);
    held.push(new.charge_stream(9 << 10).unwrap());
    assert!(!old.is_closing(), "the first stream is free");
    held.push(new.charge_stream(64 << 10).unwrap());
    assert!(old.is_closing());
    new.claim(&user("a"));
    new.claim(&Holder::Strangers);
    held.extend(fill(&newest));
    assert!(!new.is_closing());
    assert_eq!(ledger.of(Resource::Streams).held_and_room(&user("a")).0, 57 << 10);
    drop(held);
    assert_eq!(ledger.of(Resource::Streams).usage().used, 0);
}

#[test]
fn the_connection_that_makes_room_is_a_strangers_or_the_greediest_users() {
    let idle = Some(std::time::Instant::now());
    let mut open = vec![(user("other"), idle), (Holder::Strangers, None)];
    open.extend(vec![(user("greedy"), None); 18]);
    assert_eq!(choose_victim(&open), Some(19));
    open[5].1 = idle;
    assert_eq!(choose_victim(&open), Some(5));
    open[19] = (Holder::Strangers, idle);
    assert_eq!(choose_victim(&open), Some(1));
    assert_eq!(choose_victim(&[(Holder::Connection(1), None), (Holder::Connection(2), idle)]), Some(1));
    assert_eq!(choose_victim(&[(Holder::Connection(1), None), (Holder::Connection(2), None)]), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn the_usage_is_the_sum_of_the_shares_and_within_the_capacity(steps in vec((0..8_usize, 0..40_000_usize), 0..200)) {
        let budget = Budget::new(Resource::Responses, 100_000, None);
        let holders = [user("a"), user("b"), Holder::Members, Holder::Strangers];
        let mut shares: [Share; 4] = Default::default();
        for (step, amount) in steps {
            match holders.get(step) {
                Some(holder) => shares[step].merge(budget.take_if_free(holder, amount).unwrap_or_default()),
                None => shares[step - 4].shrink_to(amount),
            }
            assert_eq!(budget.usage().used, shares.iter().map(Share::amount).sum::<usize>());
            assert!(budget.usage().used <= budget.usage().capacity);
        }
    }
}
