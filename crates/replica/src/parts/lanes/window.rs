//! How much a lane may have in flight: as much as keeps its mean latency within some slack of the baseline, the shortest latency
//! without a queue.
//!
//! Once per round trip, the window grows or shrinks by the fraction by which the latency is below or above that target, much as in
//! FAST TCP. As in BBR, it closes now and then, so that its own queue cannot hide a log that has become faster.

use std::time::Duration;

use kuberaft_types::Instant;

/// The window closes after this many baselines without an empty lane, which costs about a percent of the time.
const PROBE_AFTER: u32 = 1024;
/// The baseline rises by at most this fraction for each batch, so that slow flushes hardly widen the window.
const RISE: u32 = 64;

/// How far the target latency lies above the baseline.
#[derive(Clone, Copy, Debug)]
pub(super) enum Slack {
    Fixed(Duration),
    Percent(u16),
}

#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    size_min: usize,
    slack: Slack,
    baseline: Option<Duration>,
    /// When a batch last met no queue.
    drained_at: Instant,
}

/// Writes that were applied together.
pub(super) struct AppliedBatch {
    pub(super) cost: usize,
    /// The mean time since their admission.
    pub(super) latency: Duration,
    /// The cost in flight, theirs included.
    pub(super) in_flight: usize,
    /// A smaller window would hardly have shortened their latency.
    pub(super) is_drained: bool,
}

impl Window {
    pub(super) fn new(size_min: usize, slack: Slack) -> Self {
        Self { size: size_min, size_min, slack, baseline: None, drained_at: Instant::default() }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn size_min(&self) -> usize {
        self.size_min
    }

    pub(super) fn on_applied(&mut self, now: Instant, batch: &AppliedBatch) {
        let sample = batch.latency.max(Duration::from_micros(1));
        if batch.is_drained {
            self.baseline = Some(self.baseline.map_or(sample, |known| known + known / RISE));
            self.drained_at = now;
        }
        self.baseline = self.baseline.map(|known| known.min(sample));
        let Some(target) = self.target(now).map(|target| target.as_nanos()) else {
            self.size = self.size_min;
            return;
        };
        let [cost, in_flight, size] = [batch.cost, batch.in_flight, self.size].map(|bytes| bytes as u128);
        // Linear in the sample, so that jitter does not bias it. A stall halves the window at most.
        let wanted = in_flight * (2 * target - sample.as_nanos().min(target * 3 / 2)) / target;
        // Each batch has its part in one round trip's change.
        let size = (size * (in_flight - cost) + wanted * cost) / in_flight.max(1);
        self.size = usize::try_from(size).unwrap_or(usize::MAX).max(self.size_min);
    }

    /// The mean latency that the window aims at, once the baseline is known.
    pub(super) fn latency(&self) -> Option<Duration> {
        self.baseline.map(|baseline| self.with_slack(baseline))
    }

    /// `None` if the lane must drain first.
    fn target(&self, now: Instant) -> Option<Duration> {
        let baseline = self.baseline?;
        (now.since(self.drained_at) < baseline * PROBE_AFTER).then(|| self.with_slack(baseline))
    }

    fn with_slack(&self, baseline: Duration) -> Duration {
        match self.slack {
            Slack::Fixed(slack) => baseline + slack,
            Slack::Percent(percent) => baseline + baseline * percent.into() / 100,
        }
    }
}
