//! What a release keeps of an earlier declaration.

use kuberaft_core::kv::access::{DeclaredUser, Permission, Rights, TenantQuota};

use super::*;

const OWNED: &str = "application:";

/// Each user has its name as its hash. Each role and each quota has its name as its prefix.
fn declaration(users: &[(&str, &[&str])], quotas: &[&str]) -> Declaration {
    let mut declaration = Declaration::default();
    for (name, roles) in users {
        let roles: BTreeSet<_> = roles.iter().map(ToString::to_string).collect();
        for role in &roles {
            let permission = Permission { rights: Rights::ReadWrite, keys: Keys::prefix(role.as_bytes()) };
            declaration.roles.insert(role.clone(), vec![permission]);
        }
        let password_hash = Some((*name).to_owned().into());
        declaration.users.insert((*name).to_owned(), DeclaredUser { password_hash, roles });
    }
    for name in quotas {
        let quota = TenantQuota { prefix: (*name).to_owned().into(), bytes_max: None, keys_max: Some(1) };
        declaration.quotas.insert((*name).to_owned(), quota);
    }
    declaration
}

#[test]
fn what_was_declared_stays_except_for_a_removed_application_and_what_was_made_by_hand() {
    let before = declaration(
        &[
            ("ann", &["a"]),
            ("idle", &[]),
            ("gone", &["application:gone"]),
            ("both", &["a", "application:both"]),
        ],
        &["a", "gone"],
    );
    let by_hand = TenantQuota { prefix: "hand".into(), bytes_max: Some(1), keys_max: None };
    let mut access = Access::default();
    for change in [
        AccessChange::Declare(Box::new(before)),
        AccessChange::AddUser("hand".into(), None),
        AccessChange::AddRole("hand".into()),
        AccessChange::SetQuota("hand".into(), by_hand),
    ] {
        access = access.changed(&change).unwrap();
    }
    let added: (&str, &[&str]) = ("new", &["application:new"]);
    let mut desired =
        DesiredAccess { declaration: declaration(&[added], &["new"]), ..DesiredAccess::default() };
    desired.keep_declared(&access, OWNED);
    let expected = declaration(&[("ann", &["a"]), ("idle", &[]), ("both", &["a"]), added], &["a", "new"]);
    assert!(desired.declaration == expected, "{}", AccessChange::Declare(Box::new(desired.declaration)));
}
