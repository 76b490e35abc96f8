//! The thread that reads all stored data again, slowly, so that damage is repaired while the other copies are still good.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kuberaft_core::kv::{GIVE_UP_DISK_AFTER, GIVE_UP_FILE_AFTER, Row, ValueError, ValueFault, scrub_rows};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::data_dir::ScrubPlace;
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::state::{CheckpointStore, SledPart, scrub_sled, with_sled};
use kuberaft_replica::storage::wal::Pacer;
use kuberaft_types::LogIndex;

use super::repair_thread::{Caretaker, ROUND_INTERVAL};
use super::shutdown::ReplicaFailure;
use super::{unix_ms, value_cache};
use crate::time_slice;

/// Bytes per second: usually, and after a read has met damage.
const CALM_RATE: u64 = 4 << 20;
const ALARMED_RATE: u64 = 64 << 20;
/// A value that stays damaged must not keep the scrub running.
const ALARM_INTERVAL: Duration = Duration::from_hours(1);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// Values are read so many bytes at a time. Their stubs are taken in larger lots, since that sorts all rows, but not all at once,
/// since a stub keeps a collected file on the disk.
const READ_BYTES: usize = 1 << 20;
const LOT_BYTES: usize = 256 << 20;

struct Scrubber<'a, F, S> {
    care: &'a Caretaker<F, S>,
    directory: Option<PathBuf>,
    place: ScrubPlace,
    saved_at: Instant,
    rate: u64,
    /// Since when each pass has had a file that it could not read, and whether this one has.
    failing_since: Option<Instant>,
    has_failed: bool,
    is_log_intact: bool,
}

pub(super) fn run<F: Files, S: CheckpointStore>(care: &Caretaker<F, S>) -> Result<(), ReplicaFailure> {
    time_slice::lengthen();
    value_cache::warm(care.view(), &care.cache, &|time| care.waits(time));
    if care.scrub_interval.is_zero() {
        let _ = care.stop.recv();
        return Ok(());
    }
    let directory = with_sled(&care.state, |sled| sled.directory());
    let place = directory.as_deref().map_or_default(ScrubPlace::read);
    let mut scrubber = Scrubber {
        care,
        directory,
        place,
        saved_at: Instant::now(),
        rate: CALM_RATE,
        failing_since: None,
        has_failed: false,
        is_log_intact: true,
    };
    Ok(scrubber.keep_scrubbing()?)
}

/// Without repairs, damage that the state covers does not end the node: a second damaged member must not cost the majority.
fn ends_node(repairs: bool, closed_through: Option<LogIndex>, covered: LogIndex) -> bool {
    !repairs && closed_through > Some(covered)
}

impl<F: Files, S: CheckpointStore> Scrubber<'_, F, S> {
    fn keep_scrubbing(&mut self) -> Result<(), StorageError> {
        let Caretaker { cache, metrics, scrub_interval, .. } = self.care;
        let interval_ms = u64::try_from(scrub_interval.as_millis()).unwrap_or(u64::MAX).max(1);
        if self.place.began_ms == 0 {
            self.place.began_ms = unix_ms();
            self.save();
        }
        let (mut failures, mut alarmed_at) = (0, None::<Instant>);
        loop {
            metrics.storage_scrub_end_seconds.set(i64::try_from(self.place.clean_ms / 1000).unwrap_or(0));
            if !self.care.waits(ROUND_INTERVAL.min(*scrub_interval)) {
                return Ok(());
            }
            let is_alarmed = cache.usage().failures > failures
                && alarmed_at.is_none_or(|at| at.elapsed() > ALARM_INTERVAL);
            let is_due = self.place.next.is_some()
                || unix_ms().abs_diff(self.place.began_ms) >= interval_ms
                || self.failing_since.is_some_and(|since| since.elapsed() >= GIVE_UP_DISK_AFTER);
            if !(is_due || is_alarmed) || !self.care.has_directory() {
                continue;
            }
            // Compressed values count by their own size, here and in the pauses, because each is expanded to be verified.
            let state_bytes =
                self.care.view().map_or(0, |view| view.size_bytes() + 2 * view.resident_bytes());
            let all_bytes = state_bytes + self.care.log.size_bytes();
            let needed_rate = all_bytes.saturating_mul(2000) / interval_ms;
            self.rate = needed_rate.max(if is_alarmed { ALARMED_RATE } else { CALM_RATE });
            alarmed_at = is_alarmed.then(Instant::now).or(alarmed_at);
            self.pass()?;
            self.save();
            failures = cache.usage().failures;
        }
    }

    /// Runs until the pass has ended, or the replica stops.
    fn pass(&mut self) -> Result<(), StorageError> {
        let parts = [Self::scrub_log, Self::scrub_values, Self::scrub_indexes, Self::scrub_sled];
        if self.place.next.is_none() {
            self.place = ScrubPlace { began_ms: unix_ms(), next: Some((0, 0)), ..self.place };
        }
        while let Some((part, from)) = self.place.next.filter(|(part, _)| *part < parts.len()) {
            parts[part](self, from)?;
            self.care.publish_damage();
            if !self.care.waits(Duration::ZERO) {
                return Ok(());
            }
            self.place.next = Some((part + 1, 0));
        }
        self.place.next = None;
        if std::mem::replace(&mut self.is_log_intact, true) {
            self.place.clean_ms = unix_ms();
        }
        if !std::mem::take(&mut self.has_failed) {
            self.failing_since = None;
            self.care.damage.lock().failed_disk = None;
        }
        Ok(())
    }

    fn save(&mut self) {
        self.directory.iter().for_each(|directory| self.place.write(directory));
        self.saved_at = Instant::now();
    }

    /// Notes that the current part continues at `next`. Returns false if the replica stops.
    fn reaches(&mut self, next: u64) -> bool {
        let goes_on = self.care.waits(Duration::ZERO);
        if let Some((_, from)) = self.place.next.as_mut().filter(|_| goes_on) {
            *from = next;
        }
        if self.saved_at.elapsed() >= SAVE_INTERVAL {
            self.save();
        }
        goes_on
    }

    fn pace(&self, bytes: usize) -> ControlFlow<()> {
        self.care.metrics.storage_scrubbed_bytes_total.inc_by(bytes as u64);
        let pause = Duration::from_micros(bytes as u64 * 1_000_000 / self.rate);
        if self.care.waits(pause) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    /// Runs a check, and repeats it while the disk cannot read. Returns the damage, and records it if new files are unreadable too.
    fn check(&mut self, run: impl Fn(Pacer<'_>) -> Result<(), StorageError>) -> Option<StorageError> {
        let mut first_failure = None;
        loop {
            let (path, cause) = match run(&mut |bytes| self.pace(bytes)).err()? {
                damage @ StorageError::Damaged(_) => return Some(damage),
                StorageError::Disk { operation: "read", path, source } => (path, source),
                error => {
                    tracing::warn!(%error, "a file was not scrubbed");
                    return None;
                }
            };
            let since = *first_failure.get_or_insert_with(Instant::now);
            if since.elapsed() >= GIVE_UP_FILE_AFTER {
                let is_again = !std::mem::replace(&mut self.has_failed, true);
                if self.care.cache.repairs.has_peers()
                    && self.failing_since.get_or_insert(since).elapsed() >= GIVE_UP_DISK_AFTER
                    && is_again
                {
                    self.care.damage.lock().failed_disk =
                        Some(ValueError::new(&path, ValueFault::Disk, cause.to_string()));
                }
                return Some(StorageError::damaged(&path, format!("it cannot be read: {cause}")));
            }
            if !self.care.waits(ROUND_INTERVAL) {
                return None;
            }
        }
    }

    fn scrub_log(&mut self, from: u64) -> Result<(), StorageError> {
        let care = self.care;
        let segments = Arc::clone(&care.segments.lock());
        for segment in segments.iter().filter(|segment| segment.sequence >= from) {
            if !self.reaches(segment.sequence) {
                break;
            }
            let Some(damage) = self.check(|pace| segment.run(Some(pace))) else { continue };
            // A segment that has just been compacted looks the same.
            let is_listed = || care.segments.lock().iter().any(|listed| listed.sequence == segment.sequence);
            if !(is_listed() && care.waits(2 * ROUND_INTERVAL) && is_listed()) {
                continue;
            }
            if ends_node(
                care.cache.repairs.is_enabled(),
                segment.through,
                care.state.lock().checkpoint().applied.index,
            ) {
                return Err(damage);
            }
            self.is_log_intact = false;
            care.log_failures.lock().push(damage);
        }
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "all parts have one signature")]
    fn scrub_values(&mut self, mut from: u64) -> Result<(), StorageError> {
        // Later values wait for the next pass, or a busy store would never see the end of this one.
        let end = self.care.store.summary().revision.0;
        while let Some(view) =
            self.care.view().filter(|view| from <= end && view.size_bytes() > view.resident_bytes())
        {
            let rows = view.rows_by_revision().into_iter();
            let mut stubs = rows
                .filter(move |row| row.is_stub() && (from..=end).contains(&row.mod_revision().0))
                .peekable();
            let (mut lot, mut bytes, mut last) = (Vec::<Vec<Row>>::new(), 0, from);
            while let Some(row) = stubs.next_if(|next| bytes < LOT_BYTES || next.mod_revision().0 == last) {
                let batch = bytes / READ_BYTES;
                (bytes, last) = (bytes + row.value_len(), row.mod_revision().0);
                lot.resize_with(batch + 1, Vec::new);
                lot[batch].push(row);
            }
            from = stubs.next().map_or(u64::MAX, |next| next.mod_revision().0);
            drop((stubs, view));
            for rows in lot.into_iter().filter(|rows| !rows.is_empty()) {
                if !self.reaches(rows[0].mod_revision().0) {
                    return Ok(());
                }
                // What stays damaged has been logged, and the repair thread tries it again.
                let _ = (scrub_rows(&rows), self.pace(rows.iter().map(Row::value_len).sum()));
            }
        }
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "all parts have one signature")]
    fn scrub_indexes(&mut self, from: u64) -> Result<(), StorageError> {
        let files = with_sled(&self.care.state, |sled| sled.value_checks()).unwrap_or_default();
        for (at, file) in (0..).zip(files).filter(|(at, _)| *at >= from) {
            if self.reaches(at)
                && let Some(StorageError::Damaged(damage)) = self.check(|pace| file.run(Some(pace)))
            {
                file.give_up(&damage.what);
            }
        }
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "all parts have one signature")]
    fn scrub_sled(&mut self, from: u64) -> Result<(), StorageError> {
        let state = &self.care.state;
        for (at, part) in (0..).zip([SledPart::Identity, SledPart::Generation]).filter(|(at, _)| *at >= from)
        {
            if self.reaches(at)
                && let Some(StorageError::Damaged(damage)) = self.check(|pace| scrub_sled(state, part, pace))
            {
                with_sled(state, |sled| sled.give_up(part, &damage.what));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_ends_the_node_only_where_its_state_needs_the_segment() {
        let ends = |repairs, through: Option<u64>| ends_node(repairs, through.map(LogIndex), LogIndex(10));
        assert!(ends(false, Some(11)));
        assert!(!ends(false, Some(10)) && !ends(false, None) && !ends(true, Some(11)));
    }
}
