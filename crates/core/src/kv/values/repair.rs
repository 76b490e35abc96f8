//! Replaces a value that cannot be read with another member's copy. Every reader of values comes through here.
//!
//! A stub has the digest of its row, so no peer needs to be trusted, or to be current. The copy goes back to the value's own place in
//! its file: that needs no space, and a write that is cut short leaves nothing worse than there was.
//!
//! Peers send the value itself, so it does not matter how they store it. If its new frame has another length than the damaged one,
//! as it may after an upgrade of the library, the whole file is written anew.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use kuberaft_types::{Instant, NodeId, RowRevision};

use super::load::{BATCH_BYTES, FailedRead, Wanted, read};
use super::{PeerSearch, ValueError, ValueFault};
use crate::health::RepairKind;
use crate::kv::rules::StoreRules;
use crate::kv::{Row, View};

/// Values that are remembered for another attempt. Further ones wait for the next read or scrub.
const SUSPECTS_MAX: usize = 1024;
/// So many are in memory at a time during that attempt.
const RETRY_BATCH: usize = 16;
/// A file whose reads have failed for so long is written anew.
pub const GIVE_UP_FILE_AFTER: Duration = Duration::from_secs(5);
/// If reads still fail after so long, the disk has failed.
pub const GIVE_UP_DISK_AFTER: Duration = Duration::from_secs(30);

/// Why apply cannot go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyHold {
    /// The replica has started without a state.
    NoState,
    /// An entry needs a value that neither the disk nor a peer has supplied so far.
    Value(ValueError),
}

/// Names a value on every member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct ValueName {
    pub key: Bytes,
    pub revision: RowRevision,
}

/// What one peer has of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerCopy {
    /// Not verified yet.
    Value(Bytes),
    /// Its own copy is damaged.
    Damaged,
    /// It no longer has that revision.
    Compacted,
    /// It may have the value later.
    Unknown,
}

/// The other members, as a source of values.
pub trait ValuePeers: Send + Sync {
    /// Returns them in the order in which to ask.
    fn members(&self) -> Vec<NodeId>;

    /// Returns what `peer` has of each value, or nothing if it does not respond. It may block.
    fn fetch(&self, peer: NodeId, names: &[ValueName]) -> Vec<PeerCopy>;
}

/// What one replica knows of the damage to its values, and the count of its repairs.
#[derive(Default)]
pub struct Repairs(Mutex<RepairsState>);

#[derive(Default)]
struct RepairsState {
    is_enabled: bool,
    rules: StoreRules,
    /// Weak, because the transport holds the store, whose stubs lead here.
    peers: Option<Weak<dyn ValuePeers>>,
    suspects: BTreeMap<RowRevision, SuspectValue>,
    done: BTreeMap<RepairKind, u64>,
    has_cut_replay: bool,
    hold: Option<ApplyHold>,
    /// Since when reads have failed while the others have supplied the values.
    failing_since: Option<Instant>,
    has_given_up_files: bool,
    failed_disk: Option<ValueError>,
}

struct SuspectValue {
    key: Bytes,
    /// No peer has supplied it.
    is_missed: bool,
}

/// A failed read on its way to a good copy.
struct ValueSearch {
    wanted: Wanted,
    error: ValueError,
    stub: Row,
    found: Option<Row>,
}

impl Repairs {
    fn state(&self) -> MutexGuard<'_, RepairsState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Turns repairs on. Until then, damage is only reported.
    pub fn enable(&self, rules: impl Into<StoreRules>) {
        let mut state = self.state();
        state.is_enabled = true;
        state.rules = rules.into();
    }

    /// See [`Repairs::enable`].
    pub fn is_enabled(&self) -> bool {
        self.state().is_enabled
    }

    /// Fetches from `peers` for as long as the caller keeps them.
    pub fn fetch_from(&self, peers: &Arc<dyn ValuePeers>) {
        self.state().peers = Some(Arc::downgrade(peers));
    }

    /// Returns whether there is another member to repair from.
    pub fn has_peers(&self) -> bool {
        self.is_enabled() && self.peers().is_some_and(|peers| !peers.members().is_empty())
    }

    fn peers(&self) -> Option<Arc<dyn ValuePeers>> {
        self.state().peers.as_ref()?.upgrade()
    }

    /// Counts finished repairs.
    pub fn count(&self, kind: RepairKind, repairs: usize) {
        *self.state().done.entry(kind).or_default() += repairs as u64;
    }

    /// Returns the repairs since the last call.
    pub fn take_done(&self) -> BTreeMap<RepairKind, u64> {
        std::mem::take(&mut self.state().done)
    }

    /// Records that the start left committed entries to the running replica, because one of them needs a value from a peer, or more room.
    pub fn note_cut_replay(&self) {
        self.state().has_cut_replay = true;
    }

    /// See [`Repairs::note_cut_replay`].
    pub fn has_cut_replay(&self) -> bool {
        self.state().has_cut_replay
    }

    /// Records why apply stands still, or that it goes on.
    pub fn set_hold(&self, hold: Option<ApplyHold>) {
        self.state().hold = hold;
    }

    /// See [`Repairs::set_hold`].
    pub fn hold(&self) -> Option<ApplyHold> {
        self.state().hold.clone()
    }

    /// Returns the error of a disk whose reads keep failing although its files were written anew.
    pub fn failed_disk(&self) -> Option<ValueError> {
        self.state().failed_disk.clone()
    }

    /// Tries the unreadable values of `state` again, and draws the conclusions from errors of the disk that last. Call it about once a
    /// second. `state` is only asked for if there are such values.
    pub fn tend(&self, now: Instant, state: impl FnOnce() -> Option<View>) {
        // Without another copy, the file could not be written anew, and this member is better than none.
        let is_supplied = self.has_peers() && self.missed().is_empty();
        let failing_for = self.state().failing_since.filter(|_| is_supplied).map(|since| now.since(since));
        let gives_up = failing_for >= Some(GIVE_UP_FILE_AFTER)
            && !std::mem::replace(&mut self.state().has_given_up_files, true);
        let error = (self.suspects() > 0).then(state).flatten().and_then(|view| self.retry(&view, gives_up));
        let mut known = self.state();
        known.has_given_up_files &= error.is_some();
        known.failing_since =
            error.as_ref().map(|_| known.failing_since.filter(|_| is_supplied).unwrap_or(now));
        known.failed_disk = error.filter(|_| failing_for >= Some(GIVE_UP_DISK_AFTER));
    }

    /// Returns how many values are known to be unreadable here.
    pub fn suspects(&self) -> usize {
        self.state().suspects.len()
    }

    /// Returns those that no peer has supplied either, in order.
    pub fn missed(&self) -> Vec<RowRevision> {
        self.state().suspects.iter().filter(|(_, suspect)| suspect.is_missed).map(|(at, _)| *at).collect()
    }

    /// Returns whether this is news.
    fn suspect(&self, stub: &Row, is_missed: bool) -> bool {
        let suspects = &mut self.state().suspects;
        let has_room = suspects.len() < SUSPECTS_MAX || suspects.contains_key(&stub.revision());
        let suspect = SuspectValue { key: Bytes::copy_from_slice(stub.key()), is_missed };
        has_room
            && suspects.insert(stub.revision(), suspect).is_none_or(|known| is_missed && !known.is_missed)
    }

    /// Tries the unreadable values of `state` again. Returns an error of the disk, if there still is one. With `gives_up_files`, each
    /// file that has such an error is to be written anew.
    pub fn retry(&self, state: &View, gives_up_files: bool) -> Option<ValueError> {
        let mut stubs = Vec::new();
        self.state().suspects.retain(|revision, suspect| {
            let stub = state.row_of(&suspect.key, *revision);
            stubs.extend(stub.cloned());
            stub.is_some() || revision.main > state.revision()
        });
        let mut disk_error = None;
        for batch in stubs.chunks(RETRY_BATCH) {
            let failed = read(Wanted::all(batch), |intact, _, _| {
                drop(self.state().suspects.remove(&batch[intact.at].revision()));
            });
            for (wanted, error) in failed.iter().filter(|(_, error)| error.fault == ValueFault::Disk) {
                if gives_up_files {
                    wanted.home.source.give_up(&error.what);
                }
                disk_error = Some(error.clone());
            }
            // What is still missed stays a suspect.
            let _ = self.replace(batch, failed);
        }
        disk_error
    }

    /// Finds good copies for the reads that failed among `rows`, and repairs the files. Returns the whole rows by their places.
    pub(super) fn replace(
        &self,
        rows: &[Row],
        failed: Vec<FailedRead>,
    ) -> Result<Vec<(usize, Row)>, ValueError> {
        let search = |(wanted, error): FailedRead| ValueSearch {
            stub: rows[wanted.at].clone(),
            found: None,
            wanted,
            error,
        };
        let mut searches: Vec<ValueSearch> = failed.into_iter().map(search).collect();
        if self.is_enabled() {
            self.search(&mut searches);
        }
        for search in searches.iter_mut().filter(|search| search.wanted.is_compressed()) {
            search.found = search.found.take().map(Row::recompressed);
        }
        for of_file in searches.chunk_by_mut(|a, b| Arc::ptr_eq(&a.wanted.home, &b.wanted.home)) {
            self.settle(of_file);
        }
        searches.into_iter().map(|search| Ok((search.wanted.at, search.found.ok_or(search.error)?))).collect()
    }

    fn search(&self, searches: &mut [ValueSearch]) {
        let peers = self.peers();
        for search in searches.iter_mut() {
            // The scrub also reads values that are cached.
            search.found.clone_from(&search.wanted.stored.slot().whole);
            search.error.search = if peers.is_some() { PeerSearch::Lost } else { PeerSearch::Unanswered };
        }
        let Some(peers) = peers else { return };
        let rules = self.state().rules;
        for peer in peers.members() {
            let mut open = searches.iter_mut().filter(|search| search.found.is_none()).peekable();
            let mut responds = true;
            while open.peek().is_some() {
                let (mut batch, mut bytes) = (Vec::new(), 0);
                while let Some(search) =
                    open.next_if(|next| bytes == 0 || bytes + next.stub.encoded_bytes() <= BATCH_BYTES)
                {
                    bytes += search.stub.encoded_bytes();
                    batch.push(search);
                }
                let names: Vec<ValueName> = batch.iter().map(|search| search.name()).collect();
                let mut copies = if responds { peers.fetch(peer, &names) } else { Vec::new() }.into_iter();
                responds = copies.len() > 0;
                for search in batch {
                    search.take(copies.next().unwrap_or(PeerCopy::Unknown), rules);
                }
            }
        }
    }

    /// Writes back what was found of one file's values, and remembers the rest.
    fn settle(&self, searches: &mut [ValueSearch]) {
        let source = Arc::clone(&searches[0].wanted.home.source);
        let changed = searches.iter().filter(|search| search.error.fault == ValueFault::Changed);
        let mut patches = Vec::new();
        for (wanted, found) in changed.filter_map(|search| Some((&search.wanted, search.found.as_ref()?))) {
            match found.stored_value() {
                stored if stored.len() == wanted.stored_len() => patches.push((wanted.bytes.start, stored)),
                _ => source.give_up("a repaired value does not fit its place"),
            }
        }
        if !patches.is_empty() && source.restore(&patches) {
            self.count(RepairKind::Value, patches.len());
        }
        let mut is_reported = false;
        for search in searches.iter_mut().filter(|search| search.error.fault != ValueFault::Revoked) {
            if search.found.is_some() && search.error.fault != ValueFault::Disk {
                self.state().suspects.remove(&search.stub.revision());
                continue;
            }
            search.explain();
            // A lost file has thousands of values, and one line says enough.
            let is_own_cause = search.error.fault == ValueFault::Changed;
            if self.suspect(&search.stub, search.found.is_none()) && (is_own_cause || !is_reported) {
                source.report(&search.error);
                is_reported = true;
            }
        }
    }
}

impl ValueSearch {
    fn name(&self) -> ValueName {
        ValueName { key: self.stub.shared_key(), revision: self.stub.revision() }
    }

    fn take(&mut self, copy: PeerCopy, rules: StoreRules) {
        let stub = &self.stub;
        let outcome = match copy {
            PeerCopy::Value(value) => {
                let whole = Row::put(
                    stub.revision(),
                    stub.key(),
                    &value,
                    stub.create_revision(),
                    stub.version(),
                    stub.lease(),
                );
                let is_same = whole.digest() == stub.digest() && whole.value_crc() == stub.value_crc();
                self.found = rules.takes_copy(is_same).then_some(whole);
                PeerSearch::Lost
            }
            PeerCopy::Damaged => PeerSearch::Lost,
            PeerCopy::Compacted => PeerSearch::Compacted,
            PeerCopy::Unknown => PeerSearch::Unanswered,
        };
        self.error.search = self.error.search.max(outcome);
    }

    fn explain(&mut self) {
        let way_out = match self.error.search {
            _ if self.found.is_some() => "another member supplies it meanwhile",
            PeerSearch::NotAsked => "use another member or a backup",
            PeerSearch::Lost if self.error.fault == ValueFault::Disk => "try again, and check the disk",
            PeerSearch::Lost => {
                "no member has a good copy, so write the key again, for example from a backup, or delete it"
            }
            PeerSearch::Unanswered => {
                "no member that responds has a good copy, so start any that is down, or else write the key again, for example from a backup"
            }
            PeerSearch::Compacted => "the other members have compacted it",
        };
        let (key, revision) = (self.stub.key(), self.stub.mod_revision());
        let key = key[..key.len().min(256)].escape_ascii();
        self.error.what =
            format!("{} at the value of key \"{key}\", revision {revision}; {way_out}", self.error.what);
    }
}

/// Returns this member's own copy of a value. It never asks a peer, or two damaged members would ask each other without end.
#[must_use]
pub fn copy_for_peer(state: &View, name: &ValueName) -> PeerCopy {
    let Some(row) = state.row_of(&name.key, name.revision) else {
        return if name.revision.main < state.compact_revision() {
            PeerCopy::Compacted
        } else {
            PeerCopy::Unknown
        };
    };
    if let Some(whole) = row.cached() {
        return PeerCopy::Value(whole.shared_value());
    }
    let mut copy = PeerCopy::Unknown;
    let wanted = Wanted::all(std::slice::from_ref(row));
    for (wanted, error) in read(wanted, |_, value, _| copy = PeerCopy::Value(Bytes::copy_from_slice(value))) {
        if matches!(error.fault, ValueFault::Changed | ValueFault::Missing) {
            let repairs = &wanted.home.cache.repairs;
            let is_known = repairs.state().suspects.contains_key(&name.revision);
            if !is_known {
                repairs.suspect(row, false);
            }
            copy = PeerCopy::Damaged;
        }
    }
    copy
}
