//! What the service asks of a [`Handle`]: writes, pages of the archive, and what apply observes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kuberaft_core::kv;
use kuberaft_core::kv::{SubmitResult, ValueCache};
use kuberaft_platform::metrics::Metrics;
use kuberaft_replica::parts::archive::{ArchivePage, StateStamp};
use kuberaft_types::{LogIndex, Revision};
use tokio::sync::oneshot;

use super::{GRACE, Handle, LeaseCall, Refusal, ReplicaStatus, RoleName, Save, WriteSource, await_answer};
use crate::driver::clock;
use crate::driver::doorbell::Doorbell;
use crate::driver::messages::{ApplyPayer, Request, WriteReply};

impl Handle {
    /// Replicates an encoded submission within the fair share of `source`, and returns what applying it did. Returns within
    /// `timeout` and half a second.
    ///
    /// # Errors
    /// A refusal, which says whether the write may still take effect.
    pub fn submit(
        &self,
        source: WriteSource,
        command: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Result<SubmitResult, Refusal>> + Send {
        self.submit_for(None, source, command, timeout)
    }

    /// As [`Self::submit`]. If the entry is costly to apply, `payer` hears of it.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub async fn submit_for(
        &self,
        payer: Option<ApplyPayer>,
        source: WriteSource,
        command: Bytes,
        timeout: Duration,
    ) -> Result<SubmitResult, Refusal> {
        let (sender, answer) = oneshot::channel();
        let mut reply = WriteReply::new(source, sender);
        reply.payer = payer;
        let _in_flight = self.gathering.add(Request::Write { command, timeout, reply });
        await_answer(self.gathering.wait_for(answer), timeout).await.map(|(answer, _receipt)| answer)
    }

    /// As [`Self::read_barrier`], but it also renews leases in memory, or learns when they were renewed.
    ///
    /// # Errors
    /// Its time is up, or there is no leader. It does not wait for one.
    pub async fn lease_barrier(&self, call: LeaseCall, timeout: Duration) -> Result<(), Refusal> {
        let (reply, answer) = oneshot::channel();
        let _in_flight = self.gathering.add(Request::Leases { call: Box::new(call), timeout, reply });
        await_answer(self.gathering.wait_for(answer), timeout).await
    }

    /// The renewals of leases that this member remembers.
    #[must_use]
    pub fn renewals(&self) -> &kv::Renewals {
        &self.links().renewals
    }

    /// Lets a lone request on the current runtime wake only one of its workers. That runtime must have I/O enabled.
    pub fn install_doorbell(&self) {
        // Without one, responses only take a little longer.
        if tokio::runtime::Handle::current().metrics().num_workers() > 1
            && let Ok(doorbell) = Doorbell::new()
        {
            let _ = self.gathering.doorbell.set(doorbell);
        }
    }

    /// Has a follower exchange a message with its leader now. So the leader learns before the next heartbeat that there are
    /// watchers here, and this node learns what is committed.
    pub fn contact_leader(&self) {
        if self.status().role == RoleName::Follower {
            let _ = self.ask(Request::Read { timeout: GRACE, reply: oneshot::channel().0 });
        }
    }

    /// A snapshot of whatever this node has applied.
    ///
    /// # Errors
    /// The replica has no state, has stopped, or does not respond in time.
    pub async fn stale_snapshot(&self, timeout: Duration) -> Result<Save, Refusal> {
        let cut = self.cut(timeout).await?;
        let ReplicaStatus { cluster_id, node_id, .. } = self.status();
        let id = getrandom::u64().unwrap_or(clock::now().0);
        let taken = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let taken_unix_ms = u64::try_from(taken.as_millis()).unwrap_or(u64::MAX);
        Ok(Save::new(cut, cluster_id, node_id, id, taken_unix_ms))
    }

    /// Returns the next encoded page of applied entries, from `from` on or from the first one that the log still has, and the
    /// index after it. Without `from`, the page is empty and names the next entry. The flag is set if more entries are ready.
    ///
    /// # Errors
    /// The log cannot be read, or the replica has stopped.
    pub async fn archive_page(
        &self,
        from: Option<LogIndex>,
        timeout: Duration,
    ) -> Result<(Bytes, LogIndex, bool), Refusal> {
        // Taken before the log is read: an entry that is applied by now cannot be replaced in it.
        let (mut stamps, applied) = self.feeds.stamps.since(from.unwrap_or(LogIndex(u64::MAX)));
        let (mut first, mut entries) = (from.unwrap_or(applied.next()), Vec::new());
        if first <= applied {
            let count = usize::try_from(applied.0 - first.0 + 1).unwrap_or(usize::MAX);
            let page = self.log(first, count, timeout).await?;
            (first, entries) = (first.max(page.first), page.entries);
            entries.retain(|entry| entry.index <= applied);
        }
        let next = LogIndex(first.0 + entries.len() as u64);
        stamps.retain(|stamp| (first..next).contains(&stamp.index));
        let has_more = !entries.is_empty() && next <= applied;
        let page = ArchivePage {
            cluster_id: self.identity().0,
            level: self.feature_level(),
            first,
            entries,
            stamps,
        };
        Ok((page.encode(), next, has_more))
    }

    /// Has apply call `observe` for each compaction, with the state before it and its revision. Only the first call counts.
    pub fn on_compaction(&self, observe: impl Fn(kv::View, Revision) + Send + Sync + 'static) {
        self.store.on_compaction(Box::new(observe));
    }

    /// Has apply call `take` with the history that an entry has compacted. It must not block.
    pub fn on_compacted_history(&self, take: impl Fn(kv::CompactedHistory) + Send + Sync + 'static) {
        self.store.on_compacted_history(Box::new(take));
    }

    /// The last entry that is applied. The status shows it only after the core's next turn.
    #[must_use]
    pub fn applied_index(&self) -> LogIndex {
        self.feeds.stamps.since(LogIndex(u64::MAX)).1
    }

    /// Returns the applied index, and the revision and digest at that very index.
    #[must_use]
    pub fn applied_stamp(&self) -> Option<StateStamp> {
        self.feeds.stamps.latest()
    }

    /// Returns how many values or value files are damaged.
    #[must_use]
    pub fn damaged_values(&self) -> usize {
        let files = self.links().damage.lock().value_files;
        files + self.value_cache().map_or(0, |cache| cache.repairs.suspects())
    }

    /// Returns whether only writes that free space are taken, because this node's disk is low, or those of a leader's followers.
    #[must_use]
    pub fn rejects_growth(&self) -> bool {
        self.links().core.rejects_growth()
    }

    /// Brings the metrics of the cache up to date.
    pub fn measure_values(&self, metrics: &Metrics) {
        let usage = self.value_cache().map_or_default(ValueCache::usage);
        for (gauge, bytes) in [
            (&metrics.storage_value_cache_bytes, usage.bytes),
            (&metrics.storage_value_cache_max_bytes, usage.bytes_max),
        ] {
            gauge.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        for (counter, count) in [
            (&metrics.storage_value_reads_total, usage.reads),
            (&metrics.storage_value_read_failures_total, usage.failures),
        ] {
            counter.inc_by((count as u64).saturating_sub(counter.get()));
        }
    }
}
