//! Counts what each tenant's prefix holds, and keeps it within its quota.

use std::sync::Arc;

use smallvec::SmallVec;

use super::{Access, InForce, TenantQuota};
use crate::kv::{AccessRecord, Keys, Row, View};
use crate::types::LogIndex;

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

/// What the puts of a transaction add to each tenant. Its deletions are not set against them.
#[derive(Default)]
pub(in crate::kv) struct Growth(SmallVec<[TenantGrowth; 1]>);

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
        self.in_force.index()
    }

    /// A state with the same users and roles, and no keys or leases. It keeps no row in memory.
    #[must_use]
    pub fn access_only(&self) -> Self {
        let mut view = Self::at(self.revision());
        view.set_rules(self.rules());
        (view.in_force, view.tenant_bytes) =
            (Arc::clone(&self.in_force), vec![0; self.tenant_bytes.len()].into());
        view
    }

    /// What each quota's keys take, by prefix.
    pub fn tenant_usage(&self) -> impl Iterator<Item = TenantUsage<'_>> {
        (0..self.tenant_bytes.len()).map(|tenant| self.usage_of(tenant))
    }

    fn usage_of(&self, tenant: usize) -> TenantUsage<'_> {
        let (name, quota) = &self.in_force.tenants[tenant];
        TenantUsage {
            name,
            quota,
            bytes: self.tenant_bytes[tenant],
            keys: self.count(&Keys::prefix(&quota.prefix)),
        }
    }

    /// Puts `access` in force. Scans the keys of each prefix that had no quota before.
    pub(in crate::kv) fn set_access(&mut self, access: Access, record: AccessRecord) {
        let in_force = InForce::new(access, record);
        let bytes = in_force.tenants.iter().map(|(_, TenantQuota { prefix, .. })| {
            match self.in_force.tenant_of(prefix).filter(|old| self.in_force.tenants[*old].1.prefix == prefix)
            {
                Some(old) => self.tenant_bytes[old],
                None => self.rows(&Keys::prefix(prefix)).map(bytes_of).sum(),
            }
        });
        self.tenant_bytes = bytes.collect();
        self.in_force = Arc::new(in_force);
    }

    /// Follows a change of a key.
    pub(in crate::kv) fn count_for_tenant(&mut self, row: &Row, replaced: Option<&Row>) {
        if let Some(tenant) = self.in_force.tenant_of(row.key()) {
            let bytes = &mut Arc::make_mut(&mut self.tenant_bytes)[tenant];
            *bytes = *bytes + bytes_of(row) - replaced.map_or(0, bytes_of);
        }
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
}
