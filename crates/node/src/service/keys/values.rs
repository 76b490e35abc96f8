//! Loads the values of a response. An I/O thread takes those that are cached, and never waits for the disk.

use kuberaft_core::health::Ailment;
use kuberaft_core::kv::access::Principal;
use kuberaft_core::kv::{Caching, Command, Row, Store, Submission, Txn, ValueError, Work, load_rows};
use kuberaft_types::LogTime;
use tokio::time::Instant;

use super::{KeyOps, long_reads};
use crate::ledger::Resource;
use crate::service::{ErrorCode, Permit, RequestError};

impl From<ValueError> for RequestError {
    fn from(error: ValueError) -> Self {
        // The path is for the operator, who finds it in the log.
        let detail = format!("this member cannot read a value from its disk: {}", error.what);
        Self::new(ErrorCode::Unreadable, detail)
    }
}

impl RequestError {
    /// This failure of a response, for a request that may have changed something.
    pub(crate) fn after_write(self) -> Self {
        if self.code != ErrorCode::Unreadable {
            return Self::unanswered();
        }
        Self {
            outcome: kuberaft_runtime::driver::WriteOutcome::Unknown,
            detail: format!("the request was carried out, but {self}").into(),
            ..self
        }
    }
}

/// Replaces a stub with its whole row if that is cached. Returns whether the row is whole now.
pub(crate) fn take_cached(row: &mut Row) -> bool {
    !row.is_stub() || row.cached().map(|whole| *row = whole).is_some()
}

impl KeyOps {
    /// Tries a write that looks into values on a copy of the state. An entry that needs a value of which no member has a good copy
    /// would stop apply on all of them.
    pub(super) async fn rehearse(
        &self,
        permit: &Permit,
        txn: &Txn,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let status = self.local.handle()?.status();
        let is_alone = status.configuration.voters.len() == 1;
        // A cached value is a good copy, and the others will have applied the entry long before a restart could lose it.
        let is_in_doubt = |row: &Row| row.is_stub() && (is_alone || row.cached().is_none());
        let mut store = match self.local.loaded_store(deadline).await? {
            store
                if store.live_bytes() > store.resident_bytes()
                    && txn.reads_values(&|key| store.get(key).is_some_and(is_in_doubt)) =>
            {
                Store::copy_of(&store)
            }
            _ => return Ok(()),
        };
        let write = Submission {
            principal: Some(Principal::Member),
            shown: Vec::new(),
            work: Work::Command(Command::from(txn.clone())),
        };
        let level = status.configuration.feature_level;
        let attempt = move |store: &mut Store| {
            drop(store.execute(level, status.last_log_index.next(), LogTime(0), write, &mut Vec::new()));
        };
        Ok(self.run_long_read(permit, deadline, move |_| Some(store.loading(attempt))).await??)
    }

    /// Replaces stubs with their whole rows. The caller bounds their size.
    pub(crate) async fn load_values(
        &self,
        permit: &Permit,
        mut rows: Vec<&mut Row>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        rows.retain_mut(|row| !take_cached(row));
        if rows.is_empty() {
            return Ok(());
        }
        if self.local.oversight.state().remedies.unfit == Some(Ailment::ReadsStalled) {
            // Each further read would hold a thread until the disk is back.
            return Err(RequestError::new(ErrorCode::Unreadable, Ailment::ReadsStalled.as_reason()));
        }
        let mut cold: Vec<Row> = rows.iter().map(|row| Row::clone(row)).collect();
        let payer = self.meters.payer(permit);
        let read = move |_: &dyn Fn() -> bool| {
            Some(payer.measure(|| load_rows(&mut cold, Caching::Fill)).map(|()| cold))
        };
        let loaded = Box::pin(long_reads::run_promptly(
            (self.local.budget(Resource::DiskReads), 1),
            permit.holder(),
            deadline,
            read,
        ))
        .await??;
        for (row, whole) in rows.into_iter().zip(loaded) {
            *row = whole;
        }
        Ok(())
    }

    /// As [`KeyOps::load_values`], for one row.
    pub(crate) async fn load_value(
        &self,
        permit: &Permit,
        mut row: Row,
        deadline: Instant,
    ) -> Result<Row, RequestError> {
        if !take_cached(&mut row) {
            self.load_values(permit, vec![&mut row], deadline).await?;
        }
        Ok(row)
    }
}
