//! How much the state may hold: the leader proposes the quota, and to forget history that is too old or too large.

use std::collections::VecDeque;
use std::time::Duration;

use kuberaft_core::kv::{Action, MEMORY_QUOTA_LEVEL, View};
use kuberaft_types::{FeatureLevel, LogTime, Revision, Term};

/// Between two proposals, by the log's clock: time for the first one to be applied.
const PROPOSAL_MICROS: u64 = 1_000_000;
/// History is forgotten in steps: of what is kept, one part in so many at a time.
const STEPS: u64 = 10;

/// Only entries make the log's clock durable. So an idle leader appends one for each step of the retention, or an election would lose
/// that time. The lower bound spares the default retention, which is over by then.
const IDLE_MICROS_MIN: u64 = 900_000_000;
const IDLE_MICROS_MAX: u64 = 3_600_000_000;

/// The default of [`RetentionSettings::bytes`]. It protects the memory, so it ends where the memory quota begins.
const DEFAULT_BYTES: u64 = 64 << 20;

/// Less history than this would not help a disk that is low.
const LOW_DISK_HISTORY_BYTES: u64 = 1 << 20;

/// Why history was compacted before its retention had passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryCut {
    /// It took more than the keys leave of the quota.
    Quota,
    /// It exceeded [`RetentionSettings::bytes`].
    Size,
    /// Writes were rejected for lack of disk space.
    Disk,
}

impl HistoryCut {
    /// All causes.
    pub const ALL: [Self; 3] = [Self::Quota, Self::Size, Self::Disk];

    /// Returns the value of the metric's label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Quota => "quota",
            Self::Size => "size",
            Self::Disk => "disk",
        }
    }
}

/// How much the state may hold while a node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionSettings {
    /// How long history is kept, in microseconds of the log's clock; `u64::MAX`: at any age.
    pub micros: u64,
    /// How many revisions are kept, and up to a tenth more; `u64::MAX`: any number.
    pub revisions: u64,
    /// Bytes of history that are kept at least. More is kept only up to a third of the rest. The default sets no bound on a store
    /// that has a memory quota.
    pub bytes: u64,
    /// See [`QuotaRecord::bytes`](kuberaft_core::kv::QuotaRecord::bytes). `None`: the cluster's quota stays as it is.
    pub quota_bytes: Option<u64>,
}

impl Default for RetentionSettings {
    fn default() -> Self {
        Self { micros: 10 * 60 * 1_000_000, revisions: u64::MAX, bytes: DEFAULT_BYTES, quota_bytes: None }
    }
}

impl RetentionSettings {
    /// Whether this is an age or a number of revisions without a bound in bytes. Only the quota cuts that short.
    fn is_promised(&self) -> bool {
        self.bytes == u64::MAX && (self.micros, self.revisions) != (u64::MAX, u64::MAX)
    }
}

/// The quotas from [`MEMORY_QUOTA_LEVEL`] on. Below it, a member may keep all values in memory, and [`RetentionSettings`] has the quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TwoQuotas {
    /// For everything.
    pub total_bytes: u64,
    /// For what stays in memory.
    pub memory_bytes: u64,
}

/// Follows the store's revision, on each replica, so that any can continue as the leader.
#[derive(Debug, Default)]
pub(super) struct Retention {
    pub(super) settings: RetentionSettings,
    pub(super) two_quotas: Option<TwoQuotas>,
    level: FeatureLevel,
    /// The revision at some moments, the oldest first.
    marks: VecDeque<(LogTime, Revision)>,
    /// They include what the state knows of the time before this replica had it.
    has_stored_marks: bool,
    /// The latest proposal, in this term.
    proposed_at: Option<LogTime>,
    term: Term,
    /// The log's clock only moves with entries, but an idle store must compact, too. This one also counts the time since the last.
    now: LogTime,
    idle_micros: u64,
    /// By how much it is ahead of the log's clock, which does not count what was idle before an election.
    ahead_micros: u64,
    /// Writes are rejected for lack of disk space.
    is_disk_low: bool,
    /// The revision when that was first seen, or last acted on, and when. Watchers have time to receive it.
    low_disk_mark: Option<(LogTime, Revision)>,
    /// The compaction that was last proposed ahead of the retention.
    early: Option<(Revision, HistoryCut)>,
    /// What has cut history short since the last [`Retention::take_cuts`].
    cuts: Vec<HistoryCut>,
}

impl Retention {
    /// Takes the time since the last entry was applied, and whether the disks have room.
    pub(super) fn observe(&mut self, idle: Duration, is_disk_low: bool) {
        self.idle_micros = u64::try_from(idle.as_micros()).unwrap_or(u64::MAX);
        self.is_disk_low = is_disk_low;
    }

    /// An entry has compacted to `revision`. Unless it `was_asked` to, the quota has.
    pub(super) fn note_compaction(&mut self, revision: Revision, was_asked: bool) {
        let proposed = self.early.filter(|(proposed, _)| *proposed == revision).map(|(_, cause)| cause);
        let cause = if was_asked { proposed } else { Some(HistoryCut::Quota) };
        // A replay has nobody to take them.
        self.cuts.extend(cause.filter(|cause| !self.cuts.contains(cause)));
    }

    /// A new cluster raises its level just after the first quota, and must not run without the second one meanwhile.
    pub(super) fn set_level(&mut self, level: FeatureLevel) {
        if std::mem::replace(&mut self.level, level) != level {
            self.proposed_at = None;
        }
    }

    /// The settings or the state have been replaced, so the marks are taken from the state again.
    pub(super) fn forget_marks(&mut self) {
        self.marks.clear();
        self.has_stored_marks = false;
    }

    pub(super) fn take_cuts(&mut self) -> Vec<HistoryCut> {
        std::mem::take(&mut self.cuts)
    }

    /// What to propose now, if this node leads. To be called after each batch, with the last entry's term and time.
    pub(super) fn due(&mut self, term: Term, time: LogTime, state: &View) -> Option<Action> {
        if term != self.term {
            // Another leader may have proposed what this one has not.
            (self.term, self.proposed_at) = (term, None);
            self.ahead_micros = self.now.0.saturating_sub(time.0);
        }
        let now =
            self.now.max(LogTime(time.0.saturating_add(self.ahead_micros).saturating_add(self.idle_micros)));
        self.now = now;
        self.mark(now, state);
        if self.proposed_at.is_some_and(|at| now.0.saturating_sub(at.0) < PROPOSAL_MICROS) {
            return None;
        }
        let two = self.two_quotas.filter(|_| self.level >= MEMORY_QUOTA_LEVEL);
        let wanted = two.map(|two| two.total_bytes).or(self.settings.quota_bytes);
        // The core proposes the memory quota together with the other.
        let differs = state.quota().map(|quota| quota.bytes) != wanted
            || two.is_some_and(|two| state.memory_quota().map(|quota| quota.bytes) != Some(two.memory_bytes));
        let quota = wanted.filter(|_| differs).map(Action::SetQuota);
        let action = quota.or_else(|| {
            let compaction = self.forgettable(now, state).map(Action::Compact);
            compaction.or_else(|| self.clock_entry(state)).filter(|_| !state.access().follow().is_passive())
        })?;
        self.proposed_at = Some(now);
        Some(action)
    }

    /// Returns a command that changes nothing, if history is ageing in an idle cluster. All releases can apply it.
    fn clock_entry(&self, state: &View) -> Option<Action> {
        let is_ageing = self.settings.micros != u64::MAX && state.revision() > state.compact_revision();
        let interval = (self.settings.micros / STEPS).clamp(IDLE_MICROS_MIN, IDLE_MICROS_MAX);
        (self.idle_micros >= interval && is_ageing && !self.is_disk_low)
            .then(|| Action::NoteRemaining { term: None, times: Vec::new() })
    }

    fn mark(&mut self, now: LogTime, state: &View) {
        let RetentionSettings { micros, .. } = self.settings;
        let interval = micros / STEPS;
        if !std::mem::replace(&mut self.has_stored_marks, true) {
            let stored = |steps_ago: u64| {
                let time = now.0.checked_sub(micros - (STEPS - steps_ago) * interval)?;
                let revision = state.revision_by(LogTime(time.checked_sub(self.ahead_micros)?))?;
                Some((LogTime(time), revision))
            };
            self.marks = (1..=STEPS).rev().filter_map(stored).collect();
        }
        // Only the newest of the old marks matters, and a member that may not compact would keep them all.
        while self.marks.front().is_some_and(|(_, revision)| *revision <= state.compact_revision())
            || self.marks.get(1).is_some_and(|(time, _)| now.0.saturating_sub(time.0) >= micros)
        {
            self.marks.pop_front();
        }
        if self.marks.back().is_none_or(|(time, _)| now.0.saturating_sub(time.0) >= interval) {
            self.marks.push_back((now, state.revision()));
        }
    }

    /// The revision to compact to, if there is too much history.
    fn forgettable(&mut self, now: LogTime, state: &View) -> Option<Revision> {
        let RetentionSettings { micros, revisions, bytes, .. } = self.settings;
        let compacted = state.compact_revision();
        let is_old = |(time, _): &&(LogTime, Revision)| now.0.saturating_sub(time.0) >= micros;
        let old = self.marks.iter().take_while(is_old).last().map(|(_, revision)| *revision);
        let surplus = Revision(state.revision().0.saturating_sub(revisions));
        let is_due = surplus.0 > compacted.0.saturating_add(revisions / STEPS);
        let expired = old.max(is_due.then_some(surplus));

        // The last step reaches the newest revision, which may be a range delete that holds all of the history.
        let middle =
            Revision(compacted.0.midpoint(state.revision().0)).max(compacted.next()).min(state.revision());
        let rest_bytes = state.size_bytes() - state.history_bytes();
        let is_bounded = bytes != DEFAULT_BYTES || state.memory_quota().is_none();
        let is_large = is_bounded && state.history_bytes() > bytes.max(rest_bytes / 3);
        let early = self.for_low_disk(now, state).map(|revision| (revision, HistoryCut::Disk));
        let early = early.or(is_large.then_some((middle, HistoryCut::Size)));
        let early = early.filter(|(revision, _)| Some(*revision) > expired.max(Some(compacted)));
        self.early = early.or(self.early);
        early.map(|(revision, _)| revision).or(expired).filter(|revision| *revision > compacted)
    }

    /// The revision to compact to, if history takes disk space that writes lack. Deleted keys are history, too.
    fn for_low_disk(&mut self, now: LogTime, state: &View) -> Option<Revision> {
        let helps =
            state.history_bytes() > LOW_DISK_HISTORY_BYTES && state.revision() > state.compact_revision();
        if !self.is_disk_low || self.settings.is_promised() || !helps {
            self.low_disk_mark = None;
            return None;
        }
        self.low_disk_mark.get_or_insert((now, state.revision()));
        let has_waited =
            |(since, _): &mut (LogTime, Revision)| now.0.saturating_sub(since.0) >= PROPOSAL_MICROS;
        self.low_disk_mark.take_if(has_waited).map(|(_, revision)| revision)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kuberaft_core::kv::{Condition, QuotaRecord, StateRecord, Store, Txn};
    use kuberaft_core::wall_time::{ClockReading, WallTime};
    use kuberaft_types::LogIndex;

    use super::*;

    /// Writes at that many seconds, and returns what is due then, which is applied.
    fn write(store: &mut Store, retention: &mut Retention, seconds: u64, bytes: usize) -> Option<u64> {
        let (key, value) = (Bytes::from_static(b"key"), Bytes::from(vec![0; bytes]));
        let (at, now) = (LogIndex(seconds + 1), LogTime(seconds * 1_000_000));
        store
            .execute_command(at, now, Txn::put(key, value, Condition::Always).into(), &mut Vec::new())
            .unwrap();
        let due = retention.due(Term(1), now, &store.view())?;
        store.execute_command(at, now, due.clone().into(), &mut Vec::new()).unwrap();
        let Action::Compact(revision) = due else { panic!("{due:?}") };
        Some(revision.0)
    }

    #[test]
    fn what_is_older_than_ten_minutes_is_forgotten_each_minute() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        let due = (0..780).filter_map(|seconds| write(&mut store, &mut retention, seconds, 10));
        // The revision is two above the second.
        assert_eq!(due.collect::<Vec<_>>(), [2, 62, 122]);
    }

    /// Returns the hour in which the first of two writes is compacted. They are the only ones, unless it `is_busy`.
    fn expiry_with_weekly_restarts(is_busy: bool) -> Option<u64> {
        const HOUR: u64 = IDLE_MICROS_MAX;
        let settings = RetentionSettings { micros: 30 * 24 * HOUR, ..RetentionSettings::default() };
        let (mut store, mut retention) = (Store::default(), Retention::default());
        let apply = |store: &mut Store, log: LogTime, action: Action| {
            store.mark_time(ClockReading { wall: WallTime(0), log }, &mut Vec::new());
            store.execute_command(LogIndex(1), log, action.into(), &mut Vec::new()).unwrap();
        };
        let put = || Txn::put("key".into(), "value".into(), Condition::Always).into();
        let (mut last_entry, mut idle) = (LogTime(0), 0);
        (0..2).for_each(|_| apply(&mut store, last_entry, put()));
        (0..100 * 24).find(|hour| {
            if hour % (7 * 24) == 0 {
                // The next leader continues the clock from the last entry.
                (retention, idle) = (Retention { settings, ..Retention::default() }, 0);
            }
            idle += HOUR;
            retention.observe(Duration::from_micros(idle), false);
            let due = retention.due(Term(1), last_entry, &store.view());
            for action in due.into_iter().chain(is_busy.then(put)) {
                last_entry.0 += std::mem::take(&mut idle);
                apply(&mut store, last_entry, action);
            }
            assert!(retention.marks.len() as u64 <= STEPS + 2);
            store.compact_revision() >= Revision(3)
        })
    }

    #[test]
    fn history_expires_by_its_age_despite_restarts_also_in_an_idle_cluster() {
        for is_busy in [true, false] {
            let hour = expiry_with_weekly_restarts(is_busy).expect("it expires");
            assert!((30 * 24 - 1..=33 * 24).contains(&hour), "in hour {hour}");
        }
    }

    #[test]
    fn half_of_a_history_that_is_too_large_is_forgotten() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        let due: Vec<u64> =
            (0..150).filter_map(|seconds| write(&mut store, &mut retention, seconds, 1 << 20)).collect();
        assert_eq!(due.first(), Some(&33));
        assert!(due.len() > 1 && store.view().history_bytes() <= 66 << 20, "{due:?}");
    }

    #[test]
    fn a_store_with_a_memory_quota_keeps_its_history_while_the_quotas_have_room() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        store.load(StateRecord::MemoryQuota(QuotaRecord {
            index: LogIndex(0),
            bytes: 1 << 30,
            is_exceeded: false,
        }));
        assert_eq!((0..80).find_map(|seconds| write(&mut store, &mut retention, seconds, 1 << 20)), None);
    }

    #[test]
    fn a_large_state_keeps_a_third_of_its_size_as_history() {
        for (replaced_bytes, due) in [(3_000, None), (4_000, Some(1))] {
            let (mut store, mut retention) = (Store::default(), Retention::default());
            retention.settings.bytes = 0;
            write(&mut store, &mut retention, 0, replaced_bytes);
            assert_eq!(write(&mut store, &mut retention, 1, 10_000), due);
        }
    }

    /// Lets the store be idle for so many seconds, and returns why its history was cut short meanwhile.
    fn idle(
        store: &mut Store,
        retention: &mut Retention,
        seconds: u64,
        is_disk_low: bool,
    ) -> Vec<HistoryCut> {
        let time = retention.now;
        for second in 1..=seconds {
            retention.observe(Duration::from_secs(second), is_disk_low);
            if let Some(due) = retention.due(Term(1), time, &store.view()) {
                store.execute_command(LogIndex(1), time, due.into(), &mut Vec::new()).unwrap();
                retention.note_compaction(store.compact_revision(), true);
            }
        }
        retention.take_cuts()
    }

    fn overwritten(settings: RetentionSettings) -> (Store, Retention) {
        let (mut store, mut retention) = (Store::default(), Retention { settings, ..Retention::default() });
        for _ in 0..8 {
            write(&mut store, &mut retention, 0, 1 << 20);
        }
        (store, retention)
    }

    #[test]
    fn an_idle_store_compacts_by_age_and_by_size() {
        let (mut store, mut retention) = overwritten(RetentionSettings::default());
        assert_eq!(idle(&mut store, &mut retention, 700, false), []);
        assert_eq!(store.compact_revision(), store.revision());

        let (mut store, mut retention) = overwritten(RetentionSettings::default());
        retention.settings.bytes = 2 << 20;
        assert_eq!(idle(&mut store, &mut retention, 10, false), [HistoryCut::Size]);
        assert!(store.history_bytes() <= 2 << 20);
    }

    #[test]
    fn a_low_disk_cuts_history_short_unless_a_retention_was_set() {
        let set = RetentionSettings { bytes: u64::MAX, ..RetentionSettings::default() };
        let as_much_as_fits = RetentionSettings { micros: u64::MAX, ..set };
        for (settings, cuts) in [
            (RetentionSettings::default(), &[HistoryCut::Disk][..]),
            (as_much_as_fits, &[HistoryCut::Disk]),
            (set, &[]),
        ] {
            let (mut store, mut retention) = overwritten(settings);
            assert_eq!(idle(&mut store, &mut retention, 10, true), cuts);
            assert_eq!(store.compact_revision() == store.revision(), !cuts.is_empty());
        }
    }

    #[test]
    fn a_number_of_revisions_is_kept_and_a_tenth_more() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        retention.settings = RetentionSettings { micros: u64::MAX, revisions: 100, ..retention.settings };
        let due = (0..130).filter_map(|seconds| write(&mut store, &mut retention, seconds, 10));
        // The first one at revision 111.
        assert_eq!(due.collect::<Vec<_>>(), [11, 22]);
    }

    #[test]
    fn a_leader_proposes_its_own_quota_once_a_second_and_at_once_in_a_new_term() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        retention.settings.quota_bytes = Some(1000);
        let mut due = |term, micros| retention.due(Term(term), LogTime(micros), &store.view());
        let wanted = Some(Action::SetQuota(1000));
        assert_eq!((due(1, 5), due(1, 6), due(1, 1_000_005)), (wanted.clone(), None, wanted.clone()));
        assert_eq!((due(2, 1_000_006), due(2, 1_000_007)), (wanted.clone(), None));
        store
            .execute_command(LogIndex(1), LogTime(0), Action::SetQuota(1000).into(), &mut Vec::new())
            .unwrap();
        assert_eq!(retention.due(Term(3), LogTime(9_000_000), &store.view()), None);
        // That of a restored backup, or of an earlier leader.
        store.execute_command(LogIndex(2), LogTime(0), Action::SetQuota(7).into(), &mut Vec::new()).unwrap();
        assert_eq!(retention.due(Term(3), LogTime(9_000_001), &store.view()), wanted);
    }
}
