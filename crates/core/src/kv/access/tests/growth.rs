//! The work of a change or a check does not grow with the users, roles and tenants that it does not concern.

use super::*;
use crate::kv::{DELTA_LEVEL, lost_rights};

fn readable(prefix: &str) -> Permission {
    Permission { rights: Rights::Read, keys: Keys::prefix(prefix.as_bytes()) }
}

fn with_users(count: usize, level: FeatureLevel) -> Guarded {
    let mut guarded = Guarded { level, ..Guarded::tenants() };
    let users = (0..count).map(|number| (format!("user-{number}"), DeclaredUser::default())).collect();
    guarded.change(Change::Declare(Box::new(Declaration { users, ..Declaration::default() }))).unwrap();
    guarded
}

#[test]
fn a_new_role_is_stored_by_itself_once_the_level_allows_it() {
    let stored_bytes = |users, level| {
        let mut guarded = with_users(users, level);
        guarded.change(Change::AddRole("new".into())).unwrap();
        guarded.written.last().unwrap().size_bytes()
    };
    assert_eq!([50, 5_000].map(|users| stored_bytes(users, DELTA_LEVEL)), [17, 17]);
    assert!(stored_bytes(50, FeatureLevel(9)) > 1_000, "0.1.2 reads only whole states");
}

#[test]
fn stored_changes_lead_to_the_state_of_the_level_before() {
    let [whole, deltas] = [FeatureLevel(9), DELTA_LEVEL].map(|level| {
        let mut guarded = with_users(100, level);
        guarded.by("a", put("a/1", "before")).unwrap();
        for change in [
            Change::SetQuota("a".into(), quota("a/", None, Some(5))),
            Change::SetPassword("a".into(), "other".into()),
            Change::DeleteRole("b".into()),
            Change::DeleteUser("w".into()),
            Change::TrustSigner([7; 32]),
            Change::Disable,
        ] {
            guarded.change(change).unwrap();
        }
        guarded.by("a", put("a/2", "after")).unwrap();
        guarded
    });
    let mut bytes = Vec::new();
    deltas.written.iter().for_each(|record| record.encode(&mut bytes));
    let mut restarted = Store::at(whole.store.revision());
    for record in StateRecord::decode_all(bytes.into()).unwrap() {
        restarted.load(record);
    }
    assert_eq!((restarted.hash(), restarted.size_bytes()), (whole.store.hash(), whole.store.size_bytes()));
    assert!(restarted.state_records().eq(whole.store.state_records()));
    assert!(restarted.tenant_usage().eq(whole.store.tenant_usage()));
}

#[test]
fn only_those_who_may_have_lost_a_right_are_checked_again() {
    let replaced = Permission { rights: Rights::Write, ..readable("b/") };
    for (change, expected) in [
        (Change::AddRole("new".into()), None),
        (Change::GrantPermission("a".into(), readable("c/")), None),
        (Change::GrantPermission("b".into(), replaced), Some([false, true])),
        (Change::SetPassword("a".into(), "other".into()), Some([true, false])),
        (Change::DeleteRole("a".into()), Some([true, false])),
        (Change::DeleteUser("w".into()), Some([false, false])),
        (Change::Disable, Some([true, true])),
    ] {
        let mut guarded = Guarded::tenants();
        let before = guarded.store.view();
        guarded.change(change.clone()).unwrap();
        guarded.change(Change::AddRole("later".into())).unwrap();
        let found =
            lost_rights(&before, &guarded.store).map(|has_lost| ["a", "b"].map(|name| has_lost(&user(name))));
        assert_eq!(found, expected, "{change}");
    }
}

#[test]
fn many_roles_are_searched_as_one_until_the_next_change() {
    let mut guarded = Guarded::tenants();
    for name in (10..40).map(|number: u8| number.to_string()) {
        guarded.change(Change::AddRole(name.clone())).unwrap();
        guarded.change(Change::GrantPermission(name.clone(), readable(&name))).unwrap();
        guarded.change(Change::GrantRole("a".into(), name)).unwrap();
    }
    let keys = Keys::Range { from: "10".into(), to: "19".into() };
    let may =
        |guarded: &Guarded, right| guarded.store.authorize(&user("a"), Need::Keys(right, &keys)).is_ok();
    assert!(may(&guarded, Right::Read) && !may(&guarded, Right::Write));
    let merged =
        || guarded.store.in_force.merged_role(&"a".into(), &guarded.store.access().users()["a"]).unwrap();
    assert!(std::sync::Arc::ptr_eq(&merged(), &merged()));
    guarded.change(Change::RevokePermission("15".into(), readable("15").keys)).unwrap();
    assert!(!may(&guarded, Right::Read));
}

#[test]
fn tenants_near_their_quotas_are_counted_as_keys_and_limits_change() {
    let mut guarded = Guarded::tenants();
    let mut near = Vec::new();
    guarded.change(Change::SetQuota("b".into(), quota("b/", None, Some(1)))).unwrap();
    for key in ["a/1", "b/1"] {
        guarded.by(ROOT, put(key, "123456")).unwrap();
        near.push(guarded.store.tenants_near_quota());
    }
    for bytes in [11, 10] {
        guarded.change(Change::SetQuota("a".into(), quota("a/", Some(bytes), None))).unwrap();
        near.push(guarded.store.tenants_near_quota());
    }
    guarded.by(ROOT, of_ops([Op::Delete(Keys::prefix(b"b/"))])).unwrap();
    assert_eq!((near, guarded.store.tenants_near_quota()), (vec![0, 1, 1, 2], 1));
}
