//! A retry within ten minutes gets the first result or is refused, whatever is written in between.

use kuberaft_types::internal::Random;

use super::*;

/// Operations of a transaction whose outcome has almost the largest size.
const LARGE: usize = 15_000;

impl Shared {
    /// Writes large outcomes, from this key on, until one is refused. Returns how many were taken.
    fn flood(&mut self, user: &str, first_key: usize) -> usize {
        (first_key..first_key + 80).take_while(|key| self.once(user, *key, txn(LARGE)).is_ok()).count()
    }
}

#[test]
fn an_outcome_without_a_bound_outlasts_every_flood() {
    for (is_enabled, user) in [(false, "0"), (true, "0"), (true, ROOT)] {
        let mut shared = Shared::new(PINNED_LEVEL, is_enabled);
        let first = shared.once(user, 0, txn(1));
        shared.is_bounded = true;
        assert_eq!(shared.flood(user, 100), 80);
        shared.is_bounded = false;
        assert_eq!(shared.flood(user, 200), if is_enabled { 37 } else { 58 });
        assert_eq!(shared.once(user, 300, txn(LARGE)), Err(AccessError::TooManyPinned));
        shared.is_bounded = true;
        assert_eq!(shared.flood(user, 400), 80, "writes with a bound go on");
        assert!(shared.store.outcomes.charged() <= OUTCOMES_BYTES_MAX);
        shared.restart();
        shared.time = REMEMBERED_MICROS - 1;
        assert_eq!(shared.once(user, 0, txn(1)), first);
        shared.is_bounded = false;
        assert_eq!(shared.once(user, 0, txn(1)), first);

        shared.time = REMEMBERED_MICROS;
        shared.once(user, 300, txn(LARGE)).unwrap();
        assert_eq!(shared.store.outcomes.records().count(), 1);
        shared.restart();
    }
}

#[test]
fn a_refusal_changes_nothing_although_some_outcomes_have_expired() {
    let mut shared = Shared::new(PINNED_LEVEL, false);
    shared.once("0", 0, txn(1)).unwrap();
    shared.time = 1;
    shared.flood("0", 1);
    shared.time = REMEMBERED_MICROS;
    let before = shared.store.hash();
    assert_eq!(shared.once("0", 99, txn(LARGE)), Err(AccessError::TooManyPinned));
    assert_eq!(shared.store.hash(), before);
}

#[test]
fn greedy_users_leave_others_room_to_pin() {
    let mut shared = Shared::new(PINNED_LEVEL, true);
    for user in (0..30).map(|user| user.to_string()) {
        let ops = usize::try_from(shared.store.pinned_of_user(&user).limit / 64 / 50).unwrap();
        let taken = (0..100).take_while(|key| shared.once(&user, *key, txn(ops)).is_ok()).count();
        assert!((40..=50).contains(&taken), "user {user} took {taken}");
    }
    for user in ["30", ROOT] {
        shared.once(user, 0, txn(1)).unwrap();
    }
}

#[test]
fn outcomes_of_level_11_are_found_and_lock_nobody_out() {
    let mut shared = Shared::new(BOUND_LEVEL, false);
    shared.flood("0", 0);
    let last = shared.once("0", 100, txn(1));
    shared.level = PINNED_LEVEL;
    assert_eq!(shared.once("0", 100, txn(1)), last);
    assert_eq!(shared.flood("0", 200), 58);
    shared.restart();
}

#[test]
fn no_mix_of_writes_lets_a_retry_be_applied_again() {
    struct Written {
        user: &'static str,
        key: usize,
        bound: Option<u64>,
        time: u64,
        revision: Revision,
    }
    for seed in 0..4 {
        let mut random = Random::new(seed, 0);
        // In the last run, users inherit what was written without authentication.
        let mut shared = Shared::new(PINNED_LEVEL, seed == 1 || seed == 2);
        let (mut written, mut refused) = (Vec::new(), 0);
        for key in 0..600 {
            if seed == 3 && key == 300 {
                shared.declare(true);
            }
            shared.time += random.between(0, REMEMBERED_MICROS / 200);
            shared.is_bounded = random.between(0, 1) == 0;
            let (user, ops) = (random.pick(&["0", "0", "1", ROOT]), random.pick(&[1, LARGE, LARGE]));
            let bound = shared.is_bounded.then_some(shared.index);
            if let (Ok(revision), 1) = (shared.once(user, key, txn(ops)), ops) {
                written.push(Written { user, key, bound, time: shared.time, revision });
            }
            assert!(shared.store.outcomes.charged() <= OUTCOMES_BYTES_MAX);
            written.retain(|write| shared.time - write.time < REMEMBERED_MICROS);
            shared.is_bounded = false;
            for &Written { user, key, bound, revision, .. } in &written {
                if bound.is_some_and(|bound| shared.refuses(user, key, bound)) {
                    refused += 1;
                } else {
                    assert_eq!(shared.once(user, key, txn(1)), Ok(revision), "seed {seed}, key {key}");
                }
            }
        }
        assert!(refused > 0, "seed {seed} has evicted nothing");
    }
}
