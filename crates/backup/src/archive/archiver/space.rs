//! Keeps an archive within its budget. The tasks that write ask for room, and the auditor makes it.

use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use kuberaft_types::ClusterId;

use super::{Archive, ArchiverError, READ_ATTEMPTS};
use crate::archive::catalog::{Catalog, Item};
use crate::archive::object::LogObject;
use crate::archive::plan::budget::{
    BaseEstimate, BaseOverflows, Occupancy, SpaceDemand, SpaceLimits, allocated,
};
use crate::archive::plan::route::Route;
use crate::archive::ports::{ArchiveStore, StoreFailure};
use crate::archive::reader::ArchiveReader;
use crate::names::{Backup, sort};

/// What the tasks tell each other about space. Without a budget, none of it is used.
#[derive(Default)]
pub(super) struct SpaceLedger {
    /// As the last audit has measured them.
    pub(super) limits: Cell<Option<SpaceLimits>>,
    /// The last listing after which the auditor has made what room it can.
    pub(super) done: Cell<u64>,
    /// What the follower may upload before it waits for an audit.
    allowance_bytes: Cell<u64>,
    /// What was left of the capacity after the last audit.
    room_bytes: Cell<Option<u64>>,
    /// The object that the follower waits with.
    upload_bytes: Cell<u64>,
    /// An audit has made what room it can for that object.
    is_upload_audited: Cell<bool>,
    reservation: RefCell<Option<BaseReservation>>,
}

/// The room for a base that is about to be taken, or is being written.
struct BaseReservation {
    estimate: BaseEstimate,
    /// The backups before it. Once a listing shows another, the base counts by its real size, and must not count twice.
    earlier: BTreeSet<Item>,
}

fn backups(catalog: &Catalog) -> impl Iterator<Item = &Item> {
    catalog.items.keys().take_while(|item| matches!(item, Item::Base(_)))
}

impl SpaceLedger {
    pub(super) fn demand(&self, catalog: &Catalog) -> SpaceDemand {
        let reservation = self.reservation.borrow();
        let open =
            reservation.as_ref().filter(|open| backups(catalog).all(|item| open.earlier.contains(item)));
        SpaceDemand { upload_bytes: self.upload_bytes.get(), base: open.map_or_default(|open| open.estimate) }
    }

    /// Lets the tasks that wait for `listing` go on, with the room that there is.
    pub(super) fn grant(&self, occupancy: &Occupancy<'_>, listing: u64) {
        let limits = occupancy.limits;
        let held_bytes = occupancy.held_bytes();
        let base_bytes = self.demand(occupancy.own).base.most_bytes;
        let unclaimed_bytes = limits.budget_bytes.saturating_sub(held_bytes).saturating_sub(base_bytes);
        // If nothing more can go, an audit before each upload would only delay the log.
        let allowance_bytes = unclaimed_bytes.max(limits.headroom_bytes());
        let room_bytes = limits.capacity_bytes.saturating_sub(held_bytes);
        self.allowance_bytes.set(allowance_bytes.min(room_bytes.saturating_sub(base_bytes)));
        self.room_bytes.set(Some(room_bytes));
        self.done.set(listing);
    }

    pub(super) fn release_base(&self) {
        self.reservation.take();
    }

    /// Returns what is known if a base that begins now fills the store.
    pub(super) fn overflowed(&self, earlier: BaseOverflows) -> BaseOverflows {
        BaseOverflows { count: earlier.count + 1, room_bytes: self.room_bytes.get().unwrap_or(0) }
    }
}

impl Archive<'_> {
    /// Waits until the auditor has made room for a log object, as far as it can.
    pub(super) async fn make_room_for_upload(&self, length_bytes: u64) {
        if self.archiver.schedule.bytes_max.is_none() {
            return;
        }
        let space = &self.space;
        let bytes = allocated(length_bytes);
        let fits = || bytes <= space.allowance_bytes.get();
        if fits() {
            return;
        }
        space.upload_bytes.set(bytes);
        // Not for each retry, or a store that keeps failing would be listed without a pause.
        if !space.is_upload_audited.get() {
            self.audited(&space.done).await;
            space.is_upload_audited.set(true);
        }
        // A backlog must not take the room of a base that is being written: only that base lets anything go, so the volume would
        // stay full. The members keep their log meanwhile.
        let is_base_under_way = || space.reservation.borrow().is_some();
        if !fits() && is_base_under_way() {
            self.archiver.until(|| fits() || !is_base_under_way()).await;
            self.audited(&space.done).await;
        }
    }

    /// Counts an upload that has succeeded against the room that the last audit has left.
    pub(super) fn count_upload(&self, length_bytes: u64) {
        let space = &self.space;
        space.upload_bytes.set(0);
        space.is_upload_audited.set(false);
        space.allowance_bytes.update(|allowance| allowance.saturating_sub(allocated(length_bytes)));
        // Early enough that the log usually does not have to wait.
        if space.limits.get().is_some_and(|limits| space.allowance_bytes.get() < limits.headroom_bytes() / 2)
        {
            self.wants_audit.set(true);
        }
    }

    /// Asks for room for an upload that has failed: something else may have filled the volume since the last audit.
    pub(super) fn retry_upload(&self) {
        self.space.allowance_bytes.set(0);
    }

    /// Waits until the auditor has made room for a base, which stays reserved until [`SpaceLedger::release_base`].
    ///
    /// # Errors
    /// It cannot fit. An attempt would only take the space that the log needs.
    pub(super) async fn make_room_for_base(
        &self,
        newest: Option<&Route>,
        overflows: BaseOverflows,
    ) -> Result<(), ArchiverError> {
        if self.archiver.schedule.bytes_max.is_none() {
            return Ok(());
        }
        let reported_bytes = self.archiver.source.state_bytes(self.member.get()).await;
        let estimate = BaseEstimate::new(&self.reader.catalog(), newest, reported_bytes, overflows);
        let earlier = backups(&self.reader.catalog()).cloned().collect();
        self.space.reservation.replace(Some(BaseReservation { estimate, earlier }));
        // The audit may take long, and the log must not use up the room until then.
        self.space.allowance_bytes.update(|allowance| allowance.saturating_sub(estimate.most_bytes));
        self.audited(&self.space.done).await;
        if let Some(free_bytes) = self.space.room_bytes.get().filter(|room| *room < estimate.least_bytes) {
            return Err(ArchiverError::NoRoomForBase { needed_bytes: estimate.least_bytes, free_bytes });
        }
        Ok(())
    }
}

/// The files of other clusters in the same store.
#[derive(Default)]
pub(super) struct OtherClusters<'a> {
    /// The oldest first.
    pub(super) readers: Vec<ArchiveReader<'a>>,
    /// The backups and log folders that the store had when they were listed.
    listed: Option<BTreeSet<String>>,
}

impl<'a> OtherClusters<'a> {
    /// Lists their logs again only if their backups have changed: a log may be long, and usually nobody writes it any more.
    pub(super) async fn refresh(
        &mut self,
        store: &'a dyn ArchiveStore,
        own: ClusterId,
    ) -> Result<(), StoreFailure> {
        let files = store.list(String::new()).await?;
        let mut backups: Vec<Backup> = files.iter().filter_map(|file| Backup::new(&file.name, 0)).collect();
        backups.retain(|backup| !backup.is_of(own));
        sort(&mut backups);
        // A log without a backup is what an archiver leaves that is killed while it removes a cluster.
        let folders = store.folders(LogObject::ROOT.to_owned()).await?;
        let mut logged: Vec<ClusterId> =
            folders.iter().filter_map(|name| LogObject::cluster_of(name)).collect();
        logged.retain(|cluster_id| *cluster_id != own);

        let names = backups.iter().map(|backup| backup.name.clone());
        let listed = names.chain(logged.iter().copied().map(LogObject::folder)).collect();
        if self.listed.as_ref() == Some(&listed) {
            return Ok(());
        }
        // By the position of each cluster's newest backup, oldest first, after the clusters that have none.
        let mut ranks: BTreeMap<ClusterId, usize> =
            logged.into_iter().map(|cluster_id| (cluster_id, 0)).collect();
        ranks.extend(backups.iter().rev().map(Backup::cluster_id).zip(1..));
        let mut clusters: Vec<ClusterId> = ranks.keys().copied().collect();
        clusters.sort_by_key(|cluster_id| ranks[cluster_id]);
        *self = Self::default();
        for cluster_id in clusters {
            let reader = ArchiveReader::new(store, cluster_id, READ_ATTEMPTS);
            reader.list().await?;
            self.readers.push(reader);
        }
        self.listed = Some(listed);
        Ok(())
    }

    /// Makes the next [`Self::refresh`] list everything.
    pub(super) fn invalidate(&mut self) {
        self.listed = None;
    }

    /// Runs `judge` on what the store holds now.
    pub(super) fn with_occupancy<T>(
        &self,
        own: &ArchiveReader<'_>,
        limits: SpaceLimits,
        judge: impl FnOnce(&Occupancy<'_>) -> T,
    ) -> T {
        let catalogs: Vec<Ref<'_, Catalog>> = self.readers.iter().map(ArchiveReader::catalog).collect();
        let others = catalogs.iter().map(|catalog| &**catalog).collect();
        judge(&Occupancy { limits, own: &own.catalog(), others })
    }
}
