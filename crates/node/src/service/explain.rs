//! Finds out which permission or quota a refused request lacked. The check itself only says no, and stays cheap.

use std::convert::Infallible;

use bytes::Bytes;
use kuberaft_core::kv::access::{
    Need, Principal, Requirement, Right, TenantQuota, TenantUsage, requirements,
};
use kuberaft_core::kv::{Action, Command, Keys, Submission, View, Work};
use kuberaft_types::LeaseId;
use kuberaft_types::internal::shown_name;

fn shown_key(key: &[u8]) -> String {
    format!("\"{}\"", kuberaft_types::internal::shown_key(key))
}

pub(crate) fn shown_keys(keys: &Keys) -> String {
    match (keys, keys.as_prefix()) {
        (_, Some(prefix)) if prefix.is_empty() => "all keys".into(),
        (_, Some(prefix)) => format!("prefix {}", shown_key(&prefix)),
        (Keys::One(key), None) => format!("key {}", shown_key(key)),
        (Keys::Range { from, to }, None) => {
            format!("the keys from {} to before {}", shown_key(from), shown_key(to))
        }
        (Keys::From(from), None) => format!("the keys from {} on", shown_key(from)),
    }
}

/// The first part of `need` that `principal` does not meet. It repeats only what the request has named: the keys of a lease
/// may be another tenant's.
pub(super) fn missing(view: &View, principal: &Principal, need: Need<'_>) -> Option<String> {
    view.authorize(principal, need).err()?;
    let of = |need: Need<'_>| missing(view, principal, need);
    match need {
        Need::AnyUser => Some("a user of this name".into()),
        Need::Keys(right, keys) => Some(format!("{right} permission on {}", shown_keys(keys))),
        Need::Watch(keys) => of(Need::Keys(Right::Read, keys)),
        Need::LeaseKeys(right, lease) => Some(format!("{right} permission on every key of lease {lease}")),
        Need::AllLeases => Some("read permission on the keys of all leases".into()),
        Need::Action(Action::Revoke(lease)) => of(Need::LeaseKeys(Right::Write, *lease)),
        Need::Txn(txn) | Need::Action(Action::Txn(txn) | Action::TxnWithLease { txn, .. }) => {
            let mut check = |required| {
                let lacking = match required {
                    Requirement::Keys(right, keys) => of(Need::Keys(right, keys)),
                    Requirement::Put(key) => {
                        of(Need::Keys(Right::Write, &Keys::One(Bytes::copy_from_slice(key))))
                    }
                    Requirement::Lease(lease) => of(Need::LeaseKeys(Right::Write, lease)),
                };
                lacking.map_or(Ok(()), Err)
            };
            requirements(txn, &mut check).err()
        }
        _ => Some("the role root".into()),
    }
}

pub(crate) fn missing_for(view: &View, principal: &Principal, submission: &Submission) -> Option<String> {
    let need = match &submission.work {
        Work::Command(command) => Need::Action(&command.action),
        Work::Access(_) => Need::Root,
    };
    let shown = submission.shown.iter().map(|keys| Need::Keys(Right::Read, keys));
    let lacking = std::iter::once(need).chain(shown).find_map(|need| missing(view, principal, need));
    lacking.or_else(|| view.foreign_lease(submission).map(own_lease))
}

/// What a request lacks that names a lease of another user.
pub(super) fn own_lease(foreign: LeaseId) -> String {
    format!(
        "a lease that this user has granted itself, because lease {foreign} has no keys and is another user's"
    )
}

/// The limits and usage of the quotas that `submission` puts keys under.
pub(crate) fn quotas_of(view: &View, submission: &Submission) -> Option<String> {
    let Work::Command(Command { action: Action::Txn(txn) | Action::TxnWithLease { txn, .. }, .. }) =
        &submission.work
    else {
        return None;
    };
    let mut puts = Vec::new();
    let Ok(()) = requirements::<Infallible>(txn, &mut |required| {
        if let Requirement::Put(key) = required {
            puts.push(key);
        }
        Ok(())
    });
    puts.sort_unstable();
    let is_touched = |usage: &TenantUsage<'_>| {
        let prefix = &usage.quota.prefix[..];
        puts.get(puts.partition_point(|key| *key < prefix)).is_some_and(|key| key.starts_with(prefix))
    };
    let describe = |TenantUsage { name, quota, bytes, keys }| {
        let TenantQuota { prefix, bytes_max, keys_max } = quota;
        let [bytes, keys] = [(bytes, bytes_max), (keys, keys_max)]
            .map(|(used, max)| max.map_or_else(|| used.to_string(), |max| format!("{used} of {max}")));
        format!(
            "quota \"{}\" for prefix {} holds {bytes} bytes and {keys} keys",
            shown_name(name),
            shown_key(prefix)
        )
    };
    view.tenant_usage().filter(is_touched).map(describe).reduce(|all, next| all + "; " + &next)
}
