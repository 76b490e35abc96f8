//! The tenants and clients behind a status. Anyone may read a node's status, so it names none of them; these requests do, as far as
//! the caller's credentials allow.

use std::fmt;
use std::time::Duration;

use indicatif::{BinaryBytes, HumanCount};
use kuberaft_client::client::internal::{ExposedClient, Exposure, StatusExtras, top};
use kuberaft_client::client::wire::QuotaEntry;
use kuberaft_core::health::FindingCode;
use kuberaft_core::kv::access::nears_limit;
use serde::Serialize;
use tokio::time::timeout;

use super::super::client::ClientFlags;
use super::super::terminal;

/// They only add to the status, which must come soon also when the cluster is in trouble. A member waits 2 s for a silent one.
const WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Debug, Default, Serialize)]
pub(super) struct Names {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tenants_near_quota: Vec<QuotaEntry>,
    /// `None` if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    exposed_clients: Option<Vec<ExposedClient>>,
    /// These members did not say who their clients are.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exposed_clients_unknown_at: Vec<String>,
    #[serde(skip)]
    is_open: bool,
}

impl Names {
    /// Asks for what `extras` hints at. A refusal leaves the status as it is.
    pub(super) async fn ask(client: &ClientFlags, extras: &StatusExtras) -> Self {
        let has = |code: FindingCode| {
            extras.health.iter().flat_map(|health| &health.findings).any(|found| found.code == code.as_str())
        };
        let has_full_tenant = has(FindingCode::TenantNearQuota);
        let mut names = Self { is_open: has(FindingCode::NoAuthentication), ..Self::default() };
        let Some(Ok(mut cluster)) =
            (has_full_tenant || extras.notes_exposed_clients).then(|| client.cluster())
        else {
            return names;
        };
        if has_full_tenant && let Ok(Ok(quotas)) = timeout(WAIT_MAX, cluster.quotas()).await {
            let is_near = |one: &QuotaEntry| {
                nears_limit(one.bytes, one.quota.max_bytes) || nears_limit(one.keys, one.quota.max_keys)
            };
            names.tenants_near_quota = quotas.into_iter().filter(is_near).collect();
        }
        if extras.notes_exposed_clients
            && let Ok(Ok(report)) = timeout(WAIT_MAX, top(&mut cluster, 1)).await
        {
            let silent = report.members.into_iter().filter(|member| member.silent.is_some());
            names.exposed_clients_unknown_at = silent.map(|member| member.name).collect();
            names.exposed_clients = Some(report.exposed);
        }
        names
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for QuotaEntry { quota, bytes, keys, .. } in &self.tenants_near_quota {
            let usage = [
                quota.max_bytes.map(|most| format!("{} of {}", BinaryBytes(*bytes), BinaryBytes(most))),
                quota.max_keys.map(|most| format!("{} of {} keys", HumanCount(*keys), HumanCount(most))),
            ];
            let usage: Vec<_> = usage.into_iter().flatten().collect();
            writeln!(
                f,
                "Tenant {} is near its quota: {}",
                terminal::escaped(quota.name.as_bytes()),
                usage.join(", ")
            )?;
        }
        let Some(clients) = &self.exposed_clients else { return Ok(()) };
        for (exposure, heading) in
            [(Exposure::Anonymous, "Anonymous clients"), (Exposure::Unencrypted, "Unencrypted clients")]
        {
            let shown = |client: &ExposedClient| match client.gone_for_s {
                None => client.address.to_string(),
                Some(seconds) => format!("{} ({seconds} s ago)", client.address),
            };
            let listed: Vec<_> =
                clients.iter().filter(|client| client.exposure == exposure).map(shown).collect();
            if !listed.is_empty() {
                writeln!(f, "{heading}: {}", listed.join(", "))?;
            } else if self.is_open {
                writeln!(f, "{heading}: none in the last ten minutes")?;
            }
        }
        if self.is_open && !self.exposed_clients_unknown_at.is_empty() {
            writeln!(
                f,
                "The clients of {} are not known.",
                terminal::escaped(self.exposed_clients_unknown_at.join(", ").as_bytes())
            )?;
        }
        Ok(())
    }
}
