//! Copies what a watch does not show, and compares the result with the source.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select, try_join_all};
use kuberaft_core::kv::View;
use kuberaft_core::kv::follow::{FollowChange, FollowFault, FollowStep, is_provisional};
use kuberaft_types::{LeaseId, Revision};

use super::pacing::BRIEF_HASH_BYTES;
use super::ports::{FollowHost, FollowSource, SourceHash};
use super::{FollowBug, FollowError, Round};

const LEASE_CALLS_AT_ONCE: usize = 30;
const LEASES_PER_ENTRY: usize = 16_384;
/// etcd's hash can depend on how far a compaction has come, so one difference proves nothing.
const HASH_ATTEMPTS: u32 = 3;
const HASH_PAUSE: Duration = Duration::from_millis(500);
/// By then, the source has chosen the revision of its hash, and an earlier compaction has been copied.
const HASH_START_TIME: Duration = Duration::from_secs(2);

impl<H: FollowHost> Round<'_, H> {
    pub(super) async fn copy_compaction(&self) -> Result<(), FollowError> {
        let known = self.host.view().await?.compact_revision();
        match self.source.compacted_beyond(known).await? {
            // As far as this cluster has come: the mirror may be waiting for the room that this makes.
            Some(compacted) => self.compact(compacted.min(self.host.revision())).await,
            None => Ok(()),
        }
    }

    async fn compact(&self, revision: Revision) -> Result<(), FollowError> {
        if revision <= self.host.view().await?.compact_revision() {
            return Ok(());
        }
        self.host.reach(revision).await?;
        self.host.propose(FollowChange::Compact(revision)).await
    }

    /// An ID can be granted again with another TTL. So if there are at most `reread_max` leases, the known ones are asked for, too.
    pub(super) async fn copy_leases(&self, reread_max: usize) -> Result<(), FollowError> {
        let view = self.host.view().await?;
        let mut listed: BTreeSet<LeaseId> = self.source.leases().await?.into_iter().collect();
        if FollowBug::ForgetsKeylessLeases.is_in(self.host) {
            listed.retain(|id| view.lease(*id).is_some());
        }
        let known_ttl = |id| {
            view.lease(id).filter(|lease| !is_provisional(lease)).map(|lease| lease.record().ttl_seconds)
        };
        let unused = view.leases().filter(|lease| lease.key_count() == 0).map(|lease| lease.record().id);
        let mut changed: Vec<_> = unused.filter(|id| !listed.contains(id)).map(|id| (id, None)).collect();
        let asked: Vec<LeaseId> = listed
            .iter()
            .copied()
            .filter(|id| listed.len() <= reread_max || known_ttl(*id).is_none())
            .collect();
        for ids in asked.chunks(LEASE_CALLS_AT_ONCE) {
            let ttls = try_join_all(ids.iter().map(|id| self.source.granted_ttl(*id))).await?;
            changed.extend(ids.iter().copied().zip(ttls).filter(|(id, ttl)| *ttl != known_ttl(*id)));
        }
        for leases in changed.chunks(LEASES_PER_ENTRY) {
            self.step(FollowStep::Leases(leases.to_vec())).await?;
        }
        Ok(())
    }

    pub(super) async fn copy_users(&self) -> Result<(), FollowError> {
        let view = self.host.view().await?.access_only();
        match self.source.users(view.access()).await? {
            Some(found) if found.revision() < view.access().revision() => Err(FollowError::Blocked(
                "the source's users have gone back to an earlier state, so it was restored or replaced"
                    .into(),
            )),
            Some(found) if view.access().with_users_of(&found) != *view.access() => {
                // Any user of a fenced etcd 3.5 can make itself root. The fence is checked last, so the users are from before it.
                let is_trusted =
                    self.source.guards_users_when_fenced().await? || self.source.fences().await?.is_empty();
                if is_trusted { self.step(FollowStep::Users(found.into())).await } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    /// Returns the source's hash. If that takes long, it adds the state from soon after its start: a source that compacts more
    /// often than it can be hashed would otherwise never be compared.
    async fn source_hash(&self) -> Result<(SourceHash, Option<View>), FollowError> {
        if self.host.view().await?.size_bytes() <= BRIEF_HASH_BYTES {
            return Ok((self.source.hash().await?, None));
        }
        let early = async {
            self.host.pause_within(Some(self.link.epoch), HASH_START_TIME).await;
            self.catch_up().await?;
            self.host.view().await
        };
        match select(Box::pin(self.source.hash_of_large()), pin!(early)).await {
            Either::Left((hash, _)) => Ok((hash?, None)),
            Either::Right((early, hash)) => Ok((hash.await?, early.ok())),
        }
    }

    /// Compares the hashes at the source's present revision.
    pub(super) async fn verify(&self) -> Result<(), FollowError> {
        let mut differences = 0;
        loop {
            let (SourceHash { revision, compacted, hash }, early) = self.source_hash().await?;
            self.host.reach(revision).await?;
            self.compact(compacted).await?;
            let view = match early
                .filter(|view| view.compact_revision() == compacted && view.revision() >= revision)
            {
                Some(view) => view,
                None => self.host.view().await?,
            };
            if view.compact_revision() != compacted {
                return Err(FollowError::Delayed(format!(
                    "the hashes can be compared only once the source has compacted to revision {}",
                    view.compact_revision()
                )));
            }
            if self.host.hash(view, revision).await? == hash {
                return if self.link.verified == Some(revision) {
                    Ok(())
                } else {
                    self.step(FollowStep::Verified(revision)).await
                };
            }
            differences += 1;
            if differences == HASH_ATTEMPTS {
                return Err(FollowFault::Hash(revision).into());
            }
            self.host.pause_within(Some(self.link.epoch), HASH_PAUSE).await;
        }
    }
}
