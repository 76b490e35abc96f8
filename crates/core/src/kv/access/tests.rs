//! Access control in the state machine: what is checked, what is declared, and what a restart keeps.

mod growth;
mod logouts;
mod rotation;

use std::collections::BTreeSet;

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, LeaseId, LogIndex, LogTime};
use proptest::prelude::*;

use super::AccessError::{self, *};
use super::{AccessChange as Change, *};
use crate::kv::{
    Action, Command, Condition, IdempotencyKey, Keys, Op, RangeRequest, RecordDigest, StateRecord, Store,
    Submission, SubmitError, Txn, TxnResult, WatchHub, Work,
};

/// A store with the log's place, and all that a checkpoint would have written.
#[derive(Default)]
struct Guarded {
    store: Store,
    level: FeatureLevel,
    index: u64,
    written: Vec<StateRecord>,
}

fn user(name: &str) -> Principal {
    Principal::User { name: name.into(), login: None }
}

fn put(key: &'static str, value: &'static str) -> Txn {
    Txn::put(key.into(), value.into(), Condition::Always)
}

fn of_ops(ops: impl IntoIterator<Item = Op>) -> Txn {
    Txn { success: ops.into_iter().collect(), ..Txn::default() }
}

fn get(keys: Keys) -> Op {
    Op::Range(Box::new(RangeRequest::new(keys)))
}

fn quota(prefix: &'static str, bytes_max: Option<u64>, keys_max: Option<u64>) -> TenantQuota {
    TenantQuota { prefix: prefix.into(), bytes_max, keys_max }
}

impl Guarded {
    /// Users `a` and `b` with their own prefixes, and `w`, who may only write `a/`.
    fn tenants() -> Self {
        let mut this = Self::default();
        for (name, rights, prefix) in
            [("a", Rights::ReadWrite, "a/"), ("b", Rights::ReadWrite, "b/"), ("w", Rights::Write, "a/")]
        {
            let permission = Permission { rights, keys: Keys::prefix(prefix.as_bytes()) };
            this.change(Change::AddUser(name.into(), Some("hash".into()))).unwrap();
            this.change(Change::AddRole(name.into())).unwrap();
            this.change(Change::GrantPermission(name.into(), permission)).unwrap();
            this.change(Change::GrantRole(name.into(), name.into())).unwrap();
        }
        this.change(Change::AddUser(ROOT.into(), None)).unwrap();
        this.change(Change::GrantRole(ROOT.into(), ROOT.into())).unwrap();
        this.change(Change::Enable).unwrap();
        this
    }

    /// Through the encoding, as every entry goes.
    fn submit(&mut self, submission: &Submission) -> Result<TxnResult, AccessError> {
        self.index += 1;
        let (decoded, before) = (Submission::decode(&submission.encode()).unwrap(), self.store.hash());
        let answer = self.store.execute(
            self.level.max(ACCESS_LEVEL),
            LogIndex(self.index),
            LogTime(self.index),
            decoded,
            &mut self.written,
        );
        let Err(SubmitError::Denied { refusal, .. }) = answer else { return Ok(answer.unwrap()) };
        assert_eq!(self.store.hash(), before, "a refusal changes nothing");
        Err(refusal)
    }

    fn change(&mut self, change: Change) -> Result<(), AccessError> {
        let submission =
            Submission { principal: Some(Principal::Member), shown: Vec::new(), work: Work::Access(change) };
        self.submit(&submission).map(drop)
    }

    fn by(&mut self, name: &str, command: impl Into<Command>) -> Result<TxnResult, AccessError> {
        self.submit(&Submission { principal: Some(user(name)), ..command.into().into() })
    }

    fn usage(&self) -> Vec<(u64, u64)> {
        self.store.tenant_usage().map(|usage| (usage.bytes, usage.keys)).collect()
    }
}

#[test]
fn every_part_of_a_transaction_is_checked_whichever_branch_runs() {
    let mut tenants = Guarded::tenants();
    let nested = |txn| of_ops([Op::Txn(Box::new(of_ops([Op::Txn(Box::new(txn))])))]);
    for txn in [
        put("b/k", "v"),
        of_ops([Op::Delete(Keys::From("a/".into()))]),
        Txn { compares: Txn::put("b/k".into(), "".into(), Condition::Absent).compares, ..put("a/k", "v") },
        Txn { failure: [get(Keys::One("b/k".into()))].into(), ..put("a/k", "v") },
        nested(put("b/k", "v")),
        nested(of_ops([get(Keys::prefix(b""))])),
    ] {
        assert_eq!(tenants.by("a", txn.clone()), Err(PermissionDenied), "{txn:?}");
        tenants.by(ROOT, txn).unwrap();
    }
    tenants.by("a", nested(put("a/k", "v"))).unwrap();
    tenants.by("w", put("a/k", "w")).unwrap();
    assert_eq!(tenants.by("w", Txn::put("a/k".into(), "".into(), Condition::Absent)), Err(PermissionDenied));
    let previous = Submission {
        principal: Some(user("w")),
        shown: vec![Keys::One("a/k".into())],
        ..Command::from(put("a/k", "")).into()
    };
    assert_eq!(tenants.submit(&previous), Err(PermissionDenied));
    assert_eq!(tenants.by("stranger", put("a/k", "v")), Err(PermissionDenied));
}

#[test]
fn an_entry_without_a_principal_is_anonymous_unless_only_members_make_it() {
    let mut tenants = Guarded::tenants();
    let lease = LeaseId(7);
    for action in [put("a/k", "v").into(), Action::Grant { lease, ttl_seconds: 5 }, Action::Revoke(lease)] {
        assert_eq!(tenants.submit(&Command::from(action).into()), Err(NoCredentials));
    }
    let compact = Action::Compact(tenants.by("a", put("a/k", "v")).unwrap().revision);
    assert_eq!(tenants.by("a", compact.clone()), Err(PermissionDenied));
    tenants.submit(&Command::from(compact).into()).unwrap();
    let by_tenant =
        Submission { principal: Some(user("a")), shown: Vec::new(), work: Work::Access(Change::Disable) };
    assert_eq!(tenants.submit(&by_tenant), Err(PermissionDenied));
}

#[test]
fn a_lease_is_as_protected_as_its_keys() {
    let (mut tenants, lease) = (Guarded::tenants(), LeaseId(7));
    tenants.by("a", Action::Grant { lease, ttl_seconds: 5 }).unwrap();
    tenants.by("a", put("a/1", "v").with_lease(lease)).unwrap();
    assert_eq!(tenants.by("b", put("b/1", "v").with_lease(lease)), Err(PermissionDenied));
    assert_eq!(tenants.by("b", Action::Revoke(lease)), Err(PermissionDenied));
    assert_eq!(
        tenants.store.authorize(&user("w"), Need::LeaseKeys(Right::Read, lease)),
        Err(PermissionDenied)
    );
    assert_eq!(tenants.store.authorize(&user("a"), Need::AllLeases), Ok(()));
    tenants.by(ROOT, put("b/1", "v").with_lease(lease)).unwrap();
    assert_eq!(tenants.by("a", Action::Revoke(lease)), Err(PermissionDenied), "its last key is another's");
    assert_eq!(tenants.store.authorize(&user("a"), Need::AllLeases), Err(PermissionDenied));
}

#[test]
fn a_lease_without_keys_is_its_grantors() {
    let (mut tenants, lease) = (Guarded::tenants(), LeaseId(7));
    tenants.level = FeatureLevel(11);
    tenants.by("a", Action::Grant { lease, ttl_seconds: 5 }).unwrap();
    assert!(tenants.by("b", Action::Revoke(lease)).is_ok(), "members of level 11 apply it");

    tenants.level = LEASE_OWNER_LEVEL;
    for grantor in [ROOT, "a"] {
        tenants.by(grantor, Action::Grant { lease, ttl_seconds: 5 }).unwrap();
        let attach = put("b/1", "v").with_lease(lease);
        assert_eq!(tenants.by("b", Action::Revoke(lease)), Err(PermissionDenied));
        assert_eq!(tenants.by("b", attach.clone()), Err(PermissionDenied));
        assert_eq!(tenants.by("b", of_ops([Op::Txn(attach.into())])), Err(PermissionDenied));
        tenants.by(ROOT, Action::Revoke(lease)).unwrap();
    }

    tenants.by("a", Action::Grant { lease, ttl_seconds: 5 }).unwrap();
    tenants.by("a", put("a/1", "v").with_lease(lease)).unwrap();
    assert!(tenants.by("w", put("a/2", "v").with_lease(lease)).is_ok(), "users who share its keys share it");
    tenants.by("a", of_ops([Op::Delete(Keys::prefix(b"a/"))])).unwrap();
    assert_eq!(tenants.by("w", Action::Revoke(lease)), Err(PermissionDenied));
    tenants.by("a", Action::Revoke(lease)).unwrap();
}

#[test]
fn a_login_ends_with_its_password_its_user_and_authentication() {
    let recreate = vec![Change::DeleteUser("a".into()), Change::AddUser("a".into(), Some("hash".into()))];
    for (changes, expected) in [
        (vec![Change::AddRole("other".into()), Change::SetPassword("b".into(), "new".into())], Ok(())),
        (vec![Change::SetPassword("a".into(), "new".into())], Err(InvalidToken)),
        (vec![Change::DeleteUser("a".into())], Err(InvalidToken)),
        (recreate, Err(InvalidToken)),
        (vec![Change::Disable, Change::Enable], Err(InvalidToken)),
    ] {
        let mut tenants = Guarded::tenants();
        let login = Principal::User {
            name: "a".into(),
            login: Some(LoginStamp::of_password(tenants.store.access().revision())),
        };
        for change in changes.clone() {
            tenants.change(change).unwrap();
        }
        assert_eq!(tenants.store.authorize(&login, Need::AnyUser), expected, "{changes:?}");
    }
}

#[test]
fn a_watcher_is_checked_by_the_range_that_it_runs_and_again_after_a_revocation() {
    let mut tenants = Guarded::tenants();
    let mut hub = WatchHub::new(&tenants.store);
    let (own, onward) = (hub.watch(Keys::prefix(b"a/"), None), hub.watch(Keys::From("a/".into()), None));
    assert_eq!(hub.authorize(own, &tenants.store, &user("a")), Ok(()));
    assert_eq!(hub.authorize(onward, &tenants.store, &user("a")), Err(PermissionDenied));
    tenants.change(Change::RevokeRole("a".into(), "a".into())).unwrap();
    assert_eq!(hub.authorize(own, &tenants.store, &user("a")), Err(PermissionDenied));
}

#[test]
fn an_idempotency_key_belongs_to_its_user_and_is_checked_before_it_is_found() {
    let mut tenants = Guarded::tenants();
    let once = |txn: Txn| Command { action: txn.into(), idempotency_key: IdempotencyKey::new("once").ok() };
    let first = tenants.by("a", once(put("a/k", "v"))).unwrap();
    assert_eq!(tenants.by("b", once(put("b/k", "v"))).unwrap().revision, first.revision.next());
    assert_eq!(tenants.by("a", once(put("a/k", "v"))), Ok(first.clone()));
    tenants.change(Change::Disable).unwrap();
    assert_eq!(tenants.by("a", once(put("a/k", "v"))), Ok(first), "repeated across the switch");
    let open = tenants.by("w", once(put("a/w", "v"))).unwrap();
    tenants.change(Change::Enable).unwrap();
    assert_eq!(tenants.by("w", once(put("a/w", "v"))), Ok(open));
    tenants.change(Change::DeleteRole("a".into())).unwrap();
    assert_eq!(tenants.by("a", once(put("a/k", "v"))), Err(PermissionDenied));
}

#[test]
fn a_tenant_at_its_quota_is_refused_while_another_writes() {
    let mut tenants = Guarded::tenants();
    tenants.by("a", put("a/1", "1234567")).unwrap();
    tenants.change(Change::SetQuota("a".into(), quota("a/", Some(20), Some(2)))).unwrap();
    assert_eq!(tenants.usage(), [(10, 1)], "what was there counts");
    assert_eq!(tenants.by("a", put("a/2", "12345678")), Err(OverQuota));
    assert_eq!(
        tenants.by("a", of_ops([put("a/2", "").success, put("a/3", "").success].concat())),
        Err(OverQuota)
    );
    tenants.by("a", put("a/2", "1234567")).unwrap();
    assert_eq!(tenants.by(ROOT, put("a/1", "12345678")), Err(OverQuota));
    tenants.by("b", put("b/1", "far more than twenty bytes")).unwrap();
    tenants.change(Change::SetQuota("a".into(), quota("a/", Some(5), None))).unwrap();
    tenants.by("a", put("a/1", "shorter")).unwrap();
    tenants.by("a", Txn::delete("a/2".into(), Condition::Always)).unwrap();
    assert_eq!(tenants.usage(), [(10, 1)]);
    for (quota, refusal) in
        [(quota("a/x", Some(1), None), QuotasOverlap), (quota("c/", None, None), InvalidQuota)]
    {
        assert_eq!(tenants.change(Change::SetQuota("other".into(), quota)), Err(refusal));
    }
}

#[test]
fn checkpoints_and_snapshots_restore_users_usage_and_digest() {
    let mut tenants = Guarded::tenants();
    let named = |name: &'static str| Command {
        action: put("a/1", name).into(),
        idempotency_key: IdempotencyKey::new(name).ok(),
    };
    tenants.by("a", named("before")).unwrap();
    tenants.change(Change::SetQuota("a".into(), quota("a/", Some(99), None))).unwrap();
    let last = tenants.by("a", named("after")).unwrap().revision;
    tenants.by(ROOT, Action::Compact(last)).unwrap();
    let (store, mut digest) = (&tenants.store, RecordDigest::default());
    store.state_records().for_each(|record| record.add_to(&mut digest));
    assert_eq!(digest.hash(store.revision()), store.hash());
    assert_eq!(
        store.state_records().map(|record| record.size_bytes() as u64).sum::<u64>(),
        store.size_bytes()
    );
    for records in [tenants.written.clone(), store.state_records().collect()] {
        let mut again = Store::at(store.revision());
        for record in records {
            again.load(record);
        }
        assert_eq!((again.hash(), again.access()), (store.hash(), store.access()));
        assert_eq!(again.tenant_usage().map(|usage| usage.bytes).collect::<Vec<_>>(), [8]);
    }
}

fn declaration(users: &[&str], roles: &[&str]) -> Change {
    let held: BTreeSet<String> = roles.iter().map(ToString::to_string).collect();
    let user = DeclaredUser { password_hash: Some("hash".into()), roles: held.clone() };
    Change::Declare(Box::new(Declaration {
        is_enabled: Some(true),
        users: users.iter().map(|name| (name.to_string(), user.clone())).collect(),
        roles: held.into_iter().map(|name| (name, Vec::new())).collect(),
        quotas: [("d".into(), quota("d/", None, Some(1)))].into(),
    }))
}

#[test]
fn only_a_declaration_changes_what_is_declared_and_it_leaves_the_rest() {
    let mut tenants = Guarded::tenants();
    tenants.change(declaration(&["b", "d"], &["d"])).unwrap();
    let (hash, index) = (tenants.store.hash(), tenants.store.access_index());
    tenants.change(declaration(&["b", "d"], &["d"])).unwrap();
    assert_eq!(
        (tenants.store.hash(), tenants.store.access_index()),
        (hash, index),
        "the same again is no change"
    );
    for change in [
        Change::Disable,
        Change::DeleteUser("b".into()),
        Change::SetPassword("d".into(), "new".into()),
        Change::GrantRole("d".into(), ROOT.into()),
        Change::DeleteRole("d".into()),
        Change::GrantPermission("d".into(), Permission { rights: Rights::Read, keys: Keys::prefix(b"") }),
        Change::DeleteQuota("d".into()),
    ] {
        assert_eq!(tenants.change(change.clone()), Err(Declared), "{change}");
    }
    tenants.change(Change::GrantRole("a".into(), "d".into())).unwrap();
    tenants.change(Change::Declare(Box::default())).unwrap();
    let access = tenants.store.access();
    assert_eq!(access.users().keys().collect::<Vec<_>>(), ["a", ROOT, "w"]);
    assert_eq!(access.users()["a"].roles().iter().collect::<Vec<_>>(), ["a"]);
    assert!(access.is_enabled() && access.quotas().is_empty());
    tenants.change(Change::Disable).unwrap();
}

#[test]
fn the_state_has_a_limit_and_never_shows_a_hash() {
    let mut tenants = Guarded::tenants();
    assert_eq!(tenants.change(Change::AddUser("x".repeat(2 << 20), None)), Err(TooLarge));
    let shown = format!("{:?} {:?}", tenants.store.access(), Change::SetPassword("a".into(), "hash".into()));
    assert!(!shown.contains("hash"), "{shown}");
}

/// Members of different versions compare digests of these bytes.
#[test]
fn the_digest_of_access_is_the_same_in_every_build() {
    let mut tenants = Guarded::tenants();
    tenants.change(declaration(&["d"], &["d"])).unwrap();
    tenants.change(Change::TrustSigner([7; 32])).unwrap();
    assert_eq!(format!("{:016x}", tenants.store.hash()), "f08684f6d2d2da1d");
}

#[test]
fn a_raised_alarm_is_stored_and_takes_no_auth_revision() {
    let before = Guarded::tenants().store.access().clone();
    let raised = before.changed(&Change::RaiseAlarm(7)).unwrap();
    assert_eq!((raised.alarms(), raised.revision()), (&BTreeSet::from([7]), before.revision()));
    assert_eq!(Access::decode(raised.encode().into()).unwrap(), raised);
    assert_eq!(raised.changed(&Change::ClearAlarm(8)).unwrap(), raised);
    assert_eq!(raised.changed(&Change::ClearAlarm(7)).unwrap().encode(), before.encode());
}

fn any_keys() -> impl Strategy<Value = Keys> {
    let key = || prop::collection::vec(0..3_u8, 1..3).prop_map(Bytes::from);
    let range = (key(), key()).prop_filter("not empty", |(from, to)| from < to);
    prop_oneof![
        key().prop_map(Keys::One),
        key().prop_map(Keys::From),
        range.prop_map(|(from, to)| Keys::Range { from, to }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn permissions_cover_a_range_if_they_cover_each_of_its_keys(
        given in prop::collection::vec((0..2_usize, any::<bool>(), any_keys()), 0..8),
        asked in any_keys(),
    ) {
        let mut tenants = Guarded::tenants();
        tenants.change(Change::GrantRole("a".into(), "b".into())).unwrap();
        for (role, reads, keys) in given {
            let permission = Permission { rights: if reads { Rights::Read } else { Rights::Write }, keys };
            tenants.change(Change::GrantPermission(["a", "b"][role].into(), permission)).unwrap();
        }
        // Every key of up to three bytes from 0 to 3. Each gap between permissions holds one of them.
        let all = (1..=3_u32).flat_map(|length| {
            (0..4_u8.pow(length)).map(move |number| (0..length).map(|place| number >> (2 * place) & 3).collect::<Vec<u8>>())
        });
        let permissions = tenants.store.access().roles().values().flat_map(Role::permissions);
        let readable: Vec<_> = permissions.filter(|given| given.rights != Rights::Write).collect();
        let expected = all.filter(|key| asked.contains(key)).all(|key| readable.iter().any(|given| given.keys.contains(&key)));
        prop_assert_eq!(tenants.store.authorize(&user("a"), Need::Keys(Right::Read, &asked)).is_ok(), expected);
    }
}

#[test]
fn a_change_of_access_is_recognized_whoever_makes_it() {
    use crate::wall_time::{WallTime, with_time};
    let logged_in =
        |id| Some(Principal::User { name: "a".into(), login: Some(LoginStamp { revision: 64, id }) });
    for principal in
        [None, Some(Principal::Member), Some(user("a")), logged_in(None), logged_in(Some(LoginId(64)))]
    {
        for (work, expected) in
            [(Work::Access(Change::Enable), true), (Work::Command(put("k", "v").into()), false)]
        {
            let data = Submission { principal: principal.clone(), shown: Vec::new(), work }.encode();
            assert_eq!(crate::kv::is_access_change(&data), expected);
            assert_eq!(crate::kv::is_access_change(&with_time(WallTime(1), &data)), expected);
        }
    }
}
