//! What members that lack disk space and their leader tell each other, and when one deletes its state to make room for a snapshot.

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};

use super::peers::Peers;
use super::sparing::Sacrifice;
use super::timers::{COMMIT_PATIENCE, NO_ROOM_AFTER, REFUSAL_VALID_FOR, ROOM_INTERVAL, Timer};
use super::{Action, DiskBudget, Ending, Errand, RepairGuard, RepairNews, RoomMeasure, Step};
use crate::health::{Condition, FindingCode};
use crate::types::{Instant, LogIndex, NodeId};

/// Copies that a finding names.
const COPIES_NAMED: usize = 5;

#[derive(Default)]
pub(super) struct Shortage {
    repairs: bool,
    /// What it says of room.
    pub(super) news: RepairNews,
    /// What keeps it from making room.
    pub(super) blocked: Option<RepairGuard>,
    said: Option<Discriminant<RepairGuard>>,
    applied: LogIndex,
    refused: u64,
    /// The first and the latest refusal of a snapshot since apply last got further.
    refusals: Option<(Instant, Instant)>,
    /// Only while room is lacking.
    measure: Option<RoomMeasure>,
    is_measuring: bool,
    /// The commit index, and since when later entries have waited behind it.
    uncommitted: Option<(LogIndex, Instant)>,
}

impl RoomMeasure {
    /// Returns the room for a snapshot once the state is deleted.
    fn in_place_bytes(&self) -> u64 {
        self.free_bytes.saturating_add(self.state_bytes).saturating_sub(self.reserve_bytes)
    }

    fn beside_bytes(&self) -> u64 {
        let floor = DiskBudget::new(self.reserve_bytes).snapshot_floor(self.free_bytes, self.state_bytes);
        self.free_bytes.saturating_sub(floor)
    }
}

/// Returns the members with low disks for which a leader may drop entries, so that they get a snapshot of `copy_bytes` instead.
pub(super) fn snapshot_fits(step: &Step<'_>, peers: &Peers, copy_bytes: Option<u64>) -> BTreeSet<NodeId> {
    let mut low = peers.with_low_disks();
    low.retain(|id| {
        let room_bytes = peers.repair_news_of(*id).and_then(|news| news.room_bytes);
        Sacrifice::Entries { copy_bytes, room_bytes }.is_allowed(step.planted)
    });
    low
}

impl Shortage {
    pub(super) fn new(repairs: bool) -> Self {
        Self { repairs, ..Self::default() }
    }

    pub(super) fn take_measure(&mut self, step: &mut Step<'_>, measure: Option<RoomMeasure>) {
        (self.measure, self.is_measuring) = (measure, false);
        step.set(Timer::Room, ROOM_INTERVAL);
    }

    /// `guard` forbids this member to replace its state.
    pub(super) fn step(
        &mut self,
        step: &mut Step<'_>,
        peers: &Peers,
        guard: Option<RepairGuard>,
        holds_apply: bool,
    ) {
        self.observe(step);
        let (now, replica) = (step.now, step.replica);
        self.news.lacks_room =
            self.repairs && self.refusals.is_some_and(|(first, _)| now.since(first) >= NO_ROOM_AFTER);
        let is_resting = step.timers.is_pending(Timer::Room, now);
        if !(self.news.lacks_room || replica.is_space_low) {
            self.measure = None;
        } else if !is_resting && !std::mem::replace(&mut self.is_measuring, true) {
            step.start(Errand::MeasureRoom);
        }
        let may_delete = self.repairs && guard.is_none();
        self.news.room_bytes = self
            .measure
            .as_ref()
            .map(|measure| measure.beside_bytes().max(if may_delete { measure.in_place_bytes() } else { 0 }));
        // A leader that cannot apply needs a follower to serve, and to take over.
        let is_stuck =
            holds_apply || self.uncommitted.is_some_and(|(_, since)| now.since(since) >= COMMIT_PATIENCE);
        self.news.needs_low_disks = is_stuck && replica.leads() && !peers.with_low_disks().is_empty();
        if self.news.lacks_room {
            self.make_room(step, peers, guard);
        } else {
            (self.news.ticket, self.blocked, self.said) = (None, None, None);
        }
    }

    fn observe(&mut self, step: &Step<'_>) {
        let (now, replica, refused) = (step.now, step.replica, step.storage.intake.refused);
        if std::mem::replace(&mut self.applied, replica.applied) != replica.applied {
            self.refusals = None;
        }
        if std::mem::replace(&mut self.refused, refused) != refused {
            self.refusals = Some((self.refusals.map_or(now, |(first, _)| first), now));
        }
        self.refusals.take_if(|(_, latest)| now.since(*latest) > REFUSAL_VALID_FOR);
        let known = self.uncommitted.filter(|(commit, _)| *commit == replica.commit);
        self.uncommitted = (replica.last > replica.commit).then(|| known.unwrap_or((replica.commit, now)));
    }

    /// Has the state deleted if the leader's would fit only in its place.
    fn make_room(&mut self, step: &mut Step<'_>, peers: &Peers, guard: Option<RepairGuard>) {
        let offer = peers.offer(step);
        let missing = offer.and_then(|offer| offer.copy_bytes).zip(self.measure.as_ref()).map(
            |(copy_bytes, measure)| {
                // Without a state, there is nothing to gain.
                copy_bytes.saturating_sub(measure.in_place_bytes()).max((measure.state_bytes == 0).into())
            },
        );
        self.blocked = guard.or(missing.filter(|missing| *missing > 0).map(RepairGuard::NoRoom));
        if let Some(guard) = &self.blocked {
            self.news.ticket = None;
            if self.said.replace(discriminant(guard)) != self.said {
                step.actions.push(Action::Warn(format!(
                    "this member cannot make room for a snapshot, because {guard}"
                )));
            }
        } else if let Some(offer) = offer.filter(|_| missing.is_some()) {
            let ticket = Some(*self.news.ticket.get_or_insert(step.now.0));
            let verified = offer.verified.get(&step.replica.id).copied();
            if (Sacrifice::Copy { ticket, verified }).is_allowed(step.planted) {
                step.actions.push(Action::End(Ending::MakeRoom));
            }
        }
    }

    /// Returns `disk_low` with the copies that take the room, if there are any. No metric counts them.
    pub(super) fn condition(&self, step: &Step<'_>) -> Option<Condition> {
        let copies = &self.measure.as_ref().filter(|_| step.replica.is_space_low)?.set_aside;
        let names: Vec<_> =
            copies.iter().take(COPIES_NAMED).map(|(path, _)| path.display().to_string()).collect();
        let mebibytes = copies.iter().map(|(_, bytes)| bytes).sum::<u64>().div_ceil(1 << 20);
        let more = if copies.len() > names.len() { ", and more" } else { "" };
        let detail = format!("data that was set aside takes {mebibytes} MiB: {}{more}", names.join(", "));
        (!copies.is_empty()).then(|| Condition::new(FindingCode::DiskLow, &detail))
    }
}
