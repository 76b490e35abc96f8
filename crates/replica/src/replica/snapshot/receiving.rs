//! Taking snapshots in: at most one at a time, and none while one waits to be installed. What breaks is continued where it
//! broke; what nobody continues, and what the disk has no room for, is discarded.

use std::time::Duration;

use super::{Chunk, Header, IncomingSnapshot, Shelf, SnapshotRefused};
use crate::raft::Event;
use crate::storage::space::NoRoom;
use crate::storage::{StagingArea, StorageError};
use crate::types::{Instant, NodeId, Term};

/// A snapshot of which nothing came for so long is discarded: nobody will continue it.
const ABANDONED: Duration = Duration::from_mins(1);

/// A state with this many bytes for each key is taken to consist of large values, which are stored only once.
const LARGE_KEY_BYTES: u64 = 4 << 10;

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
        }
    }

    /// Discards a snapshot that nobody continues. To be called now and then.
    pub fn expire(&mut self, now: Instant) {
        if now.since(self.touched) > ABANDONED {
            self.incoming = None;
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
        self.incoming = None;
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
        let is_meant = |incoming: &mut IncomingSnapshot<G>| incoming.header.id == id && incoming.from == from;
        let Some(mut incoming) = self.incoming.take_if(is_meant) else {
            return Err(SnapshotRefused::Outdated("another snapshot replaced it"));
        };
        self.touched = now;
        match incoming.take(chunk) {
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
        let (from, Header { id, term, session, snapshot, .. }) = (incoming.from, incoming.header.clone());
        let staged = self.shelf.put(incoming.finish()?);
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
            () => expected_disk_bytes::<G>(header.keys, header.bytes_max),
        };
        let needed = u128::from(bytes_max) * u128::from(whole) / u128::from(whole_max.max(1));
        let reserve_bytes =
            if whole < self.replaced_bytes { self.reserve_bytes / 8 } else { self.reserve_bytes };
        let checked = NoRoom::check(u64::try_from(needed).unwrap_or(u64::MAX), reserve_bytes, free_bytes);
        checked.map_err(|no_room| self.refused(SnapshotRefused::NoRoom(no_room.to_string())))
    }

    /// Logs want of room once.
    fn refused(&mut self, refused: SnapshotRefused) -> SnapshotRefused {
        let refused = match refused {
            // What is staged is a database of its own, and is discarded: log and state have not failed.
            SnapshotRefused::Failed(error) if error.is_full() => SnapshotRefused::NoRoom(error.to_string()),
            refused => refused,
        };
        if let SnapshotRefused::NoRoom(why) = &refused
            && !std::mem::replace(&mut self.is_short, true)
        {
            tracing::warn!("a snapshot from the leader is refused until there is more disk space: {why}");
        }
        refused
    }
}

/// Returns the disk space that a receiver demands for a snapshot of so many keys and stored bytes.
#[must_use]
pub fn expected_disk_bytes<G: StagingArea>(keys: u64, bytes: u64) -> u64 {
    let worst = G::disk_bytes_max(bytes);
    // The worst case is several times the usual one, and would shut a member out of a disk that has held the state before.
    let likely = G::disk_bytes_max(0).saturating_add(bytes).saturating_add(bytes / 8);
    if bytes / keys.max(1) >= LARGE_KEY_BYTES { likely.min(worst) } else { worst }
}

/// Sets what the present state takes on disk; `None` if there is none. A smaller snapshot may use most of the reserve: it is how a
/// member with a full disk learns of the deletes that have made room on the others.
pub fn set_replaced_bytes<G>(receiving: &mut Receiving<G>, bytes: Option<u64>) {
    receiving.replaced_bytes = bytes.unwrap_or(0);
    receiving.is_stateless = bytes.is_none();
}

#[cfg(test)]
mod tests;
