//! Measures the archive at the store: lists it, reads files back, and removes what has expired or does not fit.
//!
//! It runs on a timer and writes nothing, so it also works while the store is full.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kuberaft_types::internal::Backoff;

use super::space::OtherClusters;
use super::{Archive, Archiver, ArchiverError, ArchiverEvent, CurrentArchive, first, for_each_archive};
use crate::archive::bugs::ArchiveBug;
use crate::archive::catalog::{Catalog, Item};
use crate::archive::plan::budget::{Eviction, SpaceLimits, held_by, renewal_bytes};
use crate::archive::plan::expiry::{KeptPeriod, may_be_base, preceding, superseded};
use crate::archive::plan::route::{Evidence, Route, Router};
use crate::archive::plan::upkeep::{to_scrub, window};
use crate::archive::ports::{StoreFailure, StoreFailureKind};
use crate::archive::reader::{ArchiveReader, PARALLEL_REQUESTS};

/// Audits are this many upload intervals apart, or one for each page of a long listing.
const INTERVALS_MIN: u32 = 4;
const LISTING_PAGE: usize = 1_000;
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// Read again for each upload interval, to find damage that a listing does not show: about 1 GiB a day by default.
const SCRUB_BYTES: u64 = 64 << 10;
/// Evictions in one audit. Each frees all that one cluster has to give, unless it finds damage.
const EVICTIONS_MAX: usize = 64;

pub(super) async fn run<'a>(archiver: Archiver<'a>, current: &CurrentArchive<'a>) -> Infallible {
    for_each_archive(archiver, current, async |archive| {
        let others = OtherClusters::default();
        Auditor {
            archive,
            scrub_credit_bytes: 0,
            cannot_remove: false,
            keeps_heartbeats: false,
            others,
            was_tight: false,
        }
        .run()
        .await
    })
    .await
}

struct Auditor<'a, 'r> {
    archive: &'r Archive<'a>,
    scrub_credit_bytes: u64,
    /// The store has refused to remove something.
    cannot_remove: bool,
    /// It has refused to remove a heartbeat, and that was reported.
    keeps_heartbeats: bool,
    /// Listed only under a budget.
    others: OtherClusters<'a>,
    /// The archive has been so near its budget that a second archiver may remove states for space.
    was_tight: bool,
}

impl Auditor<'_, '_> {
    async fn run(mut self) -> Infallible {
        let archive = self.archive;
        let Archiver { clock, schedule, report, .. } = archive.archiver;
        loop {
            archive.wants_audit.set(false);
            let pages =
                u32::try_from(archive.reader.catalog().items.len() / LISTING_PAGE).unwrap_or(u32::MAX);
            let intervals = pages.max(INTERVALS_MIN);
            self.scrub_credit_bytes += SCRUB_BYTES * u64::from(intervals);
            let mut pause = schedule.interval.saturating_mul(intervals).min(PAUSE_MAX);
            if let Err(error) = self.audit().await {
                report(ArchiverEvent::Retrying(&error));
            }
            archive.publish();
            // After a failure, the writers go on without the room: a store that cannot be listed may still take the log.
            archive.space.done.set(archive.reader.listings_begun());
            if archive.audit_done.get() < archive.reader.listings_begun() {
                // Other tasks may be waiting for it.
                pause = pause.min(Backoff::OUTAGE.first().saturating_mul(pages.max(1)));
            }
            first(clock.sleep(pause), archive.archiver.until(|| archive.wants_audit.get())).await;
        }
    }

    async fn audit(&mut self) -> Result<(), ArchiverError> {
        let Archive { reader, archiver, .. } = self.archive;
        // Before the listing, so that a file which is written in between counts as room rather than as a shortage. If the
        // file system does not tell, the configured size is the only limit.
        let free_bytes = match archiver.schedule.bytes_max {
            Some(_) => reader.store.free_bytes().await.ok().flatten(),
            None => None,
        };
        let vanished = reader.list().await?;
        let trusts_uploads = ArchiveBug::TrustsUploads.is(archiver.bug);
        if !trusts_uploads {
            self.report_lost(&vanished);
            reader.forget(&vanished);
        }
        let measured = self.measure(free_bytes).await;
        self.archive.listing_done.set(reader.listings_begun());
        verified(reader, |catalog| Router::new(catalog, Evidence::Listed).furthest(catalog.objects()), false)
            .await?;
        self.archive.publish();
        self.archive.audit_done.set(reader.listings_begun());
        // A store that refuses to delete must not keep damage from being found.
        let pruned = self.prune().await.map_err(ArchiverError::Prune);
        // After retention, so that nothing goes early which the expired files make room for.
        let fitted = self.fit().await;
        if !trusts_uploads {
            let items = to_scrub(&reader.catalog(), &mut self.scrub_credit_bytes);
            reader.verify_all(items).await?;
        }
        pruned.and(measured.map_err(ArchiverError::Store)).and(fitted)
    }

    /// Finds the limits of the store, if there is a budget.
    async fn measure(&mut self, free_bytes: Option<u64>) -> Result<(), StoreFailure> {
        let Archive { reader, archiver, space, .. } = self.archive;
        let Some(bytes_max) = archiver.schedule.bytes_max else { return Ok(()) };
        let own_bytes = held_by(&reader.catalog());
        // If another cluster's files cannot be listed, this one still has to keep to its budget.
        let refreshed = self.others.refresh(reader.store, reader.cluster_id).await;
        let other_bytes = self.others.readers.iter().map(|other| held_by(&other.catalog()));
        let limits =
            SpaceLimits::new(bytes_max, other_bytes.fold(own_bytes, u64::saturating_add), free_bytes);
        space.limits.set(Some(limits));
        self.was_tight |= self.others.with_occupancy(reader, limits, |occupancy| {
            // Without a shortage, the writers need not wait until the newest state is read back.
            if occupancy.has_room_for(space.demand(occupancy.own)) {
                space.grant(occupancy, reader.listings_begun());
            }
            occupancy.is_tight()
        });
        refreshed
    }

    /// Removes the oldest states until the writes that wait fit in the budget, or nothing more may go.
    async fn fit(&mut self) -> Result<(), ArchiverError> {
        let Archive { reader, archiver, space, .. } = self.archive;
        let Some(limits) = space.limits.get() else { return Ok(()) };
        let mut evicted = Ok(());
        for _ in 0..EVICTIONS_MAX {
            let next = self.others.with_occupancy(reader, limits, |occupancy| {
                occupancy.next_eviction(space.demand(occupancy.own), archiver.clock.wall())
            });
            let Some(eviction) = next else { break };
            evicted = self.evict(eviction, limits.budget_bytes).await;
            if evicted.is_err() {
                break;
            }
        }
        self.others
            .with_occupancy(reader, limits, |occupancy| space.grant(occupancy, reader.listings_begun()));
        evicted.map_err(ArchiverError::Prune)?;
        // Reported while the log still has room, so that somebody can add space before the archive falls behind.
        match renewal_bytes(&reader.catalog()) {
            Some(needed_bytes) if needed_bytes > limits.budget_bytes => {
                Err(ArchiverError::BudgetTooSmall { needed_bytes, budget_bytes: limits.budget_bytes })
            }
            _ => Ok(()),
        }
    }

    /// Removes the files of `eviction`, unless the state that is to stay proves unusable.
    async fn evict(&mut self, eviction: Eviction, budget_bytes: u64) -> Result<(), StoreFailure> {
        let Archive { reader: own, archiver, .. } = self.archive;
        let Eviction { other, first, items } = eviction;
        if other.is_some() {
            // The catalog forgets them even if they cannot be removed.
            self.others.invalidate();
        }
        let reader = other.map_or(own, |at| &self.others.readers[at]);
        // Without a backup, they are the remains of an eviction that was interrupted, and no state goes.
        let loses_states = items.iter().any(|item| matches!(item, Item::Base(_)));
        if let Some(first) = &first {
            let plan = |catalog: &Catalog| {
                let route = Router::new(catalog, Evidence::Listed).route(first.timeline, first.end());
                route.filter(|route| route.base == first.base)
            };
            // As in retention, what goes is the only way around the base that stays.
            if verified(reader, plan, loses_states && !self.cannot_remove).await?.is_none() {
                return Ok(());
            }
        }
        let removed = self.remove(reader, items).await;
        self.cannot_remove = removed.is_err();
        removed?;
        if other.is_some() {
            let is_gone = reader.catalog().items.is_empty();
            let cluster_id = reader.cluster_id;
            (archiver.report)(ArchiverEvent::OtherClusterEvicted { cluster_id, is_gone, budget_bytes });
        } else if let Some(first) = first.filter(|_| loses_states) {
            // The window is more exact, but after a restart it reaches back only as far as the files were read.
            let window = window(&own.catalog(), archiver.clock.wall());
            let from_first = window.filter(|window| window.first_revision == first.base.about.revision);
            let from = from_first.map_or(first.base.taken(), |window| window.from);
            (archiver.report)(ArchiverEvent::Shortened { from, budget_bytes });
        }
        Ok(())
    }

    fn kept_period(&self) -> Option<KeptPeriod> {
        let Archiver { clock, schedule, bug, .. } = self.archive.archiver;
        let own_now = clock.wall();
        let cluster_now =
            if ArchiveBug::PrunesByOwnClock.is(bug) { own_now } else { self.archive.cluster_now.get() };
        Some(KeptPeriod { keep_for: schedule.keep_for?, own_now, cluster_now })
    }

    /// Reports the files that have vanished, unless another archiver with the same settings may have removed them.
    fn report_lost(&self, vanished: &[Item]) {
        let Archive { reader, archiver, .. } = self.archive;
        let mut lost: BTreeSet<&Item> = vanished
            .iter()
            .filter(|item| !matches!(item, Item::Log(object) if object.is_heartbeat()))
            .collect();
        let catalog = reader.catalog();
        // That archiver may have heard from the cluster more recently.
        let kept = self
            .kept_period()
            .map(|kept| KeptPeriod { cluster_now: kept.own_now.max(kept.cluster_now), ..kept });
        if let Some(kept) = kept.filter(|_| !lost.is_empty())
            && let Some(route) = kept.first_route(&catalog)
        {
            for item in kept.expired(&catalog, &route) {
                lost.remove(&item);
            }
        }
        if self.was_tight && !lost.is_empty() {
            // An eviction leaves nothing before the first base that it keeps.
            let router = Router::new(&catalog, Evidence::Listed);
            let mut router = router.with_bases(|base| !lost.contains(&base.item()));
            let first =
                catalog.objects().iter().find_map(|object| router.route(object.timeline.number, object.last));
            for item in first.map_or_default(|first| preceding(&catalog, &first)) {
                lost.remove(&item);
            }
        }
        // `snapshot save --keep` removes backups that the log does not build on, and a damaged file was reported already.
        lost.retain(|item| !matches!(item, Item::Base(name) if !may_be_base(&catalog, name)));
        lost.retain(|item| {
            catalog.failure(item).is_none_or(|failure| failure.kind == StoreFailureKind::Missing)
        });
        if let Some(first) = lost.first() {
            (archiver.report)(ArchiverEvent::Lost {
                first: &archiver.store.display(&reader.path(first)),
                count: lost.len(),
            });
        }
        for item in lost {
            self.archive.replace_if_newest(item);
        }
    }

    async fn prune(&mut self) -> Result<(), StoreFailure> {
        let Archive { reader, archiver, has_new_base, .. } = self.archive;
        // Heartbeats are tiny, and go while they are young. A bucket with a retention lock refuses that, and so do credentials
        // that cannot delete, which are enough to keep everything.
        let heartbeats = superseded(&reader.catalog());
        if let Err(failure) = self.remove(reader, heartbeats).await
            && !std::mem::replace(&mut self.keeps_heartbeats, true)
        {
            (archiver.report)(ArchiverEvent::HeartbeatsStay(&failure));
        }
        let Some(kept) = self.kept_period() else { return Ok(()) };
        if !has_new_base.take() && ArchiveBug::PrunesAfterBase.is(archiver.bug) {
            return Ok(());
        }
        let plan = |catalog: &Catalog| kept.first_route(catalog);
        let expired =
            |route: Option<Route>| route.map_or_default(|route| kept.expired(&reader.catalog(), &route));
        let mut items = expired(reader.confirmed(plan).await?);
        if !items.is_empty() {
            // What goes is the only way around the base that stays, so that is read once more. Not for each retry, though.
            items = expired(verified(reader, plan, !self.cannot_remove).await?);
        }
        let removed = self.remove(reader, items).await;
        self.cannot_remove = removed.is_err();
        removed
    }

    /// Removes files in their order, up to the first failure.
    async fn remove(&self, reader: &ArchiveReader<'_>, items: Vec<Item>) -> Result<(), StoreFailure> {
        // No window may count on them from here on. The next listing brings back those that stay.
        reader.forget(&items);
        if !items.is_empty() {
            self.archive.publish();
        }
        let mut removing = stream::iter(&items)
            .map(|item| reader.store.remove(reader.path(item)))
            .buffered(PARALLEL_REQUESTS);
        while let Some(removed) = removing.next().await {
            removed?;
        }
        Ok(())
    }
}

/// Returns what `plan` gives once all files of it have been read, `anew` or at some time.
async fn verified(
    reader: &ArchiveReader<'_>,
    plan: impl Fn(&Catalog) -> Option<Route>,
    anew: bool,
) -> Result<Option<Route>, StoreFailure> {
    while let Some(route) = reader.confirmed(&plan).await? {
        let unread = route.items().filter(|item| anew || !reader.catalog().is_sound(item)).collect();
        reader.verify_all(unread).await?;
        let catalog = reader.catalog();
        if route.items().all(|item| catalog.is_sound(&item))
            && catalog.base(&route.base.name) == Some(&route.base)
        {
            return Ok(Some(route));
        }
    }
    Ok(None)
}
