//! Turns the source's watch into log entries. One entry is under way at a time, and what arrives meanwhile forms the next.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{Either, select};

use super::ports::{FollowEvent, FollowHost, FollowSource};
use super::{FollowError, FollowTask, Round};
use crate::etcd::limits::ROW_BYTES_MAX;
use crate::kv::follow::{FollowChange, FollowFault, MirroredRevision};

/// An entry takes no further revision beyond this size.
const BATCH_BYTES: usize = 1 << 20;
const ENTRY_OVERHEAD_BYTES: usize = 256;
const BATCH_RESPONSES: usize = 1024;
/// After this much silence, the source is asked whether there is really nothing new.
const IDLE: Duration = Duration::from_secs(1);
/// etcd may need seconds for the first response of a watch that is far behind.
const IDLE_ROUNDS_MAX: u32 = 15;

impl<H: FollowHost> Round<'_, H> {
    /// Copies revisions until following ends or something fails. It outlasts its epoch, so that the drain needs no new watch.
    pub(super) async fn mirror(&self, wants_hash: &AtomicBool) -> Result<(), FollowError> {
        let host = self.host;
        // A new leader that has not applied everything yet would ask for revisions that are rightly compacted.
        host.barrier().await?;
        self.check_room().await?;
        self.source_revision().await?;
        let mut changes = self.source.watch(host.revision().next()).await?.ready_chunks(BATCH_RESPONSES);
        wants_hash.store(true, Ordering::Relaxed);
        let mut idle_rounds = 0;
        while let Some(epoch) =
            host.state().following().filter(|link| link.fault.is_none()).map(|link| link.epoch)
        {
            match select(changes.next(), pin!(host.pause_within(Some(epoch), IDLE))).await {
                Either::Left((Some(responses), _)) => {
                    idle_rounds = 0;
                    self.take(responses).await?;
                }
                Either::Left((None, _)) => return Err(FollowError::Lost("the watch has ended".into())),
                Either::Right(_) => idle_rounds += u32::from(self.source_revision().await? > host.revision()),
            }
            if idle_rounds > IDLE_ROUNDS_MAX {
                return Err(FollowError::Lost(
                    "the watch delivers nothing, although the source is ahead".into(),
                ));
            }
            host.observe(FollowEvent::Outcome(FollowTask::Mirror, None));
        }
        Ok(())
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
            }
            let mut bytes = first.size_bytes();
            if bytes + ENTRY_OVERHEAD_BYTES > ROW_BYTES_MAX {
                return Err(FollowFault::TooLarge(first.revision).into());
            }
            let mut batch = vec![first];
            while let Some(next) = revisions.next_if(|next| bytes + next.size_bytes() <= BATCH_BYTES) {
                bytes += next.size_bytes();
                batch.push(next);
            }
            self.check_room().await?;
            self.host.propose(FollowChange::Mirror(batch)).await?;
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

    async fn check_room(&self) -> Result<(), FollowError> {
        if self.host.view().await?.has_outgrown_quota() {
            let why = "following has paused, because the source's keys and history exceed this cluster's quota: raise --quota-bytes \
                       or --memory-quota-bytes before the source compacts";
            return Err(FollowError::Blocked(why.into()));
        }
        Ok(())
    }
}
