//! Counts what each tenant's prefix holds, and keeps it within its quota.

use std::sync::{Arc, Mutex, OnceLock};

use kuberaft_types::LogIndex;
use smallvec::SmallVec;

use super::{Access, InForce, TenantQuota};
use crate::kv::tree::{Keyed, Tree};
use crate::kv::{AccessRecord, Keys, Row, View};

/// What the keys of a quota take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantUsage<'a> {
    /// The quota's name.
    pub name: &'a str,
    /// Its prefix and limits.
    pub quota: &'a TenantQuota,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Number of keys.
    pub keys: u64,
}

/// A tenant is near its quota from this share of either limit on.
const NEAR_PERCENT: u128 = 90;

/// Returns whether a tenant that has `used` so much is near this limit of its quota.
#[must_use]
pub fn nears_limit(used: u64, limit: Option<u64>) -> bool {
    limit.is_some_and(|limit| u128::from(used) * 100 >= u128::from(limit) * NEAR_PERCENT)
}

/// What one tenant's keys take. The tree of these counts the tenants that are near their quotas.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::kv) struct TenantCount {
    tenant: usize,
    bytes: u64,
    keys: u64,
    is_near: bool,
}

impl TenantCount {
    fn new(tenant: usize, quota: &TenantQuota, bytes: u64, keys: u64) -> Self {
        Self {
            tenant,
            bytes,
            keys,
            is_near: nears_limit(bytes, quota.bytes_max) || nears_limit(keys, quota.keys_max),
        }
    }
}

impl Keyed for TenantCount {
    type Key = usize;
    type OwnedKey = usize;
    type Sum = usize;

    fn key(&self) -> &usize {
        &self.tenant
    }

    fn owned_key(&self) -> usize {
        self.tenant
    }

    fn sum(&self) -> usize {
        self.is_near.into()
    }
}

/// What the puts of a transaction add to each tenant. Its deletions are not set against them.
#[derive(Default)]
pub(in crate::kv) struct Growth(SmallVec<TenantGrowth, 1>);

struct TenantGrowth {
    tenant: usize,
    added_bytes: u64,
    replaced_bytes: u64,
    added_keys: u64,
}

fn bytes_of(row: &Row) -> u64 {
    if row.is_deletion() { 0 } else { (row.key().len() + row.value_len()) as u64 }
}

impl InForce {
    /// The place in `tenants` of the quota that a key counts for.
    fn tenant_of(&self, key: &[u8]) -> Option<usize> {
        let tenant = self.tenants.partition_point(|(_, quota)| quota.prefix <= key).checked_sub(1)?;
        key.starts_with(&self.tenants[tenant].1.prefix).then_some(tenant)
    }
}

impl View {
    /// Users, roles and tenant quotas.
    #[must_use]
    pub fn access(&self) -> &Access {
        &self.in_force.access
    }

    /// The entry that last changed [`View::access`]; 0 if none has.
    #[must_use]
    pub fn access_index(&self) -> LogIndex {
        self.in_force.index.unwrap_or_default()
    }

    /// A state with the same users and roles, and no keys or leases. It keeps no row in memory.
    #[must_use]
    pub fn access_only(&self) -> Self {
        let mut view = Self::at(self.revision());
        view.set_rules(self.rules());
        view.in_force = Arc::clone(&self.in_force);
        view
    }

    /// What each quota's keys take, by prefix.
    pub fn tenant_usage(&self) -> impl Iterator<Item = TenantUsage<'_>> {
        (0..self.in_force.tenants.len()).map(|tenant| self.usage_of(tenant))
    }

    fn usage_of(&self, tenant: usize) -> TenantUsage<'_> {
        let (name, quota) = &self.in_force.tenants[tenant];
        let TenantCount { bytes, keys, .. } = self.tenant_counts.get(&tenant).copied().unwrap_or_default();
        TenantUsage { name, quota, bytes, keys }
    }

    /// Puts `access` in force as of the entry at `index`.
    pub(in crate::kv) fn set_access(
        &mut self,
        access: Access,
        index: LogIndex,
        record: Option<AccessRecord>,
        only_widens: bool,
    ) {
        let tenants = if access.quotas == self.access().quotas {
            Arc::clone(&self.in_force.tenants)
        } else {
            self.recount(&access)
        };
        self.in_force = Arc::new(InForce {
            access,
            index: Some(index),
            narrowed_at: if only_widens { self.in_force.narrowed_at } else { index },
            record: record
                .map_or_else(OnceLock::new, |record| Some((record.clone(), (&record).into())).into()),
            tenants,
            merged: Mutex::default(),
        });
    }

    /// Counts for the quotas of `access`, and returns them by prefix. Scans the keys of each prefix that had no quota before.
    fn recount(&mut self, access: &Access) -> Arc<[(String, TenantQuota)]> {
        let mut tenants: Vec<_> = access.quotas().clone().into_iter().collect();
        tenants.sort_by(|a, b| a.1.prefix.cmp(&b.1.prefix));
        let mut counts = Tree::default();
        for (tenant, (_, quota)) in tenants.iter().enumerate() {
            let old = self.in_force.tenant_of(&quota.prefix).map(|old| self.usage_of(old));
            let (bytes, keys) = match old.filter(|old| old.quota.prefix == quota.prefix) {
                Some(old) => (old.bytes, old.keys),
                None => self
                    .rows(&Keys::prefix(&quota.prefix))
                    .fold((0, 0), |sum, row| (sum.0 + bytes_of(row), sum.1 + 1)),
            };
            counts.insert(TenantCount::new(tenant, quota, bytes, keys));
        }
        self.tenant_counts = counts;
        tenants.into()
    }

    /// Follows a change of a key.
    pub(in crate::kv) fn count_for_tenant(&mut self, row: &Row, replaced: Option<&Row>) {
        let Some(tenant) = self.in_force.tenant_of(row.key()) else { return };
        let keys_of = |row: &Row| u64::from(!row.is_deletion());
        self.tenant_counts.update(&tenant, |count| {
            let bytes = count.bytes + bytes_of(row) - replaced.map_or(0, bytes_of);
            let keys = count.keys + keys_of(row) - replaced.map_or(0, keys_of);
            *count = TenantCount::new(tenant, &self.in_force.tenants[tenant].1, bytes, keys);
        });
    }

    /// Adds a put to `growth`. Without a value, the key keeps its own.
    pub(in crate::kv) fn plan_growth(&self, key: &[u8], value: Option<&[u8]>, growth: &mut Growth) {
        let Some((tenant, value)) = self.in_force.tenant_of(key).zip(value) else { return };
        let place = growth.0.iter().position(|grown| grown.tenant == tenant).unwrap_or_else(|| {
            growth.0.push(TenantGrowth { tenant, added_bytes: 0, replaced_bytes: 0, added_keys: 0 });
            growth.0.len() - 1
        });
        let (grown, there) = (&mut growth.0[place], self.get(key));
        grown.added_bytes += (key.len() + value.len()) as u64;
        grown.replaced_bytes += there.map_or(0, bytes_of);
        grown.added_keys += u64::from(there.is_none());
    }

    /// Whether no tenant grows beyond a limit. One that is above a limit already may still overwrite keys, or shrink them.
    pub(in crate::kv) fn has_room_for(&self, growth: &Growth) -> bool {
        let fits = |used: u64, added: u64, limit: Option<u64>| {
            added == 0 || limit.is_none_or(|max| used + added <= max)
        };
        growth.0.iter().all(|grown| {
            let TenantUsage { quota, bytes, keys, .. } = self.usage_of(grown.tenant);
            fits(bytes, grown.added_bytes.saturating_sub(grown.replaced_bytes), quota.bytes_max)
                && fits(keys, grown.added_keys, quota.keys_max)
        })
    }

    /// Returns how many tenants are near their quotas. It costs nothing to ask.
    #[must_use]
    pub fn tenants_near_quota(&self) -> usize {
        self.tenant_counts.sum()
    }
}
