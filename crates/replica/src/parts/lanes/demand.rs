//! The sources that have used a lane recently, and the most that each had in it at one time.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_types::Instant;

/// A source is remembered for one to two of these after its last write.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Demands {
    /// The peak of each source in this period and in the previous one.
    peaks: BTreeMap<u64, [usize; 2]>,
    period_end: Instant,
}

impl Demands {
    /// Notes the cost that `source` has in flight and in the queue. Returns its recent peak.
    pub(super) fn note(&mut self, now: Instant, source: u64, cost: usize) -> usize {
        if now >= self.period_end {
            let is_recent = now < self.period_end.after(PERIOD);
            self.peaks.retain(|_, peaks| {
                *peaks = [0, peaks[0]];
                is_recent && peaks[1] > 0
            });
            self.period_end = now.after(PERIOD);
        }
        let peaks = self.peaks.entry(source).or_default();
        peaks[0] = peaks[0].max(cost);
        peaks[0].max(peaks[1])
    }

    pub(super) fn is_shared(&self) -> bool {
        self.peaks.len() > 1
    }

    /// The smallest peak of all sources, but at least `floor`.
    pub(super) fn least(&self, floor: usize) -> usize {
        let mut least = usize::MAX;
        for peak in self.peaks.values().map(|peaks| peaks[0].max(peaks[1])) {
            if peak <= floor {
                return floor;
            }
            least = least.min(peak);
        }
        least
    }
}
