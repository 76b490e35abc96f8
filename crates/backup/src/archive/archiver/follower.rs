//! Reads the log from a member, and uploads it.
//!
//! It works in rounds. Each asks where the log ends, opens a stream at the last entry that it has, compares that entry, reads up
//! to the end and uploads. It then goes on reading until the next round, so that it has as much as possible if the cluster is lost.
//! A round needs new connections: an open stream may deliver what a member sent long ago, before its volume was put back.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::ArchivePage;
use kuberaft_types::internal::Backoff;
use kuberaft_types::{LogIndex, Revision};

use super::{Archive, Archiver, ArchiverError, ArchiverEvent, CurrentArchive, StopError, first, unless};
use crate::archive::bugs::ArchiveBug;
use crate::archive::catalog::Item;
use crate::archive::entry_id::EntryId;
use crate::archive::object::{LogObject, Timeline, entry_at};
use crate::archive::plan::cutter::{Barrier, Cutter};
use crate::archive::plan::target::{is_shared, unreadable_newer};
use crate::archive::plan::upkeep::not_before;
use crate::archive::ports::{LogEnd, MemberPages};
use crate::archive::reader::unless_unavailable;

/// Attempts to find missing entries, in addition to one for each endpoint. An endpoint may be a load balancer.
const GAP_ATTEMPTS: usize = 12;
/// A member that has applied an entry streams it within this time, unless its disk hangs.
const ENTRY_PATIENCE: Duration = Duration::from_secs(10);
/// After a stop: the time for one member, which also covers an election, and for all but the last upload.
const STOP_ATTEMPT: Duration = Duration::from_secs(3);
const STOP_PATIENCE: Duration = Duration::from_secs(10);
/// The last upload. The sum stays below the 30 s that Kubernetes grants by default, so that the error is seen.
const STOP_UPLOAD: Duration = Duration::from_secs(15);

/// A stream that has reached the end of the log, and the barrier behind which it did.
type CaughtUp = (MemberPages, Barrier);

/// Chooses the member and the cluster. It may be cancelled at any `await`, and loses nothing that it has received.
pub(super) struct Follower<'a, 'c> {
    archiver: Archiver<'a>,
    current: &'c CurrentArchive<'a>,
    member: usize,
    log: Option<FollowedLog<'a>>,
}

impl<'a, 'c> Follower<'a, 'c> {
    pub(super) fn new(archiver: Archiver<'a>, current: &'c CurrentArchive<'a>) -> Self {
        Self { archiver, current, member: 0, log: None }
    }

    pub(super) async fn run(&mut self) -> Infallible {
        loop {
            let Err(error) = self.follow().await;
            // What was received is saved although its source has failed: the whole cluster may be gone.
            let uploaded = if matches!(error, ArchiverError::Store(_)) { Ok(()) } else { self.flush().await };
            for error in [Some(error), uploaded.err()].iter().flatten() {
                (self.archiver.report)(ArchiverEvent::Retrying(error));
            }
            self.next_member();
            self.archiver.clock.sleep(Backoff::REQUEST.first()).await;
        }
    }

    fn next_member(&mut self) {
        self.member = (self.member + 1) % self.archiver.source.members();
    }

    async fn follow(&mut self) -> Result<Infallible, ArchiverError> {
        loop {
            let (pages, barrier) = self.round().await?;
            self.log.as_mut().expect("a round has a log").read_on(pages, &barrier).await?;
            if barrier.clocks_disagree() {
                self.next_member();
            }
        }
    }

    async fn flush(&mut self) -> Result<(), ArchiverError> {
        match &mut self.log {
            Some(log) => log.flush().await,
            None => Ok(()),
        }
    }

    async fn round(&mut self) -> Result<CaughtUp, ArchiverError> {
        loop {
            // Only what was in the store before the barrier must be within the log that the member reports.
            let furthest = self.log.as_ref().map(FollowedLog::begin_round);
            let asked = self.archiver.now();
            let end = self.archiver.source.end(self.member).await.map_err(ArchiverError::Member)?;
            let took = self.archiver.clock.elapsed().saturating_sub(asked.elapsed);
            let barrier = Barrier { asked, took, member: end.clock.unwrap_or(asked.wall) };
            let Some(log) = self.log.as_mut().filter(|log| log.archive.reader.cluster_id == end.cluster_id)
            else {
                self.flush().await?;
                self.log = None;
                let archive = Rc::new(Archive::new(self.archiver, end.cluster_id));
                archive.cluster_now.set(barrier.member);
                self.current.replace(Some(Rc::clone(&archive)));
                self.log = Some(FollowedLog::resume(archive, end).await?);
                continue;
            };
            log.archive.member.set(self.member);
            log.archive.cluster_now.set(barrier.member);
            if let Some(pages) = log.catch_up(end, furthest.unwrap_or_default(), &barrier).await? {
                return Ok((pages, barrier));
            }
        }
    }

    /// Stores all that the cluster has acknowledged by now, from whichever member responds.
    pub(super) async fn finish(&mut self) -> Result<(), StopError> {
        let Archiver { clock, source, bug, .. } = self.archiver;
        let began = clock.elapsed();
        let passed = || clock.elapsed().saturating_sub(began);
        let deadline = || clock.sleep(STOP_PATIENCE.saturating_sub(passed()));
        for attempts in 1.. {
            let error = match unless(self.last_round(), deadline()).await {
                Some(Ok(())) => break,
                Some(Err(error)) => error,
                None => ArchiverError::Late(STOP_PATIENCE),
            };
            if passed() >= STOP_PATIENCE || (attempts >= source.members() && passed() >= STOP_ATTEMPT) {
                let flushed = unless(self.flush(), clock.sleep(STOP_UPLOAD)).await;
                let error = flushed.unwrap_or(Err(ArchiverError::Late(STOP_UPLOAD))).err().unwrap_or(error);
                return if ArchiveBug::StopsSilently.is(bug) {
                    Ok(())
                } else {
                    Err(StopError::NotCaughtUp(error))
                };
            }
            self.next_member();
            clock.sleep(Backoff::ENDPOINTS.first()).await;
        }
        let archive = Rc::clone(&self.log.as_ref().ok_or(StopError::NoBase)?.archive);
        let is_restorable = async || archive.route().await.is_ok_and(|route| route.is_some());
        // If that round has brought entries, this one adds the heartbeat that says how far they reach.
        unless(self.round(), first(clock.sleep(STOP_ATTEMPT), deadline())).await;
        // A restore refuses to pass over a damaged backup, until a heartbeat shows that the log is no older.
        let is_in_doubt = || {
            let unreadable =
                |(_, end)| unreadable_newer(&archive.reader.catalog(), end, WallTime(0)).is_some();
            archive.stored.get().is_some_and(unreadable)
        };
        let settling = async {
            archive.audited(&archive.audit_done).await;
            // The audit may have found files of another history, which only a member can tell.
            drop(self.round().await);
            // The other tasks still run, so a base that is under way may yet complete.
            while !is_restorable().await || is_in_doubt() {
                clock.sleep(Backoff::REQUEST.first()).await;
                drop(self.round().await);
            }
        };
        unless(settling, deadline()).await;
        if unless(is_restorable(), clock.sleep(STOP_ATTEMPT)).await == Some(true) {
            Ok(())
        } else {
            Err(StopError::NoBase)
        }
    }

    /// Runs a round, unless the member does not respond at once. One that hangs would use up the time for the others.
    async fn last_round(&mut self) -> Result<(), ArchiverError> {
        let responded =
            unless(self.archiver.source.end(self.member), self.archiver.clock.sleep(STOP_ATTEMPT)).await;
        responded.ok_or(ArchiverError::Late(STOP_ATTEMPT))?.map_err(ArchiverError::Member)?;
        self.round().await.map(drop)
    }
}

/// The log of one cluster.
struct FollowedLog<'a> {
    archive: Rc<Archive<'a>>,
    cutter: Cutter,
    /// Members in a row that no longer had the next entry.
    gap_attempts: usize,
}

impl<'a> FollowedLog<'a> {
    /// Continues after the last object of the store, or else after its last backup, or else at the end of the log.
    async fn resume(archive: Rc<Archive<'a>>, end: LogEnd) -> Result<Self, ArchiverError> {
        archive.audited(&archive.listing_done).await;
        let last = archive.reader.catalog().objects().last().copied();
        let base = archive.reader.catalog().bases().last().map(|base| (base.id, base.about.revision));
        let (mut id, revision) = last
            .map(|last| (last.last, last.revision))
            .or(base)
            .unwrap_or((EntryId::unknown(end.index), Revision(0)));
        if let Some(last) = last.filter(LogObject::is_format_1) {
            let pages = archive.reader.fetch(last).await;
            unless_unavailable(pages.map(|pages| id = entry_at(&pages, id.index).unwrap_or(id)))?;
        }
        Ok(Self::begin(archive, last.map_or(Timeline::FIRST, |last| last.timeline), id, revision))
    }

    fn begin(archive: Rc<Archive<'a>>, timeline: Timeline, last: EntryId, revision: Revision) -> Self {
        let cluster_id = archive.reader.cluster_id;
        (archive.archiver.report)(ArchiverEvent::Archiving {
            cluster_id,
            timeline: timeline.number,
            next: last.index.next(),
        });
        let now = archive.archiver.now();
        let mut cutter = Cutter::new(timeline, last, revision, now);
        cutter.not_before = not_before(&archive.reader.catalog(), timeline.number, last, now.wall);
        Self { archive, cutter, gap_attempts: 0 }
    }

    /// Returns the highest index that a restore would take for part of this timeline.
    fn begin_round(&self) -> LogIndex {
        self.archive.wants_round.set(false);
        self.archive.rounds_begun.update(|rounds| rounds + 1);
        let catalog = self.archive.reader.catalog();
        let number = self.cutter.timeline().number;
        let in_log = catalog.timeline(number).last().map(|last| last.last.index);
        let in_base = catalog
            .usable_bases()
            .next_back()
            .filter(|_| number == Timeline::FIRST.number)
            .map(|base| base.id.index);
        self.cutter.last().index.max(in_log.max(in_base).unwrap_or_default())
    }

    fn is_superseded(&self) -> bool {
        self.archive
            .reader
            .catalog()
            .objects()
            .last()
            .is_some_and(|last| last.timeline.number > self.cutter.timeline().number)
    }

    /// Reads and stores the log up to `end`. Returns `None` if it has changed the timeline instead.
    async fn catch_up(
        &mut self,
        end: LogEnd,
        furthest: LogIndex,
        barrier: &Barrier,
    ) -> Result<Option<MemberPages>, ArchiverError> {
        let archiver = self.archive.archiver;
        // While the store is away, no more is fetched.
        self.upload().await?;
        if self.is_superseded() {
            self.flush().await?;
            *self = Self::resume(Rc::clone(&self.archive), end).await?;
            return Ok(None);
        }
        let last = self.cutter.last();
        let compares = !ArchiveBug::SplicesHistories.is(archiver.bug);
        if furthest > end.index && compares {
            return self.branch(end).await.map(|()| None);
        }
        let (mut pages, page) = self.open(last.index).await?;
        if page.first > last.index {
            self.skip_to(page.first)?;
        } else if !EntryId::of(&page.entries[0]).matches(last) && compares {
            return self.branch(end).await.map(|()| None);
        }
        self.gap_attempts = 0;
        self.cutter.take(page, barrier, archiver.now());
        while self.cutter.last().index < end.index {
            self.upload().await?;
            let page = self.next_entries(&mut pages, self.cutter.last().index.next()).await?;
            self.take(page, barrier)?;
        }
        self.cutter.complete(barrier, archiver.now());
        self.upload().await?;
        self.archive.stored.set(Some((self.cutter.timeline().number, self.cutter.last())));
        self.archive.round_done.set(self.archive.rounds_begun.get());
        self.archive.publish();
        let clock_offset_micros = std::cmp::max_by_key(
            barrier.offset_micros(),
            std::mem::take(&mut self.cutter.leader_offset_micros),
            |offset| offset.unsigned_abs(),
        );
        (archiver.report)(ArchiverEvent::CaughtUp { member: self.archive.member.get(), clock_offset_micros });
        Ok(Some(pages))
    }

    /// Reads until the next round is due.
    async fn read_on(&mut self, mut pages: MemberPages, barrier: &Barrier) -> Result<(), ArchiverError> {
        let archive = Rc::clone(&self.archive);
        let Archiver { clock, schedule, .. } = archive.archiver;
        let due = barrier.asked.elapsed.saturating_add(schedule.interval);
        while let Some(left) = due.checked_sub(clock.elapsed()) {
            let next_round = first(clock.sleep(left), archive.archiver.until(|| archive.wants_round.get()));
            let Some(page) = unless(self.next_page(&mut pages), next_round).await else { break };
            self.take(page?, barrier)?;
            self.upload().await?;
        }
        Ok(())
    }

    /// Opens a stream, and returns its first page that has the entry `from` or begins after it.
    async fn open(&self, from: LogIndex) -> Result<(MemberPages, ArchivePage), ArchiverError> {
        let opened = self.archive.archiver.source.pages(self.archive.member.get(), from).await;
        let mut pages = opened.map_err(ArchiverError::Member)?;
        let page = self.next_entries(&mut pages, from).await?;
        if page.first < from { Err(ArchiverError::OtherLog) } else { Ok((pages, page)) }
    }

    async fn next_page(&self, pages: &mut MemberPages) -> Result<ArchivePage, ArchiverError> {
        let page = pages.next().await.ok_or(ArchiverError::OtherLog)?.map_err(ArchiverError::Member)?;
        if page.cluster_id == self.archive.reader.cluster_id {
            Ok(page)
        } else {
            Err(ArchiverError::OtherLog)
        }
    }

    /// Skips empty pages: a member can apply an entry before its own log has it.
    async fn next_entries(
        &self,
        pages: &mut MemberPages,
        from: LogIndex,
    ) -> Result<ArchivePage, ArchiverError> {
        let clock = self.archive.archiver.clock;
        let deadline = clock.elapsed() + ENTRY_PATIENCE;
        while clock.elapsed() < deadline {
            let page = self.next_page(pages).await?;
            if page.first != from || !page.entries.is_empty() {
                return Ok(page);
            }
        }
        Err(ArchiverError::Late(ENTRY_PATIENCE))
    }

    fn take(&mut self, page: ArchivePage, barrier: &Barrier) -> Result<(), ArchiverError> {
        let next = self.cutter.last().index.next();
        if page.first != next {
            return Err(if page.first > next {
                ArchiverError::EntryGone(next)
            } else {
                ArchiverError::OtherLog
            });
        }
        self.cutter.take(page, barrier, self.archive.archiver.now());
        Ok(())
    }

    /// Continues where a member's log begins, once no member is left to ask for the entries before. Even if none is missing,
    /// there is no entry to compare, so what follows needs a new base.
    fn skip_to(&mut self, first: LogIndex) -> Result<(), ArchiverError> {
        let archiver = self.archive.archiver;
        let last = self.cutter.last();
        let is_gap = first > last.index.next();
        self.gap_attempts += 1;
        let attempts = archiver.source.members() + if is_gap { GAP_ATTEMPTS } else { 0 };
        if (is_gap || last.is_known()) && self.gap_attempts < attempts {
            return Err(ArchiverError::EntryGone(if is_gap { last.index.next() } else { last.index }));
        }
        if is_gap {
            (archiver.report)(ArchiverEvent::Gap { first: last.index.next(), last: first.prev() });
        }
        self.cutter.skip_to(first.prev(), archiver.now());
        Ok(())
    }

    /// Ends this timeline, which the cluster has left, and begins the next at the end of the cluster's log.
    async fn branch(&mut self, end: LogEnd) -> Result<(), ArchiverError> {
        let archive = Rc::clone(&self.archive);
        self.flush().await?;
        // Another archiver may have begun it already.
        archive.audited(&archive.listing_done).await;
        let abandoned = self.cutter.timeline().number;
        let shared = self.shared_revision(end).await?;
        (archive.archiver.report)(ArchiverEvent::RolledBack { abandoned, shared });
        if !self.is_superseded() {
            let timeline = Timeline { number: abandoned.saturating_add(1), shared };
            archive.wants_base.set(true);
            *self = Self::begin(archive, timeline, EntryId::unknown(end.index), Revision(0));
        }
        Ok(())
    }

    /// Finds the last known entry of this timeline that the member has too, by bisection, and returns its revision.
    async fn shared_revision(&self, end: LogEnd) -> Result<Revision, ArchiverError> {
        let known: Vec<(EntryId, Revision)> = {
            let catalog = self.archive.reader.catalog();
            let number = self.cutter.timeline().number;
            let bases =
                catalog.bases().iter().filter(|base| catalog.has_entry(number, base.id) == Some(true));
            let is_ancestor = |object: &&LogObject| {
                object.timeline.number <= number
                    && is_shared(&catalog, object.timeline.number, number, object.revision)
            };
            let objects =
                catalog.objects().iter().filter(is_ancestor).map(|object| (object.last, object.revision));
            let mut known: Vec<_> = objects.chain(bases.map(|base| (base.id, base.about.revision))).collect();
            known.retain(|(id, _)| id.is_known() && id.index <= end.index);
            known.sort_unstable();
            known
        };
        let mut shared = Revision(0);
        let mut open = &known[..];
        while let Some(&(id, revision)) = open.get(open.len() / 2) {
            let found = entry_at(&[self.open(id.index).await?.1], id.index).map(|found| found.matches(id));
            if found == Some(true) {
                shared = revision;
            }
            // If the member has dropped that entry, it has dropped the earlier ones too.
            open = if found == Some(false) { &open[..open.len() / 2] } else { &open[open.len() / 2 + 1..] };
        }
        Ok(shared)
    }

    async fn flush(&mut self) -> Result<(), ArchiverError> {
        self.cutter.close(self.archive.archiver.now());
        self.upload().await
    }

    /// Uploads the complete objects, and reads each back.
    async fn upload(&mut self) -> Result<(), ArchiverError> {
        let Archive { archiver, reader, stored, space, .. } = &*self.archive;
        if let Some(limits) = space.limits.get() {
            // Space is made for whole objects, so one must not be large compared with the budget.
            self.cutter.limit_objects(limits.headroom_bytes());
        }
        while let Some((object, content)) = self.cutter.ready.front().cloned() {
            let item = Item::Log(object);
            let bytes = content.len() as u64;
            self.archive.make_room_for_upload(bytes).await;
            let put = archiver.store.put(reader.path(&item), content).await;
            let file = put.inspect_err(|_| self.archive.retry_upload())?;
            self.archive.count_upload(bytes);
            self.cutter.ready.pop_front();
            reader.add(item.clone(), &file);
            stored.set(Some((object.timeline.number, object.last)));
            (archiver.report)(ArchiverEvent::Stored { last: object.last.index, bytes });
            if !object.is_heartbeat() {
                reader.verify(&item).await?;
            }
        }
        Ok(())
    }
}
