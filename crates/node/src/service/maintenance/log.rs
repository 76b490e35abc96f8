//! Reads pages of this node's log.

use kuberaft_core::kv::Command;
use kuberaft_core::kv::access::{ACCESS_LEVEL, Principal};
use kuberaft_core::wall_time::without_time;
use kuberaft_runtime::driver::{Entry, LogPage, Payload};
use kuberaft_types::LogIndex;
use tokio::time::Instant;

use super::MaintenanceOps;
use crate::service::local::reads::read_refused;
use crate::service::time::left;
use crate::service::{ErrorCode, Permit, RequestError};

impl MaintenanceOps {
    /// At most `entries_max` entries of this node's log from `from` on.
    ///
    /// # Errors
    /// No replica runs yet, or it does not answer in time.
    pub(crate) async fn log_page(
        &self,
        from: LogIndex,
        entries_max: usize,
        deadline: Instant,
    ) -> Result<LogPage, RequestError> {
        let replica = self.local.handle()?;
        // One at a time: the thread that reads them has the writes to flush.
        let turn = tokio::time::timeout(left(deadline)?, self.state.log_reader.lock()).await;
        let _turn =
            turn.map_err(|_| RequestError::new(ErrorCode::Timeout, "other requests are reading the log"))?;
        replica.log(from, entries_max, left(deadline)?).await.map_err(read_refused)
    }

    /// As [`MaintenanceOps::log_page`], for root. The entries name keys.
    pub(crate) async fn log(
        &self,
        permit: &Permit,
        from: LogIndex,
        entries_max: usize,
        deadline: Instant,
    ) -> Result<LogPage, RequestError> {
        let replica = self.local.handle()?;
        let applied = replica.status().applied_index;
        let mut page = self.log_page(from, entries_max, deadline).await?;
        let (is_open, is_member) = (!self.local.is_auth_enabled(), *permit.principal() == Principal::Member);
        self.access.require_root(permit, deadline).await?;
        if is_open && !is_member && replica.feature_level() >= ACCESS_LEVEL {
            // An entry that this node has not applied yet may enable authentication. Clients' writes after it name a principal.
            let is_protected = |entry: &Entry| match &entry.payload {
                Payload::Command(data) => {
                    entry.index > applied && Command::feature_level(&without_time(data)) >= ACCESS_LEVEL
                }
                Payload::Noop | Payload::Configuration(_) => false,
            };
            page.entries.truncate(page.entries.iter().position(is_protected).unwrap_or(usize::MAX));
        }
        Ok(page)
    }
}
