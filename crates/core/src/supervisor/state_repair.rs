//! How a running member gets a new state: it keeps voting, asks the leader for a snapshot, and makes room for one if it must.
//! [`raft`](crate::raft) does the rest.

use std::collections::BTreeMap;
use std::ops::Not;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::peers::Peers;
use super::sparing::Sacrifice;
use super::timers::{
    NO_ROOM_AFTER, PATIENCE, REFUSAL_VALID_FOR, REPLAY_PATIENCE, REREAD_INTERVAL, ROOM_INTERVAL, Timer,
};
use super::{Action, Ending, Errand, RepairGuard, Step};
use crate::health::{RepairKind, RepairRecord, Stage};
use crate::kv::internal::{ApplyHold, GIVE_UP_DISK_AFTER, PeerSearch, ValueFault};
use crate::plant::internal::StatePlant;
use crate::raft::Settings;
use crate::types::{Instant, LogIndex, NodeId};

/// What a member's bulletin asks of the leader, and what the leader's offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RepairNews {
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) wants_state: bool,
    /// A snapshot does not fit next to its state.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) lacks_room: bool,
    /// It would fit in its place. The number tells this request for a verification from earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ticket: Option<u64>,
    /// What a copy of the state takes, while a member lacks room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) copy_bytes: Option<u64>,
    /// The tickets for which all data has been read and verified.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) verified: BTreeMap<NodeId, u64>,
}

#[expect(clippy::struct_excessive_bools, reason = "any of them can be so at once")]
pub(super) struct StateRepair {
    is_enabled: bool,
    stall_timeout: Duration,
    pub(super) is_stateless: bool,
    pub(super) holds_apply: bool,
    /// What keeps a member that cannot apply from being repaired.
    pub(super) blocked: Option<RepairGuard>,
    pub(super) request: RepairNews,
    /// The applied index, and since when it has been that, or all that is committed.
    progress: (LogIndex, Instant),
    held_since: Option<Instant>,
    /// When this member last knew of one that has a state.
    source_seen_at: Instant,
    is_rereading: bool,
    room: RoomShortage,
}

#[derive(Default)]
struct RoomShortage {
    refused: u64,
    /// The first and the latest refusal of a snapshot since apply last got further.
    refusals: Option<(Instant, Instant)>,
    /// The space beyond the reserve that deleting the state would leave.
    without_state_bytes: Option<u64>,
    is_measuring: bool,
    said: Option<std::mem::Discriminant<RepairGuard>>,
}

impl StateRepair {
    pub(super) fn new(now: Instant, is_enabled: bool, raft: &Settings) -> Self {
        Self {
            is_enabled,
            stall_timeout: raft.disk_stall_timeout,
            is_stateless: false,
            holds_apply: false,
            blocked: None,
            request: RepairNews::default(),
            progress: (LogIndex(0), now),
            held_since: None,
            source_seen_at: now,
            is_rereading: false,
            room: RoomShortage::default(),
        }
    }

    pub(super) fn take_room(&mut self, step: &mut Step<'_>, free_bytes: i64, state_bytes: u64) {
        self.room.is_measuring = false;
        // Without a state, there is nothing to gain.
        self.room.without_state_bytes =
            Some(if state_bytes > 0 { state_bytes.saturating_add_signed(free_bytes) } else { 0 });
        step.set(Timer::Room, ROOM_INTERVAL);
    }

    pub(super) fn step(&mut self, step: &mut Step<'_>, peers: &Peers, record: &RepairRecord) {
        self.observe(step);
        let source =
            step.replica.leader.filter(|id| *id != step.replica.id && !peers.stateless().contains(id));
        if source.is_some() || !self.is_stateless || !peers.with_state().is_empty() {
            self.source_seen_at = step.now;
        }
        // A storage that all members share may have failed only while they started.
        if !step.timers.is_pending(Timer::Reread, step.now)
            && self.lacks_source(step)
            && !std::mem::replace(&mut self.is_rereading, true)
        {
            step.start(Errand::Reread);
        }
        let guard = if record.is_used_up(RepairKind::Snapshot, step.steady_unix_ms) {
            Some(RepairGuard::UsedUp)
        } else {
            // A faulty release could otherwise find damage everywhere.
            source
                .and_then(|id| peers.link(id))
                .filter(|link| link.has_other_version)
                .map(|_| RepairGuard::OtherVersion)
        };
        self.request.wants_state = self.is_stateless && guard.is_none();
        let room_guard = self.make_room(step, peers, source, guard.clone());
        self.blocked = match &step.storage.hold {
            _ if self.is_stateless => guard
                .or(room_guard)
                .or((step.now.since(self.source_seen_at) > PATIENCE).then_some(RepairGuard::NoState)),
            Some(ApplyHold::Value(error))
                if error.search == PeerSearch::Lost && error.fault != ValueFault::Disk =>
            {
                Some(RepairGuard::ValueLost)
            }
            _ => None,
        };
        if let Some(hold) = step.storage.hold.as_ref().filter(|hold| self.is_hopeless(step, hold)) {
            step.actions.push(Action::End(Ending::Unrepairable(hold.clone(), RepairGuard::TooFewVoters)));
        }
    }

    fn lacks_source(&self, step: &Step<'_>) -> bool {
        step.storage.hold == Some(ApplyHold::NoState)
            && step.now.since(self.source_seen_at) >= REREAD_INTERVAL
    }

    /// The restart takes this member's vote away for a moment, but without a state anywhere, nobody is served anyway.
    pub(super) fn end_reread(&mut self, step: &mut Step<'_>, is_readable: bool) {
        self.is_rereading = false;
        step.set(Timer::Reread, REREAD_INTERVAL);
        if is_readable && self.lacks_source(step) {
            step.actions.push(Action::End(Ending::Reopen));
        }
    }

    fn observe(&mut self, step: &Step<'_>) {
        let (now, replica, storage) = (step.now, step.replica, step.storage);
        if self.progress.0 != replica.applied {
            self.room.refusals = None;
        }
        if self.progress.0 != replica.applied || replica.applied >= replica.commit {
            self.progress = (replica.applied, now);
        }
        if std::mem::replace(&mut self.room.refused, storage.refused_snapshots) != storage.refused_snapshots {
            self.room.refusals = Some((self.room.refusals.map_or(now, |(first, _)| first), now));
        }
        self.room.refusals.take_if(|(_, latest)| now.since(*latest) > REFUSAL_VALID_FOR);

        let waiting = storage.stages[Stage::Apply as usize].waiting;
        self.held_since = storage.hold.as_ref().map(|_| self.held_since.unwrap_or(now));
        self.holds_apply = storage.hold.is_some() || waiting >= self.stall_timeout;
        self.is_stateless = match &storage.hold {
            Some(ApplyHold::NoState) => true,
            // As long as no member has compacted the value, it is part of every snapshot, which could then not be sent either.
            // A peer that fails to respond once does not bring it back.
            Some(ApplyHold::Value(error)) => self.is_stateless || error.search == PeerSearch::Compacted,
            None => {
                storage.damage.in_log
                    && waiting < REPLAY_PATIENCE
                    && now.since(self.progress.1) >= REPLAY_PATIENCE
            }
        };
    }

    /// Returns whether apply can never go on. With other voters, a member stays for its vote even then.
    fn is_hopeless(&self, step: &Step<'_>, hold: &ApplyHold) -> bool {
        let configuration = &step.replica.configuration;
        let is_alone = configuration.is_voter(step.replica.id)
            && configuration.other_voters(step.replica.id).next().is_none();
        let held_for = self.held_since.map(|since| step.now.since(since)).unwrap_or_default();
        let is_lost = match hold {
            ApplyHold::NoState => true,
            ApplyHold::Value(error) => {
                error.search != PeerSearch::Unanswered
                    && (error.fault != ValueFault::Disk || held_for >= GIVE_UP_DISK_AFTER)
            }
        };
        is_lost && (is_alone || StatePlant::ExitWithoutState.is_in(step.planted))
    }

    /// Has the state deleted if the leader's would fit only in its place. Returns what forbids that.
    fn make_room(
        &mut self,
        step: &mut Step<'_>,
        peers: &Peers,
        source: Option<NodeId>,
        guard: Option<RepairGuard>,
    ) -> Option<RepairGuard> {
        let is_resting = step.timers.is_pending(Timer::Room, step.now);
        self.request.lacks_room = self.is_enabled
            && self.room.refusals.is_some_and(|(first, _)| step.now.since(first) >= NO_ROOM_AFTER);
        if !self.request.lacks_room {
            (self.request.ticket, self.room.without_state_bytes, self.room.said) = (None, None, None);
            return None;
        }
        if !is_resting && !std::mem::replace(&mut self.room.is_measuring, true) {
            step.start(Errand::MeasureRoom);
        }
        let offer = peers.repair_news().find(|(id, _)| Some(*id) == source).map(|(_, offer)| offer);
        let missing =
            offer.and_then(|offer| Some(offer.copy_bytes?.saturating_sub(self.room.without_state_bytes?)));
        let guard = guard.or(missing.filter(|missing| *missing > 0).map(RepairGuard::NoRoom));
        if let Some(guard) = &guard {
            self.request.ticket = None;
            if self.room.said.replace(std::mem::discriminant(guard)) != self.room.said {
                step.actions
                    .push(Action::Warn(format!("this member keeps its outdated state, because {guard}")));
            }
        } else if let Some(offer) = offer.filter(|_| missing.is_some()) {
            let ticket = Some(*self.request.ticket.get_or_insert(step.now.0));
            if (Sacrifice::Copy { ticket, verified: offer.verified.get(&step.replica.id).copied() })
                .is_allowed(step.planted)
            {
                step.actions.push(Action::End(Ending::MakeRoom));
            }
        }
        guard
    }
}
