//! Permissions, quotas and declarations: between their JSON and the store's types.

use std::collections::BTreeMap;

use kuberaft_client::client::wire::{
    AccessDeclaration, AccessKind, PermissionEntry, QuotaLimits, Text, UserDeclaration,
};
use kuberaft_core::kv::Keys;
use kuberaft_core::kv::access::{Declaration, DeclaredUser, Permission, ROOT, Rights, TenantQuota};
use kuberaft_platform::input;
use kuberaft_types::Password;
use kuberaft_types::internal::shown_name;

use crate::service::DesiredAccess;

pub(super) fn permission(entry: &PermissionEntry) -> Result<Permission, String> {
    let keys = match (entry.key.clone(), &entry.prefix, entry.from.clone(), entry.to.clone()) {
        (Some(Text(key)), None, None, None) => Keys::One(key),
        (None, Some(Text(prefix)), None, None) => Keys::prefix(prefix),
        (None, None, Some(Text(from)), None) => Keys::From(from),
        (None, None, Some(Text(from)), Some(Text(to))) => Keys::Range { from, to },
        _ => {
            return Err(
                "a permission needs exactly one of `key`, `prefix` and `from`; `to` requires `from`".into()
            );
        }
    };
    let rights = match entry.access {
        AccessKind::Read => Rights::Read,
        AccessKind::Write => Rights::Write,
        AccessKind::ReadWrite => Rights::ReadWrite,
    };
    let invalid = || "`key` and `from` must not be empty, and `to` must sort after `from`".into();
    Some(Permission { rights, keys }).filter(Permission::is_valid).ok_or_else(invalid)
}

pub(super) fn permission_entry(Permission { rights, keys }: &Permission) -> PermissionEntry {
    let access = match rights {
        Rights::Read => AccessKind::Read,
        Rights::Write => AccessKind::Write,
        Rights::ReadWrite => AccessKind::ReadWrite,
    };
    match (keys, keys.as_prefix()) {
        (_, Some(prefix)) => PermissionEntry::prefix(access, &prefix),
        (Keys::One(key), None) => PermissionEntry::key(access, key),
        (Keys::Range { from, to }, None) => PermissionEntry::range(access, from, Some(to)),
        (Keys::From(from), None) => PermissionEntry::range(access, from, None),
    }
}

pub(super) fn quota(limits: &QuotaLimits) -> TenantQuota {
    TenantQuota { prefix: limits.prefix.0.clone(), bytes_max: limits.max_bytes, keys_max: limits.max_keys }
}

/// Checks all of a declaration that does not depend on the cluster.
///
/// # Errors
/// What is wrong, and with which role, user or quota.
pub fn desired_access(given: &AccessDeclaration) -> Result<DesiredAccess, String> {
    let mut declaration = Declaration { is_enabled: given.enabled, ..Declaration::default() };
    for role in &given.roles {
        let permissions = match &*role.name {
            ROOT => Err("it is built in and has all permissions: grant it without declaring it".into()),
            _ => role.permissions.iter().map(permission).collect(),
        };
        add(&mut declaration.roles, ("role", &role.name), permissions)?;
    }
    for user in &given.users {
        let declared = declared_user(user, &declaration);
        add(&mut declaration.users, ("user", &user.name), declared)?;
    }
    for limits in &given.quotas {
        let declared = declared_quota(limits, &declaration);
        add(&mut declaration.quotas, ("quota", &limits.name), declared)?;
    }
    let passwords = given.users.iter().filter_map(|user| Some((user.name.clone(), user.password.clone()?)));
    Ok(DesiredAccess { declaration, passwords: passwords.collect(), ..DesiredAccess::default() })
}

fn add<T>(
    all: &mut BTreeMap<String, T>,
    (kind, name): (&str, &str),
    one: Result<T, String>,
) -> Result<(), String> {
    if name.is_empty() {
        return Err(format!("a {kind} has an empty name"));
    }
    if all.contains_key(name) {
        return Err(format!("{kind} \"{}\" is declared twice", shown_name(name)));
    }
    all.insert(name.to_owned(), one.map_err(|error| format!("{kind} \"{}\": {error}", shown_name(name)))?);
    Ok(())
}

fn declared_user(user: &UserDeclaration, declaration: &Declaration) -> Result<DeclaredUser, String> {
    let known = || declaration.roles.keys().map(String::as_str).chain([ROOT]);
    if let Some(role) = user.roles.iter().find(|role| !known().any(|known| known == *role)) {
        let hint = input::nearest(role, known())
            .map(|nearest| format!("; did you mean \"{}\"?", shown_name(nearest)));
        return Err(format!("role \"{}\" is not declared{}", shown_name(role), hint.unwrap_or_default()));
    }
    if user
        .password
        .as_ref()
        .is_some_and(|password| !(1..=Password::BYTES_MAX).contains(&password.expose().len()))
    {
        return Err(format!("its password must be 1 to {} bytes long", Password::BYTES_MAX));
    }
    Ok(DeclaredUser { password_hash: None, roles: user.roles.iter().cloned().collect() })
}

fn declared_quota(limits: &QuotaLimits, declaration: &Declaration) -> Result<TenantQuota, String> {
    let quota = quota(limits);
    if quota.prefix.is_empty() || quota.bytes_max.or(quota.keys_max).is_none() {
        return Err("it needs a prefix, and a byte or key limit".into());
    }
    let overlaps = |other: &TenantQuota| {
        other.prefix.starts_with(&quota.prefix) || quota.prefix.starts_with(&other.prefix)
    };
    match declaration.quotas.iter().find(|(_, other)| overlaps(other)) {
        Some((other, _)) => Err(format!("its prefix overlaps that of quota \"{}\"", shown_name(other))),
        None => Ok(quota),
    }
}
