//! Turns stubs into whole rows, and verifies each value against its stub.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use super::compression::expand;
use super::{StoredValue, ValueError, ValueFault, ValueHome, cache};
use crate::kv::{CompareTarget, Keys, Op, Row, SortBy, StateRecord, Store, Txn, View};

/// Two values that are at most this far apart are read at once.
const GAP_BYTES_MAX: u64 = 4 << 10;
/// What [`whole_records`] loads at a time.
pub(super) const BATCH_BYTES: usize = 1 << 20;
const BATCH_RECORDS: usize = 1024;
const HINTS_AT_ONCE: usize = 32;

/// What a load means for the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// A request needs the values.
    Fill,
    /// They are loaded ahead of any request.
    Warm,
    /// A backup or a copy reads everything once, and needs the frames of compressed values too.
    Bypass,
}

/// A value that must come from its file.
#[derive(Clone)]
pub(super) struct Wanted {
    /// Its place in the caller's list.
    pub(super) at: usize,
    pub(super) stored: Arc<StoredValue>,
    pub(super) home: Arc<ValueHome>,
    pub(super) bytes: Range<u64>,
}

pub(super) type FailedRead = (Wanted, ValueError);

impl Wanted {
    /// Those of `rows` that are in a file, cached or not.
    pub(super) fn all(rows: &[Row]) -> Vec<Self> {
        rows.iter().enumerate().filter_map(|(at, row)| Self::of(at, row.stored()?)).collect()
    }

    fn of(at: usize, stored: &Arc<StoredValue>) -> Option<Self> {
        let slot = stored.slot();
        Some(Self { at, stored: Arc::clone(stored), home: slot.home.clone()?, bytes: slot.bytes() })
    }

    pub(super) fn stored_len(&self) -> usize {
        usize::try_from(self.bytes.end - self.bytes.start).expect("it is at most the value's length")
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.stored_len() < self.stored.length as usize
    }
}

fn runs(of_file: &[Wanted]) -> impl Iterator<Item = &[Wanted]> {
    of_file.chunk_by(|a, b| (a.bytes.start..=a.bytes.end + GAP_BYTES_MAX).contains(&b.bytes.start))
}

fn ranges(of_file: &[Wanted]) -> Vec<Range<u64>> {
    runs(of_file).map(|run| run[0].bytes.start..run[run.len() - 1].bytes.end).collect()
}

/// Hands out the values that are intact, each with its frame if it has one, and returns the others.
pub(super) fn read(
    mut wanted: Vec<Wanted>,
    mut take: impl FnMut(&Wanted, &[u8], Option<&[u8]>),
) -> Vec<FailedRead> {
    // Files hold their values in the order of the revisions.
    wanted.sort_unstable_by_key(|each| (each.stored.main, each.bytes.start));
    let files: Vec<_> = wanted
        .chunk_by(|a, b| Arc::ptr_eq(&a.home, &b.home))
        .map(|of_file| (of_file, ranges(of_file)))
        .collect();
    for (of_file, ranges) in files.iter().filter(|(_, ranges)| files.len() > 1 || ranges.len() > 1) {
        let ValueHome { source, cache } = &*of_file[0].home;
        // A hint waits while the disk's queue is full, and shows no progress of its own.
        ranges.chunks(HINTS_AT_ONCE).for_each(|ranges| cache.timed(|_| source.announce(ranges)));
    }
    let mut failed = Vec::new();
    for (of_file, ranges) in files {
        read_file(of_file, &ranges, &mut take, &mut failed);
    }
    failed
}

fn read_file(
    wanted: &[Wanted],
    ranges: &[Range<u64>],
    take: &mut impl FnMut(&Wanted, &[u8], Option<&[u8]>),
    failed: &mut Vec<FailedRead>,
) {
    let ValueHome { source, cache } = &*wanted[0].home;
    let content = match (cache.timed(|on_read| source.read(ranges, on_read)), wanted) {
        (Ok(content), _) => content,
        (Err(error), [one]) => return failed.push((one.clone(), error)),
        // The neighbours of a bad sector may be the last good copies.
        (Err(_), _) => {
            return wanted.chunks(1).for_each(|one| read_file(one, &self::ranges(one), take, failed));
        }
    };
    let mut expanded = Vec::new();
    for (run, bytes) in runs(wanted).zip(content) {
        for each in run {
            let start = usize::try_from(each.bytes.start - run[0].bytes.start).expect("the run is in memory");
            let stored = &bytes[start..][..each.stored_len()];
            let frame = each.is_compressed().then_some(stored);
            let is_whole =
                frame.is_none_or(|frame| expand(frame, each.stored.length as usize, &mut expanded));
            let value = if frame.is_some() { &expanded } else { stored };
            if is_whole && crc32c::crc32c(value) == each.stored.crc {
                take(each, value, frame);
            } else {
                failed.push((
                    each.clone(),
                    ValueError::new(source.path(), ValueFault::Changed, "a bad checksum"),
                ));
            }
        }
    }
}

/// Returns good copies for the reads that failed among `rows`, by their places.
fn repair(rows: &[Row], failed: Vec<FailedRead>) -> Result<Vec<(usize, Row)>, ValueError> {
    let Some((first, error)) = failed.first() else { return Ok(Vec::new()) };
    let cache = Arc::clone(&first.home.cache);
    if error.fault != ValueFault::Revoked {
        cache.count_failure();
    }
    cache.repairs.replace(rows, failed)
}

/// Replaces the stubs among `rows` with their whole rows. It waits for the disk, and after a failure for the other members.
///
/// # Errors
/// No good copy of a value was found.
pub fn load_rows(rows: &mut [Row], caching: Caching) -> Result<(), ValueError> {
    let mut wanted = Vec::new();
    for (at, row) in rows.iter_mut().enumerate() {
        let Some(stored) = row.stored() else { continue };
        let cached = match caching {
            Caching::Fill => stored.hit(),
            Caching::Warm => stored.slot().whole.clone(),
            Caching::Bypass => stored.as_stored(),
        };
        match cached {
            Some(whole) => *row = whole,
            None => wanted.extend(Wanted::of(at, stored)),
        }
    }
    let failed = read(wanted, |Wanted { at, stored, home, .. }, value, frame| {
        let whole = rows[*at].completed(value, frame.filter(|_| caching == Caching::Bypass));
        home.cache.reads.fetch_add((caching == Caching::Fill).into(), Relaxed);
        let is_new = caching != Caching::Bypass && stored.slot().whole.replace(whole.clone()).is_none();
        if is_new {
            home.cache.admit(stored, cache::charge(&whole), caching == Caching::Fill);
        }
        rows[*at] = whole;
    });
    for (at, whole) in repair(rows, failed)? {
        rows[at] = whole;
    }
    Ok(())
}

/// Loads the rows among `records` a batch at a time, past the cache. Nothing may be used after the first error.
pub fn whole_records(
    records: impl Iterator<Item = StateRecord>,
) -> impl Iterator<Item = Result<StateRecord, ValueError>> {
    let mut records = records.fuse();
    std::iter::from_fn(move || {
        let (mut batch, mut stubs, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < BATCH_BYTES
            && batch.len() < BATCH_RECORDS
            && let Some(record) = records.next()
        {
            bytes += record.size_bytes();
            batch.push(match record {
                StateRecord::Row(row) if row.is_stub() => {
                    stubs.push(row);
                    None
                }
                record => Some(record),
            });
        }
        if let Err(error) = load_rows(&mut stubs, Caching::Bypass) {
            return Some(vec![Err(error)]);
        }
        let mut loaded = stubs.into_iter().map(StateRecord::Row);
        (!batch.is_empty()).then(|| {
            batch.into_iter().filter_map(|record| record.or_else(|| loaded.next())).map(Ok).collect()
        })
    })
    .flatten()
}

/// Reads the values of `rows` from the disk, whether they are cached or not, and repairs them.
///
/// # Errors
/// No good copy of a value was found. All others are repaired.
pub fn scrub_rows(rows: &[Row]) -> Result<(), ValueError> {
    let wanted = Wanted::all(rows);
    for of_file in wanted.chunk_by(|a, b| Arc::ptr_eq(&a.home, &b.home)) {
        of_file[0].home.source.evict();
    }
    repair(rows, read(wanted, |_, _, _| ())).map(drop)
}

/// Scrubs all values of `view`. Returns whether each one could be read or repaired before it `is_cancelled`.
#[must_use]
pub fn verify_values(view: &View, is_cancelled: &dyn Fn() -> bool) -> bool {
    let (mut batch, mut bytes, mut is_intact) = (Vec::new(), 0, true);
    for row in view.rows_by_revision().into_iter().filter(Row::is_stub) {
        bytes += row.value_len();
        batch.push(row);
        if bytes >= BATCH_BYTES {
            if is_cancelled() {
                return false;
            }
            // It goes on after a failure, because the member that waits may have the last copies of later values.
            is_intact &= scrub_rows(&std::mem::take(&mut batch)).is_ok();
            bytes = 0;
        }
    }
    scrub_rows(&batch).is_ok() && is_intact
}

/// The three places where the state machine looks into a value: a compare, a put that keeps it, and a sort. Not part of the API.
impl Txn {
    /// Whether it looks into a range of values, or into that of a key which `counts`.
    pub fn reads_values(&self, counts: &dyn Fn(&[u8]) -> bool) -> bool {
        let mut compared =
            self.compares.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_)));
        compared.any(|compare| !matches!(&compare.keys, Keys::One(key) if !counts(key)))
            || self.success.iter().chain(&self.failure).any(|op| match op {
                Op::Put { key, value, .. } => value.is_none() && counts(key),
                Op::Delete(_) => false,
                Op::Range(request) => request.sort.is_some_and(|sort| sort.by == SortBy::Value),
                Op::Txn(txn) => txn.reads_values(counts),
            })
    }
}

impl View {
    /// Whether a transaction may wait for the disk, and may fail there.
    #[must_use]
    pub fn reads_stubs(&self, txn: &Txn) -> bool {
        txn.reads_values(&|key| self.get(key).is_some_and(Row::is_stub))
    }

    /// Runs a read that may load stubs.
    ///
    /// # Errors
    /// A value cannot be read.
    pub fn loading<T>(self, read: impl FnOnce(&Self) -> T) -> Result<T, ValueError> {
        Store::of(self).loading(|store| read(store))
    }

    /// After a failure it returns a stand-in, and [`Store::loading`] discards all that was made of it.
    pub(in crate::kv) fn loaded(&self, row: &Row) -> Row {
        let stand_in = || Row::deletion(row.revision(), row.key());
        let has_failed = self.read_failure.as_ref().is_some_and(|failure| failure.get().is_some());
        if has_failed || !self.rules().loads(|| row.cached().is_some()) {
            return stand_in();
        }
        row.whole().unwrap_or_else(|error| {
            let Some(failure) = &self.read_failure else { panic!("{error}") };
            failure.get_or_init(|| error);
            stand_in()
        })
    }
}

impl Store {
    /// Has values of at least `bytes_min` become stubs from now on.
    #[must_use]
    pub fn with_stubs(mut self, bytes_min: usize) -> Self {
        self.now.stub_bytes_min = bytes_min;
        self
    }

    /// Runs `work`, which may load stubs, on a fork. The store stays as it was if a load fails.
    ///
    /// # Errors
    /// A value cannot be read.
    pub fn loading<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> Result<T, ValueError> {
        let (mut fork, failure) = (self.fork(), Arc::new(OnceLock::new()));
        fork.now.read_failure = Some(Arc::clone(&failure));
        let result = work(&mut fork);
        if let Some(error) = failure.get() {
            return Err(error.clone());
        }
        fork.now.read_failure = None;
        *self = fork;
        Ok(result)
    }
}
