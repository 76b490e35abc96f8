//! Gives the space of dead records back, in rounds between checkpoints.
//!
//! A round begins with a survey of the newest checkpoint's live records. It then collects value files, and rewrites sled's blocks
//! if they are mostly dead. It runs in pieces, and what it has replaced is removed before it writes more. Nothing depends on a
//! round, so one that finds no room is given up, and tried again when something has changed.

use std::sync::atomic::Ordering;

use kuberaft_core::supervisor::DiskBudget;
use kuberaft_types::{LogPosition, RowRevision};

use super::planning::{Planning, RoundPlan};
use super::{CHECKPOINT_FIXED_BYTES, STAGING_FIXED_BYTES, SledStore, sled_bytes_max};
use crate::storage::StorageError;
use crate::storage::files::{FREED_BYTES, OsFiles};
use crate::storage::space::{Space, free_bytes};
use crate::storage::state::garbage::{FLOORS_PER_FILE, Garbage, StateBytes, Survey};
use crate::storage::state::generation::Remains;
use crate::storage::state::rewrite::Rewrite;
use crate::storage::state::rules::StateRules;
use crate::storage::state::value_files::{Collection, FILE_BYTES, ValueFiles};
use crate::storage::state::values::VALUE_BYTES_MIN;
use crate::storage::state::{CheckpointStore, DiskPressure, LiveState, Recorded};
use crate::storage::wal::Options;

/// A round leaves this much free for the log and for checkpoints, or an eighth of a smaller reserve.
const UNTOUCHED_BYTES: u64 = 12 << 20;
/// Below this, replaying the log at a start may not fit.
const EXHAUSTED_BYTES: u64 = 48 << 20;
/// Large values of format 5 move out of sled if there are this many times the floor of a rewrite.
const INLINE_FLOORS: u64 = 4;

/// Replaced files that readers may hold. Each takes a descriptor.
const HELD_FILES_MAX: usize = 64;

/// The round under way, and what earlier ones have found.
pub(super) struct Reclaim {
    pub(super) reserve_bytes: u64,
    pub(super) file_bytes: u64,
    pub(super) piece_bytes: u64,
    planning: Option<Planning>,
    collection: Option<Collection<OsFiles>>,
    /// For the rewrite that follows the collection, with the first block that these records do not cover.
    next_rewrite: Option<(LiveState, u64)>,
    rewrite: Option<Rewrite>,
    /// The generation before this one.
    remains: Option<Remains>,
    /// The single file of format 6 is longer than its record says.
    is_trimming: bool,
    surveyed: Option<Surveyed>,
}

/// How things stood at the last survey.
#[derive(Clone, Copy)]
struct Surveyed {
    garbage: Garbage,
    free_bytes: u64,
}

impl Default for Reclaim {
    fn default() -> Self {
        Self {
            reserve_bytes: Space::default_reserve_bytes(&Options::default()),
            file_bytes: FILE_BYTES,
            piece_bytes: 0,
            planning: None,
            collection: None,
            next_rewrite: None,
            rewrite: None,
            remains: None,
            is_trimming: false,
            surveyed: None,
        }
    }
}

impl Reclaim {
    pub(super) fn is_rewriting(&self) -> bool {
        self.rewrite.is_some() || self.next_rewrite.is_some()
    }

    fn has_round(&self) -> bool {
        self.planning.is_some() || self.collection.is_some() || self.is_rewriting()
    }

    /// Ends the round, because a snapshot replaces the state.
    pub(super) fn cancel(&mut self, files: &mut ValueFiles<OsFiles>) {
        if let Some(mut collection) = self.collection.take() {
            collection.skip(files);
        }
        self.planning = None;
        self.next_rewrite = None;
        self.rewrite = None;
        self.surveyed = None;
    }

    /// Removes a generation that was replaced; if it is large, only a part now.
    pub(super) fn remove(&mut self, mut remains: Remains) -> Result<(), StorageError> {
        self.is_trimming = false;
        self.remains.take().map_or(Ok(()), Remains::remove)?;
        self.remains = remains.shrink()?.then_some(remains);
        Ok(())
    }

    fn untouched_bytes(&self) -> u64 {
        UNTOUCHED_BYTES.min(DiskBudget::new(self.reserve_bytes).freeing_floor())
    }

    fn surveyed_blocks(&self) -> u64 {
        self.surveyed.map_or(0, |surveyed| surveyed.garbage.live.blocks)
    }
}

/// A round that fills the disk is cancelled, and its space is free again.
fn unless_full<T>(result: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
    result.map(Some).or_else(|error| if error.is_full() { Ok(None) } else { Err(error) })
}

impl SledStore {
    fn is_removing(&self) -> bool {
        self.reclaim.remains.is_some()
            || self.reclaim.is_trimming
            || self.generation.values.files.is_removing()
    }

    fn is_at_work(&self) -> bool {
        self.is_removing() || self.reclaim.has_round()
    }

    fn stored_bytes(&self) -> Result<StateBytes, StorageError> {
        // Records that sled has not reused, such as those of earlier checkpoints, are garbage too.
        let by_file = self.generation.sled_bytes()?.saturating_sub(2 * STAGING_FIXED_BYTES) / 3;
        Ok(StateBytes {
            values: self.generation.values.size_bytes(),
            blocks: self.committed.bytes.max(by_file),
        })
    }

    /// Returns how things stand, as a function of what is live.
    fn garbage_of(&self, stored: StateBytes, free_bytes: u64) -> impl Fn(StateBytes) -> Garbage + use<> {
        let reserve_bytes = self.reclaim.reserve_bytes;
        let floor = StateBytes {
            values: self.reclaim.file_bytes / FLOORS_PER_FILE,
            blocks: self.rewrite_floor_bytes,
        };
        move |live| {
            // A rewrite has to begin while there is still room for it, and for what is written meanwhile.
            let is_short = free_bytes < 2 * (reserve_bytes + sled_bytes_max(live.blocks));
            Garbage { stored, live, floor, is_short }
        }
    }

    pub(super) fn disk_pressure(&self) -> DiskPressure {
        match free_bytes(&self.data).unwrap_or(u64::MAX) {
            free if free < EXHAUSTED_BYTES => DiskPressure::Exhausted,
            free if free < 2 * self.reclaim.reserve_bytes => DiskPressure::Short,
            _ => DiskPressure::None,
        }
    }

    pub(super) fn room_to_hold(&self, live_bytes: u64) -> u64 {
        // What is being removed has just been rewritten, and is about to be free.
        if self.reclaim.remains.is_some() {
            return 0;
        }
        let stored = StateBytes { values: self.generation.values.size_bytes(), blocks: self.committed.bytes };
        let live = Garbage::estimate_live(stored, live_bytes, self.reclaim.surveyed_blocks());
        let written = self.reclaim.rewrite.as_ref().map_or(0, Rewrite::written_bytes);
        sled_bytes_max(live.blocks.saturating_sub(written)).saturating_sub(self.reclaim.reserve_bytes / 2)
    }

    /// Whether large values of format 5 are to leave sled's blocks. For a while, they take their space twice.
    fn converts_inline(&self, free_bytes: u64) -> bool {
        let inline_bytes = self.inline_value_bytes.load(Ordering::Relaxed);
        inline_bytes > INLINE_FLOORS * self.rewrite_floor_bytes
            && free_bytes > inline_bytes + 2 * self.reclaim.reserve_bytes
    }

    /// Whether a rewrite would spare the next start from reading the values.
    fn adds_digests(&self) -> bool {
        self.undigested_bytes.load(Ordering::Relaxed) > self.rewrite_floor_bytes
    }

    /// A slow reader must not cost the others their writes.
    pub(super) fn limit_held_files(&self) {
        self.generation
            .values
            .files
            .revoke_held(|| if self.disk_pressure() == DiskPressure::None { HELD_FILES_MAX } else { 0 });
    }

    pub(super) fn is_survey_due(&self, live_bytes: u64) -> Result<bool, StorageError> {
        if self.is_at_work() || self.is_repair_due {
            return Ok(!self.is_at_work());
        }
        let (stored, free_bytes) = (self.stored_bytes()?, free_bytes(&self.data)?);
        let live = Garbage::estimate_live(stored, live_bytes, self.reclaim.surveyed_blocks());
        let garbage = self.garbage_of(stored, free_bytes)(live);
        let values = &self.generation.values;
        let is_due = garbage.needs_collection() || garbage.needs_rewrite() || values.single_bytes > 0;
        // What the last round could not do, the next one cannot either until something has changed.
        let has_changed = self.reclaim.surveyed.is_none_or(|last| {
            let sum = |bytes: StateBytes| bytes.values + bytes.blocks;
            let change = sum(stored).abs_diff(sum(last.garbage.stored))
                + live_bytes.abs_diff(sum(last.garbage.live))
                + free_bytes.saturating_sub(last.free_bytes);
            change > (live_bytes / 32).max(garbage.floor.values / 4)
                || garbage.is_short != last.garbage.is_short
        });
        Ok((is_due || self.adds_digests() || self.converts_inline(free_bytes)) && has_changed)
    }

    pub(super) fn may_begin_round(&self, at: LogPosition) -> bool {
        !self.reclaim.has_round() && StateRules::default().may_collect(at, self.checkpoint.applied)
    }

    /// Plans a round from the live records of the newest checkpoint, which has about so many `rows`. With `always_rewrites`, sled's
    /// garbage does not matter.
    pub(super) fn begin_round(
        &mut self,
        rows: u64,
        live: impl FnOnce() -> LiveState + Send + 'static,
        always_rewrites: bool,
    ) -> Result<(), StorageError> {
        let repairs = std::mem::take(&mut self.is_repair_due);
        let always_rewrites =
            always_rewrites || (repairs && self.damaged.contains(&super::SledPart::Generation));
        let free_bytes = free_bytes(&self.data)?;
        let Some(separated_from) = self.generation.values.separated_from() else { return Ok(()) };
        let converts_inline = self.converts_inline(free_bytes);
        let from = if converts_inline { RowRevision::default() } else { separated_from };
        let garbage_of = self.garbage_of(self.stored_bytes()?, free_bytes);
        let room_bytes = free_bytes.saturating_sub(self.reclaim.untouched_bytes());
        let file_bytes_max = self.reclaim.file_bytes.min(room_bytes / 2);
        let rewrites = always_rewrites || converts_inline || self.adds_digests();
        let (files, next_block) = (self.generation.values.files.begin_survey(), self.committed.blocks);
        let plan = move || {
            let survey = Survey::new(live());
            let large = StateRules::default().kept(survey.large_rows(VALUE_BYTES_MIN, from));
            let garbage = garbage_of(survey.bytes(&large));
            let collection = files.plan(&large, garbage.goal(file_bytes_max));
            let rewrite = (rewrites || garbage.needs_rewrite()).then(|| (survey.into_records(), next_block));
            RoundPlan { garbage, free_bytes, collection, rewrite }
        };
        if rows < self.background_rows_min {
            self.reclaim.planning = Some(Planning::Done(plan()));
            return Ok(());
        }
        match Planning::in_background(plan) {
            Ok(planning) => self.reclaim.planning = Some(planning),
            // The round stays due, so a later checkpoint tries again.
            Err(error) => {
                tracing::warn!(%error, "cannot start the thread that looks for space to reclaim");
                self.is_repair_due = repairs;
            }
        }
        Ok(())
    }

    fn begin_copy(&mut self, live: LiveState, next_block: u64) -> Result<(), StorageError> {
        let staging = unless_full(self.stage())?;
        self.reclaim.rewrite = staging.map(|staging| Rewrite::new(staging, live, next_block));
        Ok(())
    }

    /// Does the next piece of the round. Returns whether there is more to do.
    pub(super) fn continue_round(&mut self) -> Result<bool, StorageError> {
        self.reclaim.piece_bytes = 0;
        if self.is_removing() {
            self.remove_piece()?;
            return Ok(self.is_at_work());
        }
        if let Some(planning) = self.reclaim.planning.take_if(|planning| planning.is_done()) {
            let RoundPlan { garbage, free_bytes, collection, rewrite } = planning.into_plan();
            self.reclaim.surveyed = Some(Surveyed { garbage, free_bytes });
            self.reclaim.collection = Some(self.generation.values.files.begin_collection(collection));
            self.reclaim.next_rewrite = rewrite;
        }
        if let Some(collection) = self.reclaim.collection.take() {
            self.collect_piece(collection)?;
        } else if let Some((live, next_block)) = self.reclaim.next_rewrite.take() {
            // The least that sled takes. If it turns out to be more than there is, the rewrite is cancelled.
            let needed_bytes = self.reclaim.surveyed_blocks() / 4 * 5 + STAGING_FIXED_BYTES;
            // The single file belongs to the old generation, and goes with it.
            if self.generation.values.single_bytes == 0 && self.has_room_for(needed_bytes)? {
                self.begin_copy(live, next_block)?;
            }
        } else if let Some(rewrite) = self.reclaim.rewrite.take() {
            self.rewrite_piece(rewrite)?;
        }
        Ok(self.is_at_work())
    }

    fn has_room_for(&self, bytes: u64) -> Result<bool, StorageError> {
        Ok(free_bytes(&self.data)? >= bytes + self.reclaim.untouched_bytes())
    }

    fn remove_piece(&mut self) -> Result<(), StorageError> {
        self.reclaim.piece_bytes = FREED_BYTES;
        let at_once = self.disk_pressure() != DiskPressure::None;
        let values = &mut self.generation.values;
        if let Some(mut remains) = self.reclaim.remains.take() {
            if at_once {
                remains.remove()?;
            } else if remains.shrink()? {
                self.reclaim.remains = Some(remains);
            }
        } else if self.reclaim.is_trimming {
            self.reclaim.is_trimming = values.trim_single(if at_once { u64::MAX } else { FREED_BYTES })?;
        } else {
            values.files.remove_part(at_once)?;
        }
        Ok(())
    }

    fn collect_piece(&mut self, mut collection: Collection<OsFiles>) -> Result<(), StorageError> {
        // Any piece may end in a record, and sled cannot recover from a failed write.
        let may_record = self.generation.make_room(CHECKPOINT_FIXED_BYTES)?;
        // First of all, because the dead end of the single file may be the only room that there is.
        let has_cut = may_record && self.generation.values.cut_single(collection.last_unadopted());
        let needed_bytes = collection.needed_bytes();
        let may_write = may_record && (needed_bytes == 0 || self.has_room_for(needed_bytes)?);
        let files = &mut self.generation.values.files;
        let mut has_switched = false;
        if !has_cut {
            if collection.is_done() {
                return Ok(());
            }
            let piece = if may_write { unless_full(collection.write_piece(files))? } else { None };
            let Some(piece) = piece else {
                if collection.skip(files) {
                    self.reclaim.collection = Some(collection);
                }
                return Ok(());
            };
            self.reclaim.piece_bytes = piece.bytes;
            has_switched = piece.has_switched;
        }
        if has_cut || has_switched {
            self.generation.commit(Recorded::new(&self.checkpoint, self.committed))?;
            self.reclaim.is_trimming = has_cut;
        }
        self.reclaim.collection = Some(collection);
        Ok(())
    }

    fn rewrite_piece(&mut self, mut rewrite: Rewrite) -> Result<(), StorageError> {
        if !self.has_room_for(0)? {
            return Ok(());
        }
        let before = rewrite.written_bytes();
        let has_more = unless_full(rewrite.write_piece(&self.generation, self.committed.blocks))?;
        self.reclaim.piece_bytes = rewrite.written_bytes() - before;
        match has_more {
            Some(true) => self.reclaim.rewrite = Some(rewrite),
            Some(false) => {
                self.switch(rewrite.staging.into_generation(), self.checkpoint.clone(), true)?;
            }
            None => {}
        }
        Ok(())
    }
}
