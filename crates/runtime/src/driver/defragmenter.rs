//! Decides when apply [moves rows together](Relocation), by the memory that the process has beyond them.

use std::time::{Duration, Instant};

use kuberaft_core::kv::{Relocation, View};
use kuberaft_replica::parts::Apply;
use kuberaft_types::Revision;

use crate::resident::resident_bytes;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Until a pass is repeated that had to leave many rows in place.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// A busy node takes a step for each so many bytes that it writes. A pass then ends before a quarter of the quota is written.
const BYTES_PER_STEP: u64 = 32 << 10;

/// Clients and caches take memory too, so only its growth says that there may be holes.
#[derive(Debug, Default)]
struct Trigger {
    /// The least that the process had beyond its rows since the last pass.
    least_excess: Option<u64>,
    /// Only a compaction frees rows.
    passed_at: Revision,
}

impl Trigger {
    fn is_due(&mut self, excess: u64, compacted: Revision, quota_bytes: u64) -> bool {
        // Without a ceiling, a pass during each of many peaks would let the figure climb for ever.
        let least = self.least_excess.unwrap_or(quota_bytes.saturating_mul(3) / 2).min(excess);
        self.least_excess = Some(least);
        compacted > self.passed_at && excess - least > quota_bytes / 4
    }

    fn passed(&mut self, compacted: Revision) {
        *self = Self { least_excess: None, passed_at: compacted };
    }
}

pub(super) struct Defragmenter {
    trigger: Trigger,
    next_sample: Instant,
    /// With the compact revision at its start.
    pass: Option<(Relocation, Revision)>,
    /// The compact revision at the last sample.
    sampled_at: Revision,
}

impl Defragmenter {
    pub(super) fn new() -> Self {
        Self { trigger: Trigger::default(), next_sample: Instant::now(), pass: None, sampled_at: Revision(0) }
    }

    pub(super) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    /// Begins a pass if one is due. Until all that was compacted is freed, there are no holes to fill.
    pub(super) fn observe(&mut self, state: &View, now: Instant) {
        let compacted = state.compact_revision();
        if self.is_running() || now < self.next_sample && compacted == self.sampled_at || !state.is_swept() {
            return;
        }
        (self.next_sample, self.sampled_at) = (now + SAMPLE_INTERVAL, compacted);
        let excess = (resident_bytes().unwrap_or(0) as u64).saturating_sub(state.rows_footprint());
        if self.trigger.is_due(excess, compacted, state.memory_quota_or_default()) {
            self.pass = Some((Relocation::default(), compacted));
        }
    }

    /// Goes on with a pass, for as long as writing `written_bytes` justifies. Returns whether there is more to do.
    pub(super) fn advance(&mut self, apply: &mut Apply, written_bytes: u64) -> bool {
        let Some((pass, compacted)) = &mut self.pass else { return false };
        if (0..=written_bytes / BYTES_PER_STEP).all(|_| apply.relocate(pass)) {
            return true;
        }
        tracing::debug!(pinned_bytes = pass.pinned_bytes(), "moved rows together in memory");
        if pass.pinned_bytes() > apply.store().rows_footprint() / 4 {
            self.next_sample = Instant::now() + RETRY_INTERVAL;
        } else {
            self.trigger.passed(*compacted);
        }
        self.pass = None;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: u64 = 256;

    #[test]
    fn a_pass_is_due_when_the_excess_has_grown_by_a_quarter_of_the_quota_and_rows_were_freed() {
        let mut trigger = Trigger::default();
        let mut is_due = |excess, compacted| trigger.is_due(excess, Revision(compacted), QUOTA);
        assert!(!is_due(100, 0) && !is_due(80, 0) && !is_due(500, 0) && !is_due(144, 5));
        assert!(is_due(145, 5));
        trigger.passed(Revision(5));
        assert!(!trigger.is_due(200, Revision(6), QUOTA), "the pass has not helped, so another would not");
        assert!(!trigger.is_due(90, Revision(6), QUOTA) && trigger.is_due(200, Revision(7), QUOTA));
    }

    #[test]
    fn a_large_excess_is_never_taken_for_the_usual_one() {
        let mut trigger = Trigger::default();
        trigger.passed(Revision(5));
        assert!(!trigger.is_due(2 * QUOTA, Revision(5), QUOTA));
        assert!(trigger.is_due(2 * QUOTA, Revision(6), QUOTA));
    }
}
