//! The limits on leases and outcomes, and that records restore what apply decided.

mod pinned;

use kuberaft_types::{LeaseId, Revision};

use super::*;
use crate::kv::access::{AccessChange, Declaration, DeclaredUser, Permission, ROOT, Rights};
use crate::kv::outcomes::{REMEMBERED_MAX, REMEMBERED_MICROS};
use crate::kv::{Command, Condition, IdempotencyKey, Keys, Op, Submission, SubmitError, Txn, Work};

/// A store of 1 MiB, with the users `root` and `0` to `199`, and all that its checkpoints would have written.
#[derive(Default)]
struct Shared {
    store: Store,
    level: FeatureLevel,
    index: u64,
    time: u64,
    /// Its writes come with a current bound.
    is_bounded: bool,
    written: Vec<StateRecord>,
}

/// A put, and deletions of nothing up to `ops` operations.
fn txn(ops: usize) -> Txn {
    let mut txn = Txn::put("k".into(), "v".into(), Condition::Always);
    txn.success.resize(ops, Op::Delete(Keys::One("none".into())));
    txn
}

impl Shared {
    fn new(level: FeatureLevel, is_enabled: bool) -> Self {
        let mut this = Self { level, ..Self::default() };
        this.declare(is_enabled);
        this.act(ROOT, Action::SetQuota(1 << 20)).unwrap();
        this
    }

    fn declare(&mut self, is_enabled: bool) {
        let holder = |role: &str| DeclaredUser { password_hash: None, roles: [role.to_owned()].into() };
        let users = (0..200).map(|user| (user.to_string(), holder("all")));
        let all = Permission { rights: Rights::ReadWrite, keys: Keys::From("a".into()) };
        let declaration = Declaration {
            is_enabled: Some(is_enabled),
            users: users.chain([(ROOT.into(), holder(ROOT))]).collect(),
            roles: [("all".into(), vec![all])].into(),
            ..Declaration::default()
        };
        self.submit(ROOT, Work::Access(AccessChange::Declare(declaration.into()))).unwrap();
    }

    fn submit(&mut self, user: &str, work: Work) -> Result<Revision, AccessError> {
        self.index += 1;
        let principal = Some(Principal::User { name: user.into(), login: None });
        let (at, time, before) = (LogIndex(self.index), LogTime(self.time), self.store.revision());
        let submission = Submission { principal, shown: Vec::new(), work };
        let bound = self.is_bounded.then_some(at.prev());
        let answer = self.store.execute_bounded(self.level, at, time, submission, bound, &mut self.written);
        let Err(SubmitError::Denied { refusal, .. }) = answer else { return Ok(answer.unwrap().revision) };
        assert_eq!(self.store.revision(), before);
        Err(refusal)
    }

    fn act(&mut self, user: &str, action: Action) -> Result<Revision, AccessError> {
        self.submit(user, Work::Command(action.into()))
    }

    fn once(&mut self, user: &str, key: usize, action: impl Into<Action>) -> Result<Revision, AccessError> {
        let idempotency_key = IdempotencyKey::new(key.to_string()).ok();
        self.submit(user, Work::Command(Command { action: action.into(), idempotency_key }))
    }

    /// Returns how many of 10,000 leases a user gets.
    fn take_leases(&mut self, user: &str) -> usize {
        let grant =
            |_: &_| self.act(user, Action::Grant { lease: LeaseId(self.index), ttl_seconds: 9 }).is_ok();
        (0..10_000).take_while(grant).count()
    }

    /// Continues with a store that is made of records, from checkpoints and from a snapshot alike.
    fn restart(&mut self) {
        let snapshot: Vec<_> = self.store.state_records().collect();
        assert_eq!(
            snapshot.iter().map(StateRecord::size_bytes).sum::<usize>() as u64,
            self.store.stored_bytes().0
        );
        let usage = |view: &View| (view.hash(), view.leases_of_user(&"0".into()), view.outcomes_of_user("0"));
        for records in [&snapshot, &self.written] {
            let (mut again, mut bytes) = (Store::at(self.store.revision()), Vec::new());
            for record in records {
                record.encode(&mut bytes);
            }
            StateRecord::decode_all(bytes.into()).unwrap().into_iter().for_each(|record| again.load(record));
            assert_eq!(usage(&again), usage(&self.store));
            assert!(again.state_records().eq(self.store.state_records()));
            self.store = again;
        }
    }
}

#[test]
fn greedy_users_leave_leases_and_space_for_others() {
    let mut shared = Shared::new(HOLDINGS_LEVEL, true);
    assert_eq!(shared.take_leases(ROOT), 10_000);
    let taken: Vec<_> = (0..30).map(|user| shared.take_leases(&user.to_string())).collect();
    assert_eq!(taken[..2], [5211, 1305]);
    assert!(taken[29] >= 10, "{taken:?}");
    shared.restart();
    assert_eq!(shared.take_leases("0"), 0);
    shared.act("30", txn(1).into()).unwrap();
}

#[test]
fn a_lease_is_its_users_until_it_ends_however_it_was_granted() {
    let mut shared = Shared::new(HOLDINGS_LEVEL, true);
    let with_ttl =
        |condition| Action::TxnWithLease { ttl_seconds: 9, txn: Txn::put("k".into(), "v".into(), condition) };
    let first = shared.once("0", 0, with_ttl(Condition::Always));
    let id = shared.store.get(b"k").unwrap().lease();
    shared.take_leases("0");
    shared.act("1", Action::Renew(vec![id])).unwrap();
    shared.restart();
    assert_eq!(shared.store.lease(id).unwrap().user(), Some("0"));
    assert_eq!(shared.act("0", with_ttl(Condition::Always)), Err(AccessError::TooManyLeases));
    assert_eq!(shared.once("0", 0, with_ttl(Condition::Always)), first, "a retry needs no lease");
    assert_eq!(shared.act("0", with_ttl(Condition::Absent)), first, "nor does a failed condition");
    shared.act("0", Action::Revoke(id)).unwrap();
    assert_eq!(shared.take_leases("0"), 1);
    shared.restart();
}

#[test]
fn leases_have_no_user_and_no_limit_at_level_5_or_without_authentication() {
    for mut shared in [Shared::new(FeatureLevel(5), true), Shared::new(HOLDINGS_LEVEL, false)] {
        assert_eq!(shared.take_leases("0"), 10_000);
        assert!(shared.store.leases().all(|lease| lease.user().is_none()));
    }
}

#[test]
fn a_user_evicts_only_its_own_outcomes() {
    for (greedy, ops, writes) in [("0", 1, REMEMBERED_MAX + 1), (ROOT, 16_000, 70)] {
        let mut shared = Shared::new(HOLDINGS_LEVEL, true);
        let other = shared.once("1", 0, txn(1));
        let own: Vec<_> = (0..writes).map(|key| shared.once(greedy, key, txn(ops)).unwrap()).collect();
        let Holding { held, limit } = shared.store.outcomes_of_user(greedy);
        assert!((40_000_000..=limit).contains(&held), "{held} of {limit}");
        assert_ne!(shared.once(greedy, 0, txn(ops)).unwrap(), own[0]);
        shared.restart();
        assert_eq!(shared.once("1", 0, txn(1)), other);
        assert_eq!(shared.once(greedy, writes / 2, txn(ops)), Ok(own[writes / 2]));
    }
}

#[test]
fn outcomes_are_bounded_without_authentication() {
    let mut shared = Shared::new(HOLDINGS_LEVEL, false);
    let nested = Txn { failure: [Op::Txn(txn(17_000).into())].into(), ..txn(1) };
    assert_eq!(shared.once("0", 0, nested.clone()), Err(AccessError::OutcomeTooLarge));
    shared.act("0", nested.into()).unwrap();
    for key in 0..70 {
        shared.once("0", key, txn(16_000)).unwrap();
    }
    assert_eq!(shared.store.outcomes.records().count(), 62);
    shared.restart();
}

#[test]
fn without_room_a_tenant_is_refused_until_outcomes_expire_and_root_is_not() {
    let mut shared = Shared::new(HOLDINGS_LEVEL, true);
    let first = shared.once("199", 0, txn(1));
    let mut fills = |user: &str| {
        let writes = shared.store.outcomes_of_user(user).limit / charge_max(&txn(400).into());
        (0..usize::try_from(writes).unwrap()).all(|key| shared.once(user, key, txn(400)).is_ok())
    };
    assert!((50..190).contains(&(0..190).take_while(|user| fills(&user.to_string())).count()));
    assert_eq!(shared.once("198", 0, txn(400)), Err(AccessError::TooManyOutcomes));
    shared.once(ROOT, 0, txn(400)).unwrap();
    assert_eq!(shared.once("199", 0, txn(1)), first);
    shared.time = REMEMBERED_MICROS;
    shared.once("198", 0, txn(400)).unwrap();
    shared.restart();
}

#[test]
fn outcomes_of_level_5_load_as_they_are_and_lock_nobody_out() {
    let mut shared = Shared::new(FeatureLevel(5), true);
    let made: Vec<_> = (0..25).map(|key| shared.once("0", key, txn(50_000)).unwrap()).collect();
    shared.level = HOLDINGS_LEVEL;
    shared.restart();
    assert_eq!(shared.once("0", 0, txn(50_000)), Ok(made[0]));
    shared.once("1", 0, txn(1)).unwrap();
    assert!(shared.store.outcomes.charged() <= OUTCOMES_BYTES_MAX);
    shared.restart();
    assert_eq!(shared.once("0", 24, txn(50_000)), Ok(made[24]));
}

impl Shared {
    /// Returns whether a write with this key would be refused, if its first attempt was made after the entry `bound`.
    fn refuses(&self, user: &str, key: usize, bound: u64) -> bool {
        let command =
            Command { action: txn(1).into(), idempotency_key: IdempotencyKey::new(key.to_string()).ok() };
        let principal = Some(Principal::User { name: user.into(), login: None });
        let submission = Submission { principal, ..command.into() };
        let (at, time) = (LogIndex(self.index + 1), LogTime(self.time));
        crate::kv::forgotten::may_be_forgotten(
            &self.store,
            self.level,
            at,
            time,
            &submission,
            LogIndex(bound),
        )
    }

    /// Leaves further users the least share.
    fn crowd(&mut self) {
        for user in 100..140 {
            for key in 0..200 {
                let limit = self.store.outcomes_of_user(&user.to_string()).limit;
                let ops = usize::try_from(limit / 64 / 80).unwrap().max(1);
                if key < 80 || limit > 1 << 20 {
                    let _ = self.once(&user.to_string(), key, txn(ops));
                }
            }
        }
    }
}

#[test]
fn a_retry_is_answered_or_refused_and_never_applied_again() {
    let mut shared = Shared::new(BOUND_LEVEL, true);
    shared.crowd();
    let limit = shared.store.outcomes_of_user("0").limit;
    // One outcome can push out all others, and be pushed out by a small one.
    let whole_share = usize::try_from((limit - 384) / 64).unwrap();
    let (crowded, mut written) = (shared.index, Vec::new());
    for key in 0..600 {
        // Time passes, so that the crowd's outcomes expire after the user has lost some to them.
        shared.time += if key == 1 { REMEMBERED_MICROS / 2 } else { REMEMBERED_MICROS / 1_000 };
        let bound = shared.index;
        if let Ok(revision) = shared.once("0", key, txn(if key % 170 == 169 { whole_share } else { 1 })) {
            written.push((key, bound, revision));
        }
        for &(key, bound, revision) in written.iter().filter(|(key, ..)| key % 170 != 169 && key % 7 == 1) {
            if !shared.refuses("0", key, bound) {
                assert_eq!(shared.once("0", key, txn(1)), Ok(revision), "{key}");
            }
        }
        assert!(
            !shared.refuses("0", usize::MAX, shared.index),
            "a new write with a current bound is applied"
        );
        assert!(!shared.refuses("1", 0, crowded), "one user's evictions are not another's");
    }
    let (key, bound, _) = written[1];
    assert!(shared.refuses("0", key, bound) && shared.refuses("0", key, u64::MAX));
}

#[test]
fn without_authentication_a_bound_refuses_nothing_until_the_room_is_half_used() {
    let mut shared = Shared::new(BOUND_LEVEL, false);
    let bound = shared.index;
    shared.once("0", 0, txn(1)).unwrap();
    let refused_from = (1..70).find(|key| {
        shared.once("0", *key, txn(15_000)).unwrap();
        shared.refuses("0", usize::MAX, bound)
    });
    assert_eq!(refused_from, Some(34));
    assert!(!shared.refuses("0", 0, bound), "its outcome is still there");
    for key in 35..70 {
        shared.once("0", key, txn(15_000)).unwrap();
    }
    assert!(shared.refuses("0", 0, bound));
}

#[test]
fn an_entry_with_a_bound_decodes_as_its_command_does() {
    use crate::kv::{bound_of, command_bytes, compress_entry, with_bound};
    use crate::wall_time::{WallTime, with_time};
    let submission =
        Submission::from(Command::from(Txn::put("k".into(), vec![0; 9_000].into(), Condition::Always)));
    let plain = submission.encode();
    for command in [compress_entry(&plain, 1).unwrap(), plain.clone()] {
        let bounded = with_bound(LogIndex(7), &command);
        for data in [with_time(WallTime(1), &bounded), bounded] {
            assert_eq!((bound_of(&data), Command::feature_level(&data)), (Some(LogIndex(7)), BOUND_LEVEL));
            assert_eq!(Submission::decode(&data).unwrap(), submission);
            assert_eq!(command_bytes(&data) - (data.len() - command.len()), plain.len());
        }
    }
}
