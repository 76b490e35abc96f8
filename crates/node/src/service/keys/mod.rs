//! Reading and writing keys.

pub(super) mod changes;
pub(super) mod folders;
pub(super) mod history;
mod long_reads;
mod sizes;
pub(super) mod values;

use std::cell::LazyCell;
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_core::kv::access::{ACCESS_LEVEL, AccessError, Need, Principal, Right};
use kuberaft_core::kv::{
    Action, Command, KEPT_BYTES_MAX, Keys, RangeRequest, RangeResult, Row, ShapeError, SortBy, Submission,
    Txn, TxnError, TxnLimits, TxnResult, View, Work,
};
use kuberaft_runtime::driver::StoreGuard;
use kuberaft_types::{Consistency, Revision, SMALL_REQUEST_BYTES};
use tokio::time::Instant;

use self::history::check_retained;
use super::access::AccessOps;
use super::audit::{AuditLevel, AuditLine, AuditOps, Subject};
use super::charges::ChargeOps;
use super::explain::{missing_for, quotas_of};
use super::follow::FollowOps;
use super::local::LocalReplica;
use super::local::stale::latest_revision;
use super::meters::MeterOps;
use super::proposals::ProposalOps;
use super::proposals::compression::{compressed, may_compress};
use super::{ErrorCode, Permit, RequestError};
use crate::ledger::{Resource, Share};
use crate::traffic::{RequestStage, scanned_rows};

/// A response of this size is built in less time than it takes to hand it to another thread and back.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Reads and writes keys.
pub(crate) struct KeyOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
    pub(super) charges: Arc<ChargeOps>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) proposals: Arc<ProposalOps>,
    pub(super) following: Arc<FollowOps>,
    pub(super) access: Arc<AccessOps>,
}

impl KeyOps {
    /// Has a command replicated and applied, and returns what it did. A transaction that only reads is not replicated.
    pub(crate) fn write(
        &self,
        permit: &Permit,
        command: Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<TxnResult, RequestError>> {
        self.write_showing(permit, command, Vec::new(), deadline)
    }

    /// As [`KeyOps::write`], for a client that will be shown what the keys `shown` held before.
    pub(crate) async fn write_showing(
        &self,
        permit: &Permit,
        command: Command,
        shown: Vec<Keys>,
        deadline: Instant,
    ) -> Result<TxnResult, RequestError> {
        self.local.oversight.check_fit_to_write()?;
        if let Action::TxnWithLease { ttl_seconds, .. } = &command.action {
            check_ttl(*ttl_seconds)?;
        }
        let _held = if let Action::Txn(txn) | Action::TxnWithLease { txn, .. } = &command.action {
            if txn.is_read_only() {
                return Box::pin(self.read_txn(permit, txn, Consistency::Linearizable, deadline)).await;
            }
            self.check_txn(txn)?;
            self.trace_txn(permit, txn);
            self.charges.hold_txn(permit, txn)?
        } else {
            Share::default()
        };
        let level =
            if matches!(command.action, Action::Compact(_)) { AuditLevel::Admin } else { AuditLevel::Writes };
        // An entry without a principal counts as anonymous, except for a compaction, which then counts as a member's.
        // Nor does it say what is shown, and a large delete returns its rows only if they are.
        let is_named =
            permit.principal != Principal::Anonymous || level == AuditLevel::Admin || !shown.is_empty();
        let is_named = is_named && self.local.handle()?.feature_level() >= ACCESS_LEVEL;
        let submission = Submission {
            principal: is_named.then(|| permit.principal.clone()),
            shown,
            work: Work::Command(command),
        };
        if let Err(refusal) = self.judge_submission(permit, &submission) {
            permit.trace.enter(RequestStage::ReadIndex);
            let checked = Box::pin(self.access.catch_up_before(refusal, deadline)).await;
            let checked = checked.and_then(|()| self.judge_submission(permit, &submission));
            checked.inspect_err(|error| {
                self.audit.note(permit, level, Subject::Submission(&submission), Err(error));
            })?;
        }
        let _results = if let Work::Command(Command {
            action: Action::Txn(txn) | Action::TxnWithLease { txn, .. },
            ..
        }) = &submission.work
            && (txn.reads_ranges() || txn.reads_history() || txn.reads_values(&|_| true))
        {
            let checked = Box::pin(self.check_reads(permit, txn, deadline)).await;
            checked.inspect_err(|error| {
                self.audit.note(permit, level, Subject::Submission(&submission), Err(error));
            })?
        } else {
            Share::default()
        };
        let (line, mut encoded) =
            (self.audit.begin(permit, level, Subject::Submission(&submission)), submission.encode());
        // What it was made of takes as much memory, and is dropped here unless it is forwarded.
        let forwarding = (self.following.follower())
            .map(|follower| Box::pin(self.following.forward(follower, permit, submission, deadline)));
        let written = if let Some(forwarding) = forwarding {
            permit.trace.enter(RequestStage::Source);
            forwarding.await
        } else {
            let compresses = self.local.settings.compresses;
            if self.local.handle().is_ok_and(|replica| may_compress(compresses, replica, &encoded)) {
                encoded = Box::pin(compressed(encoded)).await;
            }
            encoded = self.proposals.bounded(permit, encoded);
            self.proposals.propose(permit, encoded.clone(), deadline).await
        };
        match written {
            Err(refusal) if refusal.is_denial() => Err(self.end_denied(permit, line, &encoded, refusal)),
            written => {
                line.end(written.as_ref().map(|result| Some(result.revision)));
                written
            }
        }
    }

    /// Records that apply has refused an entry, and adds the permission or quota to the refusal.
    fn end_denied(
        &self,
        permit: &Permit,
        line: AuditLine<'_>,
        encoded: &Bytes,
        mut refusal: RequestError,
    ) -> RequestError {
        let submission = Submission::decode(encoded).ok();
        let view = self.local.handle().ok().and_then(|replica| Some(replica.store()?.view()));
        if let (Some(submission), Some(view)) = (&submission, &view) {
            refusal = refusal.naming_permission(|| missing_for(view, &permit.principal, submission));
            if refusal.code == ErrorCode::Denied(AccessError::OverQuota)
                && let Some(quotas) = quotas_of(view, submission)
            {
                refusal.detail = format!("{refusal} ({quotas})").into();
            }
        }
        line.end_about(submission.as_ref().map_or(Subject::None, Subject::Submission), Err(&refusal));
        refusal
    }

    /// Checks what a write reads of the history and of the disk, and returns the memory for the rows of its ranges. Apply builds
    /// them, and can neither wait nor refuse.
    async fn check_reads(
        &self,
        permit: &Permit,
        txn: &Txn,
        deadline: Instant,
    ) -> Result<Share, RequestError> {
        // While a snapshot loads, there is no state to estimate by, and the write need not wait for one.
        let sizes = self
            .local
            .handle()?
            .store()
            .map(|store| (store.txn_memory_bytes(txn), store.kept_value_bytes(txn)));
        let (result_bytes, kept_bytes) = sizes.unwrap_or_default();
        // Apply refuses it too, but only from the feature level on at which all members do.
        if kept_bytes > KEPT_BYTES_MAX {
            return Err(TxnError::KeepsTooMuch.into());
        }
        if txn.reads_history() {
            permit.trace.enter(RequestStage::Scan);
            // Apply would read the state before the gap. Gaps are as old as the cluster, so checking here is enough.
            self.local.fresh(Consistency::Linearizable, deadline).await?.check_not_skipped(txn)?;
        }
        if txn.reads_values(&|_| true) {
            permit.trace.enter(RequestStage::Scan);
            self.rehearse(permit, txn, deadline).await?;
        }
        if result_bytes <= SMALL_REQUEST_BYTES {
            return Ok(Share::default());
        }
        self.charges.answer_memory.acquire(permit.holder(), result_bytes, deadline).await
    }

    /// Keeps a write out of the log that apply would refuse. Only apply knows the keys of leases.
    fn judge_submission(&self, permit: &Permit, submission: &Submission) -> Result<(), RequestError> {
        let view = self.local.handle()?.access();
        let judged = permit.judge(&view, self.access.open_to(), |_| view.authorize_submission(submission));
        judged.map_err(|refusal| {
            refusal.naming_permission(|| missing_for(&view, &permit.principal, submission))
        })
    }

    fn trace_txn(&self, permit: &Permit, txn: &Txn) {
        let view = LazyCell::new(|| {
            let view = self.local.handle().ok()?.store()?.view();
            // A transaction that is refused scans nothing.
            view.authorize(&permit.principal, Need::Txn(txn)).is_ok().then_some(view)
        });
        permit.trace.note(|notes| notes.txn(txn, &|| view.as_ref()));
    }

    fn check_txn(&self, txn: &Txn) -> Result<(), RequestError> {
        let (key_bytes, value_bytes) =
            (self.local.settings.key_bytes_max, self.local.settings.value_bytes_max);
        let ops = self.local.settings.txn_ops_max;
        let limits = TxnLimits { ops, key_bytes, value_bytes };
        txn.check(&limits).map_err(|error| match error {
            ShapeError::LongKey => RequestError::too_large("key", key_bytes),
            ShapeError::LongValue => RequestError::too_large("value", value_bytes),
            ShapeError::EmptyKey => RequestError::new(ErrorCode::EmptyKey, error.to_string()),
            ShapeError::DuplicateKey => RequestError::new(ErrorCode::DuplicateKey, error.to_string()),
            ShapeError::TooManyOps => RequestError::new(
                ErrorCode::TooManyOps,
                format!("{error}: the limit is {ops} compares, and as many operations in each branch"),
            ),
            ShapeError::TooDeep => RequestError::new(ErrorCode::Invalid, error.to_string()),
        })
    }

    /// What a transaction reads that changes nothing. It needs no entry of the log.
    pub(crate) async fn read_txn(
        &self,
        permit: &Permit,
        txn: &Txn,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<TxnResult, RequestError> {
        self.check_txn(txn)?;
        self.trace_txn(permit, txn);
        let _held = self.charges.hold_txn(permit, txn)?;
        if consistency == Consistency::Stale {
            self.local.prepare_stale_read(latest_revision(txn), deadline).await?;
        }
        let view = self
            .access
            .readable(permit, Need::Txn(txn), consistency, deadline)
            .await
            .map(|store| store.view());
        // As in etcd, one without operations counts as stale. But it is how clients ask whether they still hold a lock.
        let accepts_stale =
            consistency == Consistency::Stale && !(txn.success.is_empty() && txn.failure.is_empty());
        let view = view.and_then(|view| {
            if accepts_stale { Ok(view) } else { self.following.check_current(&view).map(|()| view) }
        });
        self.audit.note_read(permit, Subject::Txn(txn), view.as_ref().map(View::revision));
        let view = view?;
        self.local.metrics.mvcc_range_total.inc();
        view.check_not_skipped(txn)?;
        if view.is_brief_txn(txn) && !view.reads_stubs(txn) {
            return Ok(view.read(txn)?);
        }
        let (bytes, txn) = (view.txn_memory_bytes(txn), txn.clone());
        Ok(self
            .scan_with_memory(permit, bytes, deadline, move |is_cancelled| {
                view.loading(|view| view.read_unless(&txn, is_cancelled)).transpose()
            })
            .await???)
    }

    /// Runs a read that scans many rows off the I/O threads. `read` may poll its argument, and return `None` once that is
    /// true: the deadline has passed, or the client is gone.
    ///
    /// # Errors
    /// It did not finish before `deadline`.
    pub(crate) async fn run_long_read<T: Send + 'static>(
        &self,
        permit: &Permit,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.run_large_read(permit, 0, deadline, read).await
    }

    /// As [`KeyOps::run_long_read`], for a read that takes `bytes` of memory while it runs.
    ///
    /// It takes the place of as many threads as its part of `--answer-memory` says. The memory for responses would not do: it may be
    /// full of slow clients' data, and a large sort would never get all of it.
    pub(crate) async fn run_large_read<T: Send + 'static>(
        &self,
        permit: &Permit,
        bytes: usize,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        let payer = self.meters.payer(permit);
        let read = move |is_cancelled: &dyn Fn() -> bool| payer.measure(|| read(is_cancelled));
        let threads = self.local.budget(Resource::LongReads);
        let weight =
            bytes.saturating_mul(threads.bound()).div_ceil(self.local.settings.answer_memory_bytes.max(1));
        // The box keeps the future of each brief read small.
        Box::pin(long_reads::run((threads, weight), permit.holder(), deadline, read)).await
    }

    /// As [`KeyOps::run_long_read`], as a stage of a request.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        permit: &Permit,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.scan_with_memory(permit, 0, deadline, read).await
    }

    /// As [`KeyOps::scan`], for one that takes `bytes` of memory while it runs.
    pub(crate) async fn scan_with_memory<T: Send + 'static>(
        &self,
        permit: &Permit,
        bytes: usize,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        permit.trace.enter(RequestStage::Scan);
        let result = self.run_large_read(permit, bytes, deadline, read).await;
        permit.trace.enter(RequestStage::Response);
        result
    }

    /// Builds a response of `bytes`: at once if it is small, and else as a scan.
    pub(crate) async fn build<T: Send + 'static>(
        &self,
        permit: &Permit,
        bytes: usize,
        deadline: Instant,
        build: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        if bytes <= INLINE_BYTES_MAX {
            return Ok(build());
        }
        self.scan_with_memory(permit, bytes, deadline, |_| Some(build())).await
    }

    /// The state from which `permit` may read `keys`. The guard makes apply wait.
    ///
    /// If the read `is_timeless`, as one of an earlier revision is, a fenced cluster serves it too.
    pub(super) async fn reading(
        &self,
        permit: &Permit,
        keys: &Keys,
        consistency: Consistency,
        is_timeless: bool,
        deadline: Instant,
    ) -> Result<StoreGuard<'_>, RequestError> {
        permit.trace.note(|notes| notes.read(keys, 0));
        let mut store =
            self.access.readable(permit, Need::Keys(Right::Read, keys), consistency, deadline).await;
        if consistency == Consistency::Linearizable && !is_timeless {
            store = store.and_then(|store| self.following.check_current(&store).map(|()| store));
        }
        self.local.metrics.mvcc_range_total.inc_by(store.is_ok().into());
        self.audit.note_read(permit, Subject::Read(keys), store.as_ref().map(|store| store.revision()));
        store
    }

    /// What a key holds at a revision, or now, and the revision of the store. The row may be a stub.
    pub(crate) async fn read(
        &self,
        permit: &Permit,
        key: Bytes,
        at: Option<Revision>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(Option<Row>, Revision), RequestError> {
        self.validate_key(&key)?;
        let keys = Keys::One(key);
        if consistency == Consistency::Stale {
            self.local.prepare_stale_read(at.unwrap_or(Revision(0)), deadline).await?;
        }
        // The guard makes apply wait, so nothing happens under it but sharing the row.
        let is_timeless = at.is_some_and(|at| at != Revision(0));
        let (store, key) =
            (self.reading(permit, &keys, consistency, is_timeless, deadline).await?, keys.first());
        let found = match at {
            Some(at) => {
                check_retained(&store, at)?;
                store.get_at(key, at)?
            }
            None => store.get(key),
        };
        Ok((found.cloned(), store.revision()))
    }

    /// The keys of a range, and the revision of the store.
    pub(crate) async fn range(
        &self,
        permit: &Permit,
        request: &RangeRequest,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(RangeResult, Revision), RequestError> {
        if consistency == Consistency::Stale {
            self.local.prepare_stale_read(request.at, deadline).await?;
        }
        let view = {
            let is_timeless = self.following.is_timeless(request);
            let store = self.reading(permit, &request.keys, consistency, is_timeless, deadline).await?;
            if matches!(request.keys, Keys::One(_)) && request.at == Revision(0) {
                return Ok((store.range(request)?, store.revision()));
            }
            // Apply does not wait for the reader of a view, but it must copy what it changes meanwhile.
            store.view()
        };
        check_retained(&view, request.at)?;
        permit.trace.note(|notes| notes.read(&request.keys, scanned_rows(&view, request)));
        let revision = view.revision();
        if view.is_brief_range(request) && request.sort.is_none_or(|sort| sort.by != SortBy::Value) {
            return Ok((view.range(request)?, revision));
        }
        let (bytes, request) = (view.range_memory_bytes(request), request.clone());
        // The box keeps the future of each brief read small.
        let scan = Box::pin(self.scan_with_memory(permit, bytes, deadline, move |_| {
            Some(view.loading(|view| view.range(&request)))
        }));
        Ok((scan.await???, revision))
    }

    /// Refuses a key that is empty or too long.
    ///
    /// # Errors
    /// Which of them.
    pub(crate) fn validate_key(&self, key: &[u8]) -> Result<(), RequestError> {
        if key.is_empty() {
            return Err(RequestError::new(ErrorCode::EmptyKey, "the key is empty"));
        }
        if key.len() > self.local.settings.key_bytes_max {
            return Err(RequestError::too_large("key", self.local.settings.key_bytes_max));
        }
        Ok(())
    }
}

/// Longest time to live that can be asked for, as in etcd: 285 years.
pub const LEASE_SECONDS_MAX: u64 = 9_000_000_000;

/// Refuses a time to live that is out of range.
pub(super) fn check_ttl(ttl_seconds: u64) -> Result<(), RequestError> {
    if (1..=LEASE_SECONDS_MAX).contains(&ttl_seconds) {
        return Ok(());
    }
    let what = format!("a lease TTL must be 1 to {LEASE_SECONDS_MAX} seconds");
    Err(RequestError::new(ErrorCode::Invalid, what))
}
