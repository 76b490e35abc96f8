//! What the fuzz target `submissions` runs: entries of any bytes, as a peer could forward them.

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, LogTime};

use super::{
    AccessChange, Declaration, DeclaredUser, LoginId, LoginStamp, Logout, Permission, Principal, ROOT,
    Rights, TenantQuota,
};
use crate::kv::follow::FollowChange;
use crate::kv::{Action, Command, Condition, DELTA_LEVEL, Keys, StateRecord, Store, Submission, Txn, Work};

/// What decodes has one encoding, applies without a panic, and leaves a state that its records restore.
///
/// # Panics
/// It does not.
pub fn submissions(data: &[u8]) {
    let data = Bytes::copy_from_slice(data);
    let Ok(submission) = Submission::decode(&data) else { return };
    let command = crate::kv::forgotten::without_prefixes(&data);
    // The target `compressed` has those, which have no single encoding.
    if submission.principal.is_some() && !crate::kv::codec::compressed::is_compressed(&command) {
        assert_eq!(submission.encode(), command);
    }
    let is_routine = |change: &AccessChange| match change {
        AccessChange::Follow(change) => matches!(**change, FollowChange::Mirror(_)),
        other => matches!(other, AccessChange::SetMemoryQuota(_) | AccessChange::FollowAbridged(_)),
    };
    let is_change = matches!(&submission.work, Work::Access(change) if !is_routine(change))
        && submission.shown.is_empty();
    assert_eq!(crate::kv::is_access_change(&data), is_change);
    let (mut store, mut written) = (Store::default(), Vec::new());
    let earlier = examples().into_iter().take(3);
    for (index, submission) in (1..).zip(earlier.chain([submission])) {
        let _ = store.execute(DELTA_LEVEL, LogIndex(index), LogTime(index), submission, &mut written);
    }
    for records in [written, store.state_records().collect()] {
        let (mut again, mut bytes) = (Store::at(store.revision()), Vec::new());
        for record in records {
            record.encode(&mut bytes);
        }
        for record in StateRecord::decode_all(bytes.into()).expect("it was just encoded") {
            again.load(record);
        }
        assert_eq!((again.hash(), again.access()), (store.hash(), store.access()));
        assert!(again.state_records().eq(store.state_records()));
        assert!(again.tenant_usage().eq(store.tenant_usage()));
    }
}

/// Inputs to begin with.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    examples().iter().map(|submission| submission.encode().into()).collect()
}

fn examples() -> Vec<Submission> {
    let (name, role) = (|| "alice".to_owned(), || "a".to_owned());
    let permission = Permission { rights: Rights::ReadWrite, keys: Keys::prefix(b"a/") };
    let quota = TenantQuota { prefix: "a/".into(), bytes_max: Some(20), keys_max: Some(2) };
    let user = DeclaredUser { password_hash: Some("hash".into()), roles: [role()].into() };
    let declaration = Declaration {
        is_enabled: Some(true),
        users: [(name(), user)].into(),
        roles: [(role(), vec![permission.clone()])].into(),
        quotas: [(role(), quota.clone())].into(),
    };
    let mut rotated = declaration.clone();
    rotated.users.values_mut().for_each(|user| user.password_hash = Some("next".into()));
    let changes = [
        AccessChange::AddUser("bob".into(), None),
        AccessChange::Declare(Box::new(declaration)),
        AccessChange::SetPassword(name(), "other".into()),
        AccessChange::GrantRole("bob".into(), ROOT.into()),
        AccessChange::GrantPermission(role(), permission),
        AccessChange::RevokePermission(role(), Keys::From("a".into())),
        AccessChange::SetQuota("b".into(), quota),
        AccessChange::TrustSigner([7; 32]),
        AccessChange::RaiseAlarm(7),
        AccessChange::ClearAlarm(7),
        AccessChange::DeclareRotating(Box::new(rotated), [name()].into()),
    ];
    let by_member = |change| Submission {
        principal: Some(Principal::Member),
        shown: Vec::new(),
        work: Work::Access(change),
    };
    let put = Submission {
        principal: Some(Principal::User { name: name().into(), login: Some(LoginStamp::of_password(3)) }),
        shown: vec![Keys::One("a/k".into())],
        work: Work::Command(Command::from(Txn::put("a/k".into(), "v".into(), Condition::Absent))),
    };
    let mut all: Vec<_> = changes.into_iter().map(by_member).collect();
    let grant = Action::Grant { lease: LeaseId(7), ttl_seconds: 60 };
    all.push(Submission { work: Work::Command(grant.into()), ..put.clone() });
    all.insert(2, put);
    let logout = Logout { user: name(), id: LoginId(9), now: 1, keep_until: 2 };
    let login = Some(LoginStamp { revision: 99, id: Some(logout.id) });
    let principal = Some(Principal::User { name: name().into(), login });
    all.push(Submission { principal, ..by_member(AccessChange::LogOut(logout)) });
    all
}
