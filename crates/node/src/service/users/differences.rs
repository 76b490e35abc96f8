//! Says how two states of access control differ.

use std::collections::{BTreeMap, BTreeSet};

use kuberaft_core::kv::Keys;
use kuberaft_core::kv::access::{Access, AccessChange, Permission, Role, TenantQuota, User};

use crate::service::explain::shown_keys;

/// A line for each user, role and quota that differs.
pub(super) fn differences(before: &Access, after: &Access) -> Vec<String> {
    compare_all(before, after).into_iter().map(|(line, _)| line).collect()
}

/// For the audit log: what `change` makes of each object, unless the change's own text says that.
pub(super) fn effects(before: &Access, change: &AccessChange) -> Vec<String> {
    let is_summary = matches!(
        change,
        AccessChange::Declare(_) | AccessChange::DeclareRotating(..) | AccessChange::SetQuota(..)
    );
    let Some(Ok(after)) = is_summary.then(|| before.changed(change)) else { return Vec::new() };
    let differences = match change {
        AccessChange::SetQuota(..) => compare("quota", before.quotas(), after.quotas(), describe_quota),
        _ => compare_all(before, &after),
    };
    differences
        .into_iter()
        .map(|(line, now)| now.map_or_else(|| line.clone(), |now| format!("{line}: {now}")))
        .collect()
}

/// What has happened to an object, and what it is now.
type Difference = (String, Option<String>);

fn compare_all(before: &Access, after: &Access) -> Vec<Difference> {
    let switched = (before.is_enabled() != after.is_enabled()).then(|| {
        (format!("authentication {}", if after.is_enabled() { "enabled" } else { "disabled" }), None)
    });
    [
        compare("role", before.roles(), after.roles(), describe_role),
        compare("user", before.users(), after.users(), describe_user),
        compare("quota", before.quotas(), after.quotas(), describe_quota),
        switched.into_iter().collect(),
    ]
    .concat()
}

fn compare<T: PartialEq>(
    kind: &str,
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
    describe: fn(Option<&T>, &T) -> String,
) -> Vec<Difference> {
    let names: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let difference = |name: &String| {
        let (old, new) = (before.get(name), after.get(name));
        let verb = match (old, new) {
            (None, _) => "added",
            (_, None) => "removed",
            _ => (old != new).then_some("changed")?,
        };
        Some((format!("{kind} {name} {verb}"), new.map(|new| describe(old, new))))
    };
    names.into_iter().filter_map(difference).collect()
}

fn describe_role(_: Option<&Role>, role: &Role) -> String {
    let describe = |Permission { rights, keys }: &Permission| format!("{rights:?} on {}", shown_keys(keys));
    format!("permissions [{}]", role.permissions().iter().map(describe).collect::<Vec<_>>().join(", "))
}

fn describe_user(old: Option<&User>, user: &User) -> String {
    let password = match user.password_hash() {
        None => "no",
        hash if hash == old.and_then(User::password_hash) => "same",
        Some(_) => "new",
    };
    format!("roles {:?}, {password} password", Vec::from_iter(user.roles()))
}

fn describe_quota(_: Option<&TenantQuota>, quota: &TenantQuota) -> String {
    let [bytes, keys] =
        [quota.bytes_max, quota.keys_max].map(|max| max.map_or("unlimited".into(), |max| max.to_string()));
    format!("{bytes} bytes and {keys} keys for {}", shown_keys(&Keys::prefix(&quota.prefix)))
}
