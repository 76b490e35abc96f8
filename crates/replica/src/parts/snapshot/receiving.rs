//! Taking snapshots in: at most one at a time, and none while one waits to be installed. What breaks is continued where it
//! broke; what nobody continues, and what the disk has no room for, is discarded.

use std::time::Duration;

use kuberaft_core::supervisor::{DiskBudget, SnapshotGate, SnapshotIntake};
use kuberaft_raft::Event;
use kuberaft_types::{Instant, NodeId, Term};

use super::{Chunk, Header, IncomingSnapshot, ReceivedSnapshot, Shelf, SnapshotRefused};
use crate::storage::StorageError;
use crate::storage::space::NoRoom;
use crate::storage::state::StagingArea;

/// A snapshot of which nothing came for so long is discarded: nobody will continue it.
const ABANDONED: Duration = Duration::from_mins(1);

/// After an error of the disk, the next snapshot waits so long. The pause doubles, because each attempt costs the leader a whole read.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
const FAILURE_DOUBLINGS_MAX: u32 = 4;

/// The snapshot that a node receives. Free space is passed in as bytes, `u64::MAX` if it is not known.
pub struct Receiving<G> {
    shelf: Shelf<G>,
    reserve_bytes: u64,
    incoming: Option<IncomingSnapshot<G>>,
    /// When something of it came last.
    touched: Instant,
    /// The snapshot that came whole last: its sender may not have heard of it.
    complete: Option<u64>,
    /// Want of room was logged, and no snapshot was begun since.
    is_short: bool,
    /// What the present state takes on disk, and an installation frees.
    replaced_bytes: u64,
    /// A snapshot took more room than was expected, so only the worst case counts from now on.
    has_misjudged: bool,
    /// The node has no state, so a failed attempt costs it nothing that it has.
    is_stateless: bool,
    /// The free space that the incoming snapshot must leave.
    floor_bytes: u64,
    gate: SnapshotGate,
    gated: Option<GatedSnapshot<G>>,
    intake: SnapshotIntake,
    /// How many attempts in a row the disk has failed, and when the next may begin.
    failures: (u32, Instant),
}

/// A snapshot that is whole. Until the gate opens, its last chunk counts as lacking.
struct GatedSnapshot<G> {
    from: NodeId,
    header: Header,
    last_chunk: u64,
    content: ReceivedSnapshot<G>,
}

impl<G: StagingArea> Receiving<G> {
    /// Puts on `shelf` what came whole. `reserve_bytes` of the disk are left to the log and to checkpoints, which cannot
    /// wait as a snapshot can.
    #[must_use]
    pub fn new(shelf: Shelf<G>, reserve_bytes: u64) -> Self {
        let (incoming, touched, complete, is_short) = (None, Instant(0), None, false);
        Self {
            shelf,
            reserve_bytes,
            incoming,
            touched,
            complete,
            is_short,
            replaced_bytes: 0,
            has_misjudged: false,
            is_stateless: false,
            floor_bytes: reserve_bytes,
            gate: SnapshotGate::Open,
            gated: None,
            intake: SnapshotIntake::default(),
            failures: (0, Instant(0)),
        }
    }

    /// Discards a snapshot that nobody continues. To be called now and then.
    pub fn expire(&mut self, now: Instant) {
        if now.since(self.touched) > ABANDONED {
            (self.incoming, self.gated, self.intake.failure) = (None, None, None);
        }
    }

    /// `from` has a snapshot; this node knows of `term`. Returns the first chunk that is lacking, `None` if it is there as
    /// a whole. `stage` makes the place for a new one.
    ///
    /// # Errors
    /// It is not wanted now, or not at all.
    pub fn offer(
        &mut self,
        now: Instant,
        term: Term,
        free_bytes: u64,
        from: NodeId,
        header: Header,
        stage: impl FnOnce() -> Result<G, StorageError>,
    ) -> Result<Option<u64>, SnapshotRefused> {
        if header.term < term {
            return Err(SnapshotRefused::Outdated("a newer term is known"));
        }
        self.touched = now;
        if self.complete == Some(header.id) {
            return Ok(None);
        }
        if self.gate == SnapshotGate::Closed || now < self.failures.1 {
            (self.incoming, self.gated) = (None, None);
            return Err(SnapshotRefused::NotNow("this node's disk is failing"));
        }
        if let Some(gated) = self.gated.as_ref().filter(|gated| gated.header == header && gated.from == from)
        {
            return Ok(Some(gated.last_chunk));
        }
        if let Some(incoming) = &self.incoming {
            if incoming.header == header && incoming.from == from {
                return Ok(Some(incoming.next_chunk));
            }
            let age = |header: &Header| (header.term, header.snapshot.position.index);
            if age(&incoming.header) > age(&header) {
                return Err(SnapshotRefused::Outdated("a newer snapshot is being received"));
            }
        }
        if !self.shelf.is_empty() {
            return Err(SnapshotRefused::NotNow("another snapshot is waiting to be installed"));
        }
        (self.incoming, self.gated) = (None, None);
        self.floor_bytes =
            DiskBudget::new(self.reserve_bytes).snapshot_floor(free_bytes, self.replaced_bytes);
        self.check_room(&header, G::disk_bytes_max(header.bytes_max), free_bytes)?;
        let staging = stage().map_err(|error| self.refused(error.into()))?;
        self.is_short = false;
        tracing::info!(%from, position = %header.snapshot.position, keys = header.keys, "receiving a snapshot");
        self.incoming = Some(IncomingSnapshot::new(from, header, staging));
        Ok(Some(0))
    }

    /// Takes a chunk of the snapshot `id`, which `from` offered. Once the snapshot is there as a whole, verified, durable
    /// and on the shelf, returns what the core is to be told.
    ///
    /// # Errors
    /// It is not of what was offered last, not what it should be, or there is no room for what follows it.
    pub fn chunk(
        &mut self,
        now: Instant,
        free_bytes: u64,
        from: NodeId,
        id: u64,
        chunk: &Chunk,
    ) -> Result<Option<Event>, SnapshotRefused> {
        if let Some(gated) = self.gated.take_if(|gated| gated.header.id == id && gated.from == from) {
            return self.pass_gate(gated).map(Some);
        }
        let is_meant = |incoming: &mut IncomingSnapshot<G>| incoming.header.id == id && incoming.from == from;
        let Some(mut incoming) = self.incoming.take_if(is_meant) else {
            return Err(SnapshotRefused::Outdated("another snapshot replaced it"));
        };
        self.touched = now;
        match incoming.take(chunk).inspect(|_| self.intake.chunks += 1) {
            Ok(true) => return self.finish(incoming).map(Some).map_err(|refused| self.refused(refused)),
            Ok(false) => {
                let checked = self.check_room(&incoming.header, incoming.disk_bytes_left(), free_bytes);
                self.has_misjudged |= checked.is_err();
                checked?;
            }
            Err(again @ SnapshotRefused::NotNow(_)) => {
                self.incoming = Some(incoming);
                return Err(again);
            }
            Err(refused) => return Err(self.refused(refused)),
        }
        self.incoming = Some(incoming);
        Ok(None)
    }

    /// Everything is there: checks it as a whole.
    fn finish(&mut self, incoming: IncomingSnapshot<G>) -> Result<Event, SnapshotRefused> {
        let (from, header, last_chunk) = (incoming.from, incoming.header.clone(), incoming.next_chunk - 1);
        let content = incoming.finish()?;
        (self.intake.failure, self.failures.0) = (None, 0);
        self.pass_gate(GatedSnapshot { from, header, last_chunk, content })
    }

    fn pass_gate(&mut self, gated: GatedSnapshot<G>) -> Result<Event, SnapshotRefused> {
        if self.gate != SnapshotGate::Open {
            self.gated = Some(gated);
            return Err(SnapshotRefused::NotNow("this node has yet to record the repair"));
        }
        let GatedSnapshot { from, header: Header { id, term, session, snapshot, .. }, content, .. } = gated;
        let staged = self.shelf.put(content);
        self.complete = Some(id);
        tracing::info!(%from, position = %snapshot.position, "received a snapshot");
        Ok(Event::SnapshotReceived { from, term, session, snapshot, staged })
    }

    /// Checks that what is still to come of a snapshot fits. That takes `bytes_max` at most.
    fn check_room(
        &mut self,
        header: &Header,
        bytes_max: u64,
        free_bytes: u64,
    ) -> Result<(), SnapshotRefused> {
        let whole_max = G::disk_bytes_max(header.bytes_max);
        let whole = match () {
            // It may have deleted its state for this snapshot, so only a disk that is really full may stop it.
            () if self.is_stateless => header.bytes_max.min(whole_max),
            () if self.has_misjudged => whole_max,
            () => expected_disk_bytes::<G>(header.bytes_max),
        };
        let needed = u128::from(bytes_max) * u128::from(whole) / u128::from(whole_max.max(1));
        let needed_bytes = *self.intake.needed_bytes.insert(u64::try_from(needed).unwrap_or(u64::MAX));
        // The floor of a larger snapshot rises with the free space, so its operator must make room for the whole reserve.
        let reserve_bytes = if whole < self.replaced_bytes { self.floor_bytes } else { self.reserve_bytes };
        let checked = NoRoom::check(needed_bytes, reserve_bytes, free_bytes);
        checked.map_err(|no_room| self.refused(SnapshotRefused::NoRoom(no_room.to_string())))
    }

    /// Counts a refusal, and logs its cause once.
    fn refused(&mut self, refused: SnapshotRefused) -> SnapshotRefused {
        let refused = match refused {
            // What is staged is a database of its own, and is discarded: log and state have not failed.
            SnapshotRefused::Failed(error) if error.is_full() => SnapshotRefused::NoRoom(error.to_string()),
            refused => refused,
        };
        self.intake.refused += u64::from(matches!(refused, SnapshotRefused::NoRoom(_)));
        if let SnapshotRefused::Failed(error) = &refused {
            let pause = FAILURE_PAUSE * (1 << self.failures.0.min(FAILURE_DOUBLINGS_MAX));
            self.failures = (self.failures.0.saturating_add(1), self.touched.after(pause));
            if std::mem::replace(&mut self.intake.failure, error.disk_fault()).is_none() {
                tracing::error!("a snapshot from the leader is discarded: {error}");
            }
        }
        if let SnapshotRefused::NoRoom(why) = &refused
            && !std::mem::replace(&mut self.is_short, true)
        {
            tracing::warn!("a snapshot from the leader is refused until there is more disk space: {why}");
        }
        refused
    }

    /// Sets what the present state takes on disk; `None` if there is none.
    pub fn set_replaced_bytes(&mut self, bytes: Option<u64>) {
        self.replaced_bytes = bytes.unwrap_or(0);
        self.is_stateless = bytes.is_none();
    }

    /// Sets how far the supervisor lets a snapshot get.
    pub fn set_gate(&mut self, gate: SnapshotGate) {
        self.gate = gate;
    }

    /// Returns what the supervisor is to know.
    #[must_use]
    pub fn intake(&self) -> SnapshotIntake {
        let is_whole = self.gated.is_some();
        let is_staged = is_whole || !self.shelf.is_empty();
        let needed_bytes = self.incoming.as_ref().and(self.intake.needed_bytes).or(is_staged.then_some(0));
        SnapshotIntake { is_whole, needed_bytes, ..self.intake.clone() }
    }
}

/// Returns the disk space that a receiver demands before it begins a snapshot of so many stored bytes. The worst case is several times
/// as much, and would shut a member out of a disk that has held the state before. What it really takes is measured as it comes.
#[must_use]
pub fn expected_disk_bytes<G: StagingArea>(bytes: u64) -> u64 {
    G::disk_bytes_max(0).saturating_add(bytes).saturating_add(bytes / 8).min(G::disk_bytes_max(bytes))
}

#[cfg(test)]
mod tests;
