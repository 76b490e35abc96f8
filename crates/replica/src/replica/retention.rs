//! How much the state may hold: the leader proposes the quota, and to forget history that is too old or too large.

use std::collections::VecDeque;

use crate::kv::{Action, View};
use crate::types::{LogTime, Revision, Term};

/// Between two proposals, by the log's clock: time for the first one to be applied.
const PROPOSAL_MICROS: u64 = 1_000_000;
/// History is forgotten in steps: of what is kept, one part in so many at a time.
const STEPS: u64 = 10;

/// How much the state may hold while a node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionSettings {
    /// How long history is kept, in microseconds of the log's clock; `u64::MAX`: at any age.
    pub micros: u64,
    /// How many revisions are kept, and up to a tenth more; `u64::MAX`: any number.
    pub revisions: u64,
    /// Bytes of history that are kept at least. More is kept only up to a third of the rest.
    pub bytes: u64,
    /// See [`QuotaRecord::bytes`](crate::kv::QuotaRecord::bytes). `None`: the cluster's quota stays as it is.
    pub quota_bytes: Option<u64>,
}

impl Default for RetentionSettings {
    fn default() -> Self {
        Self { micros: 10 * 60 * 1_000_000, revisions: u64::MAX, bytes: 64 << 20, quota_bytes: None }
    }
}

/// Follows the store's revision, on each replica, so that any can continue as the leader.
#[derive(Debug, Default)]
pub(super) struct Retention {
    pub(super) settings: RetentionSettings,
    /// The revision at some moments, the oldest first.
    marks: VecDeque<(LogTime, Revision)>,
    /// The latest proposal, in this term.
    proposed_at: Option<LogTime>,
    term: Term,
}

impl Retention {
    /// What to propose now, if this node leads. To be called after each batch, with the last entry's term and time.
    pub(super) fn due(&mut self, term: Term, now: LogTime, state: &View) -> Option<Action> {
        self.mark(now, state);
        if term != self.term {
            // Another leader may have proposed what this one has not.
            (self.term, self.proposed_at) = (term, None);
        }
        if self.proposed_at.is_some_and(|at| now.0.saturating_sub(at.0) < PROPOSAL_MICROS) {
            return None;
        }
        let quota = self.settings.quota_bytes.map(Action::SetQuota);
        let quota = quota.filter(|_| state.quota().map(|quota| quota.bytes) != self.settings.quota_bytes);
        let action = quota.or_else(|| self.forgettable(now, state).map(Action::Compact))?;
        self.proposed_at = Some(now);
        Some(action)
    }

    fn mark(&mut self, now: LogTime, state: &View) {
        while self.marks.front().is_some_and(|(_, revision)| *revision <= state.compact_revision()) {
            self.marks.pop_front();
        }
        let interval = self.settings.micros / STEPS;
        if self.marks.back().is_none_or(|(time, _)| now.0.saturating_sub(time.0) >= interval) {
            self.marks.push_back((now, state.revision()));
        }
    }

    /// The revision to compact to, if there is too much history.
    fn forgettable(&self, now: LogTime, state: &View) -> Option<Revision> {
        let RetentionSettings { micros, revisions, bytes, .. } = self.settings;
        let compacted = state.compact_revision();
        let is_old = |(time, _): &&(LogTime, Revision)| now.0.saturating_sub(time.0) >= micros;
        let old = self.marks.iter().take_while(is_old).last().map(|(_, revision)| *revision);
        let surplus = Revision(state.revision().0.saturating_sub(revisions));
        let is_due = surplus.0 > compacted.0.saturating_add(revisions / STEPS);
        let middle = Revision(compacted.0.midpoint(state.revision().0));
        let rest_bytes = state.size_bytes() - state.history_bytes();
        let is_large = state.history_bytes() > bytes.max(rest_bytes / 3);
        let revision = old.max(is_due.then_some(surplus)).max(is_large.then_some(middle))?;
        (revision > compacted).then_some(revision)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::kv::{Condition, Store, Txn};
    use crate::types::LogIndex;

    /// Writes at that many seconds, and returns what is due then, which is applied.
    fn write(store: &mut Store, retention: &mut Retention, seconds: u64, bytes: usize) -> Option<u64> {
        let (key, value) = (Bytes::from_static(b"key"), Bytes::from(vec![0; bytes]));
        let (at, now) = (LogIndex(seconds + 1), LogTime(seconds * 1_000_000));
        store.apply(at, now, Txn::put(key, value, Condition::Always).into(), &mut Vec::new()).unwrap();
        let due = retention.due(Term(1), now, &store.view())?;
        store.apply(at, now, due.clone().into(), &mut Vec::new()).unwrap();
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

    #[test]
    fn half_of_a_history_that_is_too_large_is_forgotten() {
        let (mut store, mut retention) = (Store::default(), Retention::default());
        let due: Vec<u64> =
            (0..150).filter_map(|seconds| write(&mut store, &mut retention, seconds, 1 << 20)).collect();
        assert_eq!(due.first(), Some(&33));
        assert!(due.len() > 1 && store.view().history_bytes() <= 66 << 20, "{due:?}");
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
        store.apply(LogIndex(1), LogTime(0), Action::SetQuota(1000).into(), &mut Vec::new()).unwrap();
        assert_eq!(retention.due(Term(3), LogTime(9_000_000), &store.view()), None);
        // That of a restored backup, or of an earlier leader.
        store.apply(LogIndex(2), LogTime(0), Action::SetQuota(7).into(), &mut Vec::new()).unwrap();
        assert_eq!(retention.due(Term(3), LogTime(9_000_001), &store.view()), wanted);
    }
}
