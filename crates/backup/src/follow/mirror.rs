//! Turns the source's watch into log entries. One entry is under way at a time, and what arrives meanwhile forms the next.
//!
//! An open watch is worth more than a new one: the source still delivers to it what it has compacted since, and need not read its
//! history again. So trouble on this side only pauses the mirror.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{Either, select};
use kuberaft_core::kv::AbridgedRevision;
use kuberaft_core::kv::follow::{FollowChange, FollowFault, MirroredRevision};

use super::ports::{Call, FollowEvent, FollowHost, FollowSource};
use super::{FollowError, FollowTask, Round, pacing, source_revision};
use crate::etcd::limits::ROW_BYTES_MAX;

/// An entry takes no further revision beyond this size.
const BATCH_BYTES: usize = 1 << 20;
const ENTRY_BYTES_MAX: usize = ROW_BYTES_MAX - 256;
const BATCH_RESPONSES: usize = 1024;
/// After this much silence, the source is asked whether there is really nothing new.
const IDLE: Duration = Duration::from_secs(1);
/// etcd may need seconds for the first response of a watch that is far behind. Each failure in a row doubles this.
const IDLE_ROUNDS_MAX: u32 = 15;

impl<H: FollowHost> Round<'_, H> {
    /// Copies revisions until following ends or something fails. It outlasts its epoch, so that the drain needs no new watch.
    pub(super) async fn mirror(&self, wants_hash: &AtomicBool, failures: u32) -> Result<(), FollowError> {
        let host = self.host;
        // A new leader that has not applied everything yet would ask for revisions that are rightly compacted.
        host.barrier().await?;
        self.check_room().await?;
        self.source_revision().await?;
        // The source may have enabled authentication. Its new keys must not be served here without.
        if !host.view().await?.access().is_enabled() {
            self.copy_users().await?;
        }
        let mut changes = self.source.watch(host.revision().next()).await?.ready_chunks(BATCH_RESPONSES);
        wants_hash.store(true, Ordering::Relaxed);
        let mut idle_rounds = 0;
        while let Some(epoch) = self.copying_epoch() {
            let problem = match select(changes.next(), pin!(host.pause_within(Some(epoch), IDLE))).await {
                Either::Left((Some(responses), _)) => {
                    idle_rounds = 0;
                    self.take(responses).await?;
                    None
                }
                Either::Left((None, _)) => return Err(FollowError::Lost("the watch has ended".into())),
                Either::Right(_) => match self.patience(failures).await {
                    Ok(Some(rounds_max)) if idle_rounds >= rounds_max => {
                        return Err(FollowError::Lost(
                            "the watch delivers nothing, although the source is ahead".into(),
                        ));
                    }
                    Ok(patience) => {
                        idle_rounds += u32::from(patience.is_some());
                        None
                    }
                    Err(error @ (FollowError::Fault(_) | FollowError::Superseded)) => return Err(error),
                    // A large delete or a hash keeps etcd from responding for a while. A dead connection ends the watch itself.
                    Err(error) => Some(error),
                },
            };
            host.observe(FollowEvent::Outcome(FollowTask::Mirror, problem));
        }
        Ok(())
    }

    fn copying_epoch(&self) -> Option<u64> {
        self.host.state().following().filter(|link| link.fault.is_none()).map(|link| link.epoch)
    }

    /// Returns for how many rounds the watch may be silent, unless the source has nothing new.
    async fn patience(&self, failures: u32) -> Result<Option<u32>, FollowError> {
        let other = match self.source_revision().await {
            Err(FollowError::Lost(_) | FollowError::Unreachable(_)) => {
                self.host.connect(Some(self.link.cluster_id)).await?
            }
            own => return Ok((own? > self.host.revision()).then_some(IDLE_ROUNDS_MAX << failures.min(5))),
        };
        let next = self.host.revision().next();
        if source_revision(self.host, &other).await? < next {
            return Ok(None);
        }
        // One slow call retires a connection. It is left early only if it is still mute, and a new watch could take its place.
        let is_mute = self.source.compacted_beyond(next).await.is_err();
        let is_replaceable = is_mute && other.compacted_beyond(next).await?.is_none();
        Ok(Some(if is_replaceable { 0 } else { IDLE_ROUNDS_MAX << failures.min(5) }))
    }

    async fn take(
        &self,
        responses: Vec<Result<Vec<MirroredRevision>, FollowError>>,
    ) -> Result<(), FollowError> {
        let mut revisions = Vec::new();
        let ended =
            responses.into_iter().try_for_each(|response| response.map(|more| revisions.extend(more)));
        let mut revisions = revisions.into_iter().peekable();
        while let Some(mut first) = revisions.next() {
            if first.size_bytes() > BATCH_BYTES {
                let view = self.host.view().await?;
                if first.revision <= view.revision() {
                    continue;
                }
                first.fold_deletions(&view);
                if first.size_bytes() > ENTRY_BYTES_MAX {
                    let abridged = AbridgedRevision::new(first, &view);
                    drop(view);
                    if abridged.size_bytes() > ENTRY_BYTES_MAX {
                        return Err(FollowFault::TooLarge(abridged.revision()).into());
                    }
                    self.insist(|| self.host.propose_abridged(abridged.clone())).await?;
                    continue;
                }
            }
            let mut bytes = first.size_bytes();
            let mut batch = vec![first];
            while let Some(next) = revisions.next_if(|next| bytes + next.size_bytes() <= BATCH_BYTES) {
                bytes += next.size_bytes();
                batch.push(next);
            }
            self.insist(|| self.host.propose(FollowChange::Mirror(batch.clone()))).await?;
        }
        if let Err(FollowError::Fault(FollowFault::Compacted(compacted))) = ended {
            // Another leader may have copied what this watch has missed.
            self.host.barrier().await?;
            if compacted <= self.host.revision().next() {
                return Err(FollowError::Superseded);
            }
        }
        ended
    }

    /// Proposes revisions once there is room, until they are applied. Apply skips those that arrive twice.
    async fn insist<F: Call<()>>(&self, propose: impl Fn() -> F + Sync) -> Result<(), FollowError> {
        let mut failures = 0;
        loop {
            let attempt = async {
                self.check_room().await?;
                propose().await
            };
            let (error, epoch) = match (attempt.await, self.copying_epoch()) {
                (Err(error @ (FollowError::Delayed(_) | FollowError::Blocked(_))), Some(epoch)) => {
                    (error, epoch)
                }
                (result, _) => return result,
            };
            let pause = pacing::pause(FollowTask::Mirror, false, Some(&error), failures).min(IDLE);
            failures += 1;
            self.host.observe(FollowEvent::Outcome(FollowTask::Mirror, Some(error)));
            self.host.pause_within(Some(epoch), pause).await;
        }
    }

    async fn check_room(&self) -> Result<(), FollowError> {
        let view = self.host.view().await?;
        if !view.has_outgrown_quota() {
            return Ok(());
        }
        let has_history = view.compact_revision() < view.revision();
        drop(view);
        // The upkeep would make room only every few seconds, because it waits for this task in between. A busy source drops the
        // history of its watchers sooner. A failure here must not end the watch, and the upkeep reports it.
        if has_history {
            let _ = self.copy_compaction().await;
        }
        if self.host.view().await?.has_outgrown_quota() {
            let why = "following has paused, because the source's keys and history exceed this cluster's quota: raise --quota-bytes \
                       or --memory-quota-bytes before the source compacts";
            return Err(FollowError::Blocked(why.into()));
        }
        Ok(())
    }
}
