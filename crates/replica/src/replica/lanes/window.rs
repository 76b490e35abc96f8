//! How much a lane may have in flight: as much as keeps its latency within some slack of the baseline, its latency without a queue.
//!
//! By Little's law, the cost in flight divided by its latency is the rate of the log, and that rate times the target latency is
//! the window. Each applied batch moves the window towards it, in proportion to the batch's part of what is in flight, as in
//! FAST TCP. As in BBR, the window closes now and then to measure the baseline again.

use std::time::Duration;

use crate::types::Instant;

/// A baseline is valid for this many times its length, which leaves a few percent of the time to the next measurement.
const BASELINE_LIFE: u32 = 1024;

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
    /// `None` while the lane drains for a measurement.
    latencies: Option<Latencies>,
}

#[derive(Debug)]
struct Latencies {
    average: Duration,
    baseline: Duration,
    measured_at: Instant,
}

/// Writes that were applied together.
pub(super) struct AppliedBatch {
    pub(super) cost: usize,
    /// The mean time since their admission.
    pub(super) latency: Duration,
    /// The cost in flight, theirs included.
    pub(super) in_flight: usize,
    /// A smaller window would hardly have kept more writes out of the log.
    pub(super) is_drained: bool,
}

/// A moving average in which one slow flush counts little.
fn smoothed(average: Duration, sample: Duration) -> Duration {
    (average * 7 + sample.min(average * 2)) / 8
}

impl Window {
    pub(super) fn new(size_min: usize, slack: Slack) -> Self {
        Self { size: size_min, size_min, slack, latencies: None }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn size_min(&self) -> usize {
        self.size_min
    }

    pub(super) fn on_applied(&mut self, now: Instant, batch: &AppliedBatch) {
        let sample = batch.latency.max(Duration::from_micros(1));
        let Some(baseline) = self.measure(now, sample, batch.is_drained) else {
            self.size = self.size_min;
            return;
        };
        let slack = match self.slack {
            Slack::Fixed(slack) => slack,
            Slack::Percent(percent) => baseline * percent.into() / 100,
        };
        let [cost, in_flight, size] = [batch.cost, batch.in_flight, self.size].map(|bytes| bytes as u128);
        let wanted = (in_flight * (baseline + slack).as_nanos() / sample.as_nanos()).min(in_flight * 2);
        let size = (size * (in_flight - cost) + wanted * cost) / in_flight.max(1);
        self.size = usize::try_from(size).unwrap_or(usize::MAX).max(self.size_min);
    }

    /// Takes a sample, and returns the baseline if it is known.
    fn measure(&mut self, now: Instant, sample: Duration, is_drained: bool) -> Option<Duration> {
        let known = self.latencies.take();
        self.latencies = if is_drained {
            let (average, baseline) = known.map_or((sample, sample), |known| {
                (smoothed(known.average, sample), smoothed(known.baseline, sample))
            });
            Some(Latencies { average, baseline, measured_at: now })
        } else {
            // The lane's own queue must not raise the baseline, and mere jitter must not lower it.
            known.filter(|known| now.since(known.measured_at) < known.baseline * BASELINE_LIFE).map(|known| {
                let average = smoothed(known.average, sample);
                Latencies { average, baseline: known.baseline.min(average * 5 / 4), ..known }
            })
        };
        self.latencies.as_ref().map(|known| known.baseline)
    }
}
