//! Measures the archive at the store: lists it, reads files back, and removes what has expired.
//!
//! It runs on a timer and writes nothing, so it also works while the store is full.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kuberaft_types::internal::Backoff;

use super::{Archive, Archiver, ArchiverError, ArchiverEvent, CurrentArchive, first, for_each_archive};
use crate::archive::bugs::ArchiveBug;
use crate::archive::catalog::{Catalog, Item};
use crate::archive::plan::expiry::{KeptPeriod, may_be_base, superseded};
use crate::archive::plan::route::{Evidence, Route, Router};
use crate::archive::plan::upkeep::to_scrub;
use crate::archive::ports::{StoreFailure, StoreFailureKind};
use crate::archive::reader::PARALLEL_REQUESTS;

/// Audits are this many upload intervals apart, or one for each page of a long listing.
const INTERVALS_MIN: u32 = 4;
const LISTING_PAGE: usize = 1_000;
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// Read again for each upload interval, to find damage that a listing does not show: about 1 GiB a day by default.
const SCRUB_BYTES: u64 = 64 << 10;

pub(super) async fn run<'a>(archiver: Archiver<'a>, current: &CurrentArchive<'a>) -> Infallible {
    for_each_archive(archiver, current, async |archive| {
        Auditor { archive, scrub_credit_bytes: 0, cannot_remove: false }.run().await
    })
    .await
}

struct Auditor<'a, 'r> {
    archive: &'r Archive<'a>,
    scrub_credit_bytes: u64,
    /// The store has refused to remove something.
    cannot_remove: bool,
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
            if archive.audit_done.get() < archive.reader.listings_begun() {
                // Other tasks may be waiting for it.
                pause = pause.min(Backoff::OUTAGE.first().saturating_mul(pages.max(1)));
            }
            first(clock.sleep(pause), archive.archiver.until(|| archive.wants_audit.get())).await;
        }
    }

    async fn audit(&mut self) -> Result<(), ArchiverError> {
        let Archive { reader, archiver, .. } = self.archive;
        let vanished = reader.list().await?;
        let trusts_uploads = ArchiveBug::TrustsUploads.is(archiver.bug);
        if !trusts_uploads {
            self.report_lost(&vanished);
            reader.forget(&vanished);
        }
        self.archive.listing_done.set(reader.listings_begun());
        self.verified(|catalog| Router::new(catalog, Evidence::Listed).furthest(catalog.objects()), false)
            .await?;
        self.archive.publish();
        self.archive.audit_done.set(reader.listings_begun());
        // A store that refuses to delete must not keep damage from being found.
        let pruned = self.prune().await.map_err(ArchiverError::Prune);
        if !trusts_uploads {
            let items = to_scrub(&reader.catalog(), &mut self.scrub_credit_bytes);
            reader.verify_all(items).await?;
        }
        pruned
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

    /// Returns what `plan` gives once all files of it have been read, `anew` or at some time.
    async fn verified(
        &self,
        plan: impl Fn(&Catalog) -> Option<Route>,
        anew: bool,
    ) -> Result<Option<Route>, StoreFailure> {
        let reader = &self.archive.reader;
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

    async fn prune(&mut self) -> Result<(), StoreFailure> {
        let Archive { reader, archiver, has_new_base, .. } = self.archive;
        let heartbeats = superseded(&reader.catalog());
        let Some(kept) = self.kept_period() else {
            // Credentials that cannot delete are enough to keep everything.
            if let Err(failure) = self.remove(heartbeats).await
                && !std::mem::replace(&mut self.cannot_remove, true)
            {
                (archiver.report)(ArchiverEvent::HeartbeatsStay(&failure));
            }
            return Ok(());
        };
        if !has_new_base.take() && ArchiveBug::PrunesAfterBase.is(archiver.bug) {
            return Ok(());
        }
        let plan = |catalog: &Catalog| kept.first_route(catalog);
        let expired =
            |route: Option<Route>| route.map_or_default(|route| kept.expired(&reader.catalog(), &route));
        let mut items = expired(reader.confirmed(plan).await?);
        if !items.is_empty() {
            // What goes is the only way around the base that stays, so that is read once more. Not for each retry, though.
            items = expired(self.verified(plan, !self.cannot_remove).await?);
        }
        let removed = self.remove(items).await.and(self.remove(heartbeats).await);
        self.cannot_remove = removed.is_err();
        removed
    }

    /// Removes files in their order, up to the first failure.
    async fn remove(&self, items: Vec<Item>) -> Result<(), StoreFailure> {
        let reader = &self.archive.reader;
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
