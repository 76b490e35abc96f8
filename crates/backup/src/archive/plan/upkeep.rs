//! Judges an archive from its catalog: what can be restored, whether it needs a base backup, and what to read back next.

use std::time::Duration;

use kuberaft_core::wall_time::WallTime;
use kuberaft_types::{LogIndex, Revision};

use super::route::{Evidence, Route, Router};
use crate::archive::catalog::{Base, Catalog, Item, Soundness};
use crate::archive::entry_id::EntryId;
use crate::archive::object::LogObject;

/// A log of this size is replayed quickly, however small its base is.
const LOG_BYTES_MIN: u64 = 64 << 20;
/// What one audit reads of files that were never read, beyond those that the newest state needs.
const UNREAD_FILES: usize = 1_024;
const UNREAD_BYTES: u64 = 64 << 20;
/// A request costs as much as this many bytes.
const REQUEST_BYTES: u64 = 16 << 10;

/// The newest unbroken stretch of an archive whose files were all read back from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorableWindow {
    /// Its timeline.
    pub timeline: u32,
    /// The revision of its first base backup.
    pub first_revision: Revision,
    /// The first time that can be restored.
    pub from: WallTime,
    /// Its last entry.
    pub last_index: LogIndex,
    /// A lower bound for the revision there.
    pub last_revision: Revision,
    /// The last time that it is known to reach. Never ahead of the archiver's clock, so that it ages if the archiver fails.
    pub until: WallTime,
    /// When its newest base backup was taken.
    pub base_taken: WallTime,
}

/// Returns what a restore is known to succeed for.
pub(in crate::archive) fn window(catalog: &Catalog, now: WallTime) -> Option<RestorableWindow> {
    let mut router = Router::new(catalog, Evidence::Verified);
    let newest = router.furthest(catalog.objects())?;
    let (timeline, end) = (newest.timeline, newest.end());
    let mut first = newest.base.clone();
    loop {
        router = router.with_bases(|base| base.id.index < first.id.index);
        let Some(earlier) = router.route(timeline, first.id) else { break };
        first = earlier.base;
    }
    let reached = || {
        let objects =
            catalog.timeline(timeline).iter().rev().skip_while(|object| object.last.index > end.index);
        objects
            .take_while(|object| object.last.index >= first.id.index)
            .filter(|object| object.last.index < end.index || object.last.matches(end))
    };
    let reach = |object: &LogObject| {
        Some(object.period()?.until.min(object.written?)).filter(|until| !until.is_well_after(now))
    };
    let last_dated = reached().find(|object| reach(object).is_some()).map(|object| object.last.index);
    let until = reached().take_while(|object| Some(object.last.index) >= last_dated).filter_map(reach).max();
    // Nothing says for how long the cluster had the state of a base, until an object with times follows.
    let first_dated = reached().filter(|object| object.is_format_1() || object.period().is_some()).last();
    let first_dated = first_dated
        .and_then(LogObject::period)
        .filter(|period| !period.is_doubtful)
        .map(|period| period.from);
    // An idle cluster had that state since long before. Each run of an archiver leaves a heartbeat there, and the first one counts.
    let there = catalog
        .touching(timeline, first.id.index)
        .filter(|object| object.is_heartbeat() && object.last.matches(first.id));
    let idle_from = there
        .filter_map(LogObject::period)
        .filter(|period| !period.is_doubtful)
        .map(|period| period.from)
        .min();
    let from = first.taken().min(idle_from.unwrap_or(first.taken())).max(first_dated.unwrap_or_default());
    let until = until.unwrap_or_default().min(now);
    Some(RestorableWindow {
        timeline,
        first_revision: first.about.revision,
        from: if from.is_well_after(now) { until } else { from },
        last_index: end.index,
        last_revision: reached()
            .next()
            .map_or(Revision(0), |last| last.revision)
            .max(newest.base.about.revision),
        until,
        base_taken: newest.base.taken(),
    })
}

/// Returns a time that the entries after `last` cannot precede, for an archiver that continues there.
pub(in crate::archive) fn not_before(
    catalog: &Catalog,
    timeline: u32,
    last: EntryId,
    now: WallTime,
) -> WallTime {
    let objects = catalog.timeline(timeline);
    if objects.is_empty() && !last.is_known() {
        // It begins at the end of the cluster's log.
        return now;
    }
    // Where the cluster's clock was in doubt, the archiver's counts, so that the doubt outlasts a restart.
    let in_log = objects.iter().rev().filter_map(|object| match object.period() {
        Some(period) if !period.is_doubtful => Some(period.until),
        Some(_) => object.written,
        None => None,
    });
    let in_base = catalog.bases().iter().rev().filter(|base| base.id.index <= last.index).map(Base::taken);
    let begun = objects.first().and_then(|first| first.written);
    in_log.chain(begun).chain(in_base).find(|time| !time.is_well_after(now)).unwrap_or_default()
}

/// Whether the route to the newest state calls for a new base. `since_own` is how long ago this process has taken one.
pub(in crate::archive) fn is_base_due(
    catalog: &Catalog,
    route: &Route,
    interval: Duration,
    now: WallTime,
    since_own: Option<Duration>,
) -> bool {
    let taken = route.base.taken();
    // A member's clock that is wrong in either direction must neither stop the backups nor cause one after the other.
    let seems_old = now.since(taken) >= interval || taken.is_well_after(now);
    let is_old = seems_old && since_own.is_none_or(|since| since >= interval);
    // The first object may have mostly entries that the base has too.
    let log_bytes: u64 = route.items().skip(2).map(|item| catalog.bytes(&item)).fold(0, u64::saturating_add);
    // Only a replay could show that objects of format 1 belong to one history.
    let is_unproven = since_own.is_none() && route.steps.iter().any(|(object, _)| object.is_format_1());
    is_old || is_unproven || log_bytes > LOG_BYTES_MIN.max(catalog.bytes(&route.base.item()))
}

/// Chooses the files to read in an audit: some that were never read, and then those that were read longest ago, as far as
/// `credit_bytes` pays for them. Credit that is left over is saved for a large file.
pub(in crate::archive) fn to_scrub(catalog: &Catalog, credit_bytes: &mut u64) -> Vec<Item> {
    let files = catalog
        .items
        .iter()
        .rev()
        .filter(|(item, _)| !matches!(item, Item::Log(object) if object.is_heartbeat()));
    let (unread, mut read): (Vec<_>, Vec<_>) =
        files.partition(|(_, state)| matches!(state.soundness, Soundness::Unread));
    let mut chosen = Vec::new();
    let mut bytes: u64 = 0;
    for (item, state) in unread.into_iter().take(UNREAD_FILES) {
        if bytes < UNREAD_BYTES {
            bytes = bytes.saturating_add(state.bytes);
            chosen.push(item.clone());
        }
    }
    read.sort_by_key(|(_, state)| state.touched_in);
    for (item, state) in read {
        let Some(left) = credit_bytes.checked_sub(state.bytes.max(REQUEST_BYTES)) else { return chosen };
        *credit_bytes = left;
        chosen.push(item.clone());
    }
    *credit_bytes = 0;
    chosen
}
