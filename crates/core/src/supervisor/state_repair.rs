//! How a running member gets a new state: it keeps voting, and asks the leader for a snapshot. [`raft`](kuberaft_raft) does the rest.
//!
//! ```text
//! Applying ◀──▶ Held ──▶ Asking ──▶ Recording ──▶ Installing ──▶ Applying
//!                         ▲  ▼
//!                        Barred
//! ```
//!
//! A replica that starts without a state begins at `Asking`. From there on, it turns clients away and shows `state_damaged`.

use std::collections::BTreeMap;
use std::ops::Not;
use std::time::Duration;

use kuberaft_raft::Settings;
use kuberaft_types::{Instant, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::peers::Peers;
use super::records::Records;
use super::timers::{PATIENCE, REPLAY_PATIENCE, REREAD_INTERVAL};
use super::{Action, Ending, Ration, Recovery, RepairGuard, SnapshotGate, Step};
use crate::health::{RepairKind, RepairRecord, Stage};
use crate::kv::{ApplyHold, GIVE_UP_DISK_AFTER, PeerSearch, ValueFault};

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
    /// The largest snapshot that it could take, while its disk is low.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) room_bytes: Option<u64>,
    /// This leader gets no further unless the followers with low disks catch up.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) needs_low_disks: bool,
    /// What a copy of the state takes, while a member lacks room or a state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) copy_bytes: Option<u64>,
    /// The last entry that its checkpoint covers, while another member lacks both a state and room. Only a sound member reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) checkpointed: Option<LogIndex>,
    /// The tickets for which all data has been read and verified.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) verified: BTreeMap<NodeId, u64>,
}

/// Each one but the first becomes `repair_blocked` if it lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RepairPhase {
    Applying,
    /// An entry waits for a value, until the disk or a peer supplies it, or the peers have compacted it.
    Held,
    /// Until a snapshot has arrived whole.
    Asking,
    /// Until the guard no longer holds.
    Barred(RepairGuard),
    /// Until the attempt is stored, so that a crash cannot reset the daily limit.
    Recording,
    /// Until apply loads a snapshot. It keeps asking, because the core may find this one outdated.
    Installing,
}

pub(super) struct StateRepair {
    stall_timeout: Duration,
    phase: RepairPhase,
    /// When the phase began, or a chunk of a snapshot last came.
    moved_at: Instant,
    chunks: u64,
    /// The applied index, and since when it has been that, or all that is committed.
    progress: (LogIndex, Instant),
}

/// Returns what forbids this member to replace its state.
pub(super) fn guard_of(step: &Step<'_>, peers: &Peers, record: &RepairRecord) -> Option<RepairGuard> {
    if record.is_used_up(RepairKind::Snapshot, step.steady_unix_ms) && !is_counted(step, record) {
        return Some(RepairGuard::UsedUp);
    }
    // A faulty release could otherwise find damage everywhere.
    peers.link(peers.source(step)?)?.has_other_version.then_some(RepairGuard::OtherVersion)
}

fn is_counted(step: &Step<'_>, record: &RepairRecord) -> bool {
    record.open_attempt.is_some() && record.open_attempt == step.storage.stand_in
}

impl StateRepair {
    pub(super) fn new(now: Instant, raft: &Settings) -> Self {
        Self {
            stall_timeout: raft.disk_stall_timeout,
            phase: RepairPhase::Applying,
            moved_at: now,
            chunks: 0,
            progress: (LogIndex(0), now),
        }
    }

    pub(super) fn step(&mut self, step: &mut Step<'_>, peers: &Peers, records: &mut Records) {
        let (replica, storage) = (step.replica, step.storage);
        if self.progress.0 != replica.applied || replica.applied >= replica.commit {
            self.progress = (replica.applied, step.now);
        }
        let next = self.next_phase(step, peers, records);
        if next != self.phase || storage.intake.chunks != self.chunks {
            (self.phase, self.chunks, self.moved_at) = (next, storage.intake.chunks, step.now);
        }
        // With other voters, a member stays for its vote even then.
        if let Some(hold) = self.final_hold(step).filter(|_| replica.is_sole_voter()) {
            step.actions.push(Action::End(Ending::Unrepairable(hold, RepairGuard::TooFewVoters)));
        }
    }

    fn next_phase(&self, step: &Step<'_>, peers: &Peers, records: &mut Records) -> RepairPhase {
        if !self.needs_state(step) {
            records.record.open_attempt = None;
            return if step.storage.hold.is_some() { RepairPhase::Held } else { RepairPhase::Applying };
        }
        match (&self.phase, guard_of(step, peers, &records.record)) {
            (RepairPhase::Recording, _) if !records.is_record_stored() => RepairPhase::Recording,
            (RepairPhase::Recording | RepairPhase::Installing, _) => RepairPhase::Installing,
            // A leader of another version sends a snapshot unasked if this log cannot go on without one.
            (_, None | Some(RepairGuard::OtherVersion)) if step.storage.intake.is_whole => {
                if !is_counted(step, &records.record) {
                    records.record.add_snapshot_attempt(step.steady_unix_ms);
                    records.record.open_attempt = step.storage.stand_in;
                }
                RepairPhase::Recording
            }
            (_, Some(guard)) => RepairPhase::Barred(guard),
            (_, None) => RepairPhase::Asking,
        }
    }

    fn needs_state(&self, step: &Step<'_>) -> bool {
        match &step.storage.hold {
            Some(ApplyHold::NoState) => true,
            // As long as no member has compacted the value, it is part of every snapshot, which could then not be sent either.
            // A peer that fails to respond once does not bring it back.
            Some(ApplyHold::Value(error)) => self.is_stateless() || error.search == PeerSearch::Compacted,
            None => {
                step.storage.damage.in_log
                    && step.storage.stages[Stage::Apply as usize].waiting < REPLAY_PATIENCE
                    && step.now.since(self.progress.1) >= REPLAY_PATIENCE
            }
        }
    }

    /// Returns what holds apply, if only a snapshot can end that.
    pub(super) fn final_hold(&self, step: &Step<'_>) -> Option<ApplyHold> {
        step.storage.hold.clone().filter(|hold| match hold {
            ApplyHold::NoState => true,
            ApplyHold::Value(error) => {
                error.search != PeerSearch::Unanswered
                    && (error.fault != ValueFault::Disk
                        || step.now.since(self.moved_at) >= GIVE_UP_DISK_AFTER)
            }
        })
    }

    pub(super) fn is_stateless(&self) -> bool {
        !matches!(self.phase, RepairPhase::Applying | RepairPhase::Held)
    }

    pub(super) fn wants_state(&self) -> bool {
        self.is_stateless() && !matches!(self.phase, RepairPhase::Barred(_))
    }

    pub(super) fn holds_apply(&self, step: &Step<'_>) -> bool {
        step.storage.hold.is_some()
            || step.storage.stages[Stage::Apply as usize].waiting >= self.stall_timeout
    }

    /// Returns whether it has started without a state, and nothing of a snapshot comes. That others have a state is not enough: it
    /// may be too old, or they may be unable to send it.
    pub(super) fn is_unhelped(&self, step: &Step<'_>) -> bool {
        step.storage.hold == Some(ApplyHold::NoState)
            && (self.chunks == 0 || step.now.since(self.moved_at) >= REREAD_INTERVAL)
    }

    /// Returns what keeps the phase from ending.
    pub(super) fn blocked(&self, step: &Step<'_>, peers: &Peers) -> Option<RepairGuard> {
        match (&self.phase, &step.storage.hold) {
            (RepairPhase::Applying, _) => None,
            (RepairPhase::Barred(guard), _) => Some(guard.clone()),
            (RepairPhase::Held, Some(ApplyHold::Value(error)))
                if error.search == PeerSearch::Lost && error.fault != ValueFault::Disk =>
            {
                Some(RepairGuard::ValueLost)
            }
            _ if step.now.since(self.moved_at) <= PATIENCE => None,
            (RepairPhase::Held, _) => Some(RepairGuard::ValueUnanswered),
            (RepairPhase::Recording, _) => Some(RepairGuard::Unrecorded),
            _ if peers.source(step).is_some() => Some(RepairGuard::NotSent),
            _ => Some(RepairGuard::NoState),
        }
    }

    pub(super) fn ration(&self, step: &Step<'_>, peers: &Peers) -> Ration {
        let gate = match self.phase {
            // Nothing more is written to a state that has failed.
            _ if step.storage.failed_state.is_some() => SnapshotGate::Closed,
            RepairPhase::Applying | RepairPhase::Held | RepairPhase::Installing => SnapshotGate::Open,
            RepairPhase::Barred(RepairGuard::UsedUp) => SnapshotGate::Closed,
            RepairPhase::Asking | RepairPhase::Barred(_) | RepairPhase::Recording => SnapshotGate::StageOnly,
        };
        let recovery = if self.is_stateless() {
            let bytes = step.storage.intake.needed_bytes.or_else(|| peers.offer(step)?.copy_bytes);
            bytes.map(|bytes| Recovery::Snapshot { bytes })
        } else {
            self.holds_apply(step).then_some(Recovery::Replay)
        };
        Ration { gate, recovery, ..Ration::default() }
    }
}
