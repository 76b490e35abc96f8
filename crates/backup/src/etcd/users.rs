//! etcd's users and roles, and whether it asks for them.

use kuberaft_core::kv::Keys;
use kuberaft_core::kv::access::{Access, Declaration, DeclaredUser, Permission, Rights};
use kuberaft_replica::parts::snapshot::file::FileError;
use prost::Message;

use super::bolt::Bolt;
use super::messages::authpb::permission::Type;
use super::messages::authpb::{self};
use super::schema;

type Take<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), String> + 'a;

pub(super) fn read(bolt: &Bolt) -> Result<Access, FileError> {
    let (mut found, mut revision) = (Declaration::default(), 1);
    let each = |bucket: &[u8], take: &mut Take<'_>| {
        bolt.bucket(bucket)?.map_or(Ok(()), |bucket| bolt.each(&bucket, take))
    };
    each(schema::AUTH_BUCKET, &mut |key, value| {
        match key {
            schema::AUTH_ENABLED => found.is_enabled = Some(value == [1]),
            schema::AUTH_REVISION => {
                let stored = value.try_into().map(u64::from_be_bytes).ok().filter(|stored| *stored < 1 << 62);
                revision = stored.ok_or("an auth revision that is not a number")?.max(1);
            }
            _ => {}
        }
        Ok(())
    })?;
    each(schema::USERS_BUCKET, &mut |key, value| {
        let user = authpb::User::decode(value).map_err(|error| error.to_string())?;
        let has_password = !user.options.is_some_and(|options| options.no_password);
        let user = DeclaredUser {
            password_hash: has_password.then_some(user.password),
            roles: user.roles.into_iter().collect(),
        };
        found.users.insert(name(key)?, user);
        Ok(())
    })?;
    each(schema::ROLES_BUCKET, &mut |key, value| {
        let role = authpb::Role::decode(value).map_err(|error| error.to_string())?;
        found.roles.insert(name(key)?, role.key_permission.into_iter().filter_map(permission).collect());
        Ok(())
    })?;
    Ok(Access::imported(found, revision))
}

fn name(key: &[u8]) -> Result<String, String> {
    String::from_utf8(key.to_vec())
        .map_err(|_| format!("a user or role name that is not UTF-8: {}", key.escape_ascii()))
}

/// `None` if it allows nothing in etcd either.
fn permission(authpb::Permission { perm_type, key, range_end }: authpb::Permission) -> Option<Permission> {
    let rights = match Type::try_from(perm_type).ok()? {
        Type::Read => Rights::Read,
        Type::Write => Rights::Write,
        Type::Readwrite => Rights::ReadWrite,
    };
    // Earlier versions of etcd accepted an empty key as the start of a range. No key sorts before a zero byte.
    let from = if key.is_empty() { vec![0].into() } else { key.clone() };
    let keys = match &range_end[..] {
        [] => Keys::One(key),
        [0] => Keys::From(from),
        _ => Keys::Range { from, to: range_end },
    };
    Some(Permission { rights, keys }).filter(Permission::is_valid)
}
