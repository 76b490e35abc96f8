//! Nothing is applied, read or delivered without permission, and nothing is refused that has it.
//!
//! The model shares no code with the store's check. It decides a range by trying each key at which a range of the workload can
//! begin or end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kuberaft_core::kv::access::{
    AccessChange, AccessError, LEASE_OWNER_LEVEL, Permission, Principal, ROOT, Right, Rights,
};
use kuberaft_core::kv::{Action, HOLDINGS_LEVEL, Keys, Model, Op, Submission, Txn, Work};
use kuberaft_types::{FeatureLevel, LeaseId, LogIndex};

use super::{CheckResult, Invariants, broken};

pub(super) const RULE: &str = "permissions hold";

/// Users and roles after each entry that changed them.
pub(super) struct PermissionHistory {
    states: BTreeMap<LogIndex, Grants>,
    probes: Vec<Vec<u8>>,
    /// Each present lease, with the user who granted it while authentication was enabled.
    grantors: BTreeMap<LeaseId, Option<Arc<str>>>,
}

#[derive(Clone, Default)]
struct Grants {
    is_enabled: bool,
    users: BTreeMap<String, BTreeSet<String>>,
    roles: BTreeMap<String, Vec<Permission>>,
}

impl Default for PermissionHistory {
    fn default() -> Self {
        let bounds = (0..12).map(|number| format!("k{number}")).chain(["k".into(), "l".into()]);
        let probes =
            bounds.flat_map(|key: String| [format!("{key}\0").into_bytes(), key.into_bytes()]).collect();
        Self { states: BTreeMap::from([(LogIndex(0), Grants::default())]), probes, grantors: BTreeMap::new() }
    }
}

impl Grants {
    fn change(&mut self, change: &AccessChange) {
        let Self { is_enabled, users, roles } = self;
        match change {
            AccessChange::Enable => *is_enabled = users.get(ROOT).is_some_and(|held| held.contains(ROOT)),
            AccessChange::Disable => *is_enabled = false,
            AccessChange::AddUser(name, _) => drop(users.entry(name.clone()).or_default()),
            AccessChange::DeleteUser(name) => drop(users.remove(name)),
            AccessChange::AddRole(name) => drop(roles.entry(name.clone()).or_default()),
            AccessChange::DeleteRole(name) => {
                roles.remove(name);
                for held in users.values_mut() {
                    held.retain(|role| role != name);
                }
            }
            AccessChange::GrantRole(user, role) => {
                if let Some(held) = users.get_mut(user).filter(|_| role == ROOT || roles.contains_key(role)) {
                    held.insert(role.clone());
                }
            }
            AccessChange::RevokeRole(user, role) => drop(users.get_mut(user).map(|held| held.remove(role))),
            AccessChange::GrantPermission(role, permission) => {
                if let Some(given) = roles.get_mut(role) {
                    given.retain(|old| old.keys != permission.keys);
                    given.push(permission.clone());
                }
            }
            AccessChange::RevokePermission(role, keys) => {
                roles.get_mut(role).into_iter().for_each(|given| given.retain(|old| old.keys != *keys));
            }
            _ => unreachable!("the simulator makes no such change"),
        }
    }
}

/// What one user's roles allow.
struct Holder<'a> {
    permissions: Vec<&'a Permission>,
    probes: &'a [Vec<u8>],
}

impl Holder<'_> {
    fn has(&self, right: Right, key: &[u8]) -> bool {
        let lacking = if right == Right::Read { Rights::Write } else { Rights::Read };
        self.permissions
            .iter()
            .any(|permission| permission.rights != lacking && permission.keys.contains(key))
    }

    fn has_all(&self, right: Right, keys: &Keys) -> bool {
        let mut inside = self.probes.iter().filter(|key| keys.contains(key));
        self.has(right, keys.first()) && inside.all(|key| self.has(right, key))
    }

    fn owns(&self, model: &Model, lease: LeaseId) -> bool {
        let all = Keys::prefix(b"k");
        let is_foreign = |key| !self.has(Right::Write, key);
        lease == LeaseId::NONE
            || !model.held(&all, model.revision()).any(|row| row.lease() == lease && is_foreign(row.key()))
    }

    fn may_run(&self, model: &Model, txn: &Txn) -> bool {
        txn.compares.iter().all(|compare| self.has_all(Right::Read, &compare.keys))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                Op::Put { key, lease, .. } => {
                    self.has(Right::Write, key) && self.owns(model, lease.unwrap_or(LeaseId::NONE))
                }
                Op::Delete(keys) => self.has_all(Right::Write, keys),
                Op::Range(request) => self.has_all(Right::Read, &request.keys),
                Op::Txn(inner) => self.may_run(model, inner),
            })
    }

    fn may_do(&self, model: &Model, action: &Action) -> bool {
        match action {
            Action::Txn(txn) | Action::TxnWithLease { txn, .. } => self.may_run(model, txn),
            Action::Grant { .. } => true,
            Action::Revoke(lease) => self.owns(model, *lease),
            Action::Renew(leases) => leases.iter().all(|lease| self.owns(model, *lease)),
            _ => false,
        }
    }
}

impl PermissionHistory {
    fn at(&self, place: LogIndex) -> &Grants {
        self.states.range(..=place).next_back().expect("there is a state before the first entry").1
    }

    fn refusal(
        &self,
        place: LogIndex,
        who: &Principal,
        may: impl Fn(&Holder<'_>) -> bool,
    ) -> Option<AccessError> {
        let Grants { is_enabled, users, roles } = self.at(place);
        let held = match who {
            Principal::Anonymous if *is_enabled => return Some(AccessError::NoCredentials),
            Principal::User { name, .. } if *is_enabled => users.get(&**name),
            _ => return None,
        };
        let holder = held.map(|held| Holder {
            permissions: held.iter().filter_map(|role| roles.get(role)).flatten().collect(),
            probes: &self.probes,
        });
        (!holder.is_some_and(|holder| may(&holder))).then_some(AccessError::PermissionDenied)
    }

    /// Why a read of the state after this entry must be refused, if it must.
    pub(super) fn refusal_to_read(
        &self,
        place: LogIndex,
        who: &Principal,
        keys: &Keys,
    ) -> Option<AccessError> {
        self.refusal(place, who, |holder| holder.has_all(Right::Read, keys))
    }

    /// Takes the next entry, which `model` has not applied yet. Returns why it must be refused, if it must.
    pub(super) fn take(
        &mut self,
        level: FeatureLevel,
        index: LogIndex,
        entry: &Submission,
        model: &Model,
    ) -> Option<AccessError> {
        let who = entry.principal.as_ref()?;
        let is_reserved =
            |lease| level >= LEASE_OWNER_LEVEL && self.is_reserved_for_another(model, who, lease);
        let refusal = self.refusal(index, who, |holder| match &entry.work {
            Work::Command(command) => {
                holder.may_do(model, &command.action)
                    && !leases_used_by(&command.action).into_iter().any(is_reserved)
                    && entry.shown.iter().all(|keys| holder.has_all(Right::Read, keys))
            }
            Work::Access(_) => false,
        });
        if let (Work::Access(change), None) = (&entry.work, refusal) {
            let mut grants = self.at(index).clone();
            grants.change(change);
            self.states.insert(index, grants);
        }
        refusal
    }

    fn is_reserved_for_another(&self, model: &Model, who: &Principal, lease: LeaseId) -> bool {
        let (Principal::User { name, .. }, Some(Some(grantor))) = (who, self.grantors.get(&lease)) else {
            return false;
        };
        let all = Keys::prefix(b"");
        grantor != name && !model.held(&all, model.revision()).any(|row| row.lease() == lease)
    }

    /// Notes which leases there are, now that `model` has applied an entry of `who`.
    pub(super) fn note_grants(&mut self, level: FeatureLevel, who: Option<&Principal>, model: &Model) {
        let is_recorded = level >= HOLDINGS_LEVEL && self.at(LogIndex(u64::MAX)).is_enabled;
        let grantor = match who {
            Some(Principal::User { name, .. }) if is_recorded => Some(Arc::clone(name)),
            _ => None,
        };
        let known = |id| self.grantors.get(&id).unwrap_or(&grantor).clone();
        self.grantors = model.leases().map(|lease| (lease.id, known(lease.id))).collect();
    }
}

/// Returns the leases that an action revokes or attaches keys to.
fn leases_used_by(action: &Action) -> Vec<LeaseId> {
    fn of_txn(txn: &Txn) -> Vec<LeaseId> {
        let of_op = |op: &Op| match op {
            Op::Put { lease, .. } => lease.iter().copied().collect(),
            Op::Txn(inner) => of_txn(inner),
            Op::Delete(_) | Op::Range(_) => Vec::new(),
        };
        txn.success.iter().chain(&txn.failure).flat_map(of_op).collect()
    }
    match action {
        Action::Txn(txn) | Action::TxnWithLease { txn, .. } => of_txn(txn),
        Action::Revoke(lease) => vec![*lease],
        _ => Vec::new(),
    }
}

impl Invariants {
    /// Whether authentication is enabled after the last entry that any node has applied.
    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.replay.permissions.at(LogIndex(u64::MAX)).is_enabled
    }

    /// A node that has applied entries up to `place` opens or serves a watch, or refuses to.
    pub(crate) fn judged_watch(
        &self,
        place: LogIndex,
        (who, keys): (&Principal, &Keys),
        refusal: Option<AccessError>,
    ) -> CheckResult {
        let expected = self.replay.permissions.refusal_to_read(place, who, keys);
        if refusal == expected {
            return Ok(());
        }
        broken(
            RULE,
            format!(
                "after entry {place}, a watch of {keys:?} by {who:?} meets {refusal:?}, not {expected:?}"
            ),
        )
    }
}
