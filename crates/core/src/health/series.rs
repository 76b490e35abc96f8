//! The last few seconds of one measurement.

use std::collections::VecDeque;
use std::time::Duration;

use kuberaft_types::Instant;

pub(super) const WINDOW: Duration = Duration::from_secs(4);

/// The time since the previous round.
#[derive(Clone, Copy)]
pub(super) struct RoundSpan {
    pub(super) now: Instant,
    pub(super) length: Duration,
}

#[derive(Default)]
pub(super) struct Series(VecDeque<(RoundSpan, u32)>);

impl Series {
    pub(super) fn advance(&mut self, span: RoundSpan, value: Option<u32>) {
        while self.0.pop_front_if(|(old, _)| span.now.since(old.now) >= WINDOW).is_some() {}
        self.0.extend(value.map(|value| (span, value)));
    }

    /// Returns the value that was not exceeded for this share of the time. Samples are weighted by their spans, because a
    /// frozen process takes none.
    pub(super) fn percentile(&self, percent: u32) -> Option<u32> {
        let mut samples: Vec<_> = self.0.iter().map(|(span, value)| (*value, span.length)).collect();
        samples.sort_unstable();
        let mut left = samples.iter().map(|(_, length)| *length).sum::<Duration>() * percent / 100;
        samples.into_iter().find_map(|(value, length)| {
            left = left.saturating_sub(length);
            left.is_zero().then_some(value)
        })
    }

    pub(super) fn peak(&self) -> u32 {
        self.0.iter().map(|(_, value)| *value).max().unwrap_or(0)
    }
}

pub(super) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
