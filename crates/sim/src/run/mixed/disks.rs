//! Disks that fill up or fail, and what `docs/disk.md` and `docs/repair.md` promise of them.

use std::time::Duration;

use kuberaft_core::kv::Txn;
use kuberaft_raft::internal::{ReserveLeft, before_log};
use kuberaft_types::{Condition, Instant, Term};

use super::MixedPhase;
use super::conditions::{Blow, Trouble};
use crate::health::Illness;
use crate::invariants::CheckResult;
use crate::run::sick::demand;
use crate::snapshots::RESERVE_BYTES;
use crate::state::Failing;

/// Together they take more than the reserve, and a third of a small disk.
const LARGE_KEYS: usize = 96;
const LARGE_VALUE_BYTES: usize = 16 << 10;
const SMALL_DISK_BYTES: u64 = RESERVE_BYTES * 9 / 2;
/// Long enough for the log to fill that disk.
const HANG: Duration = Duration::from_secs(28);
/// Long enough for a member to delete its state, and then to drop its log.
const CLEARING: Duration = Duration::from_secs(25);
/// A leader knows by then where a follower stands.
const KNOWN_AFTER: Duration = Duration::from_secs(3);
pub(super) const SNAPSHOTS_PER_DAY: usize = 3;

/// The term in which a follower with a low disk has been in touch and within the leader's log, and since when.
pub(super) type Tether = Option<(Term, Instant)>;

impl MixedPhase<'_> {
    pub(super) fn fill_disk(&mut self, node: usize, left: Option<ReserveLeft>) {
        self.truth[node].low = left;
        // A leader without room may drop entries at once, and its disk may have room again before the oracle next looks.
        if left.is_some() && self.cluster.leader() == Some(node) {
            self.tethers.fill(None);
        }
        let free_bytes = match left {
            None => u64::MAX,
            Some(ReserveLeft::Ample) => RESERVE_BYTES / 2,
            Some(ReserveLeft::Thin) => RESERVE_BYTES / 4,
            Some(ReserveLeft::Spent) => RESERVE_BYTES / 32,
        };
        self.cluster.set_free_bytes(node, free_bytes);
    }

    /// `restart` ends the hang of its checkpoints.
    pub(super) fn shrink_disk(&mut self, node: usize, restart: Trouble) {
        let machine = &self.cluster.machines[node];
        machine.state.limit(SMALL_DISK_BYTES, machine.files.clone());
        self.afflict(
            node,
            Illness::StalledCheckpoint,
            self.cluster.now().after(HANG + super::TICK).min(self.until),
        );
        self.plan(HANG, Blow::At(node, restart));
    }

    pub(super) fn shrink_disk_and_lose_state(&mut self, node: usize) {
        // Members that are away must still be so when this one decides about its log.
        self.until = self.until.after(CLEARING);
        self.shrink_disk(node, Trouble::State);
    }

    /// Sometimes crashes a member that has just dropped its log, so that it must start with neither that nor a state.
    pub(super) fn interrupt_clearing(&mut self) {
        let drops = self.cluster.repairs.counts.get("log dropped").copied().unwrap_or(0);
        let has_dropped = std::mem::replace(&mut self.log_drops, drops) < drops;
        let small = self.nodes().find(|node| self.has_small_disk(*node));
        if let Some(node) = small.filter(|_| has_dropped && (self.crashes_due > 0 || self.random.chance(500)))
        {
            self.crashes_due = self.crashes_due.saturating_sub(1);
            self.cluster.repairs.count("crash after a dropped log", 1);
            self.take_down(node, Some(1));
        }
    }

    pub(super) fn has_small_disk(&self, node: usize) -> bool {
        self.cluster.machines[node].state.free_bytes().is_some()
    }

    pub(super) fn begin_errors(&mut self, node: usize, failing: Failing, seconds: u64) {
        if failing == Failing::StateReads {
            self.take_down(node, Some(1));
        }
        self.cluster.machines[node].state.volume(|volume| volume.failing.push(failing));
        self.cluster.machines[node].flipped = true;
        self.truth[node].has_damage |= failing != Failing::RecordWrites;
        self.plan(Duration::from_secs(seconds), Blow::At(node, Trouble::ErrorsEnd(failing)));
    }

    /// Overwrites a large value while a small disk's checkpoints hang. Most do not compress, and some shrink to a few bytes.
    pub(super) fn write_large_value(&mut self) {
        // A window of appends is larger than this whole disk, so the member must not have much to catch up on.
        let is_due = self
            .nodes()
            .any(|node| self.has_small_disk(node) && !self.is_low(node) && self.illness(node).is_some());
        let Some(leader) = self.cluster.leader().filter(|_| is_due) else { return };
        let value: Vec<u8> = if self.random.chance(50) {
            vec![0; 8 * LARGE_VALUE_BYTES]
        } else {
            (0..LARGE_VALUE_BYTES / 8).flat_map(|_| self.random.next_u64().to_le_bytes()).collect()
        };
        let key = format!("large{}", self.ticks % LARGE_KEYS);
        self.cluster.write_unasked(leader, Txn::put(key.into(), value.into(), Condition::Always).into());
    }

    /// Returns whether a member lacks entries that the leader has dropped, or that a member has dropped which may become the leader.
    pub(super) fn is_beyond_log(&self, node: usize) -> bool {
        let (leader, last) = (self.cluster.leader(), self.cluster.invariants.durable(node).index);
        let leaders = self.nodes().filter(|other| leader.is_none_or(|leader| leader == *other));
        leaders
            .filter_map(|other| self.cluster.machines[other].process.as_ref())
            .any(|other| last < before_log(other.raft()).index)
    }

    pub(super) fn copies(&self, node: usize) -> usize {
        self.cluster.machines[node].state.volume(|volume| volume.copies)
    }

    pub(super) fn check_disk(&mut self, node: usize) -> CheckResult {
        let (now, copies) = (self.cluster.now(), self.copies(node));
        demand(
            copies <= SNAPSHOTS_PER_DAY || self.truth[node].has_stepped_clock,
            "repairs are limited",
            || format!("n{} has set {copies} states aside", node + 1),
        )?;
        // No snapshot fits on a disk that other files have filled.
        let is_in_touch = self.truth[node].low.is_some()
            && self.is_there(node)
            && self.cluster.is_running(node)
            && self.illness(node).is_none();
        let leader = self.cluster.leader().filter(|leader| is_in_touch && self.is_well(*leader));
        let term = leader.and_then(|leader| self.cluster.status(leader)).map(|status| status.term);
        let known = self.tethers[node].take().filter(|(known, _)| Some(*known) == term);
        if term.is_some() && !self.is_beyond_log(node) {
            self.tethers[node] = known.or(term.map(|term| (term, now)));
            return Ok(());
        }
        demand(
            known.is_none_or(|(_, since)| now.since(since) < KNOWN_AFTER),
            "a follower keeps its entries",
            || format!("the leader has dropped entries of n{}, where no snapshot fits", node + 1),
        )
    }
}
