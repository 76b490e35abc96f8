//! What members that lack disk space and their leader tell each other, and what one gives up to make room for a snapshot.
//!
//! | it gives up | if | once |
//! | --- | --- | --- |
//! | its state | the snapshot fits only in its place | the leader has verified its own |
//! | then its log's closed segments | it has not been able to apply them, and needs their room too | a majority also has them in checkpoints |
//!
//! The state always goes first. So no crash leaves a state that its log does not reach, and the next start has a stand-in.

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};

use kuberaft_types::{Instant, LogIndex, NodeId};

use super::peers::Peers;
use super::sparing::Sacrifice;
use super::state_repair::StateRepair;
use super::timers::{
    COMMIT_PATIENCE, NO_ROOM_AFTER, REFUSAL_VALID_FOR, ROOM_INTERVAL, STILL_NO_ROOM_AFTER, Timer,
};
use super::{Action, DiskBudget, Ending, Errand, RepairGuard, RepairNews, RoomMeasure, Step};
use crate::health::{Condition, FindingCode};

/// Copies that a finding names.
const COPIES_NAMED: usize = 5;

#[derive(Default)]
pub(super) struct Shortage {
    repairs: bool,
    /// What it says of room.
    pub(super) news: RepairNews,
    /// What keeps it from making room.
    pub(super) blocked: Option<RepairGuard>,
    /// What it advises its core.
    pub(super) drop_log_through: LogIndex,
    said: Option<Discriminant<RepairGuard>>,
    applied: LogIndex,
    first_entry: LogIndex,
    refused: u64,
    /// The first and the latest refusal of a snapshot since apply last got further.
    refusals: Option<(Instant, Instant)>,
    /// Only while room is lacking.
    measure: Option<RoomMeasure>,
    is_measuring: bool,
    /// The commit index, and since when later entries have waited behind it.
    uncommitted: Option<(LogIndex, Instant)>,
}

/// The next thing that a member gives up for a snapshot.
#[derive(Clone, Copy)]
enum Clearing {
    State,
    Log { through: LogIndex },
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

/// Returns the last entry that the checkpoints of a majority cover. This member is never part of that majority, so the entries can lose
/// as many further copies without it as any committed entry can.
fn stored_by_majority(step: &Step<'_>, peers: &Peers) -> Option<LogIndex> {
    let checkpointed = |id| peers.repair_news_of(id)?.checkpointed;
    let can_be_spared = |through: &LogIndex| {
        let has_stored = |id| checkpointed(id) >= Some(*through);
        Sacrifice::Log { configuration: &step.replica.configuration, has_stored: &has_stored }
            .is_allowed(step.planted)
    };
    peers.repair_news().filter_map(|(_, news)| news.checkpointed).filter(can_be_spared).max()
}

/// Returns what to give up next for a snapshot of `copy_bytes`. Nothing goes unless all that can go makes enough room.
fn next_clearing(
    step: &Step<'_>,
    peers: &Peers,
    measure: &RoomMeasure,
    copy_bytes: u64,
    is_stateless: bool,
) -> Result<Clearing, RepairGuard> {
    let has_state_files = measure.state_bytes > 0;
    if has_state_files && copy_bytes <= measure.in_place_bytes() {
        return Ok(Clearing::State);
    }
    // A member that applies its entries has already dropped all that it can.
    let log_bytes = if is_stateless { measure.log_bytes } else { 0 };
    let cleared_bytes = measure.free_bytes.saturating_add(measure.state_bytes).saturating_add(log_bytes);
    let missing = copy_bytes.saturating_sub(cleared_bytes.saturating_sub(measure.reserve_bytes));
    if missing > 0 || log_bytes == 0 {
        // Snapshots are being refused, so something is missing even if the estimate says that one fits.
        return Err(RepairGuard::NoRoom(missing.max(1)));
    }
    let through = stored_by_majority(step, peers).filter(|through| *through >= step.storage.first_entry);
    let through = through.ok_or(RepairGuard::LogNeeded)?;
    Ok(if has_state_files { Clearing::State } else { Clearing::Log { through } })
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
        repair: &StateRepair,
    ) {
        self.observe(step);
        let (now, replica) = (step.now, step.replica);
        let is_state_gone =
            repair.is_stateless() && self.measure.as_ref().is_some_and(|measure| measure.state_bytes == 0);
        let patience = if is_state_gone { STILL_NO_ROOM_AFTER } else { NO_ROOM_AFTER };
        self.news.lacks_room =
            self.repairs && self.refusals.is_some_and(|(first, _)| now.since(first) >= patience);
        let is_resting = step.timers.is_pending(Timer::Room, now);
        // The log that it has dropped before a restart may have ended the low disk, and still not have made enough room.
        let is_refusing = repair.is_stateless() && self.refusals.is_some();
        if !(self.news.lacks_room || replica.is_space_low || is_refusing) {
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
        let is_stuck = repair.holds_apply(step)
            || self.uncommitted.is_some_and(|(_, since)| now.since(since) >= COMMIT_PATIENCE);
        self.news.needs_low_disks = is_stuck && replica.leads() && !peers.with_low_disks().is_empty();
        // A member that may be about to give up its own state, or whose state is damaged, is no copy to rely on.
        let is_sound =
            !repair.is_stateless() && self.refusals.is_none() && !step.storage.damage.needs_repair();
        let is_asked = peers.repair_news().any(|(_, news)| news.lacks_room && news.wants_state);
        self.news.checkpointed = (is_sound && is_asked).then_some(step.storage.checkpointed);
        let was_dropping = std::mem::take(&mut self.drop_log_through) > LogIndex(0);
        if self.news.lacks_room {
            self.make_room(step, peers, guard, repair.is_stateless());
            if !was_dropping && self.drop_log_through > LogIndex(0) {
                step.actions.push(Action::Warn(format!(
                    "making room for a snapshot: dropping the log's closed segments up to entry {}, which a majority has stored",
                    self.drop_log_through
                )));
            }
        } else {
            (self.news.ticket, self.blocked, self.said) = (None, None, None);
        }
    }

    fn observe(&mut self, step: &Step<'_>) {
        let (now, replica, refused) = (step.now, step.replica, step.storage.intake.refused);
        if std::mem::replace(&mut self.applied, replica.applied) != replica.applied {
            self.refusals = None;
        }
        // Earlier refusals say nothing about the room that the log has just made.
        let first_entry = step.storage.first_entry;
        let has_shrunk = std::mem::replace(&mut self.first_entry, first_entry) != first_entry;
        if has_shrunk && self.drop_log_through > LogIndex(0) {
            self.refusals = None;
        }
        if std::mem::replace(&mut self.refused, refused) != refused {
            self.refusals = Some((self.refusals.map_or(now, |(first, _)| first), now));
        }
        self.refusals.take_if(|(_, latest)| now.since(*latest) > REFUSAL_VALID_FOR);
        let known = self.uncommitted.filter(|(commit, _)| *commit == replica.commit);
        self.uncommitted = (replica.last > replica.commit).then(|| known.unwrap_or((replica.commit, now)));
    }

    /// Has the state deleted, and then the log dropped, as far as the leader's state would fit only in their place.
    fn make_room(
        &mut self,
        step: &mut Step<'_>,
        peers: &Peers,
        guard: Option<RepairGuard>,
        is_stateless: bool,
    ) {
        let offer = peers.offer(step);
        let sizes = offer.and_then(|offer| offer.copy_bytes).zip(self.measure.as_ref());
        let clearing =
            sizes.map(|(copy_bytes, measure)| next_clearing(step, peers, measure, copy_bytes, is_stateless));
        self.blocked = guard.or_else(|| clearing.clone()?.err());
        if let Some(guard) = &self.blocked {
            self.news.ticket = None;
            if self.said.replace(discriminant(guard)) != self.said {
                step.actions.push(Action::Warn(format!(
                    "this member cannot make room for a snapshot, because {guard}"
                )));
            }
        } else if let Some((offer, Ok(clearing))) = offer.zip(clearing) {
            let ticket = Some(*self.news.ticket.get_or_insert(step.now.0));
            let verified = offer.verified.get(&step.replica.id).copied();
            // The log, too, may have the last good copy of a value.
            if (Sacrifice::Copy { ticket, verified }).is_allowed(step.planted) {
                match clearing {
                    Clearing::State => step.actions.push(Action::End(Ending::MakeRoom)),
                    Clearing::Log { through } => self.drop_log_through = through,
                }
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
